// The two hash functions for keys. The fast, public one chooses a key's shard. The slower, secret
// one protects hash tables against keys that were crafted to collide.
#pragma once

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <lifering/cache/options.hpp>
#include <lifering/ring/hash.hpp>
#include <string_view>
#include "cache/store/store.hpp"

namespace lifering::cache_detail {

/// A key with its hash, which is the same hash that the default ring uses. The key may be given as
/// a prefix and a suffix, so that a cache can prepend its name to a key without copying the key.
struct hashed_key {
  explicit hashed_key(std::string_view key) noexcept : suffix(key), hash(mix32(crc32(key))) {}
  hashed_key(std::string_view first, std::uint32_t crc_of_first, std::string_view second) noexcept
      : prefix(first), suffix(second), hash(mix32(crc32_append(crc_of_first, second))) {}

  /// The key's shard, which is given by the leading bits of its hash.
  std::uint32_t shard(unsigned shard_bits) const noexcept { return hash >> (32 - shard_bits); }
  bool operator==(std::string_view key) const noexcept {
    return key.size() == prefix.size() + suffix.size() &&
           std::ranges::equal(prefix, key.substr(0, prefix.size())) &&
           std::ranges::equal(suffix, key.substr(prefix.size()));
  }

  std::string_view prefix{};  ///< The first part of the key, such as a cache's name.
  std::string_view suffix;    ///< The rest of the key.
  std::uint32_t hash;
};

inline shard_id shard_of(std::string_view key, const cache_node_options& settings) noexcept {
  return hashed_key(key).shard(settings.shard_bits);
}

/// SipHash with a random secret that each object chooses for itself. With std::hash, an attacker
/// could compute keys that all fall into one bucket, which makes each lookup linear. The order of a
/// hash table thus differs from run to run, so nothing may depend on that order.
class key_hash {
 public:
  key_hash();
  std::size_t operator()(std::string_view key) const noexcept;

 private:
  std::array<std::uint8_t, 16> secret_{};
};

}  // namespace lifering::cache_detail

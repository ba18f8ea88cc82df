// The two hash functions for keys. The fast, public one chooses a key's shard. The slower, secret
// one protects hash tables against keys that were crafted to collide.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <lifering/detail/secret_hash.hpp>
#include <lifering/ring/hash.hpp>
#include <string_view>
#include "cache/store/store.hpp"

namespace lifering::cache_detail {

/// A stored key with its hashes. It is given as a prefix and the user's key, so that a cache can
/// prepend its name to a key without copying the key.
struct hashed_key {
  hashed_key(std::string_view first, std::uint32_t crc_of_first, std::string_view second) noexcept
      : prefix(first),
        suffix(second),
        ring_hash(mix32(crc32(second))),
        hash(ring_hash ^ crc_of_first) {}

  /// Splits a stored key into its parts, and hashes them.
  static hashed_key of(std::string_view key, key_format format) noexcept {
    if (format == key_format::plain || key.empty()) return {{}, 0, key};
    const std::size_t prefix_size = std::size_t{1} + static_cast<unsigned char>(key.front());
    if (prefix_size > key.size()) return {{}, 0, key};  // A peer can send any bytes.
    const std::string_view first = key.substr(0, prefix_size);
    return {first, crc32(first), key.substr(prefix_size)};
  }

  /// The key's shard, which is the segment of the user's key on the cluster ring.
  shard_id shard(unsigned shard_bits) const noexcept { return ring_hash >> (32 - shard_bits); }
  bool operator==(std::string_view key) const noexcept {
    return key.size() == prefix.size() + suffix.size() &&
           std::ranges::equal(prefix, key.substr(0, prefix.size())) &&
           std::ranges::equal(suffix, key.substr(prefix.size()));
  }

  std::string_view prefix;  ///< The cache's name after its length, or empty.
  std::string_view suffix;  ///< The user's key.
  std::uint32_t ring_hash;  ///< The ring's hash of the user's key.
  std::uint32_t hash;       ///< For hash tables. It differs between caches that have the same key.
};

inline shard_id shard_of(std::string_view key, const node_settings& settings) noexcept {
  return hashed_key::of(key, settings.keys).shard(settings.shard_bits);
}

}  // namespace lifering::cache_detail

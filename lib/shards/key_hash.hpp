// The hash function for every table whose keys a client can choose.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <string_view>

namespace lifering::shards::detail {

/// SipHash with a random secret of this object's own. With std::hash, anybody can compute keys that
/// all fall into one bucket, which makes each lookup linear. The order of a table differs from run
/// to run, so nothing may depend on it.
class key_hash {
 public:
  key_hash();
  std::size_t operator()(std::string_view key) const noexcept;

 private:
  std::array<std::uint8_t, 16> secret_{};
};

}  // namespace lifering::shards::detail

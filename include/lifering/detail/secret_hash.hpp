// Internal. The hash function for tables whose keys a client can choose.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <lifering/detail/config.hpp>
#include <string_view>

namespace lifering::detail {

/// SipHash with a random secret that each object chooses for itself. With std::hash, an attacker
/// could compute keys that all fall into one bucket, which makes each lookup linear. The order of a
/// hash table thus differs from run to run, so nothing may depend on that order.
class LIFERING_API secret_hash {
 public:
  secret_hash();
  std::size_t operator()(std::string_view key) const noexcept {
    return static_cast<std::size_t>(wide(key));
  }
  std::uint64_t wide(std::string_view key) const noexcept;

 private:
  std::array<std::uint8_t, 16> secret_{};
};

}  // namespace lifering::detail

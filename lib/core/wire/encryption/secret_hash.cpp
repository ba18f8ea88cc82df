#include <lifering/detail/secret_hash.hpp>

#include <sodium.h>

#include <bit>

#include "base/check.hpp"

namespace lifering::detail {

secret_hash::secret_hash() {
  LIFERING_CHECK(sodium_init() >= 0);
  crypto_shorthash_keygen(secret_.data());
}

std::uint64_t secret_hash::wide(std::string_view key) const noexcept {
  std::array<std::uint8_t, crypto_shorthash_BYTES> digest{};
  crypto_shorthash(digest.data(), reinterpret_cast<const std::uint8_t*>(key.data()), key.size(),
                   secret_.data());
  return std::bit_cast<std::uint64_t>(digest);
}

}  // namespace lifering::detail

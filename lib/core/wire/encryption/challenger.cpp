#include "wire/encryption/challenger.hpp"

#include <sodium.h>

#include <algorithm>
#include <span>

#include "base/bytes.hpp"
#include "base/check.hpp"

namespace lifering::wire {

challenger::challenger() {
  LIFERING_CHECK(sodium_init() >= 0);
  randombytes_buf(secret_.data(), secret_.size());
}

challenger::~challenger() {
  sodium_memzero(secret_.data(), secret_.size());
}

std::uint64_t challenger::challenge_for(std::string_view name, std::uint64_t epoch,
                                        const endpoint& at, std::uint64_t period) const {
  crypto_generichash_state state;
  std::array<std::uint8_t, crypto_generichash_BYTES_MIN> hash{};
  crypto_generichash_init(&state, secret_.data(), secret_.size(), hash.size());
  // Only this process ever computes this hash, so hashing the integers in native byte order is
  // fine.
  const std::uint64_t numbers[] = {period, epoch, at.port, at.scope};
  crypto_generichash_update(&state, reinterpret_cast<const std::uint8_t*>(numbers), sizeof numbers);
  crypto_generichash_update(&state, at.bytes.data(), at.bytes.size());
  // The name comes last, because it is the only part of variable length.
  crypto_generichash_update(&state, reinterpret_cast<const std::uint8_t*>(name.data()),
                            name.size());
  crypto_generichash_final(&state, hash.data(), hash.size());
  return std::max<std::uint64_t>(base::read_big_endian(std::span(hash).first(8)), 1);
}

bool challenger::is_echo(std::uint64_t echo, std::string_view name, std::uint64_t epoch,
                         const endpoint& at, std::uint64_t period) const {
  return echo != 0 && (echo == challenge_for(name, epoch, at, period) ||
                       echo == challenge_for(name, epoch, at, period - 1));
}

std::uint64_t challenger::random_for_stream() {
  LIFERING_CHECK(sodium_init() >= 0);
  std::uint64_t number = 0;
  randombytes_buf(&number, sizeof number);
  return std::max<std::uint64_t>(number, 1);
}

}  // namespace lifering::wire

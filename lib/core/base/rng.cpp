#include "base/rng.hpp"

#include <bit>

#include "base/check.hpp"
#include "base/wide.hpp"

namespace lifering::base {

rng::rng(std::uint64_t seed) noexcept {
  // Expands the seed with splitmix64, as the authors of xoshiro advise.
  for (auto& word : state_) {
    seed += 0x9e3779b97f4a7c15u;
    std::uint64_t z = seed;
    z = (z ^ (z >> 30)) * 0xbf58476d1ce4e5b9u;
    z = (z ^ (z >> 27)) * 0x94d049bb133111ebu;
    word = z ^ (z >> 31);
  }
}

std::uint64_t rng::next() noexcept {
  const std::uint64_t result = std::rotl(state_[1] * 5, 7) * 9;
  const std::uint64_t t = state_[1] << 17;
  state_[2] ^= state_[0];
  state_[3] ^= state_[1];
  state_[1] ^= state_[2];
  state_[0] ^= state_[3];
  state_[2] ^= t;
  state_[3] = std::rotl(state_[3], 45);
  return result;
}

std::uint64_t rng::below(std::uint64_t bound) noexcept {
  LIFERING_CHECK(bound > 0);
  wide product = multiply(next(), bound);
  if (product.low < bound) {
    const std::uint64_t threshold = (0 - bound) % bound;
    while (product.low < threshold)
      product = multiply(next(), bound);
  }
  return product.high;
}

}  // namespace lifering::base

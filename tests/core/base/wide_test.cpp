// Products of 128 bits.
#include "base/wide.hpp"

#include "base/rng.hpp"
#include "support/assertions/catch.hpp"

using namespace lifering::base;

namespace {

constexpr std::uint64_t all_ones = ~std::uint64_t{0};

}  // namespace

TEST_CASE("the largest product plus the largest addend fits in 128 bits", "[base]") {
  // (2^64 - 1)^2 + 2^64 - 1 = (2^64 - 1) * 2^64.
  CHECK((multiply(all_ones, all_ones, all_ones) == wide{all_ones, 0}));
  CHECK((multiply_halves(all_ones, all_ones, all_ones) == wide{all_ones, 0}));
  CHECK((wide{1, 0} > wide{0, all_ones}));
}

TEST_CASE("multiply_halves() gives the same result as native 128-bit multiplication", "[base]") {
  rng random(1);
  for (int i = 0; i < 100'000; ++i) {
    const auto any = [&] { return random.next() >> random.below(64); };
    const std::uint64_t a = any();
    const std::uint64_t b = any();
    const std::uint64_t plus = any();
    const wide product = multiply(a, b, plus);
    if (product != multiply_halves(a, b, plus)) FAIL(a << " * " << b << " + " << plus);
  }
}

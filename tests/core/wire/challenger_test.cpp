// Challenges can't be guessed, and expire.
#include "wire/encryption/challenger.hpp"

#include <set>

#include "support/assertions/catch.hpp"

using lifering::endpoint;
using lifering::wire::challenger;

namespace {

const endpoint here = *endpoint::parse("10.0.0.1:7946");

}  // namespace

TEST_CASE(
    "a challenge response is valid only in the time period of its challenge and in the next period",
    "[wire][encryption]") {
  const challenger issuer;
  const auto number = issuer.challenge_for("a", 1, here, 10);
  CHECK(issuer.is_echo(number, "a", 1, here, 10));
  CHECK(issuer.is_echo(number, "a", 1, here, 11));
  CHECK_FALSE(issuer.is_echo(number, "a", 1, here, 12));
  CHECK_FALSE(issuer.is_echo(number, "a", 1, here, 9));
}

TEST_CASE("a challenge is bound to the sender, its address and the challenger",
          "[wire][encryption]") {
  const challenger issuer;
  const auto number = issuer.challenge_for("a", 1, here, 10);
  CHECK_FALSE(issuer.is_echo(number, "b", 1, here, 10));
  CHECK_FALSE(issuer.is_echo(number, "a", 2, here, 10));
  CHECK_FALSE(issuer.is_echo(number, "a", 1, *endpoint::parse("10.0.0.1:7947"), 10));
  CHECK_FALSE(issuer.is_echo(number, "a", 1, *endpoint::parse("10.0.0.2:7946"), 10));
  CHECK_FALSE(challenger().is_echo(number, "a", 1, here, 10));
  CHECK_FALSE(issuer.is_echo(0, "a", 1, here, 10));
}

TEST_CASE("random handshake challenges for streams are distinct", "[wire][encryption]") {
  std::set<std::uint64_t> drawn;
  for (int i = 0; i < 1'000; ++i)
    drawn.insert(challenger::random_for_stream());
  CHECK(drawn.size() == 1'000);
}

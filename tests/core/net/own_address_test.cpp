// Which address a member advertises, as far as that can be tested without a network. tests/hosts
// covers the rest.
#include "net/own_address.hpp"

#include <string_view>

#include "support/assertions/catch.hpp"

namespace lifering::net {
namespace {

own_address bound_to(std::string_view bound, std::string_view advertised = "",
                     bool is_named = false) {
  return {*endpoint::parse(bound), endpoint::parse(advertised), is_named};
}

TEST_CASE("the bound address is advertised unless an advertise address is specified") {
  CHECK(bound_to("127.0.0.5:7946").get().to_string() == "127.0.0.5:7946");
  CHECK(bound_to("[::1]:7946").get().to_string() == "[::1]:7946");
  CHECK(bound_to("127.0.0.5:7946", "198.51.100.7:80").get().to_string() == "198.51.100.7:80");
}

TEST_CASE("an advertise address without a port uses the bound port") {
  CHECK(bound_to("0.0.0.0:1234", "198.51.100.7").get().to_string() == "198.51.100.7:1234");
}

TEST_CASE("a wildcard is never advertised") {
  const auto* bound = GENERATE("0.0.0.0:7946", "[::]:7946");
  const auto own = bound_to(bound);
  CHECK_FALSE(own.get().is_unspecified());
  CHECK_FALSE(own.get().is_multicast());
  CHECK(own.get().port == 7946);
  CHECK_FALSE(own.origin().empty());
}

TEST_CASE(
    "a loopback seed or a seed of another address family does not change the advertised address") {
  const auto* seed = GENERATE("127.0.0.1:5000", "127.0.1.1:5000", "[2001:db8::7]:5000");
  auto own = bound_to("0.0.0.0:7946");
  const auto before = own.get();
  const auto addresses = {*endpoint::parse(seed)};
  own.remember_seed(addresses, {});
  CHECK_FALSE(own.refresh(nullptr, {}));
  CHECK(own.get() == before);
}

TEST_CASE("a configured advertise address or host name is not replaced by the route to a seed") {
  auto own = bound_to("0.0.0.0:7946", "198.51.100.7", GENERATE(false, true));
  const auto addresses = {*endpoint::parse("10.0.0.1:7946")};
  own.remember_seed(addresses, {});
  CHECK_FALSE(own.refresh(nullptr, {}));
}

}  // namespace
}  // namespace lifering::net

// Which address a member tells others, as far as a machine without a network can show it; the rest
// is shown by members on several hosts (tests/hosts).
#include "net/own_address.hpp"

#include <string_view>

#include "support/catch.hpp"

namespace lifering::net {
namespace {

own_address bound_to(std::string_view bound, std::string_view given = "", bool is_named = false) {
  return {*endpoint::parse(bound), endpoint::parse(given), is_named};
}

TEST_CASE("The bound address is advertised unless another one is given") {
  CHECK(bound_to("127.0.0.5:7946").get().to_string() == "127.0.0.5:7946");
  CHECK(bound_to("[::1]:7946").get().to_string() == "[::1]:7946");
  CHECK(bound_to("127.0.0.5:7946", "198.51.100.7:80").get().to_string() == "198.51.100.7:80");
}

TEST_CASE("A given address without a port takes the bound port") {
  CHECK(bound_to("0.0.0.0:1234", "198.51.100.7").get().to_string() == "198.51.100.7:1234");
}

TEST_CASE("A wildcard is never advertised") {
  const auto* bound = GENERATE("0.0.0.0:7946", "[::]:7946");
  const auto own = bound_to(bound);
  CHECK_FALSE(own.get().is_unspecified());
  CHECK_FALSE(own.get().is_multicast());
  CHECK(own.get().port == 7946);
  CHECK_FALSE(own.origin().empty());
}

TEST_CASE("Neither a seed on this host nor one of a family that we don't speak says where we are") {
  const auto* seed = GENERATE("127.0.0.1:5000", "127.0.1.1:5000", "[2001:db8::7]:5000");
  auto own = bound_to("0.0.0.0:7946");
  const auto before = own.get();
  const auto addresses = {*endpoint::parse(seed)};
  own.remember_seed(addresses, {});
  CHECK_FALSE(own.refresh(nullptr, {}));
  CHECK(own.get() == before);
}

TEST_CASE("A given address stays, as does that of a host name behind address translation") {
  auto own = bound_to("0.0.0.0:7946", "198.51.100.7", GENERATE(false, true));
  const auto addresses = {*endpoint::parse("10.0.0.1:7946")};
  own.remember_seed(addresses, {});
  CHECK_FALSE(own.refresh(nullptr, {}));
}

}  // namespace
}  // namespace lifering::net

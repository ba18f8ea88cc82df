// Options with another system's placement.
#include <lifering/cluster/options.hpp>
#include <lifering/compat.hpp>

#include "support/assertions/catch.hpp"

namespace foreign_placement_test {

using lifering::errc;
using lifering::options;
namespace compat = lifering::compat;

namespace {

options valid() {
  options result;
  result.name = "10.0.0.1:80";
  result.cluster = "test";
  return result;
}

}  // namespace

TEST_CASE("a member whose name or weight is invalid for a compat placement fails validation",
          "[options]") {
  auto config = valid();
  compat::nginx nginx;
  config.placement = nginx.placement();
  CHECK_FALSE(config.validate());
  config.weight = *lifering::weight::parse("0.5");
  REQUIRE(config.validate());
  CHECK(config.validate()->code == errc::invalid_weight);
  nginx.unit = 10;
  config.placement = nginx.placement();
  CHECK_FALSE(config.validate());

  config.placement = compat::parse("haproxy:key=addr-port");
  config.weight = {};
  CHECK_FALSE(config.validate());
  config.name = "cache-1";
  REQUIRE(config.validate());
  CHECK(config.validate()->code == errc::invalid_placement);
  CHECK(config.validate()->text.find("\"cache-1\" is not a valid address") != std::string::npos);
}

TEST_CASE("invalid parameters of a compat placement fail validation", "[options]") {
  auto config = valid();
  config.placement = compat::kafka{}.placement();
  REQUIRE(config.validate());
  CHECK(config.validate()->text == "kafka: invalid partitions 0: expected 1 to 1000000");
  config.placement = compat::parse("kafka:partitions=12");
  CHECK_FALSE(config.validate());
  config.placement.vnodes = 40;
  CHECK(config.validate());
}

}  // namespace foreign_placement_test

#include "cache/driver/stream_port.hpp"

#include "net/fake_transport.hpp"
#include "support/assertions/catch.hpp"

TEST_CASE("the cache cannot open a plain TCP port if the member's transport authenticates peers") {
  asio::io_context context;
  const auto network = std::make_shared<lifering::net::test::fake_transport>();
  const lifering::options member{.transport = network};
  const auto address = *lifering::endpoint::parse("127.0.0.1:0");
  const auto open = [&] {
    lifering::cache_detail::stream_port(context, member, address, "bind", {});
  };
  CHECK_NOTHROW(open());
  network->properties.authenticates_peers = true;
  CHECK_THROWS_AS(open(), std::system_error);
}

// How a member's UDP and TCP port is opened, and how a failure is explained.
#include <asio/io_context.hpp>

#include "base/system/port.hpp"
#include "net/address.hpp"
#include "net/carrier.hpp"
#include "support/assertions/catch.hpp"
#include "support/members/own_host.hpp"

namespace lifering::net {
namespace {

class port_opener final : datagram_handler {
 public:
  std::optional<problem> open(std::string_view bind, std::unique_ptr<carrier>& out) {
    return open_sockets(*endpoint::parse(bind), "--bind",
                        {strand_, pending_, count_, this, {}, {}, 1400}, out);
  }

  asio::io_context context;

 private:
  void datagram_received(const endpoint&, std::span<const std::uint8_t>) override {}
  void peer_port_closed(const endpoint&, std::optional<std::span<const std::uint8_t>>) override {}
  void datagram_failed(const endpoint&, std::error_code) override {}
  void batch_ended() override {}

  io::executor strand_{context.get_executor()};
  pending_operations pending_{strand_};
  counters count_;
};

TEST_CASE("UDP and TCP bind the same port, even if the system chooses it") {
  port_opener ports;
  const auto* bind = GENERATE("127.0.0.1:0", "[::1]:0", "0.0.0.0:0", "[::]:0");
  std::unique_ptr<carrier> sockets;
  REQUIRE_FALSE(ports.open(bind, sockets));
  CHECK(sockets->local().port != 0);
  CHECK(base::open_port({sockets->local(), SOCK_DGRAM, ""}).error() == errc::address_in_use);
  CHECK(base::open_port({sockets->local(), SOCK_STREAM, ""}).error() == errc::address_in_use);
}

TEST_CASE("if the UDP or TCP port is in use, the error identifies it and no socket stays open") {
  port_opener ports;
  const bool is_tcp = GENERATE(false, true);
  const auto address = *endpoint::parse(lifering_test::own_host() + ":7946");
  const auto taken =
      base::open_port({address, is_tcp ? SOCK_STREAM : SOCK_DGRAM, "", is_tcp ? 1 : 0});
  REQUIRE_FALSE(taken.error());
  std::unique_ptr<carrier> sockets;
  const auto found = ports.open(address.to_string(), sockets);
  ::close(taken->descriptor);
  REQUIRE(found);
  CHECK(found->code == errc::address_in_use);
  CHECK(found->text == "failed to listen on " + address.to_string() +
                           (is_tcp ? " (TCP)" : " (UDP)") +
                           ": address already in use; stop the process that uses it, or choose "
                           "another port with --bind");
  CHECK(sockets == nullptr);
  CHECK_FALSE(ports.open(address.to_string(), sockets));
}

TEST_CASE("binding to a non-local or multicast address fails with an error that identifies it") {
  port_opener ports;
  std::unique_ptr<carrier> sockets;
  const auto strange = ports.open("203.0.113.77:7946", sockets);
  REQUIRE(strange);
  CHECK(strange->code == errc::invalid_address);
  CHECK_THAT(strange->text, Catch::Matchers::ContainsSubstring("203.0.113.77:7946") &&
                                Catch::Matchers::ContainsSubstring("0.0.0.0"));
  const auto multicast = ports.open("224.0.0.1:7946", sockets);
  REQUIRE(multicast);
  CHECK(multicast->code == errc::invalid_address);
  CHECK_THAT(multicast->text, Catch::Matchers::ContainsSubstring("224.0.0.1:7946"));
  // Link-local addresses without an interface index, and with an unknown one.
  for (const std::string lost : {"[fe80::77]:7946", "[fe80::77%2147483647]:7946"}) {
    const auto found = ports.open(lost, sockets);
    REQUIRE(found);
    CHECK(found->code == errc::invalid_address);
    CHECK_THAT(found->text, Catch::Matchers::ContainsSubstring(lost) &&
                                Catch::Matchers::ContainsSubstring("[fe80::1%2]:7946"));
  }
}

TEST_CASE(
    "the IPv6 wildcard also accepts IPv4, and a specific IPv6 address leaves the IPv4 port free") {
  port_opener ports;
  std::unique_ptr<carrier> both;
  REQUIRE_FALSE(ports.open("[::]:0", both));
  asio::ip::tcp::socket caller(ports.context);
  caller.connect(to_asio<asio::ip::tcp>(endpoint::v4({127, 0, 0, 1}, both->local().port), false));
  CHECK(caller.is_open());

  // Another process may hold the IPv4 port of the number that the system has chosen.
  bool was_free = false;
  for (int attempt = 0; attempt < 20 && !was_free; ++attempt) {
    std::unique_ptr<carrier> v6;
    REQUIRE_FALSE(ports.open("[::1]:0", v6));
    std::unique_ptr<carrier> v4;
    was_free = !ports.open("127.0.0.1:" + std::to_string(v6->local().port), v4);
  }
  CHECK(was_free);
}

}  // namespace
}  // namespace lifering::net

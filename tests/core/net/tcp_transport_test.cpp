// tcp_transport() on real sockets.
#include <asio/ip/udp.hpp>
#include <lifering/cluster/transport.hpp>

#include "net/address.hpp"
#include "net/peer.hpp"
#include "support/members/log_recorder.hpp"
#include "wire/keys.hpp"

namespace lifering::net::tcp_transport_test {
namespace {

using namespace test;

driver_options over_tcp(const std::string& name, const std::string& bind = "127.0.0.1:0") {
  auto options = quick_options(name, bind);
  options.custom_transport = tcp_transport();
  return options;
}

struct running_peer : peer {
  running_peer(asio::io_context& context, driver_options options)
      : peer(context, std::move(options)) {
    REQUIRE_FALSE(driver().open());
    driver().start();
  }
};

TEST_CASE("members join, exchange datagrams and detect a closed port over TCP alone") {
  const bool is_encrypted = GENERATE(false, true);
  asio::io_context context;
  auto first = over_tcp("one");
  auto second = over_tcp("two", "0.0.0.0:0");
  second.advertise = endpoint::parse("127.0.0.2:0");  // Its connections come from 127.0.0.1.
  if (is_encrypted)
    first.keys = second.keys = wire::testing::test_keyring(encryption_mode::require, {1});
  running_peer one(context, first);
  running_peer two(context, second);
  const auto* joined = two.completion(two.join({one.address()}));
  REQUIRE((joined && !joined->error));
  REQUIRE(one.wait_for_event(event_kind::joined, "two"));
  CHECK(run_until(context, [&] {
    if (one.messages.empty()) two.send("one", "datagram", /*reliable=*/false);
    return !one.messages.empty();
  }));

  two.kill();
  CHECK(one.wait_for_event(event_kind::failed, "two"));
  CHECK(run_until(context, [&] { return one.driver().count().port_closed > 0; }));
}

TEST_CASE("a pooled connection outlives its stall timeout while pings are acknowledged") {
  asio::io_context context;
  auto first = over_tcp("one");
  auto second = over_tcp("two");
  first.protocol.timing.probe_interval = second.protocol.timing.probe_interval =
      std::chrono::milliseconds(50);
  running_peer one(context, first);
  running_peer two(context, second);
  REQUIRE(two.completion(two.join({one.address()})));
  // A slow machine can cause a stall, so start counting again whenever the pool has reconnected.
  std::uint64_t pooled = 0;
  std::uint64_t datagrams_before = 0;
  CHECK(run_until(context, [&] {
    const counters& received = one.driver().count();
    const auto pooled_now =
        received.streams_accepted.value - two.driver().count().streams_opened.value;
    if (std::exchange(pooled, pooled_now) != pooled_now)
      datagrams_before = received.datagrams_received.value;
    return received.datagrams_received.value >= datagrams_before + 30;
  }));
}

TEST_CASE("the TCP transport doesn't bind the UDP port") {
  asio::io_context context;
  const asio::ip::udp::socket taken(context, {asio::ip::address_v4::loopback(), 0});
  peer member(context, over_tcp("one", from_asio(taken.local_endpoint()).to_string()));
  const auto found = member.driver().open();
  // Another process may have the TCP port of that number.
  CHECK((!found || found->text.find("UDP") == std::string::npos));
}

TEST_CASE("members with different transports reject each other, and both log the remedy") {
  const bool seed_uses_tcp = GENERATE(false, true);
  const bool is_encrypted = GENERATE(false, true);
  lifering_test::log_recorder seed_log, newcomer_log;
  const auto options = [&](const char* name, bool uses_tcp, lifering_test::log_recorder& log) {
    auto result = uses_tcp ? over_tcp(name) : quick_options(name, "127.0.0.1:0");
    result.protocol.expects_join = name == std::string_view("newcomer");
    result.log = base::logger(log.sink(), log_level::warning);
    if (is_encrypted) result.keys = wire::testing::test_keyring(encryption_mode::require, {1});
    return result;
  };
  asio::io_context context;
  running_peer seed(context, options("seed", seed_uses_tcp, seed_log));
  running_peer newcomer(context, options("newcomer", !seed_uses_tcp, newcomer_log));
  const auto* joined = newcomer.completion(newcomer.join({seed.address()}));
  REQUIRE(joined);
  CHECK(joined->error == errc::wrong_transport);
  CHECK(newcomer.driver().protocol().rejection() == errc::wrong_transport);
  CHECK(seed.present() == 1);
  CHECK((seed_uses_tcp ? seed_log : newcomer_log)
            .contains("the peer uses the default transport, but this"));
  CHECK((seed_uses_tcp ? newcomer_log : seed_log)
            .contains("the peer uses the TCP transport, but this"));
  CHECK(seed_log.contains("set the same --transport"));
}

TEST_CASE(
    "a member that fails to join a more recently started seed with another transport is not marked "
    "as rejected") {
  const bool older_uses_tcp = GENERATE(false, true);
  const auto options = [](const char* name, bool uses_tcp) {
    return uses_tcp ? over_tcp(name) : quick_options(name, "127.0.0.1:0");
  };
  asio::io_context context;
  running_peer older(context, options("older", older_uses_tcp));
  context.run_for(std::chrono::milliseconds(100));
  running_peer newer(context, options("newer", !older_uses_tcp));
  const auto* joined = older.completion(older.join({newer.address()}));
  REQUIRE(joined);
  CHECK(joined->error == errc::wrong_transport);
  CHECK_FALSE(older.driver().protocol().rejection());
}

TEST_CASE("opening the TCP transport directly, as a wrapper would, fails with invalid_option") {
  CHECK(tcp_transport()->open({}, nullptr).error() == errc::invalid_option);
}

}  // namespace
}  // namespace lifering::net::tcp_transport_test

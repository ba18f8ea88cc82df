// What depends on the host's interfaces and routes. in_namespaces.sh runs these cases as root of a
// user namespace, where each of them creates a separate network namespace.
#include <sched.h>

#include <asio/ip/tcp.hpp>
#include <asio/ip/udp.hpp>
#include <cstdlib>

#include "net/address.hpp"
#include "net/fake_transport.hpp"
#include "wire/codec.hpp"

namespace lifering::net::routes_test {
namespace {

using namespace std::chrono_literals;
using namespace test;

void ip(const std::string& arguments) {
  INFO(arguments);
  REQUIRE(std::system(("ip " + arguments).c_str()) == 0);
}

/// Moves this thread to a host whose interfaces "one" and "two" have no addresses yet.
void enter_new_host() {
  REQUIRE(::unshare(CLONE_NEWNET) == 0);
  ip("link add one type veth peer name two");
  for (const std::string name : {"lo", "one", "two"})
    ip("link set " + name + " up");
}

void enter_host_with_two_networks() {
  enter_new_host();
  ip("address add 10.1.0.1/24 dev one");
  ip("address add 10.2.0.1/24 dev two");
  ip("address add fd02::1/64 dev two nodad");
}

own_address bound_to(std::string_view wildcard, std::string_view address_of_host_name = "") {
  return {address_of(wildcard), endpoint::parse(address_of_host_name), true};
}

std::string shown(const own_address& own) {
  return own.get().to_string() + ", " + std::string(own.origin());
}

void remember(own_address& own, std::string_view seed, base::duration now,
              bool is_from_last_run = false) {
  own.remember_seed(std::array{address_of(seed)}, base::time_point(now), is_from_last_run);
}

/// Refreshes the address, and returns it if it has changed.
std::string refreshed(own_address& own, base::duration now,
                      const swim::protocol* protocol = nullptr) {
  return own.refresh(protocol, base::time_point(now)) ? shown(own) : "unchanged";
}

TEST_CASE(
    "without peers, the advertised address comes from the default route, or else the first "
    "interface",
    "[.routes]") {
  const std::string loopback =
      "127.0.0.1:7946, using loopback until another network interface is available";
  enter_new_host();
  ip("link add off type veth peer name off2");
  ip("address add 10.9.0.1/24 dev off");  // This interface is down.
  CHECK(shown(bound_to("[::]")) == loopback);
  CHECK_FALSE(host_has_only_ipv6());
  ip("address add fd02::1/64 dev two nodad");
  CHECK(shown(bound_to("[::]")) == "[fd02::1]:7946, first network interface");
  CHECK(shown(bound_to("0.0.0.0")) == loopback);
  asio::io_context context;
  CHECK(peer(context, "one", "0.0.0.0:0").opened.value().text.ends_with("[::] instead (--bind)"));
  ip("address add 10.1.0.1/24 dev one");
  CHECK(shown(bound_to("[::]")) == "10.1.0.1:7946, first network interface");
  ip("route add default via fd02::9");
  CHECK(shown(bound_to("[::]")) == "[fd02::1]:7946, detected from the default route");
  CHECK(shown(bound_to("0.0.0.0")) == "10.1.0.1:7946, first network interface");
  ip("route add default via 10.1.0.9");
  CHECK(shown(bound_to("[::]")) == "10.1.0.1:7946, detected from the default route");
  CHECK(shown(bound_to("[::]", "127.0.1.1")) == "10.1.0.1:7946, detected from the default route");
}

TEST_CASE(
    "if several seeds resolve within one second, the first routable one determines the advertised "
    "address",
    "[.routes]") {
  enter_host_with_two_networks();
  auto own = bound_to("[::]");
  remember(own, "[fd02::7]", 0s, /*is_from_last_run=*/true);
  CHECK(refreshed(own, 0s) == "[fd02::1]:7946, detected from the route to a seed");
  const std::array seeds{address_of("[fd02::7]"), address_of("10.9.0.7"), address_of("10.2.0.7"),
                         address_of("10.1.0.7")};
  own.remember_seed(seeds, {});
  CHECK(refreshed(own, 0s) == "10.2.0.1:7946, detected from the route to a seed");
  remember(own, "10.1.0.7", 999ms);
  remember(own, "10.1.0.7", 1s, /*is_from_last_run=*/true);
  CHECK(refreshed(own, 1s) == "unchanged");
  remember(own, "10.1.0.7", 1s);
  CHECK(refreshed(own, 1s) == "10.1.0.1:7946, detected from the route to a seed");
}

TEST_CASE("an advertised address that the host has lost is replaced within one second",
          "[.routes]") {
  enter_host_with_two_networks();
  auto own = bound_to("0.0.0.0", "10.2.0.1");
  remember(own, "10.1.0.7", 0s);
  CHECK(refreshed(own, 0s) == "unchanged");  // The host name ranks above the seed.
  ip("address delete 10.2.0.1/24 dev two");
  CHECK(refreshed(own, 999ms) == "unchanged");
  CHECK(refreshed(own, 1s) == "10.1.0.1:7946, detected from the route to a seed");
  ip("address add 10.3.0.1/24 dev two");
  ip("address delete 10.1.0.1/24 dev one");
  CHECK(refreshed(own, 2s) == "10.3.0.1:7946, first network interface");
  ip("address add 10.4.0.1/24 dev one");
  CHECK(refreshed(own, 3s) == "unchanged");
}

TEST_CASE(
    "the advertised address is detected from the route to peers in preference to the route to a "
    "seed",
    "[.routes]") {
  enter_host_with_two_networks();
  auto own = bound_to("0.0.0.0");
  remember(own, "10.1.0.7", 0s);
  refreshed(own, 0s);
  faked_member test;
  // Members on this host are skipped, and so are up to three without a route. The first of those is
  // the faked member itself.
  add_members(test.driver(), {"127.0.0.1:1", "10.1.0.1:1", "10.9.0.1", "10.9.0.2"});
  const bool has_fourth_without_route = GENERATE(false, true);
  if (has_fourth_without_route) add_members(test.driver(), {"10.9.0.3"});
  add_members(test.driver(), {"10.2.0.7"});
  const swim::protocol* const protocol = &test.driver().protocol();
  CHECK(
      refreshed(own, 1s, protocol) ==
      (has_fourth_without_route ? "unchanged" : "10.2.0.1:7946, detected from the route to peers"));

  // A member that has joined keeps its address for as long as the same route leads from there.
  peer seed(test.context, "seed"), joined(test.context, "joined");
  joined.join({seed.address()});
  REQUIRE(run_until(test.context, [&] {
    return joined.driver().protocol().connectivity() == connectivity::joined;
  }));
  add_members(joined.driver(), {has_fourth_without_route ? "10.2.0.8" : "10.1.0.8"});
  CHECK(refreshed(own, 2s, &joined.driver().protocol()) == "unchanged");
}

TEST_CASE("the driver advertises the address of the route to its seed, and logs a change",
          "[.routes]") {
  enter_host_with_two_networks();
  ip("route add default via 10.1.0.9");
  asio::io_context context;
  lifering_test::log_recorder log;
  auto options = quick_options("one", "0.0.0.0:7946");
  options.first_seed = "10.2.0.7";
  options.log = base::logger(log.sink(), log_level::info);
  peer member(context, options);
  REQUIRE_FALSE(member.driver().open());
  member.driver().start();
  const auto advertises = [&](std::string_view address) {
    return member.driver().protocol().self()->address == address_of(address);
  };
  CHECK(advertises("10.2.0.1"));
  ip("address delete 10.2.0.1/24 dev two");
  CHECK(run_until(context, [&] { return advertises("10.1.0.1"); }));
  CHECK(log.contains(
      "Advertised address changed to 10.1.0.1:7946 (detected from the route to a seed)"));

  // With these options no timer refreshes the address, so the lookup of the seed must do it.
  ip("address add 10.2.0.1/24 dev two");
  peer slow(context, slow_options("0.0.0.0:1"));
  REQUIRE_FALSE(slow.driver().open());
  slow.driver().start();
  slow.join({"10.2.0.7"});
  REQUIRE(run_until(context, [&] { return slow.driver().gauges().streams_open > 0; }));
  CHECK(slow.driver().protocol().self()->address == address_of("10.2.0.1:1"));
}

TEST_CASE(
    "when the UDP send buffer is filling up, a non-member's ping is acked only if its host has a "
    "TCP connection",
    "[.routes]") {
  enter_host_with_two_networks();
  // A datagram for an unassigned address stays in the send buffer until ARP times out.
  ip("ntable change name arp_cache dev one retrans 600000");
  asio::io_context context;
  peer member(context, slow_options("0.0.0.0:7946"));
  REQUIRE_FALSE(member.driver().open());
  member.driver().start();
  std::vector<std::string> absent;
  for (int host = 2; host < 102; ++host)
    absent.push_back("10.1.0." + std::to_string(host));
  add_members(member.driver(), absent);
  std::size_t messages = 0;
  const auto send_some = [&] {
    REQUIRE(messages < 100'000);
    for (int i = 0; i < 10; ++i)
      member.send(absent[messages++ % absent.size()], std::string(1000, 'x'), false);
  };
  const counters& count = member.driver().count();
  const auto queued = [&] { return member.driver().gauges().datagram_bytes_queued; };
  asio::ip::udp::socket stranger(context, asio::ip::udp::v4());
  std::vector<std::uint8_t> ping;
  wire::codec("test").encode(ping_for(member.driver()), ping);
  const auto is_ack_withheld = [&] {
    const counters before = count;
    stranger.send_to(asio::buffer(ping), to_asio<asio::ip::udp>(address_of("127.0.0.1"), false));
    REQUIRE(
        run_until(context, [&] { return count.datagrams_received > before.datagrams_received; }));
    return count.replies_withheld > before.replies_withheld;
  };

  CHECK_FALSE(is_ack_withheld());
  while (!is_ack_withheld())
    send_some();
  CHECK(queued() == 0);  // There is still room for datagrams to members.
  asio::ip::tcp::socket connection(context);
  connection.connect(to_asio<asio::ip::tcp>(address_of("127.0.0.1"), false));
  REQUIRE(run_until(context, [&] { return count.streams_accepted == 1; }));
  CHECK_FALSE(is_ack_withheld());

  // Datagrams that don't fit in the send buffer are queued until there is room.
  while (queued() == 0)
    send_some();
  ip("neighbour flush dev one nud all");
  CHECK(run_until(context, [&] { return queued() == 0; }));
  CHECK(count.send_errors == 0);
  CHECK(count.datagrams_sent >= messages);
}

TEST_CASE("a host that does not respond to ARP is counted as unreachable", "[.routes]") {
  enter_host_with_two_networks();
  ip("ntable change name arp_cache dev one retrans 10");
  asio::io_context context;
  peer member(context, slow_options("0.0.0.0:7946"));
  REQUIRE_FALSE(member.driver().open());
  member.driver().start();
  add_members(member.driver(), {"10.1.0.7"});
  member.send("10.1.0.7", "text", false);
  CHECK(run_until(context, [&] { return member.driver().count().unreachable > 0; }));
  CHECK(member.driver().count().port_closed == 0);
}

}  // namespace
}  // namespace lifering::net::routes_test

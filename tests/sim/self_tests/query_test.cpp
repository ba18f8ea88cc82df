// Queries and inspections in a simulated cluster, whose applications respond with their own names.
#include <lifering/error.hpp>
#include <map>
#include <optional>

#include "sim/world/cluster.hpp"
#include "support/assertions/catch.hpp"

using namespace lifering;
using namespace lifering::sim;
using namespace std::chrono_literals;

namespace {

/// Member 1 sends the queries.
struct queried_cluster final : observer {
  explicit queried_cluster(member_id size, ppm loss = 0, std::uint64_t seed = 1)
      : net(options_for(size, loss, seed)) {
    net.watch(*this);
    net.start_formed();
  }

  static cluster_options options_for(member_id size, ppm loss, std::uint64_t seed) {
    cluster_options made{size, seed, *find_profile("lan")};
    made.profile.network.loss = made.profile.network.duplicate = loss;
    return made;
  }

  void on_query(member_id at, const swim::query_received& query) override {
    ++deliveries[at];
    if (at == stuck) return;
    net.world.after(1ms, [=, this] {
      net.at(at).handle(swim::respond_command{query.query_id,
                                              query.payload.empty() ? name_of(at) : query.payload});
    });
  }
  void on_query_ended(member_id, const swim::query_ended& what) override { ended = what; }
  void on_inspection_ended(member_id, const swim::inspection_ended& what) override {
    inspected = what.found;
  }

  template <class Command, class Result>
  Result run(const Command& command, std::optional<Result>& result) {
    const auto begin = net.world.now();
    result.reset();
    net.at(1).handle(command);
    while (!result && net.world.step(begin + 10s)) {
    }
    took = net.world.now() - begin;
    return result.value();
  }
  query_result send_query(question query = {"name"}, duration timeout = 2s) {
    return run(swim::query_command{net.at(1).next_command(), query, timeout}, ended).result;
  }
  inspection inspect(member_id target) {
    return run(swim::inspect_command{net.at(1).next_command(), net.hosts.address(target)},
               inspected);
  }
  void cut(member_id from, member_id to, protocol what) {
    net.faults.cut(net.world.now(), member_set(from), member_set(to), what);
  }

  sim::cluster net;
  member_id stuck = 0;  ///< Its application never responds.
  std::map<member_id, int> deliveries;
  std::optional<swim::query_ended> ended;
  std::optional<inspection> inspected;
  duration took{};
};

}  // namespace

TEST_CASE("at 20 % packet loss, each of 100 members receives a query once and responds within 2 s",
          "[sim][query]") {
  queried_cluster all(100, certain / 5, GENERATE(range(1u, 6u)));
  const auto result = all.send_query();
  REQUIRE(result.responses.size() == 100);
  CHECK(all.took < 2s);
  for (member_id each = 1; each <= 100; ++each) {
    CHECK(result.responses.at(name_of(each)) == name_of(each));
    CHECK(all.deliveries[each] == 1);
  }
}

TEST_CASE("maximum-size query responses from 300 members don't overflow the socket buffer",
          "[sim][query]") {
  queried_cluster all(300);
  const std::string largest(all.net.at(300).machine().max_query_payload(), 'x');
  CHECK(all.send_query({"", largest}).responses.size() == 300);
  CHECK(all.took < 125ms);  // Five rounds, so none was repeated.
  all.send_query({"too much", largest});
  CHECK(all.ended->error == errc::message_too_large);
}

TEST_CASE("a query that times out reports the unresponsive members", "[sim][query]") {
  queried_cluster all(5);
  all.stuck = 2;
  all.net.stop(4, presence::unreachable);
  CHECK(all.send_query({"name"}, 1s).unresponsive == std::vector{name_of(2), name_of(4)});
  CHECK(all.took == 1s);
  CHECK(all.deliveries[2] == 1);
}

TEST_CASE("a query is sent only to the specified members, and doesn't wait for an unknown one",
          "[sim][query]") {
  queried_cluster all(5);
  const auto result = all.send_query({.topic = "name", .to = {name_of(3), "nobody"}});
  CHECK(all.deliveries == std::map<member_id, int>{{3, 1}});
  CHECK(result.unresponsive == std::vector<std::string>{"nobody"});
  CHECK(all.took < 10ms);
}

TEST_CASE("members respond to a query while either UDP or TCP is blocked", "[sim][query]") {
  queried_cluster all(40);
  const auto blocked = GENERATE(protocol::datagrams, protocol::streams);
  all.net.faults.cut(all.net.world.now(), member_set::all(), member_set(1), blocked);
  CHECK(all.send_query().responses.size() == 40);
}

TEST_CASE("an application that never responds receives a bounded number of queries",
          "[sim][query]") {
  queried_cluster all(3);
  all.stuck = 2;
  for (int i = 0; i < 300; ++i)
    all.send_query({"name"}, 10ms);
  CHECK(all.deliveries[2] == 128);
  CHECK(all.deliveries[3] == 300);
}

TEST_CASE(
    "a connectivity check of a peer reports whether UDP or TCP is blocked, and in which direction "
    "for UDP",
    "[sim][inspection]") {
  queried_cluster all(7);
  all.cut(1, 3, protocol::datagrams);
  all.cut(4, 1, protocol::datagrams);
  all.cut(1, 5, protocol::streams);
  all.net.stop(6, presence::port_closed);
  all.net.stop(7, presence::unreachable);
  const std::error_code no_error;
  const auto check = [&](member_id target, std::error_code udp, std::error_code tcp, bool arrived) {
    CAPTURE(target);
    const auto found = all.inspect(target);
    CHECK(found.udp == udp);
    CHECK(found.tcp == tcp);
    CHECK(found.udp_arrived == arrived);
    CHECK(found.name == (udp && tcp ? "" : name_of(target)));
  };
  check(2, no_error, no_error, true);
  check(3, errc::timed_out, no_error, false);
  check(4, errc::timed_out, no_error, true);
  check(5, no_error, errc::timed_out, true);
  check(6, errc::unreachable, errc::unreachable, false);
  check(7, errc::timed_out, errc::timed_out, false);
}

TEST_CASE("queries and inspections don't amplify traffic to a forged source", "[sim][query]") {
  queried_cluster all(2);
  auto& machine = all.net.at(1).machine();
  const auto victim = *endpoint::parse("192.0.2.1:53");
  swim::packet forged;
  forged.from = all.net.at(2).machine().updates_within(0).from;
  forged.body = swim::query_request{1, swim::hash_bytes(name_of(1)), "name", ""};
  swim::effects out;
  const auto handle = [&](const auto& input) {
    out.clear();
    machine.handle(all.net.world.now(), input, out);
    return out.empty() ? swim::effect() : out.list().front();
  };
  SECTION("a response is sent to the member's advertised address, not to the packet's source") {
    const auto query =
        std::get<swim::query_received>(handle(swim::packet_received{victim, forged}));
    const auto sent = handle(swim::respond_command{query.query_id, std::string(1000, 'x')});
    CHECK(std::get<swim::send_datagram>(sent).to == all.net.hosts.address(2));
  }
  SECTION("an unknown sender's query is ignored") {
    forged.from.name = "outsider";
    CHECK_FALSE(std::holds_alternative<swim::query_received>(
        handle(swim::packet_received{victim, forged})));
  }
  SECTION("the reply to an inspection is limited to the request's size") {
    forged.body = swim::inspect_request{1};
    const auto sent = handle(swim::packet_received{victim, forged});
    CHECK(std::get<swim::send_datagram>(sent).recipient == swim::recipient::unknown_sender_reply);
  }
}

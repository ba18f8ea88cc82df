// The limits on the work that unknown senders, many members and long names can cause, and what a
// leave waits for.
#include <algorithm>
#include <lifering/error.hpp>
#include <set>
#include <string>

#include "support/assertions/catch.hpp"
#include "swim/support/fixture.hpp"
#include "swim/support/test_cluster.hpp"

using namespace lifering;
using namespace lifering::swim;
using namespace lifering::swim::test;

namespace {

stream_id accepted(std::uint64_t number) {
  return stream_id{accepted_stream_bit | number};
}

record_fields named(const std::string& name, std::uint8_t host) {
  record_fields result;
  result.name = name;
  result.address = endpoint::v4({10, 0, 0, host}, 7946);
  return result;
}

}  // namespace

TEST_CASE("a quarter of the stream limit is reserved for outgoing streams", "[swim][bounds]") {
  config settings = paper_settings();
  settings.limits.streams = 16;
  fixture tested(6, settings);
  for (std::uint64_t i = 0; i < 40; ++i)
    tested.handle(stream_accepted{accepted(i), tested.record_of(1)->address});
  CHECK(tested.machine.stats().dropped_stream_limit == 40 - 12);
  tested.streams.clear();
  for (std::uint64_t i = 1; i <= 6; ++i)
    tested.handle(send_command{command_id{i}, 'm' + std::to_string(i), true, "reliable"});
  CHECK(tested.streams.size() == 4);
  CHECK(std::count_if(tested.completions.begin(), tested.completions.end(),
                      [](const completed& c) { return c.error == errc::busy; }) == 2);
}

TEST_CASE("a stream from another cluster or protocol version is rejected with the reason",
          "[swim][bounds]") {
  fixture tested(3);
  const bool version = GENERATE(false, true);
  tested.handle(stream_accepted{accepted(1), tested.record_of(1)->address});
  tested.handle(stream_ended{accepted(1),
                             make_error_code(version ? errc::wrong_version : errc::wrong_cluster)});
  REQUIRE(tested.frames.size() == 1);
  const auto* content = std::get_if<swim::rejection>(&tested.frames.front().content.body);
  REQUIRE(content != nullptr);
  CHECK(content->reason ==
        (version ? rejection_reason::wrong_version : rejection_reason::wrong_cluster));
}

TEST_CASE("packets stay within the datagram limit even with the longest names", "[swim][bounds]") {
  // The smallest budget that the options allow for a name of this length.
  config settings;
  settings.datagram_budget = 900;
  test_cluster cluster(0, settings);
  for (const char with : {'a', 'b', 'c', 'd'})
    cluster.add(std::string(255, with));
  std::size_t largest = 0;
  cluster.filter = [&](std::size_t, std::size_t, const packet& content) {
    largest = std::max(largest, size_bound(content));
    return true;
  };
  cluster.form();
  cluster.power_off(3);  // suspicions and pings of a suspect are the largest
  cluster.run_for(30s);
  CHECK(cluster.count(0, event_kind::failed, cluster.name(3)) == 1);
  CHECK(largest > 500);
  CHECK(largest <= 900);
}

TEST_CASE("a member whose UDP is blocked completes its leave over TCP", "[swim][bounds]") {
  test_cluster cluster(3);
  cluster.form();
  cluster.filter = [](std::size_t from, std::size_t to, const packet&) {
    return from != 0 && to != 0;
  };
  cluster.at(0).completions.clear();
  cluster.leave(0);
  REQUIRE(cluster.run_until([&] { return !cluster.at(0).completions.empty(); }, 20s));
  CHECK_FALSE(cluster.at(0).completions.back().error);
  CHECK(cluster.at(0).completions.back().count == 2);
}

TEST_CASE("a leave waits only briefly for a suspect", "[swim][bounds]") {
  test_cluster cluster(3);
  cluster.form();
  cluster.power_off(1);
  REQUIRE(cluster.run_until([&] { return cluster.state(0, "m2") != member_state::alive; }, 10s));
  const auto start = cluster.now();
  cluster.leave(0);
  REQUIRE(cluster.run_until([&] { return !cluster.at(0).completions.empty(); }, 20s));
  CHECK_FALSE(cluster.at(0).completions.back().error);
  CHECK(cluster.at(0).completions.back().count == 1);
  CHECK(cluster.now() - start < 1s);
}

TEST_CASE("a leave stops waiting for a peer on learning that the peer has left", "[swim][bounds]") {
  fixture tested(2);
  tested.run_for(3s);
  tested.unresponsive.insert(2);  // It left a moment ago, and no longer responds.
  tested.handle(leave_command{command_id{7}, 10s});
  tested.run_for(300ms);
  CHECK(tested.completions.empty());
  tested.receive(1, tested.left(2, 1));
  tested.run_for(2s);
  REQUIRE(tested.completions.size() == 1);
  CHECK_FALSE(tested.completions.front().error);
  CHECK(tested.completions.front().count == 1);
}

TEST_CASE("a leave does not wait for a peer whose port is closed", "[swim][bounds]") {
  test_cluster cluster(2);
  cluster.form();
  cluster.crash(1);
  const auto start = cluster.now();
  cluster.leave(0);
  REQUIRE(cluster.run_until([&] { return !cluster.at(0).completions.empty(); }, 20s));
  CHECK_FALSE(cluster.at(0).completions.back().error);
  CHECK(cluster.at(0).completions.back().count == 0);
  CHECK(cluster.now() - start < 1s);
}

TEST_CASE(
    "two processes with one name and one random seed get different epochs at different addresses",
    "[swim][bounds]") {
  const base::time_point start{std::chrono::hours(1)};
  const protocol first({}, named("a", 1), base::rng(7), start);
  const protocol second({}, named("a", 2), base::rng(7), start);
  const protocol again({}, named("a", 1), base::rng(7), start);
  CHECK(first.self()->epoch != second.self()->epoch);
  CHECK(first.self()->epoch == again.self()->epoch);
  CHECK(generation_of(first.self()->epoch) == 1);
  CHECK(generation_of(second.self()->epoch) == 1);
}

TEST_CASE("a member that restarts repeatedly never reuses an epoch", "[swim][bounds]") {
  // Peers remember the packet numbers of past processes, and would drop packets with a reused epoch
  // as replays.
  const base::time_point start{std::chrono::hours(1)};
  std::set<std::uint64_t> epochs;
  for (std::uint64_t seed = 0; seed < 10'000; ++seed)
    epochs.insert(protocol({}, named("a", 1), base::rng(seed), start).self()->epoch);
  CHECK(epochs.size() == 10'000);
}

TEST_CASE("a request to compare member lists is ignored if its number of hash buckets is invalid",
          "[swim][bounds]") {
  fixture tested(9);
  tested.run_for(3s);
  for (const std::size_t count : {0u, 3u, 127u, 256u}) {
    tested.datagrams.clear();
    tested.receive(1, tested.packet_with(1, view_compare{std::vector<std::uint64_t>(count, 1)}));
    CHECK(tested.datagrams_with<view_summary>().empty());
  }
  tested.receive(1, tested.packet_with(1, view_compare{std::vector<std::uint64_t>(4, 1)}));
  CHECK(tested.datagrams_with<view_summary>().size() == 1);
}

TEST_CASE("a query is sent to 64 members per round, and opens at most 16 streams concurrently",
          "[swim][bounds]") {
  fixture tested(100);
  tested.handle(query_command{command_id{1}, {"topic"}, 5s});
  CHECK(tested.datagrams_with<query_request>().size() ==
        63);  // The member queries itself without a datagram.
  tested.run_for(100ms);
  CHECK(tested.datagrams_with<query_request>().size() == 100);
  tested.run_for(3s);
  REQUIRE(tested.streams.size() == 16);
  tested.handle(stream_ended{tested.streams.front().stream, {}});
  tested.run_for(1s);
  CHECK(tested.streams.size() == 17);
}

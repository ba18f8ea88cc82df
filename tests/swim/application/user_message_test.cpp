// Bytes of the application from one member to another: best-effort by datagram, reliable by stream.
#include <algorithm>
#include <lifering/error.hpp>

#include "support/catch.hpp"
#include "swim/support/test_cluster.hpp"

using namespace lifering;
using namespace lifering::swim;
using namespace lifering::swim::test;

namespace {

void send(test_cluster& cluster, std::size_t from, const std::string& to, bool reliable,
          const std::string& payload, std::uint64_t id = 900) {
  cluster.command(from, send_command{command_id{id}, to, reliable, payload});
}

}  // namespace

TEST_CASE("a best-effort message arrives once and is done when it is sent", "[swim]") {
  test_cluster cluster(4);
  cluster.form();
  cluster.at(1).done.clear();
  send(cluster, 1, "m4", false, "hello");
  REQUIRE(cluster.at(1).done.size() == 1);
  CHECK_FALSE(cluster.at(1).done.front().error);
  CHECK(cluster.at(1).done.front().command == command_id{900});
  cluster.run_for(1s);
  REQUIRE(cluster.at(3).messages.size() == 1);
  CHECK(cluster.at(3).messages.front().from == "m2");
  CHECK(cluster.at(3).messages.front().payload == "hello");
  CHECK(cluster.at(0).messages.empty());
}

TEST_CASE("a reliable message is done when it was acknowledged, and may be large", "[swim]") {
  test_cluster cluster(4);
  cluster.form();
  cluster.at(1).done.clear();
  const std::string large(200'000, 'x');
  send(cluster, 1, "m4", true, large);
  CHECK(cluster.at(1).done.empty());
  cluster.run_for(1s);
  REQUIRE(cluster.at(1).done.size() == 1);
  CHECK_FALSE(cluster.at(1).done.front().error);
  CHECK(cluster.at(1).done.front().count == 1);
  REQUIRE(cluster.at(3).messages.size() == 1);
  CHECK(cluster.at(3).messages.front().payload == large);
}

TEST_CASE("a reliable message that can't be delivered says so, at its deadline at the latest",
          "[swim]") {
  const bool host_answers = GENERATE(true, false);
  test_cluster cluster(4);
  cluster.form();
  cluster.at(1).done.clear();
  if (host_answers)
    cluster.crash(3);
  else
    cluster.vanish(3);
  send(cluster, 1, "m4", true, "hello");
  const auto limit = host_answers ? 10ms : 10s;  // stream_timeout
  cluster.run_for(limit - 1ms);
  if (!host_answers) CHECK(cluster.at(1).done.empty());
  cluster.run_for(2ms);
  REQUIRE(cluster.at(1).done.size() == 1);
  CHECK(cluster.at(1).done.front().error == (host_answers ? errc::unreachable : errc::timed_out));
  CHECK(cluster.at(1).done.front().count == 0);
}

TEST_CASE("a lost best-effort message stays lost, a reliable one is never delivered twice",
          "[swim]") {
  test_cluster cluster(3);
  cluster.form();
  cluster.filter = [](std::size_t, std::size_t, const packet& content) {
    return !std::holds_alternative<user_message>(content.body);
  };
  send(cluster, 0, "m2", false, "lost");
  send(cluster, 0, "m2", true, "kept");
  cluster.run_for(30s);
  REQUIRE(cluster.at(1).messages.size() == 1);
  CHECK(cluster.at(1).messages.front().payload == "kept");
}

TEST_CASE("a message for another member is dropped, by datagram and by stream", "[swim]") {
  // The message was replayed to us, or was sent to an address that another member once had.
  test_cluster cluster(3);
  cluster.form();
  const auto deliver = [&](std::uint64_t recipient) {
    packet content;
    content.from.name = "m2";
    content.from.epoch = cluster.machine(1).self()->epoch;
    content.body = user_message{recipient, "psst"};
    cluster.inject(0, cluster.at(1).address, content);
    const stream_id stream{accepted_stream_bit | recipient};
    cluster.command(0, stream_accepted{stream, cluster.at(1).address});
    cluster.command(0, stream_received{stream, content});
  };
  deliver(hash_bytes("m3"));
  deliver(0);
  CHECK(cluster.at(0).messages.empty());
  CHECK(cluster.machine(0).stats().dropped_not_for_us == 4);
  deliver(hash_bytes("m1"));
  CHECK(cluster.at(0).messages.size() == 2);
}

TEST_CASE("a message to nobody, to oneself or to a member that is gone is refused at once",
          "[swim]") {
  const bool reliable = GENERATE(false, true);
  test_cluster cluster(3);
  cluster.form();
  cluster.leave(2);
  cluster.run_for(2s);
  cluster.at(0).done.clear();
  for (const char* to : {"nobody", "m1", "m3"})
    send(cluster, 0, to, reliable, "hello");
  REQUIRE(cluster.at(0).done.size() == 3);
  for (const auto& done : cluster.at(0).done)
    CHECK(done.error == errc::unknown_member);
}

TEST_CASE("reliable messages beyond a peer's share of the streams fail as busy", "[swim]") {
  config settings;
  settings.limits.streams = 12;
  test_cluster cluster(2, settings);
  cluster.form();
  cluster.at(0).done.clear();
  for (std::uint64_t i = 0; i < 8; ++i)
    send(cluster, 0, "m2", true, "hello", 900 + i);
  CHECK(cluster.at(0).done.size() == 4);
  cluster.run_for(1s);
  std::size_t busy = 0;
  for (const auto& done : cluster.at(0).done)
    busy += done.error == errc::busy;
  CHECK(busy == 4);
  CHECK(cluster.at(0).done.size() == 8);
  CHECK(cluster.at(1).messages.size() == 4);
}

TEST_CASE("messages to unresponsive peers leave streams for the healthy peers", "[swim]") {
  const std::size_t unresponsive = GENERATE(1u, 6u);
  test_cluster cluster(8);
  cluster.form();
  std::uint64_t id = 900;
  for (std::size_t peer = 2; peer < 2 + unresponsive; ++peer) {
    cluster.freeze(peer);
    for (int i = 0; i < 200; ++i)
      send(cluster, 0, cluster.name(peer), true, "hello", ++id);
  }
  for (int i = 0; i < 5; ++i)
    send(cluster, 0, "m2", true, "hello", ++id);
  cluster.run_for(100ms);
  CHECK(cluster.at(1).messages.size() == 5);
}

TEST_CASE("a message reports whether it came by datagram or by stream", "[swim]") {
  test_cluster cluster(2);
  cluster.form();
  send(cluster, 0, "m2", false, "direct");
  cluster.run_for(1s);
  send(cluster, 0, "m2", true, "reliable");
  cluster.run_for(1s);
  send(cluster, 0, "", false, "broadcast");
  cluster.run_for(5s);
  REQUIRE(cluster.at(1).messages.size() == 3);
  for (const auto& heard : cluster.at(1).messages)
    CHECK(to_string(heard.kind) == heard.payload);
}

TEST_CASE(
    "a reliable message that the application refuses isn't delivered, and its sender knows why",
    "[swim]") {
  std::optional<refusal_reason> reason = refusal_reason::busy;
  config settings;
  settings.refuses = [&reason](std::size_t payload) {
    return payload > 5 ? refusal_reason::busy : reason;
  };
  test_cluster cluster(2, settings);
  cluster.form();
  cluster.at(0).done.clear();
  send(cluster, 0, "m2", true, "hello", 900);
  cluster.run_for(1s);
  reason.reset();
  send(cluster, 0, "m2", true, "too long", 901);
  cluster.run_for(1s);
  send(cluster, 0, "m2", true, "hello", 902);
  cluster.run_for(1s);
  reason = refusal_reason::not_listening;
  send(cluster, 0, "m2", true, "hello", 903);
  cluster.run_for(1s);
  REQUIRE(cluster.at(0).done.size() == 4);
  CHECK(cluster.at(0).done[0].error == errc::busy);
  CHECK(cluster.at(0).done[0].detail.find("queue is full") != std::string::npos);
  CHECK(cluster.at(0).done[1].error == errc::busy);
  CHECK_FALSE(cluster.at(0).done[2].error);
  CHECK(cluster.at(0).done[3].error == errc::not_listening);
  CHECK(cluster.at(1).messages.size() == 1);
}

TEST_CASE("a reliable message to an address that leads to ourselves is said to be undelivered",
          "[swim]") {
  test_cluster cluster(2);
  cluster.form();
  const endpoint alias = *endpoint::parse("192.0.2.7:7946");
  cluster.member_at = [&](const endpoint& address) {
    return address == alias ? std::size_t{0} : cluster.size();
  };
  update_command moved;
  moved.id = command_id{1};
  moved.address = alias;
  cluster.command(1, moved);
  // Only an encrypted packet is trusted without an answer from the new address.
  const packet news = cluster.machine(1).updates_within(1400);
  cluster.command(0, packet_received{cluster.at(1).address, news, true});
  REQUIRE(cluster.same_view());
  cluster.at(0).done.clear();
  send(cluster, 0, "m2", true, "hello", 900);
  REQUIRE(cluster.run_until([&] { return !cluster.at(0).done.empty(); }, 100ms));
  CHECK(cluster.at(0).done.front().error == errc::unreachable);
  CHECK(cluster.at(0).done.front().detail == "this member connected to its own address");
  CHECK(cluster.at(0).done.front().count == 0);
  CHECK(cluster.at(0).messages.empty());
}

TEST_CASE("the longest message of a datagram is sent, one byte more is refused", "[swim]") {
  test_cluster cluster(2);
  cluster.form();
  cluster.at(0).done.clear();
  std::size_t largest = 0;
  cluster.filter = [&](std::size_t, std::size_t, const packet& content) {
    largest = std::max(largest, size_bound(content));
    return true;
  };
  const std::size_t direct = cluster.machine(0).max_direct_payload();
  send(cluster, 0, "m2", false, std::string(direct, 'x'), 900);
  send(cluster, 0, "m2", false, std::string(direct + 1, 'x'), 901);
  const std::size_t all = cluster.machine(0).max_broadcast_payload();
  send(cluster, 0, "", false, std::string(all, 'x'), 902);
  send(cluster, 0, "", false, std::string(all + 1, 'x'), 903);
  cluster.run_for(10s);
  REQUIRE(cluster.at(0).done.size() == 4);
  CHECK_FALSE(cluster.at(0).done[0].error);
  CHECK(cluster.at(0).done[1].error == errc::message_too_large);
  CHECK_FALSE(cluster.at(0).done[2].error);
  CHECK(cluster.at(0).done[3].error == errc::message_too_large);
  CHECK(cluster.at(1).messages.size() == 2);
  CHECK(largest <= cluster.machine(0).settings().datagram_budget);
}

TEST_CASE("a member that has left sends no messages", "[swim]") {
  const bool reliable = GENERATE(false, true);
  test_cluster cluster(3);
  cluster.form();
  cluster.leave(0);
  cluster.run_for(2s);
  cluster.at(0).done.clear();
  send(cluster, 0, "m2", reliable, "hello");
  REQUIRE(cluster.at(0).done.size() == 1);
  CHECK(cluster.at(0).done.front().error == errc::stopped);
  cluster.run_for(1s);
  CHECK(cluster.at(1).messages.empty());
}

TEST_CASE("messages of unknown senders are dropped, by datagram and by stream", "[swim]") {
  test_cluster cluster(2);
  cluster.form();
  const std::size_t outsider = cluster.add("outsider");
  packet strange;
  strange.from.name = "outsider";
  strange.from.epoch = cluster.machine(outsider).self()->epoch;
  strange.body = user_message{5, "boo"};
  cluster.inject(0, cluster.at(outsider).address, strange);
  const stream_id stream{accepted_stream_bit | 999};
  cluster.command(0, stream_accepted{stream, cluster.at(outsider).address});
  cluster.command(0, stream_received{stream, strange});
  CHECK(cluster.at(0).messages.empty());
  CHECK(cluster.machine(0).stats().dropped_bad_sender >= 1);
}

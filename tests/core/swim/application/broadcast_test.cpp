// Application broadcasts are delivered once to each member, even with packet loss.
#include <algorithm>
#include <lifering/error.hpp>
#include <string>
#include <vector>

#include "support/assertions/catch.hpp"
#include "swim/state/broadcast_queue.hpp"
#include "swim/support/test_cluster.hpp"

using namespace lifering;
using namespace lifering::swim;
using namespace lifering::swim::test;

namespace {

void broadcast_from(test_cluster& cluster, std::size_t from, const std::string& payload,
                    std::uint64_t id) {
  cluster.command(from, send_command{command_id{id}, "", false, payload});
}

broadcast numbered(std::uint64_t sequence, std::size_t size = 10) {
  return {"origin", 7, sequence, std::string(size, 'x')};
}

}  // namespace

TEST_CASE("a broadcast reaches every other member once, and not its sender", "[swim]") {
  test_cluster cluster(20);
  cluster.form();
  for (std::uint64_t i = 0; i < 3; ++i)
    broadcast_from(cluster, 4, "news " + std::to_string(i), 500 + i);
  cluster.run_for(3s);
  for (std::size_t i = 0; i < cluster.size(); ++i) {
    CAPTURE(i);
    CHECK(cluster.at(i).messages.size() == (i == 4 ? 0 : 3));
    CHECK(cluster.machine(i).queued_updates() == 0);
  }
  CHECK(cluster.at(7).messages.front().from == "m5");
}

TEST_CASE("a member that missed a broadcast pulls it from a peer", "[swim]") {
  test_cluster cluster(5);
  cluster.form();
  // The last member gets no copy by gossip, only in the response to its pull.
  bool has_pulled = false;
  cluster.filter = [&](std::size_t from, std::size_t to, const packet& content) {
    if (from == 4 && std::holds_alternative<broadcast_pull>(content.body)) has_pulled = true;
    return to != 4 || content.broadcasts.empty() || has_pulled;
  };
  broadcast_from(cluster, 0, "hello", 500);
  REQUIRE(cluster.run_until([&] { return cluster.at(4).messages.size() == 1; }, 10s));
  CHECK(has_pulled);
  cluster.run_for(5s);
  CHECK(cluster.at(4).messages.size() == 1);
  CHECK(cluster.at(1).messages.size() == 1);
}

TEST_CASE("every broadcast is delivered at 50 % packet loss", "[swim]") {
  test_cluster cluster(12, {}, 5);
  cluster.form();
  base::rng losses(9);
  cluster.filter = [&](std::size_t, std::size_t, const packet&) { return losses.chance(1, 2); };
  for (std::uint64_t i = 0; i < 20; ++i) {
    broadcast_from(cluster, i % 3, "news " + std::to_string(i), 500 + i);
    cluster.run_for(100ms);
  }
  cluster.run_for(30s);
  for (std::size_t i = 0; i < cluster.size(); ++i) {
    CAPTURE(i);
    CHECK(cluster.at(i).messages.size() == (i == 0 || i == 1 ? 13 : i == 2 ? 14 : 20));
  }
}

TEST_CASE("a newcomer never receives broadcasts that were sent before it started", "[swim]") {
  const std::uint64_t count = GENERATE(1U, 200U, 300U);
  const std::chrono::milliseconds age(GENERATE(10, 10'000));
  const std::chrono::seconds delay(GENERATE(0, 60));
  CAPTURE(count, age.count(), delay.count());
  test_cluster cluster(3);
  cluster.form();
  for (std::uint64_t i = 0; i < count; ++i) {
    cluster.run_for(40ms);
    broadcast_from(cluster, 0, "old", 500 + i);
  }
  cluster.run_for(age);
  const std::size_t last = cluster.add("m4");
  cluster.run_for(delay);
  cluster.join(last, 0);
  cluster.run_for(30s);
  CHECK(cluster.at(last).messages.empty());
  CHECK(cluster.machine(last).stats().broadcasts_missed == 0);
  broadcast_from(cluster, 0, "new", 1000);
  cluster.run_for(3s);
  REQUIRE(cluster.at(last).messages.size() == 1);
  CHECK(cluster.at(last).messages.front().payload == "new");
}

TEST_CASE("a relay that was paused does not forward an old broadcast to a restarted member",
          "[swim]") {
  config settings;
  settings.timing.tolerated_outage = 20s;
  test_cluster cluster(3, settings);
  cluster.form();
  cluster.freeze(1);
  broadcast_from(cluster, 0, "old", 500);
  cluster.run_for(3s);
  cluster.restart(2);
  cluster.join(2, 0);
  cluster.run_for(100ms);
  cluster.freeze(0);
  cluster.at(2).messages.clear();
  cluster.thaw(1);
  cluster.run_for(10s);
  CHECK(cluster.at(1).messages.size() == 1);
  CHECK(cluster.at(2).messages.empty());
}

TEST_CASE("members that have just started get the first broadcast of a newcomer", "[swim]") {
  test_cluster cluster(10);
  cluster.form();
  const std::size_t last = cluster.add("newcomer");
  broadcast_from(cluster, last, "hello", 500);
  cluster.join(last, 0);
  cluster.run_for(5s);
  for (std::size_t i = 0; i < last; ++i)
    CHECK(cluster.at(i).messages.size() == 1);
}

TEST_CASE("a broadcast flood is throttled at the sender, and every accepted broadcast is delivered",
          "[swim]") {
  const std::size_t size = GENERATE(10U, 900U);
  const std::size_t senders = GENERATE(1U, 3U);
  CAPTURE(size, senders);
  test_cluster cluster(8);
  cluster.form();
  std::size_t accepted = 0;
  for (int second = 0; second < 12; ++second) {
    for (std::size_t from = 0; from < senders; ++from) {
      cluster.at(from).completions.clear();
      for (std::uint64_t i = 0; i < 300; ++i)
        broadcast_from(cluster, from, std::string(size, 'x'), 500 + i);
      const auto busy = std::ranges::count(cluster.at(from).completions,
                                           make_error_code(errc::busy), &completed::error);
      CHECK(busy == (second % 10 == 0 ? 44 : 300));
      accepted += 300 - static_cast<std::size_t>(busy);
    }
    cluster.run_for(1s);
  }
  cluster.run_for(30s);
  for (std::size_t i = senders; i < cluster.size(); ++i)
    CHECK(cluster.at(i).messages.size() == accepted);
}

TEST_CASE("each broadcast that a member misses is counted", "[swim]") {
  test_cluster cluster(4);
  cluster.form();
  base::rng losses(3);
  const bool loses_all = GENERATE(true, false);
  cluster.filter = [&](std::size_t, std::size_t to, const packet& content) {
    if (std::holds_alternative<broadcast_pull>(content.body)) return false;
    return to != 3 || content.broadcasts.empty() || (!loses_all && losses.chance(1, 20));
  };
  for (std::uint64_t i = 0; i < 300; ++i) {
    broadcast_from(cluster, 0, std::string(500, 'x'), 500 + i);
    cluster.run_for(40ms);
  }
  if (GENERATE(true, false)) {
    cluster.run_for(3s);
    cluster.restart(0);
    cluster.join(0, 1);
  }
  cluster.run_for(60s);
  const std::uint64_t missed = cluster.machine(3).stats().broadcasts_missed;
  CHECK(missed > 0);
  CHECK(missed + cluster.at(3).messages.size() == 300);
}

TEST_CASE(
    "a broadcast that exceeds the datagram size is rejected without changing the local record",
    "[swim]") {
  test_cluster cluster(2);
  cluster.form();
  const auto before = cluster.machine(0).self()->incarnation;
  cluster.at(0).completions.clear();
  broadcast_from(cluster, 0, std::string(1400, 'x'), 500);
  REQUIRE(cluster.at(0).completions.size() == 1);
  CHECK(cluster.at(0).completions.front().error == errc::message_too_large);
  CHECK(cluster.machine(0).self()->incarnation == before);
}

TEST_CASE("a received broadcast is relayed only if it fits in the local datagram limit", "[swim]") {
  test_cluster cluster(2);
  cluster.form();
  const auto peer = cluster.machine(1).self();
  const std::string name(peer->name());
  const std::size_t largest = cluster.machine(1).max_broadcast_payload();
  std::vector<std::size_t> relayed;
  cluster.filter = [&](std::size_t, std::size_t, const packet& content) {
    for (const auto& each : content.broadcasts)
      relayed.push_back(each.payload.size());
    return true;
  };
  packet forged;
  forged.from = {.name = name, .epoch = peer->epoch};
  record_fields announced = fields_of(*peer);
  announced.broadcasts = 2;
  ++announced.incarnation;
  forged.updates.emplace_back().record = make_record(announced);
  forged.broadcasts = {{name, peer->epoch, 1, std::string(1400, 'x')},
                       {name, peer->epoch, 2, std::string(largest, 'x')}};
  cluster.inject(0, peer->address, forged);
  forged.broadcasts.clear();
  forged.body = broadcast_pull{name, peer->epoch, 0, 1000};
  cluster.inject(0, peer->address, forged);
  cluster.run_for(2s);
  CHECK(cluster.at(0).messages.size() == 2);
  REQUIRE_FALSE(relayed.empty());
  CHECK(std::ranges::max(relayed) == largest);
}

TEST_CASE("broadcasts are sent up to the retransmit limit, the least sent first", "[swim]") {
  broadcast_queue queue;
  queue.put(numbered(1), false, {});
  queue.put(numbered(2), false, {});
  const std::size_t one = broadcast_queue::size_at_any_age(numbered(1));
  std::vector<broadcast> out;
  for (int i = 0; i < 4; ++i)
    queue.take(one, 2, {}, out);
  REQUIRE(out.size() == 4);
  CHECK(out[0].sequence == 1);
  CHECK(out[1].sequence == 2);
  CHECK(out[2].sequence == 1);
  CHECK(out[3].sequence == 2);
  CHECK(queue.waiting() == 0);
  CHECK(queue.never_sent() == 0);
  queue.take(10'000, 2, {}, out);
  CHECK(out.size() == 4);
}

TEST_CASE("a full broadcast queue evicts the oldest broadcasts", "[swim]") {
  broadcast_queue queue;
  for (std::uint64_t i = 1; i <= 1000; ++i)
    queue.put(numbered(i, 2000), false, {});
  const std::uint64_t kept = queue.kept().size();
  const std::uint64_t first = queue.kept().at(0).content.sequence;
  CHECK(kept > 100);
  CHECK(kept * size_bound(numbered(1000, 2000)) <= broadcast_queue::max_relayed_bytes);
  CHECK(first == 1000 - kept + 1);
  CHECK(queue.waiting() == kept);
}

TEST_CASE("the queue keeps exactly as many broadcasts and bytes as its limits allow", "[swim]") {
  broadcast_queue small, large;
  // A size that divides the limit, so that the queue fills to the last byte.
  const std::size_t payload = 4096 - (broadcast_queue::size_at_any_age(numbered(1, 4000)) - 4000);
  for (std::uint64_t i = 0; i < 2 * broadcast_queue::max_kept; ++i) {
    small.put(numbered(1), false, {});
    large.put(numbered(1, payload), false, {});
  }
  CHECK(small.kept().size() == broadcast_queue::max_kept);
  CHECK(large.kept().size() == broadcast_queue::max_relayed_bytes / 4096);
  CHECK(large.never_sent() == large.kept().size());
}

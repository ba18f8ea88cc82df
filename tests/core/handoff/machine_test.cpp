// Cases of the handoff that random schedules rarely reach. The tests deliver each query by hand.
#include "handoff/machine.hpp"

#include <deque>
#include <lifering/ring/hash.hpp>
#include <list>

#include "memory_store.hpp"
#include "support/assertions/catch.hpp"

namespace lifering_test::handoff::by_hand {
namespace {

using namespace std::chrono_literals;
namespace detail = lifering::handoff_detail;
using detail::topic;
using lifering::member_phase;
using std::chrono::milliseconds;
/// The owner of each segment. A number beyond the members stands for none.
using owners = std::vector<std::size_t>;

struct rig {
  struct member {
    member(std::size_t index, std::size_t segments, const detail::limits& bounds)
        : store(segments),
          machine({.self = std::to_string(index),
                   .objects = store,
                   .last_id = index << 32,
                   .bounds = bounds}) {}

    memory_store store;
    detail::machine machine;
    member_phase phase = member_phase::serving;
    std::uint64_t incarnation = 0;
    bool is_isolated = false;
    bool has_crashed = false;
  };
  struct query {
    std::size_t from;
    detail::call call;
    lifering::query_result result{};
  };

  rig(std::size_t size, const owners& ring, const detail::limits& bounds = {}) {
    for (std::size_t i = 0; i < size; ++i)
      members.emplace_back(i, ring.size(), bounds);
    show_all(ring);
    run_for(3s);
  }

  member& operator[](std::size_t index) { return members[index]; }

  void show(std::size_t to, const owners& ring) {
    detail::view seen{.self = {1, members[to].incarnation, members[to].phase},
                      .is_isolated = members[to].is_isolated};
    auto names = std::make_shared<std::vector<std::string>>();
    for (const std::size_t owner : ring) {
      names->push_back(owner < members.size() ? std::to_string(owner) : "");
      seen.ring_checksum = lifering::crc32_append(static_cast<std::uint32_t>(seen.ring_checksum),
                                                  names->back() + ',');
    }
    for (std::size_t i = 0; i < members.size(); ++i) {
      if (i != to && !members[i].has_crashed)
        seen.peers[std::to_string(i)] = {1, members[i].incarnation, members[i].phase};
    }
    seen.owner_of = [names](std::uint32_t segment) { return std::string_view((*names)[segment]); };
    members[to].machine.observe(std::move(seen));
  }

  void show_all(const owners& ring) {
    for (std::size_t i = 0; i < members.size(); ++i)
      show(i, ring);
  }

  /// Lets time pass. The members' queries stay in `pending`.
  void tick() {
    now += 10ms;
    for (std::size_t i = 0; i < members.size(); ++i) {
      if (members[i].has_crashed) continue;
      members[i].machine.set_time(now);
      for (detail::call& each : members[i].machine.advance())
        pending.push_back({i, std::move(each)});
    }
  }

  /// Waits for such a query, and removes it from `pending`.
  query intercept(std::size_t from, topic kind) {
    for (int ticks = 0; ticks < 1000; ++ticks, tick()) {
      const auto found = std::ranges::find_if(
          pending, [&](const query& each) { return each.from == from && each.call.kind == kind; });
      if (found == pending.end()) continue;
      query taken = std::move(*found);
      pending.erase(found);
      return taken;
    }
    throw std::logic_error("the query was not sent");
  }

  void deliver(query& sent, std::size_t to) {
    ++deliveries;
    sent.result.responses[std::to_string(to)] =
        members[to]
            .machine.respond(sent.call.kind, std::to_string(sent.from), sent.call.payload)
            .value();
  }

  /// Delivers the query to its remaining recipients, and its result to its sender.
  void complete(query sent) {
    for (const std::string& to : sent.call.to) {
      if (sent.result.responses.contains(to)) continue;
      is_lost(sent, std::stoul(to)) ? sent.result.unresponsive.push_back(to)
                                    : deliver(sent, std::stoul(to));
    }
    members[sent.from].machine.on_result(sent.call.id, sent.result);
  }

  void run_for(milliseconds time) {
    for (const milliseconds end = now + time; now < end;) {
      tick();
      for (query& each : std::exchange(pending, {}))
        complete(std::move(each));
    }
  }

  void write(std::size_t on, std::size_t key, std::string value) {
    REQUIRE(members[on].store.gates[members[on].store.segment_of(key)].enter());
    members[on].store.objects[key] = std::move(value);
  }
  bool is_open(std::size_t on, std::size_t segment) {
    return members[on].store.gates[segment].is_open();
  }
  milliseconds lost_at(std::size_t on, std::size_t segment) {
    return members[on].store.gates[segment].lost_at;
  }

  std::deque<member> members;
  std::list<query> pending;
  std::function<bool(const query&, std::size_t)> is_lost = [](auto&&...) { return false; };
  milliseconds now{};
  std::size_t deliveries = 0;
};

TEST_CASE("a segment for which a request waits is sent first") {
  rig all(2, owners(8, 0), {.transfer = 1});
  all[1].store.wanted = {5};
  all.show_all(owners(8, 1));
  all.complete(all.intercept(0, topic::offer));
  all.complete(all.intercept(0, topic::chunk));
  CHECK(all.is_open(1, 5));
  CHECK_FALSE(all.is_open(1, 0));
}

TEST_CASE("a lock that is held for minutes delays only its own segment, even after a crash") {
  rig all(3, {0, 0, 2});
  all.write(0, 0, "locked");
  all[0].store.locked = 0;
  all[2].has_crashed = true;
  all.show_all({1, 1, 1});
  all.run_for(1s);
  CHECK((all.is_open(1, 1) && all.is_open(1, 2)));
  all.run_for(2min);
  all.is_lost = [](auto&&...) { return true; };
  all.run_for(2s);
  all.is_lost = [](auto&&...) { return false; };
  CHECK_FALSE(all.is_open(1, 0));
  all[0].store.locked.reset();
  all.run_for(100ms);
  CHECK(all[1].store.objects[0] == "locked");
}

TEST_CASE("a move that takes minutes loses nothing") {
  rig all(2, owners(200, 0), {.transfer = 1});
  all[0].store.locked = 0;
  all.show_all(owners(200, 1));
  all.is_lost = [&](const rig::query& sent, std::size_t) {
    return sent.call.kind == topic::chunk && all.now % 1s != 0ms;
  };
  all.run_for(4min);
  CHECK(all[1].machine.counts().segments_created == 0);
  CHECK(all.is_open(1, 199));
}

TEST_CASE("a segment that passes between two responses of one round is not taken for lost") {
  rig all(3, {2});
  all.write(2, 0, "state");
  all.show(1, {1});
  all.show(2, {1});
  all.complete(all.intercept(2, topic::offer));
  const rig::query chunk = all.intercept(2, topic::chunk);
  all.show_all({0});
  rig::query round = all.intercept(0, topic::survey);
  all.deliver(round, 1);
  all.show(1, {1});
  all.complete(chunk);
  all.show(1, {0});
  all.complete(round);
  all.run_for(1s);
  CHECK(all[0].machine.counts().segments_created == 0);
  CHECK(all[0].store.objects[0] == "state");
}

TEST_CASE("a delayed transfer doesn't make a loss seem more recent") {
  rig all(2, {0});
  const milliseconds created = all.lost_at(0, 0);
  all.show_all({1});
  all.complete(all.intercept(0, topic::offer));
  const rig::query chunk = all.intercept(0, topic::chunk);
  all.run_for(2s);
  all.complete(chunk);
  CHECK(all.lost_at(1, 0) >= created);
  CHECK(all.lost_at(1, 0) <= created + 20ms);
}

TEST_CASE("a link that loses large chunks gets smaller ones") {
  rig all(2, {0});
  all.write(0, 0, std::string(500'000, 'x'));
  all.is_lost = [](const rig::query& sent, std::size_t) {
    return sent.call.payload.size() > 50'000;
  };
  all.show_all({1});
  all.run_for(5s);
  CHECK(all[1].store.objects[0].size() == 500'000);
}

TEST_CASE("an object above the limit is lost alone, and the drain counts it") {
  rig all(2, {0}, {.object = 100, .segment = 150});
  all.write(0, 0, std::string(101, 'x'));
  all.write(0, 1, std::string(100, 'x'));
  all.write(0, 2, std::string(100, 'x'));
  all.write(0, 3, "the receiver can't restore this");
  all[1].store.unrestorable = 3;
  all[0].phase = member_phase::draining;
  all.show_all({1});
  all.run_for(1s);
  CHECK(all[1].store.objects.size() == 1);
  CHECK(all.lost_at(1, 0) > 3s);
  CHECK(all[0].machine.status().is_settled);
  CHECK(all[0].machine.status().lost_in_drain == 3);
}

TEST_CASE("a receiver refuses a transfer that would exceed its memory limit") {
  rig all(3, {0, 1}, {.chunk = 100, .in_transit = 1500});
  all.write(0, 0, std::string(1000, 'x'));
  all.write(1, 1, std::string(1000, 'x'));
  all.show_all({2, 2});
  for (const std::size_t sender : {0U, 1U}) {
    all.complete(all.intercept(sender, topic::offer));
    all.complete(all.intercept(sender, topic::chunk));
  }
  CHECK(all[0].store.objects.empty());
  CHECK(all[1].store.objects.size() == 1);
  all[0].has_crashed = true;
  all.pending.remove_if([](const rig::query& each) { return each.from == 0; });
  all.show_all({2, 2});
  all.run_for(10s);
  CHECK(all[2].store.objects[1].size() == 1000);
}

TEST_CASE("a leave waits for a joining member, but not if nobody can take the keys") {
  rig all(2, {0});
  all.write(0, 0, "state");
  all[0].phase = member_phase::draining;
  all[1].phase = GENERATE(member_phase::joining, member_phase::draining);
  all.show_all({9});
  all.run_for(1s);
  CHECK_FALSE(all[0].machine.status().is_settled);
  all[0].machine.on_leave(all.now + 5s);
  all.run_for(4s);
  CHECK(all[0].machine.status().is_settled == (all[1].phase == member_phase::draining));
  all.run_for(1s);
  CHECK(all[0].machine.status().is_settled);
  CHECK(all[0].machine.status().lost_in_drain == 1);
}

TEST_CASE("a pause of all members loses nothing") {
  rig all(2, {0, 0}, {.transfer = 1});
  all.write(0, 0, "sent");
  all.write(0, 1, "waiting");
  all.show_all({1, 1});
  all.complete(all.intercept(0, topic::offer));
  rig::query chunk = all.intercept(0, topic::chunk);
  all.now += 20s;
  all.tick();
  all[0].machine.on_result(chunk.call.id, {.responses = {}, .declined = {}, .unresponsive = {"1"}});
  all.run_for(1s);
  CHECK(all[1].store.objects.size() == 2);
}

TEST_CASE("a member that has started alone, but served nobody, displaces nothing when it joins") {
  const std::size_t user = GENERATE(0U, 1U);
  rig all(2, {9});
  for (const std::size_t each : {0U, 1U}) {
    all[1 - each].has_crashed = true;
    all.show(each, {each});
    all[1 - each].has_crashed = false;
  }
  all.run_for(1s);
  all.write(user, 0, "state");
  all.show_all({0});
  all.run_for(1s);
  CHECK(all[0].store.objects[0] == "state");
}

TEST_CASE("what an isolated member has begun on its own loses against the others' copy") {
  rig all(3, {1});
  all.write(1, 0, "the majority's");
  all.is_lost = [](const rig::query& sent, std::size_t to) { return sent.from == 0 || to == 0; };
  all.show(0, {0});
  all[0].has_crashed = true;
  all.show(1, {1});
  all[0].has_crashed = false;
  all.run_for(detail::max_silence + 1s);
  all.write(0, 0, "the minority's");
  all.is_lost = [](auto&&...) { return false; };
  all.show_all({0});
  all.run_for(1s);
  CHECK(all[0].store.objects[0] == "the majority's");
}

TEST_CASE("the larger side of a partition keeps serving while the others return") {
  rig all(5, {0, 3});
  all[3].has_crashed = all[4].has_crashed = true;
  all.show(0, {0, 0});
  const bool is_accused_first = GENERATE(false, true);
  if (is_accused_first) all[0].machine.on_declared_failed();
  all[3].has_crashed = false;
  all.show(0, {0, 3});
  if (!is_accused_first) all[0].machine.on_declared_failed();
  CHECK(all.is_open(0, 0));
}

TEST_CASE("a member that never hears of its failure still doubts its copies") {
  rig all(3, {0});
  SECTION("when its isolation ends") {
    all[0].is_isolated = true;
    all.show(0, {0});
    all[0].is_isolated = false;
  }
  SECTION("when a peer returns to its smaller side") {
    all[1].has_crashed = all[2].has_crashed = true;
    all.show(0, {0});
    all[1].has_crashed = false;
  }
  REQUIRE(all.is_open(0, 0));
  all.show(0, {0});
  CHECK_FALSE(all.is_open(0, 0));
}

TEST_CASE("a member in doubt doesn't serve a copy from its own side") {
  rig all(2, {0});
  all[1].machine.on_declared_failed();
  all.show_all({1});
  all.complete(all.intercept(0, topic::offer));
  all.complete(all.intercept(0, topic::chunk));
  CHECK_FALSE(all.is_open(1, 0));
  all.run_for(1s);
  CHECK(all.is_open(1, 0));
}

TEST_CASE("a survey from before a doubt doesn't end it") {
  rig all(2, {0, 1});
  all[0].machine.on_declared_failed();
  all[1].machine.on_declared_failed();
  all.complete(all.intercept(0, topic::survey));
  all.complete(all.intercept(0, topic::survey));
  const rig::query conclusion = all.intercept(0, topic::survey);
  const bool doubts_again = GENERATE(false, true);
  if (doubts_again) all[1].machine.on_declared_failed();
  all.complete(conclusion);
  CHECK(all.is_open(1, 1) != doubts_again);
}

TEST_CASE("an old copy that displaces an unused one reports the loss of those in between") {
  rig all(2, {0});
  all.write(0, 0, "old");
  all[0].has_crashed = true;
  all.show(1, {1});
  all.run_for(1s);
  const milliseconds lost = all.lost_at(1, 0);
  all[0].has_crashed = false;
  all.tick();
  all.show_all({0});
  all.run_for(1s);
  CHECK(all[0].store.objects[0] == "old");
  CHECK(all.lost_at(0, 0) >= lost);
}

TEST_CASE("a drain waits for a peer that has yet to hear of an earlier return") {
  rig all(2, {1});
  all[0].phase = member_phase::draining;
  all.show_all({1});
  all[0].incarnation = 2;  // It has served in between.
  all.show(0, {1});
  all.run_for(1s);
  CHECK_FALSE(all[0].machine.status().is_settled);
  all.show(1, {1});
  all.run_for(1s);
  CHECK(all[0].machine.status().is_settled);
}

TEST_CASE("the queries after a crash grow linearly with the members") {
  const std::size_t size = GENERATE(10U, 30U, 100U, 300U);
  rig all(size, owners(size, 0));
  owners ring(size, 1);
  for (std::size_t i = 1; i < size; ++i)
    ring[i] = i;
  all[0].has_crashed = true;
  all.deliveries = 0;
  all.show_all(ring);
  all.run_for(200ms);
  for (std::size_t i = 0; i < size; ++i)
    REQUIRE(all.is_open(ring[i], i));
  CHECK(all.deliveries <= 8 * size);
}

TEST_CASE("a malformed query or transfer changes nothing") {
  rig all(2, {0});
  for (const topic kind : {topic::offer, topic::chunk, topic::survey})
    CHECK_FALSE(all[1].machine.respond(kind, "0", "\xff\xff"));
  all.show_all({1});
  all.complete(all.intercept(0, topic::offer));
  rig::query sent = all.intercept(0, topic::chunk);
  detail::pb::Transfer transfer;
  transfer.add_segments()->set_number(1);
  detail::pb::Chunk chunk;
  REQUIRE(chunk.ParseFromString(sent.call.payload));
  chunk.set_data(GENERATE_COPY(transfer.SerializeAsString(), std::string("\xff\xff")));
  chunk.set_size(GENERATE_COPY(std::uint64_t{chunk.data().size()}, UINT64_MAX));
  chunk.set_sent_at(INT64_MIN);
  sent.call.payload = chunk.SerializeAsString();
  all.complete(sent);
  CHECK_FALSE(all.is_open(1, 0));
  CHECK(all[0].machine.counts().lost == 0);
}

}  // namespace
}  // namespace lifering_test::handoff::by_hand

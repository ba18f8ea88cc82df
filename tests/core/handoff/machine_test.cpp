// Moves and doubts that random schedules rarely reach.
#include "rig.hpp"
#include "support/assertions/catch.hpp"

namespace lifering_test::handoff::by_hand {
namespace {

bool is_round(const rig::query& sent) {
  detail::pb::Poll poll;
  return poll.ParseFromString(sent.call.payload) && poll.segments_size() > 0;
}

TEST_CASE("a segment for which a request waits is sent first") {
  rig all(2, owners(40, 0), {.bounds = {.min_window = 1, .max_window = 1}, .has_backups = false});
  all[1].store.wanted = {30};
  all.show_all(owners(40, 1));
  all.run_for(100ms);
  CHECK(all.is_open(1, 30));
  CHECK_FALSE(all.is_open(1, 20));
}

TEST_CASE("after a crash, a backup for which a request waits is sent first") {
  rig all(3, owners(40, 0), {.bounds = {.min_window = 1, .max_window = 1}});
  for (std::size_t key = 0; key < 40; ++key)
    all.write(0, key, "state");
  all.run_for(3s);
  all[2].store.wanted = {30};
  all.crash(0);
  all.show_all(owners(40, 2));
  all.run_for(300ms);
  CHECK(all[2].store.find(30) == "state");
  CHECK_FALSE(all.is_open(2, 20));
}

TEST_CASE("a move fills the link of a busy host, but not the queue of a narrow one") {
  constexpr std::size_t segments = 1000, last = segments - 1;
  owners ring(segments, 0);
  rig all(2, ring, {.has_backups = false});
  for (std::size_t key = 0; key < segments; ++key)
    all.write(0, key, std::string(4000, 'v'));
  ring[0] = 1;  // The link is quick at first.
  all.show_all(ring);
  all.run_for(1s);
  all.show_all(owners(segments, 1));
  SECTION("only one of three round trips is quick") {
    all.holds_frames = [&](auto...) {
      return all.now % 180ms > 20ms && all.now % 180ms % 40ms != 20ms;
    };
    all.run_for(3s);
    CHECK(all.is_open(1, last));
  }
  SECTION("it carries 500 KB a second") {
    all.bytes_per_tick = 5000;
    all.run_for(4s);
    all[1].store.wanted = {last};
    all.run_for(600ms);
    CHECK(all.is_open(1, last));
    CHECK_FALSE(all.is_open(1, last - 1));
  }
}

TEST_CASE("a lock that is held for minutes delays only its own segment, even after a crash") {
  rig all(3, {0, 0, 2});
  all.write(0, 0, "locked");
  all.run_for(100ms);
  all[0].store.lock(0);
  all.crash(2);
  all.show_all({1, 1, 1});
  all.run_for(200ms);
  CHECK((all.is_open(1, 1) && all.is_open(1, 2)));
  all.run_for(2min);
  all.is_lost = [](auto...) { return true; };
  all.run_for(2s);
  all.is_lost = [](auto...) { return false; };
  CHECK_FALSE(all.is_open(1, 0));
  all[0].store.write(0, "changed");
  all[0].store.unlock(0);
  all.run_for(200ms);
  CHECK(all[1].store.find(0) == "changed");
}

TEST_CASE(
    "a move that takes minutes loses nothing, and delays neither a crash's segments nor the end of "
    "a pause") {
  owners ring(202, 0);
  ring[200] = 2;
  ring[201] = 1;
  rig all(3, ring, {.bounds = {.min_window = 1, .max_window = 1}, .has_backups = false});
  all.holds_frames = [&](auto...) { return all.now % 500ms != 0ms; };
  std::fill_n(ring.begin(), 200, 1);
  all.show_all(ring);
  all.run_for(5s);
  all.crash(2);
  all.show_all(owners(202, 1));
  all.run_for(100ms);
  CHECK(all.is_open(1, 200));
  all[1].is_stopped = true;
  all.run_for(1600ms);
  all[1].is_stopped = false;
  all.tick();
  CHECK_FALSE(all.is_open(1, 201));
  all.run_for(50ms);
  CHECK(all.is_open(1, 201));
  all.run_for(4min);
  CHECK(all[1].machine.counts().segments_created == 2);
  CHECK(all.is_open(1, 199));
}

TEST_CASE("a segment that passes between two responses of one round is not taken for lost") {
  rig all(3, {2}, {.has_backups = false});
  all.write(2, 0, "state");
  all.show(0, {0});
  all.show(1, {0});
  rig::query round = all.intercept(0, topic::survey, is_round);
  all.deliver(round, 1);
  all.show(1, {1});
  all.show(2, {1});
  all.run_for(200ms);
  REQUIRE(all.is_open(1, 0));
  all.show(2, {0});
  all.complete(round);
  CHECK_FALSE(all.is_open(0, 0));
  all.show(1, {0});
  all.run_for(1s);
  CHECK(all[0].store.find(0) == "state");
}

TEST_CASE("a segment closes when it has another owner, although a lock keeps it here") {
  rig all(2, {0});
  all[0].store.lock(0);
  all.show_all({1});
  all.run_for(100ms);
  CHECK_FALSE(all.is_open(0, 0));
  CHECK_FALSE(all.is_open(1, 0));
}

TEST_CASE("objects stay with their sender until the receiver knows that it owns them") {
  rig all(2, {0}, {.has_backups = false});
  all.write(0, 0, "state");
  all.show(0, {1});
  all.run_for(1s);
  CHECK(all[1].machine.counts().received == 0);
  all.show(1, {1});
  all.run_for(1s);
  CHECK(all[1].store.find(0) == "state");
}

TEST_CASE("a sender counts the objects as lost whose owner never responds over TCP") {
  rig all(2, owners(10, 0), {.bounds = {.min_window = 1, .max_window = 1}, .has_backups = false});
  all.write(0, 9, "state");
  all.holds_frames = [](auto...) { return true; };
  all.show_all(owners(10, 1));
  all.run_for(detail::max_silence - 1s);
  CHECK(all[0].machine.counts().lost == 0);
  all.run_for(2s);
  CHECK(all[0].machine.counts().lost == 1);
}

TEST_CASE("a delayed token doesn't make a loss seem more recent") {
  rig all(2, {0});
  const milliseconds created = all.lost_at(0, 0);
  all.holds_frames = [](auto...) { return true; };
  all.show_all({1});
  all.run_for(1s);
  all.holds_frames = [](auto...) { return false; };
  all.run_for(100ms);
  REQUIRE(all.is_open(1, 0));
  CHECK(all.lost_at(1, 0) >= created);
  CHECK(all.lost_at(1, 0) <= created + 20ms);
}

TEST_CASE("an object above the limit is lost alone, and the drain counts it") {
  rig all(2, {0}, {.bounds = {.object = 100, .segment = 150}, .has_backups = false});
  all.write(0, 0, std::string(101, 'x'));
  all.write(0, 1, std::string(100, 'x'));
  all.write(0, 2, std::string(100, 'x'));
  all.write(0, 3, "the receiver can't restore this");
  all[1].store.unrestorable = 3;
  all[0].phase = member_phase::draining;
  all.show_all({1});
  all.run_for(1s);
  CHECK(all[1].store.size() == 1);
  CHECK(all.lost_at(1, 0) > 3s);
  CHECK(all[0].machine.status().is_settled);
  CHECK(all[0].machine.status().lost_in_drain == 3);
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
  rig all(2, {0, 0}, {.bounds = {.min_window = 1, .max_window = 1}, .has_backups = false});
  all.write(0, 0, "sent");
  all.write(0, 1, "waiting");
  all.holds_frames = [](auto...) { return true; };
  all.show_all({1, 1});
  all.run_for(100ms);
  all.now += 20s;
  all.run_for(100ms);
  all.holds_frames = [](auto...) { return false; };
  all.run_for(1s);
  CHECK(all[1].store.size() == 2);
  CHECK(all[1].machine.counts().segments_created == 0);
}

TEST_CASE("a member that has started alone displaces nothing when it joins") {
  const std::size_t user = GENERATE(0U, 1U);
  rig all(2, {9});
  for (const std::size_t each : {0U, 1U}) {
    all[1 - each].is_gone = true;
    all.show(each, {each});
    all[1 - each].is_gone = false;
  }
  all.run_for(1s);
  all.write(user, 0, "state");
  all.show_all({0});
  all.run_for(1s);
  CHECK(all[0].store.find(0) == "state");
}

TEST_CASE("the larger side of a partition keeps serving while the others return") {
  rig all(5, {0, 3});
  all[3].is_gone = all[4].is_gone = true;
  all.show(0, {0, 0});
  const bool is_accused_first = GENERATE(false, true);
  if (is_accused_first) all[0].machine.on_declared_failed();
  all[3].is_gone = false;
  all.show(0, {0, 3});
  if (!is_accused_first) all[0].machine.on_declared_failed();
  CHECK(all.is_open(0, 0));
  CHECK(all[0].store.gates[0].is_unsure);
}

TEST_CASE("on the larger side, a segment waits as soon as the other side reports its copy") {
  rig all(3, {0, 0});
  all[2].is_gone = true;
  all.show(0, {0, 0});
  all[2].is_gone = false;
  all[0].is_gone = all[1].is_gone = true;
  all.show(2, {2, 9});
  all.run_for(100ms);
  all.write(2, 0, "from the smaller side");
  all.holds_frames = [](auto...) { return true; };
  all[0].is_gone = all[1].is_gone = false;
  all.show_all({0, 0});
  all.run_for(100ms);
  CHECK_FALSE(all.is_open(0, 0));
  CHECK(all.is_open(0, 1));
  all.holds_frames = [](auto...) { return false; };
  all.run_for(200ms);
  CHECK(all.is_open(0, 0));
  CHECK(all[0].store.find(0) == "from the smaller side");
}

TEST_CASE("the larger side's change prevails, whichever side gets the segment") {
  const owners healed{0, 1, 2, 3, 4};
  rig all(5, healed);
  const auto show_side = [&](std::size_t first, std::size_t end) {
    for (std::size_t i = 0; i < 5; ++i)
      all[i].is_gone = i < first || i >= end;
    for (std::size_t i = first; i < end; ++i)
      all.show(i, first == 0 ? owners{0, 1, 2, 0, 0} : owners{3, 3, 3, 3, 4});
  };
  all.is_lost = [](std::size_t from, std::size_t to) { return (from < 3) != (to < 3); };
  show_side(0, 3);
  show_side(3, 5);
  all.run_for(3s);
  for (const std::size_t key : {0U, 3U})
    all.write(0, key, "larger");
  all.run_for(1s);
  for (const std::size_t key : {0U, 3U})
    all.write(3, key, "smaller");
  all.run_for(1s);
  const bool delays_merge = GENERATE(false, true);
  if (delays_merge) all[3].store.lock(3);

  all.is_lost = [](auto...) { return false; };
  for (rig::member& each : all.members)
    each.is_gone = false;
  all.show_all(healed);
  for (rig::member& each : all.members)
    each.machine.on_declared_failed();
  all.run_for(4s);
  if (delays_merge) all[3].store.unlock(3);
  all.run_for(1s);
  CHECK(all[0].store.find(0) == "larger");
  CHECK(all[3].store.find(3) == "larger");
}

TEST_CASE("in a heal, a busy member sends and merges first what requests wait for") {
  constexpr std::size_t share = 200, last = 3 * share - 1;
  owners healed(3 * share, 0), larger_side(3 * share, 1);
  std::fill(healed.begin() + share, healed.end(), 1);
  for (owners* const ring : {&healed, &larger_side})
    std::fill(ring->end() - share, ring->end(), 2);
  rig all(3, healed, {.has_backups = false});
  all[0].is_gone = true;
  all.show(1, larger_side);
  all.show(2, larger_side);
  all[0].is_gone = false;
  all[1].is_gone = all[2].is_gone = true;
  all.show(0, owners(3 * share, 0));
  all.run_for(1s);
  all.write(0, last, "from the smaller side");
  all.write(1, share - 1, "from the larger side");

  all[0].steps_per_tick = 5;
  all[0].store.wanted = {share - 1};
  all[2].store.wanted = {last};
  all[1].is_gone = all[2].is_gone = false;
  all.show_all(healed);
  all.run_for(100ms);
  CHECK(all[2].store.find(last) == "from the smaller side");
  CHECK(all[0].store.find(share - 1) == "from the larger side");
  CHECK_FALSE(all.is_open(0, share - 2));
}

TEST_CASE("a member that may have been replaced closes its segments") {
  rig all(3, {0});
  SECTION("when it is isolated") {
    all[0].is_isolated = true;
  }
  SECTION("when it is declared failed") {
    all[0].machine.on_declared_failed();
    CHECK(all.lost_at(0, 0) == all.now);
  }
  SECTION("when a peer returns to its smaller side") {
    all[1].is_gone = all[2].is_gone = true;
    all.show(0, {0});
    REQUIRE(all.is_open(0, 0));
    all[1].is_gone = false;
  }
  all.show(0, {0});
  CHECK_FALSE(all.is_open(0, 0));
}

TEST_CASE("a member in doubt passes its doubt on with its token") {
  rig all(3, {0}, {.has_backups = false});
  all.is_lost = [](std::size_t from, std::size_t to) { return from == 2 || to == 2; };
  all[0].machine.on_declared_failed();
  all.show_all({1});
  all.run_for(1s);
  CHECK_FALSE(all.is_open(1, 0));
  all.is_lost = [](auto...) { return false; };
  all.run_for(1s);
  CHECK(all.is_open(1, 0));
}

TEST_CASE("a round from before a doubt doesn't end it") {
  rig all(2, {0, 1});
  all[0].machine.on_declared_failed();
  rig::query round = all.intercept(0, topic::survey, is_round);
  all.deliver(round, 1);
  const bool doubts_again = GENERATE(false, true);
  if (doubts_again) all[0].machine.on_declared_failed();
  all.complete(round);
  CHECK(all.is_open(0, 0) != doubts_again);
}

TEST_CASE("each doubt gives silent peers the full time to respond") {
  rig all(2, {0});
  all.is_lost = [](auto...) { return true; };
  for (int doubt = 0; doubt < 2; ++doubt) {
    all[0].machine.on_declared_failed();
    all.run_for(detail::max_silence - 1s);
    CHECK_FALSE(all.is_open(0, 0));
  }
  all.run_for(2s);
  CHECK(all.is_open(0, 0));
}

TEST_CASE("a drain waits for a peer that has yet to hear of an earlier return") {
  rig all(2, {1}, {.has_backups = false});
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

TEST_CASE("a crash costs each heir of its segments a few rounds") {
  const std::size_t size = GENERATE(10U, 30U, 100U);
  rig all(size, owners(size, 0));
  owners ring(size, 1);
  for (std::size_t i = 1; i < size; ++i)
    ring[i] = i;
  all.crash(0);
  all.deliveries = 0;
  all.show_all(ring);
  all.run_for(800ms);
  for (std::size_t i = 0; i < size; ++i)
    REQUIRE(all.is_open(ring[i], i));
  CHECK(all.deliveries <= 4 * size * size);
}

TEST_CASE("a round that a stopped member has held up is repeated as soon as that has gone") {
  rig all(100, {0});
  all.write(0, 0, "state");
  all.run_for(100ms);
  all.crash(0);
  all[5].is_stopped = true;
  all.show_all({1});
  all.run_for(2s);
  REQUIRE_FALSE(all.is_open(1, 0));
  all[5].is_gone = true;
  all.show_all({1});
  all.run_for(30ms);
  CHECK(all[1].store.find(0) == "state");
}

TEST_CASE("in a large cluster, a segment opens one round after its backup has arrived") {
  rig all(100, {0});
  all.write(0, 0, "state");
  all.run_for(100ms);
  all.crash(0);
  all.show_all({50});
  for (int ticks = 0; all[50].machine.status().kept_objects == 0; ++ticks) {
    REQUIRE(ticks < 100);
    all.run_for(10ms);
  }
  all.run_for(30ms);
  CHECK(all[50].store.find(0) == "state");
}

TEST_CASE("a drain in a large cluster polls each peer only a few times a second") {
  rig all(100, {0});
  all[5].phase = member_phase::draining;
  ++all[5].incarnation;
  all.show(5, {0});
  all.run_for(1s);
  all.deliveries = 0;
  all.run_for(1s);
  CHECK_FALSE(all[5].machine.status().is_settled);
  CHECK(all.deliveries <= 5 * 99);
}

TEST_CASE("a malformed query or frame changes nothing") {
  rig all(2, {0});
  all.write(0, 0, "state");
  for (const topic kind : {topic::offer, topic::chunk, topic::survey})
    CHECK_FALSE(all[1].machine.respond(kind, "0", "\xff\xff"));
  detail::pb::Batch beyond_the_ring;
  beyond_the_ring.add_items()->set_detached(1);
  beyond_the_ring.set_sent_at(INT64_MIN);
  const std::string frame =
      GENERATE_COPY(beyond_the_ring.SerializeAsString(), std::string("\xff\xff"));
  for (rig::socket& each : all.sockets)
    each.sent.emplace_back(frame);
  all.run_for(1s);
  CHECK(all.sockets.size() > 2);
  CHECK(all[0].machine.status().unprotected_segments == 0);
  CHECK(all[1].machine.status().kept_objects == 1);
}

}  // namespace
}  // namespace lifering_test::handoff::by_hand

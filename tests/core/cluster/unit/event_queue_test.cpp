// The queue of events: order, numbers, and how events are merged for a slow application.
#include "cluster/events/event_queue.hpp"

#include <map>

#include "base/rng.hpp"
#include "support/assertions/catch.hpp"

using lifering::event_kind;
using lifering::member_event;
using lifering::member_state;
using lifering::ring_event;
using lifering::cluster_detail::event_queue;
using lifering::cluster_detail::member_change;
namespace swim = lifering::swim;

namespace {

swim::record_ptr make(std::string name, member_state state, std::uint64_t epoch = 1) {
  swim::record_fields result;
  result.name = std::move(name);
  result.state = state;
  result.epoch = epoch;
  return swim::make_record(result);
}

member_change joined(const std::string& name) {
  return {event_kind::joined, {}, {}, make(name, member_state::alive)};
}
member_change suspected(const std::string& name) {
  return {event_kind::suspected,
          {},
          make(name, member_state::alive),
          make(name, member_state::suspect)};
}
member_change recovered(const std::string& name) {
  return {event_kind::recovered,
          {},
          make(name, member_state::suspect),
          make(name, member_state::alive)};
}
member_change failed(const std::string& name) {
  return {
      event_kind::failed, {}, make(name, member_state::suspect), make(name, member_state::failed)};
}

ring_event ring(std::uint64_t version, double moved) {
  ring_event result;
  result.version = version;
  result.moved = moved;
  return result;
}

/// A queue whose limit is reached, so that further events are merged where possible.
event_queue full_queue() {
  event_queue queue(4, 0);
  for (const auto* name : {"w", "x", "y", "z"})
    queue.push(joined(name));
  return queue;
}

std::vector<member_event> drain_members(event_queue& queue) {
  std::vector<member_event> result;
  while (const auto value = queue.pop()) {
    if (const auto* change = std::get_if<member_event>(&*value)) result.push_back(*change);
  }
  return result;
}

}  // namespace

TEST_CASE("events leave the queue in order, numbered from one", "[event_queue]") {
  event_queue queue(16, 0);
  queue.push(joined("a"));
  queue.push(ring(1, 1.0));
  queue.push(suspected("a"));
  CHECK(std::get<member_event>(*queue.pop()).number == 1);
  const auto second = std::get<ring_event>(*queue.pop());
  CHECK(second.number == 2);
  CHECK(second.version == 1);
  CHECK(std::get<member_event>(*queue.pop()).kind == event_kind::suspected);
  queue.push(lifering::end_event{});
  CHECK(std::get<lifering::end_event>(*queue.pop()).number == 4);
  CHECK_FALSE(queue.pop().has_value());
  CHECK(queue.merged() == 0);
}

TEST_CASE("a full queue merges the events of one member into their net change", "[event_queue]") {
  auto queue = full_queue();

  SECTION("joined and suspected merge into joined, with the latest state") {
    queue.push(suspected("x"));
    const auto all = drain_members(queue);
    REQUIRE(all.size() == 4);
    CHECK(all.back().kind == event_kind::joined);
    CHECK(all.back().subject.state == member_state::suspect);
    CHECK(all.back().merged == 1);
    CHECK(all.back().number == 4);
    CHECK(queue.merged() == 1);
  }
  SECTION("a member that joined and failed while queued is not reported") {
    queue.push(failed("x"));
    const auto all = drain_members(queue);
    CHECK(all.size() == 3);
    CHECK(queue.merged() == 2);
  }
  SECTION("suspected and recovered merge into updated") {
    queue.pop();
    queue.push(suspected("known"));
    queue.push(recovered("known"));
    const auto all = drain_members(queue);
    CHECK(all.back().kind == event_kind::updated);
    CHECK(all.back().subject.state == member_state::alive);
  }
  SECTION("a restart is still reported as failed and joined") {
    queue.push(failed("known"));
    member_change back = joined("known");
    back.after = make("known", member_state::alive, 2);
    queue.push(back);
    const auto all = drain_members(queue);
    const member_event& ended = all.at(all.size() - 2);
    CHECK(ended.kind == event_kind::failed);
    CHECK(ended.subject.epoch == 1);
    CHECK(ended.subject.state == member_state::failed);
    CHECK(all.back().kind == event_kind::joined);
    CHECK(all.back().subject.epoch == 2);
    CHECK(all.back().number == ended.number + 1);
  }
  SECTION("a process that has only raised its epoch has not restarted") {
    queue.push(failed("known"));
    member_change back = joined("known");
    back.after =
        make("known", member_state::alive, lifering::swim::make_epoch(7, back.after->epoch));
    queue.push(back);
    CHECK(drain_members(queue).back().kind == event_kind::recovered);
  }
  SECTION("rings are merged and their moved shares added up") {
    queue.push(ring(1, 0.5));
    queue.push(ring(2, 0.3));
    queue.push(ring(3, 0.4));
    ring_event named = ring(9, 0.1);
    named.service = "history";
    queue.push(named);
    std::vector<ring_event> rings;
    while (const auto value = queue.pop()) {
      if (const auto* one = std::get_if<ring_event>(&*value)) rings.push_back(*one);
    }
    REQUIRE(rings.size() == 2);
    CHECK(rings[0].version == 3);
    CHECK(rings[0].moved == 1.0);
  }
  SECTION("notices about this member are not merged with changes of its record") {
    queue.push({event_kind::isolated, {}, {}, make("me", member_state::alive)});
    queue.push({event_kind::updated,
                {},
                make("me", member_state::alive),
                make("me", member_state::alive)});
    queue.push({event_kind::declared_failed, {}, {}, make("me", member_state::alive, 2)});
    const auto all = drain_members(queue);
    REQUIRE(all.size() == 7);
    CHECK(all[5].kind == event_kind::isolated);
    CHECK(all[0].kind == event_kind::declared_failed);  // This notice overtakes the others.
  }
}

TEST_CASE("the kind of a merged member event reflects the change from the first state to the last",
          "[event_queue]") {
  const auto kind_of = [](member_state before, member_state after, std::uint64_t epoch = 1) {
    auto queue = full_queue();
    queue.push({event_kind::updated, {}, make("a", before), make("a", before)});
    queue.push({event_kind::updated, {}, make("a", before), make("a", after, epoch)});
    return drain_members(queue).back().kind;
  };
  CHECK(kind_of(member_state::alive, member_state::failed) == event_kind::failed);
  CHECK(kind_of(member_state::alive, member_state::left) == event_kind::left);
  CHECK(kind_of(member_state::alive, member_state::suspect) == event_kind::suspected);
  CHECK(kind_of(member_state::suspect, member_state::suspect) == event_kind::updated);
  CHECK(kind_of(member_state::suspect, member_state::alive) == event_kind::recovered);
  CHECK(kind_of(member_state::suspect, member_state::alive, 2) == event_kind::joined);
}

TEST_CASE("an application that reads events too slowly still ends up with the correct member list",
          "[event_queue]") {
  // A random history of 20 members against a reader that rarely reads. The events that it gets must
  // alternate properly, and leave it with the true state.
  const auto seed = GENERATE(range(1, 21));
  lifering::base::rng random(static_cast<std::uint64_t>(seed));
  event_queue queue(16, 0);
  std::map<std::string, member_state> truth;  // present members
  std::map<std::string, member_state> seen;
  std::uint64_t numbers = 0;

  const auto read = [&] {
    const auto value = queue.pop();
    if (!value) return false;
    const auto& event = std::get<member_event>(*value);
    INFO("seed " << seed << ", member " << event.subject.name << ' ' << to_string(event.kind));
    CHECK(event.number == ++numbers);
    CHECK((event.kind == event_kind::joined) == !seen.contains(event.subject.name));
    if (event.subject.present()) {
      seen[event.subject.name] = event.subject.state;
    } else {
      seen.erase(event.subject.name);
    }
    return true;
  };

  for (int step = 0; step < 3000; ++step) {
    const std::string name = "m" + std::to_string(random.below(20));
    const auto known = truth.find(name);
    if (known == truth.end()) {
      queue.push(joined(name));
      truth[name] = member_state::alive;
    } else if (known->second == member_state::alive) {
      queue.push(suspected(name));
      known->second = member_state::suspect;
    } else if (random.chance(1, 2)) {
      queue.push(recovered(name));
      known->second = member_state::alive;
    } else {
      queue.push(failed(name));
      truth.erase(known);
    }
    CHECK(queue.size() <= 16 + 20);
    if (random.chance(1, 10)) read();
  }
  while (read()) {
  }
  CHECK(seen == truth);
  CHECK(queue.merged() > 0);
}

TEST_CASE(
    "queued ring events are merged only above the queue's byte limit, and leave no gap in the "
    "versions",
    "[event_queue]") {
  const bool has_room = GENERATE(true, false);
  lifering::hash_ring source{lifering::placement_options::classic()};
  source.add({"a"});
  event_queue queue(1, has_room ? 1 << 20 : 5 * source.view().bytes());
  for (int i = 0; i < 20; ++i) {
    ring_event change;
    change.before = source.snapshot();
    i % 2 == 0 ? source.add({"b"}) : source.remove("b");
    change.after = source.snapshot();
    queue.push(change);
  }
  CHECK((has_room ? queue.size() == 20 : queue.size() <= 5));
  std::uint64_t version = 1;
  while (const auto value = queue.pop()) {
    const auto& change = std::get<ring_event>(*value);
    CHECK(change.before.version() == version);
    version += 1 + change.merged;
    CHECK(change.after.version() == version);
  }
  CHECK(version == 21);
}

TEST_CASE("a member whose connectivity keeps changing doesn't overfill the queue",
          "[event_queue]") {
  auto queue = full_queue();
  for (int i = 0; i < 100; ++i) {
    for (const auto kind : {event_kind::isolated, event_kind::declared_failed})
      queue.push({kind, {}, {}, make("me", member_state::alive)});
    queue.push(lifering::connectivity_event{});
    queue.push(lifering::readiness_event{});
  }
  CHECK(queue.size() == 4 + 4);
}

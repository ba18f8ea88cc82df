// <lifering/state_map.hpp>. Its Asio form is tested in adapters/asio_test.cpp.
#include <array>
#include <atomic>
#include <future>
#include <lifering/state_map.hpp>
#include <lifering/testing.hpp>
#include <numeric>
#include <thread>

#include "support/assertions/catch.hpp"
#include "support/assertions/eventually.hpp"
#include "support/assertions/thrown_by.hpp"

namespace {

using namespace std::chrono_literals;
using lifering::errc;
using lifering_test::eventually;
using int_map = lifering::state_map<int>;
using int_lock = lifering::result<lifering::state_lock<int>>;

struct lone_member {
  lone_member() { member.serve(); }

  lifering::testing::network network;
  lifering::cluster member{network.options("a")};
};

/// Owns all keys, and its tokens have changed for the last time.
lifering::cluster& settled_member() {
  static lone_member lone;
  static const auto first = lone.member.owned_since("key");
  // If this thread stalled before it read `first`, the wait times out, and is long enough too.
  [[maybe_unused]] static const bool has_changed =
      eventually([] { return lone.member.owned_since("key") != first; });
  return lone.member;
}

/// Reads a key as an application does, and returns whether that was a hit.
template <class T>
bool hits(lifering::state_map<T>& map, const std::string& key = "key") {
  auto held = map.lock(key, 1h).or_throw();
  const bool is_hit = held.has_value();
  if (!is_hit) held.emplace();
  held.commit();
  return is_hit;
}

void move_away_and_back(lifering::cluster& member) {
  member.drain();
  member.serve();
}

/// Returns when the maps have seen that the member owns nothing. A listener of cluster::on_event()
/// would run before theirs.
void drain_and_notify(lifering::cluster& member) {
  std::atomic<bool> was_seen = false;
  const auto listener =
      lifering::routing(member).on_change([&](const lifering::ring_event& change) {
        if (change.members == 0) was_seen = true;
      });
  member.drain();
  CHECK(eventually([&] { return was_seen.load(); }));
  listener.remove();
}

}  // namespace

TEST_CASE("a committed object of a move-only type is kept and counted") {
  lifering::state_map<std::unique_ptr<int>> map(settled_member(),
                                                {.expiry = std::chrono::milliseconds::max()});
  auto held = map.lock("key").or_throw();
  CHECK_THROWS_AS(held.value(), std::bad_optional_access);
  held.emplace(std::make_unique<int>(7));
  held.commit();
  CHECK_FALSE(held.has_value());
  CHECK(hits(map));
  map.lock("never loaded")->commit();
  CHECK(map.stats().hits == 1);
  CHECK(map.stats().loads == 2);
  CHECK(map.stats().entries == 1);
  CHECK(*map.lock("key")->value() == 7);
}

TEST_CASE("a lock that ends without a commit leaves nothing in memory") {
  int_map map(settled_member());
  hits(map);
  REQUIRE(hits(map));
  SECTION("the write throws after the object was updated") {
    CHECK_THROWS([&] {
      const auto held = map.lock("key").or_throw();
      ++*held;
      throw std::runtime_error("the connection broke");
    }());
  }
  SECTION("the write fails before the object was touched") {
    CHECK(map.lock("key"));
  }
  SECTION("another request is waiting") {
    auto held = map.lock("key").or_throw();
    bool was_present = true;
    map.lock("key", [&](int_lock next) { was_present = next->has_value(); });
    held = {};
    CHECK_FALSE(was_present);
  }
  CHECK(map.stats().entries == 0);
  CHECK_FALSE(hits(map));
}

TEST_CASE("an object is absent after its key was away, even if the listeners are stuck") {
  lone_member lone;
  int_map map(lone.member, {.expiry = 1h});
  std::promise<void> resume;  // Its destructor ends the wait.
  std::atomic<bool> is_stuck = false;
  lone.member.on_event([&, resumed = resume.get_future().share(),
                        is_first = true](const lifering::ring_event&) mutable {
    if (std::exchange(is_first, false)) is_stuck = true;
    resumed.wait();
  });
  move_away_and_back(lone.member);
  REQUIRE(eventually([&] { return is_stuck.load(); }));
  REQUIRE(eventually([&] { return hits(map); }));

  SECTION("between two requests") {
    move_away_and_back(lone.member);
    CHECK_FALSE(hits(map));
  }
  SECTION("during the load") {
    auto held = map.lock("other").or_throw();
    move_away_and_back(lone.member);
    held.emplace(1);
    held.commit();
    CHECK_FALSE(hits(map, "other"));
  }
  SECTION("while a request waits") {
    auto held = map.lock("key").or_throw();
    bool was_present = true;
    map.lock("key", [&](int_lock next) { was_present = next->has_value(); });
    move_away_and_back(lone.member);
    held.commit();
    CHECK_FALSE(was_present);
  }
}

TEST_CASE("the objects of moved keys are freed, and a non-owner keeps nothing") {
  lone_member lone;
  int_map map(lone.member, {.expiry = 1h});
  hits(map);
  auto held = map.lock("locked").or_throw();
  held.emplace(7);
  drain_and_notify(lone.member);
  CHECK(map.stats().entries == 1);
  CHECK(*held == 7);
  held.commit();
  CHECK_FALSE(hits(map));
  CHECK_FALSE(hits(map));
  CHECK(map.stats().entries == 0);
}

TEST_CASE("a map follows its service ring") {
  lone_member lone;
  int_map map(lone.member, {.expiry = 1h, .service = "carts"});
  hits(map);
  CHECK_FALSE(hits(map));
  lone.member.update({.services = {{"carts", "10.0.0.1:80"}}});
  CHECK(eventually([&] { return hits(map); }));
  lone.member.update({.services = {{"carts", ""}}});
  CHECK(eventually([&] { return map.stats().entries == 0; }));
}

TEST_CASE("the expiry includes the load, and hits don't extend it") {
  int_map map(settled_member(), {.expiry = 200ms});
  CHECK(eventually([&] { return hits(map); }));
  CHECK(eventually([&] { return !hits(map); }));

  auto held = map.lock("slow").or_throw();
  CHECK(held.expires_in() <= 200ms);
  CHECK(eventually([&] { return held.expires_in() == 0ms; }));
  held.emplace(1);
  held.commit();
  CHECK_FALSE(hits(map, "slow"));
}

TEST_CASE("a map with an expiry of 0 frees each object when its lock ends") {
  int_map map(settled_member(), {.expiry = 0ms});
  CHECK_FALSE(hits(map));
  CHECK(map.stats().entries == 0);
}

TEST_CASE("expiries are spread over the last quarter, and the maximum doesn't overflow") {
  const auto expiry = GENERATE(std::chrono::milliseconds(1000h), std::chrono::milliseconds::max());
  const auto longest = std::min<std::chrono::milliseconds>(expiry, std::chrono::years(100));
  int_map map(settled_member(), {.expiry = expiry});
  std::array<int, 5> counts{};
  for (int i = 0; i < 1000; ++i) {
    const auto shortened_by = longest - map.lock(std::to_string(i))->expires_in();
    REQUIRE(shortened_by >= 0ms);
    REQUIRE(shortened_by < longest / 4);
    ++counts.at(static_cast<std::size_t>(shortened_by / (longest / 20)));
  }
  CHECK(std::ranges::min(counts) > 100);
}

TEST_CASE("new keys free the expired objects without a ring event") {
  int_map map(settled_member(), {.expiry = 50ms, .capacity = GENERATE(2000U, 200'000U)});
  for (int i = 0; i < 1000; ++i)
    hits(map, std::to_string(i));
  // The sweep pauses after each turn, and may have been in the middle of the first one.
  for (int turn = 0; turn < 2; ++turn) {
    std::this_thread::sleep_for(70ms);
    for (int i = 0; i < 1000; ++i)
      map.lock("never loaded")->commit();
  }
  CHECK(map.stats().entries < 100);
}

TEST_CASE("only the last of several queued ring events scans the map") {
  lone_member lone;
  int_map map(lone.member, {.expiry = 1h});
  drain_and_notify(lone.member);
  std::promise<void> stuck, resume;
  std::promise<std::size_t> entries_after_drain;
  const auto is_stuck = stuck.get_future(), resumed = resume.get_future();
  auto entries = entries_after_drain.get_future();
  const auto listener =
      lifering::routing(lone.member)
          .on_change([&, is_first = true](const lifering::ring_event& change) mutable {
            if (change.moved == 0) return;
            if (change.members == 0) entries_after_drain.set_value(map.stats().entries);
            if (!std::exchange(is_first, false)) return;
            stuck.set_value();
            resumed.wait();
          });
  lone.member.serve();
  is_stuck.wait();
  hits(map);
  move_away_and_back(lone.member);
  lone.member.update({.weight = 2});  // The last event moves no key.
  resume.set_value();
  CHECK(entries.get() == 1);
  CHECK(eventually([&] { return map.stats().entries == 0; }));
  listener.remove();
}

TEST_CASE("each map hashes differently, so a client can't choose keys that collide") {
  const auto order_of_destruction = [] {
    std::vector<int> order;
    {
      lifering::state_map<std::shared_ptr<void>> map(settled_member(), {.expiry = 1h});
      for (int i = 0; i < 50; ++i) {
        auto held = map.lock(std::to_string(i)).or_throw();
        held.emplace(nullptr, [&order, i](void*) { order.push_back(i); });
        held.commit();
      }
    }
    return order;
  };
  CHECK(order_of_destruction() != order_of_destruction());
}

TEST_CASE("erase() discards one object, and doesn't wait for its lock") {
  int_map map(settled_member(), {.expiry = 1h, .capacity = 1000});
  for (int i = 0; i < 999; ++i)
    hits(map, std::to_string(i));
  SECTION("the key is absent") {
    map.erase("key");
    map.erase("");
  }
  SECTION("the key is unlocked") {
    hits(map);
    map.erase("key");
  }
  SECTION("the object is being loaded") {
    auto held = map.lock("key").or_throw();
    map.erase("key");
    held.emplace(7);
    held.commit();
  }
  SECTION("the object is locked, and a request waits") {
    hits(map);
    auto held = map.lock("key").or_throw();
    bool was_present = true;
    map.lock("key", [&](int_lock next) { was_present = next->has_value(); });
    map.erase("key");
    CHECK(held.has_value());
    held.commit();
    CHECK_FALSE(was_present);
  }
  CHECK(map.stats().entries == 999);
  CHECK_FALSE(hits(map));
  CHECK(hits(map));
}

TEST_CASE("a lock that begins after erase() never finds an older object") {
  int_map map(settled_member(), {.expiry = 1h, .capacity = 10});
  std::atomic<int> row = 0;
  const auto read = [&] {
    auto held = map.lock("key", 1h).or_throw();
    const int value = held.has_value() ? *held : held.emplace(row);
    held.commit();
    return value;
  };
  const std::jthread reader([&](const std::stop_token& stop) {
    while (!stop.stop_requested())
      read();
  });
  while (++row < 2000) {
    map.erase("key");
    REQUIRE(read() == row);
  }
}

TEST_CASE("a full map evicts neither a locked key nor one that is in constant use") {
  int_map map(settled_member(), {.expiry = 1h, .capacity = 100});
  auto held = map.lock("locked").or_throw();
  held.emplace(7);
  hits(map, "hot");
  for (std::size_t i = 0; i < 1000; ++i) {
    REQUIRE(hits(map, "hot"));
    hits(map, std::to_string(i));
    REQUIRE(map.stats().entries == std::min<std::size_t>(i + 3, 100));
  }
  held.commit();
  CHECK(hits(map, "locked"));
}

TEST_CASE("a locked key delays no other key, even beyond the capacity") {
  int_map map(settled_member(), {.capacity = 1});
  std::vector<int_lock> locks;
  for (int i = 0; i < 200; ++i)
    REQUIRE(locks.emplace_back(map.lock(std::to_string(i), 0ms)));
  for (const auto timeout : {std::chrono::milliseconds::min(), 0ms, 5ms})
    CHECK(map.lock("7", timeout).error() == errc::timed_out);
}

TEST_CASE("the queue of a key is bounded and ordered, and a canceled request leaves it") {
  int_map map(settled_member(), {.max_waiters = 2});
  std::vector<std::pair<int, std::error_code>> calls;
  const auto request = [&](int number) {
    return map.lock("key", [&, id = std::make_unique<int>(number)](const int_lock& held) {
      calls.emplace_back(*id, held.error());
    });
  };
  auto held = map.lock("key").or_throw();
  const auto first = request(1), second = request(2);
  CHECK_FALSE(request(3));
  CHECK(map.lock("key").error() == errc::busy);
  second.cancel();
  second.cancel();
  CHECK(request(4));
  std::thread([moved = std::move(held)]() mutable { moved.commit(); }).join();
  first.cancel();
  CHECK(calls == decltype(calls){{3, errc::busy}, {2, errc::canceled}, {1, {}}, {4, {}}});
}

TEST_CASE("neither a long queue nor a chain of callbacks overflows the stack") {
  constexpr int length = 100'000;
  int_map map(settled_member(), {.max_waiters = length});
  int calls = 0;
  SECTION("a queue") {
    const auto held = map.lock("key");
    for (int i = 0; i < length; ++i)
      map.lock("key", [&](const int_lock& next) { calls += next.has_value(); });
  }
  SECTION("a chain") {
    std::function<void(int_lock)> again = [&](int_lock held) {
      held->commit();
      if (++calls < length) map.lock("key", again);
    };
    map.lock("key", again);
  }
  CHECK(calls == length);
}

TEST_CASE("an object's destructor runs under no mutex") {
  lone_member lone;
  std::atomic<int> destroyed = 0;
  lifering::state_map<std::shared_ptr<void>> map(lone.member, {.capacity = 1});
  for (const char* key : {"evicted", "moved"}) {
    auto held = map.lock(key).or_throw();
    held.emplace(nullptr, [&](void*) { destroyed += map.stats().loads > 0; });
    held.commit();
  }
  drain_and_notify(lone.member);
  CHECK(destroyed == 2);
}

TEST_CASE("invalid options and an empty key are rejected") {
  lone_member lone;
  for (const auto& options :
       {lifering::state_map_options{.expiry = -1ms}, {.capacity = 0}, {.capacity = 100'000'001}})
    CHECK(lifering_test::thrown_by([&] { int_map map(lone.member, options); }) ==
          errc::invalid_option);
  CHECK(int_map(lone.member).lock("").error() == errc::empty_key);
}

TEST_CASE("a lock outlives its map and the cluster, and waiting requests fail") {
  const auto resource = std::make_shared<int>();
  lifering::state_lock<std::shared_ptr<int>> held;
  std::future<std::error_code> blocked;
  {
    lone_member lone;
    lifering::state_map<std::shared_ptr<int>> map(lone.member, {.max_waiters = 1});
    held = map.lock("key").or_throw();
    held.emplace(resource);
    blocked = std::async(std::launch::async, [&] {
      std::error_code error = errc::busy;
      while (error == errc::busy)
        error = map.lock("key", std::chrono::milliseconds::max()).error();
      return error;
    });
    REQUIRE(eventually([&] { return map.lock("key", 0ms).error() == errc::busy; }));
  }
  CHECK(blocked.get() == errc::stopped);
  CHECK(*held == resource);
  held.commit();
  CHECK(resource.use_count() == 1);
}

TEST_CASE("each callback runs once if unlocking, canceling and destroying race") {
  for (int round = 0; round < 300; ++round) {
    std::optional<int_map> map(std::in_place, settled_member(),
                               lifering::state_map_options{.capacity = 1});
    auto held = map->lock("key").or_throw();
    std::array<int, 20> calls{};
    std::vector<lifering::pending_lock> requests;
    for (int& count : calls) {
      requests.push_back(map->lock("key", [&count](int_lock) {
        ++count;
        std::this_thread::yield();
      }));
    }
    {
      const std::jthread unlocking([&] { held.commit(); });
      const std::jthread destroying([&] { map.reset(); });
      for (std::size_t i = 0; i < requests.size(); i += 2)
        requests[i].cancel();
    }
    REQUIRE(std::ranges::count(calls, 1) == 20);
  }
}

TEST_CASE("objects match the database under concurrent writes, failures, evictions and moves") {
  lone_member lone;
  int_map map(lone.member, {.expiry = 20ms, .capacity = 5});
  std::array<int, 8> rows{};  // Only the keys' locks guard them.
  std::atomic<int> writes = 0, mismatches = 0;
  const auto work = [&](const std::stop_token& stop, unsigned random) {
    while (!stop.stop_requested()) {
      random = random * 1664525 + 1013904223;
      const unsigned key = random >> 29;
      const auto write = [&, key](int_lock held) {
        if (!held) return;
        if (!held->has_value()) held->emplace(rows[key]);
        mismatches += held->value() != rows[key]++;
        if (++writes % 7 == 0) return;  // The database's response is lost.
        ++held->value();
        held->commit();
      };
      if (random % 3 == 0) {
        map.lock(std::to_string(key), write);
      } else {
        write(map.lock(std::to_string(key), random % 3 == 1 ? 0ms : 1h));
      }
    }
  };
  {
    const std::jthread threads[] = {std::jthread(work, 1U), std::jthread(work, 2U),
                                    std::jthread(work, 3U)};
    for (int moves = 0; moves < 5; ++moves) {
      move_away_and_back(lone.member);
      CHECK(
          eventually([&, before = map.stats().hits] { return map.stats().hits > before + 2000; }));
    }
  }
  CHECK(mismatches == 0);
  CHECK(std::accumulate(rows.begin(), rows.end(), 0) == writes);
}

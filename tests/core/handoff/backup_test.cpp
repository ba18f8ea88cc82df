// Backups and commits on real members.
#include <atomic>
#include <future>
#include <lifering/cluster/keyring.hpp>

#include "members.hpp"

namespace lifering_test::handoff::real_members {
namespace {

TEST_CASE("what blocking locks have changed survives a crash, and then another") {
  members all;
  const bool uses_sockets = GENERATE(false, true);
  const auto keys = std::make_shared<lifering::keyring>();
  keys->add(std::string(64, 'a'));
  all.adjust = [&](lifering::options& options) {
    options.keyring = keys;
    if (!uses_sockets) return;
    options.transport = nullptr;
    options.bind = "127.0.0.1:0";
    options.seeds.clear();
    if (!all.nodes.empty())
      options.seeds = {lifering::monitor(all.nodes.front().cluster).local_address().to_string()};
  };
  const handoff_map_options settings{.name = "texts", .backup_wait = patience};
  std::vector group{&all.add("a", settings), &all.add("b", settings), &all.add("c", settings)};
  all.await_ring({group[0], group[1], group[2]});
  members::await_backups(group, 0);
  members::fill(group, 200, "value");
  for (int i = 100; i < 200; ++i)
    members::lock(group, key_of(i)).erase();
  while (group.size() > 1) {
    group.back()->cluster.stop();
    group.pop_back();
    CHECK(members::count(group, 200, "value") == 100);
    if (group.size() > 1) members::await_backups(group, 100);
  }
  CHECK(members::lock(group, "key").intact_for() == 0ms);
  CHECK(members::lock(group, "key").commit().error() == errc::no_backup);
  CHECK(eventually([&] { return group[0]->map->stats().unprotected == 100; }));
}

TEST_CASE("the backups outlast a member that destroys its map some time before it stops") {
  members all;
  const std::vector group{&all.add("a"), &all.add("b"), &all.add("c")};
  all.await_ring({group[0], group[1], group[2]});
  members::fill(group, 200, "value");
  members::await_backups(group, 200);
  group[2]->map.reset();
  // The others have noticed that once they keep each other's backups.
  for (node* const each : {group[0], group[1]}) {
    for (int i = 0; i < 200; ++i) {
      if (!each->cluster.owns(key_of(i))) continue;
      text_lock held = each->map->lock(key_of(i), patience).or_throw();
      held.emplace("other");
      REQUIRE(held.commit(patience));
      each->map->lock(key_of(i), patience).or_throw().emplace("value");
    }
  }
  group[2]->cluster.stop();
  CHECK(members::count({group[0], group[1]}, 200, "value") == 200);
}

TEST_CASE("only a change waits for the backup, and commit() reports the outcome") {
  members all;
  std::atomic<int> saves = 0;
  all.functions.save = [&](const std::string& object) { return ++saves, as_text.save(object); };
  node& a = all.add("a", {.name = "texts", .backup_wait = patience});
  node& b = all.add("b");
  all.await_ring({&a, &b});
  members::await_segment_at(b);
  const std::string key = a.own_key();
  const auto lock = [&] { return a.map->lock(key, patience).or_throw(); };
  const auto write = [&](const char* value) {
    text_lock held = lock();
    held.emplace(value);
    return held;
  };
  CHECK(write("unsavable").commit().error() == errc::keys_lost);
  CHECK(write("value").commit(patience));
  members::await_backups({&a, &b}, 1);

  all.network.partition({"b"});
  const auto began = steady_clock::now();
  saves = 0;
  CHECK(*lock().peek() == "value");
  CHECK(saves == 0);
  CHECK(*lock() == "value");
  write("value").unlock();
  CHECK(lock().commit(0ms));
  CHECK(steady_clock::now() - began < patience);

  CHECK(write("other").commit(10ms).error() == errc::timed_out);
  CHECK(lock().commit(10ms).error() == errc::timed_out);
  std::promise<std::error_code> outcome;
  lock().commit(patience,
                [&](const lifering::result<>& ended) { outcome.set_value(ended.error()); });
  a.map.reset();
  CHECK(outcome.get_future().get() == errc::stopped);
}

TEST_CASE("a callback can commit, but must not wait on the map's thread") {
  members all;
  node& a = all.add("a");
  node& b = all.add("b");
  all.await_ring({&a, &b});
  members::await_segment_at(b);
  const std::string key = a.own_key();
  std::promise<std::error_code> outcome;
  text_lock held = a.map->lock(key, patience).or_throw();
  held.emplace("value");
  held.commit(patience, [&](const lifering::result<>& first) {
    outcome.set_value(first ? a.map->lock(key)->commit().error() : first.error());
  });
  CHECK_FALSE(held.is_locked());
  CHECK(outcome.get_future().get() == errc::would_deadlock);
}

TEST_CASE("without backups, nothing is saved until it moves") {
  members all;
  std::atomic<int> saves = 0;
  all.functions.save = [&](const std::string& object) { return ++saves, object; };
  node& a = all.add("a", {.name = "texts", .backups = 0});
  members::fill({&a}, 100, "value");
  CHECK(members::lock({&a}, "key").commit());
  CHECK(saves == 0);
  node& b = all.add("b");
  REQUIRE(a.cluster.leave(patience));
  CHECK(members::count({&b}, 100, "value") == 100);
}

TEST_CASE("an isolated member rejects locks, and afterwards has the others' changes") {
  members all;
  all.tolerated_outage = 1500ms;
  const std::vector group{&all.add("a"), &all.add("b"), &all.add("c")};
  all.await_ring({group[0], group[1], group[2]});
  members::fill(group, 100, "before");
  members::await_backups(group, 100);
  const std::string key = group[2]->own_key();
  all.network.partition({"c"});
  CHECK(eventually([&] { return group[2]->map->lock(key, 0ms).error() == errc::unreachable; }));
  all.await_ring({group[0], group[1]});
  CHECK(members::count({group[0], group[1]}, 100, "before") == 100);
  members::fill({group[0], group[1]}, 50, "after");
  all.network.heal();
  all.await_ring({group[0], group[1], group[2]});
  members::await_backups(group, 100);
  CHECK(members::count(group, 50, "after") == 50);
  CHECK(members::count(group, 100, "before") == 50);
}

TEST_CASE("merge combines the objects that both sides of a partition have created") {
  members all;
  all.tolerated_outage = 1500ms;
  all.functions.merge = [](std::string_view, std::string& kept, const std::string& other) {
    kept += other;
  };
  const handoff_map_options settings{.name = "texts", .backups = GENERATE(0U, 1U)};
  const std::vector group{&all.add("a", settings), &all.add("b", settings)};
  all.await_ring({group[0], group[1]});
  all.network.partition({"b"});
  for (node* each : group) {
    all.await_ring({each});
    members::fill({each}, 50, "x");
  }
  all.network.heal();
  all.await_ring({group[0], group[1]});
  CHECK(eventually([&] { return members::count(group, 50, "xx") == 50; }));
  CHECK(group[0]->map->stats().lost + group[1]->map->stats().lost == 0);
}

}  // namespace
}  // namespace lifering_test::handoff::real_members

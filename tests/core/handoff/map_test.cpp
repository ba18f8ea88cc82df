// handoff_map on real members. Its Asio and gRPC forms are tested in tests/adapters.
#include <atomic>
#include <future>

#include "internal/member_diagnostics.hpp"
#include "members.hpp"
#include "support/assertions/sanitized.hpp"
#include "support/assertions/thrown_by.hpp"

namespace lifering_test::handoff::real_members {
namespace {

TEST_CASE("an object stays until it is erased") {
  members all;
  text_map& map = *all.add("a").map;
  map.lock("key").or_throw().emplace("value");
  text_lock held = map.lock("key").or_throw();
  CHECK(*held == "value");
  CHECK(map.lock("key", 1ms).error() == errc::timed_out);
  held.erase();
  held.unlock();
  CHECK_FALSE(map.lock("key")->has_value());
  CHECK(map.stats().entries == 0);
  CHECK(map.lock("").error() == errc::empty_key);
}

TEST_CASE("a newcomer with slow service rings begins no segment empty") {
  members all;
  all.segment_bits = is_sanitized ? 8 : 14;
  node& first = all.add("first");
  members::fill({&first}, 100, "value");
  for (int round = 0; round < 10; ++round) {
    lifering::options options = all.options_of("new-" + std::to_string(round));
    for (int service = 0; service < 8; ++service)
      options.services.emplace("s" + std::to_string(service), "address");
    lifering::cluster member(options);
    for (const auto& [service, address] : options.services)
      member.ring(service);
    text_map map(member, {.name = "texts"}, as_text);
    std::jthread client([&](const std::stop_token& stop) {
      while (!stop.stop_requested())
        static_cast<void>(map.lock("unused", 0ms));
    });
    member.start().or_throw();
    REQUIRE(member.await_agreement(patience));
    client = {};
    const auto metrics = lifering::monitor(member).stats();
    CHECK(std::ranges::find(metrics, "handoff_segments_created", &lifering::metric::name)->value ==
          0);
    REQUIRE(member.leave(patience));
  }
  CHECK(members::count({&first}, 100, "value") == 100);
}

TEST_CASE("a handoff map rejects invalid options, a second of its name, and other placements") {
  members all;
  lifering::cluster& member = all.add("a").cluster;
  const auto error_of = [](lifering::cluster& of, const handoff_map_options& settings,
                           const lifering::handoff_functions<std::string>& functions = as_text) {
    return thrown_by([&] { const text_map map(of, settings, functions); });
  };
  CHECK(error_of(member, {}) == errc::invalid_option);
  CHECK(error_of(member, {.name = "other", .capacity = 0}) == errc::invalid_option);
  CHECK(error_of(member, {.name = "other", .idle_time = 0s}) == errc::invalid_option);
  CHECK(error_of(member, {.name = "other", .backups = 2}) == errc::invalid_option);
  CHECK(error_of(member, {.name = "other"}, {.save = as_text.save}) == errc::invalid_option);
  CHECK(error_of(member, {.name = "texts"}) == errc::name_in_use);
  lifering::options fine = all.network.options("b");
  fine.placement.segment_bits = 19;
  lifering::cluster other(fine);
  CHECK(error_of(other, {.name = "texts"}) == errc::invalid_placement);
}

TEST_CASE("a full map rejects new keys, but accepts the objects of other members") {
  members all;
  node& a = all.add("a");
  members::fill({&a}, 100, "value");
  node& b = all.add("b", {.name = "texts", .capacity = 3});
  REQUIRE(a.cluster.leave(patience));
  CHECK(members::count({&b}, 100, "value") == 100);
  CHECK(b.map->lock("new").error() == errc::map_full);
  for (int i = 2; i < 100; ++i)
    b.map->lock(key_of(i))->erase();
  b.map->lock("new")->emplace();
  CHECK(b.map->lock("another").error() == errc::map_full);
  CHECK(
      eventually([&] { return lifering::member_diagnostics(b.cluster).condition().has_warning; }));
}

TEST_CASE("a member reports that it would be full if its peer stopped") {
  members all;
  node& a = all.add("a", {.name = "texts", .capacity = 100});
  node& b = all.add("b", {.name = "texts", .capacity = 1000});
  all.await_ring({&a, &b});
  members::await_backups({&a, &b}, 0);  // Until its map has the ring, `a` accepts any key.
  members::fill({&a, &b}, 150, "value");
  CHECK(eventually([&] { return lifering::member_diagnostics(a.cluster).condition().lacks_room; }));
  CHECK(a.metric("handoff_spare_capacity") == 100 - 2 * a.metric("handoff_entries"));
  CHECK_FALSE(lifering::member_diagnostics(b.cluster).condition().lacks_room);
}

TEST_CASE("an idle object is removed, but not while it is locked") {
  members all;
  text_map& map = *all.add("a", {.name = "texts", .idle_time = 300ms}).map;
  text_lock held = map.lock("locked").or_throw();
  held.emplace("value");
  map.lock("idle")->emplace("value");
  CHECK(eventually([&] { return map.stats().entries == 1; }));
  CHECK(held.has_value());
  CHECK(map.stats().lost == 0);
}

TEST_CASE("no increment is lost while members join, drain, change their weights and leave") {
  members all;
  const handoff_map_options settings{.name = "texts", .service = GENERATE("", "limiter")};
  const unsigned most_bits = is_sanitized || !settings.service.empty() ? 10 : 16;
  all.segment_bits = GENERATE_COPY(4U, most_bits);
  const std::vector group{&all.add("a", settings), &all.add("b", settings),
                          &all.add("c", settings)};
  constexpr int keys = 50;
  members::fill(group, keys, "");
  const auto filled = steady_clock::now();
  std::atomic<std::size_t> increments = 0;
  {
    std::vector<std::jthread> clients;
    for (int client = 0; client < 3; ++client) {
      clients.emplace_back([&](const std::stop_token& stop) {
        for (int i = 0; !stop.stop_requested(); ++i, ++increments) {
          const text_lock held = members::lock(group, key_of(i % keys));
          if (held.has_value()) *held += 'x';
          std::this_thread::sleep_for(200us);
        }
      });
    }
    group[0]->cluster.update({.weight = lifering::weight(3)});
    group[1]->cluster.drain();
    CHECK(group[1]->cluster.await_agreement(patience));
    CHECK(group[1]->map->stats().sent >= group[1]->map->stats().received);
    group[1]->cluster.serve();
    all.await_ring({group[0], group[1], group[2]});
    auto other_leave = std::async([&] { return group[0]->cluster.leave(patience); });
    CHECK(group[2]->cluster.leave(patience));
    CHECK(other_leave.get());
  }
  std::size_t total = 0;
  for (int i = 0; i < keys; ++i) {
    const auto since_fill = steady_clock::now() - filled;
    const text_lock held = group[1]->map->lock(key_of(i)).or_throw();
    total += held->size();
    CHECK(held.intact_for() + 500ms >= since_fill);
  }
  CHECK(total == increments);
  CHECK(group[0]->map->lock("key").error() == errc::not_owner);
}

TEST_CASE("objects of several megabytes move") {
  members all;
  node& a = all.add("a");
  const std::string large(3'000'000, 'x');
  members::fill({&a}, 4, large);
  node& b = all.add("b");
  REQUIRE(a.cluster.leave(patience));
  CHECK(members::count({&b}, 4, large) == 4);
  CHECK(b.map->stats().received == a.map->stats().sent);
}

TEST_CASE("a drain waits for a lock, and the next owner finds what that lock has left") {
  members all;
  node& a = all.add("a");
  text_lock held = a.map->lock("key").or_throw();
  node& b = all.add("b");
  a.cluster.drain();
  CHECK(a.cluster.await_agreement(300ms).error() == errc::timed_out);
  REQUIRE(eventually([&] { return b.cluster.owns("key"); }));
  std::promise<std::string> found;
  CHECK(b.map->lock("key", [&](lifering::result<text_lock> next) { found.set_value(**next); }));
  held.emplace("late");
  held.unlock();
  CHECK(found.get_future().get() == "late");
  CHECK(a.cluster.await_agreement(patience));
}

TEST_CASE("an exception loses only its object, and is logged, counted and reported") {
  members all;
  node& a = all.add("a");
  members::fill({&a}, 100, "value");
  const std::string fault = GENERATE("unsavable", "unrestorable");
  node& b = all.add("b");
  all.await_ring({&a, &b});
  int number = 0;
  while (!a.cluster.owns(key_of(number)))
    ++number;
  a.map->lock(key_of(number))->emplace(fault);
  const auto began = steady_clock::now();
  const auto left = a.cluster.leave(patience);
  CHECK(left.error() == errc::keys_lost);
  CHECK_THAT(left.message(), ContainsSubstring("lost 1 object"));
  CHECK(members::count({&b}, 100, "value") == 99);
  const auto intact = b.map->lock(key_of(number))->intact_for();
  CHECK(intact <= steady_clock::now() - began + 1ms);
  CHECK(eventually([&] { return all.log.contains(key_of(number) + "\": "); }));
  double lost = 0;
  for (node* each : {&a, &b}) {
    for (const lifering::metric& counted : lifering::monitor(each->cluster).stats())
      lost += counted.name == "handoff_objects_lost" ? counted.value : 0;
  }
  CHECK(lost == 1);
}

TEST_CASE("a drain or a leave says how many objects had nowhere to go") {
  members all;
  node& a = all.add("a");
  members::fill({&a}, 100, "value");
  SECTION("the last member") {
    CHECK_THAT(a.cluster.leave(patience).message(), ContainsSubstring("lost 100 objects"));
  }
  SECTION("a peer without the map") {
    node& b = all.add("b", {});
    all.await_ring({&a, &b});
    REQUIRE(eventually([&] { return a.map->stats().lost > 0; }));
    const std::string remaining = std::to_string(a.map->stats().entries);
    a.cluster.drain();
    const auto drained = a.cluster.await_agreement(patience);
    CHECK(drained.error() == errc::keys_lost);
    CHECK_THAT(drained.message(), ContainsSubstring("lost " + remaining + " objects"));
    a.cluster.serve();
    b.cluster.drain();
    CHECK(members::count({&a}, 100, "value") == 0);
  }
}

TEST_CASE(
    "without backups, a crash loses only that member's objects, and only their keys report it") {
  members all;
  node& a = all.add("a", {.name = "texts", .backups = 0});
  node& b = all.add("b", {.name = "texts", .backups = 0});
  node& c = all.add("c", {.name = "texts", .backups = 0});
  all.await_ring({&a, &b, &c});
  members::fill({&a, &b, &c}, 100, "value");
  std::this_thread::sleep_for(300ms);
  const auto crashed = steady_clock::now();
  b.cluster.stop();
  for (int i = 0; i < 100; ++i) {
    const text_lock held = members::lock({&a, &c}, key_of(i));
    const auto intact = held.intact_for();
    CHECK(held.has_value() == (intact > steady_clock::now() - crashed + 10ms));
  }
  CHECK(eventually([&] { return !b.map->lock("key"); }));
}

TEST_CASE("the larger side's objects remain when a partition heals, and the loss is reported") {
  members all;
  all.tolerated_outage = 1500ms;
  const std::vector larger{&all.add("a"), &all.add("b"), &all.add("c")};
  const std::vector smaller{&all.add("d"), &all.add("e")};
  const auto everybody = {larger[0], larger[1], larger[2], smaller[0], smaller[1]};
  all.await_ring(everybody);
  members::fill(everybody, 200, "before");
  members::await_backups(everybody, 200);
  all.network.partition({"d", "e"});
  all.await_ring({larger[0], larger[1], larger[2]});
  all.await_ring({smaller[0], smaller[1]});
  members::fill(larger, 200, "larger");
  members::fill(smaller, 200, "smaller");
  members::await_backups(larger, 200);
  const auto healed = steady_clock::now();
  all.network.heal();
  all.await_ring(everybody);
  members::await_backups(everybody, 200);
  CHECK(members::count(everybody, 200, "larger") == 200);
  for (int i = 0; i < 200; ++i) {
    const auto intact = members::lock(everybody, key_of(i)).intact_for();
    CHECK(intact <= steady_clock::now() - healed + 1ms);
  }
}

TEST_CASE("a lock outlives its map, whose waiting requests fail, even if a callback destroys it") {
  members all;
  node& a = all.add("a");
  text_lock held = a.map->lock("key").or_throw();
  node& b = all.add("b");
  a.cluster.drain();
  REQUIRE(eventually([&] { return b.cluster.owns("key"); }));
  std::promise<std::error_code> second;
  std::atomic<bool> is_destroyed = false;
  b.map->lock("key", [&](lifering::result<text_lock> next) {
    b.map.reset();
    next->emplace("still usable");
    is_destroyed = true;
  });
  b.map->lock("key",
              [&](const lifering::result<text_lock>& next) { second.set_value(next.error()); });
  held.unlock();
  CHECK(second.get_future().get() == errc::stopped);
  CHECK(eventually([&] { return is_destroyed.load(); }));  // `b` must outlive the map's destructor.
}

}  // namespace
}  // namespace lifering_test::handoff::real_members

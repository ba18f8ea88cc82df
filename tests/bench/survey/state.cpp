// State in memory: state_map, handoff_map and ownership.
#include <asio/bind_executor.hpp>
#include <asio/io_context.hpp>
#include <lifering/asio.hpp>
#include <lifering/cache.hpp>
#include <lifering/handoff_map.hpp>
#include <lifering/ownership.hpp>
#include <lifering/ownership/testing.hpp>
#include <lifering/state_map.hpp>
#include <semaphore>
#include <thread>
#include <unordered_map>

#include "members.hpp"

namespace survey {
namespace {

using namespace std::chrono_literals;

job locked_map(std::size_t calls, auto key_of) {
  const auto shared =
      std::make_shared<std::pair<std::mutex, std::unordered_map<std::string, int>>>();
  return {"a map under a mutex", calls, [=](std::size_t i) {
            const std::lock_guard lock(shared->first);
            use(shared->second[key_of(i)]);
          }};
}

job locks(const std::string& name, std::size_t calls, auto& map, auto key_of) {
  return {name, calls, [&map, key_of](std::size_t i) {
            auto held = map.lock(key_of(i)).or_throw();
            if (!held.has_value()) held.emplace(1);
            if constexpr (!requires { held.peek(); }) held.commit();
          }};
}

auto among(std::size_t count) {
  return [count](std::size_t i) -> const std::string& { return key(i % count); };
}

std::string new_key(std::size_t number) {
  return "new" + std::to_string(number);
}

void maps(std::size_t capacity, std::size_t hot_keys) {
  members group(1);
  lifering::state_map<int> loaded(group.all[0], {.capacity = capacity});
  lifering::handoff_map<int> moved(
      group.all[0], {.name = "numbers", .capacity = capacity, .backups = 0},
      {.save = [](int) { return std::string(); }, .restore = [](std::string_view) { return 0; }});
  group.start();
  std::this_thread::sleep_for(4s);  // The tokens settle.
  const std::string large = with(capacity, "places");
  row(locks("state_map, new key" + large, 5000, loaded, new_key), locked_map(5000, new_key));
  row(locks("handoff_map, new key" + large, 5000, moved, new_key), locked_map(5000, new_key));
  const std::string of = with(hot_keys, "keys");
  const job hit = locks("state_map, hit" + of, key_count, loaded, among(hot_keys));
  row(hit, locked_map(key_count, among(hot_keys)));
  row(locks("handoff_map, hit" + of, key_count, moved, among(hot_keys)), hit);
}

/// Two encrypted members, each with a map and a cache with two replicas.
void backups(std::size_t size) {
  using map = lifering::handoff_map<std::string>;
  members group(2, encrypt);
  std::deque<map> maps;
  std::deque<lifering::cache_node> nodes;
  std::deque<lifering::cache> caches;
  for (lifering::cluster& each : group.all) {
    maps.emplace_back(each, lifering::handoff_map_options{.name = "texts"}, text_functions());
    caches.emplace_back(
        nodes.emplace_back(each, lifering::cache_node_options{.replicas = 2}), "texts",
        [](const std::string&) -> lifering::loaded { return std::string(); },
        lifering::cache_options{.near_time = 0ms});
  }
  group.start();
  for (lifering::cache_node& each : nodes)
    each.wait_balanced(60s).or_throw();
  std::vector<std::string> own;
  for (std::size_t i = 0; own.size() < 1000; ++i)
    if (group.all[0].owns(key(i))) own.push_back(key(i));
  const auto lock = [&](std::size_t i) { return maps[0].lock(own[i % own.size()]).or_throw(); };
  const auto change = [&](std::size_t i) {
    auto held = lock(i);
    ++held.get_or_emplace(size, 'v')[0];
    return held;
  };
  const lifering::loaded value(std::string(size, 'v'));
  const job set{"the cache's set() with 2 replicas", 1000,
                [&](std::size_t i) { caches[0].set(own[i % own.size()], value).or_throw(); }};
  const std::string of = with(size, "B");
  const std::size_t calls = size > 1000 ? 1000 : 10'000;
  row({"handoff_map, commit()" + of, 1000, [&](std::size_t i) { change(i).commit().or_throw(); }},
      set);
  row({"handoff_map, end of a blocking lock" + of, 1000, [&](std::size_t i) { use(change(i)); }},
      set);
  asio::io_context loop;
  row({"handoff_map, async_commit()" + of, 1000,
       [&](std::size_t i) {
         auto held = change(i);
         lifering::async_commit(
             held, asio::bind_executor(loop, [](lifering::result<> safe) { safe.or_throw(); }));
         loop.restart();
         loop.run();
       }},
      set);
  // A round of these two rows is one call, which makes all commits.
  constexpr std::size_t clients = 32;
  const auto per_commit = [calls](job whole) {
    whole.round = [calls, round = whole.round] { return round() / static_cast<double>(calls); };
    return whole;
  };
  row(per_commit({"handoff_map, commit() on 32 threads" + of, 1,
                  [&](std::size_t) {
                    std::vector<std::jthread> threads(clients);
                    for (std::size_t first = 0; first < clients; ++first)
                      threads[first] = std::jthread([&, first] {
                        for (std::size_t i = first; i < calls; i += clients)
                          change(i).commit().or_throw();
                      });
                  }}),
      set);
  const auto change_and_call = [&](std::size_t i, auto done) {
    maps[0].lock(own[i % own.size()], [size, done](auto held) {
      ++held->get_or_emplace(size, 'v')[0];
      held->commit([done](const lifering::result<>& safe) { safe.or_throw(), done(); });
    });
  };
  std::counting_semaphore<> places(0);
  const auto await_clients = [&] {
    for (std::size_t each = 0; each < clients; ++each)
      places.acquire();
  };
  const std::function<void(std::size_t)> client = [&](std::size_t i) {
    i < calls ? change_and_call(i, [&client, i] { client(i + clients); }) : places.release();
  };
  row(per_commit({"handoff_map, commit() in 32 chains of callbacks" + of, 1,
                  [&](std::size_t) {
                    for (std::size_t first = 0; first < clients; ++first)
                      client(first);
                    await_clients();
                  }}),
      set);
  places.release(clients);
  row({"handoff_map, one thread with 32 commits pending" + of, calls,
       [&](std::size_t i) {
         places.acquire();
         change_and_call(i, [&] { places.release(); });
       }},
      set);
  await_clients();
  const job yardstick = locked_map(key_count, among(own.size()));
  row({"handoff_map with a backup, peek()" + of, key_count,
       [&](std::size_t i) { use(lock(i).peek()); }},
      yardstick);
  row({"handoff_map with a backup, unchanged value()" + of, calls,
       [&](std::size_t i) { use(lock(i).get_or_emplace(size, 'v')); }},
      yardstick);
  row({"handoff_map, for_each(), each object" + of, 10 * own.size(),
       [&](std::size_t i) {
         if (i % own.size() == 0)
           maps[0]
               .for_each([](std::string_view, const std::string& text) { use(text); })
               .or_throw();
       }},
      yardstick);
}

void ownership() {
  members group(1);
  lifering::ownership held(group.all[0], std::make_shared<lifering::testing::memory_lease_store>(),
                           {});
  group.start();
  held.wait_balanced(60s).or_throw();
  for (const std::size_t count : {60U, 3000U}) {
    row({"ownership, enter()" + with(count, "keys"), 30'000,
         [&](std::size_t i) { held.enter(key(i % count)).or_throw(); }},
        locked_map(30'000, among(count)));
  }
  row({"ownership, enter() of a new key", 200,
       [&](std::size_t i) { held.enter(new_key(i)).or_throw(); }},
      thread_call());
}

}  // namespace

void state() {
  maps(100'000, 1000);
  maps(2'000'000, 60'000);
  for (const std::size_t size : {100U, 1000U, 50'000U})
    backups(size);
  ownership();
}

}  // namespace survey

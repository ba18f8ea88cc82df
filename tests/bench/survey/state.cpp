// State in memory: state_map, handoff_map and ownership.
#include <lifering/handoff_map.hpp>
#include <lifering/ownership.hpp>
#include <lifering/ownership/testing.hpp>
#include <lifering/state_map.hpp>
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
            if constexpr (requires { held.commit(); }) held.commit();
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
      group.all[0], {.name = "numbers", .capacity = capacity},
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
  ownership();
}

}  // namespace survey

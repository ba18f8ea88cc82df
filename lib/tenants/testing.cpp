#include <algorithm>
#include <array>
#include <atomic>
#include <lifering/tenants/testing.hpp>
#include <thread>

#include "base/run_catching.hpp"
#include "base/system/clock_and_seed.hpp"

namespace lifering::testing {
namespace {

failure outage() {
  return failure(errc::unreachable, "the in-memory state store is stopped");
}

}  // namespace

void memory_state_store::stop() {
  const std::lock_guard lock(mutex_);
  is_up_ = false;
}

void memory_state_store::start() {
  const std::lock_guard lock(mutex_);
  is_up_ = true;
}

memory_state_store::contents memory_state_store::backup() const {
  const std::lock_guard lock(mutex_);
  return contents_;
}

void memory_state_store::restore(contents records) {
  const std::lock_guard lock(mutex_);
  contents_ = std::move(records);
}

void memory_state_store::advance_clock(std::chrono::milliseconds by) {
  const std::lock_guard lock(mutex_);
  clock_offset_ += by;
}

store_time memory_state_store::now() const {
  return store_time(std::chrono::milliseconds(base::wall_clock_ms())) + clock_offset_;
}

result<state_group> memory_state_store::open_group(const std::string& group,
                                                   const state_group& if_new,
                                                   std::chrono::milliseconds) {
  const std::lock_guard lock(mutex_);
  if (!is_up_) return outage();
  state_group found = contents_.groups.emplace(group, if_new).first->second;
  found.time = now();
  return found;
}

result<std::vector<state_record>> memory_state_store::load(const std::string& group,
                                                           std::span<const state_query> queries,
                                                           std::chrono::milliseconds) {
  const std::lock_guard lock(mutex_);
  if (!is_up_) return outage();
  std::vector<state_record> records;
  for (const state_query& each : queries) {
    state_record& record = records.emplace_back(state_record{.time = now()});
    const auto found = contents_.tenants.find({group, std::string(each.key)});
    if (found == contents_.tenants.end()) continue;
    const tenant_data& data = found->second;
    record.version = data.version;
    if (data.version != each.known_version) record.state = data.state;
    for (const std::string& name : each.response_names) {
      if (data.responses.contains(name)) record.responses.push_back(data.responses.at(name));
    }
  }
  return records;
}

result<std::vector<bool>> memory_state_store::save(const std::string& group,
                                                   std::span<const state_write> writes,
                                                   std::chrono::milliseconds) {
  const std::lock_guard lock(mutex_);
  if (!is_up_) return outage();
  std::vector<bool> made;
  for (const state_write& each : writes) {
    tenant_data& data = contents_.tenants[{group, std::string(each.key)}];
    const auto exists = [&](const stored_response& added) {
      return data.responses.contains(added.name);
    };
    made.push_back(each.old_version == data.version && now() < each.deadline &&
                   std::ranges::none_of(each.responses, exists));
    if (!made.back()) continue;
    data.version = each.new_version;
    if (!each.is_state_unchanged) data.state = each.state;
    data.written = now();
    if (each.blanks_responses) {
      for (auto& [name, earlier] : data.responses)
        earlier.bytes.clear();
    }
    for (const stored_response& added : each.responses)
      data.responses.emplace(added.name, added);
  }
  return made;
}

result<bool> memory_state_store::remove_expired(std::chrono::milliseconds) {
  const std::lock_guard lock(mutex_);
  if (!is_up_) return outage();
  const store_time time = now();
  for (auto& [name, data] : contents_.tenants) {
    std::erase_if(data.responses, [&](const auto& each) { return each.second.expires <= time; });
    if (data.state.empty() && data.written + empty_record_time <= time) data.version = 0;
  }
  std::erase_if(contents_.tenants, [](const auto& each) {
    return each.second.version == 0 && each.second.responses.empty();
  });
  return false;
}

namespace {

/// A client of the store under test. It throws the store's errors.
struct checked_client {
  static constexpr std::chrono::seconds timeout{30};

  state_record load(std::string_view key, const std::vector<std::string>& names = {}) const {
    const state_query query{key, 0, names};
    state_record found = store->load(group, {&query, 1}, timeout).or_throw().at(0);
    std::ranges::sort(found.responses, {}, &stored_response::name);
    return found;
  }
  bool has(std::string_view key, std::int64_t version, std::string_view state) const {
    const state_record found = load(key);
    return found.version == version && found.state == state;
  }
  void remove_expired() const {
    for (int calls = 0; calls < 1000 && store->remove_expired(timeout).or_throw(); ++calls) {
    }
  }
  store_time in(std::chrono::milliseconds delay) const { return load("-").time + delay; }
  bool save(const state_write& write) const {
    return store->save(group, {&write, 1}, timeout).or_throw().at(0);
  }

  std::shared_ptr<state_store> store;
  std::string group;
};

/// Four threads on two clients increment one counter. Returns whether no successful write was lost.
bool loses_no_write(const checked_client& a, const checked_client& b, const std::string& key,
                    int rounds) {
  std::atomic<std::size_t> wins = 0, errors = 0;
  const auto race = [&](const checked_client& client) {
    for (int round = 0; round < rounds; ++round) {
      errors += !base::run_catching([&] {
        const state_record seen = client.load(key);
        const auto version =
            seen.version + 1 + static_cast<std::int64_t>(base::random_seed() >> 40);
        wins += client.save({key, seen.version, version, seen.state + '+'});
      });
    }
  };
  std::array threads{std::jthread(race, a), std::jthread(race, a), std::jthread(race, b),
                     std::jthread(race, b)};
  threads = {};
  // A store may report an error for a concurrent write, which may have taken effect nevertheless.
  const std::size_t count = a.load(key).state.size();
  return wins > 0 && count >= wins && count <= wins + errors;
}

using client = const checked_client&;

void check_records(const auto& check) {
  check("a write with old_version 0 must create the record, and must fail if the record exists",
        [](client a, client b) {
          return a.has("k", 0, "") && a.save({"k", 0, 1, "a"}) && !b.save({"k", 0, 2, "b"}) &&
                 b.has("k", 1, "a");
        });
  check("a write must succeed if and only if old_version matches the record's version",
        [](client a, client b) {
          constexpr std::int64_t large = INT64_MAX - 2;
          return !a.save({"k", 7, 8, "a"}) && a.has("k", 0, "") && a.save({"k", 0, large, "a"}) &&
                 !b.save({"k", large - 1, large + 1, "b"}) &&
                 b.save({"k", large, large + 1, "c"}) && !a.save({"k", large, large + 2, "d"}) &&
                 a.has("k", large + 1, "c");
        });
  check("binary keys of up to 1 KiB and states of up to 3 MiB must be stored unchanged",
        [](client a, client b) {
          std::string all;
          while (all.size() < 3 << 20)
            all += static_cast<char>(all.size() * 7);
          const std::string key = all.substr(0, 1024), twin = key.substr(0, 1023) + 'x';
          return a.save({key, 0, 1, all}) && a.save({twin, 0, 2, "twin"}) &&
                 a.save({"k", 0, 3, "k"}) && b.has(key, 1, all) && b.has("K", 0, "") &&
                 b.has("k ", 0, "");
        });
  check("a write with is_state_unchanged=true must keep the state, and check and set the version",
        [](client a, client b) {
          const auto write = [](std::int64_t from, std::int64_t to) {
            return state_write{.key = "k",
                               .old_version = from,
                               .new_version = to,
                               .state = "a",
                               .is_state_unchanged = true};
          };
          return a.save({"k", 0, 1, "a"}) && !b.save(write(2, 3)) && b.save(write(1, 2)) &&
                 a.has("k", 2, "a");
        });
  check("groups must not share records", [](client a, client b) {
    const checked_client other{b.store, b.group + 'k'};
    return a.save({"kk", 0, 1, "a"}) && other.has("kk", 0, "") && other.has("k", 0, "") &&
           !other.save({"kk", 1, 2, "b"}) && other.save({"kk", 0, 3, "c"}) && a.has("kk", 1, "a");
  });
  check("each write or load in a batch of 64 must have an independent result",
        [](client a, client b) {
          std::array<std::string, 64> keys;
          std::vector<state_write> writes;
          std::vector<bool> expected;
          for (std::string& key : keys) {
            const std::size_t i = writes.size();
            key = std::to_string(100 - i);
            if (i % 2 == 1 && !a.save({key, 0, 1, "old"})) return false;
            writes.push_back({key, static_cast<std::int64_t>(i % 3), 9, key});
            expected.push_back(i % 3 == i % 2);
          }
          bool holds = a.store->save(a.group, writes, a.timeout).or_throw() == expected;
          std::vector<state_query> queries;
          for (const std::string& key : keys)
            queries.push_back({key, 1});
          const auto found = b.store->load(b.group, queries, b.timeout).or_throw();
          for (std::size_t i = 0; i < keys.size(); ++i)
            holds = holds && (found.at(i).version == 9 && found[i].state == keys[i]) == expected[i];
          return holds;
        });
  check("at most one of several concurrent writes with the same old_version may succeed",
        [](client a, client b) {
          bool holds = loses_no_write(a, b, "k", 60);
          for (int key = 0; key < 40; ++key)
            holds = holds && loses_no_write(a, b, std::to_string(key), 1);
          return holds;
        });
}

void check_responses(const auto& check) {
  using namespace std::chrono_literals;
  using responses = std::vector<stored_response>;
  check("a successful write must store its responses, and a rejected write must not",
        [](client a, client b) {
          const responses first{{"a", "1", a.in(10min)},
                                {std::string("a\0\xff", 3), {"\0", 1}, a.in(11min)}};
          const responses second{{"b", "2", a.in(10min)}};
          const checked_client other{b.store, b.group + 'k'};
          return a.save({"k", 0, 1, "s", first}) && !a.save({"k", 0, 2, "s", second}) &&
                 b.load("k", {"a", "b", first[1].name}).responses == first &&
                 b.load("k", {"a"}).responses.size() == 1 && b.load("l", {"a"}).responses.empty() &&
                 other.load("k", {"a"}).responses.empty();
        });
  check(
      "a write must be rejected if it adds a response whose name is already in use for that tenant",
      [](client a, client b) {
        const responses first{{"a", "1", a.in(10min)}},
            both{{"b", "2", a.in(10min)}, {"a", "3", a.in(10min)}};
        return a.save({"k", 0, 1, "s", first}) && !b.save({"k", 1, 2, "t", both}) &&
               a.has("k", 1, "s") && a.load("k", {"a", "b"}).responses == first &&
               b.save({"l", 0, 1, "t", both});
      });
  check("a write must be rejected at or after its deadline", [](client a, client b) {
    return !b.save({"k", 0, 1, "s", {}, false, a.in(0s)}) &&
           b.save({"k", 0, 1, "s", {}, false, a.in(10min)}) &&
           !b.save({"k", 1, 2, "t", {}, false, a.in(0s)}) && a.has("k", 1, "s");
  });
  check(
      "a write with blanks_responses=true must clear that tenant's existing responses and no "
      "others; a rejected write must clear nothing",
      [](client a, client b) {
        const responses first{{"a", "1", a.in(10min)}}, second{{"b", "2", a.in(10min)}};
        const responses blanked{{"a", "", first[0].expires}, second[0]};
        return a.save({"k", 0, 1, "s", first}) && a.save({"l", 0, 1, "s", first}) &&
               !a.save({"l", 7, 8, "", second, true}) && a.save({"k", 1, 2, "", second, true}) &&
               b.load("k", {"a", "b"}).responses == blanked &&
               b.load("l", {"a"}).responses == first;
      });
  check(
      "a write with blanks_responses=true must clear thousands of existing responses, and must not "
      "affect responses stored later",
      [](client a, client b) {
        responses many(4500, {"", "1", a.in(10min)});
        for (std::size_t i = 0; i < many.size(); ++i)
          many[i].name = std::to_string(1000 + i);
        const responses later{{"later", "2", a.in(10min)}};
        const responses expected{{many.back().name, "", many.back().expires}, later[0]};
        const auto is_blanked = [&] {
          return b.load("k", {expected[0].name, "later"}).responses == expected;
        };
        if (!a.save({"k", 0, 1, "s", many}) || !a.save({"k", 1, 2, "", {}, true}) ||
            !a.save({"k", 2, 3, "t", later}) || !is_blanked())
          return false;
        b.remove_expired();
        return is_blanked();
      });
  check("remove_expired() must remove all expired data and nothing else", [](client a, client b) {
    const responses both{{"a", "1", a.in(0s)}, {"b", "2", a.in(10min)}};
    const store_time kept_until = a.in(state_store::empty_record_time);
    if (!a.save({"k", 0, 1, "s", both}) || !a.save({"empty", 0, 1, ""})) return false;
    b.remove_expired();
    return a.load("k", {"a", "b"}).responses == responses{both[1]} && a.has("k", 1, "s") &&
           (a.has("empty", 1, "") || a.in(0s) >= kept_until);
  });
  check("open_group() must return an existing group unchanged, along with the store's current time",
        [](client a, client b) {
          const store_time before = a.in(0s);
          const state_group first =
              a.store->open_group(a.group, {"a", INT64_MAX, 3}, a.timeout).or_throw();
          const state_group again = b.store->open_group(b.group, {"b", 2, 4}, b.timeout).or_throw();
          return first.id == INT64_MAX && again.id == INT64_MAX && again.cluster == "a" &&
                 again.edition == 3 && before > store_time{} && again.time >= before &&
                 again.time <= a.in(0s) &&
                 b.store->open_group(b.group + 'k', {"b", 2}, b.timeout).or_throw().id == 2;
        });
}

}  // namespace

std::vector<std::string> check_state_store(
    const std::function<std::shared_ptr<state_store>()>& connect) {
  std::vector<std::string> faults;
  const auto check = [&](const std::string& rule,
                         const std::function<bool(client, client)>& holds) {
    const result<> ran = base::run_catching([&] {
      const std::string group = "check-" + std::to_string(base::random_seed());
      if (!holds(checked_client{connect(), group}, checked_client{connect(), group}))
        faults.push_back(rule);
    });
    if (!ran) faults.push_back(rule + ", but a store request failed: " + ran.message());
  };
  check_records(check);
  check_responses(check);
  return faults;
}

}  // namespace lifering::testing

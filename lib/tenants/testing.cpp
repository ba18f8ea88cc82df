#include <array>
#include <atomic>
#include <lifering/tenants/testing.hpp>
#include <thread>

#include "base/run_catching.hpp"
#include "base/system/clock_and_seed.hpp"

namespace lifering::testing {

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
  return records_;
}

void memory_state_store::restore(contents records) {
  const std::lock_guard lock(mutex_);
  records_ = std::move(records);
}

result<state_record> memory_state_store::load(const std::string& group, std::string_view key,
                                              std::chrono::milliseconds) {
  const std::lock_guard lock(mutex_);
  if (!is_up_) return {{errc::unreachable, "the store in memory was stopped"}, {}};
  const auto found = records_.find({group, std::string(key)});
  return {{}, found == records_.end() ? state_record{} : found->second};
}

result<std::vector<bool>> memory_state_store::save(const std::string& group,
                                                   std::span<const state_write> writes,
                                                   std::chrono::milliseconds) {
  const std::lock_guard lock(mutex_);
  if (!is_up_) return {{errc::unreachable, "the store in memory was stopped"}, {}};
  std::vector<bool> made;
  for (const state_write& each : writes) {
    const std::pair name(group, std::string(each.key));
    const auto found = records_.find(name);
    made.push_back(each.old_version == (found == records_.end() ? 0 : found->second.version));
    if (made.back()) records_[name] = {each.new_version, std::string(each.bytes)};
  }
  return {{}, made};
}

namespace {

/// A client of the store under test. It throws the store's errors.
struct checked_client {
  static constexpr std::chrono::seconds timeout{30};

  state_record load(std::string_view key) const {
    return store->load(group, key, timeout).or_throw();
  }
  bool has(std::string_view key, std::int64_t version, std::string_view bytes) const {
    const state_record found = load(key);
    return found.version == version && found.bytes == bytes;
  }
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
        const auto version = static_cast<std::int64_t>(base::random_seed() >> 1 | 1);
        wins += client.save({key, seen.version, version, seen.bytes + '+'});
      });
    }
  };
  std::array threads{std::jthread(race, a), std::jthread(race, a), std::jthread(race, b),
                     std::jthread(race, b)};
  threads = {};
  // A store may report an error for a concurrent write, which may have taken effect nevertheless.
  const std::size_t count = a.load(key).bytes.size();
  return wins > 0 && count >= wins && count <= wins + errors;
}

}  // namespace

std::vector<std::string> check_state_store(
    const std::function<std::shared_ptr<state_store>()>& connect) {
  std::vector<std::string> faults;
  const auto check = [&](const std::string& rule, const auto& holds) {
    const result<> ran = base::run_catching([&] {
      const std::string group = "check-" + std::to_string(base::random_seed());
      if (!holds(checked_client{connect(), group}, checked_client{connect(), group}))
        faults.push_back(rule);
    });
    if (!ran) faults.push_back(rule + ", but a call has failed: " + ran.message);
  };
  using client = const checked_client&;

  check("a write with the old version 0 must create a record, and only once",
        [](client a, client b) {
          return a.has("k", 0, "") && a.save({"k", 0, 1, "a"}) && !b.save({"k", 0, 2, "b"}) &&
                 b.has("k", 1, "a");
        });
  check("a write must be made if and only if its old version is the record's",
        [](client a, client b) {
          constexpr std::int64_t large = INT64_MAX;
          return !a.save({"k", 7, 8, "a"}) && a.has("k", 0, "") && a.save({"k", 0, large, "a"}) &&
                 !b.save({"k", large - 1, 2, "b"}) && b.save({"k", large, 3, "c"}) &&
                 !a.save({"k", large, 4, "d"}) && a.has("k", 3, "c");
        });
  check("keys and records must keep every byte, also in 1 KiB and 3 MiB", [](client a, client b) {
    std::string all;
    while (all.size() < 3 << 20)
      all += static_cast<char>(all.size() * 7);
    const std::string key = all.substr(0, 1024), twin = key.substr(0, 1023) + 'x';
    return a.save({key, 0, 1, all}) && a.save({twin, 0, 2, "twin"}) && a.save({"k", 0, 3, "k"}) &&
           b.has(key, 1, all) && b.has("K", 0, "") && b.has("k ", 0, "");
  });
  check("groups must not share records", [](client a, client b) {
    const checked_client other{b.store, b.group + 'k'};
    return a.save({"kk", 0, 1, "a"}) && other.has("kk", 0, "") && other.has("k", 0, "") &&
           !other.save({"kk", 1, 2, "b"}) && other.save({"kk", 0, 3, "c"}) && a.has("kk", 1, "a");
  });
  check("each of 64 writes in a call must have its own outcome", [](client a, client b) {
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
    for (std::size_t i = 0; i < keys.size(); ++i)
      holds = holds && b.has(keys[i], 9, keys[i]) == expected[i];
    return holds;
  });
  check("of concurrent writes with one old version, only one may be made", [](client a, client b) {
    bool holds = loses_no_write(a, b, "k", 60);
    for (int key = 0; key < 40; ++key)
      holds = holds && loses_no_write(a, b, std::to_string(key), 1);
    return holds;
  });
  return faults;
}

}  // namespace lifering::testing

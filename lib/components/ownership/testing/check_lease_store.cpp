// The conformance test for lease stores. Each case checks one rule of
// <lifering/ownership/lease_store.hpp>, and uses a separate group (a namespace of records).
#include <algorithm>
#include <atomic>
#include <future>
#include <lifering/ownership/testing.hpp>
#include <mutex>
#include <random>
#include <set>
#include <stdexcept>

namespace lifering::testing {
namespace {

using connector = std::function<std::shared_ptr<lease_store>()>;
using freezer = std::function<void(bool)>;
using record_list = std::vector<lease_record>;

void expect(bool condition, const char* failure_message) {
  if (!condition) throw std::runtime_error(failure_message);
}

/// A client of the store that works on one group. An error of the store is thrown, and so ends the
/// test case.
class store_client {
 public:
  store_client(const connector& connect, std::string group)
      : connect_(connect), store_(connect()), group_(std::move(group)) {}

  store_client another() const { return {connect_, group_}; }
  store_client in_group(const std::string& suffix) const { return {connect_, group_ + suffix}; }

  record_list list() const { return sorted(store_->list(group_, timeout).or_throw()); }
  record_list get(const std::vector<std::string>& keys) const {
    return sorted(store_->get(group_, keys, timeout).or_throw());
  }
  std::optional<std::string> write(const lease_record& record) const {
    return store_->write(group_, record, timeout).or_throw();
  }
  bool erase(const lease_record& record) const {
    return store_->erase(group_, record.key, record.version, timeout).or_throw();
  }

  /// A write that must succeed. Returns the record with its new version.
  lease_record put(lease_record record) const {
    const auto version = write(record);
    expect(version.has_value(), "a write was rejected although its version matched");
    expect(!version->empty(), "a write returned an empty version");
    record.version = *version;
    return record;
  }

  /// Calls list(), get(), write() or erase(), for a `number` of 0 to 3, and ignores the outcome.
  void call(std::size_t number, const lease_record& record, std::chrono::milliseconds limit) const
      try {
    if (number == 0) static_cast<void>(store_->list(group_, limit));
    if (number == 1) static_cast<void>(store_->get(group_, {record.key}, limit));
    if (number == 2) static_cast<void>(store_->write(group_, record, limit));
    if (number == 3) static_cast<void>(store_->erase(group_, record.key, record.version, limit));
  } catch (const std::exception&) {  // A store may also report an error by throwing.
  }

  void clear() const {
    for (const lease_record& each : list())
      erase(each);
  }

 private:
  static constexpr std::chrono::seconds timeout{30};

  static record_list sorted(record_list records) {
    std::ranges::sort(records, {}, &lease_record::key);
    return records;
  }

  const connector& connect_;
  std::shared_ptr<lease_store> store_;
  std::string group_;
};

/// Runs `work` on four threads concurrently. Each gets a separate client, and its number from 0
/// to 3.
void run_concurrently(const store_client& first,
                      const std::function<void(const store_client&, int)>& work) {
  std::vector<std::future<void>> runs;
  for (int i = 0; i < 4; ++i)
    runs.push_back(std::async(std::launch::async, work, first.another(), i));
  for (auto& each : runs)
    each.get();
}

/// Checks that get() and list() return what another client has last written.
void check_reading(const store_client& client) {
  expect(client.list().empty() && client.get({"a"}).empty(), "a new group is not empty");
  const lease_record a = client.put({"a", "", "first"});
  const lease_record ab = client.put({"a-b", "", "second"});
  const store_client other = client.another();
  expect(other.list() == record_list{a, ab},
         "list() did not return the records that another client wrote");
  expect(other.get({"a"}) == record_list{a}, "get() did not return the record that was written");
  expect(other.get({"a-b", "a"}) == record_list{a, ab},
         "get() with two keys did not return both records");
  expect(other.get({"c", "a"}) == record_list{a}, "get() did not omit a missing key");
  const lease_record changed = client.put({"a", a.version, "third"});
  expect(other.get({"a"}) == record_list{changed} && other.list() == record_list{changed, ab},
         "stale read: a client read a value that another client had replaced");
}

/// Checks that a write or an erase succeeds only if it names the record's current version.
void check_conditions(const store_client& client) {
  const lease_record first = client.put({"a", "", "first"});
  expect(!client.write({"a", "", "second"}),
         "a write without a version replaced an existing record");
  const lease_record second = client.put({"a", first.version, "second"});
  expect(!client.write({"a", first.version, "third"}), "a write with a stale version succeeded");
  expect(!client.erase(first), "an erase with a stale version succeeded");
  expect(client.list() == record_list{second}, "a rejected call modified the record");
  expect(client.erase(second) && client.list().empty(), "an erase with the current version failed");
  expect(!client.erase(second), "erase() returned true for a missing record");
  expect(!client.write({"a", second.version, "fourth"}) && client.list().empty(),
         "a write with a stale version recreated an erased record");
}

/// Checks that a key never gets the same version twice, even after it was erased.
void check_versions(const store_client& client) {
  std::set<std::string> versions;
  for (int round = 0; round < 3; ++round) {
    lease_record record{"a", "", ""};
    for (const char* value : {"x", "y", "x"}) {
      record.value = value;
      record = client.put(record);
      expect(versions.insert(record.version).second, "the store reused a version for the same key");
    }
    client.erase(record);
  }
}

/// Checks that two groups keep their records apart, even if one name begins with the other.
void check_groups(const store_client& client) {
  const store_client longer = client.in_group("-a");
  const lease_record here = client.put({"a-b", "", "here"});
  const lease_record there = longer.put({"b", "", "there"});
  const bool are_apart = client.list() == record_list{here} &&
                         longer.list() == record_list{there} && client.get({"b"}).empty();
  longer.clear();
  expect(are_apart, "the records of different groups are not isolated");
}

/// Checks that the store keeps the longest key and value intact, and lists hundreds of records.
void check_sizes(const store_client& client) {
  std::string value;
  while (value.size() < 65536)
    value += static_cast<char>(' ' + value.size() % 95);
  const lease_record large = client.put({std::string(63, 'k'), "", value});
  expect(client.list() == record_list{large},
         "a key or value of the maximum size was not returned unchanged");
  for (int i = 0; i < 300; ++i)
    client.put({'k' + std::to_string(i), "", "v"});
  expect(client.list().size() == 301, "list() did not return all 301 records");
}

/// Checks that only one of several concurrent writes with the same version succeeds.
void check_races(const store_client& client) {
  constexpr int rounds = 40;
  std::atomic<int> created = 0, increments = 0;
  client.put({"count", "", "0"});
  run_concurrently(client, [&](const store_client& racer, int number) {
    for (int round = 0; round < rounds; ++round) {
      created += racer.write({'k' + std::to_string(round), "", std::to_string(number)}).has_value();
      lease_record count = racer.get({"count"}).at(0);
      count.value = std::to_string(std::stoi(count.value) + 1);
      increments += racer.write(count).has_value();
    }
  });
  expect(created == rounds, "expected exactly one of several concurrent writes to create the key");
  expect(client.get({"count"}).at(0).value == std::to_string(increments),
         "two writes with the same version both succeeded");
}

// Two clients keep erasing a record, and two keep writing it. For each version of the record, only
// one of these calls may succeed.
void check_erasing(const store_client& client) {
  std::mutex mutex;
  std::set<std::string> ended;
  run_concurrently(client, [&](const store_client& racer, int number) {
    for (int round = 0; round < 100; ++round) {
      const record_list seen = racer.get({"a"});
      const lease_record record{"a", seen.empty() ? "" : seen[0].version,
                                std::to_string(round * 4 + number)};
      const bool erases = number % 2 == 0 && !seen.empty();
      const bool is_done = erases ? racer.erase(record) : racer.write(record).has_value();
      const std::lock_guard lock(mutex);
      expect(!is_done || seen.empty() || ended.insert(record.version).second,
             "two concurrent write() or erase() calls succeeded on the same record version; "
             "erase() must compare and delete atomically");
    }
  });
}

// Checks that list() returns a consistent snapshot. One writer increments the records a, b and c in
// that order, so every true snapshot has a >= b >= c >= a - 1.
void check_snapshots(const store_client& client) {
  record_list records{client.put({"a", "", "0"}), client.put({"b", "", "0"}),
                      client.put({"c", "", "0"})};
  run_concurrently(client, [&](const store_client& racer, int number) {
    for (int round = 1; round <= 60; ++round) {
      if (number == 0) {
        for (lease_record& each : records)
          each = racer.put({each.key, each.version, std::to_string(round)});
        continue;
      }
      const record_list seen = racer.list();
      expect(seen.size() == 3, "list() omitted a record that was being written concurrently");
      const int a = std::stoi(seen[0].value), b = std::stoi(seen[1].value),
                c = std::stoi(seen[2].value);
      expect(a >= b && b >= c && c >= a - 1, "list() did not return a consistent snapshot");
    }
  });
}

/// Freezes the store's server, and returns the names of the calls that then fail to return by their
/// timeout. Each call is made twice, because the second one may have to reconnect, which must obey
/// the timeout too.
std::string late_calls(const store_client& client, const lease_record& stale,
                       const freezer& freeze) {
  using namespace std::chrono_literals;
  constexpr const char* names[] = {" list()", " get()", " write()", " erase()"};
  const std::vector clients{client.another(), client.another(), client.another(), client.another()};
  for (const store_client& each : clients)
    each.list();
  if (freeze) freeze(true);
  std::string late;
  std::vector<std::future<void>> calls;
  for (int round = 0; round < 2 && late.empty(); ++round) {
    calls.clear();
    for (std::size_t i = 0; i < clients.size(); ++i)
      calls.push_back(std::async(std::launch::async, [&, i] { clients[i].call(i, stale, 1s); }));
    const auto deadline = std::chrono::steady_clock::now() + 1500ms;
    for (std::size_t i = 0; i < calls.size(); ++i) {
      if (calls[i].wait_until(deadline) == std::future_status::timeout) late += names[i];
    }
  }
  if (freeze) freeze(false);  // The late calls can end only after the server has resumed.
  return late;
}

/// Checks that every call returns by its timeout, even while the store's server is frozen.
void check_timeouts(const store_client& client, const freezer& freeze) {
  // The calls under test use an outdated version, so that they change nothing even if the server
  // carries them out after their timeout.
  const lease_record stale = client.put({"a", "", "first"});
  client.put({"a", stale.version, "second"});
  std::string late;
  for (int attempt = 0; attempt < 3; ++attempt) {  // A busy machine may delay any one call.
    late = late_calls(client, stale, freeze);
    if (late.empty()) return;
  }
  throw std::runtime_error("the following calls exceeded their 1 s timeout by more than 0.5 s:" +
                           late);
}

}  // namespace

std::vector<std::string> check_lease_store(const connector& connect, const freezer& freeze) {
  const std::pair<std::string, std::function<void(const store_client&)>> cases[] = {
      {"reading", check_reading},
      {"conditions", check_conditions},
      {"versions", check_versions},
      {"groups", check_groups},
      {"sizes", check_sizes},
      {"races", check_races},
      {"erasing", check_erasing},
      {"snapshots", check_snapshots},
      {"timeouts", [&](const store_client& client) { check_timeouts(client, freeze); }}};
  std::vector<std::string> faults;
  for (const auto& [name, check] : cases) {
    std::string group = "check-" + name + '-' + std::to_string(std::random_device{}());
    if (name == "sizes") group.resize(63, 'g');
    const auto attempt = [&, name = name](auto step) {
      try {
        step(store_client(connect, group));
      } catch (const std::exception& error) {
        faults.push_back(name + ": " + error.what());
      }
    };
    attempt(check);
    attempt(std::mem_fn(&store_client::clear));
  }
  return faults;
}

}  // namespace lifering::testing

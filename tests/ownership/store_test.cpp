// The stores that need no server, and the conformance test itself. servers_test.py has the others.

#include <atomic>
#include <filesystem>
#include <lifering/ownership.hpp>
#include <lifering/testing.hpp>
#include <map>
#include <thread>

#include "support/catch.hpp"
#include "support/scratch.hpp"

namespace lifering_test::stores {
namespace {

using lifering::lease_record;
using lifering::result;
using lifering::testing::check_lease_store;
using lifering::testing::memory_lease_store;
using std::chrono::milliseconds;

/// A store in memory with one of the mistakes that real stores invite.
struct flawed_store final : lifering::lease_store {
  enum class flaw {
    recreates_on_update,
    erases_any_version,
    erases_in_two_steps,
    reads_a_cache,
    lists_one_page,
    erases_without_timeout
  };
  using records = result<std::vector<lease_record>>;

  flawed_store(std::shared_ptr<lease_store> of, flaw with) : inner(std::move(of)), has(with) {}

  records list(const std::string& group, milliseconds timeout) override {
    records all = inner->list(group, timeout);
    if (has == flaw::lists_one_page && all.value.size() > 100) all.value.resize(100);
    return all;
  }
  records get(const std::string& group, const std::vector<std::string>& keys,
              milliseconds timeout) override {
    if (has != flaw::reads_a_cache || !cache.contains(keys))
      cache[keys] = inner->get(group, keys, timeout);
    return cache[keys];
  }
  result<std::optional<std::string>> write(const std::string& group, const lease_record& record,
                                           milliseconds timeout) override {
    if (has == flaw::erases_in_two_steps) std::this_thread::sleep_for(round_trip);
    auto written = inner->write(group, record, timeout);
    if (written.value || has != flaw::recreates_on_update) return written;
    return inner->write(group, {record.key, "", record.value}, timeout);
  }
  result<bool> erase(const std::string& group, const std::string& key, const std::string& version,
                     milliseconds timeout) override {
    if (has == flaw::erases_without_timeout) is_frozen.wait(true);
    const records now = inner->get(group, {key}, timeout);
    if (has == flaw::erases_in_two_steps && !now.value.empty() && now.value[0].version == version) {
      std::this_thread::sleep_for(round_trip);
      const records later = inner->get(group, {key}, timeout);
      if (!later.value.empty()) return inner->erase(group, key, later.value[0].version, timeout);
    }
    const bool ignores = has == flaw::erases_any_version && !now.value.empty();
    return inner->erase(group, key, ignores ? now.value[0].version : version, timeout);
  }

  static constexpr std::chrono::microseconds round_trip{200};
  static inline std::atomic<bool> is_frozen = false;

  const std::shared_ptr<lease_store> inner;
  const flaw has;
  std::map<std::vector<std::string>, records> cache;
};

TEST_CASE("the store in memory passes the conformance test, and flawed ones don't") {
  using flaw = flawed_store::flaw;
  const auto store = std::make_shared<memory_lease_store>();
  CHECK(check_lease_store([&] { return store->connect(); }).empty());
  for (const auto& [with, fault] :
       {std::pair{flaw::recreates_on_update, "created an erased record"},
        {flaw::erases_any_version, "erase with an old version"},
        {flaw::reads_a_cache, "another had replaced"},
        {flaw::lists_one_page, "all of 301"}}) {
    const auto faults =
        check_lease_store([&, with = with] { return std::make_shared<flawed_store>(store, with); });
    CHECK_THAT(faults.at(0), Catch::Matchers::ContainsSubstring(fault));
  }
  store->stop();
  CHECK(check_lease_store([&] { return store->connect(); }).at(0).ends_with("is stopped"));
}

TEST_CASE("the conformance test finds an erase that is a read followed by a delete", "[long]") {
  const auto store = std::make_shared<memory_lease_store>();
  std::vector<std::string> faults;
  // The clients may happen to run one after another on a busy machine.
  REQUIRE(lifering::testing::eventually([&] {
    faults = check_lease_store([&] {
      return std::make_shared<flawed_store>(store, flawed_store::flaw::erases_in_two_steps);
    });
    return !faults.empty();
  }));
  CHECK_THAT(faults[0], Catch::Matchers::ContainsSubstring("compare and delete in one step"));
}

TEST_CASE("the conformance test finds a call that ignores its timeout", "[long]") {
  const auto store = std::make_shared<memory_lease_store>();
  const auto faults = check_lease_store(
      [&] {
        return std::make_shared<flawed_store>(store, flawed_store::flaw::erases_without_timeout);
      },
      [](bool is_frozen) {
        flawed_store::is_frozen = is_frozen;
        flawed_store::is_frozen.notify_all();
      });
  REQUIRE(faults.size() == 1);
  CHECK(faults[0].starts_with("timeouts: "));
  CHECK(faults[0].ends_with(" erase()"));
}

TEST_CASE("the store in a file passes the conformance test, and leaves no old files", "[long]") {
  namespace fs = std::filesystem;
  const scratch_folder folder;
  const std::string path = folder / "not/there/yet";
  CHECK(check_lease_store([&] { return lifering::file_lease_store(path); }) ==
        std::vector<std::string>{});
  for (const auto& group : fs::directory_iterator(path))
    CHECK(std::distance(fs::directory_iterator(group), {}) == 2);

  const auto refused =
      lifering::file_lease_store("/dev/null/leases")->list("g", milliseconds(1000));
  CHECK_THAT(refused.message, Catch::Matchers::ContainsSubstring("can't use /dev/null/leases"));
}

TEST_CASE("the store in a file removes the drafts of writers that have crashed") {
  namespace fs = std::filesystem;
  const scratch_folder folder;
  const auto store = lifering::file_lease_store(folder.path);
  const milliseconds timeout(60'000);
  REQUIRE(store->write("group", {"a", "", "value"}, timeout).or_throw());
  const fs::path group = *fs::directory_iterator(folder.path);
  std::ofstream(group / "records.2.crashed") << "half a rec";
  REQUIRE(store->write("group", {"b", "", "value"}, timeout).or_throw());
  CHECK(std::distance(fs::directory_iterator(group), {}) == 2);
  CHECK(lifering::file_lease_store(folder.path)->list("group", timeout).or_throw().size() == 2);
}

}  // namespace
}  // namespace lifering_test::stores

// The stores that need no server, the conformance test itself, and how ownership calls a store.
// servers_test.py has the other stores.
#include <atomic>
#include <filesystem>
#include <fstream>
#include <future>
#include <lifering/ownership/testing.hpp>
#include <set>
#include <thread>

#include "ownership/test_member.hpp"
#include "support/assertions/catch.hpp"
#include "support/assertions/thrown_by.hpp"
#include "support/processes/scratch.hpp"

namespace lifering_test::holders::stores {
namespace {

using lifering::lease_record;
using lifering::result;
using lifering::testing::check_lease_store;
using lifering::testing::memory_lease_store;
using std::chrono::milliseconds;

enum class flaw {
  none,
  wrong_results,
  double_create,
  old_version,
  split_erase,
  one_page,
  torn_list
};

/// An in-memory store with one of the bugs that are typical of real stores.
struct flawed_store final : lifering::lease_store {
  using records = result<std::vector<lease_record>>;

  explicit flawed_store(flaw with = flaw::none) : has(with) {}

  records list(const std::string& group, milliseconds timeout) override {
    before(group, timeout);
    records all = inner.list(group, timeout);
    if (has == flaw::one_page && all->size() > 100) all->resize(100);
    if (has == flaw::torn_list && all->size() == 3) all->front().value = "-1";
    if (has == flaw::wrong_results) all->emplace_back();
    return all;
  }
  records get(const std::string& group, const std::vector<std::string>& keys,
              milliseconds timeout) override {
    before(group, timeout);
    records found = inner.get(group, keys, timeout);
    if (has == flaw::wrong_results) found->emplace_back();
    return found;
  }
  result<std::optional<std::string>> write(const std::string& group, const lease_record& record,
                                           milliseconds timeout) override {
    before(group, timeout);
    if (rejects_writes) return std::nullopt;
    if (has == flaw::split_erase) std::this_thread::sleep_for(round_trip);
    auto written = inner.write(group, record, timeout);
    const bool creates = record.version.empty();
    if (has == flaw::old_version && !creates) *written = record.version;
    if (has == flaw::wrong_results && *written) return std::nullopt;
    if (has == flaw::wrong_results || (has == flaw::double_create && creates && !*written))
      written->emplace("made up");
    return written;
  }
  result<bool> erase(const std::string& group, const std::string& key, const std::string& version,
                     milliseconds timeout) override {
    before(group, timeout);
    if (rejects_next_erase.exchange(false)) return false;
    const records now = inner.get(group, {key}, timeout);
    if (has == flaw::split_erase && !now->empty() && now->front().version == version) {
      std::this_thread::sleep_for(round_trip);
      const records later = inner.get(group, {key}, timeout);
      if (!later->empty()) return inner.erase(group, key, later->front().version, timeout);
    }
    return inner.erase(group, key, version, timeout).or_throw() != (has == flaw::wrong_results);
  }

  static constexpr std::chrono::microseconds round_trip{200};

  memory_lease_store inner;
  flaw has;
  std::atomic<bool> rejects_writes = false, rejects_next_erase = false;
  /// Sees each call first, and may throw or block.
  std::function<void(const std::string&, milliseconds)> before = [](auto&&...) {};
};

TEST_CASE("the in-memory store passes the conformance test, and flawed stores fail it") {
  const auto store = std::make_shared<memory_lease_store>();
  CHECK(check_lease_store([&] { return store->connect(); }).empty());
  for (const auto& [with, fault] :
       {std::pair{flaw::double_create, "exactly one of several concurrent writes"},
        {flaw::old_version, "reused a version"},
        {flaw::torn_list, "a consistent snapshot"},
        {flaw::one_page, "all 301"}}) {
    const auto flawed = std::make_shared<flawed_store>(with);
    CHECK_THAT(Catch::Detail::stringify(check_lease_store([&] { return flawed; })),
               Catch::Matchers::ContainsSubstring(fault));
  }
  store->stop();
  CHECK(check_lease_store([&] { return store->connect(); }).at(0).ends_with("is stopped"));
  CHECK(store->list("group", long_timeout).error() == errc::unreachable);
}

TEST_CASE("the conformance test detects a wrong result from any single store call") {
  const auto check = GENERATE(
      table<std::string, int>({{"reading", 11}, {"conditions", 11}, {"groups", 5}, {"sizes", 2}}));
  const auto name = std::get<0>(check);
  for (int wrong_call = 1; wrong_call <= std::get<1>(check); ++wrong_call) {
    CAPTURE(name, wrong_call);
    const auto store = std::make_shared<flawed_store>();
    store->before = [&, calls = 0](const std::string& group, milliseconds) mutable {
      if (!group.starts_with("check-" + name)) throw std::runtime_error("left out");
      store->has = ++calls == wrong_call ? flaw::wrong_results : flaw::none;
    };
    CHECK(std::ranges::any_of(check_lease_store([&] { return store; }),
                              [&](const std::string& fault) { return fault.starts_with(name); }));
  }
}

TEST_CASE("the conformance test finds an erase that is a read followed by a delete", "[long]") {
  const auto store = std::make_shared<flawed_store>(flaw::split_erase);
  std::vector<std::string> faults;
  // The clients may happen to run one after another on a busy machine.
  REQUIRE(eventually([&] {
    faults = check_lease_store([&] { return store; });
    return !faults.empty();
  }));
  CHECK_THAT(faults[0], Catch::Matchers::ContainsSubstring("compare and delete atomically"));
}

TEST_CASE("the conformance test finds a call that ignores its timeout", "[long]") {
  const auto store = std::make_shared<flawed_store>();
  std::atomic<bool> is_frozen = false;
  store->before = [&](auto&&...) { is_frozen.wait(true); };
  const auto freeze = [&](bool freezes) {
    is_frozen = freezes;
    is_frozen.notify_all();
  };
  const auto faults = check_lease_store([&] { return store; }, freeze);
  REQUIRE(faults.size() == 1);
  CHECK(faults[0].starts_with("timeouts: "));
  CHECK(faults[0].ends_with(": list() get() write() erase()"));
}

TEST_CASE("the file store passes the conformance test, and leaves no old files", "[long]") {
  namespace fs = std::filesystem;
  const scratch_directory directory;
  const std::string path = directory / "not/there/yet";
  CHECK(check_lease_store([&] { return lifering::file_lease_store(path); }) == lines{});
  for (const auto& group : fs::directory_iterator(path)) {
    CHECK(std::distance(fs::directory_iterator(group), {}) == 2);
    CHECK(lifering::file_lease_store(path)
              ->list(group.path().filename(), long_timeout)
              .or_throw()
              .empty());
  }
  CHECK(thrown_by([] { return lifering::file_lease_store(""); }) == errc::invalid_option);
  const auto failed = lifering::file_lease_store("/dev/null/leases")->list("g", 1s);
  CHECK_THAT(failed.message(), Catch::Matchers::ContainsSubstring("cannot use /dev/null/leases"));
}

TEST_CASE(
    "the file store cleans up after crashed writers, and fails if two files are marked as "
    "current") {
  namespace fs = std::filesystem;
  const scratch_directory directory;
  const auto store = lifering::file_lease_store(directory.path);
  REQUIRE(store->write("group", {"a", "", "value"}, long_timeout).or_throw());
  const fs::path group = *fs::directory_iterator(directory.path);
  std::ofstream(group / "records.2.crashed") << "half a rec";
  REQUIRE(store->write("group", {"b", "", "value"}, long_timeout).or_throw());
  CHECK(std::distance(fs::directory_iterator(group), {}) == 2);
  CHECK(lifering::file_lease_store(directory.path)->list("group", long_timeout).or_throw().size() ==
        2);
  std::ofstream(group / "current.9.second") << "";
  CHECK(store->list("group", 1ms).error() == errc::timed_out);
}

TEST_CASE("the file store reports an unreadable directory, and leaves no temporary files") {
  namespace fs = std::filesystem;
  const scratch_directory directory;
  const auto store = lifering::file_lease_store(directory.path);
  const auto names_the_cause = [&](const char* group, std::errc cause) {
    const auto listed = store->list(group, long_timeout);
    return listed.error() == cause &&
           listed.message().starts_with("cannot use " + (directory / group));
  };
  std::ofstream(directory / "file") << "";
  CHECK(names_the_cause("file", std::errc::not_a_directory));
  fs::create_directories(directory / "group/records.1.a");
  CHECK(store->list("group", 1ms).error() == errc::timed_out);
  CHECK(std::distance(fs::directory_iterator(directory.path), {}) == 2);
  std::ofstream(directory / "group/current.1.a") << "";
  CHECK(names_the_cause("group", std::errc::is_a_directory));
}

TEST_CASE("a store that rejects every write is reported, and a rejected erase is retried") {
  world here;
  const auto store = std::make_shared<flawed_store>();
  store->rejects_writes = store->rejects_next_erase = true;
  here.store_of_next = store;
  test_member a(here, "a", {});
  CHECK(eventually(
      [&] { return here.log.contains("failed: the store rejected a conditional write"); }));
  store->rejects_writes = false;
  REQUIRE(a.keys->wait_balanced(long_timeout));
  CHECK(a.member.leave(long_timeout));
  const auto left = store->inner.list(group_in_store, long_timeout).or_throw();
  CHECK((left.size() == 1 && left[0].key == "head"));
}

TEST_CASE(
    "the options `name` and `segment_bits` take effect, and every lease store call has a timeout") {
  world here;
  const auto store = std::make_shared<flawed_store>();
  std::atomic<int> calls = 0, wrong_calls = 0;
  store->before = [&](const std::string& group, milliseconds timeout) {
    wrong_calls += group.find("test") == group.npos || group.find("jobs") == group.npos ||
                   timeout <= 0ms || timeout > 2500ms;
    if (++calls <= 2) throw std::runtime_error("thrown by the store");
  };
  here.store_of_next = store;
  here.placement.segment_bits = 3;
  test_member a(here, "a", {}, {.name = "jobs", .lease = 500ms});
  CHECK(eventually([&] { return a.keys->status().shards == 8; }, long_timeout));
  CHECK(eventually([&] { return a.member.ring("jobs").points() == 8; }, long_timeout));
  CHECK(a.metric("store_errors_total") == 2);
  for (const char* line :
       {"warning jobs: Lease store request failed: thrown by the store",
        "info jobs: The lease store is available again", "info jobs: Lease acquired"})
    CHECK(eventually([&] { return here.log.contains(line); }));

  store->inner.wipe();
  CHECK(eventually([&] { return here.log.contains("error jobs: The lease store lost"); },
                   long_timeout));
  CHECK(a.metric("store_rollbacks_total") > 0);
  CHECK(a.keys->enter("key", long_timeout));
  a.keys.reset();
  CHECK(wrong_calls == 0);
}

TEST_CASE("the destructor doesn't wait for a store that ignores its timeout") {
  world here;
  std::promise<void> unblock;
  std::atomic<int> begun = 0, returned = 0;
  const auto store = std::make_shared<flawed_store>();
  store->before = [&, blocker = unblock.get_future().share()](auto&&...) {
    ++begun;
    blocker.wait_for(long_timeout);
    ++returned;
  };
  here.store_of_next = store;
  test_member a(here, "a", {}, {.lease = 100ms});
  REQUIRE(eventually([&] { return begun > 0; }));
  a.keys.reset();
  CHECK(returned == 0);
  unblock.set_value();
  CHECK(eventually([&] { return returned == 1 && store.use_count() == 2; }));
  CHECK(begun == 1);
}

// Later versions must open this directory, so the recording is never changed.
TEST_CASE("a recorded directory of the file store is read, and a write keeps its format") {
  const lifering_test::scratch_directory root;
  const std::string group = "test-ownership-9d4fa54b";
  const std::string session =
      "s1a2e53f53ec-033dc6da1d1d7d7e 12885447026321073812 format=1 member=a "
      "process=934ace544c0c900b lease_ms=4000 beat=6 age_ms=4279 shard_bits=14 weight=1000\n";
  std::filesystem::create_directory(root / group);
  std::ofstream(root / (group + "/current.9.2139871716254426692")) << "";
  std::ofstream(root / (group + "/records.9.2139871716254426692")) << session << "head 7 old\n";

  const auto store = lifering::file_lease_store(root.path);
  const auto records = store->list(group, std::chrono::minutes(1)).or_throw();
  REQUIRE(records.size() == 2);
  CHECK(records[0].key == "s1a2e53f53ec-033dc6da1d1d7d7e");
  CHECK(records[0].version == "12885447026321073812");
  CHECK(session.ends_with("812 " + records[0].value + '\n'));

  const std::string version =
      store->write(group, {"head", "7", "new value"}, std::chrono::minutes(1)).or_throw().value();
  std::set<std::string> names;
  for (const auto& each : std::filesystem::directory_iterator(root / group))
    names.insert(each.path().filename());
  REQUIRE(names.size() == 2);
  CHECK(names.begin()->starts_with("current.10."));
  CHECK(*names.rbegin() == "records" + names.begin()->substr(7));
  CHECK(lifering_test::content_of(root / (group + '/' + *names.rbegin())) ==
        session + "head " + version + " new value\n");
}

}  // namespace
}  // namespace lifering_test::holders::stores

// lifering::tenants on its real threads, with members, transport and stores in memory.
#include <algorithm>
#include <asio/io_context.hpp>
#include <asio/use_future.hpp>
#include <atomic>
#include <ctime>
#include <filesystem>
#include <fstream>
#include <future>
#include <latch>
#include <lifering/asio.hpp>
#include <lifering/cluster/keyring.hpp>
#include <lifering/cluster/monitor.hpp>
#include <lifering/detail/extension.hpp>
#include <lifering/ring/hash.hpp>
#include <lifering/tenants/testing.hpp>
#include <lifering/testing.hpp>
#include <list>
#include <set>
#include <thread>

#include "notebook.hpp"
#include "support/catch.hpp"
#include "support/log_recorder.hpp"
#if defined(LIFERING_SQLITE)
#include <lifering/tenants/sqlite.hpp>

#include "support/scratch.hpp"
#endif

namespace lifering_test {
namespace {

using namespace lifering;
using namespace std::chrono_literals;
using testing::eventually;

const request_options long_timeout{.timeout = 120s};

/// A store in memory that passes each save to `on_save` first, which may change, delay or fail it.
struct hooked_store final : state_store {
  result<state_group> open_group(const std::string& group, const state_group& if_new,
                                 std::chrono::milliseconds timeout) override {
    return memory.open_group(group, if_new, timeout);
  }
  result<std::vector<state_record>> load(const std::string& group,
                                         std::span<const state_query> queries,
                                         std::chrono::milliseconds timeout) override {
    return memory.load(group, queries, timeout);
  }
  result<bool> remove_expired(std::chrono::milliseconds timeout) override {
    return memory.remove_expired(timeout);
  }
  result<std::vector<bool>> save(const std::string& group, std::span<const state_write> writes,
                                 std::chrono::milliseconds timeout) override {
    std::vector changed(writes.begin(), writes.end());
    if (on_save) on_save(changed);
    return memory.save(group, changed, timeout);
  }
  testing::memory_state_store memory;
  std::function<void(std::vector<state_write>&)> on_save;
};

struct group {
  struct test_member {
    explicit test_member(const options& given) : member(given) {}
    cluster member;
    std::optional<tenants> notebooks;
  };

  test_member& add(const std::string& name, tenants_options given = {},
                   std::shared_ptr<keyring> keys = nullptr) {
    options settings = network.options(name);
    settings.log = [this](log_level level, std::string_view line) {
      log.sink()(level, std::string(to_string(level)).append(" ").append(line));
    };
    settings.level = log_level::warning;
    settings.keys = std::move(keys);
    settings.placement.segment_bits = 4;
    test_member& made = members.emplace_back(settings);
    made.member.start();
    given.lease = lease;
    made.notebooks.emplace(made.member, leases, own_states ? own_states : states, make, given);
    return made;
  }

  /// Drains the member, so that it forwards every request.
  static tenants& drained(test_member& each) {
    each.member.drain();
    REQUIRE(eventually([&] {
      // A new member also has no shards while it is still about to take some.
      const ownership_status state = each.notebooks->status().ownership;
      return state.balanced && state.shards == 0;
    }));
    return *each.notebooks;
  }

  tenant_factory make = make_tenant<notebook>;
  std::chrono::milliseconds lease = 500ms;
  log_recorder log;
  testing::network network;
  std::shared_ptr<lease_store> leases = std::make_shared<testing::memory_lease_store>();
  std::shared_ptr<hooked_store> states = std::make_shared<hooked_store>();
  std::shared_ptr<state_store> own_states;  ///< If set, new members get it instead of `states`.
  std::list<test_member> members;
};

bool has_warning(const cluster& member) {
  return extension(member).condition().has_warning;
}

bool is_degraded(const cluster& member) {
  const auto reports = extension(member).component_reports();
  return reports.contains("tenants store") && reports.at("tenants store").degraded;
}

TEST_CASE("any member serves blocking and asynchronous requests, and changes survive a handoff") {
  std::atomic<int> counted = 0;
  group all;
  all.lease = 3s;  // If "a" stalls for longer, "b" revokes its lease, which fails the leave.
  auto& a = all.add("a", {.on_request = [&](const std::string&) { ++counted; }});
  CHECK(a.notebooks->change("acme", "1", long_timeout).or_throw() == "1");
  CHECK(counted >= 1);
  tenants& b = *all.add("b").notebooks;
  const request_options keyed{"k", 120s};
  CHECK(async_change(b, "acme", "2", keyed, asio::use_future).get().or_throw() == "2");
  CHECK(a.notebooks->change("acme", "2", keyed).or_throw() == "2");
  CHECK(b.change("acme", "3", keyed).error() == errc::idempotency_key_reused);
  CHECK(b.change("acme", "throw", long_timeout).error() == errc::internal_error);
  REQUIRE(a.member.leave(120s));
  CHECK(async_read(b, "acme", "", long_timeout, asio::use_future).get().or_throw() == "12");
  CHECK(async_erase(b, "acme", long_timeout, asio::use_future).get());
  CHECK(b.read("acme", "", long_timeout).or_throw() == "");

  // The read of an idle tenant stays on its thread.
  CHECK(eventually([&] {
    const auto thread = std::make_shared<std::promise<std::thread::id>>();
    b.read("acme", "", [thread](const auto&) { thread->set_value(std::this_thread::get_id()); });
    return thread->get_future().get() == std::this_thread::get_id();
  }));
}

TEST_CASE("invalid options and requests get an error that identifies the value") {
  group all;
  tenants& notebooks = *all.add("a").notebooks;
  CHECK(notebooks.read("", "").error() == errc::empty_key);
  CHECK(notebooks.erase(std::string(1025, 'k')).error() == errc::message_too_large);
  CHECK(notebooks.change("k", std::string(65537, 'x')).message() ==
        "the request is too large: 65537 bytes; the limit is 65536");
  CHECK(notebooks.change("k", "x", {std::string(256, 'k')}).error() == errc::message_too_large);
  CHECK(tenants_options{.bind = "x"}.validate().value().text.starts_with("bind is \"x\""));
  CHECK(tenants_options{.error_categories = {nullptr}}.validate());
  CHECK(tenants_options{.error_categories = {&error_category()}}.validate());
  CHECK(tenants_options{.advertise = "0.0.0.0:1"}.validate());
  CHECK(notebooks.change(std::string(1024, 'k'), std::string(65536, 'x'),
                         {std::string(255, 'k'), 120s}));
  const tenants_options good{.name = "other"};
  cluster& member = all.members.front().member;
  CHECK_THROWS(tenants(member, all.leases, nullptr, make_tenant<notebook>, good));
  CHECK_THROWS(tenants(member, all.leases, all.states, nullptr, good));
  CHECK_THROWS_WITH(all.add("b", {.max_state_size = 1}),
                    "max_state_size is 1, but must be between 1024 and 268435456");
}

TEST_CASE("every function accepts an expired or an unlimited timeout") {
  group all;
  all.add("a");
  tenants& notebooks = group::drained(all.add("b"));
  const request_options unlimited{.timeout = std::chrono::milliseconds::max()};
  CHECK(notebooks.erase("k", unlimited));
  CHECK(notebooks.change("k", "x", unlimited));
  for (tenants* each : {&notebooks, &*all.members.front().notebooks}) {
    for (const auto timeout : {0ms, -1ms, std::chrono::milliseconds::min()}) {
      CHECK(each->change("k", "y", {.timeout = timeout}).error() == errc::timed_out);
      CHECK(each->read("k", "", {.timeout = timeout}).error() == errc::timed_out);
      CHECK(each->erase("k", {.timeout = timeout}).error() == errc::timed_out);
    }
    CHECK(each->read("k", "", unlimited).or_throw() == "x");
  }
}

TEST_CASE("a rejection reaches any member with the tenant's own code and message") {
  struct picky final : tenant {
    explicit picky(std::string_view) {}
    result<std::string> change(std::string_view request) override { return read(request); }
    result<std::string> read(std::string_view) const override {
      return reject(std::future_errc::no_state, "not for you");
    }
    std::string encode() const override { return ""; }
  };
  group all;
  all.make = make_tenant<picky>;
  const tenants_options given{.error_categories = {&std::future_category()}};
  tenants& holder = *all.add("a", given).notebooks;
  tenants& other = group::drained(all.add("b", given));
  for (const auto& got :
       {other.change("k", "", long_timeout), other.read("k", "", long_timeout),
        holder.change("k", "", long_timeout), holder.read("k", "", long_timeout)}) {
    CHECK(got.error() == std::future_errc::no_state);
    CHECK(got.message() == "not for you");
  }
  CHECK(holder.status().error_message == "");
}

TEST_CASE("a callback that blocks doesn't delay the requests for tenants that are not in memory") {
  std::latch gate(1);
  std::atomic<bool> is_blocked = false;
  group all;
  auto& a = all.add("a");
  const auto block = [&, own = std::this_thread::get_id()](const auto&) {
    if (std::this_thread::get_id() == own) return;  // The result was available immediately.
    is_blocked = true;
    gate.wait();
  };
  REQUIRE(eventually([&] {
    a.notebooks->change("first", "2", long_timeout, block);
    return is_blocked.load();
  }));
  // A request that waited for that thread would succeed only at its next attempt, after a second.
  CHECK(eventually([&, key = 0]() mutable {
    bool are_served = true;
    for (int count = 0; count < 20; ++count)
      are_served =
          are_served && a.notebooks->change(std::to_string(++key), "1", {.timeout = 900ms});
    return are_served;
  }));
  gate.count_down();
}

TEST_CASE("validate() enforces the documented range of each option") {
  const auto has_range = [](auto option, auto least, auto most) {
    const auto is_valid = [&](auto value) {
      tenants_options given;
      given.*option = value;
      return !given.validate();
    };
    return is_valid(least) && is_valid(most) && !is_valid(--least) && !is_valid(++most);
  };
  using given = tenants_options;
  for (const auto size : {&given::max_request_size, &given::max_state_size, &given::max_queue_size})
    CHECK(has_range(size, 1U << 10, 256U << 20));
  CHECK(has_range(&given::lease, 100ms, 60'000ms));
  CHECK(has_range(&given::idle_timeout, 2000ms, 31'556'952'000ms));
  CHECK(has_range(&given::idempotency_time, 1000ms, 2'592'000'000ms));
  CHECK(has_range(&given::store_timeout, 10ms, 60'000ms));
  CHECK(has_range(&given::max_threads, 1U, 10'000U));
  CHECK(has_range(&given::store_threads, 1U, 256U));
}

/// Whether a short read eventually times out for this reason.
bool eventually_fails(tenants& notebooks, const std::string& reason, const char* key = "acme") {
  return eventually(
      [&] { return notebooks.read(key, "", {.timeout = 100ms}).message().ends_with(reason); });
}

TEST_CASE("each fault of the state store is counted, logged and reported while it lasts") {
  std::atomic<bool> rejects = true;
  group all;
  all.states->on_save = [&](std::vector<state_write>& writes) {
    if (rejects.exchange(false)) writes[0].old_version = 99;
  };
  auto& a = all.add("a");
  tenants& notebooks = *a.notebooks;
  const auto is_logged = [&](const char* line) {
    return eventually([&] { return all.log.contains(line); });
  };
  CHECK(notebooks.change("first", "1", long_timeout));
  CHECK(is_logged(
      "warning tenants: state store request failed for tenant \"first\": write conflict"));
  CHECK(notebooks.status().error_message == "");

  all.states->memory.stop();
  auto waiting = async_read(notebooks, "acme", "", long_timeout, asio::use_future);
  CHECK(is_logged("warning tenants: state store request failed for tenant \"acme\""));
  CHECK(eventually([&] { return is_degraded(a.member); }));
  all.states->memory.start();
  CHECK(waiting.get());
  CHECK(notebooks.change("acme", "1", long_timeout));
  CHECK(eventually([&] { return !is_degraded(a.member); }));

  const state_write junk{"junk", 0, 1, "v2"};
  CHECK(all.states->memory.save("tenants", {&junk, 1}, 1s));
  CHECK(notebooks.read("junk", "", long_timeout).error() == errc::undecodable_state);
  CHECK(
      notebooks.status().error_message.starts_with("failed to decode the stored state of tenant"));
  CHECK(is_logged("warning tenants: failed to decode the stored state of tenant"));
  CHECK(eventually([&] {
    return extension(a.member).component_reports()["tenants store"].summary.ends_with(
        "unknown version");
  }));
  CHECK_FALSE(is_degraded(a.member));  // So a rollout can bring the version that reads it.
  all.states->memory.stop();
  CHECK(eventually_fails(notebooks, "the in-memory state store is stopped", "unloaded"));
  CHECK(eventually([&] {
    const tenants_status is = notebooks.status();
    std::map<std::string, std::uint64_t> metrics;
    for (const metric& each : extension(a.member).component_metrics()) {
      if (each.name.starts_with("tenants_") && each.labels.size() == 1)
        metrics[each.name.substr(8)] = static_cast<std::uint64_t>(each.value);
    }
    return is.saves == 2 && is.conflicts == 1 && is.store_errors > 0 && is.undecodable > 0 &&
           is.timeouts > 0 &&
           metrics == decltype(metrics){{"saves", 2},
                                        {"conflicts", 1},
                                        {"store_errors", is.store_errors},
                                        {"undecodable", is.undecodable},
                                        {"rollbacks", 0},
                                        {"queued_requests", 0},
                                        {"bad_messages", 0}};
  }));
  a.notebooks.reset();
  CHECK(extension(a.member).component_metrics().empty());
  CHECK(extension(a.member).component_reports().empty());
}

TEST_CASE(
    "one flooded tenant causes a warning with its name, and several make a member unhealthy") {
  std::latch gate(1);
  group all;
  all.lease = 3s;  // If "a" stalls for longer, "b" revokes its lease, which ends the blockage.
  all.make = [&](const std::string& key, std::string_view stored) {
    gate.wait();
    return make_tenant<notebook>(key, stored);
  };
  tenants& a = *all.add("a", {.max_queue_size = 1024}).notebooks;
  auto& b = all.add("b");
  group::drained(b);
  const auto flood = [&](const char* key) {
    b.notebooks->change(key, "1", long_timeout, [](const auto&) {});
    return b.notebooks->status().busy;
  };
  CHECK(eventually([&] { return flood("acme") > 0 && has_warning(b.member); }));
  CHECK_FALSE(is_degraded(b.member));
  CHECK_THAT(b.notebooks->status().error_message,
             Catch::Matchers::ContainsSubstring("mostly for tenant \"acme\"; request for tenant"));
  CHECK(a.status().queued_requests >= 2);
  CHECK(
      eventually([&] { return flood("acme") > 0 && flood("other") > 0 && is_degraded(b.member); }));
  gate.count_down();
  CHECK(eventually([&] { return a.status().queued_requests == 0; }));
}

TEST_CASE("functions that block get more threads than there are CPUs") {
  const unsigned count = std::thread::hardware_concurrency() + 20;
  std::atomic<unsigned> blocked = 0;
  std::latch gate(1);
  group all;
  all.make = [&](const std::string& key, std::string_view stored) {
    ++blocked;
    gate.wait();
    return make_tenant<notebook>(key, stored);
  };
  tenants& notebooks = *all.add("a", {.max_threads = count}).notebooks;
  for (unsigned key = 0; key < count; ++key)
    notebooks.read(std::to_string(key), "", long_timeout, [](const auto&) {});
  CHECK(eventually([&] { return blocked == count; }));
  gate.count_down();
}

TEST_CASE("functions that compute get hardly more threads than there are CPUs") {
  const unsigned cpus = std::thread::hardware_concurrency();
  std::atomic<unsigned> running = 0, finished = 0;
  std::atomic<bool> has_too_many_threads = false;
  group all;
  all.make = [&](const std::string& key, std::string_view stored) {
    if (++running > cpus + 8) has_too_many_threads = true;
    for (const auto end = std::chrono::steady_clock::now() + 30ms;
         std::chrono::steady_clock::now() < end;) {
    }
    --running;
    return make_tenant<notebook>(key, stored);
  };
  tenants& notebooks = *all.add("a").notebooks;
  CHECK(notebooks.read("first", "", long_timeout));
  for (unsigned key = 0; key < cpus + 20; ++key)
    notebooks.read(std::to_string(key), "", long_timeout, [&](const auto&) { ++finished; });
  CHECK(eventually([&] { return finished == cpus + 20; }));
  CHECK_FALSE(has_too_many_threads);
}

TEST_CASE("a function that blocks doesn't delay other tenants, not even during the shutdown") {
  static std::atomic<bool> is_blocked, is_destroyed, has_seen_destruction;
  struct waiter final : tenant {
    explicit waiter(std::string_view) {}
    ~waiter() override { is_destroyed = true; }
    result<std::string> change(std::string_view) override {
      is_blocked = true;
      has_seen_destruction = eventually([] { return is_destroyed.load(); });
      return "";
    }
    result<std::string> read(std::string_view) const override { return ""; }
    std::string encode() const override { return "x"; }
  };
  group all;
  all.make = make_tenant<waiter>;
  auto& a = all.add("a");
  a.notebooks->change("blocked", "", long_timeout, [](const auto&) {});
  REQUIRE(eventually([] { return is_blocked.load(); }));
  CHECK(a.notebooks->read("other", "", long_timeout));
  a.notebooks.reset();
  CHECK(has_seen_destruction.load());
}

TEST_CASE("a request that waits behind a blocked function gets a worker promptly") {
  static std::atomic<bool> is_blocked;
  static std::latch gate(1);
  struct blocker final : tenant {
    explicit blocker(std::string_view) {}
    result<std::string> change(std::string_view request) override {
      if (request != "block") return "";
      is_blocked = true;
      gate.wait();
      return "";
    }
    result<std::string> read(std::string_view) const override { return ""; }
    std::string encode() const override { return "x"; }
  };
  group all;
  all.make = make_tenant<blocker>;
  tenants& notebooks = *all.add("a").notebooks;
  notebooks.change("blocked", "block", long_timeout, [](const auto&) {});
  REQUIRE(eventually([] { return is_blocked.load(); }));
  // The timer thread starts a further worker for each of these changes. If it woke only for its
  // housekeeping, four times a second, they would take five seconds.
  CHECK(eventually([&] {
    const auto began = std::chrono::steady_clock::now();
    for (int count = 0; count < 20; ++count) {
      std::this_thread::sleep_for(5ms);  // Let the previous worker exit.
      CHECK(notebooks.change("other", "", long_timeout));
    }
    return std::chrono::steady_clock::now() - began < 2s;
  }));
  gate.count_down();
}

TEST_CASE("a call from a tenant's function fails immediately") {
  static tenants* target = nullptr;
  static std::atomic<int> rejected, accepted;
  struct intruder final : tenant {
    static std::string intrude() {
      ++(target->read("other", "").error() == errc::would_deadlock ? rejected : accepted);
      return "x";
    }
    explicit intruder(std::string_view) { intrude(); }
    result<std::string> change(std::string_view) override { return intrude(); }
    result<std::string> read(std::string_view request) const override {
      return request == "throw" ? target->read("other", "").or_throw() : intrude();
    }
    std::string encode() const override { return intrude(); }
  };
  rejected = accepted = 0;
  group all;
  all.make = make_tenant<intruder>;
  target = &*all.add("a").notebooks;
  CHECK(target->change("acme", "", long_timeout));
  // A callback doesn't count as a tenant's method, even on a thread that has just run one.
  std::promise<bool> nested;
  target->read("acme", "", long_timeout, [&](const auto&) {
    target->read("acme", "", long_timeout, [&](const auto& got) { nested.set_value(bool(got)); });
  });
  CHECK(nested.get_future().get());
  CHECK(rejected >= 5);
  CHECK(accepted == 0);

  const auto outer = target->read("acme", "throw", long_timeout);
  CHECK(outer.error() == errc::internal_error);
  CHECK_THAT(outer.message(), Catch::Matchers::ContainsSubstring("from inside a tenant's method"));
}

TEST_CASE("the timer thread wakes immediately for a short timeout, and otherwise sleeps") {
  group all;
  all.states->memory.stop();
  tenants& notebooks = *all.add("a").notebooks;
  CHECK(eventually([&] {
    const auto began = std::chrono::steady_clock::now();
    for (int count = 0; count < 10; ++count)
      CHECK(notebooks.read("acme", "", {.timeout = 2ms}).error() == errc::timed_out);
    return std::chrono::steady_clock::now() - began < 1s;
  }));
  CHECK(eventually([] {
    const std::clock_t before = std::clock();
    std::this_thread::sleep_for(300ms);
    return std::clock() - before < CLOCKS_PER_SEC / 50;
  }));
}

TEST_CASE("after the last member has left, its requests fail with errc::stopped") {
  group all;
  auto& a = all.add("a", {.on_request = [](const std::string&) { throw 7; }});
  CHECK(a.notebooks->change("acme", "1", long_timeout));
  static_cast<void>(a.member.leave(120s));
  CHECK(a.notebooks->change("acme", "2", long_timeout).error() == errc::stopped);
}

TEST_CASE(
    "pending requests are limited, and end when they are canceled or the object is destroyed") {
  std::array<std::promise<std::error_code>, 3> endings;
  group all;
  all.states->memory.stop();
  auto& a = all.add("a", {.max_queue_size = 3 * 1025});
  std::vector<pending_call> calls;
  for (auto& each : endings)
    calls.push_back(a.notebooks->change("k", "x", long_timeout,
                                        [&](auto got) { each.set_value(got.error()); }));
  CHECK(a.notebooks->change("k", "x").error() == errc::busy);
  calls[0].cancel();
  CHECK(endings[0].get_future().get() == errc::canceled);
  CHECK(eventually([&] {
    return a.notebooks->change("k", "x", {.timeout = 200ms}).message().ends_with("is stopped");
  }));
  CHECK(eventually([&] { return is_degraded(a.member); }));
  a.notebooks.reset();
  CHECK(endings[2].get_future().get() == errc::stopped);
}

TEST_CASE("max_memory and max_threads are enforced, and an unloaded tenant is reloaded on demand") {
  std::atomic<int> running = 0;
  std::atomic<bool> has_too_many_threads = false;
  std::atomic<std::size_t> completed = 0;
  group all;
  all.make = [&](const std::string& key, std::string_view stored) {
    if (++running > 3) has_too_many_threads = true;
    std::this_thread::sleep_for(1ms);
    --running;
    return make_tenant<notebook>(key, stored);
  };
  tenants& notebooks = *all.add("a", {.max_memory = 100'000, .max_threads = 3}).notebooks;
  for (int key = 0; key < 200; ++key) {
    notebooks.change(std::to_string(key), std::string(4000, 'x'), long_timeout,
                     [&](const auto& got) { completed += got ? 1 : 0; });
  }
  CHECK(eventually(
      [&] { return completed == 200 && notebooks.status().ownership.active_keys <= 10; }));
  CHECK_FALSE(has_too_many_threads);
  for (int key = 0; key < 20; ++key)
    CHECK(notebooks.read(std::to_string(key), "", long_timeout).or_throw().size() == 4000);
}

TEST_CASE("readers of tenants that are not in memory start no more than max_threads threads") {
  const auto pool_threads = [] {
    int count = 0;
    for (const auto& task : std::filesystem::directory_iterator("/proc/self/task")) {
      std::string name;
      std::ifstream(task.path() / "comm") >> name;
      count += name == "lifering-keys" || name == "lifering-change";
    }
    return count;
  };
  std::atomic<int> served = 0;
  group all;
  tenants& notebooks = *all.add("a", {.max_memory = 1024, .max_threads = 2}).notebooks;
  CHECK(notebooks.read("first", "", long_timeout));
  std::vector<std::jthread> readers;
  for (int reader = 0; reader < 64; ++reader) {
    readers.emplace_back([&, reader] {
      for (int key = 0; key < 20; ++key)
        served += notebooks.read(std::to_string(reader * 100 + key), "", long_timeout) ? 1 : 0;
    });
  }
  readers.clear();
  CHECK(served == 64 * 20);
  CHECK(pool_threads() <= 2 + 1);  // Idle threads remain for 10 s. Ownership has one.
}

TEST_CASE("a tenant that hangs is reported, and blocks neither a rollout nor the exit", "[long]") {
  const auto gate = std::make_shared<std::latch>(1);
  {
    group all;
    all.make = [gate](const std::string& key, std::string_view stored) {
      if (key == "hung") gate->wait();
      return make_tenant<notebook>(key, stored);
    };
    auto& a = all.add("a");
    a.notebooks->read("hung", "", long_timeout, [](const auto&) {});
    CHECK(eventually(
        [&] { return all.log.contains("a method of tenant \"hung\" has not returned"); }));
    CHECK(eventually([&] { return has_warning(a.member); }));
    CHECK_FALSE(is_degraded(a.member));
    CHECK(a.notebooks->change("acme", "1", long_timeout));
    CHECK(a.member.leave(4s).error() != errc::keys_lost);
  }
  // If the function returns after all, its thread frees what it has kept alive.
  gate->count_down();
  CHECK(eventually([&] { return gate.use_count() == 1; }));
}

TEST_CASE(
    "if the store fails to save one tenant, the other tenants in the same batch are still saved") {
  std::latch gate(1);
  std::atomic<std::size_t> completed = 0, failed = 0;
  group all;
  all.states->on_save = [&](const std::vector<state_write>& writes) {
    gate.wait();
    for (const state_write& each : writes) {
      if (each.key == "t5") throw std::runtime_error("a constraint");
    }
  };
  tenants& notebooks = *all.add("a", {.store_threads = 1, .store_timeout = 60s}).notebooks;
  for (const char* key : {"t0", "t1", "t2", "t3", "t4", "t5", "t6", "t7"})
    CHECK(notebooks.read(key, "", long_timeout));
  for (const char* key : {"t0", "t1", "t2", "t3", "t4", "t5", "t6", "t7"})
    notebooks.change(key, "x", long_timeout,
                     [&](const auto& got) { ++(got ? completed : failed); });
  std::this_thread::sleep_for(200ms);  // If that is too short, the case only tests less.
  gate.count_down();
  CHECK(eventually([&] { return completed == 7; }));
  CHECK(failed == 0);
  CHECK(notebooks.read("t6", "", long_timeout).or_throw() == "x");
}

TEST_CASE(
    "a rollback of the store is detected without a request, and only the rolled-back changes are "
    "lost") {
  group all;
  auto& a = all.add("a");
  CHECK(a.notebooks->change("acme", "1", long_timeout));
  const auto backup = all.states->memory.backup();
  CHECK(a.notebooks->change("acme", "2", long_timeout));
  CHECK(a.notebooks->change("new", "2", long_timeout));
  all.states->memory.restore(backup);
  CHECK(eventually([&] { return is_degraded(a.member); }));
  CHECK(a.notebooks->read("acme", "", long_timeout).or_throw() == "1");
  CHECK(a.notebooks->change("new", "3", long_timeout).or_throw() == "1");
  CHECK(a.notebooks->status().rollbacks == 1);
  CHECK(eventually(
      [&] { return all.log.contains("error tenants: the state store lost acknowledged"); }));
}

TEST_CASE(
    "a member that has served only reads reloads its tenants after a restore or when `edition` "
    "changes") {
  group all;
  const auto edit = [&](const std::string& key, std::int64_t version, const std::string& state,
                        int editions) {
    auto contents = all.states->memory.backup();
    contents.tenants[{"tenants", key}] = {version, state};
    for (auto& [name, each] : contents.groups)
      each.edition += editions;
    all.states->memory.restore(contents);
  };
  edit("acme", 20, "new", 0);
  edit("other", 10, "broken", 0);
  tenants& notebooks = *all.add("a").notebooks;
  const auto eventually_reads = [&](const char* key, const char* state) {
    return eventually([&] {
      const auto got = notebooks.read(key, "", long_timeout);
      return got && *got == state;
    });
  };
  CHECK(eventually_reads("acme", "new"));
  CHECK(eventually_reads("other", "broken"));
  edit("other", 11, "repaired", 1);
  CHECK(eventually_reads("other", "repaired"));
  CHECK(eventually_reads("acme", "new"));
  CHECK(notebooks.status().rollbacks == 0);
  edit("acme", 15, "old", 0);
  CHECK(eventually_reads("acme", "old"));
  CHECK(eventually([&] { return notebooks.status().rollbacks == 1; }));
}

TEST_CASE("expired data is removed without a request, and an erased tenant can be created again") {
  group all;
  tenants& notebooks = *all.add("a").notebooks;
  CHECK(notebooks.change("kept", "1", {"k", 120s}));
  CHECK(notebooks.change("rejected", "reject", long_timeout).error() ==
        std::errc::invalid_argument);
  CHECK(notebooks.change("erased", "1", long_timeout));
  CHECK(notebooks.erase("erased", long_timeout));
  all.states->memory.advance_clock(23h);
  CHECK(eventually([&] { return all.states->memory.backup().tenants.size() == 1; }));
  CHECK(notebooks.read("unloaded", "",
                       long_timeout));  // Unlike a removal, a load shows the store's time.
  CHECK(notebooks.change("kept", "1", {"k", 120s}).or_throw() == "1");
  CHECK(notebooks.change("erased", "2", long_timeout).or_throw() == "1");
  all.states->memory.advance_clock(1h);
  CHECK(eventually([&] {
    return all.states->memory.backup().tenants.at({"tenants", "kept"}).responses.empty();
  }));
  CHECK(notebooks.status().rollbacks == 0);
}

TEST_CASE("a member with the wrong state store accepts no tenants until the store is corrected") {
  group all;
  auto& a = all.add("a");
  CHECK(a.notebooks->change("acme", "1", long_timeout));
  const state_group right = all.states->memory.backup().groups.at("tenants");
  const auto wrong = std::make_shared<testing::memory_state_store>();
  const bool is_of_other_cluster = GENERATE(true, false);
  if (is_of_other_cluster) CHECK(wrong->open_group("tenants", {"other", right.id}, 1s));
  all.own_states = wrong;
  auto& b = all.add("b");
  CHECK(b.notebooks->read("acme", "", long_timeout).or_throw() == "1");
  CHECK(eventually(
      [&] { return all.log.contains("error tenants: this member is not accepting tenants"); }));
  CHECK_FALSE(extension(b.member).component_reports().at("tenants store").available);
  static_cast<void>(a.member.leave(1s));
  if (!is_of_other_cluster) {
    // After a wipe of the lease store, it restores the group's id instead of registering its own.
    const std::string name =
        "tenants-" + std::to_string(crc32(monitor(b.member).settings().cluster + " tenants"));
    const auto registered = [&] { return all.leases->list(name, 1s).or_throw(); };
    CHECK(all.leases->erase(name, "state-store", registered().at(0).version, 1s).or_throw());
    REQUIRE(eventually([&] { return !registered().empty(); }));
    CHECK(registered().at(0).value == std::to_string(right.id));
  }
  CHECK(eventually_fails(
      *b.notebooks, is_of_other_cluster ? "the cluster column in the store's groups table"
                                        : "the id column in its groups table to the expected id"));
  CHECK(b.notebooks->status().ownership.shards == 0);
  CHECK(wrong->backup().tenants.empty());

  wrong->restore(all.states->memory.backup());
  CHECK(b.notebooks->change("acme", "2", long_timeout).or_throw() == "2");
}

TEST_CASE(
    "after a lease store wipe, a new member with the wrong state store learns the right id from a "
    "peer") {
  group all;
  const auto leases = std::make_shared<testing::memory_lease_store>();
  const auto leases_of_a = leases->connect();
  all.leases = leases_of_a;
  auto& a = all.add("a");
  CHECK(a.notebooks->change("acme", "1", long_timeout));
  leases_of_a->stop();  // So only the new member can register an id.
  leases->wipe();

  const auto leases_of_b = leases->connect();
  leases_of_b->stop();  // Until it has joined, because a join can time out on a busy machine.
  all.leases = leases_of_b;
  all.own_states = std::make_shared<testing::memory_state_store>();
  auto& b = all.add("b");
  REQUIRE(eventually([&] {
    return std::ranges::any_of(b.member.members(), [](const member& each) {
      return each.services.contains("lifering.store.tenants");
    });
  }));
  leases_of_b->start();
  REQUIRE(eventually_fails(*b.notebooks, "the id column in its groups table to the expected id"));
  leases_of_a->start();
  CHECK(b.notebooks->read("acme", "", long_timeout).or_throw() == "1");
  a.notebooks.reset();
  CHECK_FALSE(a.member.self().services.contains("lifering.store.tenants"));
}

TEST_CASE("three `tenants` objects and one application service fit into a member's service list") {
  group all;
  auto& a = all.add("a");
  a.member.update({.services = {{"http", "[2001:db8:85a3:8d3:1319:8a2e:370:7348]:8080"}}});
  std::list<tenants> more;
  for (const char* name : {"accounts", "sessions"}) {
    tenants& added = more.emplace_back(a.member, all.leases, all.states, all.make,
                                       tenants_options{.bind = "10.0.0.1:0", .name = name});
    CHECK(added.change("acme", "1", long_timeout));
  }
  CHECK(a.notebooks->change("acme", "1", long_timeout));
  for (const std::string name : {"tenants", "accounts", "sessions"})
    CHECK(eventually([&] { return a.member.self().services.contains("lifering.store." + name); }));
}

TEST_CASE(
    "if a member's service list is full, the tenants component adds its entries once there is room",
    "[long]") {
  group all;
  const auto leases = std::make_shared<testing::memory_lease_store>();
  all.leases = leases;
  leases->stop();  // The member can't learn the id yet.
  auto& a = all.add("a");
  service_map padding;
  try {
    for (;;) {
      const std::string name = "padding-" + std::to_string(padding.size());
      a.member.update({.services = {{name, "x"}}});
      padding[name] = "";
    }
  } catch (const std::system_error& full) {
    REQUIRE(full.code() == errc::service_too_long);
  }
  leases->start();
  REQUIRE(eventually([&] { return all.log.contains("failed to advertise the state store's id"); }));
  a.member.update({.services = padding});
  CHECK(eventually([&] {
    const service_map services = a.member.self().services;
    return services.contains("lifering.store.tenants") && services.contains("tenants");
  }));
}

TEST_CASE("a member hands off its tenants if it is the only one that can't reach the state store",
          "[long]") {
  struct own_connection final : state_store {
    explicit own_connection(state_store& to) : shared(to) {}
    state_store& store() { return is_disconnected ? throw std::runtime_error("no route") : shared; }
    result<state_group> open_group(const std::string& group, const state_group& if_new,
                                   std::chrono::milliseconds timeout) override {
      return store().open_group(group, if_new, timeout);
    }
    result<std::vector<state_record>> load(const std::string& group,
                                           std::span<const state_query> queries,
                                           std::chrono::milliseconds timeout) override {
      return store().load(group, queries, timeout);
    }
    result<std::vector<bool>> save(const std::string& group, std::span<const state_write> writes,
                                   std::chrono::milliseconds timeout) override {
      return store().save(group, writes, timeout);
    }
    result<bool> remove_expired(std::chrono::milliseconds timeout) override {
      return store().remove_expired(timeout);
    }
    state_store& shared;
    std::atomic<bool> is_disconnected = false;
  };
  group all;
  all.add("a");
  const auto connection = std::make_shared<own_connection>(*all.states);
  all.own_states = connection;
  tenants& b = *all.add("b").notebooks;
  CHECK(eventually([&] { return b.status().ownership.shards > 0; }));
  connection->is_disconnected = true;
  CHECK(eventually([&] {  // A stall that exceeds the lease also leaves it without shards.
    const tenants_status is = b.status();
    return is.ownership.shards == 0 &&
           is.error_message.starts_with("handing off tenants to other members");
  }));
  for (int key = 0; key < 20; ++key)
    CHECK(b.change(std::to_string(key), "1", long_timeout));
  connection->is_disconnected = false;
  CHECK(eventually([&] { return b.status().ownership.shards > 0; }));
}

TEST_CASE("after a failed save, a member soon resumes saving several tenants per store call") {
  constexpr std::size_t count = 400;
  std::atomic<std::size_t> calls = 0, completed = 0;
  std::set<std::string, std::less<>> failed;
  group all;
  all.states->on_save = [&](const std::vector<state_write>& writes) {
    std::this_thread::sleep_for(5ms);
    const std::size_t before = failed.size();
    for (const state_write& each : writes)
      failed.emplace(each.key);
    if (failed.size() != before) throw std::runtime_error("a restart");
    ++calls;
  };
  tenants& notebooks = *all.add("a", {.store_threads = 1, .store_timeout = 60s}).notebooks;
  CHECK(notebooks.read("acme", "", long_timeout));
  // On a busy machine the requests may come back one by one, so it may need another round.
  CHECK(eventually([&, round = 0]() mutable {
    calls = completed = 0;
    for (std::size_t key = 0; key < count; ++key)
      notebooks.change(std::to_string(++round), "x", long_timeout,
                       [&](const auto&) { ++completed; });
    return eventually([&] { return completed == count; }) && calls < count / 4;
  }));
}

TEST_CASE("requests are served throughout a rotation of the encryption key") {
  const std::string old_key(64, '1'), new_key(64, '2');
  const std::array rings{std::make_shared<keyring>(), std::make_shared<keyring>()};
  for (const auto& each : rings)
    each->add(old_key);
  group all;
  tenants& a = *all.add("a", {}, rings[0]).notebooks;
  CHECK(a.read("acme", "", long_timeout));
  tenants& b = group::drained(all.add("b", {}, rings[1]));
  const std::function<void(keyring&)> steps[] = {[&](keyring& ring) { ring.add(new_key); },
                                                 [](keyring& ring) { ring.use(ring.ids()[1]); },
                                                 [](keyring& ring) { ring.remove(ring.ids()[1]); }};
  for (const auto& step : steps) {
    for (const auto& ring : rings) {
      step(*ring);
      CHECK(b.change("acme", "x", long_timeout));
    }
  }
  CHECK(b.read("acme", "", long_timeout).or_throw() == "xxxxxx");
}

TEST_CASE("the built-in stores pass the conformance test, and broken stores fail it") {
  const auto store = std::make_shared<hooked_store>();
  const auto faults = [&] { return testing::check_state_store([&] { return store; }).size(); };
  CHECK(faults() == 0);
  const std::function<void(std::vector<state_write>&)> mistakes[] = {
      [](auto& writes) { writes[0].state = writes[0].state.substr(0, 1 << 20); },
      [](auto& writes) { writes[0].responses = {}; },
      [](auto& writes) {
        if (std::exchange(writes[0].is_state_unchanged, false)) writes[0].state = "";
      },
      [](auto& writes) { writes[0].blanks_responses = false; },
      [](auto& writes) { writes[0].deadline = store_time::max(); },
      [](auto& writes) { writes[0].new_version &= 0xffff'ffff; },
      [](auto& writes) { std::reverse(writes.begin(), writes.end()); },
      [&](auto& writes) {
        for (const auto& [name, record] : store->memory.backup().tenants) {
          if (name.second == writes[0].key) writes[0].old_version = record.version;
        }
      }};
  for (const auto& each : mistakes) {
    store->memory.restore({});
    store->on_save = each;
    CHECK(faults() > 0);
  }
  store->on_save = nullptr;
  store->memory.stop();
  CHECK(faults() == 14);  // Every rule is tried.

#if defined(LIFERING_SQLITE)
  const scratch_directory directory;
  CHECK(testing::check_state_store([&] { return sqlite_state_store(directory / "db"); }) ==
        std::vector<std::string>{});
  const auto opened = sqlite_state_store(directory / "db");
  CHECK(opened->open_group("g", {}, 30s));
  CHECK(std::filesystem::exists(directory / "db-wal"));  // So loads don't wait for saves.
  const auto save_often = [&](const char* key) {         // Each save waits for the other's lock.
    const auto own = sqlite_state_store(directory / "db");
    for (std::int64_t version = 0; version < 20; ++version) {
      const state_write write{key, version, version + 1, "bytes"};
      own->save("g", {&write, 1}, 120s).or_throw();
    }
  };
  auto other = std::async(std::launch::async, save_often, "a");
  save_often("b");
  other.get();
  // The WAL shrinks again after a large transaction.
  const std::string large(48 << 20, 'x');
  for (const state_write& write :
       {state_write{"large", 0, 1, large}, state_write{"small", 0, 1, "s"}})
    CHECK(opened->save("g", {&write, 1}, 120s));
  CHECK(std::filesystem::file_size(directory / "db-wal") <= 32 << 20);
  for (const char* path : {"", ":memory:"})
    CHECK_THROWS(sqlite_state_store(path));
  CHECK(sqlite_state_store(directory / "none/db")
            ->open_group("g", {}, 1s)
            .message()
            .ends_with("unable to open database file"));
#endif
}

#if defined(LIFERING_SQLITE)
TEST_CASE("SQLite's cleanup keeps up with the saved responses, up to a limit for each call") {
  const scratch_directory directory;
  const auto store = sqlite_state_store(directory / "db");
  std::vector<stored_response> expired;
  while (expired.size() < 2800)
    expired.push_back({std::to_string(expired.size()), "bytes", store_time(1s)});
  state_write write{"acme", 0, 1, "bytes"};
  write.responses = expired;
  REQUIRE(store->save("g", {&write, 1}, 120s).or_throw().at(0));
  for (const bool has_more : {true, true, false})  // The calls remove 2500, 250 and 50 rows.
    CHECK(store->remove_expired(120s).or_throw() == has_more);
}
#endif

}  // namespace
}  // namespace lifering_test

// lifering::tenants on its real threads, with members, transport and stores in memory.
#include <asio/io_context.hpp>
#include <asio/use_future.hpp>
#include <atomic>
#include <future>
#include <latch>
#include <lifering/asio.hpp>
#include <lifering/cluster/keyring.hpp>
#include <lifering/cluster/monitor.hpp>
#include <lifering/detail/extension.hpp>
#include <lifering/tenants/testing.hpp>
#include <lifering/testing.hpp>
#include <list>
#include <shared_mutex>

#include "notebook.hpp"
#include "support/catch.hpp"
#if defined(LIFERING_SQLITE)
#include <lifering/tenants/sqlite.hpp>

#include "support/scratch.hpp"
#endif

namespace lifering_test {
namespace {

using namespace lifering;
using namespace std::chrono_literals;
using testing::eventually;

const request_options patient{.timeout = 120s};

/// A store in memory that passes each save to `on_save` first, which may change, delay or fail it.
struct hooked_store final : state_store {
  result<state_record> load(const std::string& group, std::string_view key,
                            std::chrono::milliseconds timeout) override {
    return memory.load(group, key, timeout);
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
    std::optional<tenants> books;
  };

  ~group() {
    const std::unique_lock lock(mutex);
    reachable.clear();
  }

  test_member& add(const std::string& name, tenants_options given = {},
                   std::shared_ptr<keyring> keys = nullptr) {
    options settings = network.options(name);
    settings.service = name;
    settings.keys = std::move(keys);
    test_member& made = members.emplace_back(settings);
    made.member.start();
    given.lease = 500ms;
    given.shard_bits = 4;
    given.send = [this](const std::string& to, const std::string& message, const auto& on_reply) {
      if (intercept && intercept(message, on_reply)) return;
      const std::shared_lock lock(mutex);
      if (reachable.contains(to)) reachable.at(to)->receive(message, on_reply);
    };
    made.books.emplace(made.member, leases, states, make_tenant<notebook>, given);
    const std::unique_lock lock(mutex);
    reachable[name] = &*made.books;
    return made;
  }

  /// Drains the member, so that it forwards every request.
  static tenants& outsider(test_member& each) {
    each.member.drain();
    REQUIRE(eventually([&] {
      return each.books->status().ownership.members > 0 &&
             each.books->status().ownership.shards == 0;
    }));
    return *each.books;
  }

  testing::network network;
  std::shared_ptr<lease_store> leases = std::make_shared<testing::memory_lease_store>();
  std::shared_ptr<hooked_store> states = std::make_shared<hooked_store>();
  std::function<bool(const std::string&, const tenants_options::reply_handler&)> intercept;
  std::shared_mutex mutex;
  std::map<std::string, tenants*> reachable;
  std::list<test_member> members;
};

bool is_degraded(const cluster& member) {
  const auto reports = extension(member).component_reports();
  return reports.contains("tenants store") && reports.at("tenants store").degraded;
}

TEST_CASE("Any member takes any request, in each form, and a successor has every change") {
  std::atomic<int> counted = 0;
  group all;
  auto& a = all.add("a", {.on_request = [&](const std::string&) { ++counted; }});
  CHECK(a.books->change("acme", "1", patient).or_throw() == "1");
  CHECK(counted >= 1);
  tenants& b = *all.add("b").books;
  const request_options keyed{"k", 120s};
  CHECK(async_change(b, "acme", "2", keyed, asio::use_future).get().or_throw() == "2");
  CHECK(a.books->change("acme", "2", keyed).or_throw() == "2");
  CHECK(b.change("acme", "throw", patient).error == std::errc::invalid_argument);
  REQUIRE(a.member.leave(120s));
  CHECK(async_read(b, "acme", "", patient, asio::use_future).get().or_throw() == "12");
  CHECK(async_erase(b, "acme", patient, asio::use_future).get());
  CHECK(b.read("acme", "", patient).or_throw() == "");
  CHECK(async_receive(b, "junk", asio::use_future).get().starts_with("this is no message"));
  CHECK(to_prometheus(monitor(all.members.back().member).stats())
            .find("tenants_bad_messages_total{group=\"tenants\"} 1") != std::string::npos);

  // The read of an idle tenant stays on its thread.
  CHECK(eventually([&] {
    const auto thread = std::make_shared<std::promise<std::thread::id>>();
    b.read("acme", "", [thread](const auto&) { thread->set_value(std::this_thread::get_id()); });
    return thread->get_future().get() == std::this_thread::get_id();
  }));
}

TEST_CASE("Bad options and requests get an error that names the value") {
  group all;
  tenants& books = *all.add("a").books;
  CHECK(books.read("", "").error == errc::empty_key);
  CHECK(books.erase(std::string(1025, 'k')).error == errc::message_too_large);
  CHECK(books.change("k", std::string(65537, 'x')).message ==
        "the request has 65537 bytes; the limit is 65536");
  CHECK(books.change("k", "x", {std::string(256, 'k')}).error == errc::message_too_large);
  CHECK(tenants_options{}.validate().value().text.starts_with("tenants_options::send is empty"));
  CHECK_THROWS(all.add("c", {.idle_timeout = 50ms}));
  CHECK_THROWS_WITH(all.add("b", {.state_max = 1}), "state_max is 1; it must be 1024 to 268435456");
}

TEST_CASE("Open requests have a limit, and end when they are canceled or the object goes") {
  std::array<std::promise<std::error_code>, 3> endings;
  group all;
  all.states->memory.stop();
  auto& a = all.add("a", {.queue_max = 3 * 1025});
  std::vector<pending_call> calls;
  for (auto& each : endings)
    calls.push_back(
        a.books->change("k", "x", patient, [&](auto got) { each.set_value(got.error); }));
  CHECK(a.books->change("k", "x").error == errc::busy);
  calls[0].cancel();
  CHECK(endings[0].get_future().get() == errc::canceled);
  CHECK(eventually([&] {
    return a.books->change("k", "x", {.timeout = 200ms}).message.ends_with("was stopped");
  }));
  CHECK(eventually([&] { return is_degraded(a.member); }));
  a.books.reset();
  CHECK(endings[2].get_future().get() == errc::stopped);
}

TEST_CASE("A tenant that the store rejects doesn't fail those that share its save") {
  std::latch gate(1);
  std::atomic<std::size_t> answered = 0, failed = 0;
  group all;
  all.states->on_save = [&](const std::vector<state_write>& writes) {
    gate.wait();
    for (const state_write& each : writes) {
      if (each.key == "t5") throw std::runtime_error("a constraint");
    }
  };
  tenants& books = *all.add("a", {.store_threads = 1, .store_timeout = 60s}).books;
  for (const char* key : {"t0", "t1", "t2", "t3", "t4", "t5", "t6", "t7"})
    CHECK(books.read(key, "", patient));
  for (const char* key : {"t0", "t1", "t2", "t3", "t4", "t5", "t6", "t7"})
    books.change(key, "x", patient, [&](const auto& got) { ++(got ? answered : failed); });
  std::this_thread::sleep_for(200ms);  // If that is too short, the case only tests less.
  gate.count_down();
  CHECK(eventually([&] { return answered == 7; }));
  CHECK(failed == 0);
  CHECK(books.read("t6", "", patient).or_throw() == "x");
}

TEST_CASE("The repeats of a request that waits at its holder add no work there") {
  std::latch gate(1);
  std::promise<std::string> captured;
  std::atomic<bool> is_captured = false, is_saving = false;
  std::atomic<int> replies = 0;
  group all;
  all.states->on_save = [&](const auto&) {
    is_saving = true;
    gate.wait();
  };
  all.intercept = [&](const std::string& message, const auto&) {
    if (!is_captured.exchange(true)) captured.set_value(message);
    return true;
  };
  tenants& a = *all.add("a").books;
  CHECK(a.read("acme", "", patient));
  group::outsider(all.add("b")).read("acme", "", patient, [](const auto&) {});
  const std::string message = captured.get_future().get();

  a.change("acme", "1", patient, [](const auto&) {});
  CHECK(eventually([&] { return is_saving.load(); }));
  for (int copy = 0; copy < 10; ++copy)
    a.receive(message, [&](const auto&) { ++replies; });
  CHECK(eventually([&] { return replies >= 9; }));
  gate.count_down();
  CHECK(eventually([&] { return replies == 10; }));
}

TEST_CASE("A store that goes back is reported without a request, and costs only what it has lost") {
  group all;
  auto& a = all.add("a");
  CHECK(a.books->change("acme", "1", patient));
  const auto backup = all.states->memory.backup();
  CHECK(a.books->change("acme", "2", patient));
  CHECK(a.books->change("new", "2", patient));
  all.states->memory.restore(backup);
  CHECK(eventually([&] { return is_degraded(a.member); }));
  CHECK(a.books->read("acme", "", patient).or_throw() == "1");
  CHECK(a.books->change("new", "3", patient).or_throw() == "1");
  CHECK(a.books->status().rollbacks == 1);
}

TEST_CASE("With a cluster key, messages are secret and can't be forged, also during a rotation") {
  const std::string old_key(64, '1'), new_key(64, '2');
  const std::array rings{std::make_shared<keyring>(), std::make_shared<keyring>()};
  for (const auto& each : rings)
    each->add(old_key);
  std::promise<std::string> unkeyed;
  std::atomic<bool> has_leaked = false, is_captured = false;
  std::atomic<int> sent = 0;

  group strangers;
  strangers.intercept = [&](const std::string& message, const auto&) {
    if (!is_captured.exchange(true)) unkeyed.set_value(message);
    return false;
  };
  tenants& stranger = *strangers.add("a").books;
  CHECK(stranger.read("acme", "", patient));
  CHECK(group::outsider(strangers.add("b")).change("acme", "forged", patient));
  const std::string forged = unkeyed.get_future().get();
  CHECK_FALSE(stranger.receive(forged).starts_with("this is no message"));

  group all;
  all.intercept = [&](const std::string& message, const auto& on_reply) {
    if (message.find("secret") != message.npos) has_leaked = true;
    if (++sent % 3 == 0) return false;
    on_reply(sent % 3 == 1 ? "503 Service Unavailable" : message);
    return true;
  };
  tenants& a = *all.add("a", {}, rings[0]).books;
  CHECK(a.read("acme", "", patient));
  tenants& b = group::outsider(all.add("b", {}, rings[1]));
  CHECK(a.receive(forged).starts_with("this is no message"));
  const std::function<void(keyring&)> steps[] = {[&](keyring& ring) { ring.add(new_key); },
                                                 [](keyring& ring) { ring.use(ring.ids()[1]); },
                                                 [](keyring& ring) { ring.remove(ring.ids()[1]); }};
  for (const auto& step : steps) {
    for (const auto& ring : rings) {
      step(*ring);
      CHECK(b.change("acme", "secret", patient));
    }
  }
  CHECK(b.read("acme", "", patient).or_throw().size() == 6 * 6);
  CHECK(sent >= 21);
  CHECK_FALSE(has_leaked);
}

TEST_CASE("The conformance test passes our stores, and fails broken ones") {
  const auto store = std::make_shared<hooked_store>();
  const auto faults = [&] { return testing::check_state_store([&] { return store; }).size(); };
  CHECK(faults() == 0);
  const std::function<void(std::vector<state_write>&)> mistakes[] = {
      [](auto& writes) { writes[0].bytes = writes[0].bytes.substr(0, 1 << 20); },
      [](auto& writes) { writes[0].new_version &= 0xffff'ffff; },
      [](auto& writes) { std::reverse(writes.begin(), writes.end()); },
      [&](auto& writes) {
        for (const auto& [name, record] : store->memory.backup()) {
          if (name.second == writes[0].key) writes[0].old_version = record.version;
        }
      }};
  for (const auto& each : mistakes) {
    store->memory.restore({});
    store->on_save = each;
    CHECK(faults() > 0);
  }
  store->on_save = nullptr;

#if defined(LIFERING_SQLITE)
  const scratch_folder folder;
  CHECK(testing::check_state_store([&] { return sqlite_state_store(folder / "db"); }) ==
        std::vector<std::string>{});
  CHECK(sqlite_state_store(folder / "none/db")
            ->load("g", "k", 1s)
            .message.ends_with("unable to open database file"));
#endif
}

}  // namespace
}  // namespace lifering_test

// How a member admits, queues and batches requests, and when it starts workers and store calls.
#include "tenants/scheduler.hpp"

#include "model_store.hpp"
#include "notebook.hpp"
#include "support/catch.hpp"

namespace lifering_test::scheduling {
namespace {

using namespace lifering;
using namespace lifering::tenants_detail;
using namespace std::chrono_literals;
using base::time_point;
using strings = std::vector<std::string>;

struct valid_permit final : permit {
  explicit valid_permit(const bool& given) : recalled(given) {}
  bool is_valid() const override { return true; }
  bool is_recalled() const override { return recalled; }
  const bool& recalled;
};

/// A scheduler whose workers and store calls the test runs manually.
struct member_fixture {
  explicit member_fixture(tenants_options given = {}) : options(std::move(given)) {
    machine.set_worker_limit(0, 1, {});
  }

  activation& tenant_of(const std::string& key) {
    if (!activations.contains(key)) activations[key] = &machine.open(key);
    return *activations.at(key);
  }
  /// An empty body stands for a read. The request expires after 15 s.
  request make_request(const std::string& body) {
    return {body.empty() ? operation::read : operation::change,
            "",
            body,
            "",
            1,
            ++last_number,
            7,
            steady_of(now + 15s),
            store_time::max()};
  }
  void admit(const std::string& key, const request& req, origin_id from = 1) {
    machine.admit(tenant_of(key), req, from, std::make_unique<valid_permit>(is_recalled), now);
  }
  void submit(const std::string& key, const std::string& body = "") {
    admit(key, make_request(body));
  }
  void submit_many(int tenants, const std::string& body) {
    for (int key = 0; key < tenants; ++key)
      submit(std::to_string(key), body);
  }

  member_snapshot snapshot() const { return {{7, steady_of(now), model_store().time}, true}; }
  bool starts_worker() { return std::exchange(machine.out().new_workers, 0) != 0; }
  void run_tasks() {
    if (!starts_worker()) return;
    while (activation* task = machine.next_task(now)) {
      task->run(snapshot());
      machine.finish_task(*task, now);
    }
  }
  void finish(const scheduler::store_call& call, const result<>& outcome = {}) {
    std::vector<state_record> records;
    for (const state_query& each : call.queries)
      records.push_back(stores[std::string(each.key)].load(each));
    std::vector<bool> were_made;
    for (const state_write& each : call.writes)
      were_made.push_back(outcome && stores[std::string(each.key)].save(each));
    call.writes.empty()
        ? machine.loaded(
              call, outcome ? result<std::vector<state_record>>(records) : failure(outcome), now)
        : machine.saved(call, outcome ? result<std::vector<bool>>(were_made) : failure(outcome),
                        snapshot(), now);
    run_tasks();
  }
  /// Runs until the next save, and returns it. Returns nothing once all requests have ended.
  std::optional<scheduler::store_call> next_save() {
    run_tasks();
    while (const auto call = machine.next_call(now)) {
      if (!call->writes.empty()) return call;
      finish(*call);
    }
    return std::nullopt;
  }
  void run() {
    while (const auto call = next_save())
      finish(*call);
  }
  /// Lets the scheduler measure that its only worker finishes one task a second.
  void measure_slow_tasks() {
    for (int key = 0; key < 5; ++key)
      submit("slow" + std::to_string(key));
    run_tasks();
    now += store_queue::coalesce_time;
    const scheduler::store_call loads = machine.next_call(now).value();
    machine.loaded(loads, std::vector<state_record>(5), now);
    REQUIRE(starts_worker());
    while (activation* task = machine.next_task(now)) {
      task->run(snapshot());
      machine.finish_task(*task, now += 1s);
    }
    REQUIRE(replies().size() == 5);
  }
  /// The origin and the text of each new reply.
  strings replies() {
    strings all;
    for (const auto& [to, made] : std::exchange(machine.out().replies, {}))
      all.push_back(
          std::to_string(to) + ':' +
          (made.type == reply_type::needs_clock_reading ? "needs_clock_reading" : made.text));
    return all;
  }

  tenants_options options;
  bool is_recalled = false;
  tenant_factory make = make_tenant<notebook>;
  scheduler machine{7, options, make, base::rng(1)};
  time_point now{1s};
  std::uint64_t last_number = 0;
  std::map<std::string, activation*> activations;
  std::map<std::string, model_store> stores;
};

TEST_CASE(
    "a request is admitted only if it is unexpired, has a known operation, and fits into its "
    "queue") {
  member_fixture at({.max_queue_size = 2048});
  request stale = at.make_request(""), later = at.make_request("");
  stale.deadline = steady_of(at.now);
  later.type = operation::unknown;
  at.admit("a", stale);
  at.admit("a", later);
  for (const char* key : {"a", "a", "a", "b"})
    at.submit(key);
  CHECK(
      at.replies() ==
      strings{"1:needs_clock_reading",
              "1:the member that holds the tenant runs an older version of lifering that does not "
              "support this operation",
              "1:the tenant's request queue is full (max_queue_size reached)"});
  CHECK(at.machine.out().ended_permits.size() == 3);
  at.run();
  at.submit("a");
  at.run();
  CHECK(at.replies() == strings(4, "1:"));
  CHECK(at.machine.out().ended_permits.size() == 7);
  CHECK(at.machine.is_drained(at.now));
}

TEST_CASE("a duplicate adds no work, and each attempt gets the reply") {
  member_fixture at({.on_request = [](const std::string&) {}});
  const request req = at.make_request("x");
  at.admit("a", req, 1);
  at.admit("a", req, 1);
  const auto save = at.next_save();
  at.admit("a", req, 2);
  CHECK(at.replies() == strings{});
  at.finish(save.value());
  CHECK(at.replies() == strings{"1:1", "2:1", "1:1"});
  CHECK(at.machine.out().served_keys == strings{"a"});
  CHECK(at.machine.is_drained(at.now));
}

TEST_CASE("the changes that arrive during a save share the next one, up to 256") {
  member_fixture at;
  at.submit("a", "x");
  auto save = at.next_save();
  for (int i = 0; i < 300; ++i)
    at.submit("a", "x");
  CHECK_FALSE(at.machine.begin_read(at.tenant_of("a"), at.now));
  for (const std::size_t expected : {1U, 256U, 44U}) {
    CHECK(save.value().writes.at(0).responses.size() == expected);
    at.finish(*save);
    CHECK(at.replies().size() == expected);
    save = at.next_save();
  }
  CHECK_FALSE(save);
}

TEST_CASE("a request waits while its tenant is serving a read on an application thread") {
  member_fixture at;
  REQUIRE(at.machine.begin_read(at.tenant_of("a"), at.now));
  at.submit("a");
  CHECK_FALSE(at.starts_worker());
  at.machine.end_read(at.tenant_of("a"), at.now);
  at.run();
  CHECK(at.replies().size() == 1);
}

TEST_CASE("an additional worker starts only after a task has waited behind another for 1 ms") {
  member_fixture at;
  at.machine.set_worker_limit(0, 2, at.now);
  at.machine.advance(at.now);
  at.submit_many(2, "");
  CHECK(at.starts_worker());
  at.machine.next_task(at.now);
  CHECK(at.machine.next_deadline() == at.now + 1ms);
  at.machine.advance(at.now + 999us);
  CHECK_FALSE(at.starts_worker());
  at.machine.advance(at.now + 1ms);
  CHECK(at.starts_worker());
}

TEST_CASE(
    "once there is a worker for each CPU, more workers start only if running tasks are blocked") {
  member_fixture at({.max_threads = 3});
  at.submit_many(5, "");
  CHECK(at.starts_worker());
  activation* const first = at.machine.next_task(at.now);
  const auto starts_worker_with = [&](unsigned blocked_tasks) {
    at.now = at.machine.next_worker_check_at();
    at.machine.set_worker_limit(blocked_tasks, 1, at.now);
    return at.starts_worker() && at.machine.next_task(at.now) != nullptr;
  };
  CHECK_FALSE(starts_worker_with(0));
  CHECK(starts_worker_with(1));
  CHECK(starts_worker_with(2));
  CHECK_FALSE(starts_worker_with(3));

  // When the tasks compute again, the pool shrinks although tasks are waiting.
  CHECK_FALSE(starts_worker_with(0));
  first->run(at.snapshot());
  at.machine.finish_task(*first, at.now);
  CHECK(at.machine.next_task(at.now) == nullptr);
}

TEST_CASE("tasks that compute forever delay other tasks only briefly") {
  member_fixture at;
  at.submit_many(5, "");
  const time_point began = at.now;
  std::vector<base::duration> starts;
  while (starts.size() < 3) {
    if (at.starts_worker() && at.machine.next_task(at.now)) starts.push_back(at.now - began);
    at.machine.set_worker_limit(0, 1, at.now += 1ms);
  }
  CHECK(starts == std::vector<base::duration>{0ms, 250ms, 1250ms});
}

TEST_CASE("a function that runs for 10 s is reported, and no longer delays a shutdown") {
  member_fixture at;
  at.submit("a");
  REQUIRE(at.starts_worker());
  at.machine.next_task(at.now);
  at.submit("a");
  at.machine.stop(at.now);
  CHECK(at.replies() == strings{"1:the tenant is moving to another member"});
  CHECK_FALSE(at.machine.hung_tenant(at.now + 9999ms));
  CHECK_FALSE(at.machine.is_drained(at.now + 9999ms));
  CHECK(at.machine.hung_tenant(at.now + 10s) == "a");
  CHECK(at.machine.is_drained(at.now + 10s));
}

TEST_CASE(
    "a queued request is dropped without being applied if its deadline is near or its tenant must "
    "move") {
  member_fixture at;
  at.submit("a", "first");
  at.run();
  at.replies();
  const bool is_new_tenant = GENERATE(true, false);
  const std::string key = is_new_tenant ? "b" : "a";
  at.submit(key, "late");
  std::string reason = "the state store is overloaded or unresponsive";
  SECTION("it waits for a worker") {
    reason = "the holder's worker threads are overloaded";
  }
  SECTION("it waits for its load or its save") {
    at.run_tasks();
  }
  at.machine.advance(at.now += 13'000ms);
  CHECK(at.machine.queued_requests() == 1);

  at.is_recalled = GENERATE(true, false);
  at.now += at.is_recalled ? 100ms : 125ms;
  REQUIRE(at.machine.next_deadline() <= at.now);
  at.machine.advance(at.now);
  CHECK(at.machine.out().replies.at(0).second.type ==
        (at.is_recalled ? reply_type::retry : reply_type::busy));
  if (!at.is_recalled) CHECK(at.replies() == strings{"1:" + reason});
  CHECK(at.machine.queued_requests() == 0);
  at.replies();
  at.submit(key);
  at.run();
  CHECK(at.replies() == strings{is_new_tenant ? "1:" : "1:first"});
}

TEST_CASE("an overloaded member rejects a request before it activates the tenant") {
  member_fixture at;
  CHECK_FALSE(at.machine.reject_early(at.make_request(""), 1, at.now));
  at.submit("a");
  CHECK_FALSE(at.machine.reject_early(at.make_request(""), 1, at.now += 1s));
  CHECK(at.machine.reject_early(at.make_request(""), 1, at.now += 10s));
  CHECK(at.replies() == strings{"1:the holder's worker threads are overloaded"});
}

TEST_CASE("rejecting one tenant's request doesn't cause a burst for other tenants to be rejected") {
  member_fixture at;
  at.measure_slow_tasks();
  REQUIRE(at.machine.begin_read(at.tenant_of("hung"), at.now));
  at.submit("hung");
  at.now += 11s;
  at.submit("hung");
  CHECK(at.replies() == strings{"1:the tenant is overloaded or hung"});
  at.submit_many(30, "");  // These would take 30 s if they were as slow as the earlier tasks.
  CHECK(at.replies() == strings{});
}

TEST_CASE("a request that has waited for its tenant's last batch goes ahead of newer requests") {
  member_fixture at({.store_threads = 1});
  at.submit("b", "x");
  at.run();
  at.submit("a", "x");
  const scheduler::store_call running = at.next_save().value();
  at.submit("a", "x");
  at.now += 1s;
  at.submit("b", "x");
  at.run_tasks();
  at.finish(running);
  CHECK(at.next_save().value().writes.at(0).key == "a");
}

TEST_CASE(
    "a slow save causes new requests to be rejected only if it writes a large amount of data") {
  member_fixture at({.store_threads = 1});
  const bool is_large = GENERATE(true, false);
  at.submit("a", std::string(is_large ? store_queue::max_bytes_per_call : 1, 'x'));
  REQUIRE(at.next_save());
  at.now += 11s;
  at.submit("b", "x");
  CHECK(at.replies() ==
        (is_large ? strings{"1:the state store is overloaded or unresponsive"} : strings{}));
}

TEST_CASE(
    "if a handoff begins during a batch, the tenant's remaining requests are returned unexecuted") {
  member_fixture at;
  at.submit("a");
  at.run();
  at.replies();
  for (int i = 0; i < 3; ++i)
    at.submit("a");
  activation& task = *at.machine.next_task(at.now);
  static std::uint64_t clock = 0;
  clock = steady_of(at.now);
  member_snapshot slow = at.snapshot();
  slow.read_steady = [] { return clock += holder::max_batch_time; };
  task.run(slow);
  at.is_recalled = true;
  at.machine.finish_task(task, at.now);
  const std::string returned = "1:the tenant is moving to another member";
  CHECK(at.replies() == strings{"1:", returned, returned});
}

TEST_CASE("tenants that are being loaded use at most half of max_memory") {
  member_fixture at({.max_memory = 20'000, .max_state_size = 1024, .store_threads = 2});
  const bool are_large = GENERATE(true, false);
  for (int key = 0; key < 30; ++key)
    at.stores[std::to_string(key)] = {.version = 1,
                                      .state = std::string(are_large ? 1000 : 1, 'x')};
  at.submit_many(30, "");
  at.run_tasks();
  const auto call = at.machine.next_call(at.now).value();
  CHECK(call.queries.size() == 10);
  CHECK(at.machine.next_call_at() == base::never);

  // Until a worker has run them, the tenants count with their real size.
  std::vector<state_record> records;
  for (const state_query& each : call.queries)
    records.push_back(at.stores[std::string(each.key)].load(each));
  at.machine.loaded(call, records, at.now);
  CHECK((at.machine.next_call_at() == base::never) == are_large);
  at.run();
  CHECK(at.replies().size() == 30);
}

TEST_CASE(
    "while a store call is running, the next call starts once 16 tenants are waiting or after 10 "
    "ms") {
  member_fixture at({.max_state_size = 1024, .store_threads = 3});
  const auto call_after = [&](int more) {
    for (int i = 0; i < more; ++i)
      at.submit("t" + std::to_string(at.last_number));
    at.run_tasks();
    return at.machine.next_call(at.now).value_or(scheduler::store_call{});
  };
  const scheduler::store_call first = call_after(1);
  CHECK(first.queries.size() == 1);
  CHECK(call_after(15).queries.size() == 0);
  CHECK(call_after(1).queries.size() == 16);
  CHECK(call_after(1).queries.size() == 0);
  CHECK(at.machine.next_call_at() == at.now + 10ms);
  at.now += 10ms;
  CHECK(call_after(0).queries.size() == 1);
  CHECK(call_after(200).queries.size() == 0);  // All store threads are busy.
  at.finish(first);
  CHECK(call_after(0).queries.size() == 64);
}

TEST_CASE(
    "waiting tenants are split evenly among store calls, and saves go before more recent loads") {
  member_fixture at({.max_state_size = 1024});
  at.submit_many(100, "x");
  at.run_tasks();
  const auto loads = at.machine.next_call(at.now).value();
  CHECK(loads.queries.size() == 25);
  while (const auto more = at.machine.next_call(at.now))
    CHECK(more->queries.size() == 25);
  at.now += 1ms;
  at.submit("young");
  at.run_tasks();
  at.now += 1s;
  at.finish(loads);
  CHECK(at.machine.next_call(at.now).value().writes.size() == 25);
}

TEST_CASE("no further tenant is added to a save once it has 1 MiB") {
  member_fixture at;
  at.submit_many(5, std::string(400'000, 'x'));
  CHECK(at.next_save().value().writes.size() == 3);
}

TEST_CASE("after a batched save fails repeatedly, its tenants are saved in smaller batches") {
  member_fixture at({.store_threads = 2});
  at.submit_many(8, "x");
  at.finish(at.next_save().value(), lifering::failure(errc::unreachable, "a constraint"));
  CHECK(at.replies().at(0) == "1:state store request failed for tenant \"0\": a constraint");
  const auto save_sizes = [&] {
    std::vector<std::size_t> sizes;
    at.submit_many(8, "x");
    while (const auto call = at.next_save()) {
      CHECK_FALSE(at.machine.next_call(at.now));  // Suspects get only half of the threads.
      sizes.push_back(call->writes.size());
      at.finish(*call,
                call->writes[0].key == "0" ? lifering::failure(errc::unreachable) : result<>{});
    }
    return sizes;
  };
  CHECK(save_sizes() == std::vector<std::size_t>{8});
  CHECK(save_sizes() == std::vector<std::size_t>{4, 2, 2});
}

TEST_CASE("a store that returns too few results fails the call") {
  member_fixture at;
  at.submit("a", "x");
  at.machine.saved(at.next_save().value(), std::vector<bool>(), at.snapshot(), at.now);
  CHECK(at.replies().at(0).ends_with("the store returned 0 results for 1 tenants"));
}

TEST_CASE("closing a tenant that was never loaded doesn't start a worker thread") {
  member_fixture at;
  at.machine.close(at.tenant_of("a"), at.now);
  CHECK_FALSE(at.starts_worker());
  CHECK(at.machine.is_drained(at.now));
}

TEST_CASE("when max_memory is exceeded, the least recently used idle tenants are unloaded") {
  member_fixture at({.max_memory = 20'000});
  const auto unloaded = [&] {
    at.machine.advance(at.now);
    return std::exchange(at.machine.out().keys_to_unload, {});
  };
  for (const char* key : {"a", "b", "c", "d", "e"}) {
    at.submit(key, std::string(462, 'x'));  // So it counts as 4000 bytes.
    at.run();
  }
  at.submit("a");
  at.run();
  CHECK(unloaded() == strings{});
  at.submit("b");
  at.options.max_memory = 19'999;
  CHECK(unloaded() == strings{"c"});
  CHECK(unloaded() == strings{});
  at.run();
  at.machine.close(at.tenant_of("c"), at.now);
  at.machine.close(at.tenant_of("d"), at.now);
  CHECK_FALSE(at.machine.is_drained(at.now));  // Their destructors need a worker.
  at.run();
  CHECK(at.machine.is_drained(at.now));
  at.options.max_memory = 4000;
  CHECK(at.machine.next_deadline() < at.now);  // A large excess doesn't wait for the next sweep.
  CHECK(unloaded() == strings{"e", "a"});
}

}  // namespace
}  // namespace lifering_test::scheduling

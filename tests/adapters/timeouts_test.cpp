// Services pass on the remaining time of a request, so every function with a timeout must accept
// one that has expired and one that is unlimited.
#include <csignal>
#include <future>
#include <lifering/cache.hpp>
#include <lifering/cluster/messenger.hpp>
#include <lifering/cluster/monitor.hpp>
#include <lifering/cluster/routing.hpp>
#include <lifering/control.hpp>
#include <lifering/ownership.hpp>
#include <lifering/ownership/testing.hpp>
#include <lifering/ring_client.hpp>
#include <lifering/testing.hpp>
#include <map>
#include <thread>

#include "support/assertions/catch.hpp"
#include "support/assertions/eventually.hpp"
#include "support/members/members.hpp"
#include "support/members/own_host.hpp"
#include "support/processes/scratch.hpp"

namespace {

using namespace std::chrono_literals;
using namespace lifering;
using std::chrono::milliseconds;

/// A member whose peer is partitioned and whose lease store is down, so that each call has to wait
/// until recover().
struct stalled_service {
  stalled_service() {
    a.serve();
    lifering::monitor(lifering_test::start_serving(b)).join().or_throw();
    b.await_agreement(1min).or_throw();
    events = handler({"GET", "/events"});
    events.more(0ms);
    network.partition({"b"});
    store->stop();
    keys.emplace(a, store, ownership_handlers{}, ownership_options{.lease = 2s});
    node.emplace(a);
    values.emplace(*node, "values", [recovered = has_recovered](const std::string&) {
      recovered.wait();
      return "value";
    });
  }

  void recover() {
    recovery.set_value();
    network.heal();
    store->start();
    lifering::detail::open_port(late);
  }

  options options_of(const std::string& name) {
    options result = network.options(name);
    result.protocol.tolerated_outage = 1min;
    result.protocol.suspicion_multiplier = 100;
    result.placement.segment_bits = 10;
    if (name == "late") result.control = control_address;
    return result;
  }

  const std::string control_address = lifering_test::own_host() + ":7947";
  std::promise<void> recovery;
  std::shared_future<void> has_recovered = recovery.get_future();
  testing::network network;
  cluster a{options_of("a")}, b{options_of("b")}, late{options_of("late")};
  const control::handler handler{a};
  control::response events;
  const std::shared_ptr<testing::memory_lease_store> store =
      std::make_shared<testing::memory_lease_store>();
  std::optional<ownership> keys;
  std::optional<cache_node> node;
  std::optional<cache> values;
  const ring_client client{{.members = {control_address}}};
};

/// Each function returns whether its call has succeeded.
using timed_calls = std::map<std::string, std::function<bool(milliseconds)>>;

timed_calls calls_of(stalled_service& s) {
  const auto ok = [](const result<>& outcome) {
    if (outcome.error() == std::errc::invalid_argument) outcome.or_throw();
    return !outcome.error();
  };
  return {{"await_agreement", [&s, ok](auto t) { return ok(s.a.await_agreement(t)); }},
          {"wait_for", [&s](auto t) { return monitor(s.a).wait_for(3, t); }},
          {"pin", [&s, ok](auto t) { return ok(routing(s.a).pin("key", "b", t)); }},
          {"dedicate", [&s, ok](auto t) { return ok(routing(s.a).dedicate("b", false, t)); }},
          {"query",
           [&s](auto t) {
             return !messenger(s.a).query({"topic", "", {"b"}}, t).or_throw().declined.empty();
           }},
          {"enter", [&s, ok](auto t) { return ok(s.keys->enter("key", t)); }},
          {"ownership::wait_balanced", [&s, ok](auto t) { return ok(s.keys->wait_balanced(t)); }},
          {"get", [&s, ok](auto t) { return ok(s.values->get("one", t)); }},
          {"get_many", [&s, ok](auto t) { return ok(s.values->get_many({"two"}, t).at(0)); }},
          {"wait_for_table", [&s, ok](auto t) { return ok(s.client.wait_for_table(t)); }},
          {"eventually", [&s](auto t) {
             return testing::eventually([&] { return s.a.members().size() == 3; }, t);
           }}};
}

TEST_CASE("a call with an expired timeout fails without waiting") {
  stalled_service service;
  for (const milliseconds timeout : {0ms, -1ms, milliseconds::min()}) {
    for (const auto& [name, call] : calls_of(service)) {
      CAPTURE(name, timeout.count());
      CHECK_FALSE(call(timeout));
    }
    CHECK_NOTHROW(service.events.more(timeout));
    CHECK(routing(service.a).unpin("other key", timeout));  // This needs no peer.
    const result<> balanced = service.node->wait_balanced(timeout);
    CHECK((balanced || balanced.error() == std::errc::timed_out));
    CHECK(lifering::monitor(service.b).join({"10.9.9.9"}, timeout).error() == std::errc::timed_out);
  }
  CHECK(service.b.leave(milliseconds::min()).error() == std::errc::timed_out);
  service.recover();
}

TEST_CASE("a call with an unlimited timeout waits until it succeeds") {
  constexpr auto unlimited = milliseconds::max();
  stalled_service service;
  timed_calls calls = calls_of(service);
  calls["cache_node::wait_balanced"] = [&](auto t) {
    return !service.node->wait_balanced(t).error();
  };
  std::map<std::string, std::future<bool>> running;
  for (const auto& [name, call] : calls)
    running[name] = std::async(std::launch::async, call, unlimited);
  std::this_thread::sleep_for(300ms);  // A deadline that has overflowed ends its call in this time.
  service.recover();
  for (auto& [name, succeeded] : running) {
    CAPTURE(name);
    CHECK(succeeded.get());
  }
  CHECK(routing(service.a).unpin("key", unlimited));
  CHECK(lifering::monitor(service.late).join({}, unlimited));
  CHECK(service.b.leave(unlimited));
  const auto terminate = [] { return ::kill(::getpid(), SIGTERM) == 0; };
  CHECK(service.late.run({.leave_timeout = unlimited, .is_healthy = terminate}) == 0);
}

TEST_CASE("the event stream waits for the next event with an unlimited timeout") {
  testing::network network;
  cluster member(network.options("a"));
  const control::handler handler(member);
  const control::response events = handler({"GET", "/events"});
  auto next = std::async(std::launch::async, events.more, milliseconds::max());
  CHECK(next.wait_for(100ms) == std::future_status::timeout);
  member.serve();
  CHECK_FALSE(next.get().empty());
}

TEST_CASE("a lease store accepts an unlimited timeout") {
  const lifering_test::scratch_directory directory;
  const auto store = file_lease_store(directory.path);
  // Concurrent writes wait for each other's lock.
  const auto write_all = [&](const std::string& prefix) {
    bool is_ok = true;
    for (int i = 0; i < 20; ++i)
      is_ok &= !store->write("group", {prefix + std::to_string(i), "", "x"}, milliseconds::max())
                    .error();
    return is_ok;
  };
  auto other = std::async(std::launch::async, write_all, "a");
  CHECK(write_all("b"));
  CHECK(other.get());
}

}  // namespace

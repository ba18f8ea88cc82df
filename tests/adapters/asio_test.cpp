// <lifering/asio.hpp> with each kind of completion token. This file is compiled once for standalone
// Asio and once for Boost.Asio, and uses the features that the version at hand has.
#include <utility>  // Boost 1.74 needs it, and doesn't include it.

#if defined(LIFERING_TEST_BOOST)
#include <boost/asio.hpp>
#define TESTED_VERSION BOOST_ASIO_VERSION
#if TESTED_VERSION >= 102400
#include <boost/asio/experimental/parallel_group.hpp>
#endif
namespace asio = boost::asio;
#else
#include <asio.hpp>
#define TESTED_VERSION ASIO_VERSION
#if TESTED_VERSION >= 102400
#include <asio/experimental/parallel_group.hpp>
#endif
#endif

#include <future>
#include <lifering/asio.hpp>
#include <lifering/cache/asio.hpp>
#include <lifering/cluster/monitor.hpp>
#include <lifering/handoff_map.hpp>
#include <lifering/testing.hpp>

#include "support/assertions/catch.hpp"
#include "support/assertions/eventually.hpp"
#include "support/members/members.hpp"

using namespace std::chrono_literals;
using lifering::monitor;
using namespace lifering_test;
using lifering::cluster;
using lifering::errc;

namespace {

constexpr auto patience = 60s;

lifering::options member_options(std::string name) {
  auto options = lifering::options::local();
  options.name = std::move(name);
  options.cluster = "test";
  options.bind = "127.0.0.1:0";
  options.level = lifering::log_level::off;
  options.protocol.tolerated_outage = 10s;  // A busy machine must not cause a failure.
  options.placement.segment_bits = 12;
  return options;
}

std::vector<std::string> seeds_of(const cluster& member) {
  return {monitor(member).local_address().to_string()};
}

/// A cache whose loads never end, and whose writes take `write_time`.
struct slow_cache {
  std::chrono::milliseconds write_time = 1s;
  std::mutex mutex{};
  std::vector<lifering::pending_load> loads{};
  cluster member{member_options("a")};
  lifering::cache_node node{start_serving(member), {.request_timeout = patience}};
  lifering::cache values{node,
                         "values",
                         lifering::async_loader{[this](lifering::pending_load load) {
                           const std::lock_guard lock(mutex);
                           loads.push_back(std::move(load));
                         }},
                         {.near_time = write_time, .load_timeout = 2 * patience}};
};

/// A seed that accepts connections and never responds.
struct unresponsive_seed {
  asio::io_context context;
  asio::ip::tcp::acceptor acceptor{context,
                                   asio::ip::tcp::endpoint(asio::ip::address_v4::loopback(), 0)};

  std::vector<std::string> text() const {
    return {"127.0.0.1:" + std::to_string(acceptor.local_endpoint().port())};
  }
};

}  // namespace

TEST_CASE("each operation of a member accepts use_future as its completion token", "[async]") {
  cluster first(member_options("a"));
  cluster second(member_options("b"));
  auto joined =
      lifering::async_join(start_serving(second), seeds_of(start_serving(first)), asio::use_future);
  CHECK(joined.get());
  CHECK(lifering::async_start(second, asio::use_future).get());
  CHECK(lifering::async_await_agreement(second, patience, asio::use_future).get());
  CHECK(lifering::async_broadcast(second, "to all", asio::use_future).get());
  auto sent = lifering::async_send_reliably(second, "a", "hello", asio::use_future);
  CHECK(sent.get().error() == errc::not_listening);
  auto queried = lifering::async_query(second, {"topic", "", {"a"}}, patience, asio::use_future);
  CHECK(queried.get().or_throw().declined == std::vector<std::string>{"a"});
  CHECK(lifering::async_leave(second, 10s, asio::use_future).get());
}

TEST_CASE("async_join() returns usage errors and network errors in its result instead of throwing",
          "[async]") {
  cluster member(member_options("a"));
  member.serve();
  CHECK(lifering::async_join(member, {"a b"}, asio::use_future).get().error() ==
        errc::invalid_seed);
  const auto joined = lifering::async_join(member, {"127.0.0.1:1"}, asio::use_future).get();
  CHECK(joined.error() == errc::no_seed_responded);
  CHECK_THAT(joined.message(), Catch::Matchers::ContainsSubstring("127.0.0.1:1"));
}

TEST_CASE("a callback may be move-only, and runs on its associated executor", "[async]") {
  asio::io_context loop;
  cluster member(member_options("a"));
  member.serve();
  auto move_only = std::make_unique<int>(7);
  bool called = false;
  lifering::async_join(
      member, {},
      asio::bind_executor(loop, [&, move_only = std::move(move_only)](lifering::result<> joined) {
        CHECK(joined);
        CHECK(*move_only == 7);
        CHECK(loop.get_executor().running_in_this_thread());
        called = true;
      }));
  loop.run();  // The operation counts as work of its executor.
  CHECK(called);
}

TEST_CASE(
    "an immediate result is posted and not delivered inline, even on the handler's own executor",
    "[async]") {
  asio::io_context loop;
  cluster member(member_options("a"));
  const monitor watch(start_serving(member));
  bool called = false;
  asio::post(loop, [&] {
    lifering::async_call<bool>([&](auto&& done) { return watch.wait_for(1, 1h, std::move(done)); },
                               asio::bind_executor(loop, [&](bool has_one) { called = has_one; }));
    CHECK_FALSE(called);
  });
  loop.run();
  CHECK(called);
}

TEST_CASE("a call that is pending when the cluster is destroyed completes as canceled", "[async]") {
  unresponsive_seed seed;
  asio::io_context loop;
  std::error_code result;
  {
    cluster member(member_options("a"));
    lifering::async_join(start_serving(member), seed.text(), patience,
                         asio::bind_executor(loop, [&](const lifering::result<>& joined) {
                           result = joined.error();
                         }));
  }
  loop.run();
  CHECK(result == errc::canceled);
}

TEST_CASE(
    "a plain lambda, detached and a handler on an io_context::strand are valid completion tokens",
    "[async]") {
  slow_cache cache;
  const std::string_view key = "key";
  lifering::async_set(cache.values, key, "value", asio::use_future).get().or_throw();
  std::promise<std::string> value;
  auto found = value.get_future();
  lifering::async_get(cache.values, key,
                      [value = std::move(value)](auto got) mutable { value.set_value(*got); });
  CHECK(found.get() == "value");

  asio::io_context loop;
  asio::io_context::strand strand(loop);
  bool ran_in_strand = false;
  lifering::async_get(cache.values, key, asio::bind_executor(strand, [&](const auto&) {
                        ran_in_strand = strand.running_in_this_thread();
                      }));
  loop.run();
  CHECK(ran_in_strand);

  lifering::async_remove(cache.values, key, asio::detached);
  CHECK(eventually([&] { return !cache.values.get(key, 0ms); }));
}

TEST_CASE("destroying an io_context destroys its pending handlers", "[async]") {
  cluster member(member_options("a"));
  member.serve();
  const auto wait_for_peer = [&](auto&& done) {
    return monitor(member).wait_for(2, 1h, std::move(done));
  };
  const auto resource = std::make_shared<int>();
  {
    asio::io_context loop;
    const auto handler = [resource](bool) { std::abort(); };
    lifering::async_call<bool>(wait_for_peer, asio::bind_executor(loop, handler));
    lifering::async_call<bool>(wait_for_peer,
                               asio::bind_executor(asio::make_strand(loop), handler));
    loop.poll();
  }
  CHECK(resource.use_count() == 1);
  member.stop();  // Completes the calls, whose executors are gone.
}

TEST_CASE("an io_context may be destroyed while calls are completing", "[async]") {
  cluster member(member_options("a"));
  member.serve();
  const auto resource = std::make_shared<int>();
  for (int round = 0; round < 200; ++round) {
    asio::io_context loop;
    for (int i = 0; i < 10; ++i)
      lifering::async_await_agreement(member,
                                      asio::bind_executor(loop, [resource](const auto&) {}));
    loop.run_one();
  }
  CHECK(resource.use_count() == 1);
}

TEST_CASE("an operation that throws leaves no work on the executor", "[async]") {
  asio::io_context loop;
  const auto fail = [](auto&&) -> lifering::pending_call { throw std::runtime_error("no"); };
  CHECK_THROWS(lifering::async_call<bool>(fail, asio::bind_executor(loop, [](bool) {})));
  loop.poll();
  CHECK(loop.stopped());
}

TEST_CASE("async_lock() and async_commit() work with a handoff_map", "[asio]") {
  lifering::testing::network network;
  lifering::options options = network.options("a");
  options.protocol.tolerated_outage = 1min;  // A slow machine must not look like a pause.
  lifering::cluster member(options);
  lifering::handoff_map<int> map(
      member, {.name = "numbers"},
      {.save = [](int) { return std::string(); }, .restore = [](std::string_view) { return 0; }});
  CHECK(lifering::async_lock(map, "key", asio::use_future).get().error() == errc::not_owner);
  member.start().or_throw();
  auto held = lifering::async_lock(map, "key", 1min, asio::use_future).get().or_throw();
  CHECK(lifering::async_lock(map, "key", 1ms, asio::use_future).get().error() == errc::timed_out);
  auto next = lifering::async_lock(map, "key", asio::use_future);
  held.emplace(7);
  held.unlock();
  held = next.get().or_throw();
  CHECK(*held == 7);
  CHECK(lifering::async_commit(held, asio::use_future).get().error() == errc::no_backup);
  CHECK(map.lock("key", 0ms));
}

TEST_CASE("async_lock() waits until the key is free, the timeout passes or the map is destroyed",
          "[async]") {
  cluster member(member_options("a"));
  std::optional<lifering::state_map<int>> map(start_serving(member));
  auto held = lifering::async_lock(*map, "key", asio::use_future).get().or_throw();
  CHECK(lifering::async_lock(*map, "key", 1ms, asio::use_future).get().error() == errc::timed_out);

  asio::io_context loop;
  std::vector<std::error_code> errors;
  auto record = asio::bind_executor(loop, [&](auto next) { errors.push_back(next.error()); });
  lifering::async_lock(*map, "key", std::chrono::milliseconds::max(), record);
  lifering::async_lock(*map, "key", 1ms, record);
  while (errors.empty())
    loop.run_one();
  const bool is_destroyed = GENERATE(false, true);
  const std::jthread other([&] { is_destroyed ? map.reset() : held.commit(); });
  loop.run();  // A timer that was left behind would keep this from returning.
  CHECK(errors ==
        decltype(errors){errc::timed_out, is_destroyed ? errc::stopped : std::error_code()});
}

TEST_CASE("async_erase_on_owner() erases the key, and returns a missing name as an error",
          "[async]") {
  cluster member(member_options("a"));
  lifering::state_map<int> named(start_serving(member), {.name = "carts"}), unnamed(member);
  auto held = named.lock("key").or_throw();
  held.emplace();
  held.commit();
  CHECK(lifering::async_erase_on_owner(named, "key", asio::use_future).get());
  CHECK_FALSE(named.lock("key")->has_value());
  CHECK(lifering::async_erase_on_owner(unnamed, "key", 1s, asio::use_future).get().error() ==
        errc::invalid_option);
}

TEST_CASE("a key is unlocked if the io_context of its waiting requests is destroyed", "[async]") {
  cluster member(member_options("a"));
  lifering::state_map<int> map(start_serving(member));
  for (int round = 0; round < 200; ++round) {
    auto held = map.lock("key", 0ms);
    REQUIRE(held);
    std::jthread unlocking;
    asio::io_context loop;
    for (int i = 0; i < 5; ++i)
      lifering::async_lock(map, "key", asio::bind_executor(asio::make_strand(loop), [](auto) {}));
    unlocking = std::jthread([&] { held->commit(); });
    if (round % 2 == 0) loop.run_one();
  }
}

#if defined(LIFERING_ASIO_HAS_CANCELLATION)
TEST_CASE("a cancellation signal cancels async_lock()", "[async]") {
  cluster member(member_options("a"));
  lifering::state_map<int> map(start_serving(member));
  const auto held = map.lock("key");
  asio::io_context loop;
  asio::cancellation_signal signal;
  std::error_code error;
  auto record = asio::bind_executor(loop, [&](auto next) { error = next.error(); });
  lifering::async_lock(map, "key", patience, asio::bind_cancellation_slot(signal.slot(), record));
  signal.emit(asio::cancellation_type::total);
  loop.run();
  CHECK(error == errc::canceled);
}

TEST_CASE("any cancellation type cancels a read, but only terminal cancellation cancels a write",
          "[async]") {
  using asio::cancellation_type;
  const auto type =
      GENERATE(cancellation_type::terminal, cancellation_type::partial, cancellation_type::total);
  slow_cache cache{.write_time = type == cancellation_type::terminal ? patience / 2 : 1s};
  asio::io_context loop;
  std::array<asio::cancellation_signal, 2> signals;
  std::array<std::error_code, 2> errors;
  const auto token = [&](std::size_t i) {
    return asio::bind_cancellation_slot(
        signals.at(i).slot(), asio::bind_executor(loop, [&, i](const lifering::result<>& ended) {
          errors.at(i) = ended.error();
        }));
  };
  lifering::async_get(cache.values, "read", token(0));
  lifering::async_set(cache.values, "written", "value", token(1));
  for (auto& signal : signals)
    signal.emit(type);
  loop.run();
  CHECK(errors[0] == errc::canceled);
  CHECK(errors[1] == (type == cancellation_type::terminal ? errc::canceled : std::error_code()));
}

TEST_CASE("a cancellation signal cancels a pending join immediately", "[async]") {
  unresponsive_seed seed;
  asio::io_context loop;
  cluster member(member_options("a"));
  member.serve();
  asio::cancellation_signal signal;
  std::error_code result;
  lifering::async_join(
      member, seed.text(), patience,
      asio::bind_cancellation_slot(signal.slot(),
                                   asio::bind_executor(loop, [&](const lifering::result<>& joined) {
                                     result = joined.error();
                                   })));
  const auto begin = std::chrono::steady_clock::now();
  signal.emit(asio::cancellation_type::terminal);
  loop.run();
  CHECK(result == errc::canceled);
  CHECK(std::chrono::steady_clock::now() - begin < patience / 2);
  signal.emit(asio::cancellation_type::terminal);  // The join has ended, so this does nothing.
}
#endif

#if defined(ASIO_HAS_CO_AWAIT) || defined(BOOST_ASIO_HAS_CO_AWAIT)
TEST_CASE("coroutines on several threads hold a key's lock across co_await", "[async]") {
  cluster member(member_options("a"));
  lifering::state_map<int> map(start_serving(member));
  int row = 0;
  asio::thread_pool pool(3);
  const auto increment = [&]() -> asio::awaitable<void> {
    for (int i = 0; i < 50; ++i) {
      auto held = co_await lifering::async_lock(map, "key", patience, asio::use_awaitable);
      const int before = held->has_value() ? held->value() : row;
      co_await asio::post(pool, asio::use_awaitable);
      row = held->emplace(before + 1);
      held->commit();
    }
  };
  for (int i = 0; i < 10; ++i)
    asio::co_spawn(asio::make_strand(pool), increment(), asio::detached);
  pool.join();
  CHECK(row == 500);
}

TEST_CASE("a coroutine awaits a join and a leave", "[async]") {
  asio::io_context context;
  cluster first(member_options("a"));
  cluster second(member_options("b"));
  first.serve();
  second.serve();
  bool has_left = false;
  asio::co_spawn(
      context,
      [&]() -> asio::awaitable<void> {
        const auto seeds =
            co_await lifering::async_join(second, seeds_of(first), asio::use_awaitable);
        CHECK(seeds);
        CHECK(second.members().size() == 2);
        const auto left = co_await lifering::async_leave(second, asio::use_awaitable);
        has_left = left.has_value();
      },
      asio::detached);
  context.run();
  CHECK(has_left);
}
#endif

#if TESTED_VERSION >= 102400
TEST_CASE("the default token is deferred, and works in a parallel group", "[async]") {
  slow_cache cache;
  asio::io_context loop;
  asio::steady_timer timer(loop, 1ms);
  std::error_code error;
  asio::experimental::make_parallel_group(lifering::async_get(cache.values, "key"),
                                          timer.async_wait(asio::deferred))
      .async_wait(
          asio::experimental::wait_for_one(),
          asio::bind_executor(loop, [&](auto, const auto& got, auto) { error = got.error(); }));
  loop.run();
  CHECK(error == errc::canceled);

  const auto get = [&]() -> asio::awaitable<void> {
    error = (co_await lifering::async_get(cache.values, "key", 0ms)).error();
  };
  asio::co_spawn(loop, get, asio::detached);
  loop.restart();
  loop.run();
  CHECK(error == errc::timed_out);
}
#endif

#if TESTED_VERSION >= 103100
TEST_CASE("the cancel_after() token cancels an operation that takes too long", "[async]") {
  slow_cache cache;
  asio::io_context loop;
  std::error_code error;
  const auto note = [&](const lifering::result<>& got) { error = got.error(); };
  lifering::async_get(cache.values, "key",
                      asio::cancel_after(1ms, asio::bind_executor(loop, note)));
  loop.run();
  CHECK(error == errc::canceled);
}
#endif

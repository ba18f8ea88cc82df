// The asynchronous operations with each kind of completion token.
#include <asio/bind_executor.hpp>
#include <asio/co_spawn.hpp>
#include <asio/detached.hpp>
#include <asio/ip/tcp.hpp>
#include <asio/use_awaitable.hpp>
#include <asio/use_future.hpp>
#include <lifering/asio.hpp>

#if defined(LIFERING_ASIO_HAS_CANCELLATION)
#include <asio/bind_cancellation_slot.hpp>
#include <asio/cancellation_signal.hpp>
#endif

#include "cluster/facade_support.hpp"
#include "support/catch.hpp"

using namespace lifering_test;
using lifering::cluster;
using lifering::errc;

namespace {

/// A seed that accepts connections and never answers.
struct silent_seed {
  asio::io_context context;
  asio::ip::tcp::acceptor acceptor{context,
                                   asio::ip::tcp::endpoint(asio::ip::address_v4::loopback(), 0)};

  std::vector<std::string> text() const {
    return {"127.0.0.1:" + std::to_string(acceptor.local_endpoint().port())};
  }
};

}  // namespace

TEST_CASE("use_future waits for each operation of a member", "[async]") {
  cluster first(member_options("a"));
  cluster second(member_options("b"));
  auto joined = lifering::async_join(second.start(), seeds_of(first.start()), asio::use_future);
  CHECK(joined.get().or_throw() == 1);
  CHECK(lifering::async_await_agreement(second, patience, asio::use_future).get());
  CHECK(lifering::async_broadcast(second, "to all", asio::use_future).get());
  auto sent = lifering::async_send_reliably(second, "a", "hello", asio::use_future);
  CHECK(sent.get().error == errc::not_listening);
  auto asked = lifering::async_query(second, {"topic", "", {"a"}}, patience, asio::use_future);
  CHECK(asked.get().or_throw().declined == lifering::member_names{"a"});
  CHECK(lifering::async_leave(second, 10s, asio::use_future).get().or_throw().acknowledged == 1);
}

TEST_CASE("a caller's mistake is returned in the result, like a network error", "[async]") {
  cluster member(member_options("a"));
  CHECK(lifering::async_join(member, {}, asio::use_future).get().error == errc::not_started);
  member.start();
  CHECK(lifering::async_join(member, {"a b"}, asio::use_future).get().error == errc::invalid_seed);
  const auto joined = lifering::async_join(member, {"127.0.0.1:1"}, asio::use_future).get();
  CHECK(joined.error == errc::no_seed_responded);
  CHECK_THAT(joined.message, Catch::Matchers::ContainsSubstring("127.0.0.1:1"));
}

TEST_CASE("a callback may be move-only, and runs on its associated executor", "[async]") {
  asio::io_context loop;
  cluster member(member_options("a"));
  member.start();
  auto move_only = std::make_unique<int>(7);
  bool called = false;
  lifering::async_join(member, {},
                       asio::bind_executor(loop, [&, move_only = std::move(move_only)](
                                                     lifering::result<std::size_t> joined) {
                         CHECK(joined);
                         CHECK(joined.value == 0);
                         CHECK(*move_only == 7);
                         CHECK(loop.get_executor().running_in_this_thread());
                         called = true;
                       }));
  loop.run();  // The operation counts as work of its executor.
  CHECK(called);
}

TEST_CASE("a ready answer is posted too, also from the handler's own executor", "[async]") {
  asio::io_context loop;
  cluster member(member_options("a"));
  const monitor watch(member.start());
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
  silent_seed seed;
  asio::io_context loop;
  std::error_code result;
  {
    cluster member(member_options("a"));
    lifering::async_join(member.start(), seed.text(), patience,
                         asio::bind_executor(loop, [&](const lifering::result<>& joined) {
                           result = joined.error;
                         }));
  }
  loop.run();
  CHECK(result == errc::canceled);
}

#if defined(LIFERING_ASIO_HAS_CANCELLATION)
TEST_CASE("a cancellation slot ends a join at once", "[async]") {
  silent_seed seed;
  asio::io_context loop;
  cluster member(member_options("a"));
  member.start();
  asio::cancellation_signal signal;
  std::error_code result;
  lifering::async_join(
      member, seed.text(), patience,
      asio::bind_cancellation_slot(signal.slot(),
                                   asio::bind_executor(loop, [&](const lifering::result<>& joined) {
                                     result = joined.error;
                                   })));
  const auto begin = std::chrono::steady_clock::now();
  signal.emit(asio::cancellation_type::terminal);
  loop.run();
  CHECK(result == errc::canceled);
  CHECK(std::chrono::steady_clock::now() - begin < patience / 2);
  signal.emit(asio::cancellation_type::terminal);  // The join has ended, so this does nothing.
}
#endif

#if defined(ASIO_HAS_CO_AWAIT)
TEST_CASE("a coroutine awaits a join and a leave", "[async]") {
  asio::io_context context;
  cluster first(member_options("a"));
  cluster second(member_options("b"));
  first.start();
  second.start();
  std::size_t acknowledged = 0;
  asio::co_spawn(
      context,
      [&]() -> asio::awaitable<void> {
        const auto seeds =
            co_await lifering::async_join(second, seeds_of(first), asio::use_awaitable);
        CHECK(seeds.or_throw() == 1);
        CHECK(second.members().size() == 2);
        const auto left = co_await lifering::async_leave(second, asio::use_awaitable);
        acknowledged = left.or_throw().acknowledged;
      },
      asio::detached);
  context.run();
  CHECK(acknowledged == 1);
}
#endif

// The router's event loop, and what a connection makes of its edge-triggered events.
#include "http/driver/event_loop.hpp"

#include <sys/socket.h>

#include <algorithm>
#include <array>
#include <stdexcept>
#include <string>
#include <thread>
#include <vector>

#include "base/system/port.hpp"
#include "http/driver/connection.hpp"
#include "http/driver/task.hpp"
#include "support/assertions/catch.hpp"

namespace event_loop_test {
namespace {

using namespace lifering;
using namespace lifering::http_detail;

struct running_loop {
  /// Runs the coroutine to its end. A lost event makes it wait until `limit`.
  void run(task<> begun) {
    const task<> outer = stop_after(std::move(begun));
    loop.run();
    if (thrown) std::rethrow_exception(thrown);
    CHECK(loop.now() < limit);
  }

  task<> stop_after(task<> begun) {
    try {
      co_await begun;
    } catch (...) {
      thrown = std::current_exception();
    }
    loop.stop();
  }

  task<> wait_for(auto is_true) {
    while (!is_true() && loop.now() < limit)
      co_await changed.wait_until(limit);
  }

  std::string warnings;
  event_loop loop{[this](const std::string& what) { warnings += what; }};
  wakeup changed{loop};
  const base::time_point limit = loop.now() + 60s;
  std::exception_ptr thrown;
};

TEST_CASE("a later deadline is kept although the timer of an earlier one still runs") {
  running_loop test;
  const auto sleep_twice = [&] -> task<> {
    const base::time_point began = test.loop.now();
    test.loop.post([&] { test.changed.notify(); });
    co_await test.changed.wait_until(began + 10ms);
    int wakeups = 0;
    for (; test.loop.now() < began + 30ms; ++wakeups)
      co_await test.changed.wait_until(began + 30ms);
    CHECK(wakeups <= 2);
  };
  test.run(sleep_twice());
}

TEST_CASE("an earlier deadline replaces a later one, and an exception reaches the caller") {
  running_loop test;
  const auto fail_later = [&] -> task<> {
    test.loop.post([&] { test.changed.notify(); });
    co_await test.changed.wait_until(test.limit);
    co_await test.changed.wait_until(test.loop.now() + 1ms);
    throw std::runtime_error("late");
  };
  CHECK_THROWS_AS(test.run(fail_later()), std::runtime_error);
  CHECK(test.loop.now() < test.limit);
}

TEST_CASE("posted work runs on the loop despite an exception, but not after its end") {
  std::optional<running_loop> test(std::in_place);
  const event_loop::sender remote = test->loop.remote();
  int calls_on_loop = 0;
  const auto call = [&] {
    calls_on_loop += remote.is_on_loop() ? 1 : 100;
    test->changed.notify();
  };
  std::jthread([&] {
    remote.post([] { throw std::runtime_error("first"); });
    remote.post(call);
  }).join();
  test->run(test->wait_for([&] { return calls_on_loop > 0; }));
  CHECK(test->warnings == "first");
  test.reset();
  CHECK_FALSE(remote.is_on_loop());
  remote.post(call);
  CHECK(calls_on_loop == 1);
}

TEST_CASE("a connection gets all input that has preceded one event, and its end") {
  const std::size_t size = GENERATE(0U, 1U, 2048U, 2049U, 2048U + (120U << 10), 150'000U);
  const bool closes = GENERATE(false, true);
  CAPTURE(size, closes);
  running_loop test;
  std::array<int, 2> ends{};
  REQUIRE(::socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, ends.data()) == 0);
  const base::descriptor far(ends[1]);
  const std::string sent(size, 'x');
  REQUIRE(::send(far.get(), sent.data(), size, 0) == std::ssize(sent));
  if (closes) ::shutdown(far.get(), SHUT_WR);

  const connection::handle link = connection::accepted({test.loop, ends[0]}, test.changed, nullptr);
  std::size_t received = 0;
  test.run(test.wait_for([&] {
    received += link->input().size();
    link->consume(link->input().size());
    return received == size && link->has_input_ended() == closes;
  }));
  CHECK(received == size);
  CHECK(link->is_reusable() == !closes);
}

TEST_CASE("all input that has arrived by a deadline is read before that wakes anybody") {
  running_loop test;
  wakeup nobody(test.loop);
  std::vector<connection::handle> links(200);
  for (connection::handle& each : links) {
    std::array<int, 2> ends{};
    REQUIRE(::socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, ends.data()) == 0);
    const base::descriptor far(ends[1]);
    each = connection::accepted({test.loop, ends[0]}, nobody, nullptr);
  }
  const auto time_out = [&] -> task<> {
    co_await test.changed.wait_until(test.loop.now());
    CHECK(std::ranges::all_of(links, &connection::has_input_ended));
  };
  test.run(time_out());
}

TEST_CASE("a connection that was reset during a pause of the loop is abandoned") {
  running_loop test;
  const base::bound_socket port =
      base::open_port({*endpoint::parse("127.0.0.1:0"), SOCK_STREAM, "port", 1}).or_throw();
  const base::descriptor listening(port.descriptor);
  connection::handle client =
      connection::open(test.loop, base::socket_address(port.address), test.changed);
  client->send("request");
  const int accepted = ::accept4(listening.get(), nullptr, nullptr, SOCK_NONBLOCK);
  const connection::handle link =
      connection::accepted({test.loop, accepted}, test.changed, nullptr);
  test.run(test.wait_for([&] { return !link->input().empty(); }));
  REQUIRE_FALSE(link->is_abandoned(0ms));

  client.reset();
  while (!link->is_abandoned(0ms) && base::steady_now() < test.limit)
    std::this_thread::sleep_for(1ms);
  CHECK(link->is_abandoned(0ms));
}

}  // namespace
}  // namespace event_loop_test

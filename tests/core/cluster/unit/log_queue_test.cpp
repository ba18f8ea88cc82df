// The queue between the threads that log and a sink that may be slow or blocked.
#include "cluster/log_queue.hpp"

#include <atomic>
#include <chrono>
#include <memory>
#include <string>
#include <thread>
#include <utility>
#include <vector>

#include "support/assertions/catch.hpp"
#include "support/assertions/eventually.hpp"
#include "support/members/log_recorder.hpp"

namespace {

using lifering::cluster_detail::log_queue;

/// A sink whose calls block until open() is called. It owns its state, as such a sink must.
struct gated_sink {
  struct shared {
    std::atomic<int> calls = 0;
    std::atomic<bool> is_open = false;
    lifering_test::log_recorder log;
  };
  std::shared_ptr<shared> state = std::make_shared<shared>();

  void operator()(lifering::log_level level, std::string_view line) const {
    ++state->calls;
    state->is_open.wait(false);
    state->log.sink()(level, line);
  }
  void open() const {
    state->is_open = true;
    state->is_open.notify_all();
  }
};

}  // namespace

TEST_CASE(
    "a sink that was blocked receives the oldest lines in order, and then the number of dropped "
    "lines") {
  const gated_sink sink;
  log_queue queue(sink, "a");
  const auto log = queue.input();
  constexpr std::size_t count = 10'000;
  log(lifering::log_level::info, "first");
  REQUIRE(lifering_test::eventually([&] { return sink.state->calls == 1; }));
  for (std::size_t i = 1; i < count; ++i)
    log(lifering::log_level::info, std::string(100, ' ') + std::to_string(i));
  const auto kept = count - queue.dropped();
  CHECK(kept > 1000);
  CHECK(kept * 100 < log_queue::max_bytes);

  sink.open();
  const auto notice = std::to_string(queue.dropped()) + " log lines were dropped";
  REQUIRE(lifering_test::eventually([&] { return sink.state->log.contains(notice); }));
  const auto lines = sink.state->log.lines();
  REQUIRE(lines.size() == kept + 1);
  for (std::size_t i = 1; i < kept; ++i)
    REQUIRE(std::stoul(lines[i]) == i);
}

TEST_CASE("closing a log queue delivers its lines and releases its sink") {
  const gated_sink sink;
  sink.open();
  log_queue queue(sink, "a");
  const auto log = queue.input();
  log(lifering::log_level::info, "before");
  queue.close();
  log(lifering::log_level::info, "after");
  queue.flush();
  CHECK(sink.state->log.lines() == std::vector<std::string>{"before"});
  CHECK(sink.state.use_count() == 1);
}

TEST_CASE("a log queue gives up on a blocked sink, and never calls it again", "[long]") {
  const gated_sink sink;
  {
    log_queue queue(sink, "a");
    queue.input()(lifering::log_level::info, "blocks");
    queue.input()(lifering::log_level::info, "is discarded");
    REQUIRE(lifering_test::eventually([&] { return sink.state->calls == 1; }));
  }
  CHECK(sink.state.use_count() == 2);  // The call that is still running keeps its sink alive.
  sink.open();
  CHECK(lifering_test::eventually([&] { return sink.state.use_count() == 1; }));
  CHECK(sink.state->log.lines() == std::vector<std::string>{"blocks"});
}

TEST_CASE("a log queue restarts its thread after an idle period", "[long]") {
  std::atomic<int> threads = 0;
  log_queue queue(
      [&](lifering::log_level, std::string_view) {
        thread_local bool is_counted = false;
        if (!std::exchange(is_counted, true)) ++threads;
      },
      "a");
  CHECK(lifering_test::eventually([&] {
    queue.input()(lifering::log_level::info, "line");
    std::this_thread::sleep_for(std::chrono::milliseconds(1200));
    return threads >= 2;
  }));
}

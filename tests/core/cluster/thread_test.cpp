// All calls concurrently, from many threads, for ThreadSanitizer and the library's assertions to
// check.
#include <thread>

#include "cluster/facade_support.hpp"
#include "support/assertions/catch.hpp"

using namespace lifering_test;
using lifering::cluster;
using lifering::errc;

namespace {

/// The errors that are legitimate while other threads join, leave and stop the object.
bool is_expected(std::error_code error) {
  for (const auto code :
       {errc::stopped, errc::busy, errc::canceled, errc::unknown_member, errc::no_seed_responded,
        errc::timed_out, errc::unreachable, errc::name_in_use}) {
    if (error == code) return true;
  }
  return !error;
}

/// Calls every query, and checks that the results are consistent.
bool is_consistent(const cluster& member) {
  const auto owner = member.owner("key");
  const auto all = member.members();
  const auto ring = member.ring();
  bool sorted = true;
  for (std::size_t i = 1; i < all.size(); ++i)
    sorted = sorted && all[i - 1].name < all[i].name;
  static_cast<void>(member.owners("key", 3));
  std::vector<lifering::member_view> views(3);
  if (member.owners("key", views) > 1 && views[0]->name == views[1]->name) std::abort();
  static_cast<void>(member.owns("key"));
  static_cast<void>(find_member(member, "a"));
  static_cast<void>(member.self());
  static_cast<void>(monitor(member).tombstones());
  static_cast<void>(monitor(member).agreement());
  static_cast<void>(monitor(member).stats());
  return sorted && (!owner || !owner->name.empty()) && ring.size() <= 3;
}

/// Calls every function that changes or sends something. Returns the first unexpected error.
std::error_code change_everything(cluster& member, int round) {
  std::error_code found;
  const auto note = [&](std::error_code error) {
    if (!is_expected(error) && !found) found = error;
  };
  note(thrown_by([&] { member.update({.metadata = "round " + std::to_string(round)}); }));
  note(thrown_by([&] { member.update({.weight = 1 + round % 2}); }));
  note(thrown_by([&] { member.update({.service = "10.0.0.1:" + std::to_string(round)}); }));
  note(thrown_by([&] { round % 3 == 0 ? member.drain() : member.serve(); }));
  note(thrown_by([&] { monitor(member).set_health(round % 5 != 0); }));
  note(messenger(member).send("a", "hello").error());
  if (round % 10 == 0) note(messenger(member).broadcast("hello all").error());
  if (round % 10 == 5) note(messenger(member).send_reliably("a", std::string(5000, 'x')).error());
  // This call waits, so that requests don't pile up in front of the joining threads.
  note(monitor(member).force_leave("nobody").error());
  messenger(member).send_reliably("a", "hello", ignore_result);
  return found;
}

constexpr int min_joins = 3;

std::error_code join_and_leave(cluster& member, const std::vector<std::string>& seeds, int round,
                               std::atomic<int>& joins) {
  auto error = monitor(member).join(seeds, 5s).error();
  if (!is_expected(error)) return error;
  if (!error) ++joins;
  // A leave is final, so give the joins time to run first.
  if (joins < min_joins || round < 60) {
    std::this_thread::sleep_for(5ms);
    return {};
  }
  error = member.leave(500ms).error();
  return is_expected(error) ? std::error_code() : error;
}

/// Runs all of these calls on several threads, and stops the member in the middle.
void call_from_many_threads(cluster& member, const std::vector<std::string>& seeds) {
  std::atomic<bool> over{false};
  std::atomic<bool> consistent{true};
  std::atomic<int> joins{0};
  std::mutex mutex;
  std::error_code wrong;
  const auto note = [&](std::error_code error) {
    const std::lock_guard lock(mutex);
    if (error) wrong = error;
  };
  std::vector<std::thread> threads;
  for (int i = 0; i < 2; ++i) {
    threads.emplace_back([&] {
      while (!over)
        consistent = consistent && is_consistent(member);
    });
    threads.emplace_back([&] {
      for (int round = 0; !over; ++round)
        note(change_everything(member, round));
    });
    threads.emplace_back([&] {
      for (int round = 0; !over; ++round)
        note(join_and_leave(member, seeds, round, joins));
    });
  }
  std::this_thread::sleep_for(700ms);
  CHECK(eventually([&] { return joins >= min_joins; }));
  std::thread other([&] { member.stop(); });
  member.stop();
  other.join();
  over = true;
  for (auto& each : threads)
    each.join();
  CHECK(consistent);
  INFO(wrong.message());
  CHECK_FALSE(wrong);
}

/// Runs both functions at the same moment.
template <class One, class Other>
void run_simultaneously(One one, Other other) {
  std::atomic<int> ready{0};
  const auto wait = [&] {
    for (++ready; ready < 2;)
      std::this_thread::yield();
  };
  std::thread beside([&] {
    wait();
    other();
  });
  wait();
  one();
  beside.join();
}

void watch(cluster& member, std::atomic<int>& inside, std::atomic<bool>& overlap) {
  const auto called = [&](const auto&) {
    if (++inside > 1) overlap = true;
    --inside;
  };
  member.on_event(called);
  messenger(member).on_message(called);
}

}  // namespace

TEST_CASE("if two threads call start() concurrently, each returns with a running member",
          "[threads]") {
  for (int round = 0; round < 50; ++round) {
    auto options = member_options("started by one of two, round " + std::to_string(round));
    options.metadata.assign(500, 'm');
    cluster member(options);
    std::atomic<int> running = 0;
    const auto start = [&] {
      running += monitor(lifering::detail::open_port(member)).running() ? 1 : 0;
    };
    run_simultaneously(start, start);
    CHECK(running == 2);
    CHECK(member.self().metadata == options.metadata);
  }
}

TEST_CASE("a cluster object that is stopped during start() stays stopped", "[threads]") {
  for (int round = 0; round < 50; ++round) {
    cluster member(member_options("a"));
    run_simultaneously([&] { lifering::detail::open_port(member); }, [&] { member.stop(); });
    CHECK(member.start().error() == errc::stopped);
    CHECK_FALSE(monitor(member).running());
  }
}

TEST_CASE("all functions of a cluster object may be called concurrently, including stop()",
          "[thread]") {
  cluster first(member_options("a"));
  messenger(first).on_message([](const lifering::message&) {});
  first.serve();
  std::atomic<int> inside{0};
  std::atomic<bool> overlap{false};
  {
    cluster second(member_options("b"));
    watch(second, inside, overlap);
    second.serve();
    call_from_many_threads(second, seeds_of(first));
  }
  CHECK(inside == 0);
  CHECK_FALSE(overlap);
}

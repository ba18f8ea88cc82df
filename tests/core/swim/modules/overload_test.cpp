// The conditions under which a member with a late event loop detects a mass start.
#include "swim/state/overload.hpp"

#include "support/assertions/catch.hpp"

namespace overload_test {
namespace {

using namespace std::chrono_literals;

/// A member with a probe interval of 500 ms that is late by 150 ms twice a second.
struct throttled_member {
  /// Runs for that long, and sees `joins` in every half second.
  void run(lifering::base::duration time, std::size_t joins, bool is_large = true) {
    for (const auto end = now + time; now < end;) {
      load.on_joins(now, joins);
      load.on_late(now += 500ms, 150ms, is_large);
    }
  }
  bool is_in_mass_start() const { return load.is_mass_start(now); }

  lifering::base::time_point now{1h};
  lifering::swim::overload load{now, 500ms};
};

TEST_CASE_METHOD(throttled_member,
                 "a member that is overloaded by mass joins returns to normal timing 12 probe "
                 "intervals after the last join",
                 "[swim][overload]") {
  run(20s, 100);
  CHECK(load.slowdown_factor(now) == 4);
  run(5500ms, 0);
  CHECK(is_in_mass_start());
  run(500ms, 0);
  CHECK_FALSE(is_in_mass_start());
  CHECK(load.is_late(now));
  CHECK(load.slowdown_factor(now) == 1);
}

TEST_CASE_METHOD(throttled_member,
                 "a member detects a mass start only if it is new, its event loop lags and many "
                 "members join a large cluster",
                 "[swim][overload]") {
  SECTION("a trickle of joins") {
    run(20s, 1);
  }
  SECTION("a small cluster") {
    run(20s, 100, false);
  }
  SECTION("a member that has run for two minutes") {
    run(2min, 100);
  }
  SECTION("a member that was paused just after its join") {
    load.on_joins(now, 1000);
    load.on_late(now += 30s, 30s, true);
  }
  SECTION("a member that is never late") {
    load.on_joins(now, 1000);
  }
  CHECK_FALSE(is_in_mass_start());
}

}  // namespace
}  // namespace overload_test

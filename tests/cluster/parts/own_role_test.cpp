// The rules that the engine drives, in virtual time: our role, readiness, and the hand-over.
#include "cluster/role/own_role.hpp"

#include "cluster/role/readiness.hpp"
#include "cluster/services.hpp"
#include "support/catch.hpp"

namespace own_role_test {
namespace {

using namespace std::chrono_literals;
using namespace lifering::cluster_detail;
using lifering::connectivity;
using lifering::member_phase;

constexpr lifering::base::time_point began{1h};

TEST_CASE("a silent seed holds up readiness for ten seconds", "[own_role]") {
  own_role ours({.name = "a"});
  ours.start(true, began);
  CHECK(ours.next_deadline() == began + 10s);
  ours.advance(began + 9999ms);
  CHECK(ours.awaits_seeds());
  ours.advance(began + 10s);
  CHECK_FALSE(ours.awaits_seeds());
  CHECK(ours.next_deadline() == lifering::base::never);
}

TEST_CASE("only the first join, just after the start, holds up readiness", "[own_role]") {
  own_role ours({.name = "a"});
  ours.start(false, began);
  CHECK_FALSE(ours.awaits_seeds());
  if (GENERATE(true, false)) {
    ours.begin_join();
    CHECK(ours.awaits_seeds());
    ours.end_join();
  } else {
    ours.advance(began + 10s);
  }
  ours.begin_join();
  CHECK_FALSE(ours.awaits_seeds());
}

TEST_CASE("a refusal makes a member unready only if it began with the first join", "[own_role]") {
  own_role ours({.name = "a"});
  ours.start(true, began);
  const auto is_ready_after = [&](std::error_code refusal) {
    ours.note_refusal(refusal);
    return readiness_in(
               {.is_running = true, .phase = member_phase::serving, .refusal = ours.refusal()}, {})
        .ready;
  };
  CHECK_FALSE(is_ready_after(lifering::errc::wrong_key));
  ours.end_join();
  CHECK_FALSE(is_ready_after(lifering::errc::wrong_placement));
  CHECK(is_ready_after({}));
  CHECK(is_ready_after(lifering::errc::wrong_key));  // A newcomer among its seeds has another key.
}

TEST_CASE("a member that must not serve alone is joining, then serves, then drains", "[own_role]") {
  own_role ours({.name = "a", .serve_alone = false});
  ours.start(true, began);
  ours.seeds_were_asked();
  CHECK(ours.current().phase == member_phase::joining);
  CHECK_FALSE(ours.consider_founding(false));
  ours.set_joined();
  CHECK(ours.advance(began).role);
  CHECK(ours.current().phase == member_phase::serving);
  CHECK(ours.consider_founding(false));
  CHECK_FALSE(ours.may_found());
  ours.confirm_founding();
  CHECK(ours.may_found());
  CHECK_FALSE(ours.consider_founding(true));
  CHECK_FALSE(ours.may_found());
  ours.begin_leave();
  ours.advance(began);
  CHECK(ours.current().phase == member_phase::draining);
}

TEST_CASE("without its peers a member is ready only if it may serve alone, or holds a lease",
          "[own_role]") {
  const lifering::options given{.serve_alone = GENERATE(true, false)};
  situation now{.is_running = true, .phase = member_phase::serving};
  CHECK(readiness_in(now, given));
  now.misses_failed_members = true;
  CHECK(readiness_in(now, given).ready == given.serve_alone);
  now.connectivity = connectivity::isolated;
  CHECK(readiness_in(now, given).ready == given.serve_alone);
  now.holds_lease = true;
  CHECK(readiness_in(now, given));
  CHECK(reason_out_of_touch(now, given, true) == "isolated");
  now.connectivity = connectivity::alone;  // Proxies need the table of the last survivor.
  CHECK(reason_out_of_touch(now, given, true).empty());
  now.connectivity = connectivity::refused;
  CHECK_FALSE(readiness_in(now, given));
}

TEST_CASE("a hand-over is awaited until a report for our phase comes, or the deadline",
          "[own_role]") {
  const auto is_done = [](const lifering::service_report& report) {
    return report.settled_in == member_phase::draining;
  };
  services parts;
  lifering::part queue;
  parts.attach(queue, "queue");
  parts.report(queue, {{.settled_in = member_phase::serving}});
  std::optional<std::error_code> ended;
  parts.await_hand_over(began + 1s, {}, [&](const outcome& all) { ended = all.error; });
  parts.advance(is_done, began + 999ms);
  CHECK_FALSE(ended.has_value());
  CHECK(parts.next_deadline() == began + 1s);
  const std::string ending = GENERATE("settled", "unavailable", "late");
  if (ending != "late") {
    const bool is_available = ending == "settled";  // Nobody waits for one that is not.
    const auto phase = is_available ? member_phase::draining : member_phase::serving;
    CHECK(parts.report(queue, {{.available = is_available, .settled_in = phase}}));
    parts.advance(is_done, began + 999ms);
    CHECK(ended == std::error_code());
  } else {
    CHECK_FALSE(parts.report(queue, {{.settled_in = member_phase::serving, .summary = "other"}}));
    CHECK(parts.report(queue, {{.settled_in = member_phase::serving, .holds_lease = true}}));
    parts.advance(is_done, began + 1s);
    CHECK(ended == make_error_code(lifering::errc::timed_out));
  }
  CHECK(parts.next_deadline() == lifering::base::never);
}

}  // namespace
}  // namespace own_role_test

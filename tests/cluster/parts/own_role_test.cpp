// A member's role, its readiness and the components' hand-over, in virtual time.
#include "cluster/role/own_role.hpp"

#include "cluster/components.hpp"
#include "cluster/role/readiness.hpp"
#include "support/catch.hpp"

namespace own_role_test {
namespace {

using namespace std::chrono_literals;
using namespace lifering::cluster_detail;
using lifering::connectivity;
using lifering::member_phase;

constexpr lifering::base::time_point began{1h};

TEST_CASE("a silent seed holds up readiness for ten seconds", "[own_role]") {
  own_role rules({.name = "a"});
  rules.start(true, began);
  CHECK(rules.next_deadline() == began + 10s);
  rules.advance(began + 9999ms);
  CHECK(rules.awaits_seeds());
  rules.advance(began + 10s);
  CHECK_FALSE(rules.awaits_seeds());
  CHECK(rules.next_deadline() == lifering::base::never);
}

TEST_CASE("only the first join, just after the start, holds up readiness", "[own_role]") {
  own_role rules({.name = "a"});
  rules.start(false, began);
  CHECK_FALSE(rules.awaits_seeds());
  if (GENERATE(true, false)) {
    rules.begin_join();
    CHECK(rules.awaits_seeds());
    rules.end_join();
  } else {
    rules.advance(began + 10s);
  }
  rules.begin_join();
  CHECK_FALSE(rules.awaits_seeds());
}

TEST_CASE("a refusal makes a member unready only if it began with the first join", "[own_role]") {
  own_role rules({.name = "a"});
  rules.start(true, began);
  const auto is_ready_after = [&](std::error_code refusal) {
    rules.note_refusal(refusal);
    return compute_readiness(
               {.is_running = true, .phase = member_phase::serving, .refusal = rules.refusal()}, {})
        .ready;
  };
  CHECK_FALSE(is_ready_after(lifering::errc::wrong_key));
  rules.end_join();
  CHECK_FALSE(is_ready_after(lifering::errc::wrong_placement));
  CHECK(is_ready_after({}));
  CHECK(is_ready_after(lifering::errc::wrong_key));  // A newcomer among its seeds has another key.
}

TEST_CASE("a member that must not serve alone is joining, then serves, then drains", "[own_role]") {
  own_role rules({.name = "a", .serve_alone = false});
  rules.start(true, began);
  rules.note_seeds_asked();
  CHECK(rules.current().phase == member_phase::joining);
  CHECK_FALSE(rules.evaluate_bootstrap(false));
  rules.set_joined();
  CHECK(rules.advance(began).role);
  CHECK(rules.current().phase == member_phase::serving);
  CHECK(rules.evaluate_bootstrap(false));
  CHECK_FALSE(rules.may_bootstrap());
  rules.confirm_bootstrap();
  CHECK(rules.may_bootstrap());
  CHECK_FALSE(rules.evaluate_bootstrap(true));
  CHECK_FALSE(rules.may_bootstrap());
  rules.begin_leave();
  rules.advance(began);
  CHECK(rules.current().phase == member_phase::draining);
}

TEST_CASE("without its peers a member is ready only if it may serve alone, or holds a lease",
          "[own_role]") {
  const lifering::options config{.serve_alone = GENERATE(true, false)};
  readiness_inputs now{.is_running = true, .phase = member_phase::serving};
  CHECK(compute_readiness(now, config));
  now.has_recently_failed_peers = true;
  CHECK(compute_readiness(now, config).ready == config.serve_alone);
  now.connectivity = connectivity::isolated;
  CHECK(compute_readiness(now, config).ready == config.serve_alone);
  now.holds_lease = true;
  CHECK(compute_readiness(now, config));
  CHECK(reason_to_distrust_ring(now, config, true) == "isolated");
  now.connectivity = connectivity::alone;  // Proxies need the table of the last survivor.
  CHECK(reason_to_distrust_ring(now, config, true).empty());
  now.connectivity = connectivity::refused;
  CHECK_FALSE(compute_readiness(now, config));
}

TEST_CASE("a hand-over is awaited until a report for our phase comes, or the deadline",
          "[own_role]") {
  const auto is_done = [](const lifering::component_report& report) {
    return report.settled_in == member_phase::draining;
  };
  components attached;
  lifering::part queue;
  attached.attach(queue, "queue");
  attached.report(queue, {{.settled_in = member_phase::serving}});
  std::optional<std::error_code> ended;
  attached.await_hand_over(began + 1s, {}, [&](const outcome& all) { ended = all.error; });
  attached.advance(is_done, began + 999ms);
  CHECK_FALSE(ended.has_value());
  CHECK(attached.next_deadline() == began + 1s);
  const std::string ending = GENERATE("settled", "unavailable", "late");
  if (ending != "late") {
    const bool is_available = ending == "settled";  // An unavailable component is not waited for.
    const auto phase = is_available ? member_phase::draining : member_phase::serving;
    CHECK(attached.report(queue, {{.available = is_available, .settled_in = phase}}));
    attached.advance(is_done, began + 999ms);
    CHECK(ended == std::error_code());
  } else {
    CHECK_FALSE(
        attached.report(queue, {{.settled_in = member_phase::serving, .summary = "other"}}));
    CHECK(attached.report(queue, {{.settled_in = member_phase::serving, .holds_lease = true}}));
    attached.advance(is_done, began + 1s);
    CHECK(ended == make_error_code(lifering::errc::timed_out));
  }
  CHECK(attached.next_deadline() == lifering::base::never);
}

}  // namespace
}  // namespace own_role_test

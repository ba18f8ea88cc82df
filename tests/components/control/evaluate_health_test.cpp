// evaluate_health(), with synthetic results of health queries.
#include <lifering/cluster/json.hpp>
#include <lifering/testing.hpp>

#include "cluster/facade_support.hpp"
#include "control/health_report.hpp"
#include "internal/internal_services.hpp"
#include "support/assertions/catch.hpp"

namespace evaluate_health_test {
namespace {

using namespace lifering_test;
using lifering::control::health_query_result;

/// The members "a", "b" and so on, which have all responded and reported no fault.
struct evidence {
  explicit evidence(std::size_t count) { resize(count); }

  void resize(std::size_t count) {
    members.resize(count);
    for (std::size_t i = 0; i < count; ++i)
      results.conditions[members[i].name = std::string(1, static_cast<char>('a' + i))];
    results.members = lifering::member_list(members);
  }

  /// `flags` has ! for rebalancing, ? for degraded, # for no descriptors, - for unhealthy, and ~
  /// for stalled.
  void report(const std::string& names, std::string_view flags, const char* text) {
    const auto has = [&](char flag) { return flags.find(flag) != flags.npos; };
    for (const char name : names)
      results.conditions[{name}] = {has('!'), has('?'), has('#'), has('-'), has('~'), text};
  }

  /// Lets a member run the ownership group "jobs".
  void run_jobs(std::size_t index, bool may_hold_keys) {
    members[index].services["lifering.leases.jobs"] = "p=1";
    if (may_hold_keys) members[index].services["jobs"] = lifering::component_ring_marker;
  }

  std::vector<lifering::member> members;
  health_query_result results;
};

TEST_CASE("each kind of fault produces the expected headline, summary and unhealthy members") {
  struct row {
    void (*change)(evidence&);
    const char* headline;
    std::string summary;
    const char* unhealthy = "";
  };
  lifering::testing::network network;
  auto options = network.options("a");
  options.placement.segment_bits = 10;
  lifering::cluster local(options);
  local.serve();
  REQUIRE(eventually([&] { return local.ring().size() == 1; }));
  const auto healthy = [&](int count) {
    return "Healthy: all " + std::to_string(count) +
           " members respond and agree on the ring (checksum " +
           lifering::fingerprint_text(local.ring().fingerprint()) + ").";
  };
  const std::string unhealthy = "Unhealthy (5 members present): ";
  const std::string see_guide = R"( for this cluster size; see "Large clusters" in the guide.)";
  const char* const unheard = "No faults found on 4 of 5 members.";
  // clang-format off
  const row rows[] = {
      {[](evidence&) {}, "All 5 members agree.", healthy(5)},
      {[](evidence& e) { e.resize(2); }, "Both members agree.", healthy(2)},
      {[](evidence& e) { e.results = {}; }, "Waiting for the first health reports from members.", unhealthy + "waiting for the first health reports from members."},
      {[](evidence& e) { e.results.conditions.erase("b"); }, unheard, unheard + std::string(R"( No health report from: "b".)")},
      {[](evidence& e) { e.report("b", "-", ""), ++e.members[1].epoch; }, unheard, unheard + std::string(R"( No health report from: "b".)")},
      {[](evidence& e) { e.report("b", "-", "x"), e.report("cd", "~", "y"); },
       R"("b" is reported unhealthy by its application, but still owns keys.)",
       unhealthy + R"("b" is reported unhealthy by its application, but still owns keys; "c" and "d" are blocked in a listener or callback.)",
       "b unhealthy c stalled d stalled "},
      {[](evidence& e) { e.report("bcd", "-", "x"), e.members[1].phase = lifering::member_phase::draining; },
       R"("c" and "d" are reported unhealthy by their applications, but still own keys.)",
       unhealthy + R"("c" and "d" are reported unhealthy by their applications, but still own keys; "b" is reported unhealthy by its application, and owns no keys. Not serving: "b" (draining).)",
       "b unhealthy c unhealthy d unhealthy "},
      {[](evidence& e) { e.results.with_other_key = {*lifering::endpoint::parse("10.0.0.9:1")}; },
       "The cluster is split by an encryption key mismatch.",
       unhealthy + "the cluster is split by an encryption key mismatch (this member has no encryption key, but a different key is in use at 10.0.0.9:1; install the same key file on all members)."},
      {[](evidence& e) { e.resize(1), e.results.join_problem = "x\n"; },
       "This member is alone.", R"(Unhealthy (1 member present): this member is alone (x\x0a).)", "a alone "},
      {[](evidence& e) { e.results.unresponsive = {"b", "gone"}; },
       R"("b" is not responding.)", unhealthy + R"("b" is not responding.)", "b unresponsive "},
      {[](evidence& e) { e.results.unresponsive = {"b", "c", "d"}; },
       R"("b", "c" and "d" are not responding.)", unhealthy + R"("b", "c" and "d" are not responding.)", "b unresponsive c unresponsive d unresponsive "},
      {[](evidence& e) { e.results.unresponsive = {"b", "c", "d", "e"}; },
       "4 members are not responding.", unhealthy + R"("b", "c", "d" and "e" are not responding.)", "b unresponsive c unresponsive d unresponsive e unresponsive "},
      {[](evidence& e) { e.results.unresponsive = {"b"}, e.results.differing = {"b", "c", "d", "e", "gone"}; },
       R"("b" is not responding.)", unhealthy + R"("b" is not responding; "b", "c", "d" and "e" disagree with this member about the ring or member list.)",
       "b unresponsive c differing d differing e differing "},
      {[](evidence& e) { e.results.differing = {"b"}, e.results.is_changing = true; },
       R"("b" disagrees with this member about the ring or member list.)",
       unhealthy + R"("b" disagrees with this member about the ring or member list (the cluster is still changing).)", "b differing "},
      {[](evidence& e) { e.results.blocked = {"b", "c", "UDP"}; },
       R"(UDP is blocked between "b" and "c".)", unhealthy + R"(UDP is blocked between "b" and "c".)", "b blocked c blocked "},
      {[](evidence& e) { e.results.blocked = {"b", "gone", "UDP"}; }, "All 5 members agree.", healthy(5)},
      {[](evidence& e) { e.report("a", "#?!", "outdated"); }, "All 5 members agree.", healthy(5)},
      {[](evidence& e) { e.results.conditions["b"] = {.component_reports = "x", .has_warning = true}; },
       "A member reports a warning.", R"(Warning (5 members present): "b" reports x.)"},
      {[](evidence& e) {
         for (const char* name : {"b", "c", "d", "e"}) e.results.conditions[name] = {.component_reports = "x", .has_warning = true};
         e.results.conditions["e"].component_reports += ", y";
       }, "A member reports a warning.", R"(Warning (5 members present): "e" reports x, y; "b" reports x.)"},
      {[](evidence& e) { e.report("b", "#", ""); },
       R"("b" is out of file descriptors (increase the limit or restart it).)",
       unhealthy + R"("b" is out of file descriptors (increase the limit or restart it).)", "b exhausted "},
      {[](evidence& e) { e.report("bc", "?!", "x"); },
       R"("b" and "c" have degraded components.)",
       unhealthy + R"("b" and "c" have degraded components ("b" reports x); "b" and "c" are migrating data or cannot serve requests.)",
       "b degraded c degraded "},
      {[](evidence& e) { e.report("b", "!", "1"), e.report("c", "!", "2"), e.report("d", "!", "3"), e.report("e", "!", "4"); },
       "4 members are migrating data or cannot serve requests.",
       unhealthy + R"("b", "c", "d" and "e" are migrating data or cannot serve requests ("b" reports 1; "c" reports 2; "d" reports 3).)",
       "b rebalancing c rebalancing d rebalancing e rebalancing "},
      {[](evidence& e) { e.members[1].phase = lifering::member_phase::draining, e.results.balancers = {"It is paused."}; },
       "All 5 members agree.", healthy(5) + R"( Not serving: "b" (draining). It is paused.)"},
      {[](evidence& e) { e.resize(7), e.members[6].weight = 0; }, "All 7 members agree.", healthy(7)},
      {[](evidence& e) { e.resize(7); }, "All 7 members agree.",
       healthy(7) + " The ring has 1024 segments for 7 members, so keys are distributed unevenly. Set placement.segment_bits = 11" + see_guide},
      {[](evidence& e) { e.results.conditions["b"] = {.quorum = 6, .is_below_quorum = true}, e.members[1].phase = lifering::member_phase::draining; },
       R"("b" has no quorum.)",
       unhealthy + R"("b" has no quorum (in contact with fewer than 6 members); only 5 of the 6 members required by the quorum of "b" are present. Not serving: "b" (no quorum).)",
       "b quorum "},
      {[](evidence& e) { e.members[1].state = lifering::member_state::suspect; },
       R"("b" is not responding.)", unhealthy + R"("b" is not responding.)", "b unresponsive "},
      {[](evidence& e) { e.results.unresponsive = e.results.differing = {"b"}, e.results.blocked = {"c", "b", "UDP"}, ++e.members[1].epoch; },
       unheard, unheard + std::string(R"( No health report from: "b".)")},
      {[](evidence& e) { e.results.conditions["b"] = {.is_rebalancing = true, .is_on_schedule = true}; },
       "All 5 members agree.", healthy(5) + R"( Moving data: "b".)"},
      {[](evidence& e) { e.results.conditions["b"].loss_age = 59s, e.results.conditions["c"] = {.unprotected_keys = 2, .loss_age = 150s}; },
       "State may have been lost.",
       R"(Warning (5 members present): state may have been lost on "b" (59 s ago) and "c" (2 min ago); state has no backup on "c" (2 keys).)"},
      {[](evidence& e) { e.results.conditions["b"].unprotected_keys = 1, e.results.unresponsive = {"c"}; },
       R"("c" is not responding. Some state has no backup.)",
       unhealthy + R"("c" is not responding. State has no backup on "b" (1 key).)", "c unresponsive "},
      {[](evidence& e) { e.results.conditions["b"] = {.quorum = 3, .overrides_quorum = true}; },
       R"("b" ignores its quorum, because it was uncordoned.)", unhealthy + R"("b" ignores its quorum, because it was uncordoned.)", "b quorum "},
      {[](evidence& e) { e.results.conditions["b"].accepts_unencrypted = true; }, "All 5 members agree.",
       healthy(5) + R"( The cluster is not protected by encryption yet: "b" accepts unencrypted traffic. Run lifering keys list for the modes, and see "Turn on encryption" in the guide.)"},
      {[](evidence& e) { e.run_jobs(1, false), e.run_jobs(2, true); }, "All 5 members agree.", healthy(5)},
      {[](evidence& e) { e.run_jobs(1, true), e.members[1].weight = 0; },
       R"(No member holds the keys of "jobs".)", unhealthy + R"(no member holds the keys of "jobs".)"},
      {[](evidence& e) { e.run_jobs(1, false); }, R"(No member holds the keys of "jobs".)", unhealthy + R"(no member holds the keys of "jobs".)"}};
  // clang-format on
  for (const row& each : rows) {
    evidence given(5);
    each.change(given);
    const auto health = evaluate_health(local, given.results, lifering::member_list(given.members));
    std::string marked;
    for (const auto& [name, cause] : health.unhealthy)
      marked += name + ' ' + cause + ' ';
    CHECK(health.headline + '\n' + health.summary + '\n' + marked ==
          each.headline + ('\n' + each.summary) + '\n' + each.unhealthy);
  }
}

TEST_CASE("a member is indispensable if another one would lose its quorum without it") {
  struct row {
    void (*change)(evidence&);
    lifering::member_names indispensable;
  };
  lifering::testing::network network;
  auto options = network.options("a");
  options.quorum = 2;
  lifering::cluster local(options);
  // A member whose row sets no quorum is of a version that doesn't report it.
  // clang-format off
  const row rows[] = {
      {[](evidence&) {}, {}},
      {[](evidence& e) { e.resize(2); }, {"a", "b"}},
      {[](evidence& e) { e.resize(2), e.results.conditions["b"].quorum = 0; }, {"b"}},
      {[](evidence& e) { e.results.conditions["c"].quorum = 3; }, {"a", "b"}},
      {[](evidence& e) { e.results.conditions["c"].quorum = 4; }, {}},
      {[](evidence& e) { e.members[2].phase = lifering::member_phase::draining; }, {}},
      {[](evidence& e) { e.members[2].weight = 0; }, {"a", "b"}},
      {[](evidence& e) { e.members[2].state = lifering::member_state::suspect; }, {"a", "b"}}};
  // clang-format on
  for (const row& each : rows) {
    CAPTURE(&each - rows);
    evidence given(3);
    each.change(given);
    const auto health = evaluate_health(local, given.results, lifering::member_list(given.members));
    CHECK(health.indispensable == each.indispensable);
    CHECK((health.summary.find("No member can be spared") == std::string::npos) ==
          each.indispensable.empty());
  }
}

}  // namespace
}  // namespace evaluate_health_test

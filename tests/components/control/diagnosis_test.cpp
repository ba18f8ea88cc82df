// The conclusions of `lifering why`, from synthetic evidence. tests/hosts has real faults.
#include "control/diagnosis.hpp"

#include "support/assertions/catch.hpp"

namespace diagnosis_test {
namespace {

using namespace lifering;
using control::process_evidence;

/// The evidence about the healthy member "b", after a change.
process_evidence evidence_after(void (*change)(process_evidence&)) {
  member peer;
  peer.name = "b";
  process_evidence evidence{.is_joined = true, .listed_member = peer, .member_with_name = peer};
  evidence.inspected.name = "b";
  evidence.inspected.same_placement = evidence.inspected.udp_arrived =
      evidence.inspected.tcp_connected = true;
  evidence.target_to_us = {true, true};
  evidence.peers_to_target = evidence.peers_to_us = {{"c", {true, true}}, {"d", {true, true}}};
  evidence.address = endpoint::v4({10, 0, 0, 2}, 2);
  evidence.self.address = endpoint::v4({10, 0, 0, 1}, 1);
  change(evidence);
  return evidence;
}

/// Each finding as "CAUSE SIDE".
std::string findings_after(void (*change)(process_evidence&)) {
  std::string all;
  for (const control::finding& each : diagnose(evidence_after(change)))
    all += each.cause + ' ' + each.side;
  return all;
}

process_evidence& unresponsive(process_evidence& c) {
  c.inspected.udp = c.inspected.tcp = errc::timed_out;
  c.inspected.tcp_connected = false;
  c.peers_to_target = {{"c", {}}};
  return c;
}

process_evidence& without_tcp(process_evidence& c) {
  c.inspected.tcp = errc::timed_out;
  return c;
}

TEST_CASE("if the transport is TLS, a diagnosis never mentions UDP") {
  // clang-format off
  const std::pair<const char*, void (*)(process_evidence&)> rows[] = {
      {"none", [](process_evidence&) {}},
      {"host_gone", [](process_evidence& c) { unresponsive(c); }},
      {"tcp_blocked", [](process_evidence& c) { c.inspected.udp = errc::timed_out; }},
      {"tcp_blocked", [](process_evidence& c) { c.target_to_us = {false, false}; }},
      {"wrong_address", [](process_evidence& c) { c.responds_as_advertised = false; }},
      {"wrong_transport", [](process_evidence& c) { c.inspected.tcp = errc::wrong_transport; }}};
  // clang-format on
  for (const auto& [cause, change] : rows) {
    auto evidence = evidence_after(change);
    evidence.transport = "TLS";
    auto findings = diagnose(evidence);
    if (findings.empty()) findings.push_back(healthy_finding(evidence, ring_snapshot()));
    REQUIRE(findings.size() == 1);
    CHECK(findings[0].cause == cause);
    CAPTURE(findings[0].explanation);
    CHECK(findings[0].explanation.find("UDP") == std::string::npos);
  }
}

TEST_CASE(
    "if the target accepts a connection but doesn't respond, the diagnosis mentions a sidecar "
    "proxy") {
  auto evidence = evidence_after([](process_evidence& c) { unresponsive(c); });
  evidence.transport = GENERATE("", "TCP");
  evidence.inspected.tcp_connected = true;
  evidence.inspected.tcp = GENERATE(errc::timed_out, errc::busy);
  evidence.listed_member->state = member_state::failed;
  CHECK_THAT(diagnose(evidence).at(0).explanation, Catch::Matchers::ContainsSubstring("sidecar"));
  evidence.listed_member->state = member_state::left;
  CHECK(diagnose(evidence).at(0).cause == "left");
}

TEST_CASE(
    "with the TCP transport, the diagnosis of a refused connection mentions this member's own "
    "sidecar") {
  auto evidence = evidence_after(
      [](process_evidence& c) { unresponsive(c).inspected.udp = errc::unreachable; });
  evidence.transport = "TCP";
  CHECK_THAT(diagnose(evidence).at(0).explanation,
             Catch::Matchers::ContainsSubstring("own sidecar"));
}

TEST_CASE("a transport mismatch is blamed on the target only if it is not already a member") {
  auto evidence =
      evidence_after([](process_evidence& c) { c.inspected.tcp = errc::wrong_transport; });
  CHECK(diagnose(evidence).at(0).side == "unknown");
  evidence.listed_member.reset();
  CHECK(diagnose(evidence).at(0).side == "there");
}

TEST_CASE(
    "for each network or configuration fault, the diagnosis reports the cause and which side is at "
    "fault") {
  // clang-format off
  const std::pair<const char*, void (*)(process_evidence&)> rows[] = {
      {"", [](process_evidence&) {}},
      {"", [](process_evidence& c) { c.inspected.tcp = errc::busy; }},
      {"wrong_version there", [](process_evidence& c) { c.inspected.tcp = errc::wrong_version; }},
      {"other_program there", [](process_evidence& c) { c.inspected.tcp = errc::not_a_member; }},
      {"wrong_key unknown", [](process_evidence& c) { c.inspected.tcp = errc::wrong_key, c.is_joined = false; }},
      {"wrong_address there", [](process_evidence& c) { c.responds_as_advertised = false; }},
      {"name_in_use there", [](process_evidence& c) { c.inspected.epoch = 9, c.inspected.advertised.port = 9; }},
      {"", [](process_evidence& c) { c.inspected.epoch = 9; }},
      {"host_gone there", [](process_evidence& c) { unresponsive(c); }},
      {"host_gone unknown", [](process_evidence& c) { unresponsive(c).is_joined = false; }},
      {"not_allowed here", [](process_evidence& c) { unresponsive(c).inspected.tcp = errc::invalid_address; }},
      {"path_blocked between", [](process_evidence& c) { unresponsive(c).peers_to_target["d"].tcp = true; }},
      {"process_hangs there", [](process_evidence& c) { unresponsive(c).inspected.tcp_connected = true; }},
      {"connection_closed there", [](process_evidence& c) { unresponsive(c).inspected.tcp_connected = true, c.inspected.tcp = errc::unreachable; }},
      {"left there", [](process_evidence& c) { unresponsive(c).listed_member->state = member_state::left; }},
      {"process_gone there", [](process_evidence& c) { unresponsive(c).inspected.udp = errc::unreachable; }},
      {"tcp_blocked between", [](process_evidence& c) { without_tcp(c); }},
      {"tcp_blocked there", [](process_evidence& c) { without_tcp(c).peers_to_target = {{"c", {true, false}}}; }},
      {"tcp_blocked here", [](process_evidence& c) { without_tcp(c).peers_to_us = {{"c", {true, false}}}; }},
      {"tcp_blocked there", [](process_evidence& c) { without_tcp(c).listed_member.reset(); }},
      {"udp_blocked between", [](process_evidence& c) { c.target_to_us->udp = false; }},
      {"udp_blocked between", [](process_evidence& c) { c.inspected.udp_arrived = false; }},
      {"tcp_blocked between", [](process_evidence& c) { c.target_to_us->tcp = false; }},
      {"udp_blocked between", [](process_evidence& c) { c.peers_to_target["c"].udp = false; }},
      {"", [](process_evidence& c) { c.peers_to_target["c"].udp = c.peers_to_us["c"].udp = false; }},
      {"flap_damped there", [](process_evidence& c) { c.health.faults = {{"flap_damped", {"b"}, ""}}; }},
      {"not_joined there", [](process_evidence& c) { c.member_with_name.reset(); }},
      {"not_joined here", [](process_evidence& c) { c.self.name = "b", c.is_joined = false; }},
      {"", [](process_evidence& c) { c.health.faults = {{"degraded", {"c"}, ""}}; }},
      {"degraded there", [](process_evidence& c) { c.health.faults = {{"degraded", {"c", "b"}, ""}}; }},
      {"no_queries there", [](process_evidence& c) { c.health.faults = {{"unresponsive", {"b"}, ""}}; }}};
  // clang-format on
  for (const auto& row : rows) {
    INFO("row " << &row - rows);
    CHECK(findings_after(row.second) == row.first);
  }
}

TEST_CASE("each explanation names the process, what was observed, and the remedy") {
  using evidence = process_evidence;
  const std::string b = R"("b" at 10.0.0.2:2)";
  const std::string no_response =
      b + R"( does not respond over UDP or TCP, and is also unreachable from "c")";
  const std::string anywhere =
      ". Allow UDP port 2, inbound and outbound, on both hosts and on any firewall between them.";
  const std::string not_joined =
      " is running, but has not joined the cluster. For details, run lifering status on its host. ";
  const std::string healthy =
      b + " is a healthy, serving member. UDP and TCP work in both directions.";
  // clang-format off
  const std::pair<void (*)(evidence&), std::string> rows[] = {
      {[](evidence& c) { c.inspected.same_placement = false, c.inspected.detail = "x", c.inspected.name = ""; },
       "The process at 10.0.0.2:2 uses different placement options (x). Restart the process with the same placement options as the existing members."},
      {[](evidence& c) { c.inspected.tcp = errc::not_a_member, c.is_joined = false; },
       b + " does not use the lifering protocol. This member has no peers, so check its own settings first."
           " If they are correct, verify the address, and check which program is listening on that port."},
      {[](evidence& c) { unresponsive(c).inspected.name = "", c.other_failures = 1; },
       no_response + ". Its host is down or partitioned from the cluster. Restore the host, or remove the member with lifering force-leave."},
      {[](evidence& c) { unresponsive(c).other_failures = 2; },
       no_response + ". Its host is down or partitioned from the cluster. Because 2 other members have also failed, check for a network partition first."},
      {[](evidence& c) { unresponsive(c).is_joined = false, c.peers_to_target = {}; },
       b + " does not respond over UDP or TCP. This member cannot reach any peer either, so check the local network first, and then the remote host."},
      {[](evidence& c) { c.inspected.udp_arrived = c.target_to_us->udp = false; }, "UDP is blocked from this member to " + b + anywhere},
      {[](evidence& c) { c.inspected.udp = errc::timed_out; }, "UDP is blocked from " + b + " to this member" + anywhere},
      {[](evidence& c) { c.peers_to_target["c"].udp = false; }, R"(UDP is blocked from "c" to )" + b + anywhere},
      {[](evidence& c) { without_tcp(c).target_to_us->tcp = false, c.peers_to_us = {{"c", {true, false}}}; },
       "TCP is blocked in both directions between this member and " + b +
           ". Every peer that tested the connection failed to reach this member. Allow TCP port 1, inbound and outbound, on this member's host."},
      {[](evidence& c) { c.health.faults = {{"flap_damped", {"b"}, "x"}}; },
       "x. To prevent further failures, check its host for process pauses or packet loss. To give it keys now, run lifering uncordon NAME."},
      {[](evidence& c) { c.member_with_name.reset(); }, b + not_joined + "To connect this member to that process, run lifering join 10.0.0.2:2."},
      {[](evidence& c) { c.self.name = "b", c.is_joined = false; }, b + not_joined + "To join a cluster, run lifering join with a member's address."},
      {[](evidence& c) { c.member_with_name.reset(), c.inspected.join_problem = "x", c.address = *endpoint::parse("[::2]:2"); },
       R"("b" at [::2]:2 is running, but cannot join (x). Check its seed addresses. To connect this member to that process, run lifering join '[::2]:2'.)"},
      {[](evidence& c) { c.self.name = "b", c.is_joined = false, c.inspected.join_problem = "x"; },
       b + " is running, but cannot join (x). Check its seed addresses. To diagnose a seed, run lifering why SEED."},
      {[](evidence& c) { c.health.faults = {{"degraded", {"b"}, "x"}, {"unresponsive", {"b"}, "y"}}; },
       b + " is unhealthy: x." + b + " is unhealthy: y."},
      {[](evidence& c) { c.member_with_name->phase = member_phase::draining, c.target_to_us.reset(), c.health.faults = {{"", {}, "x"}}; },
       b + " is a healthy, draining member. UDP and TCP work from this member to that address. However, the cluster is unhealthy: x."},
      {[](evidence& c) { c.member_with_name->claims.dedicated = true; },
       healthy + " The member owns no keys, because it is reserved for pinned keys, and no key is pinned to it."},
      {[](evidence&) {}, healthy + " The member owns no keys, because the ring has too few segments to assign one to a member with this weight."}};
  // clang-format on
  for (const auto& row : rows) {
    const evidence given = evidence_after(row.first);
    std::string text;
    for (const control::finding& each : diagnose(given))
      text += each.explanation;
    if (text.empty()) text = healthy_finding(given, ring_snapshot()).explanation;
    CHECK(text == row.second);
  }
}

}  // namespace
}  // namespace diagnosis_test

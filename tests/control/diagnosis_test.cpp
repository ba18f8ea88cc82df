// The conclusions of `lifering why`, from evidence that is made up. tests/hosts has real faults.
#include "control/diagnosis.hpp"

#include "support/catch.hpp"

namespace diagnosis_test {
namespace {

using namespace lifering;
using control::process_evidence;

/// Each finding as "CAUSE SIDE", after a change to the evidence of a healthy member.
std::string verdict_after(void (*change)(process_evidence&)) {
  member peer;
  peer.name = "b";
  process_evidence evidence{.is_joined = true, .listed_member = peer, .member_with_name = peer};
  evidence.inspected.name = "b";
  evidence.inspected.same_placement = evidence.inspected.udp_arrived =
      evidence.inspected.tcp_connected = true;
  evidence.target_to_us = {true, true};
  evidence.peers_to_target = evidence.peers_to_us = {{"c", {true, true}}, {"d", {true, true}}};
  change(evidence);
  std::string all;
  for (const control::finding& each : diagnose(evidence))
    all += each.cause + ' ' + each.side;
  return all;
}

process_evidence& silent(process_evidence& c) {
  c.inspected.udp = c.inspected.tcp = errc::timed_out;
  c.inspected.tcp_connected = false;
  c.peers_to_target = {{"c", {}}};
  return c;
}

process_evidence& without_tcp(process_evidence& c) {
  c.inspected.tcp = errc::timed_out;
  return c;
}

TEST_CASE("each kind of evidence has its own cause, and its own side to repair") {
  // clang-format off
  const std::pair<const char*, void (*)(process_evidence&)> rows[] = {
      {"", [](process_evidence&) {}},
      {"", [](process_evidence& c) { c.inspected.tcp = errc::busy; }},
      {"wrong_version there", [](process_evidence& c) { c.inspected.tcp = errc::wrong_version; }},
      {"other_program there", [](process_evidence& c) { c.inspected.tcp = errc::not_a_member; }},
      {"wrong_key unknown", [](process_evidence& c) { c.inspected.tcp = errc::wrong_key, c.is_joined = false; }},
      {"wrong_address there", [](process_evidence& c) { c.answers_as_advertised = false; }},
      {"name_in_use there", [](process_evidence& c) { c.inspected.epoch = 9, c.inspected.advertised.port = 9; }},
      {"", [](process_evidence& c) { c.inspected.epoch = 9; }},
      {"host_gone there", [](process_evidence& c) { silent(c); }},
      {"host_gone unknown", [](process_evidence& c) { silent(c).is_joined = false; }},
      {"not_allowed here", [](process_evidence& c) { silent(c).inspected.tcp = errc::invalid_address; }},
      {"path_blocked between", [](process_evidence& c) { silent(c).peers_to_target["d"].tcp = true; }},
      {"process_hangs there", [](process_evidence& c) { silent(c).inspected.tcp_connected = true; }},
      {"connection_closed there", [](process_evidence& c) { silent(c).inspected.tcp_connected = true, c.inspected.tcp = errc::unreachable; }},
      {"left there", [](process_evidence& c) { silent(c).listed_member->state = member_state::left; }},
      {"process_gone there", [](process_evidence& c) { silent(c).inspected.udp = errc::unreachable; }},
      {"tcp_blocked between", [](process_evidence& c) { without_tcp(c); }},
      {"tcp_blocked there", [](process_evidence& c) { without_tcp(c).peers_to_target = {{"c", {true, false}}}; }},
      {"tcp_blocked here", [](process_evidence& c) { without_tcp(c).peers_to_us = {{"c", {true, false}}}; }},
      {"tcp_blocked there", [](process_evidence& c) { without_tcp(c).listed_member.reset(); }},
      {"udp_blocked between", [](process_evidence& c) { c.target_to_us->udp = false; }},
      {"udp_blocked between", [](process_evidence& c) { c.inspected.udp_arrived = false; }},
      {"tcp_blocked between", [](process_evidence& c) { c.target_to_us->tcp = false; }},
      {"udp_blocked between", [](process_evidence& c) { c.peers_to_target["c"].udp = false; }},
      {"", [](process_evidence& c) { c.peers_to_target["c"].udp = c.peers_to_us["c"].udp = false; }},
      {"held_down there", [](process_evidence& c) { c.flap_damping_left = std::chrono::seconds{1}; }},
      {"not_joined there", [](process_evidence& c) { c.member_with_name.reset(); }},
      {"not_joined here", [](process_evidence& c) { c.self.name = "b", c.is_joined = false; }},
      {"", [](process_evidence& c) { c.health.faults = {{"degraded", {"c"}, ""}}; }},
      {"degraded there", [](process_evidence& c) { c.health.faults = {{"degraded", {"c", "b"}, ""}}; }},
      {"no_queries there", [](process_evidence& c) { c.health.faults = {{"silent", {"b"}, ""}}; }}};
  // clang-format on
  for (const auto& row : rows) {
    INFO("row " << &row - rows);
    CHECK(verdict_after(row.second) == row.first);
  }
}

}  // namespace
}  // namespace diagnosis_test

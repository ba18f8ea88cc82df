// The conclusions of `lifering why`, from evidence that is made up. tests/hosts has real faults.
#include "control/diagnosis.hpp"

#include "support/catch.hpp"

namespace diagnosis_test {
namespace {

using namespace lifering;
using control::case_file;

/// Each finding as "CAUSE SIDE", after a change to the evidence of a healthy member.
std::string verdict_after(void (*change)(case_file&)) {
  member peer;
  peer.name = "b";
  case_file evidence{.is_joined = true, .expected = peer, .name_holder = peer};
  evidence.found.name = "b";
  evidence.found.same_placement = evidence.found.udp_arrived = evidence.found.tcp_connected = true;
  evidence.to_us = {true, true};
  evidence.witnesses_to_it = evidence.witnesses_to_us = {{"c", {true, true}}, {"d", {true, true}}};
  change(evidence);
  std::string all;
  for (const control::finding& each : diagnose(evidence))
    all += each.cause + ' ' + each.side;
  return all;
}

case_file& silent(case_file& c) {
  c.found.udp = c.found.tcp = errc::timed_out;
  c.found.tcp_connected = false;
  c.witnesses_to_it = {{"c", {}}};
  return c;
}

case_file& without_tcp(case_file& c) {
  c.found.tcp = errc::timed_out;
  return c;
}

TEST_CASE("each kind of evidence has its own cause, and its own side to repair") {
  // clang-format off
  const std::pair<const char*, void (*)(case_file&)> rows[] = {
      {"", [](case_file&) {}},
      {"", [](case_file& c) { c.found.tcp = errc::busy; }},
      {"wrong_version there", [](case_file& c) { c.found.tcp = errc::wrong_version; }},
      {"other_program there", [](case_file& c) { c.found.tcp = errc::not_a_member; }},
      {"wrong_key unknown", [](case_file& c) { c.found.tcp = errc::wrong_key, c.is_joined = false; }},
      {"wrong_address there", [](case_file& c) { c.answers_as_advertised = false; }},
      {"name_in_use there", [](case_file& c) { c.found.epoch = 9, c.found.advertised.port = 9; }},
      {"", [](case_file& c) { c.found.epoch = 9; }},
      {"host_gone there", [](case_file& c) { silent(c); }},
      {"host_gone unknown", [](case_file& c) { silent(c).is_joined = false; }},
      {"not_allowed here", [](case_file& c) { silent(c).found.tcp = errc::invalid_address; }},
      {"path_blocked between", [](case_file& c) { silent(c).witnesses_to_it["d"].tcp = true; }},
      {"process_hangs there", [](case_file& c) { silent(c).found.tcp_connected = true; }},
      {"connection_closed there", [](case_file& c) { silent(c).found.tcp_connected = true, c.found.tcp = errc::unreachable; }},
      {"left there", [](case_file& c) { silent(c).expected->state = member_state::left; }},
      {"process_gone there", [](case_file& c) { silent(c).found.udp = errc::unreachable; }},
      {"tcp_blocked between", [](case_file& c) { without_tcp(c); }},
      {"tcp_blocked there", [](case_file& c) { without_tcp(c).witnesses_to_it = {{"c", {true, false}}}; }},
      {"tcp_blocked here", [](case_file& c) { without_tcp(c).witnesses_to_us = {{"c", {true, false}}}; }},
      {"tcp_blocked there", [](case_file& c) { without_tcp(c).expected.reset(); }},
      {"udp_blocked between", [](case_file& c) { c.to_us->udp = false; }},
      {"udp_blocked between", [](case_file& c) { c.found.udp_arrived = false; }},
      {"tcp_blocked between", [](case_file& c) { c.to_us->tcp = false; }},
      {"udp_blocked between", [](case_file& c) { c.witnesses_to_it["c"].udp = false; }},
      {"", [](case_file& c) { c.witnesses_to_it["c"].udp = c.witnesses_to_us["c"].udp = false; }},
      {"held_down there", [](case_file& c) { c.hold_down = std::chrono::seconds{1}; }},
      {"not_joined there", [](case_file& c) { c.name_holder.reset(); }},
      {"not_joined here", [](case_file& c) { c.self.name = "b", c.is_joined = false; }},
      {"", [](case_file& c) { c.health.faults = {{"degraded", {"c"}, ""}}; }},
      {"degraded there", [](case_file& c) { c.health.faults = {{"degraded", {"c", "b"}, ""}}; }},
      {"no_queries there", [](case_file& c) { c.health.faults = {{"silent", {"b"}, ""}}; }}};
  // clang-format on
  for (const auto& row : rows) {
    INFO("row " << &row - rows);
    CHECK(verdict_after(row.second) == row.first);
  }
}

}  // namespace
}  // namespace diagnosis_test

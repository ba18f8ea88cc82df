// From what is known about a process to the reasons why it is not a healthy member. Pure functions;
// why.cpp collects the evidence.
#pragma once

#include <chrono>
#include <lifering/member.hpp>
#include <lifering/metrics.hpp>
#include <map>
#include <optional>
#include <string>
#include <vector>

namespace lifering::control {

struct finding {
  std::string cause;        ///< Such as "wrong_key"; README.md lists them.
  std::string side;         ///< Where to act: "there", "here", "between" or "unknown".
  std::string explanation;  ///< Cause, side and remedy.
};

/// The protocols over which one member has got an answer from another.
struct reach {
  bool udp = false;
  bool tcp = false;
};
using reach_by_member = std::map<std::string, reach>;

reach reach_of(const inspection& found);

struct case_file {
  member self{};
  bool is_joined = false;  ///< Whether other members agree with our own configuration.

  endpoint address{};
  std::optional<member> expected{};  ///< The member or tombstone that we have at this address.
  inspection found{};
  std::optional<member> name_holder{};  ///< The present member with the name that the process gave.
  bool answers_as_advertised = true;

  std::optional<reach> to_us{};  ///< From the process itself, if it is a member.
  reach_by_member witnesses_to_it{};
  reach_by_member witnesses_to_us{};
  std::size_t other_failures = 0;
  bool ignores_queries = false;

  bool has_answered() const { return !found.udp || !found.tcp; }
  bool is_silent() const { return !has_answered() && !found.tcp_connected; }
};

/// Empty for a healthy member.
std::vector<finding> diagnose(const case_file& evidence);

/// What it means that the member `by` has turned a sender away, that long ago.
finding diagnose(const rejection& rejected, const std::string& by, std::chrono::seconds age);

finding healthy(const case_file& evidence);
finding unheard_of(const std::string& name);

/// A process of another name answers at the member's address.
finding displaced(const member& known, const std::string& by);

}  // namespace lifering::control

// Explains why a process is not a healthy member. why.cpp collects the evidence over the network;
// the functions here only draw conclusions from it, and have no side effects.
#pragma once

#include <chrono>
#include <lifering/cluster/member.hpp>
#include <lifering/detail/diagnostics.hpp>
#include <lifering/ring.hpp>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "control/verdict.hpp"

namespace lifering::control {

struct finding {
  std::string cause;  ///< Such as "wrong_key"; examples/guide/http.md lists them.
  /// Where the fault must be repaired: "here" (the host of this member), "there" (the host of the
  /// examined process), "between" the two, or "unknown".
  std::string side;
  std::string explanation;  ///< A sentence for the operator, with the cause and its remedy.
};

/// The protocols over which one member has got an answer from another.
struct reach {
  bool udp = false;
  bool tcp = false;
};
using reach_by_member = std::map<std::string, reach>;

reach reach_of(const inspection& found);

/// The evidence about one examined process. A witness is another member that we have asked to try
/// the same paths, which tells a fault of our host from a fault of the other.
struct case_file {
  member self{};
  bool is_joined = false;  ///< Whether we have peers, which proves that our own settings are right.

  endpoint address{};
  /// The member, present or gone, that our view lists at `address`.
  std::optional<member> expected{};
  inspection found{};
  /// The present member that has the name with which the process answered. It may be the process
  /// itself, or another one with the same name.
  std::optional<member> name_holder{};
  bool answers_as_advertised = true;

  /// Whether the process can reach us. Known only if it is a member, and has answered that
  /// question.
  std::optional<reach> to_us{};
  reach_by_member witnesses_to_it{};  ///< Whether each witness can reach the process.
  reach_by_member witnesses_to_us{};  ///< Whether each witness can reach us.
  std::size_t other_failures = 0;     ///< How many other members have failed.
  /// For how much longer the process stays out of the ring, if it is held down.
  std::optional<std::chrono::milliseconds> hold_down{};
  verdict health{};  ///< Of the whole cluster, if `name_holder` is set.

  /// `found.udp` and `found.tcp` are error codes, so an empty one means an answer.
  bool has_answered() const { return !found.udp || !found.tcp; }
  bool is_silent() const { return !has_answered() && !found.tcp_connected; }
};

/// All faults that the evidence shows, and then those for which the verdict names the process. None
/// if it is a healthy member.
std::vector<finding> diagnose(const case_file& evidence);

/// Explains a packet or join that the member `by` rejected `age` ago.
finding diagnose(const rejection& rejected, const std::string& by, std::chrono::seconds age);

/// `ring` is the one that the verdict names.
finding healthy(const case_file& evidence, const ring_table& ring);
finding unheard_of(const std::string& name);

/// The finding that `known` is not running, since a process with the name `by` answers at its
/// address.
finding displaced(const member& known, const std::string& by);

}  // namespace lifering::control

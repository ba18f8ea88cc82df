#include "control/diagnosis.hpp"

#include <algorithm>

#include "base/text.hpp"

namespace lifering::control {
namespace {

/// Selects UDP or TCP.
using protocol_field = bool reachability::*;

/// A kind of wrong setting that keeps a process out of the cluster, with the texts that describe
/// it.
struct misconfiguration {
  errc code;
  const char* cause;
  const char* symptom;
  const char* remedy;
};

constexpr misconfiguration misconfigurations[] = {
    {errc::wrong_key, "wrong_key", "has another encryption key or mode",
     "give it a member's key file and encryption mode, and restart it"},
    {errc::wrong_cluster, "wrong_cluster", "has another cluster id",
     "restart it with our cluster id, or with the seeds of its own cluster"},
    {errc::wrong_version, "wrong_version", "speaks another protocol version",
     "install a release there that is at most one step from ours"},
    {errc::wrong_transport, "wrong_transport",
     "has another transport, or is rejected by the transport",
     "restart it with the transport settings of the members"},
    {errc::wrong_placement, "wrong_placement", "has another placement",
     "restart it with the placement options of the members"},
    {errc::invalid_address, "wrong_address",
     "advertises an address at which members can't reach it",
     "correct its advertised address, or open that address in the firewall"},
    {errc::name_in_use, "name_in_use", "wants a name that is in use",
     "give it another name, or stop the member that has the name first"},
    {errc::too_many_members, "cluster_full", "exceeds the limit of members",
     "raise limits.members on all members"},
    {errc::not_a_member, "other_program", "speaks another protocol",
     "check the address, and which program has the port"},
};

/// Makes the finding for a process that can't join because of a wrong setting. `code` says which
/// setting, and `target` is the process's name and address.
finding misconfigured(std::error_code code, const std::string& target, const std::string& detail) {
  const auto remark = detail.empty() ? "" : " (" + base::in_one_line(detail) + ')';
  for (const auto& each : misconfigurations)
    if (code == each.code)
      return {each.cause, "there", target + ' ' + each.symptom + remark + ": " + each.remedy + '.'};
  return {"refused", "there", target + " is refused" + remark + ": read its log."};
}

std::string describe_process(const std::string& name, const endpoint& address) {
  auto location = address.to_string();
  if (address.port == 0) location.resize(location.rfind(':'));
  return (name.empty() ? "The process" : base::quoted(name)) + " at " + location;
}

/// The name and address of the target. If it has not answered, the name is taken from our member
/// list.
std::string describe_target(const process_evidence& evidence) {
  const bool is_listed = !evidence.has_answered() && evidence.listed_member;
  return describe_process(is_listed ? evidence.listed_member->name : evidence.inspected.name,
                          evidence.address);
}

/// What to call the network protocol: the transport's name, or `by_default` if there is none.
std::string protocol_name(const process_evidence& evidence, const char* by_default) {
  return evidence.transport.empty() ? by_default : evidence.transport;
}

member_names names_without_answer(const reachability_by_member& peers, protocol_field protocol) {
  std::vector<std::string> names;
  for (const auto& [name, result] : peers)
    if (!(result.*protocol)) names.push_back(name);
  return names;
}

/// Returns a finding if a setting of the examined process keeps it out of our cluster.
std::optional<finding> compare_settings(const process_evidence& evidence) {
  const auto& inspected = evidence.inspected;
  const auto target = describe_target(evidence);
  for (const auto code : {errc::wrong_key, errc::wrong_cluster, errc::wrong_version,
                          errc::wrong_transport, errc::not_a_member})
    if (inspected.tcp == code) return misconfigured(code, target, inspected.detail);
  if (!evidence.has_answered()) return std::nullopt;
  if (!inspected.same_placement)
    return misconfigured(errc::wrong_placement, target, inspected.detail);
  if (!evidence.answers_as_advertised)
    return misconfigured(errc::invalid_address, target, inspected.advertised.to_string());
  const auto& namesake = evidence.member_with_name;
  if (namesake && namesake->epoch != inspected.epoch && namesake->address != inspected.advertised)
    return misconfigured(errc::name_in_use, target,
                         "by the member at " + namesake->address.to_string());
  return std::nullopt;
}

/// Finds the most likely reason why the process answered neither over UDP nor over TCP. The caller
/// puts the name and address of the process in front of the explanation.
finding explain_silence(const process_evidence& evidence) {
  const auto& inspected = evidence.inspected;
  if (inspected.tcp == errc::invalid_address)
    return {
        "not_allowed", "here",
        " lies outside of the networks that this member allows: add its network on all members."};
  for (const auto& [name, result] : evidence.peers_to_target) {
    if (!result.udp && !result.tcp) continue;
    return {
        "path_blocked", "between",
        " answers " + base::quoted(name) +
            ", but not this member: check routes and firewalls between this host and that one."};
  }
  if (inspected.tcp_connected && inspected.tcp == errc::timed_out)
    return {"process_hangs", "there",
            " does not answer, although its host accepts connections: it is stopped, overloaded or "
            "another program; resume or restart it."};
  if (inspected.tcp_connected)
    return {"connection_closed", "there",
            " closes our connections unanswered: check that it is a member's port, and that it "
            "allows our network."};
  if (evidence.listed_member && evidence.listed_member->state == member_state::left)
    return {
        "left", "there",
        " has left or was forgotten, and nothing answers there: start it if it is still wanted."};
  if (inspected.udp == errc::unreachable)
    return {"process_gone", "there",
            " is not running: its host is up and reports the port closed; start it there (if it "
            "does run, check its bind address and firewall rules that reject)."};
  const auto peers = names_without_answer(evidence.peers_to_target, &reachability::udp);
  std::string text = " gives no answer over " + protocol_name(evidence, "UDP or TCP");
  if (!peers.empty()) text += ", nor to " + base::name_list(peers);
  if (!evidence.isolation_advice.empty())
    return {"host_gone", "unknown",
            text + ". This member is isolated: " + evidence.isolation_advice};
  if (!evidence.is_joined)
    return {"host_gone", "unknown",
            text +
                ", and this member reaches no other: check the network of this host first, then "
                "that host."};
  text += ": its host is down or cut off; ";
  if (evidence.other_failures < 2)
    return {"host_gone", "there",
            text + "bring the host back, or force the member to leave with lifering forget."};
  text += "since " + std::to_string(evidence.other_failures) + " other members have failed too";
  return {"host_gone", "there", text + ", look for a partition first."};
}

/// Describes in which directions UDP or TCP fails, such as "from here to X". Returns an empty
/// string if that protocol works in all directions.
std::string blocked_directions(const process_evidence& evidence, protocol_field protocol) {
  const auto& inspected = evidence.inspected;
  const auto target = describe_target(evidence);
  const bool is_udp = protocol == &reachability::udp;
  const bool outward = is_udp ? !inspected.udp_arrived : !reachability_of(inspected).tcp;
  bool inward = evidence.target_to_us && !(*evidence.target_to_us.*protocol);
  // For UDP, we can judge the direction from the target to us only if the direction from us to the
  // target works. The target tests its path by waiting for our reply, so it reports a failure
  // whenever our datagrams are blocked, even if its own get through.
  if (is_udp) inward = !outward && (inward || inspected.udp);
  if (outward && inward) return "in both directions between here and " + target;
  if (outward) return "from here to " + target;
  if (inward) return "from " + target + " to here";
  // Finally, report the peers that can't reach the target. The exception is a single such peer that
  // can't reach us either: the fault is then on that peer's host, and not on the target's.
  auto peers = names_without_answer(evidence.peers_to_target, protocol);
  if (peers.size() == 1 && peers == names_without_answer(evidence.peers_to_us, protocol))
    peers.clear();
  return peers.empty() ? "" : "from " + base::name_list(peers) + " to " + target;
}

/// Returns a finding if that protocol (UDP or TCP) is blocked to or from the examined process.
std::optional<finding> check_protocol(const process_evidence& evidence, protocol_field protocol) {
  const auto directions = blocked_directions(evidence, protocol);
  if (directions.empty()) return std::nullopt;
  const bool is_udp = protocol == &reachability::udp;
  const bool is_default = evidence.transport.empty();
  // Another transport uses one protocol for datagrams and streams, so one finding covers both.
  if (!is_default && is_udp && !blocked_directions(evidence, &reachability::tcp).empty())
    return std::nullopt;
  const std::string name = protocol_name(evidence, is_udp ? "UDP" : "TCP");
  const auto blocked = [&](const char* side, const char* reason, const endpoint& address,
                           const char* where) {
    return finding{is_udp && is_default ? "udp_blocked" : "tcp_blocked", side,
                   name + " is blocked " + directions + reason + ": allow " + name + " port " +
                       std::to_string(address.port) + ", in and out, on " + where + '.'};
  };
  const auto all_fail = [protocol](const reachability_by_member& peers) {
    return !peers.empty() && names_without_answer(peers, protocol).size() == peers.size();
  };
  if (all_fail(evidence.peers_to_target))
    return blocked("there", ", and other members get no answer from it either", evidence.address,
                   "that host");
  if (all_fail(evidence.peers_to_us))
    return blocked("here", ", and other members get no answer from us either",
                   evidence.self.address, "this host");
  if (!evidence.listed_member && !evidence.peers_to_us.empty())
    return blocked("there", ", while it works among the members", evidence.address, "that host");
  return blocked("between", "", evidence.address, "both hosts and between them");
}

/// For a process that answers and has the right settings: returns a finding if it is nevertheless
/// not in the cluster.
std::optional<finding> check_membership(const process_evidence& evidence) {
  const auto& inspected = evidence.inspected;
  const auto target = describe_target(evidence);
  const bool is_self = inspected.name == evidence.self.name;
  const auto* side = is_self ? "here" : "there";
  if (evidence.flap_damping_left) {
    return finding{"held_down", side,
                   target + " runs, but is " + describe_flap_damping(*evidence.flap_damping_left) +
                       ": it then returns by itself, or at once if you restart it or run lifering "
                       "ready for it; look for pauses "
                       "or packet loss on that host."};
  }
  // An isolated member has joined, and the verdict reports its isolation.
  if (is_self ? evidence.is_joined || !evidence.isolation_advice.empty()
              : evidence.member_with_name.has_value())
    return std::nullopt;
  // An IPv6 address is quoted, because a Unix shell would take its brackets for a file name
  // pattern.
  const auto address = evidence.address.to_string();
  const auto seed = evidence.address.is_v4() ? address : '\'' + address + '\'';
  const auto problem = base::in_one_line(inspected.join_problem);
  const auto* own_remedy =
      problem.empty() ? "lifering join with a member's address" : "lifering why SEED";
  const auto remedy = is_self ? own_remedy : "lifering join " + seed;
  std::string reason =
      "has not joined this cluster, or is held down (lifering status there says so):";
  if (!problem.empty()) reason = "can't join (" + problem + "): check its seeds, or";
  return finding{"not_joined", side, target + " runs, but " + reason + " run " + remedy + '.'};
}

/// Explains why a serving member nevertheless owns no keys on the ring.
std::string reason_for_no_keys(const member& serving, const std::string& ring) {
  if (serving.weight.owns_nothing()) return "its weight is 0";
  if (!serving.takes_keys(ring)) return "it is not on the ring " + base::quoted(ring);
  const ring_claims claims = serving.claims_on(ring);
  if (claims.dedicated || claims.claims_only) return "it is dedicated, and no key is pinned to it";
  return "the ring has too few slots for a member of its weight";
}

}  // namespace

std::vector<finding> diagnose(const process_evidence& evidence) {
  if (auto wrong = compare_settings(evidence)) {
    if (!evidence.is_joined) {
      wrong->side = "unknown";
      wrong->explanation +=
          " This member has no peers either, so the wrong setting may be its own.";
    }
    return {*wrong};
  }
  const auto target = describe_target(evidence);
  if (!evidence.has_answered()) {
    const finding silence = explain_silence(evidence);
    return {{silence.cause, silence.side, target + silence.explanation}};
  }
  std::vector<finding> findings;
  for (const auto& each :
       {check_protocol(evidence, &reachability::udp), check_protocol(evidence, &reachability::tcp),
        check_membership(evidence)})
    if (each) findings.push_back(*each);
  const char* side = evidence.inspected.name == evidence.self.name ? "here" : "there";
  for (const fault& each : evidence.health.faults) {
    if (std::ranges::count(each.members, evidence.inspected.name) == 0) continue;
    if (each.cause == "silent" && findings.empty()) {
      findings.push_back({"no_queries", side,
                          target + " is a member, but answers no queries in time: look at its "
                                   "load and its threads, or restart it."});
    } else {
      findings.push_back({each.cause, side, target + " is unhealthy: " + each.text + '.'});
    }
  }
  return findings;
}

finding diagnose(const rejection& rejected, const std::string& reporter, std::chrono::seconds age) {
  return misconfigured(
      rejected.reason, describe_process(rejected.name, rejected.address),
      base::quoted(reporter) + " rejected it " + std::to_string(age.count()) + " s ago");
}

reachability reachability_of(const inspection& inspected) {
  // errc::busy means that we had no free TCP connection for the attempt, so it is no evidence of a
  // firewall.
  return {!inspected.udp, !inspected.tcp || inspected.tcp == errc::busy};
}

finding healthy_finding(const process_evidence& evidence, const ring_table& ring) {
  const member subject = evidence.member_with_name.value_or(evidence.self);
  const bool is_unheard = std::ranges::count(evidence.health.unheard, subject.name) > 0;
  std::string text = describe_target(evidence) + (is_unheard ? " is a " : " is a healthy, ") +
                     std::string(to_string(subject.phase)) + " member; " +
                     protocol_name(evidence, "UDP and TCP") +
                     (evidence.transport.empty() ? " work " : " works ") +
                     (evidence.target_to_us ? "in both directions." : "from here to there.");
  if (is_unheard) text += " It has said nothing about its health.";
  if (subject.phase == member_phase::serving && ring.share(subject.name) == 0)
    text += " It owns no keys, because " + reason_for_no_keys(subject, evidence.health.ring) + '.';
  if (!evidence.health.faults.empty())
    text += " But the cluster is unhealthy: " + evidence.health.faults.front().text + '.';
  return {"none", "", text};
}

finding unknown_name_finding(const std::string& name) {
  return {"unknown", "unknown",
          "No member has heard of " + base::quoted(name) +
              ": it is not running, reaches none of us, or started only seconds ago; ask again "
              "with its IP:PORT."};
}

finding address_taken_finding(const member& known, const std::string& answering_name) {
  return {"process_gone", "there",
          describe_process(known.name, known.address) + " is not running, and " +
              base::quoted(answering_name) +
              " answers there: start it elsewhere, or force it to leave with lifering forget."};
}

}  // namespace lifering::control

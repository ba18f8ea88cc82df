#include "control/diagnosis.hpp"

#include <algorithm>
#include <cctype>

#include "base/address_text.hpp"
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
    {errc::wrong_key, "wrong_key", "uses a different encryption key or mode",
     "Restart the process with the key file and encryption mode of an existing member"},
    {errc::wrong_cluster, "wrong_cluster", "has a different cluster ID",
     "Correct the cluster ID of the process if it should join this cluster, or its seed addresses "
     "if it should not"},
    {errc::wrong_version, "wrong_version", "uses an incompatible protocol version",
     "Install a compatible release. The protocol versions of two members can differ by at most "
     "one"},
    {errc::wrong_transport, "wrong_transport",
     "uses a different transport or has incompatible transport settings",
     "Restart the process with the same transport settings as the existing members"},
    {errc::wrong_placement, "wrong_placement", "uses different placement options",
     "Restart the process with the same placement options as the existing members"},
    {errc::invalid_address, "wrong_address",
     "advertises an address that other members cannot reach",
     "Correct the advertised address, or allow traffic to it in the firewall"},
    {errc::name_in_use, "name_in_use", "uses a name that is already in use",
     "The process waits, and joins when that member is gone. Stop one of the two, or choose a "
     "different name"},
    {errc::too_many_members, "cluster_full",
     "cannot join because the cluster has reached its member limit",
     "Increase limits.members on all members"},
    {errc::not_a_member, "other_program", "does not use the lifering protocol",
     "Verify the address, and check which program is listening on that port"},
};

/// Makes the finding for a process that can't join because of a wrong setting. `code` says which
/// setting, and `target` is the process's name and address. `doubt` comes from
/// local_fault_caveat().
finding misconfigured(std::error_code code, const std::string& target, const std::string& detail,
                      const std::string& doubt = {}) {
  const auto remark = detail.empty() ? "" : " (" + base::in_one_line(detail) + ')';
  for (const auto& each : misconfigurations) {
    if (code != each.code) continue;
    std::string remedy = each.remedy;
    if (!doubt.empty()) remedy[0] = static_cast<char>(std::tolower(remedy[0]));
    return {each.cause, doubt.empty() ? "there" : "unknown",
            target + ' ' + each.symptom + remark + ". " + doubt + remedy + '.'};
  }
  return {"rejected", "there",
          target + " was rejected" + remark + ". Check the log of that process for the reason."};
}

std::string describe_process(const std::string& name, const endpoint& address) {
  auto location = address.to_string();
  if (address.port == 0) location = base::host_part(location);
  return (name.empty() ? "The process" : base::quoted_name(name)) + " at " + location;
}

/// The name and address of the target. If it has not responded, the name is taken from our member
/// list.
std::string describe_target(const process_evidence& evidence) {
  const bool is_listed = !evidence.has_responded() && evidence.listed_member;
  return describe_process(is_listed ? evidence.listed_member->name : evidence.inspected.name,
                          evidence.address);
}

/// What to call the network protocol: the transport's name, or `by_default` if there is none.
std::string protocol_name(const process_evidence& evidence, const char* by_default) {
  return evidence.transport.empty() ? by_default : evidence.transport;
}

member_names names_without_response(const reachability_by_member& peers, protocol_field protocol) {
  std::vector<std::string> names;
  for (const auto& [name, result] : peers)
    if (!(result.*protocol)) names.push_back(name);
  return names;
}

/// If this member, rather than the target, may be the misconfigured one, returns a caveat to print
/// before the remedy. Otherwise returns an empty string.
std::string local_fault_caveat(errc code, const process_evidence& evidence) {
  if (!evidence.is_joined)
    return "This member has no peers, so check its own settings first. If they are correct, ";
  // Open connections outlive a certificate, so the one that has expired may be ours.
  if (code == errc::wrong_transport && evidence.listed_member &&
      evidence.listed_member->state == member_state::alive)
    return "The process is already a member, so either side may be at fault. Check this member's "
           "transport settings and certificates first. If they are correct, ";
  return {};
}

/// Returns a finding if a setting of the examined process keeps it out of our cluster.
std::optional<finding> compare_settings(const process_evidence& evidence) {
  const auto& inspected = evidence.inspected;
  const auto wrong = [&evidence](errc code, const std::string& detail) {
    return misconfigured(code, describe_target(evidence), detail,
                         local_fault_caveat(code, evidence));
  };
  for (const auto code : {errc::wrong_key, errc::wrong_cluster, errc::wrong_version,
                          errc::wrong_transport, errc::not_a_member})
    if (inspected.tcp == code) return wrong(code, inspected.detail);
  if (!evidence.has_responded()) return std::nullopt;
  if (!inspected.same_placement) return wrong(errc::wrong_placement, inspected.detail);
  if (!evidence.responds_as_advertised)
    return wrong(errc::invalid_address, inspected.advertised.to_string());
  const auto& namesake = evidence.member_with_name;
  if (namesake && namesake->epoch != inspected.epoch && namesake->address != inspected.advertised)
    return wrong(errc::name_in_use, "by the member at " + namesake->address.to_string());
  return std::nullopt;
}

/// Finds the most likely reason why the process responded neither over UDP nor over TCP. The caller
/// puts the name and address of the process in front of the explanation.
finding explain_no_response(const process_evidence& evidence) {
  const auto& inspected = evidence.inspected;
  if (inspected.tcp == errc::invalid_address)
    return {"not_allowed", "here",
            " is outside this member's allowed networks. Add the network of that address to "
            "options.allow (--allow) on all members."};
  for (const auto& [name, result] : evidence.peers_to_target) {
    if (!result.udp && !result.tcp) continue;
    return {"path_blocked", "between",
            " responds to " + base::quoted_name(name) +
                ", but not to this member. Check the routes and firewalls between this host and "
                "that address."};
  }
  // An accepted connection proves little, because a sidecar proxy accepts every connection.
  if (evidence.listed_member && evidence.listed_member->state == member_state::left)
    return {"left", "there",
            " has left the cluster or was removed with force-leave, and no longer responds. If the "
            "member is still needed, start it again. If it is already running, check its --allow "
            "list."};
  if (inspected.tcp_connected && inspected.tcp == errc::timed_out)
    return {"process_hangs", "there",
            " does not respond, although a TCP connection can be opened. Check whether the process "
            "is suspended or overloaded, and whether another program is using the port. In a "
            "service mesh, the local sidecar accepts every connection, so also check the network, "
            "the firewall rules and the remote host."};
  if (inspected.tcp_connected)
    return {"connection_closed", "there",
            " does not respond, and TCP connections to it are closed early. Check that the port is "
            "a gossip port, and that the process allows traffic from this member's network "
            "(--allow). In a service mesh, also check the network, that the process and its "
            "sidecar are running, and that --allow includes the sidecar's address."};
  if (inspected.udp == errc::unreachable && !evidence.transport.empty()) {
    // Without UDP, the connection may have been refused by this member's own host.
    return {"process_gone", "there",
            " cannot be reached, because connections are refused. If the process has stopped, "
            "start it. Otherwise, check its bind address and the firewall rules. In a service "
            "mesh, check first that this member's own sidecar is running."};
  }
  if (inspected.udp == errc::unreachable)
    return {"process_gone", "there",
            " is not listening: its host is reachable, but the port is closed. If the process has "
            "stopped, start it. Otherwise, check its bind address and the firewall rules."};
  const auto peers = names_without_response(evidence.peers_to_target, &reachability::udp);
  std::string text = " does not respond over " + protocol_name(evidence, "UDP or TCP");
  if (!peers.empty()) text += ", and is also unreachable from " + base::name_list(peers);
  if (!evidence.isolation_advice.empty())
    return {"host_gone", "unknown",
            text + ". This member is isolated. " + evidence.isolation_advice + '.'};
  if (!evidence.is_joined)
    return {"host_gone", "unknown",
            text +
                ". This member cannot reach any peer either, so check the local network first, and "
                "then the remote host."};
  text += ". Its host is down or partitioned from the cluster. ";
  if (evidence.other_failures < 2)
    return {"host_gone", "there",
            text + "Restore the host, or remove the member with lifering force-leave."};
  text += "Because " + std::to_string(evidence.other_failures) + " other members have also failed";
  return {"host_gone", "there", text + ", check for a network partition first."};
}

/// The directions in which a protocol is known to be blocked between this member and the target.
struct blockage {
  bool outbound = false;
  bool inbound = false;
};

blockage tcp_blockage(const process_evidence& evidence) {
  return {.outbound = !reachability_of(evidence.inspected).tcp,
          .inbound = evidence.target_to_us && !evidence.target_to_us->tcp};
}

blockage udp_blockage(const process_evidence& evidence) {
  // Each side tests UDP with a ping and an ack. If our datagrams don't arrive, both tests fail, so
  // they reveal nothing about the inbound direction.
  if (!evidence.inspected.udp_arrived) return {.outbound = true};
  const bool our_ping_failed = !reachability_of(evidence.inspected).udp;
  const bool their_ping_failed = evidence.target_to_us && !evidence.target_to_us->udp;
  return {.inbound = our_ping_failed || their_ping_failed};
}

/// The peers that can't reach the target. A single peer that can't reach us either is left out,
/// because the fault is then on that peer's host.
member_names blocked_peers(const process_evidence& evidence, protocol_field protocol) {
  auto peers = names_without_response(evidence.peers_to_target, protocol);
  if (peers.size() == 1 && peers == names_without_response(evidence.peers_to_us, protocol))
    return {};
  return peers;
}

/// Describes in which directions UDP or TCP fails, such as "from X to Y". Returns an empty
/// string if that protocol works in all directions.
std::string blocked_directions(const process_evidence& evidence, protocol_field protocol) {
  const auto target = describe_target(evidence);
  const auto [outbound, inbound] =
      protocol == &reachability::udp ? udp_blockage(evidence) : tcp_blockage(evidence);
  if (outbound && inbound) return "in both directions between this member and " + target;
  if (outbound) return "from this member to " + target;
  if (inbound) return "from " + target + " to this member";
  const auto peers = blocked_peers(evidence, protocol);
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
                   name + " is blocked " + directions + ". " + reason + "Allow " + name + " port " +
                       std::to_string(address.port) + ", inbound and outbound, on " + where + '.'};
  };
  const auto all_fail = [protocol](const reachability_by_member& peers) {
    return !peers.empty() && names_without_response(peers, protocol).size() == peers.size();
  };
  if (all_fail(evidence.peers_to_target))
    return blocked("there", "Every peer that tested the connection failed to reach that process. ",
                   evidence.address, "the host of that process");
  if (all_fail(evidence.peers_to_us))
    return blocked("here", "Every peer that tested the connection failed to reach this member. ",
                   evidence.self.address, "this member's host");
  if (!evidence.listed_member && !evidence.peers_to_us.empty())
    return blocked("there",
                   "At least one peer can reach this member, so the likely cause is a firewall on "
                   "the remote host. ",
                   evidence.address, "the host of that process");
  return blocked("between", "", evidence.address, "both hosts and on any firewall between them");
}

/// For a process that responds and has the right settings: returns a finding if it is nevertheless
/// not in the cluster.
std::optional<finding> check_membership(const process_evidence& evidence) {
  const auto& inspected = evidence.inspected;
  const auto target = describe_target(evidence);
  const bool is_self = inspected.name == evidence.self.name;
  const auto* side = is_self ? "here" : "there";
  // A member that is isolated or has lost its quorum has joined, and the health report says more.
  const bool has_lost_quorum =
      evidence.self.phase != member_phase::joining &&
      (std::ranges::contains(evidence.health.below_quorum, inspected.name) ||
       std::ranges::contains(evidence.health.faults, "quorum", &fault::cause));
  if (is_self ? evidence.is_joined || !evidence.isolation_advice.empty() || has_lost_quorum
              : evidence.member_with_name.has_value())
    return std::nullopt;
  // An IPv6 address is quoted, because a Unix shell would take its brackets for a file name
  // pattern.
  const auto address = evidence.address.to_string();
  const auto seed = evidence.address.is_v4() ? address : '\'' + address + '\'';
  const auto problem = base::in_one_line(inspected.join_problem);
  const std::string symptom = problem.empty() ? " is running, but has not joined the cluster. For "
                                                "details, run lifering status on its host. "
                                              : " is running, but cannot join (" + problem +
                                                    "). Check its seed addresses. ";
  std::string remedy = "To connect this member to that process, run lifering join " + seed + '.';
  if (is_self) {
    remedy = problem.empty() ? "To join a cluster, run lifering join with a member's address."
                             : "To diagnose a seed, run lifering why SEED.";
  }
  return finding{"not_joined", side, target + symptom + remedy};
}

/// Explains why a serving member nevertheless owns no keys on the ring.
std::string reason_for_no_keys(const member& serving) {
  if (serving.weight.owns_nothing()) return "its weight is 0";
  if (serving.claims.dedicated || serving.claims.claims_only)
    return "it is reserved for pinned keys, and no key is pinned to it";
  return "the ring has too few segments to assign one to a member with this weight";
}

}  // namespace

std::vector<finding> diagnose(const process_evidence& evidence) {
  if (const auto wrong = compare_settings(evidence)) return {*wrong};
  const auto target = describe_target(evidence);
  if (!evidence.has_responded()) {
    const finding no_response = explain_no_response(evidence);
    return {{no_response.cause, no_response.side, target + no_response.explanation}};
  }
  std::vector<finding> findings;
  for (const auto& each :
       {check_protocol(evidence, &reachability::udp), check_protocol(evidence, &reachability::tcp),
        check_membership(evidence)})
    if (each) findings.push_back(*each);
  const char* side = evidence.inspected.name == evidence.self.name ? "here" : "there";
  for (const fault& each : evidence.health.faults) {
    if (!std::ranges::contains(each.members, evidence.inspected.name)) continue;
    if (each.cause == "unresponsive" && findings.empty()) {
      findings.push_back({"no_queries", side,
                          target + " is a member, but queries to it time out. Check the process "
                                   "for high load or blocked threads, or restart it."});
    } else if (each.cause == "flap_damped") {
      findings.push_back({each.cause, side,
                          each.text + ". To prevent further failures, check its host for process "
                                      "pauses or packet loss. To give it keys now, run lifering "
                                      "uncordon NAME."});
    } else if (each.cause == "quorum") {
      findings.push_back({each.cause, "unknown",
                          each.text + ". Restore the missing members or the network. If the "
                                      "cluster has shrunk on purpose, lower the quorum."});
    } else {
      findings.push_back({each.cause, side, target + " is unhealthy: " + each.text + '.'});
    }
  }
  return findings;
}

finding diagnose(const rejection& rejected, const std::string& reporter, std::chrono::seconds age) {
  return misconfigured(
      rejected.reason, describe_process(rejected.name, rejected.address),
      base::quoted_name(reporter) + " rejected it " + std::to_string(age.count()) + " s ago");
}

reachability reachability_of(const inspection& inspected) {
  // errc::busy means that we had no free TCP connection for the attempt, so it is no evidence of a
  // firewall.
  return {!inspected.udp, !inspected.tcp || inspected.tcp == errc::busy};
}

finding healthy_finding(const process_evidence& evidence, const ring_table& ring) {
  const member subject = evidence.member_with_name.value_or(evidence.self);
  const bool is_unheard = std::ranges::contains(evidence.health.unheard, subject.name);
  std::string text =
      describe_target(evidence) + (is_unheard ? " is a " : " is a healthy, ") +
      std::string(to_string(subject.phase)) + " member. " + protocol_name(evidence, "UDP and TCP") +
      (evidence.transport.empty() ? " work " : " works ") +
      (evidence.target_to_us ? "in both directions." : "from this member to that address.");
  if (is_unheard) text += " The member has not reported its health.";
  // Our ring says nothing about the subject's keys while we lack the quorum.
  if (subject.phase == member_phase::serving && ring.share(subject.name) == 0 &&
      !std::ranges::contains(evidence.health.below_quorum, evidence.self.name))
    text += " The member owns no keys, because " + reason_for_no_keys(subject) + '.';
  if (!evidence.health.faults.empty())
    text += " However, the cluster is unhealthy: " + evidence.health.faults.front().text + '.';
  return {"none", "", text};
}

finding waiting_finding(const member& self, const endpoint& incumbent) {
  finding waiting = misconfigured(errc::name_in_use, describe_process(self.name, self.address),
                                  "by the member at " + incumbent.to_string());
  waiting.side = "here";
  waiting.explanation += " To diagnose another process, run this command on a member.";
  return waiting;
}

finding unknown_name_finding(const std::string& name) {
  return {"unknown", "unknown",
          "No member has a record of " + base::quoted_name(name) +
              ". The process may be stopped, unable to reach the cluster, or still starting. To "
              "test it directly, run lifering why with its gossip address (IP:PORT)."};
}

finding address_taken_finding(const member& known, const std::string& responder_name) {
  return {"process_gone", "there",
          describe_process(known.name, known.address) + " is not running, and " +
              base::quoted_name(responder_name) + " now uses that address. Start " +
              base::quoted_name(known.name) +
              " at a different address, or remove it with lifering force-leave."};
}

}  // namespace lifering::control

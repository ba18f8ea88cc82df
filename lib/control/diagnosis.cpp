#include "control/diagnosis.hpp"

#include <algorithm>
#include <lifering/error.hpp>

#include "base/text.hpp"

namespace lifering::control {
namespace {

/// A setting that keeps a process out of the cluster.
struct misconfiguration {
  errc code;
  const char* cause;
  const char* symptom;
  const char* remedy;
};

constexpr misconfiguration misconfigurations[] = {
    {errc::wrong_key, "wrong_key", "has another key or encryption mode",
     "give it a member's key file and encryption mode, and restart it"},
    {errc::wrong_cluster, "wrong_cluster", "has another cluster id",
     "restart it with our cluster id, or with the seeds of its own cluster"},
    {errc::wrong_version, "wrong_version", "speaks another protocol version",
     "install a release there that is at most one step from ours"},
    {errc::wrong_placement, "wrong_placement", "has another placement",
     "restart it with the placement options of the members"},
    {errc::invalid_address, "wrong_address",
     "advertises an address at which members can't reach it",
     "correct its advertised address, or open that one for UDP and TCP"},
    {errc::name_in_use, "name_in_use", "wants a name that is in use",
     "give it another name, or stop the member that has the name first"},
    {errc::too_many_members, "cluster_full", "exceeds the limit of members",
     "raise limits.members on all members"},
    {errc::not_a_member, "other_program", "speaks another protocol",
     "check the address, and which program has the port"},
};

finding misconfigured(std::error_code code, const std::string& who, const std::string& detail) {
  const auto remark = detail.empty() ? "" : " (" + base::in_one_line(detail) + ')';
  for (const auto& each : misconfigurations)
    if (code == each.code)
      return {each.cause, "there", who + ' ' + each.symptom + remark + ": " + each.remedy + '.'};
  return {"refused", "there", who + " is refused" + remark + ": read its log."};
}

std::string process_at(const std::string& name, const endpoint& address) {
  auto place = address.to_string();
  if (address.port == 0) place.resize(place.rfind(':'));
  return (name.empty() ? "The process" : base::quoted(name)) + " at " + place;
}

std::string subject_of(const case_file& evidence) {
  const bool is_presumed = !evidence.has_answered() && evidence.expected;
  return process_at(is_presumed ? evidence.expected->name : evidence.found.name, evidence.address);
}

std::vector<std::string> failing(const reach_by_member& witnesses, bool reach::*protocol) {
  std::vector<std::string> names;
  for (const auto& [name, result] : witnesses)
    if (!(result.*protocol)) names.push_back(name);
  return names;
}

std::optional<finding> compare_settings(const case_file& evidence) {
  const auto& found = evidence.found;
  const auto who = subject_of(evidence);
  for (const auto code :
       {errc::wrong_key, errc::wrong_cluster, errc::wrong_version, errc::not_a_member})
    if (found.tcp == code) return misconfigured(code, who, found.detail);
  if (!evidence.has_answered()) return std::nullopt;
  if (!found.same_placement) return misconfigured(errc::wrong_placement, who, found.detail);
  if (!evidence.answers_as_advertised)
    return misconfigured(errc::invalid_address, who, found.advertised.to_string());
  const auto& holder = evidence.name_holder;
  if (holder && holder->epoch != found.epoch && holder->address != found.advertised)
    return misconfigured(errc::name_in_use, who, "by the member at " + holder->address.to_string());
  return std::nullopt;
}

/// Finds the most likely reason why the process answered neither over UDP nor over TCP. The caller
/// puts the name and address of the process in front of the explanation.
finding explain_silence(const case_file& evidence) {
  const auto& found = evidence.found;
  if (found.tcp == errc::invalid_address)
    return {
        "not_allowed", "here",
        " lies outside of the networks that this member allows: add its network on all members."};
  for (const auto& [name, result] : evidence.witnesses_to_it) {
    if (!result.udp && !result.tcp) continue;
    return {
        "path_blocked", "between",
        " answers " + base::quoted(name) +
            ", but not this member: check routes and firewalls between this host and that one."};
  }
  if (found.tcp_connected && found.tcp == errc::timed_out)
    return {"process_hangs", "there",
            " does not answer, although its host accepts connections: it is stopped, overloaded or "
            "another program; resume or restart it."};
  if (found.tcp_connected)
    return {"connection_closed", "there",
            " closes our connections unanswered: check that it is a member's port, and that it "
            "allows our network."};
  if (evidence.expected && evidence.expected->state == member_state::left)
    return {
        "left", "there",
        " has left on purpose, and nothing answers there: start it again if it is still wanted."};
  if (found.udp == errc::unreachable)
    return {"process_gone", "there",
            " is not running: its host is up and reports the port closed; start it there (if it "
            "does run, check its bind address and firewall rules that reject)."};
  const auto witnesses = failing(evidence.witnesses_to_it, &reach::udp);
  std::string text = " gives no answer over UDP or TCP";
  if (!witnesses.empty()) text += ", nor to " + base::name_list(witnesses);
  if (!evidence.is_joined) {
    text +=
        ", and this member reaches no other: check the network of this host first, then that host.";
  } else if (evidence.other_failures >= 2) {
    text += ": its host is down or cut off; since " + std::to_string(evidence.other_failures) +
            " other members have failed too, look for a partition first.";
  } else {
    text +=
        ": its host is down or cut off; bring the host back, or force the member to leave with "
        "lifering forget.";
  }
  return {"host_gone", evidence.is_joined ? "there" : "unknown", text};
}

/// Describes in which directions UDP or TCP fails, such as "from here to X". Empty if it works.
std::string blocked_directions(const case_file& evidence, bool reach::*protocol) {
  const auto& found = evidence.found;
  const auto who = subject_of(evidence);
  const bool is_udp = protocol == &reach::udp;
  const bool outward = is_udp ? !found.udp_arrived : !reach_of(found).tcp;
  bool inward = evidence.to_us && !(*evidence.to_us.*protocol);
  // If our datagrams do not arrive there, our replies do not either, so the process would report a
  // failure even if its own datagrams reach us. The inward direction can therefore be judged only
  // when the outward one works.
  if (is_udp) inward = !outward && (inward || found.udp);
  if (outward && inward) return "in both directions between here and " + who;
  if (outward) return "from here to " + who;
  if (inward) return "from " + who + " to here";
  // If only one witness fails to reach the process, and it cannot reach us either, the fault is on
  // the host of that witness.
  auto witnesses = failing(evidence.witnesses_to_it, protocol);
  if (witnesses.size() == 1 && witnesses == failing(evidence.witnesses_to_us, protocol))
    witnesses.clear();
  return witnesses.empty() ? "" : "from " + base::name_list(witnesses) + " to " + who;
}

std::optional<finding> check_protocol(const case_file& evidence, bool reach::*protocol) {
  const auto directions = blocked_directions(evidence, protocol);
  if (directions.empty()) return std::nullopt;
  const bool is_udp = protocol == &reach::udp;
  const std::string name = is_udp ? "UDP" : "TCP";
  const auto blocked = [&](const char* side, const char* proof, const endpoint& at,
                           const char* where) {
    return finding{is_udp ? "udp_blocked" : "tcp_blocked", side,
                   name + " is blocked " + directions + proof + ": allow " + name + " port " +
                       std::to_string(at.port) + ", in and out, on " + where + '.'};
  };
  const auto all_fail = [protocol](const reach_by_member& witnesses) {
    return !witnesses.empty() && failing(witnesses, protocol).size() == witnesses.size();
  };
  if (all_fail(evidence.witnesses_to_it))
    return blocked("there", ", and other members get no answer from it either", evidence.address,
                   "that host");
  if (all_fail(evidence.witnesses_to_us))
    return blocked("here", ", and other members get no answer from us either",
                   evidence.self.address, "this host");
  if (!evidence.expected && !evidence.witnesses_to_us.empty())
    return blocked("there", ", while it works among the members", evidence.address, "that host");
  return blocked("between", "", evidence.address, "both hosts and between them");
}

/// For a process that answers and has the right settings: reports if it is not in the cluster.
std::optional<finding> check_membership(const case_file& evidence) {
  const auto& found = evidence.found;
  const auto who = subject_of(evidence);
  const bool is_self = found.name == evidence.self.name;
  const auto* side = is_self ? "here" : "there";
  if (evidence.hold_down) {
    return finding{"held_down", side,
                   who + " runs, but is " + describe_hold_down(*evidence.hold_down) +
                       ": it then returns by itself, or at once if you restart it; look for pauses "
                       "or packet loss on that host."};
  }
  if (is_self ? evidence.is_joined : evidence.name_holder.has_value()) return std::nullopt;
  // A shell would take the brackets of an IPv6 address for a pattern.
  const auto address = evidence.address.to_string();
  const auto seed = evidence.address.is_v4() ? address : '\'' + address + '\'';
  const auto* own_remedy =
      found.join_problem.empty() ? "lifering join with a member's address" : "lifering why SEED";
  const auto remedy = is_self ? own_remedy : "lifering join " + seed;
  const auto reason =
      found.join_problem.empty()
          ? "has not joined this cluster, or is held down (lifering status there says so): run "
          : "can't join (" + base::in_one_line(found.join_problem) + "): check its seeds, or run ";
  return finding{"not_joined", side, who + " runs, but " + reason + remedy + '.'};
}

std::string reason_for_no_keys(const member& serving, const std::string& ring) {
  if (serving.weight.owns_nothing()) return "its weight is 0";
  if (!serving.takes_keys(ring)) return "it is not on the ring " + base::quoted(ring);
  const ring_claims claims = serving.claims_on(ring);
  if (claims.dedicated || claims.claims_only) return "it is dedicated, and no key is pinned to it";
  return "the ring has too few slots for a member of its weight";
}

}  // namespace

std::vector<finding> diagnose(const case_file& evidence) {
  if (auto wrong = compare_settings(evidence)) {
    if (!evidence.is_joined) {
      wrong->side = "unknown";
      wrong->explanation +=
          " This member has no peers either, so the wrong setting may be its own.";
    }
    return {*wrong};
  }
  const auto who = subject_of(evidence);
  if (!evidence.has_answered()) {
    const finding silence = explain_silence(evidence);
    return {{silence.cause, silence.side, who + silence.explanation}};
  }
  std::vector<finding> all;
  for (const auto& each : {check_protocol(evidence, &reach::udp),
                           check_protocol(evidence, &reach::tcp), check_membership(evidence)})
    if (each) all.push_back(*each);
  const char* side = evidence.found.name == evidence.self.name ? "here" : "there";
  for (const fault& each : evidence.health.faults) {
    if (std::ranges::count(each.members, evidence.found.name) == 0) continue;
    if (each.cause == "silent" && all.empty()) {
      all.push_back({"no_queries", side,
                     who + " is a member, but answers no queries: a listener of its application "
                           "is blocked; look at its threads, or restart it."});
    } else {
      all.push_back({each.cause, side, who + " is unhealthy: " + each.text + '.'});
    }
  }
  return all;
}

finding diagnose(const rejection& rejected, const std::string& by, std::chrono::seconds age) {
  return misconfigured(
      rejected.reason, process_at(rejected.name, rejected.address),
      base::quoted(by) + " turned it away " + std::to_string(age.count()) + " s ago");
}

reach reach_of(const inspection& found) {
  // errc::busy means that we had no free stream to try TCP with, which says nothing about a
  // firewall.
  return {!found.udp, !found.tcp || found.tcp == errc::busy};
}

finding healthy(const case_file& evidence, const ring_table& ring) {
  const member subject = evidence.name_holder.value_or(evidence.self);
  std::string text = subject_of(evidence) + " is a healthy, " +
                     std::string(to_string(subject.phase)) + " member; UDP and TCP work " +
                     (evidence.to_us ? "in both directions." : "from here to there.");
  if (subject.phase == member_phase::serving && ring.share(subject.name) == 0)
    text += " It owns no keys, because " + reason_for_no_keys(subject, evidence.health.ring) + '.';
  if (!evidence.health.faults.empty())
    text += " But the cluster is unhealthy: " + evidence.health.faults.front().text + '.';
  return {"none", "", text};
}

finding unheard_of(const std::string& name) {
  return {"unknown", "unknown",
          "No member has heard of " + base::quoted(name) +
              ": it is not running, reaches none of us, or started only seconds ago; ask again "
              "with its IP:PORT."};
}

finding displaced(const member& known, const std::string& by) {
  return {"process_gone", "there",
          process_at(known.name, known.address) + " is not running, and " + base::quoted(by) +
              " answers there: start it elsewhere, or force it to leave with lifering forget."};
}

}  // namespace lifering::control

// GET /status, and POST /phase, by which a rolling restart drains other members.
#include "control/status.hpp"

#include <sys/eventfd.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <lifering/detail/extension.hpp>
#include <lifering/ring/hash.hpp>
#include <map>
#include <thread>

#include "base/text.hpp"
#include "control/routes.hpp"

namespace lifering::control {
namespace {

/// A member appends this character to its answer if services_are_settled() is false for it.
constexpr char unsettled_mark = '!';
/// It appends this one if one of its services is degraded.
constexpr char degraded_mark = '?';
/// And this one if its process can't open a file descriptor.
constexpr char exhausted_mark = '#';

/// Such a process still gossips, but accepts no connection. Its peers can't tell that from a
/// firewall.
bool is_out_of_descriptors() {
  const int opened = ::eventfd(0, EFD_CLOEXEC);
  if (opened < 0) return errno == EMFILE || errno == ENFILE;
  ::close(opened);
  return false;
}

/// An answer names at most this many missing members, so that it fits into any datagram.
constexpr std::size_t missing_told_max = 16;

/// How an answer names a missing member. The name itself could be too long.
std::string missing_mark(const member& gone) {
  return ' ' + std::to_string(crc32(gone.name)) + ';';
}

/// The payload of a query for views that asks for absence::any.
constexpr std::string_view any_absence = "any";

/// The failed and left members that this member misses, the failed ones first.
std::vector<member> absent_members(const cluster& of, absence counted) {
  auto absent = monitor(of).missing();
  if (counted == absence::any) {
    std::erase_if(absent, [](const member& each) { return each.state == member_state::failed; });
    for (member& each : monitor(of).unreplaced())
      if (each.state == member_state::failed) absent.push_back(std::move(each));
  }
  std::ranges::stable_sort(absent, {}, &member::state);
  return absent;
}

/// Adds the members that we or any peer miss, and cuts those marks off the peers' answers. No
/// single member can tell alone: it may have started after the failure, or may not have heard from
/// the failed member for so long that it takes an earlier newcomer for the replacement.
void collect_missing(cluster& asker, absence counted, std::map<std::string, std::string>& answers,
                     cluster_status& found) {
  std::string marks;
  for (const auto& each : absent_members(asker, counted))
    marks += missing_mark(each);
  for (auto& [name, answer] : answers) {
    const auto first = std::min(answer.find(' '), answer.size());
    marks += answer.substr(first);
    answer.erase(first);
  }
  for (const auto& each : monitor(asker).tombstones()) {
    if (marks.find(missing_mark(each)) != std::string::npos)
      (each.state == member_state::failed ? found.failed : found.left).push_back(each.name);
  }
}

/// Has each member try UDP and TCP to the member after it, which tests both directions of every
/// host's firewall. Returns the first path that fails twice.
std::optional<cluster_status::blocked_path> find_blocked_path(cluster& asker,
                                                              const member_list& members) {
  const auto ask = [&asker](std::string target, std::vector<std::string> asked) {
    return messenger(asker)
        .query({topic::reach, std::move(target), std::move(asked)}, query_timeout(asker) * 3 / 2)
        .or_throw()
        .answers;
  };
  const auto answers = ask("", {});
  for (const member& each : members) {
    const auto answer = answers.find(each.name);
    if (answer != answers.end() && answer->second == "udp tcp") continue;
    // We stand in for a member that does not link lifering::control.
    const auto& from = answer != answers.end() ? each.name : monitor(asker).settings().name;
    const auto& to = member_after(members, each.name).name;
    if (from == to) continue;
    const std::string again = ask(to, {from})[from];
    if (again == "- tcp" || again == "udp -") return {{again == "- tcp" ? "UDP" : "TCP", from, to}};
    // Both have answered the survey, so gossip keeps them together through a third member.
    if (again == "- -") return {{"all traffic", from, to}};
  }
  return std::nullopt;
}

/// A checksum of the names and epochs of all members. Comparing the fingerprints of rings is not
/// enough, since they change neither when a member restarts nor when a member without keys joins.
std::string view_checksum(const member_list& members) {
  std::string all;
  for (const auto& each : members)
    all += each.name + '\n' + std::to_string(each.epoch) + '\n';
  return std::to_string(crc32(all));
}

cluster_status survey_once(cluster& asker, absence counted) {
  const question asked{topic::view, std::string(counted == absence::any ? any_absence : "")};
  auto replies = messenger(asker).query(asked, query_timeout(asker)).or_throw();
  // Every packet carries the fingerprint of its sender's ring, so the replies have just refreshed
  // what we know of all rings. That includes members that decline the query because they do not
  // link lifering::control.
  const auto rings = monitor(asker).agreement();
  cluster_status found;
  found.connectivity = monitor(asker).connectivity();
  found.members = asker.members();
  found.fingerprint = rings.fingerprint;
  found.has_owners = asker.ring(extension(asker).default_ring()).size() > 0;
  found.held_down = monitor(asker).hold_downs();
  found.expected = monitor(asker).settings().bootstrap_expect;
  collect_missing(asker, counted, replies.answers, found);
  for (const auto& name : replies.silent) {
    const member* silent = found.members.find(name);
    if (silent && !silent->weight.owns_nothing() && !std::ranges::binary_search(found.failed, name))
      found.silent.push_back(name);
  }
  for (auto& [name, view] : replies.answers) {
    if (std::erase(view, unsettled_mark) > 0) found.unsettled.push_back(name);
    if (std::erase(view, degraded_mark) > 0) found.degraded.push_back(name);
    if (std::erase(view, exhausted_mark) > 0) found.exhausted.push_back(name);
  }
  const auto our_view = view_checksum(found.members);
  for (const auto& peer : rings.peers) {
    if (std::ranges::binary_search(replies.silent, peer.name)) continue;
    const auto answer = replies.answers.find(peer.name);
    const bool same_view = answer != replies.answers.end()
                               ? answer->second == our_view
                               : std::ranges::binary_search(replies.declined, peer.name);
    if (!same_view || peer.fingerprint != rings.fingerprint) found.differing.push_back(peer.name);
  }
  // A member may answer that joined so recently that it is not in our published list yet.
  for (const auto& [name, view] : replies.answers)
    if (view != our_view && !found.members.find(name)) found.differing.push_back(name);
  return found;
}

/// What the services of each member say about themselves, by the member's name.
json describe_services(cluster& asker, const cluster_status& found) {
  std::vector<std::string> asked;
  for (const member& each : found.members) {
    if (!each.services.empty() && std::ranges::count(found.silent, each.name) == 0)
      asked.push_back(each.name);
  }
  auto rows = json::array();
  if (asked.empty()) return rows;
  const auto replies = messenger(asker).query({topic::services, "", asked}, query_timeout(asker));
  for (const auto& [name, text] : replies.value.answers)
    if (!text.empty()) rows.push_back({{"name", name}, {"report", text}});
  return rows;
}

}  // namespace

void peer_service::answer_services(const incoming_query& query) {
  std::string text;
  for (const auto& [name, report] : extension(cluster_).service_reports()) {
    if (report.summary.empty()) continue;
    text += (text.empty() ? "" : "; ") + name + ": " + report.summary;
    if (!report.available) text += ", not serving";
    if (!report.waiting_for.empty()) text += ", waiting for " + base::name_list(report.waiting_for);
  }
  query.respond(text.substr(0, query.answer_max));
}

bool services_are_settled(const cluster& member) {
  return std::ranges::all_of(extension(member).service_reports(), [&member](const auto& each) {
    return each.second.available && each.second.settled_in == member.self().phase;
  });
}

void peer_service::answer_view(const incoming_query& query) {
  auto answer = view_checksum(cluster_.members());
  if (!services_are_settled(cluster_)) answer += unsettled_mark;
  const auto is_degraded = [](const auto& each) { return each.second.degraded; };
  if (std::ranges::any_of(extension(cluster_).service_reports(), is_degraded))
    answer += degraded_mark;
  if (is_out_of_descriptors()) answer += exhausted_mark;
  const auto missing =
      absent_members(cluster_, query.payload == any_absence ? absence::any : absence::recent);
  for (std::size_t i = 0; i < std::min(missing.size(), missing_told_max); ++i)
    answer += missing_mark(missing[i]);
  query.respond(std::move(answer));
}

cluster_status survey(cluster& asker, absence counted) {
  using std::chrono::steady_clock;
  const auto& settings = monitor(asker).settings();
  auto found = survey_once(asker, counted);
  const auto deadline = steady_clock::now() + query_timeout(asker) + settings.ring_gather;
  while (!found.differing.empty() && steady_clock::now() < deadline) {
    std::this_thread::sleep_for(std::chrono::milliseconds(100));
    found = survey_once(asker, counted);
  }
  return found;
}

std::string describe_hold_down(std::chrono::milliseconds remaining) {
  return "held down for another " +
         std::to_string(std::chrono::ceil<std::chrono::seconds>(remaining).count()) +
         " s, because it has failed repeatedly";
}

std::vector<std::string> cluster_status::problems() const {
  std::vector<std::string> all;
  const auto add = [&all](const auto& names, const char* of_one, const char* of_several) {
    if (!names.empty())
      all.push_back(base::name_list(names) + (names.size() == 1 ? of_one : of_several));
  };
  // Members are counted here instead of testing for connectivity::alone. A seed reports `alone`
  // until its first probe is answered, although others have already joined it.
  if (connectivity == connectivity::refused || connectivity == connectivity::isolated) {
    all.push_back("this member is " + std::string(to_string(connectivity)));
  } else if (members.size() < 2) {
    all.emplace_back("this member is alone");
  }
  const auto weighted = static_cast<std::size_t>(std::ranges::count_if(
      members, [](const member& each) { return !each.weight.owns_nothing(); }));
  if (weighted < expected) {
    all.push_back("only " + std::to_string(weighted) + " of the " + std::to_string(expected) +
                  " members that bootstrap_expect names are present");
  }
  add(failed, " has failed", " have failed");
  for (const auto& [name, remaining] : held_down)
    all.push_back(base::quoted(name) + " is " + describe_hold_down(remaining));
  add(silent, " does not answer", " do not answer");
  add(differing, " has another view than this member", " have other views than this member");
  add(unsettled, " is moving data or can't serve it", " are moving data or can't serve it");
  add(degraded, " has a degraded service", " have degraded services");
  add(exhausted, " is out of file descriptors, so raise its limit or restart it",
      " are out of file descriptors, so raise their limits or restart them");
  if (blocked) {
    all.push_back(blocked->protocol + " is blocked between " + base::quoted(blocked->from) +
                  " and " + base::quoted(blocked->to));
  }
  if (!has_owners) all.emplace_back("no member owns keys");
  return all;
}

response get_status(context& on, const request& asked) {
  accept_only(asked, {});
  auto found = survey(on.cluster);
  if (found.problems().empty()) found.blocked = find_blocked_path(on.cluster, found.members);
  const auto problems = found.problems();
  auto members = json::array();
  std::vector<std::string> answering;
  for (const auto& each : found.members) {
    members.push_back(each);
    if (each.takes_keys() && std::ranges::count(found.silent, each.name) == 0)
      answering.push_back(each.name);
  }
  auto held_down = json::array();
  for (const auto& [name, remaining] : found.held_down)
    held_down.push_back(name);
  return reply({{"well", problems.empty()},
                {"problems", problems},
                {"cluster", monitor(on.cluster).settings().cluster},
                {"self", monitor(on.cluster).settings().name},
                {"connectivity", to_string(found.connectivity)},
                {"fingerprint", fingerprint_text(found.fingerprint)},
                {"failed", found.failed},
                {"held_down", std::move(held_down)},
                {"silent", found.silent},
                {"differing", found.differing},
                {"unsettled", found.unsettled},
                {"degraded", found.degraded},
                {"exhausted", found.exhausted},
                {"services", describe_services(on.cluster, found)},
                {"balancer", describe_balancers(on.cluster, std::move(answering))},
                {"blocked", found.blocked ? json::array({found.blocked->to, found.blocked->from})
                                          : json::array()},
                {"members", std::move(members)}});
}

void peer_service::answer_phase(const incoming_query& query) {
  // The query names the epoch of the instance that it is meant for. Otherwise a resent query could
  // drain the new instance after a restart.
  const auto epoch = std::to_string(cluster_.self().epoch);
  if (query.payload == "draining " + epoch) {
    log_change(query, "drain");
    cluster_.drain();
  } else if (query.payload == "serving " + epoch) {
    log_change(query, "ready");
    cluster_.serve();
  } else {
    return query.respond("restarted");
  }
  query.respond("");
}

response post_phase(context& on, const request& asked) {
  accept_only(asked, {"name", "phase"});
  const auto& name = parameter(asked, "name");
  const auto& phase = parameter(asked, "phase");
  if (phase != "draining" && phase != "serving")
    throw http_error(400, "the phase is draining or serving, not " + base::quoted(phase));
  const auto members = on.cluster.members();
  const auto* target = members.find(name);
  if (!target) throw http_error(404, "no present member is called " + base::quoted(name));
  const auto replies =
      messenger(on.cluster)
          .query({topic::phase, phase + ' ' + std::to_string(target->epoch), {name}},
                 query_timeout(on.cluster))
          .or_throw();
  if (!replies.silent.empty()) throw http_error(503, base::quoted(name) + " does not answer");
  if (!replies.declined.empty())
    throw http_error(409, base::quoted(name) + " has no control address, so it takes no commands");
  if (!replies.answers.at(name).empty())
    throw http_error(503, base::quoted(name) + " has just restarted");
  return reply({{"name", name}, {"phase", phase}});
}

}  // namespace lifering::control

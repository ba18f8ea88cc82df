#include "control/survey.hpp"

#include <sys/eventfd.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <lifering/ring/hash.hpp>
#include <set>
#include <sstream>
#include <thread>

#include "base/text.hpp"
#include "control/peer_service.hpp"

namespace lifering::control {
namespace {

/// The lines of an answer before the last, which is `services`.
constexpr std::string member_answer::*answer_lines[] = {
    &member_answer::view, &member_answer::marks, &member_answer::missing, &member_answer::reach,
    &member_answer::balancer};

/// Such a process still gossips, but accepts no connection. Its peers can't tell that from a
/// firewall.
bool is_out_of_descriptors() {
  const int opened = ::eventfd(0, EFD_CLOEXEC);
  if (opened < 0) return errno == EMFILE || errno == ENFILE;
  ::close(opened);
  return false;
}

/// A checksum of the names and epochs of all members. Comparing the fingerprints of rings is not
/// enough, since they change neither when a member restarts nor when a member without keys joins.
std::string view_checksum(const member_list& members) {
  std::string all;
  for (const auto& each : members)
    all += each.name + '\n' + std::to_string(each.epoch) + '\n';
  return std::to_string(crc32(all));
}

class surveyor {
 public:
  surveyor(cluster& asker, const member_names& names, const std::string& how_deep)
      : asker_(asker), is_about_all_(names.empty()) {
    using std::chrono::steady_clock;
    const auto state = [&asker] {
      return std::pair(view_checksum(asker.members()), asker.ring().version());
    };
    const auto at_first = state();
    const bool tries_paths = how_deep != depth::any_absence;
    ask(names, how_deep, tries_paths);
    const auto deadline = steady_clock::now() + query_timeout(asker, 0) + extension::ring_gather();
    while (!found.differing.empty() &&
           steady_clock::now() + sweep_time(asker, found.differing.size()) < deadline) {
      std::this_thread::sleep_for(std::chrono::milliseconds(100));
      ask(found.differing, tries_paths ? "" : how_deep, false);
    }
    found.is_changing = state() != at_first;
    found.silent.assign(silent_.begin(), silent_.end());
    if (tries_paths) describe_balancers();
    if (found.members.size() > 1) return;
    auto ourselves = begin_inspection(asker, asker.self().address);
    if (ourselves.wait_for(query_timeout(asker, 0)) == std::future_status::ready)
      found.join_problem = ourselves.get().value.join_problem;
  }

  survey found;

 private:
  void ask(member_names names, const std::string& payload, bool tries_paths) {
    auto timeout = names.empty() ? query_timeout(asker_) : query_timeout(asker_, names.size());
    // A blocked path takes most of a timeout to show.
    if (tries_paths) timeout += query_timeout(asker_, 0) / 2;
    const query_result replies =
        messenger(asker_).query({topic::view, payload, std::move(names)}, timeout).or_throw();
    for (const auto& [name, text] : replies.answers) {
      member_answer read, &kept = found.answers[name];
      std::istringstream lines(text);
      for (const auto field : answer_lines)
        std::getline(lines, read.*field);
      std::getline(lines, read.services, '\0');
      if (!tries_paths) std::tie(read.reach, read.balancer) = std::tie(kept.reach, kept.balancer);
      kept = std::move(read);
    }
    declined_.insert(replies.declined.begin(), replies.declined.end());
    for (const std::string& name : replies.silent) {
      silent_.insert(name);
      found.answers.erase(name);
    }
    compare_views();
  }

  void compare_views() {
    // Every packet carries the fingerprint of its sender's ring, so the replies have just refreshed
    // what we know of their rings. That includes members that decline the query because they do not
    // link lifering::control.
    const auto rings = monitor(asker_).agreement();
    found.members = asker_.members();
    const auto our_view = view_checksum(found.members);
    std::set<std::string> differing;
    for (const auto& [name, answer] : found.answers)
      if (answer.view != our_view) differing.insert(name);
    for (const auto& peer : rings.peers) {
      const bool has_replied = found.answers.contains(peer.name) || declined_.contains(peer.name);
      const bool is_new = is_about_all_ && !silent_.contains(peer.name);
      if (has_replied ? peer.fingerprint != rings.fingerprint : is_new) differing.insert(peer.name);
    }
    found.differing.assign(differing.begin(), differing.end());
  }

  void describe_balancers() {
    std::map<std::string, std::string> phrases;
    member_names without_control;
    for (const member& each : found.members) {
      if (!each.takes_keys()) continue;
      if (declined_.contains(each.name)) without_control.push_back(each.name);
      if (found.answers.contains(each.name)) phrases[each.name] = found.answers[each.name].balancer;
    }
    if (const std::size_t count = without_control.size()) {
      const question asked{topic::balancer, "status", std::move(without_control)};
      phrases.merge(messenger(asker_).query(asked, query_timeout(asker_, count)).value.answers);
    }
    std::map<std::string, member_names> names_by_phrase;
    for (const auto& [name, phrase] : phrases)
      if (!phrase.empty()) names_by_phrase[phrase].push_back(name);
    for (const auto& [phrase, names] : names_by_phrase)
      found.balancer.push_back("The balancer of " + base::name_list(names) + ' ' + phrase + '.');
  }

  cluster& asker_;
  const bool is_about_all_;
  std::set<std::string> declined_;
  std::set<std::string> silent_;
};

}  // namespace

survey take_survey(cluster& asker, const member_names& names, const std::string& how_deep) {
  return surveyor(asker, names, how_deep).found;
}

std::optional<blocked_path> confirm_blocked(cluster& asker, blocked_path path) {
  const question asked{topic::reach, path.to, {path.from}};
  const std::string reach =
      messenger(asker).query(asked, query_timeout(asker, 1)).or_throw().answers[path.from];
  if (reach != "- tcp" && reach != "udp -" && reach != "- -") return std::nullopt;
  // If nothing gets through, gossip keeps the two together by way of a third member.
  path.protocol = reach == "- -" ? "all traffic" : reach == "- tcp" ? "UDP" : "TCP";
  return path;
}

bool services_are_settled(const cluster& member) {
  return std::ranges::all_of(extension(member).service_reports(), [&member](const auto& each) {
    return each.second.available && each.second.settled_in == member.self().phase;
  });
}

member_answer own_condition(const cluster& member) {
  member_answer made;
  if (!services_are_settled(member)) made.marks += member_answer::unsettled;
  if (is_out_of_descriptors()) made.marks += member_answer::exhausted;
  std::string& text = made.services;
  for (const auto& [name, report] : extension(member).service_reports()) {
    if (report.degraded) made.marks += member_answer::degraded;
    if (report.summary.empty()) continue;
    text += (text.empty() ? "" : "; ") + name + ": " + report.summary;
    if (!report.available) text += ", not serving";
    if (!report.waiting_for.empty()) text += ", waiting for " + base::name_list(report.waiting_for);
  }
  return made;
}

std::string missing_mark(const member& gone) {
  return std::to_string(crc32(gone.name));
}

std::vector<member> absent_members(const cluster& of, absence counted) {
  auto absent = extension(of).missing();
  if (counted == absence::any) {
    std::erase_if(absent, [](const member& each) { return each.state == member_state::failed; });
    for (member& each : extension(of).unreplaced())
      if (each.state == member_state::failed) absent.push_back(std::move(each));
  }
  std::ranges::stable_sort(absent, {}, &member::state);
  return absent;
}

void peer_service::answer_view(const incoming_query& query) {
  // Two lines of the answer come later, and it is sent when the last of them lets go of it.
  const auto send = [query](member_answer* complete) {
    const std::unique_ptr<member_answer> owned(complete);
    std::string text;
    for (const auto field : answer_lines)
      text += complete->*field + '\n';
    query.respond((text + complete->services).substr(0, query.answer_max));
  };
  const std::shared_ptr<member_answer> answer(new member_answer(own_condition(cluster_)), send);
  const member_list members = cluster_.members();
  answer->view = view_checksum(members);
  constexpr std::size_t missing_max = 16;  // So many fit into any datagram.
  const auto missing = absent_members(
      cluster_, query.payload == depth::any_absence ? absence::any : absence::recent);
  for (std::size_t i = 0; i < std::min(missing.size(), missing_max); ++i)
    answer->missing += missing_mark(missing[i]) + ' ';
  if (query.payload != depth::full && query.payload != depth::routine) return;
  messenger(cluster_).query({topic::balancer, "status", {cluster_.name()}},
                            query_timeout(cluster_, 0) / 2,
                            [answer](const result<query_result>& replies) {
                              for (const auto& [name, phrase] : replies.value.answers)
                                answer->balancer = phrase;
                            });
  const auto now = std::chrono::steady_clock::now();
  if (members.size() < 2 ||
      (query.payload == depth::routine && now < path_trusted_until_->load())) {
    answer->reach = reached_by_both;
    return;
  }
  try_to_reach(member_after(members, cluster_.name()).name,
               [answer, now, trusted_until = path_trusted_until_](const std::string& reach) {
                 answer->reach = reach;
                 *trusted_until = now + std::chrono::seconds(reach == reached_by_both ? 10 : 0);
               });
}

}  // namespace lifering::control

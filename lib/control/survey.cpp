#include "control/survey.hpp"

#include <sys/eventfd.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <iterator>
#include <lifering/ring/hash.hpp>
#include <sstream>
#include <thread>

#include "base/text.hpp"
#include "control/peer_service.hpp"

namespace lifering::control {
namespace {

/// The fields of an answer that take one line each, in their order. `component_reports` follows
/// them, and takes the rest of the answer.
constexpr std::string survey_answer::*answer_lines[] = {
    &survey_answer::view_checksum, &survey_answer::flags, &survey_answer::absent_ids,
    &survey_answer::next_member_reach, &survey_answer::balancer_status};

/// Tests whether this process has run out of file descriptors. Such a process still gossips, but
/// accepts no TCP connection. To its peers that looks like a firewall, so it must report the cause
/// itself.
bool is_out_of_descriptors() {
  const int opened = ::eventfd(0, EFD_CLOEXEC);
  if (opened < 0) return errno == EMFILE || errno == ENFILE;
  ::close(opened);
  return false;
}

/// A checksum of the member list, to find out whether two members have the same list. It covers
/// each member's name and epoch, a number that changes with each restart. The ring's checksum can't
/// be used for this, because it ignores restarts and members that own no keys.
std::string view_checksum(const member_list& members) {
  std::string text;
  for (const auto& each : members)
    text += each.name + '\n' + std::to_string(each.epoch) + '\n';
  return std::to_string(crc32(text));
}

/// Asks the members about their health. The constructor does all the work, and fills in `results`.
class surveyor {
 public:
  surveyor(cluster& local, const member_names& names, const std::string& depth)
      : local_(local), asks_all_members_(names.empty()) {
    using std::chrono::steady_clock;
    const auto local_state = [&local] {
      return std::pair(view_checksum(local.members()), local.ring().version());
    };
    const auto initial_state = local_state();
    const bool tries_paths = depth != survey_depth::with_all_absent;
    ask(names, depth, tries_paths);
    const auto deadline = steady_clock::now() + query_timeout(local, 0) + extension::ring_gather();
    while (!results.differing.empty() &&
           steady_clock::now() + time_to_query_all(local, results.differing.size()) < deadline) {
      std::this_thread::sleep_for(std::chrono::milliseconds(100));
      ask({results.differing.begin(), results.differing.end()}, tries_paths ? "" : depth, false);
    }
    results.is_changing = local_state() != initial_state;

    if (tries_paths) describe_balancers();
    if (results.members.size() > 1) return;
    auto self_inspection = begin_inspection(local, local.self().address);
    if (self_inspection.wait_for(query_timeout(local, 0)) == std::future_status::ready)
      results.join_problem = self_inspection.get().value.join_problem;
  }

  survey results;

 private:
  void ask(member_names names, const std::string& payload, bool tries_paths) {
    auto timeout = names.empty() ? query_timeout(local_) : query_timeout(local_, names.size());
    // A member that tests a blocked network path needs most of a query timeout to give up on it, so
    // we wait longer for its answer.
    if (tries_paths) timeout += query_timeout(local_, 0) / 2;
    const query_result replies =
        messenger(local_).query({topic::view, payload, std::move(names)}, timeout).or_throw();
    for (const auto& [name, text] : replies.answers) {
      survey_answer parsed, &stored = results.answers[name];
      std::istringstream lines(text);
      for (const auto field : answer_lines)
        std::getline(lines, parsed.*field);
      std::getline(lines, parsed.component_reports, '\0');
      // When we ask a member again, it neither tests its network path nor asks its balancer, so we
      // keep those two results from its first answer.
      if (!tries_paths) parsed.next_member_reach = stored.next_member_reach;
      if (!tries_paths) parsed.balancer_status = stored.balancer_status;
      stored = std::move(parsed);
    }
    declined_.insert(replies.declined.begin(), replies.declined.end());
    for (const std::string& name : replies.silent) {
      results.silent.insert(name);
      results.answers.erase(name);
    }
    compare_views();
  }

  void compare_views() {
    // Get the checksums of the peers' rings. They are up to date, because every packet carries its
    // sender's checksum, and the peers have just replied. That holds even for peers that declined
    // the query because they were built without lifering::control.
    const auto rings = monitor(local_).agreement();
    results.members = local_.members();
    const auto our_view = view_checksum(results.members);
    results.differing.clear();
    for (const auto& [name, answer] : results.answers)
      if (answer.view_checksum != our_view) results.differing.insert(name);
    for (const auto& peer : rings.peers) {
      const bool has_replied = results.answers.contains(peer.name) || declined_.contains(peer.name);
      const bool is_new = asks_all_members_ && !results.silent.contains(peer.name);
      if (has_replied ? peer.fingerprint != rings.fingerprint : is_new)
        results.differing.insert(peer.name);
    }
  }

  void describe_balancers() {
    std::map<std::string, std::string> statuses;
    member_names without_control;
    for (const member& each : results.members) {
      if (!each.takes_keys()) continue;
      if (declined_.contains(each.name)) without_control.push_back(each.name);
      if (results.answers.contains(each.name))
        statuses[each.name] = results.answers[each.name].balancer_status;
    }
    if (const std::size_t count = without_control.size()) {
      const question query{topic::balancer, "status", std::move(without_control)};
      statuses.merge(messenger(local_).query(query, query_timeout(local_, count)).value.answers);
    }
    std::map<std::string, member_names> names_by_status;
    for (const auto& [name, status] : statuses)
      if (!status.empty()) names_by_status[status].push_back(name);
    for (const auto& [status, names] : names_by_status)
      results.balancers.push_back("The balancer of " + base::name_list(names) + ' ' + status + '.');
  }

  cluster& local_;
  const bool asks_all_members_;
  std::set<std::string> declined_;
};

}  // namespace

survey take_survey(cluster& local, const member_names& names, const std::string& depth) {
  return surveyor(local, names, depth).results;
}

std::optional<blocked_path> confirm_blocked(cluster& local, blocked_path path) {
  const question query{topic::reach, path.to, {path.from}};
  const std::string reach =
      messenger(local).query(query, query_timeout(local, 1)).or_throw().answers[path.from];
  if (reach != "- tcp" && reach != "udp -" && reach != "- -") return std::nullopt;
  // Even with both protocols blocked, the two can remain members, because a third member relays
  // their probes.
  path.protocol = reach == "- -" ? "all traffic" : reach == "- tcp" ? "UDP" : "TCP";
  return path;
}

bool components_are_stable(const cluster& member) {
  return std::ranges::all_of(extension(member).component_reports(), [&member](const auto& each) {
    return each.second.available && each.second.settled_in == member.self().phase;
  });
}

survey_answer own_condition(const cluster& member) {
  survey_answer condition;
  if (!components_are_stable(member)) condition.flags += survey_answer::rebalancing_flag;
  if (is_out_of_descriptors()) condition.flags += survey_answer::no_descriptors_flag;
  std::string& text = condition.component_reports;
  for (const auto& [name, report] : extension(member).component_reports()) {
    if (report.degraded) condition.flags += survey_answer::degraded_flag;
    if (report.summary.empty()) continue;
    text += (text.empty() ? "" : "; ") + name + ": " + report.summary;
    if (!report.available) text += ", not serving";
    if (!report.waiting_for.empty()) text += ", waiting for " + base::name_list(report.waiting_for);
  }
  return condition;
}

std::string absent_member_id(const member& gone) {
  return std::to_string(crc32(gone.name));
}

std::vector<member> absent_members(const cluster& local, absence_rule counted) {
  auto absent = extension(local).missing();
  if (counted == absence_rule::not_replaced) {
    const auto is_failed = [](const member& each) { return each.state == member_state::failed; };
    std::erase_if(absent, is_failed);
    std::ranges::copy_if(extension(local).unreplaced(), std::back_inserter(absent), is_failed);
  }
  std::ranges::stable_sort(absent, {}, &member::state);
  return absent;
}

void peer_service::answer_view(const incoming_query& query) {
  // Two parts of the answer arrive asynchronously: the load balancer's status, and the result of a
  // network test. Their callbacks share the answer through a shared_ptr, whose deleter sends the
  // answer when the last callback has finished.
  const auto send = [query](survey_answer* finished) {
    const std::unique_ptr<survey_answer> owned(finished);
    std::string text;
    for (const auto field : answer_lines)
      text += finished->*field + '\n';
    query.respond((text + finished->component_reports).substr(0, query.answer_max));
  };
  const std::shared_ptr<survey_answer> answer(new survey_answer(own_condition(cluster_)), send);
  const member_list members = cluster_.members();
  answer->view_checksum = view_checksum(members);
  constexpr std::size_t absent_ids_max = 16;  // This many ids fit into any datagram.
  const bool wants_all = query.payload == survey_depth::with_all_absent;
  const auto absent = absent_members(
      cluster_, wants_all ? absence_rule::not_replaced : absence_rule::recently_failed);
  for (std::size_t i = 0; i < std::min(absent.size(), absent_ids_max); ++i)
    answer->absent_ids += absent_member_id(absent[i]) + ' ';
  if (query.payload != survey_depth::full && query.payload != survey_depth::routine) return;
  messenger(cluster_).query({topic::balancer, "status", {cluster_.name()}},
                            query_timeout(cluster_, 0) / 2,
                            [answer](const result<query_result>& replies) {
                              for (const auto& [name, status] : replies.value.answers)
                                answer->balancer_status = status;
                            });
  const auto now = std::chrono::steady_clock::now();
  if (members.size() < 2 ||
      (query.payload == survey_depth::routine && now < skip_path_test_until_->load())) {
    answer->next_member_reach = udp_and_tcp_work;
    return;
  }
  try_to_reach(member_after(members, cluster_.name()).name,
               [answer, now, open_until = skip_path_test_until_](const std::string& reach) {
                 answer->next_member_reach = reach;
                 *open_until = now + std::chrono::seconds(reach == udp_and_tcp_work ? 10 : 0);
               });
}

}  // namespace lifering::control

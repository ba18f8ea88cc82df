#include "control/health_monitor.hpp"

#include <algorithm>

#include "base/threads/thread.hpp"
#include "control/peer_service.hpp"

namespace lifering::control {

health_monitor::evaluation health_monitor::query_now(scope coverage, const std::string& suspect,
                                                     std::optional<blocked_path> suspect_path) {
  base::unique_lock lock(mutex_);
  const auto previous = latest_results_;
  lock.unlock();
  const auto sample = coverage == scope::all ? member_names() : choose_sample(*previous, suspect);
  const auto results = std::make_shared<health_query_result>(run_health_query(
      cluster_, sample,
      coverage == scope::all ? health_query_depth::full : health_query_depth::routine));
  health_report health = evaluate_health(cluster_, *results, results->members);
  // Search for network paths that a firewall blocks only if there is no other fault. The search
  // takes seconds for each failing path, and most other faults make paths fail too.
  if (health.faults.empty()) {
    std::vector<blocked_path> suspects;
    if (suspect_path) suspects.push_back(*suspect_path);
    if (previous->blocked) suspects.push_back(*previous->blocked);
    results->blocked = find_blocked_path(*results, sample, std::move(suspects));
    if (results->blocked) health = evaluate_health(cluster_, *results, results->members);
  }
  lock.lock();
  latest_results_ = results;
  if (sample.empty()) latest_full_results_ = results;
  return {std::move(health), results};
}

health_report health_monitor::latest_report(scope coverage, std::chrono::milliseconds max_wait) {
  const bool is_running = monitor(cluster_).running();
  base::unique_lock lock(mutex_);
  if (is_running && !refreshing_since_ && clock::now() >= next_query_at_[coverage]) {
    try {
      refresher_ = base::start_thread("lifering-http", [this, coverage] { refresh(coverage); });
      refreshing_since_ = clock::now();
    } catch (const std::system_error&) {
      // No thread could be started. The metrics must still be served then, so we use the latest
      // results.
    }
  }
  if (refreshing_since_) {
    refreshed_.wait_until(lock, *refreshing_since_ + max_wait,
                          [this]() LIFERING_REQUIRES(mutex_) { return !refreshing_since_; });
  }
  const auto results = coverage == scope::all ? latest_full_results_ : latest_results_;
  lock.unlock();
  return evaluate_health(cluster_, *results, cluster_.members());
}

void health_monitor::refresh(scope coverage) noexcept {
  try {
    query_now(coverage);
  } catch (const std::exception&) {
    // This member has too many queries running, or has stopped or left. The earlier responses must
    // not stand in for new ones for as long as that lasts.
    const base::unique_lock lock(mutex_);
    latest_results_ = latest_full_results_ = std::make_shared<health_query_result>();
  }
  const std::size_t count = coverage == scope::all ? cluster_.members().size() : sample_size;
  const auto interval =
      std::max(std::chrono::milliseconds(1000), 10 * time_to_query_all(cluster_, count));
  const base::unique_lock lock(mutex_);
  next_query_at_[coverage] = clock::now() + interval;
  refreshing_since_.reset();
  refreshed_.notify_all();
}

/// Returns the names of the members to query, or an empty list if the sample would be the whole
/// cluster.
member_names health_monitor::choose_sample(const health_query_result& previous,
                                           const std::string& suspect) {
  const member_list members = cluster_.members();
  if (members.size() <= sample_size) return {};
  std::set<std::string> names{suspect.empty() ? cluster_.name() : suspect};
  for (const auto& [name, cause] : evaluate_health(cluster_, previous, members).unhealthy)
    if (names.size() < sample_size / 2 && members.find(name)) names.insert(name);
  const base::unique_lock lock(mutex_);
  while (names.size() < sample_size)
    names.insert(last_sampled_name_ = member_after(members, last_sampled_name_).name);
  return {names.begin(), names.end()};
}

/// Returns the first network path that has failed during the health query and fails again now.
/// During that query, each member has tried UDP and TCP to the member that follows it in the order
/// of names, so every host's firewall was tested both outbound and inbound.
std::optional<blocked_path> health_monitor::find_blocked_path(const health_query_result& results,
                                                              const member_names& sample,
                                                              std::vector<blocked_path> suspects) {
  // The number of network paths to test is limited, because they are tested one after the other.
  constexpr std::size_t max_paths = 100;
  for (const member& each : results.members) {
    if (suspects.size() == max_paths) break;
    if (!sample.empty() && !std::ranges::binary_search(sample, each.name)) continue;
    const auto found = results.responses.find(each.name);
    if (found != results.responses.end() && found->second.next_member.is_complete()) continue;
    // If the member sent no response, for example because it is built without lifering::control, it
    // has not tested its network path to the next member. We then test our own path to that next
    // member instead.
    suspects.push_back({found != results.responses.end() ? each.name : cluster_.name(),
                        member_after(results.members, each.name).name});
  }
  for (const blocked_path& path : suspects) {
    if (path.from == path.to || !results.members.find(path.to)) continue;
    if (auto blocked = confirm_blocked(cluster_, path)) return blocked;
  }
  return std::nullopt;
}

}  // namespace lifering::control

#include "control/health_monitor.hpp"

#include <algorithm>
#include <set>

#include "base/threads/thread.hpp"
#include "control/peer_service.hpp"

namespace lifering::control {

health_monitor::examination health_monitor::examine(scope asked, const std::string& suspect,
                                                    std::optional<blocked_path> suspect_path) {
  base::unique_lock lock(mutex_);
  const auto before = latest_;
  lock.unlock();
  const auto sample = asked == scope::all ? member_names() : choose_sample(*before, suspect);
  const auto heard = std::make_shared<survey>(
      take_survey(cluster_, sample, asked == scope::all ? depth::full : depth::routine));
  verdict found = judge(cluster_, *heard, heard->members);
  // Most other faults make paths fail too, and each of those takes seconds to try.
  if (found.faults.empty()) {
    std::vector<blocked_path> suspects;
    for (const auto& path : {suspect_path, before->blocked})
      if (path) suspects.push_back(*path);
    heard->blocked = find_blocked_path(*heard, sample, std::move(suspects));
    if (heard->blocked) found = judge(cluster_, *heard, heard->members);
  }
  lock.lock();
  latest_ = heard;
  return {std::move(found), heard};
}

verdict health_monitor::latest(scope asked, std::chrono::milliseconds patience) {
  const bool is_running = monitor(cluster_).running();
  base::unique_lock lock(mutex_);
  if (is_running && !refreshing_since_ && clock::now() >= due_[static_cast<std::size_t>(asked)]) {
    try {
      refresher_ = base::start_thread("lifering-http", [this, asked] { refresh(asked); });
      refreshing_since_ = clock::now();
    } catch (const std::system_error&) {
      // A process that is out of threads needs its metrics most, so the last survey has to do.
    }
  }
  if (refreshing_since_) {
    refreshed_.wait_until(lock, *refreshing_since_ + patience,
                          [this]() LIFERING_REQUIRES(mutex_) { return !refreshing_since_; });
  }
  const auto heard = latest_;
  lock.unlock();
  return judge(cluster_, *heard, cluster_.members());
}

void health_monitor::refresh(scope asked) noexcept {
  try {
    examine(asked);
  } catch (const std::exception&) {
    // We have stopped or left, which the verdict says, or have too many queries under way.
  }
  const std::size_t count = asked == scope::all ? cluster_.members().size() : sample_size;
  const auto pause = std::max(std::chrono::milliseconds(1000), 10 * sweep_time(cluster_, count));
  const base::unique_lock lock(mutex_);
  due_[static_cast<std::size_t>(asked)] = clock::now() + pause;
  refreshing_since_.reset();
  refreshed_.notify_all();
}

/// Returns no names if the sample would be the whole cluster.
member_names health_monitor::choose_sample(const survey& before, const std::string& suspect) {
  const member_list members = cluster_.members();
  if (members.size() <= sample_size) return {};
  std::set<std::string> names{suspect.empty() ? cluster_.name() : suspect};
  for (const auto& [name, cause] : judge(cluster_, before, members).unhealthy)
    if (names.size() < sample_size / 2 && members.find(name)) names.insert(name);
  const base::unique_lock lock(mutex_);
  while (names.size() < sample_size)
    names.insert(last_sampled_ = member_after(members, last_sampled_).name);
  return {names.begin(), names.end()};
}

/// The first path that fails twice. Each member has tried UDP and TCP to the member after it, which
/// tests both directions of every host's firewall.
std::optional<blocked_path> health_monitor::find_blocked_path(const survey& heard,
                                                              const member_names& sample,
                                                              std::vector<blocked_path> suspects) {
  constexpr std::size_t tries_max = 100;  // They are made one after the other.
  for (const member& each : heard.members) {
    if (suspects.size() == tries_max) break;
    if (!sample.empty() && !std::ranges::binary_search(sample, each.name)) continue;
    const auto answer = heard.answers.find(each.name);
    if (answer != heard.answers.end() && answer->second.reach == reached_by_both) continue;
    // We stand in for a member that does not link lifering::control.
    suspects.push_back({answer != heard.answers.end() ? each.name : cluster_.name(),
                        member_after(heard.members, each.name).name});
  }
  for (const blocked_path& path : suspects) {
    if (path.from == path.to || !heard.members.find(path.to)) continue;
    if (auto blocked = confirm_blocked(cluster_, path)) return blocked;
  }
  return std::nullopt;
}

}  // namespace lifering::control

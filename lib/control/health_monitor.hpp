// Keeps the latest survey (the members' answers to a query about their health), so that the status
// page, the metrics and /status are all based on the same answers. Also limits how many surveys the
// page and the scrapes of /metrics can cause.
#pragma once

#include <chrono>
#include <condition_variable>
#include <map>
#include <memory>
#include <thread>

#include "base/threads/mutex.hpp"
#include "control/health_report.hpp"

namespace lifering::control {

/// Surveys the members, and judges the cluster's health from their answers. Thread-safe. The
/// destructor waits for a survey that is under way.
class health_monitor {
 public:
  /// Which members a survey asks.
  enum class scope : std::uint8_t {
    all,
    /// At most `sample_size` members: those that were unhealthy, and then the next ones in
    /// round-robin order. The metrics of every member are scraped, so if each scrape surveyed all
    /// members, the traffic would grow with the square of their number.
    sample,
  };
  /// The most members that are asked in a survey with scope::sample.
  static constexpr std::size_t sample_size = 32;

  struct survey_result {
    verdict health;
    std::shared_ptr<const survey> results;
  };

  explicit health_monitor(cluster& member) : cluster_(member), last_sampled_name_(member.name()) {}

  /// Asks the members about their health, and waits for the answers. If only a sample is asked, it
  /// includes the member named `suspect`. The search for a network path that a firewall blocks
  /// begins with `suspect_path`.
  survey_result survey_now(scope coverage, const std::string& suspect = {},
                           std::optional<blocked_path> suspect_path = {});

  /// Returns the cluster's health, judged from the members' latest answers (the survey). If the
  /// last survey of that scope ended at least a second ago, asks the members again in the
  /// background; in a large cluster that interval is longer. While a survey is under way, waits
  /// until it has ended or has run for `max_wait`.
  verdict latest_verdict(scope coverage, std::chrono::milliseconds max_wait);

 private:
  using clock = std::chrono::steady_clock;

  /// Chooses which members to ask when not all are asked. The member `suspect` is always included.
  member_names choose_sample(const survey& previous, const std::string& suspect);
  /// Looks for two members between which UDP or TCP is blocked, as by a firewall.
  std::optional<blocked_path> find_blocked_path(const survey& results, const member_names& sample,
                                                std::vector<blocked_path> suspects);
  /// Takes a survey on the background thread, and sets the earliest time for the next one.
  void refresh(scope coverage) noexcept;

  cluster& cluster_;
  base::mutex mutex_;
  std::condition_variable refreshed_;  ///< Notified when a background survey has ended.
  std::shared_ptr<const survey> latest_survey_ LIFERING_GUARDED_BY(mutex_) =
      std::make_shared<survey>();
  /// The latest survey that has asked all members. The status page shows this one.
  std::shared_ptr<const survey> latest_full_survey_ LIFERING_GUARDED_BY(mutex_) =
      std::make_shared<survey>();
  /// Samples go through the members in round-robin order. The next one starts after this name.
  std::string last_sampled_name_ LIFERING_GUARDED_BY(mutex_);
  /// When the survey that is running in the background began. Empty if none is running.
  std::optional<clock::time_point> refreshing_since_ LIFERING_GUARDED_BY(mutex_);
  /// The earliest time for the next background survey of each scope.
  std::map<scope, clock::time_point> next_survey_at_ LIFERING_GUARDED_BY(mutex_);
  /// Declared last, so that the thread is joined before the fields that it uses are destroyed.
  std::jthread refresher_ LIFERING_GUARDED_BY(mutex_);
};

}  // namespace lifering::control

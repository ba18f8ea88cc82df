// Keeps the latest survey, so that all displays of one member judge the same evidence, and limits
// how many surveys the page and the scrapes can cause.
#pragma once

#include <array>
#include <chrono>
#include <condition_variable>
#include <memory>
#include <thread>

#include "base/threads/mutex.hpp"
#include "control/verdict.hpp"

namespace lifering::control {

/// Thread-safe. The destructor waits for a survey that is under way.
class health_monitor {
 public:
  enum class scope : std::uint8_t {
    all,
    /// At most `sample_size` members: those that were unhealthy, and then the next ones in turn.
    /// Every member is scraped, so surveys of all would grow with the square of their number.
    sample,
  };
  static constexpr std::size_t sample_size = 32;

  struct examination {
    verdict found;
    std::shared_ptr<const survey> heard;
  };

  explicit health_monitor(cluster& member) : cluster_(member), last_sampled_(member.name()) {}

  /// Takes a survey now. It includes the member `suspect`, and tries `suspect_path` first.
  examination examine(scope asked, const std::string& suspect = {},
                      std::optional<blocked_path> suspect_path = {});

  /// Judges the latest survey. Begins a new one in the background if the last of that scope has
  /// ended a second ago, or in a large cluster ten times as long ago as it takes to ask everybody.
  /// Waits for a survey until that is `patience` old.
  verdict latest(scope asked, std::chrono::milliseconds patience);

 private:
  using clock = std::chrono::steady_clock;

  member_names choose_sample(const survey& before, const std::string& suspect);
  std::optional<blocked_path> find_blocked_path(const survey& heard, const member_names& sample,
                                                std::vector<blocked_path> suspects);
  void refresh(scope asked) noexcept;

  cluster& cluster_;
  base::mutex mutex_;
  std::condition_variable refreshed_;
  std::shared_ptr<const survey> latest_ LIFERING_GUARDED_BY(mutex_) = std::make_shared<survey>();
  std::string last_sampled_ LIFERING_GUARDED_BY(mutex_);
  std::optional<clock::time_point> refreshing_since_ LIFERING_GUARDED_BY(mutex_);
  std::array<clock::time_point, 2> due_ LIFERING_GUARDED_BY(mutex_) = {};  ///< By scope.
  std::jthread refresher_ LIFERING_GUARDED_BY(mutex_);  ///< Last, since it uses the other fields.
};

}  // namespace lifering::control

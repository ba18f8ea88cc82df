// Wakes the coroutines that watch a key, after a write to that key and after every ring event.
#pragma once

#include <functional>
#include <lifering/cluster.hpp>
#include <map>
#include <memory>
#include <mutex>
#include <string>
#include <utility>
// Boost 1.74 needs <utility>, so Boost's headers come after it.
#include <boost/asio/any_io_executor.hpp>
#include <boost/asio/post.hpp>

namespace web {

/// Thread-safe. It must outlive its subscriptions.
class notifier {
  using subscribers = std::multimap<std::string, std::function<void()>>;

 public:
  /// While this object exists, each notification runs `wake` on the executor. The executor must be
  /// a strand or have one thread, and this object must be destroyed on it.
  class subscription {
   public:
    subscription(notifier& source, const std::string& key, boost::asio::any_io_executor executor,
                 std::function<void()> wake)
        : source_(source), wake_(std::make_shared<std::function<void()>>(std::move(wake))) {
      const auto wake_if_subscribed = [weak = std::weak_ptr(wake_)] {
        if (const auto function = weak.lock()) (*function)();
      };
      const std::lock_guard lock(source_.mutex_);
      position_ = source_.subscribers_.emplace(
          key, [=] { boost::asio::post(executor, wake_if_subscribed); });
    }
    subscription(const subscription&) = delete;

    ~subscription() {
      const std::lock_guard lock(source_.mutex_);
      source_.subscribers_.erase(position_);
    }

   private:
    notifier& source_;
    std::shared_ptr<std::function<void()>> wake_;
    subscribers::iterator position_;
  };

  explicit notifier(lifering::cluster& cluster) {
    listener_ = cluster.on_event([this](const lifering::ring_event&) {
      const std::lock_guard lock(mutex_);
      for (const auto& [key, post] : subscribers_)
        post();
    });
  }
  ~notifier() { listener_.remove(); }

  void notify(const std::string& key) {
    const std::lock_guard lock(mutex_);
    for (auto [each, end] = subscribers_.equal_range(key); each != end; ++each)
      each->second();
  }

 private:
  std::mutex mutex_;
  subscribers subscribers_;
  lifering::listener listener_;
};

}  // namespace web

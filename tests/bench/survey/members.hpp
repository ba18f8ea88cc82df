// Real members on loopback, and the yardstick for calls that pass through their threads.
#pragma once

#include <condition_variable>
#include <deque>
#include <lifering/cluster.hpp>
#include <lifering/cluster/keyring.hpp>
#include <lifering/handoff_map.hpp>
#include <lifering/testing.hpp>
#include <mutex>
#include <stdexcept>
#include <thread>

#include "timing.hpp"

namespace survey {

inline lifering::options options_of(std::size_t number, std::size_t first_port) {
  const auto address = [](std::size_t port) { return "127.0.0.1:" + std::to_string(port); };
  lifering::options options{
      .name = "member-" + std::to_string(number),
      .cluster = "survey",
      .bind = address(first_port + number),
      .seeds = {address(first_port)},
      .service = address(first_port + 100 + number),
      .services = {{"http", "10.20.30.40:50001"}, {"grpc", "10.20.30.40:50002"}},
      .metadata = std::string(100, 'm'),
      .level = lifering::log_level::error};
  options.protocol.tolerated_outage = std::chrono::seconds(20);
  return options;
}

inline void encrypt(lifering::options& options) {
  options.keyring = std::make_shared<lifering::keyring>();
  options.keyring->add(std::string(64, '7'));
}

inline lifering::handoff_functions<std::string> text_functions() {
  return {.save = [](const std::string& text) { return text; },
          .restore = [](std::string_view text) { return std::string(text); }};
}

class members {
 public:
  explicit members(std::size_t count, const std::function<void(lifering::options&)>& adjust = {}) {
    static std::size_t first_port = 20000;
    first_port += 200;
    for (std::size_t i = 0; i < count; ++i) {
      lifering::options options = options_of(i, first_port);
      if (adjust) adjust(options);
      all.emplace_back(options);
    }
  }

  void start() {
    for (lifering::cluster& each : all)
      each.start().or_throw();
    for (lifering::cluster& each : all) {
      if (!lifering::testing::eventually([&] { return each.ring().size() == all.size(); }))
        throw std::runtime_error("the cluster did not form");
    }
  }

  std::deque<lifering::cluster> all;
};

/// A thread that does nothing when it is asked to.
class idle_thread {
 public:
  void call() {
    std::unique_lock lock(mutex_);
    is_asked_ = true;
    changed_.notify_one();
    changed_.wait(lock, [this] { return !is_asked_; });
  }

  ~idle_thread() {
    {
      const std::lock_guard lock(mutex_);
      thread_.request_stop();
    }
    call();
  }

 private:
  std::mutex mutex_;
  std::condition_variable changed_;
  bool is_asked_ = false;
  std::jthread thread_{[this](const std::stop_token& stop) {
    std::unique_lock lock(mutex_);
    do {
      changed_.wait(lock, [this] { return is_asked_; });
      is_asked_ = false;
      changed_.notify_one();
    } while (!stop.stop_requested());
  }};
};

inline job thread_call() {
  const auto other = std::make_shared<idle_thread>();
  return {"a call to another thread", 500, [other](std::size_t) { other->call(); }};
}

}  // namespace survey

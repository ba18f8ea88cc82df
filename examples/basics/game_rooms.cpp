// Game rooms in a handoff_map. Each has a timer for its next round, which follows it to any member.
#include <algorithm>
#include <chrono>
#include <cstddef>
#include <lifering/handoff_map.hpp>
#include <lifering/testing.hpp>
#include <list>
#include <map>
#include <mutex>
#include <print>
#include <sstream>
#include <string>
#include <thread>
#include <vector>

using namespace std::chrono_literals;

struct room {
  int round = 0;
  long long ends_at = 0;  // In milliseconds of the wall clock, which means the same on each member.
};

long long now() {
  return std::chrono::system_clock::now().time_since_epoch() / 1ms;
}

std::string save(const room& game) {
  return std::to_string(game.round) + ' ' + std::to_string(game.ends_at);
}

room restore(std::string_view bytes) {
  room game;
  std::istringstream(std::string(bytes)) >> game.round >> game.ends_at;
  return game;
}

// Stands in for the timers of your event loop.
class timer_list {
 public:
  void set(std::string_view key, long long time) {
    const std::lock_guard guard(mutex_);
    times_[std::string(key)] = time;
  }

  void cancel(std::string_view key) {
    const std::lock_guard guard(mutex_);
    times_.erase(std::string(key));
  }

  std::vector<std::string> due() {
    const std::lock_guard guard(mutex_);
    std::vector<std::string> keys;
    for (const auto& [key, time] : times_)
      if (time <= now()) keys.push_back(key);
    return keys;
  }

 private:
  std::mutex mutex_;
  std::map<std::string, long long> times_;
};

struct server {
  explicit server(const lifering::options& options) : cluster(options) {}

  void end_round(const std::string& key) {
    auto held = rooms.lock(key);
    if (!held || !held->has_value()) return;  // It has just moved, and its timer with it.
    room& game = held->value();
    game = {.round = game.round + 1, .ends_at = now() + 100};
    timers.set(key, game.ends_at);
  }

  lifering::cluster cluster;
  timer_list timers;
  lifering::handoff_map<room> rooms{
      cluster,
      {.name = "rooms"},
      {.save = save,
       .restore = restore,
       .arrived = [this](std::string_view key, room& game) { timers.set(key, game.ends_at); },
       .departed = [this](std::string_view key, room&) { timers.cancel(key); }}};
  std::jthread event_loop{[this](const std::stop_token& stop) {
    for (; !stop.stop_requested(); std::this_thread::sleep_for(10ms))
      for (const std::string& key : timers.due())
        end_round(key);
  }};
};

// Returns whether this member has created the room, and its backup has it too.
bool create(server& at, const std::string& key) {
  auto held = at.rooms.lock(key);
  if (!held) return false;
  held->get_or_emplace();
  return static_cast<bool>(held->commit());
}

int main() {
  using lifering::testing::eventually;
  lifering::testing::network network;
  std::list<server> servers;
  for (const char* name : {"a", "b", "c"})
    servers.emplace_back(network.options(name)).cluster.start().or_throw();
  for (int number = 0; number < 30; ++number) {
    const auto creates = [number](server& at) {
      return create(at, "room-" + std::to_string(number));
    };
    if (!eventually([&] { return std::ranges::any_of(servers, creates); })) return 1;
  }

  const auto report = [&servers] {
    const long long began = now();
    std::size_t playing = 0;
    const auto all_play = [&] {
      playing = 0;
      for (server& each : servers) {
        const auto count = [&](std::string_view, const room& game) {
          playing += game.ends_at > began + 100 ? 1U : 0U;
        };
        if (!each.rooms.for_each(count) || each.rooms.stats().unprotected > 0) return false;
      }
      return playing == 30;
    };
    if (eventually(all_play))
      std::println("{} members: {} rooms have begun another round", servers.size(), playing);
  };
  report();
  servers.pop_back();  // Without a leave, this is a crash.
  report();
}

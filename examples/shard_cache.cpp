// A peer-to-peer cache. Every instance takes every request; the owner of the key keeps its value,
// and an instance that is not the owner passes the request on to it, once.
//
//     shard_cache NAME GOSSIP_IP:PORT SERVICE_IP:PORT [SEED...] [--control ADDRESS]
//
// On the service port a line is a request: `PUT KEY VALUE` or `GET KEY`. The answer names the
// instance that handled it: `NAME stored`, `NAME VALUE` or `NAME has nothing`. Ends when stdin
// does.
//
// The cache may lose a value, but doesn't return one that was overwritten. Three rules see to that:
//   1. A value is dropped when its key moves away, however soon the key comes back.
//   2. A value is stored only when all members have our ring, so its former owner has dropped it.
//   3. All values are dropped when peers may have taken our keys without our knowledge.
// During a partition each side is a cache of its own, and doesn't see the other's writes.
#include <algorithm>
#include <atomic>
#include <chrono>
#include <condition_variable>
#include <iostream>
#include <lifering/lifering.hpp>
#include <mutex>
#include <optional>
#include <unordered_map>
#include <utility>

#include "join.hpp"
#include "line_server.hpp"

namespace {

using namespace std::chrono_literals;

/// The values of the keys that we own. Thread-safe.
class shard {
 public:
  /// Rule 1. Ring events form a chain, so a slow listener still sees every move.
  void on_ring(const lifering::ring_event& event, const std::string& own_name) {
    const std::lock_guard lock(mutex_);
    std::erase_if(values_, [&](const auto& entry) {
      return event.merged > 0 || !event.after.owns(own_name, entry.first);
    });
    ring_version_ = event.version;
    caught_up_.notify_all();
  }

  /// Must be called several times a second, so that a longer gap means that we were frozen.
  void heartbeat() {
    const std::lock_guard lock(mutex_);
    drop_all_after_pause();
  }

  /// Stores nothing and returns false if the ring is no longer the one with that version.
  bool put(const lifering::cluster& cluster, std::uint64_t ring_version, const std::string& key,
           const std::string& value) {
    const auto lock = lock_when_current(cluster);
    if (ring_version_ == ring_version) values_[key] = value;
    return ring_version_ == ring_version;
  }

  std::optional<std::string> get(const lifering::cluster& cluster, const std::string& key) {
    const auto lock = lock_when_current(cluster);
    const auto found = values_.find(key);
    return found != values_.end() ? std::optional(found->second) : std::nullopt;
  }

 private:
  /// A ring is published before its event is delivered, so a request may have to wait for
  /// on_ring().
  std::unique_lock<std::mutex> lock_when_current(const lifering::cluster& cluster) {
    std::unique_lock lock(mutex_);
    caught_up_.wait(lock, [&] { return ring_version_ == cluster.ring().version(); });
    const auto evictions = cluster.evictions();
    if (std::exchange(evictions_, evictions) != evictions) values_.clear();  // Rule 3.
    drop_all_after_pause();
    return lock;
  }

  /// Rule 3: a process that wakes may get a request before it learns that it was evicted.
  void drop_all_after_pause() {
    constexpr auto pause_max = 900ms;  // With options::local(), an eviction takes over a second.
    const auto now = std::chrono::steady_clock::now();
    if (now - std::exchange(last_awake_, now) > pause_max) values_.clear();
  }

  std::mutex mutex_;
  std::condition_variable caught_up_;
  std::unordered_map<std::string, std::string> values_;
  std::uint64_t ring_version_ = 0;
  std::uint64_t evictions_ = 0;
  std::chrono::steady_clock::time_point last_awake_;
};

/// Answers a request from our shard, or forwards it to the owner of its key. Thread-safe.
class router {
 public:
  router(lifering::cluster& cluster, shard& own) : cluster_(cluster), shard_(own) {}

  std::string answer(const std::string& line) {
    // While their rings differ, two instances may each take the other for the owner. So a forwarded
    // request is marked, and isn't forwarded again.
    const bool is_forwarded = line.starts_with('>');
    const std::string request = line.substr(is_forwarded ? 1 : 0);
    const std::string key = key_of(request);
    if (is_forwarded) return answer_here(request, key);
    for (int attempts_left = 2;; --attempts_left) {
      const auto owner = cluster_.owner(key);
      if (!owner) return "no key or no owner";
      const auto reply =
          owner->name == name_ ? answer_here(request, key) : ask(owner->service, '>' + request, 2s);
      if (reply && *reply != try_again) return *reply;
      if (attempts_left == 0) return reply.value_or(owner->name + " does not answer");
      std::error_code ignored;  // The owner may have left just now.
      if (!reply) cluster_.suspect(owner->name, ignored);
    }
  }

 private:
  static constexpr const char* try_again = "the key is moving; try again";

  static std::string key_of(const std::string& request) {
    const auto begin = request.find(' ');
    if (begin == std::string::npos) return {};
    return request.substr(begin + 1, request.find(' ', begin + 1) - begin - 1);
  }

  std::string answer_here(const std::string& request, const std::string& key) {
    if (!request.starts_with("PUT "))
      return name_ + ' ' + shard_.get(cluster_, key).value_or("has nothing");
    // Rule 2. Only the first writes after a change of the ring wait.
    const auto ring = cluster_.ring();
    std::error_code error;
    if (agreed_version_ != ring.version()) cluster_.agreed(1s, error);
    if (error) return try_again;
    agreed_version_ = ring.version();
    const auto value = request.substr(std::min(request.size(), 5 + key.size()));
    const bool stored = ring.owns(name_, key) && shard_.put(cluster_, ring.version(), key, value);
    return stored ? name_ + " stored" : try_again;
  }

  lifering::cluster& cluster_;
  shard& shard_;
  const std::string name_ = cluster_.self().name;
  std::atomic<std::uint64_t> agreed_version_{0};
};

void run(lifering::options options, const std::vector<std::string>& words) {
  options.name = words[0];
  options.bind = words[1];
  options.service = words[2];  // Peers find it in our record.
  options.cluster = "shard_cache";
  options.phase = lifering::member_phase::joining;  // Own no key before we know our peers.

  shard own;
  options.health.interval = 100ms;
  options.health.check = [&] {
    own.heartbeat();
    return true;
  };
  lifering::cluster cluster(options);
  cluster.on_event([&](const lifering::event& event) {
    if (const auto* ring = std::get_if<lifering::ring_event>(&event))
      own.on_ring(*ring, options.name);
  });
  router requests(cluster, own);
  line_server server(options.service,
                     [&](const std::string& line) { return requests.answer(line); });
  cluster.start();
  join_or_try_on(cluster, {words.begin() + 3, words.end()});
  cluster.ready(5s);
  std::cout << "ready" << std::endl;

  for (std::string line; std::getline(std::cin, line);) {
  }
  std::error_code ignored;
  cluster.leave(ignored);  // The server keeps answering until no peer sends us keys any more.
}

}  // namespace

int main(int argc, char** argv) {
  std::vector<std::string> words(argv + 1, argv + argc);
  auto options = lifering::options::local();
#if defined(LIFERING_CONTROL)
  if (const auto flag = std::ranges::find(words, "--control"); words.end() - flag >= 2) {
    options.control = flag[1];
    words.erase(flag, flag + 2);
  }
#endif
  if (words.size() < 3) {
    std::cerr
        << "usage: shard_cache NAME GOSSIP_IP:PORT SERVICE_IP:PORT [SEED...] [--control ADDRESS]\n";
    return 2;
  }
  try {
    run(std::move(options), words);
  } catch (const std::exception& error) {
    std::cerr << "shard_cache: " << error.what() << '\n';
    return 2;
  }
}

// The cache with a loader, on the leases of "Scaling Memcache at Facebook" (Nishtala et al. 2013).
//
// A member that misses asks the owner for the right to load, which is an entry like any other and
// so follows its key. The member fills in the value only if that entry is still there; remove()
// erases it. Other members poll meanwhile. On one member, all callers of a key share one flight.
#include <algorithm>
#include <asio/executor_work_guard.hpp>
#include <asio/post.hpp>
#include <asio/steady_timer.hpp>
#include <atomic>
#include <condition_variable>
#include <lifering/shards.hpp>
#include <list>
#include <mutex>
#include <unordered_map>

#include "base/option_checks.hpp"
#include "shards/codec.hpp"
#include "shards/key_hash.hpp"
#include "shards/shell/engine.hpp"
#include "shards/shell/threads.hpp"

namespace lifering::shards {
namespace detail {

/// An entry is 'v' and the value, or 'l' and the 8 bytes of a lease. A read returns the entry.
class lease_store final : public memory_store {
 public:
  static constexpr char value_tag = 'v';
  static constexpr char lease_tag = 'l';
  static constexpr std::size_t lease_size = 9;

  // The first byte of a write.
  static constexpr char acquire = 'a';  ///< Then a lease. Returns the entry, which may be that.
  static constexpr char fill = 'f';     ///< Then the lease, and the new entry or nothing.
  static constexpr char remove = 'r';

  lease_store(std::size_t bytes_max, const cache_options& settings)
      : memory_store(bytes_max), settings_(settings) {}

  std::string read(shard_id shard, std::string_view key, std::string_view) override {
    const entry found = find(shard, key).value_or(entry{});
    const bool overdue =
        found.value.starts_with(lease_tag) && found.expires - lease_grace < clock::now();
    return std::string(overdue ? "" : found.value);
  }

  std::string write(shard_id shard, std::string_view key, std::string_view request) override {
    const std::string_view lease = request.substr(1, lease_size);
    if (request.front() == acquire) {
      if (std::string present = read(shard, key, {}); !present.empty()) return present;
      put(shard, key, lease, clock::now() + settings_.load_timeout + lease_grace);
      return std::string(lease);
    }
    if (request.front() == fill && find(shard, key).value_or(entry{}).value != lease) return {};
    erase(shard, key);
    if (const auto filling = request.substr(1 + lease.size()); !filling.empty()) {
      put(shard, key, filling, settings_.expiry.count() ? clock::now() + settings_.expiry : never);
    }
    return "done";
  }

 private:
  /// For this long, an overdue lease can still be filled unless another member has replaced it.
  static constexpr std::chrono::hours lease_grace{1};

  const cache_options& settings_;
};

class cache_engine {
 public:
  using clock = memory_store::clock;

  cache_engine(cluster& members, cache::loader loader, cache_options given)
      : settings_(std::move(given)),
        load_(std::move(loader)),
        node_(members, store_, settings_.node) {
    threads_.push_back(run_on_thread(timers_, "lifering-cache"));
    for (unsigned i = 0; i < settings_.loaders; ++i)
      threads_.push_back(run_on_thread(loads_, "lifering-load"));
  }

  // Each flight ends at its next step. Nothing is posted to a context from then on.
  ~cache_engine() {
    stopping_ = true;
    node_.engine_->stop();
    work_.clear();
    threads_.clear();
  }

  void get(std::string key, callback done) {
    if (auto entry = node_.try_read(key, {}); entry && entry->starts_with(lease_store::value_tag)) {
      return done({}, std::move(entry->erase(0, 1)));
    }
    std::unique_lock lock(mutex_);
    if (const auto near = near_.find(0, key); near || callers_ == settings_.node.requests_max) {
      std::string value(near ? near->value : "");
      lock.unlock();
      return done(near ? std::error_code() : errc::busy, std::move(value));
    }
    ++callers_;
    const auto [flight, is_new] = flights_.try_emplace(key);
    flight->second.push_back({clock::now(), std::move(done)});
    lock.unlock();
    if (is_new) look_up(key, poll_interval_min);
  }

  // Near copies need no message: they have expired when this completes.
  void remove(std::string key, callback done) {
    node_.start_write(std::move(key), {lease_store::remove}, {},
                      [this, done = std::move(done)](std::error_code error, const std::string&) {
                        if (error) return done(error, {});
                        after(settings_.near_time * 17 / 16, [done] { done({}, {}); });
                      });
  }

  result<> leave(std::chrono::milliseconds timeout) {
    const auto began = clock::now();
    std::unique_lock lock(mutex_);
    leaving_ = true;
    lease_returned_.wait_for(lock, std::min(timeout / 2, settings_.load_timeout),
                             [this] { return leases_ == 0; });
    lock.unlock();
    return node_.leave(timeout -
                       std::chrono::floor<std::chrono::milliseconds>(clock::now() - began));
  }

  shards::node& node() { return node_; }
  const memory_store& entries() const { return store_; }

 private:
  static constexpr duration poll_interval_min = std::chrono::milliseconds{1};
  static constexpr duration poll_interval_max = std::chrono::milliseconds{50};

  struct caller {
    clock::time_point began;
    callback done;
  };

  static bool is_outage(std::error_code error) {
    return error == errc::unreachable || error == errc::timed_out;
  }

  void look_up(const std::string& key, duration pause) {
    node_.start_read(key, {}, {}, [=, this, asked = clock::now()](auto error, std::string entry) {
      if (is_outage(error)) {
        asio::post(loads_, [=, this] { load(key, {}); });
      } else if (error || entry.starts_with(lease_store::value_tag)) {
        land(key, error ? clock::now() : asked, error, entry.erase(0, 1));
      } else if (entry.empty()) {
        asio::post(loads_, [=, this] { acquire_and_load(key); });
      } else {
        after(pause, [=, this] { look_up(key, std::min(2 * pause, poll_interval_max)); });
      }
    });
  }

  // Runs on a loader's thread, so that no lease is held while a load is only queued.
  void acquire_and_load(const std::string& key) {
    std::unique_lock lock(mutex_);
    const bool leaving = leaving_;
    if (!leaving) ++leases_;
    lock.unlock();
    if (leaving) return load(key, {});

    std::string lease{lease_store::lease_tag};
    append_number(lease, random_number());
    if (const auto held = node_.write(key, lease_store::acquire + lease);
        !held || held.value == lease) {
      load(key, lease);
    } else {
      look_up(key, poll_interval_min);
    }
    lock.lock();
    --leases_;
    lease_returned_.notify_all();
  }

  void load(const std::string& key, const std::string& lease) {
    auto valid_at = clock::now();
    if (stopping_) return land(key, valid_at, errc::stopped, {});
    std::error_code error;
    std::string value;  // After an error, its message.
    try {
      value = load_(key);
    } catch (const std::exception& thrown) {
      const auto* coded = dynamic_cast<const std::system_error*>(&thrown);
      error = coded && coded->code() ? coded->code() : std::make_error_code(std::errc::io_error);
      value = *thrown.what() != '\0' ? thrown.what() : error.message();
    } catch (...) {
      error = std::make_error_code(std::errc::io_error);
      value = "the loader threw an exception";
    }
    if (!lease.empty()) {
      std::string request = lease_store::fill + lease;
      if (!error && request.size() + value.size() < value_size_max) {
        request.append(1, lease_store::value_tag).append(value);
      }
      const auto asked = clock::now();
      if (!node_.write(key, std::move(request)).value.empty()) valid_at = asked;
    }
    land(key, valid_at, error, value);
  }

  /// Ends a flight with a value that was current at `valid_at`. Callers that began much later may
  /// have seen a remove() complete, so they get a new flight.
  void land(const std::string& key, clock::time_point valid_at, std::error_code error,
            const std::string& value) {
    const auto usable_until = valid_at + settings_.near_time;
    std::unique_lock lock(mutex_);
    if (!error && clock::now() < usable_until) near_.put(0, key, value, usable_until);
    auto& callers = flights_.at(key);
    const auto late = std::ranges::find_if(
        callers, [&](const caller& each) { return each.began > usable_until; });
    std::list<caller> served;
    served.splice(served.end(), callers, callers.begin(), late);
    callers_ -= served.size();
    const bool again = !callers.empty();
    if (!again) flights_.erase(key);
    lock.unlock();

    for (const caller& each : served)
      each.done(error, value);
    if (again) look_up(key, poll_interval_min);
  }

  void after(duration pause, std::function<void()> then) {
    const auto timer = std::make_shared<asio::steady_timer>(timers_, pause);
    timer->async_wait([timer, then = std::move(then)](std::error_code) { then(); });
  }

  const cache_options settings_;
  const cache::loader load_;
  lease_store store_{settings_.memory, settings_};
  shards::node node_;
  std::atomic<bool> stopping_ = false;

  std::mutex mutex_;  ///< Guards the rest of this block.
  lease_store near_{settings_.memory / 8, settings_};
  std::unordered_map<std::string, std::list<caller>, key_hash> flights_;
  std::size_t callers_ = 0;
  std::size_t leases_ = 0;
  bool leaving_ = false;
  std::condition_variable lease_returned_;

  asio::io_context timers_;
  asio::io_context loads_;
  std::vector<std::jthread> threads_;
  std::vector<asio::executor_work_guard<asio::io_context::executor_type>> work_{
      asio::make_work_guard(timers_), asio::make_work_guard(loads_)};
};

}  // namespace detail

std::optional<problem> cache_options::validate() const {
  using namespace std::chrono_literals;
  base::option_checks check;
  check.range("memory", memory, 64 << 10, SIZE_MAX);
  check.range("expiry", expiry, 0ms, std::chrono::years{10});
  check.range("near_time", near_time, 0ms, 1min);
  check.range("load_timeout", load_timeout, 10ms, 1h);
  check.range("loaders", loaders, 1, 1024);
  return check.result() ? check.result() : node.validate();
}

std::string to_string(const cache_options& settings) {
  return "cache " + to_string(settings.node) + " in " + std::to_string(settings.memory) + " bytes";
}

cache::cache(cluster& members, loader load, cache_options settings)
    : executor_(get_executor(members)) {
  throw_if(settings.validate());
  if (!load) throw_if(problem{errc::invalid_option, "the loader is empty; give a function"});
  engine_ = std::make_unique<detail::cache_engine>(members, std::move(load), std::move(settings));
}

cache::~cache() = default;

void cache::start_get(std::string key, detail::callback done) {
  engine_->get(std::move(key), std::move(done));
}

void cache::start_remove(std::string key, detail::callback done) {
  engine_->remove(std::move(key), std::move(done));
}

result<std::string> cache::get(std::string key) {
  detail::check_request(key);
  return detail::wait_for_callback([&](auto done) { start_get(std::move(key), done); });
}

result<> cache::remove(std::string key) {
  detail::check_request(key);
  return detail::wait_for_callback([&](auto done) { start_remove(std::move(key), done); });
}

result<> cache::leave(std::chrono::milliseconds timeout) {
  return engine_->leave(timeout);
}

node& cache::node() noexcept {
  return engine_->node();
}

memory_store::usage cache::used() const noexcept {
  return engine_->entries().used();
}

}  // namespace lifering::shards

// The cache with a loader, on the leases of "Scaling Memcache at Facebook" (Nishtala et al. 2013).
//
// A member that misses asks the key's owner for a lease, which is the right to load. The lease is
// an entry like any other, so it follows its key when the shard moves. The member fills in the
// value only if its lease is still there; remove() erases it. Other members poll meanwhile. On one
// member, all callers of a key wait for the same look-up or load, which is called a flight.
//
// All caches of a cache_node share one store. A stored key is the size of the cache's name in one
// byte, that name, and the user's key.
#include <algorithm>
#include <asio/executor_work_guard.hpp>
#include <asio/post.hpp>
#include <asio/steady_timer.hpp>
#include <atomic>
#include <condition_variable>
#include <lifering/shards.hpp>
#include <list>
#include <mutex>
#include <set>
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

  // A write is one of these bytes, a lifetime in milliseconds, and what the comment says.
  static constexpr char acquire = 'a';  ///< A lease. Returns the entry, which may be that lease.
  static constexpr char fill = 'f';     ///< The lease, and then the new entry or nothing.
  static constexpr char remove = 'r';

  using memory_store::memory_store;

  static std::string request(char verb, std::chrono::milliseconds lifetime, std::string_view rest) {
    std::string bytes{verb};
    append_number(bytes, static_cast<std::uint64_t>(lifetime.count()));
    return bytes.append(rest);
  }

  std::string read(shard_id shard, std::string_view key, std::string_view) override {
    const entry found = find(shard, key).value_or(entry{});
    const bool overdue =
        found.value.starts_with(lease_tag) && found.expires - lease_grace < clock::now();
    return std::string(overdue ? "" : found.value);
  }

  std::string write(shard_id shard, std::string_view key, std::string_view request) override {
    const char verb = request.at(0);
    request.remove_prefix(1);
    constexpr std::chrono::milliseconds longest = std::chrono::years{10};
    const std::chrono::milliseconds lifetime(
        std::min<std::uint64_t>(take_number(request), longest.count()));
    const std::string_view lease = request.substr(0, lease_size);
    if (verb == acquire) {
      if (std::string present = read(shard, key, {}); !present.empty()) return present;
      put(shard, key, lease, clock::now() + lifetime + lease_grace);
      return std::string(lease);
    }
    if (verb == fill && find(shard, key).value_or(entry{}).value != lease) return {};
    erase(shard, key);
    if (const auto filling = request.substr(lease.size()); !filling.empty()) {
      put(shard, key, filling, lifetime.count() != 0 ? clock::now() + lifetime : never);
    }
    return "done";
  }

 private:
  /// For this long, an overdue lease can still be filled unless another member has replaced it.
  static constexpr std::chrono::hours lease_grace{1};
};

/// What the caches of one cache_node share.
struct cache_host {
  cache_host(cluster& members, const cache_node_options& settings)
      : requests_max(settings.node.requests_max),
        entries(settings.memory),
        holder(members, entries, settings.node),
        near(settings.memory / 8) {}

  ~cache_host() {
    holder.engine_->stop();  // Its last callbacks may still start timers.
    work.reset();
  }

  void after(duration pause, std::function<void()> then) {
    const auto timer = std::make_shared<asio::steady_timer>(timers, pause);
    timer->async_wait([timer, then = std::move(then)](std::error_code) { then(); });
  }

  const std::size_t requests_max;
  lease_store entries;
  node holder;

  std::mutex mutex;  ///< Guards the rest of this block, and the flights of each cache.
  lease_store near;
  std::set<std::string> prefixes;
  std::size_t callers = 0;
  std::size_t leases = 0;
  std::chrono::milliseconds longest_load_timeout{};
  bool leaving = false;
  std::condition_variable changed;  ///< A lease was returned, or a flight has ended.

  asio::io_context timers;
  asio::executor_work_guard<asio::io_context::executor_type> work{timers.get_executor()};
  std::jthread thread = run_on_thread(timers, "lifering-cache");
};

class cache_engine {
 public:
  using clock = memory_store::clock;

  cache_engine(cache_host& host, const std::string& name, cache::loader loader, cache_options given)
      : host_(host),
        prefix_(static_cast<char>(name.size()) + name),
        settings_(given),
        load_(std::move(loader)) {
    const std::lock_guard lock(host_.mutex);
    if (!host_.prefixes.insert(prefix_).second) {
      throw_if(problem{errc::name_in_use, "there is a cache named '" + name +
                                              "' already; give each cache a name of its own"});
    }
    host_.longest_load_timeout = std::max(host_.longest_load_timeout, settings_.load_timeout);
    for (unsigned i = 0; i < settings_.loaders; ++i)
      threads_.push_back(run_on_thread(loads_, "lifering-load"));
  }

  // Each flight ends at its next step.
  ~cache_engine() {
    stopping_ = true;
    std::unique_lock lock(host_.mutex);
    host_.changed.wait(lock, [this] { return flights_.empty(); });
    host_.prefixes.erase(prefix_);
    work_.reset();
  }

  const std::string& prefix() const { return prefix_; }
  const shards::node& node() const { return node_; }

  void get(std::string key, callback done) {
    if (auto entry = node_.try_read(key, {}); entry && entry->starts_with(lease_store::value_tag)) {
      return done({}, std::move(entry->erase(0, 1)));
    }
    std::unique_lock lock(host_.mutex);
    if (const auto near = host_.near.find(0, key); near || host_.callers == host_.requests_max) {
      std::string value(near ? near->value : "");
      lock.unlock();
      return done(near ? std::error_code() : errc::busy, std::move(value));
    }
    ++host_.callers;
    const auto [flight, is_new] = flights_.try_emplace(key);
    flight->second.push_back({clock::now(), std::move(done)});
    lock.unlock();
    if (is_new) look_up(key, poll_interval_min);
  }

  // Near copies need no message: they have expired when this completes.
  void remove(std::string key, callback done) {
    node_.start_write(std::move(key), lease_store::request(lease_store::remove, {}, {}), {},
                      [&host = host_, pause = settings_.near_time * 17 / 16,
                       done = std::move(done)](std::error_code error, const std::string&) {
                        if (error) return done(error, {});
                        host.after(pause, [done] { done({}, {}); });
                      });
  }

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

  /// Unlike node::write(), this doesn't wait for a silent node: it is quicker to load without it.
  result<std::string> try_write(const std::string& key, std::string request) {
    return wait_for_callback([&](callback done) {
      node_.engine_->submit({.kind = operation::write, .key = key, .body = std::move(request)}, {},
                            std::move(done));
    });
  }

  void look_up(const std::string& key, duration pause) {
    if (stopping_) return land(key, clock::now(), errc::stopped, {});
    node_.start_read(key, {}, {}, [=, this, asked = clock::now()](auto error, std::string entry) {
      if (is_outage(error)) {
        asio::post(loads_, [=, this] { load(key, {}); });
      } else if (error || entry.starts_with(lease_store::value_tag)) {
        land(key, error ? clock::now() : asked, error, entry.erase(0, 1));
      } else if (entry.empty()) {
        asio::post(loads_, [=, this] { acquire_and_load(key); });
      } else {
        host_.after(pause, [=, this] { look_up(key, std::min(2 * pause, poll_interval_max)); });
      }
    });
  }

  // Runs on a loader's thread, so that no lease is held while a load is only queued.
  void acquire_and_load(const std::string& key) {
    std::unique_lock lock(host_.mutex);
    const bool leaving = host_.leaving || stopping_;
    if (!leaving) ++host_.leases;
    lock.unlock();
    if (leaving) return load(key, {});

    std::string lease{lease_store::lease_tag};
    append_number(lease, random_number());
    if (const auto held = try_write(
            key, lease_store::request(lease_store::acquire, settings_.load_timeout, lease));
        !held || held.value == lease) {
      load(key, lease);
    } else {
      look_up(key, poll_interval_min);
    }
    lock.lock();
    --host_.leases;
    host_.changed.notify_all();
  }

  void load(const std::string& key, const std::string& lease) {
    auto valid_at = clock::now();
    if (stopping_ && lease.empty()) return land(key, valid_at, errc::stopped, {});
    std::error_code error;
    std::string value;  // After an error, its message.
    try {
      value = load_(key.substr(prefix_.size()));
    } catch (const std::exception& thrown) {
      const auto* coded = dynamic_cast<const std::system_error*>(&thrown);
      error = coded && coded->code() ? coded->code() : std::make_error_code(std::errc::io_error);
      value = *thrown.what() != '\0' ? thrown.what() : error.message();
    } catch (...) {
      error = std::make_error_code(std::errc::io_error);
      value = "the loader threw an exception";
    }
    if (!lease.empty()) {
      std::string request = lease_store::request(lease_store::fill, settings_.expiry, lease);
      if (!error && request.size() + value.size() < value_size_max) {
        request.append(1, lease_store::value_tag).append(value);
      }
      const auto asked = clock::now();
      if (!try_write(key, std::move(request)).value.empty()) valid_at = asked;
    }
    land(key, valid_at, error, value);
  }

  /// Ends a flight with a value that was current at `valid_at`. Callers that began much later may
  /// have seen a remove() complete, so they get a new flight.
  void land(const std::string& key, clock::time_point valid_at, std::error_code error,
            const std::string& value) {
    const auto usable_until = valid_at + settings_.near_time;
    std::unique_lock lock(host_.mutex);
    if (!error && clock::now() < usable_until) host_.near.put(0, key, value, usable_until);
    auto& callers = flights_.at(key);
    const auto late = std::ranges::find_if(
        callers, [&](const caller& each) { return each.began > usable_until; });
    std::list<caller> served;
    served.splice(served.end(), callers, callers.begin(), late);
    host_.callers -= served.size();
    const bool again = !callers.empty();
    if (!again) flights_.erase(key);
    host_.changed.notify_all();
    lock.unlock();

    for (const caller& each : served)
      each.done(error, value);
    if (again) look_up(key, poll_interval_min);
  }

  cache_host& host_;
  shards::node& node_ = host_.holder;
  const std::string prefix_;
  const cache_options settings_;
  const cache::loader load_;
  std::atomic<bool> stopping_ = false;
  std::unordered_map<std::string, std::list<caller>, key_hash> flights_;

  asio::io_context loads_;
  std::vector<std::jthread> threads_;
  asio::executor_work_guard<asio::io_context::executor_type> work_{loads_.get_executor()};
};

}  // namespace detail

std::optional<problem> cache_node_options::validate() const {
  base::option_checks check;
  check.range("memory", memory, 64 << 10, SIZE_MAX);
  return check.result() ? check.result() : node.validate();
}

std::optional<problem> cache_options::validate() const {
  using namespace std::chrono_literals;
  base::option_checks check;
  check.range("expiry", expiry, 0ms, std::chrono::years{10});
  check.range("near_time", near_time, 0ms, 1min);
  check.range("load_timeout", load_timeout, 10ms, 1h);
  check.range("loaders", loaders, 1, 1024);
  return check.result();
}

std::string to_string(const cache_node_options& settings) {
  return "cache " + to_string(settings.node) + " in " + std::to_string(settings.memory) + " bytes";
}

std::string to_string(const cache_options& settings) {
  return "expiry " + std::to_string(settings.expiry.count()) + " ms, " +
         std::to_string(settings.loaders) + " loaders";
}

cache_node::cache_node(cluster& members, cache_node_options settings) {
  throw_if(settings.validate());
  host_ = std::make_unique<detail::cache_host>(members, settings);
}

cache_node::~cache_node() = default;

result<> cache_node::leave(std::chrono::milliseconds timeout) {
  const auto began = memory_store::clock::now();
  std::unique_lock lock(host_->mutex);
  host_->leaving = true;
  host_->changed.wait_for(lock, std::min(timeout / 2, host_->longest_load_timeout),
                          [this] { return host_->leases == 0; });
  lock.unlock();
  const auto waited = memory_store::clock::now() - began;
  return node().leave(timeout - std::chrono::floor<std::chrono::milliseconds>(waited));
}

node& cache_node::node() noexcept {
  return host_->holder;
}

memory_store::usage cache_node::used() const noexcept {
  return host_->entries.used();
}

cache::cache(cache_node& shared, const std::string& name, loader load, cache_options settings)
    : executor_(shared.node().executor_) {
  base::option_checks check;
  check.range("the length of the cache's name", name.size(), 1, 64);
  throw_if(check.result());
  throw_if(settings.validate());
  if (!load) throw_if(problem{errc::invalid_option, "the loader is empty; give a function"});
  engine_ = std::make_unique<detail::cache_engine>(*shared.host_, name, std::move(load), settings);
}

cache::~cache() = default;

void cache::start_get(std::string key, detail::callback done) {
  engine_->get(std::move(key), std::move(done));
}

void cache::start_remove(std::string key, detail::callback done) {
  engine_->remove(std::move(key), std::move(done));
}

std::string cache::stored_key(std::string_view key) const {
  detail::check_request(key);
  std::string stored = engine_->prefix();
  detail::check_request(stored.append(key));
  return stored;
}

result<std::string> cache::get(std::string_view key) {
  return detail::wait_for_callback([&](auto done) { start_get(stored_key(key), done); });
}

result<> cache::remove(std::string_view key) {
  return detail::wait_for_callback([&](auto done) { start_remove(stored_key(key), done); });
}

std::optional<std::string> cache::owner(std::string_view key) const {
  return engine_->node().owner(stored_key(key));
}

}  // namespace lifering::shards

// The cache with a loader, on the leases of "Scaling Memcache at Facebook" (Nishtala et al. 2013).
//
// A member that misses asks the key's owner for a lease, which is the right to load. The lease is
// an entry like any other, so it follows its key when the shard moves. The member fills in the
// value, or the load's failure, only if its lease is still there; set() and remove() replace it.
// Other members poll meanwhile, and take the lease over when it is overdue or its holder is gone.
//
// On one member, all callers of a key wait for the same sequence of these steps, which is called a
// flight. No step blocks a thread, except for the call of the loader.
//
// All caches of a cache_node share one store. A stored key is the size of the cache's name in one
// byte, that name, and the user's key.
#include <algorithm>
#include <asio/executor_work_guard.hpp>
#include <asio/post.hpp>
#include <asio/steady_timer.hpp>
#include <atomic>
#include <condition_variable>
#include <future>
#include <lifering/extension.hpp>
#include <lifering/monitor.hpp>
#include <lifering/shards.hpp>
#include <list>
#include <mutex>
#include <set>
#include <unordered_map>

#include "base/option_checks.hpp"
#include "shards/shell/cache_store.hpp"
#include "shards/shell/node_shell.hpp"
#include "shards/shell/thread_pool.hpp"
#include "shards/shell/threads.hpp"
#include "shards/store/key_hash.hpp"

namespace lifering::shards {
namespace detail {

using cache_clock = memory_store::clock;
using std::chrono::milliseconds;

/// Leaves room for the other fields of a request.
constexpr std::size_t cached_size_max = value_size_max - 64;

/// What the caches of one cache_node share.
struct cache_host {
  cache_host(cluster& joined, const cache_node_options& given)
      : members(joined),
        settings(given.node),
        entries(given.memory, settings),
        holder(members, entries, settings),
        near(given.memory / 8, settings) {
    holder.engine_->admit_readers(entries.gate());
  }

  ~cache_host() {
    holder.engine_->stop();  // Its last callbacks may still start timers.
    work.reset();
  }

  void after(duration pause, std::function<void()> then) {
    const auto timer = std::make_shared<asio::steady_timer>(io, pause);
    timer->async_wait([timer, then = std::move(then)](std::error_code) { then(); });
  }

  /// The entry of a key at this member or its near copy, or an empty string.
  std::string find_under_lock(const std::string& key) {
    if (auto entry = holder.try_read(key, {})) return *std::move(entry);
    const shard_id shard = shard_of(key, settings);
    const std::lock_guard lock(mutex);
    std::string entry = near.read(shard, key, {});
    // The limit makes the gate compare its two clocks again from time to time.
    const instant now = clock_now();
    if (!entry.empty()) near.gate().open(shard, now, now + settings.lease);
    return entry;
  }

  void keep_near(const std::string& key, std::string_view entry, cache_clock::time_point until) {
    const std::lock_guard lock(mutex);
    if (cache_clock::now() < until) near.put(shard_of(key, settings), key, entry, until);
  }

  /// Returns false if we are leaving, and so must take no more leases.
  bool count_lease() {
    const std::lock_guard lock(mutex);
    if (!leaving) ++leases;
    return !leaving;
  }

  void uncount_lease() {
    const std::lock_guard lock(mutex);
    if (--leases == 0) no_leases.notify_all();
  }

  bool has_gone(const load_lease& lease) const {
    return std::ranges::none_of(members.members(), [&](const member& each) {
      return each.name == lease.member && each.epoch <= lease.epoch;
    });
  }

  cluster& members;
  const options settings;
  cache_store entries;
  node holder;
  std::atomic<std::size_t> callers = 0;

  std::mutex mutex;  ///< Guards the rest of this block.
  cache_store near;
  std::set<std::string> prefixes;
  std::size_t leases = 0;
  milliseconds longest_load_timeout{};
  bool leaving = false;
  std::condition_variable no_leases;

  asio::io_context io;
  asio::executor_work_guard<asio::io_context::executor_type> work{io.get_executor()};
  std::jthread thread = run_on_thread(io, "lifering-cache");
};

/// What the copies of a pending_load share.
struct load_state {
  ~load_state();
  void end(result<std::string> outcome, std::optional<milliseconds> expiry = {});

  const std::shared_ptr<cache_engine> cache;
  const std::string key;  ///< Without the cache's name.
  const std::uint64_t id;
  const bool leased;
  const cache_clock::time_point began;
  std::atomic<bool> ended = false;
};

/// Callbacks and loads keep this object alive. After stop(), loads no longer use the host, since
/// they may outlive it.
class cache_engine : public std::enable_shared_from_this<cache_engine> {
 public:
  using time_point = cache_clock::time_point;
  using load_function = std::function<void(std::vector<pending_load>)>;

  /// Gathers the loads of one get_many(). Its flights let go of it when they know whether they have
  /// to load, and the last of them thereby calls the loader.
  struct batch {
    ~batch() { cache->call_loader(std::move(loads)); }

    const std::shared_ptr<cache_engine> cache;
    std::vector<pending_load> loads{};  ///< Guarded by the cache's mutex.
  };
  using batch_ptr = std::shared_ptr<batch>;

  cache_engine(cache_host& host, const std::string& name, load_function load, bool batches,
               cache_options given)
      : host_(host),
        prefix_(static_cast<char>(name.size()) + name),
        settings_(given),
        batches_(batches),
        load_(std::move(load)) {
    std::unique_lock lock(host_.mutex);
    if (!host_.prefixes.insert(prefix_).second) {
      throw_if(problem{errc::name_in_use, "there is a cache named '" + name +
                                              "' already; give each cache a name of its own"});
    }
    host_.longest_load_timeout = std::max(host_.longest_load_timeout, settings_.load_timeout);
    lock.unlock();
    metrics_ = extension(host_.members).add_collector([this](auto& all) { collect(all); });
  }

  void stop() {
    metrics_.remove();
    stopping_ = true;
    expire(time_point::max(), {});
    pool_.finish();
    load_ = nullptr;
    expire(time_point::max(), time_point::max());
    const std::scoped_lock lock(mutex_, host_.mutex);
    timer_.reset();
    host_.prefixes.erase(prefix_);
  }

  const std::string& prefix() const { return prefix_; }
  const shards::node& node() const { return host_.holder; }
  batch_ptr new_batch() { return batch_ptr(batches_ ? new batch{shared_from_this()} : nullptr); }

  /// Answers from this member's memory, without a lock. Declines an invalid key.
  bool try_hit(std::string_view key, result<std::string>& outcome) {
    const hashed_key stored(prefix_, prefix_crc_, key);
    const shard_id shard = stored.shard(host_.settings.shard_bits);
    // A late tick does no harm to our own entries, since other nodes take over only long after our
    // lease has ended. But set() relies on near copies to expire on time.
    if (!host_.entries.try_hit(shard, stored, clock_bound, outcome) &&
        !host_.near.try_hit(shard, stored, clock_now, outcome)) {
      return false;
    }
    hits_.here().fetch_add(1, std::memory_order_relaxed);
    return true;
  }

  void get(const std::string& key, milliseconds timeout, value_callback done, batch_ptr with = {}) {
    if (const std::string entry = host_.find_under_lock(key); cache_entry::is_hit(entry)) {
      ++hits_.here();
      return done(cache_entry::outcome_of(entry));
    }
    if (++host_.callers > host_.settings.requests_max) {
      --host_.callers;
      ++misses_;
      return done(result_of(errc::busy, {}));
    }
    if (timeout == milliseconds{0}) timeout = settings_.load_timeout;
    const time_point now = cache_clock::now();
    const time_point deadline = now + std::clamp<milliseconds>(timeout, {}, std::chrono::hours{1});
    std::unique_lock lock(mutex_);
    if (stopping_) {  // The caller is a loader, for which the destructor is waiting.
      lock.unlock();
      --host_.callers;
      return done(result_of(errc::stopped, "the cache is being destroyed"));
    }
    const auto [found, is_new] = flights_.try_emplace(key);
    found->second.callers.push_back({now, deadline, std::move(done)});
    wake_at(deadline);
    lock.unlock();
    if (is_new) look_up(key, std::move(with));
  }

  // Near copies need no message: they have expired when this completes.
  void set(std::string key, std::string_view entry, std::optional<milliseconds> expiry,
           callback done) {
    host_.holder.start_write(std::move(key), request(verb::set, 0, entry, expiry), {},
                             [&host = host_, pause = settings_.near_time * 17 / 16,
                              done = std::move(done)](std::error_code error, const std::string&) {
                               if (error) return done(error, {});
                               host.after(pause, [done] { done({}, {}); });
                             });
  }

  /// Called once for each load, on any thread.
  void on_loaded(const load_state& load, result<std::string> outcome,
                 std::optional<milliseconds> expiry) {
    const bool failed = !outcome && outcome.error != errc::not_found;
    std::string key = prefix_ + load.key;
    const std::lock_guard lock(mutex_);
    if (!timer_ || (failed && stopping_)) return;  // stop() returns the lease.
    const auto found = flights_.find(key);
    if (found == flights_.end() || found->second.load_id != load.id) {
      // The load was given up. Its value is still good if nobody has taken the lease since.
      if (failed || !load.leased) return;
      return asio::post(host_.io, [self = shared_from_this(), key, id = load.id, expiry,
                                   entry = cache_entry::of(outcome, load.id)] {
        self->write(key, self->request(verb::fill, id, entry, expiry), [](auto, auto) {});
      });
    }
    found->second.load_id = 0;
    if (failed) ++load_failures_;
    asio::post(host_.io, [self = shared_from_this(), key, id = load.leased ? load.id : 0,
                          began = load.began, outcome = std::move(outcome), expiry]() mutable {
      self->fill(key, id, began, std::move(outcome), expiry);
    });
  }

  cache_stats stats() const {
    cache_stats counted{0, misses_, loads_, load_failures_};
    for (const auto& line : hits_.lines())
      counted.hits += line.value;
    return counted;
  }

 private:
  using verb = cache_store::verb;
  static constexpr duration poll_interval_min = milliseconds{1};
  static constexpr duration poll_interval_max = milliseconds{50};

  struct caller {
    time_point began;
    time_point deadline;
    value_callback done;
  };

  /// One step of a flight is under way at a time: a request, a pause, or the load `load_id`.
  struct flight {
    std::list<caller> callers;
    bool missed = false;
    duration pause = poll_interval_min;
    /// The failure that the key had before we began to wait, which is not meant for our callers.
    std::optional<std::string> old_failure;
    std::uint64_t load_id = 0;
    bool leased = false;
    time_point load_deadline;
  };

  static bool is_outage(std::error_code error) {
    return error == errc::unreachable || error == errc::timed_out;
  }

  std::string request(verb what, std::uint64_t lease_id, std::string_view entry,
                      std::optional<milliseconds> expiry) const {
    if (expiry && *expiry <= milliseconds{0}) entry = {};
    return cache_store::request(what, expiry.value_or(settings_.expiry), lease_id, entry);
  }

  /// Unlike node::write(), this doesn't wait for a silent node: it is quicker to load without it.
  void write(const std::string& key, std::string body, callback done) {
    host_.holder.engine_->submit({.kind = operation::write, .key = key, .body = std::move(body)},
                                 {}, std::move(done));
  }

  /// Waits for a silent owner, since other members would otherwise wait for the lease to run out.
  void return_lease(const std::string& key, std::uint64_t lease_id) {
    host_.holder.start_write(key, request(verb::fill, lease_id, {}, {}), settings_.load_timeout,
                             [](auto, auto) {});
  }

  void look_up(const std::string& key, batch_ptr with = {}) {
    host_.holder.engine_->submit(
        {.key = key}, {},
        [self = shared_from_this(), key, with = std::move(with), asked = cache_clock::now()](
            std::error_code error, const std::string& entry) mutable {
          if (is_outage(error)) return self->load(key, 0, std::move(with));
          if (error) return self->land(key, cache_clock::now(), result_of(error, {}));
          self->on_entry(key, entry, asked, std::move(with));
        });
  }

  /// Takes the next step, given what the key's owner held at some time after `asked`.
  void on_entry(const std::string& key, const std::string& entry, time_point asked,
                batch_ptr with) {
    if (cache_entry::is_hit(entry)) {
      if (!host_.holder.engine_->owns(key))
        host_.keep_near(key, entry, asked + settings_.near_time);
      return land(key, asked, cache_entry::outcome_of(entry));
    }
    const std::string failure = cache_entry::failure_in(entry);
    std::unique_lock lock(mutex_);
    flight& ours = flights_.at(key);
    if (ours.callers.empty()) return static_cast<void>(flights_.erase(key));
    ours.missed = true;
    const bool failed = failure.size() > 1 && ours.old_failure.value_or(failure) != failure;
    ours.old_failure = failure;
    const duration pause = std::exchange(ours.pause, std::min(2 * ours.pause, poll_interval_max));
    lock.unlock();

    if (failed) return land(key, cache_clock::now(), cache_entry::outcome_of(failure));
    const load_lease lease = load_lease::in(entry);
    if (lease.id == 0 || host_.has_gone(lease)) return acquire(key, lease.id, std::move(with));
    host_.after(pause, [self = shared_from_this(), key] { self->look_up(key); });
  }

  void acquire(const std::string& key, std::uint64_t replaced, batch_ptr with) {
    if (!host_.count_lease()) return load(key, 0, std::move(with));
    const member us = host_.members.self();
    const std::uint64_t id = new_load_id();
    const std::string lease = load_lease{id, us.epoch, us.name}.to_entry();
    write(key, cache_store::request(verb::acquire, settings_.load_timeout, replaced, lease),
          [self = shared_from_this(), key, id, with = std::move(with), asked = cache_clock::now()](
              std::error_code error, const std::string& entry) mutable {
            if (!error && load_lease::in(entry).id == id)
              return self->load(key, id, std::move(with));
            self->host_.uncount_lease();
            if (error) {
              // Our request may yet arrive, even after a remove() of the key. So we give the lease
              // back unused, and load the value only for ourselves.
              self->return_lease(key, id);
              return self->load(key, 0, std::move(with));
            }
            self->on_entry(key, entry, asked, std::move(with));
          });
  }

  static std::uint64_t new_load_id() { return random_number() | 1; }

  /// `lease_id` is 0 for a load without a lease, whose value only this member gets.
  void load(const std::string& key, std::uint64_t lease_id, batch_ptr with) {
    const time_point now = cache_clock::now();
    std::unique_lock lock(mutex_);
    if (stopping_) {
      lock.unlock();
      return give_up(key, lease_id);
    }
    flight& ours = flights_.at(key);
    ours.missed = true;
    ours.leased = lease_id != 0;
    ours.load_id = ours.leased ? lease_id : new_load_id();
    ours.load_deadline = now + settings_.load_timeout;
    wake_at(ours.load_deadline);
    ++loads_;
    if (!with) with.reset(new batch{shared_from_this()});
    with->loads.push_back(pending_load(std::shared_ptr<load_state>(new load_state{
        shared_from_this(), key.substr(prefix_.size()), ours.load_id, ours.leased, now})));
  }

  void call_loader(std::vector<pending_load> loads) {
    if (loads.empty()) return;
    pool_.post([this, loads = std::move(loads)] {
      if (stopping_) return;
      const auto fail_all = [&](const std::string& message, std::error_code error) {
        for (const pending_load& each : loads)
          each.fail(message, error);
      };
      if (cache_clock::now() >= loads.back().state_->began + settings_.load_timeout) {
        return fail_all("all loaders were busy until load_timeout", errc::timed_out);
      }
      try {
        load_(loads);
      } catch (const std::system_error& thrown) {
        fail_all(thrown.what(), thrown.code());
      } catch (const std::exception& thrown) {
        fail_all(thrown.what(), {});
      } catch (...) {
        fail_all("the loader threw an exception", {});
      }
    });
  }

  /// Stores the outcome of a load, and then passes it to the callers.
  void fill(const std::string& key, std::uint64_t lease_id, time_point began,
            result<std::string> outcome, std::optional<milliseconds> expiry) {
    const std::string entry = cache_entry::of(outcome, lease_id);
    const bool failed = !cache_entry::is_hit(entry);
    if (failed) expiry = settings_.load_timeout;  // Long enough for every member that polls.
    const time_point asked = cache_clock::now();
    if (lease_id == 0) {
      // Without the owner, near copies are all that limits the rate of loads.
      const milliseconds lifetime =
          std::min(expiry.value_or(milliseconds::max()), settings_.near_time);
      if (!failed && lifetime.count() > 0) host_.keep_near(key, entry, began + lifetime);
      return land(key, failed ? asked : began, std::move(outcome));
    }
    write(key, request(verb::fill, lease_id, entry, expiry),
          [self = shared_from_this(), key, began, asked, failed, outcome = std::move(outcome)](
              std::error_code, const std::string& filled) mutable {
            self->host_.uncount_lease();
            self->land(key, failed || !filled.empty() ? asked : began, std::move(outcome));
          });
  }

  /// Returns the lease of a load that won't be waited for, and goes on with the flight.
  void give_up(const std::string& key, std::uint64_t lease_id) {
    if (lease_id != 0) {
      // Unless we are stopping, the lease is overdue, and stays for the sake of a late value.
      if (stopping_) return_lease(key, lease_id);
      host_.uncount_lease();
    }
    land(key, time_point::min(), {});
  }

  /// Ends a flight with an outcome that was current at `valid_at`. Callers that began much later
  /// may have seen a set() or remove() complete, so they get a new flight.
  void land(const std::string& key, time_point valid_at, result<std::string> outcome) {
    const time_point usable_until = valid_at + settings_.near_time;
    std::unique_lock lock(mutex_);
    const auto found = flights_.find(key);
    std::list<caller> served = std::move(found->second.callers);
    const bool hit = !found->second.missed && (outcome || outcome.error == errc::not_found);
    const auto late =
        std::ranges::find_if(served, [&](const caller& each) { return each.began > usable_until; });
    const bool again = late != served.end();
    if (again) {
      found->second = {};
      found->second.callers.splice(found->second.callers.end(), served, late, served.end());
    } else {
      flights_.erase(found);
    }
    lock.unlock();

    (hit ? hits_.here() : misses_) += served.size();
    host_.callers -= served.size();
    for (const caller& each : served)
      each.done(&each == &served.back() ? std::move(outcome) : result<std::string>(outcome));
    if (again) look_up(key);
  }

  /// Fails the callers and gives up the loads whose deadlines are not after the given times.
  void expire(time_point for_callers, time_point for_loads) {
    std::vector<value_callback> overdue;
    std::vector<std::pair<std::string, std::uint64_t>> hung;
    std::unique_lock lock(mutex_);
    time_point next = wake_time_ = time_point::max();
    for (auto& [key, each] : flights_) {
      each.callers.remove_if([&](caller& waiting) {
        if (waiting.deadline > for_callers)
          next = std::min(next, waiting.deadline);
        else
          overdue.push_back(std::move(waiting.done));
        return waiting.deadline <= for_callers;
      });
      if (each.load_id == 0) continue;
      if (each.load_deadline > for_loads) {
        next = std::min(next, each.load_deadline);
      } else {
        hung.emplace_back(key, each.leased ? each.load_id : 0);
        each.load_id = 0;
      }
    }
    // Each pass looks at all flights, so deadlines that are close together share one.
    wake_at(std::max(next, cache_clock::now() + tick));
    lock.unlock();

    misses_ += overdue.size();
    load_failures_ += hung.size();
    host_.callers -= overdue.size();
    for (const auto& [key, lease_id] : hung)
      give_up(key, lease_id);
    for (const value_callback& done : overdue) {
      done(stopping_ ? result_of(errc::stopped, "the cache was destroyed")
                     : result_of(errc::timed_out, "the key was not loaded before the timeout"));
    }
  }

  // Requires the lock.
  void wake_at(time_point time) {
    if (time >= wake_time_ || stopping_) return;
    timer_->expires_at(wake_time_ = time);
    timer_->async_wait([self = shared_from_this()](std::error_code canceled) {
      if (const time_point now = cache_clock::now(); !canceled) self->expire(now, now);
    });
  }

  void collect(std::vector<metric>& all) const {
    const auto add = [&](const char* name, std::uint64_t value, const char* help) {
      all.push_back({name,
                     help,
                     {{"service", host_.settings.name}, {"cache", prefix_.substr(1)}},
                     true,
                     static_cast<double>(value)});
    };
    const cache_stats counted = stats();
    add("cache_hits", counted.hits, "Gets that the cache answered without a load.");
    add("cache_misses", counted.misses, "Gets that waited for a load, or failed.");
    add("cache_loads", counted.loads, "Keys that this member has begun to load.");
    add("cache_load_failures", counted.load_failures, "Loads that failed or timed out.");
  }

  cache_host& host_;
  const std::string prefix_;
  const std::uint32_t prefix_crc_ = crc32(prefix_);
  const cache_options settings_;
  const bool batches_;
  per_processor<std::atomic<std::uint64_t>> hits_;
  load_function load_;
  listener metrics_;

  alignas(64) std::mutex mutex_;  ///< Guards the rest of this block.
  std::unordered_map<std::string, flight, key_hash> flights_;
  std::optional<asio::steady_timer> timer_{std::in_place, host_.io};  ///< Empty after stop().
  time_point wake_time_ = time_point::max();

  std::atomic<bool> stopping_ = false;
  std::atomic<std::uint64_t> misses_ = 0;
  std::atomic<std::uint64_t> loads_ = 0;
  std::atomic<std::uint64_t> load_failures_ = 0;
  thread_pool pool_{"lifering-load", settings_.loaders, settings_.load_timeout};
};

load_state::~load_state() {
  end(result_of(errc::canceled, "the loader dropped the load; call finish() or fail() on each"));
}

void load_state::end(result<std::string> outcome, std::optional<milliseconds> expiry) {
  if (!ended.exchange(true)) cache->on_loaded(*this, std::move(outcome), expiry);
}

namespace {

/// The value, errc::not_found, or std::errc::value_too_large.
result<std::string> outcome_of_answer(std::optional<std::string> value) {
  if (!value) return result_of(errc::not_found, to_string(errc::not_found));
  if (value->size() <= cached_size_max) return {{}, *std::move(value)};
  return result_of(std::make_error_code(std::errc::value_too_large),
                   "the value has " + std::to_string(value->size()) + " bytes; give at most " +
                       std::to_string(cached_size_max));
}

/// Calls `begin` with a callback, waits until that is called, and returns what it was given.
template <class Value>
Value wait_for_value(auto begin) {
  const auto promise = std::make_shared<std::promise<Value>>();
  auto outcome = promise->get_future();
  begin([promise](Value given) { promise->set_value(std::move(given)); });
  return outcome.get();
}

}  // namespace
}  // namespace detail

const std::string& pending_load::key() const noexcept {
  return state_->key;
}

void pending_load::finish(loaded answer) const {
  state_->end(detail::outcome_of_answer(std::move(answer.value)), answer.expiry);
}

void pending_load::fail(std::string message, std::error_code error) const {
  if (!error) error = std::make_error_code(std::errc::io_error);
  state_->end({{error, message.empty() ? error.message() : std::move(message)}, {}});
}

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

std::string to_string(const cache_stats& counted) {
  return std::to_string(counted.hits) + " hits, " + std::to_string(counted.misses) + " misses, " +
         std::to_string(counted.loads) + " loads";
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
  host_->no_leases.wait_for(lock, std::min(timeout / 2, host_->longest_load_timeout),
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
    : cache(
          shared, name,
          async_loader{!load ? decltype(async_loader::start)()
                             : [load](const pending_load& next) { next.finish(load(next.key())); }},
          settings) {}

cache::cache(cache_node& shared, const std::string& name, async_loader load, cache_options settings)
    : cache(
          shared, name,
          !load.start ? decltype(batch_loader::start)()
                      : [load](std::vector<pending_load> one) { load.start(std::move(one[0])); },
          false, settings) {}

cache::cache(cache_node& shared, const std::string& name, batch_loader load, cache_options settings)
    : cache(shared, name, std::move(load.start), true, settings) {}

cache::cache(cache_node& shared, const std::string& name,
             std::function<void(std::vector<pending_load>)> load, bool batches,
             cache_options settings)
    : executor_(shared.node().executor_) {
  base::option_checks check;
  check.range("the length of the cache's name", name.size(), 1, 64);
  throw_if(check.result());
  throw_if(settings.validate());
  if (!load) throw_if(problem{errc::invalid_option, "the loader is empty; give a function"});
  engine_ = std::make_shared<detail::cache_engine>(*shared.host_, name, std::move(load), batches,
                                                   settings);
}

cache::~cache() {
  engine_->stop();
}

std::string cache::stored_key(std::string_view key) const {
  detail::check_request(key);
  std::string stored = engine_->prefix();
  detail::check_request(stored.append(key));
  return stored;
}

std::vector<std::string> cache::stored_keys(std::vector<std::string> keys) const {
  for (std::string& each : keys)
    each = stored_key(each);
  return keys;
}

std::string cache::stored_entry(std::optional<std::string> value) {
  const result<std::string> outcome = detail::outcome_of_answer(std::move(value));
  if (outcome.error == std::errc::value_too_large)
    throw_if(problem{errc::message_too_large, outcome.message});
  return detail::cache_entry::of(outcome, 0);
}

void cache::start_get(const std::string& key, milliseconds timeout, detail::value_callback done) {
  result<std::string> outcome;
  if (engine_->try_hit(std::string_view(key).substr(engine_->prefix().size()), outcome))
    return done(std::move(outcome));
  engine_->get(key, timeout, std::move(done));
}

void cache::start_get_many(const std::vector<std::string>& keys, milliseconds timeout,
                           std::function<void(results)> done) {
  struct gathering {
    results values;
    std::function<void(results)> done;
    std::atomic<std::size_t> missing;

    void count_down() {
      if (--missing == 0) done(std::move(values));
    }
  };
  const std::shared_ptr<gathering> all(
      new gathering{results(keys.size()), std::move(done), keys.size() + 1});
  const auto batch = engine_->new_batch();
  for (std::size_t i = 0; i < keys.size(); ++i) {
    const auto keep = [all, i](result<std::string> outcome) {
      all->values[i] = std::move(outcome);
      all->count_down();
    };
    const auto key = std::string_view(keys[i]).substr(engine_->prefix().size());
    if (engine_->try_hit(key, all->values[i])) {
      all->count_down();
    } else {
      engine_->get(keys[i], timeout, keep, batch);
    }
  }
  all->count_down();
}

void cache::start_set(std::string key, std::string_view entry, std::optional<milliseconds> expiry,
                      detail::callback done) {
  engine_->set(std::move(key), entry, expiry, std::move(done));
}

result<std::string> cache::get(std::string_view key, milliseconds timeout) {
  result<std::string> outcome;
  if (!engine_->try_hit(key, outcome)) {
    outcome = detail::wait_for_value<result<std::string>>(
        [&](auto done) { engine_->get(stored_key(key), timeout, done); });
  }
  return outcome;
}

cache::results cache::get_many(std::vector<std::string> keys, milliseconds timeout) {
  return detail::wait_for_value<results>(
      [&](auto done) { start_get_many(stored_keys(std::move(keys)), timeout, done); });
}

result<> cache::set(std::string_view key, loaded value) {
  return detail::wait_for_callback([&](auto done) {
    start_set(stored_key(key), stored_entry(std::move(value.value)), value.expiry, done);
  });
}

result<> cache::remove(std::string_view key) {
  return detail::wait_for_callback([&](auto done) { start_set(stored_key(key), {}, {}, done); });
}

std::optional<std::string> cache::owner(std::string_view key) const {
  return engine_->node().owner(stored_key(key));
}

cache_stats cache::stats() const {
  return engine_->stats();
}

}  // namespace lifering::shards

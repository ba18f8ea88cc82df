#include "cache/driver/cache_driver.hpp"

#include <algorithm>
#include <asio/post.hpp>
#include <future>
#include <lifering/detail/throw_if.hpp>
#include <utility>

namespace lifering::cache_detail {
namespace {

/// How long a large entry stays in the near cache after its expiry. If the value is still the same
/// at the next lookup, the key's owner then need not send it again.
constexpr duration revalidation_time = std::chrono::minutes{10};

}  // namespace

/// A get() or get_many() with missing keys. Each missing key counts towards `max_requests` until
/// the call ends or is canceled.
struct cache_driver::waiting_call {
  local_lookup keys;
  completion_ptr<cache::results> done;
  /// How many keys of this call still count towards `max_requests`.
  std::atomic<std::size_t> counted_keys = keys.missing.size();
  std::size_t outstanding = keys.missing.size();
  single_flight::caller_id first_caller = 0;
};

cache_host::cache_host(cluster& members, const cache_node_options& given)
    : entries(given.memory, shard_bits_of(members)),
      near_cache(given.memory / 8, shard_bits_of(members)),
      driver(members, entries, given, entry_source::loader) {}

load_state::~load_state() {
  if (!ended)
    end(failure(errc::canceled,
                "the loader destroyed a pending_load without calling finish() or fail()"));
}

void load_state::end(load_outcome outcome) {
  if (!ended.exchange(true)) cache->on_loaded(queued, std::move(outcome));
}

cache_driver::cache_driver(cache_host& host, const std::string& name, load_function loader,
                           bool batches, const cache_options& given)
    : host_(host),
      prefix_(static_cast<char>(name.size()) + name),
      settings_(given),
      batches_(batches),
      loader_(std::move(loader)),
      single_flight_(given, node().settings().max_requests, random_number() >> 1, *this) {
  const base::unique_lock lock(host_.mutex);
  if (!host_.prefixes.insert(prefix_).second) {
    throw_if(problem{errc::name_in_use,
                     "a cache named '" + name +
                         "' already exists on this cache node; cache names must be unique"});
  }
}

void cache_driver::stop() {
  if (host_.process.is_forked_child()) return base::leak_on_purpose(shared_from_this());
  attachment_.stop();
  post_and_wait([this] { single_flight_.stop(); });
  pool_.finish();
  loader_ = nullptr;
  post_and_wait([this] {
    single_flight_.abandon_loads();
    timer_.reset();
    const base::unique_lock lock(mutex_);
    takes_input_ = false;
    for (const auto& each : std::exchange(changes_, {}))
      each->complete(failure(errc::stopped, "the cache was destroyed"));
  });
  const base::unique_lock lock(host_.mutex);
  host_.prefixes.erase(prefix_);
}

bool cache_driver::post(std::function<void()> input) {
  const base::unique_lock lock(mutex_);
  if (!takes_input_) return false;
  asio::post(node().io(),
             [self = shared_from_this(), input = std::move(input)] { self->feed(input); });
  return true;
}

void cache_driver::post_and_wait(const std::function<void()>& input) {
  const auto done = std::make_shared<std::promise<void>>();
  post([&input, done] {
    input();
    done->set_value();
  });
  done->get_future().wait();
}

void cache_driver::feed(const std::function<void()>& input) {
  is_feeding_ = true;
  single_flight_.set_time(host_.entries.time());
  input();
  single_flight_.advance();
  is_feeding_ = false;

  const instant next = single_flight_.next_deadline();
  if (!timer_ || next >= timer_at_) return;
  const duration wait = next - clock_now();
  // Setting a timer would take longer than this wait.
  if (wait <= duration{1})
    return asio::post(node().io(), [self = shared_from_this()] { self->feed([] {}); });
  timer_at_ = next;
  timer_->expires_after(wait);
  timer_->async_wait([self = shared_from_this()](std::error_code canceled) {
    if (!canceled) self->feed([&] { self->timer_at_ = forever; });
  });
}

result<> cache_driver::check_key(std::string_view key) const {
  const std::size_t max_size = max_key_size - prefix_.size();
  if (key.empty()) return failure(errc::empty_key, "key must not be empty");
  if (key.size() <= max_size) return {};
  return failure(errc::message_too_large, "key is too long: " + std::to_string(key.size()) +
                                              " bytes, but the limit is " +
                                              std::to_string(max_size));
}

// Looks for the key among the entries that this member owns, or else in the near cache. It also
// enables lock-free reading of the key's shard where that is safe, so that try_hit() works next
// time.
std::optional<loaded_value> cache_driver::find_under_lock(const std::string& key,
                                                          local_lookup& into) {
  if (const auto response = node().try_read(key, cache_store::lookup(0))) {
    const record own = record::decode(*response, {});
    if (own.wants_refresh({})) into.to_refresh.push_back(key);
    return own.is_servable({}) ? std::optional(own.to_loaded()) : std::nullopt;
  }
  const base::unique_lock lock(host_.mutex);
  const record copy = host_.near_cache.find_record(shard_of(key), key);
  if (!copy.is_servable(host_.near_cache.time())) return std::nullopt;
  host_.near_cache.gate().open(shard_of(key), forever);
  return copy.to_loaded();
}

void cache_driver::look_up_key(std::string_view key, local_lookup& into) {
  if (const result<> valid = check_key(key); !valid) return into.values.push_back(failure(valid));
  result<std::string>& value = into.values.emplace_back(std::string());
  std::string stored = stored_key(key);
  if (auto found = find_under_lock(stored, into)) {
    ++hits_.local();
    value = to_get_result(*std::move(found));
  } else {
    into.missing.push_back({into.values.size() - 1, std::move(stored)});
  }
}

bool cache_driver::try_finish_immediately(local_lookup& keys, std::optional<milliseconds> timeout) {
  if (!keys.missing.empty() && (!timeout || *timeout > milliseconds{0})) return false;
  if (keys.missing.empty() && keys.to_refresh.empty()) return true;
  for (const auto& each : keys.missing)
    keys.values[each.position] = failure(
        errc::timed_out,
        "the key is not cached locally; not waiting for it to load because the timeout is 0");
  fetch_missing({{}, std::move(keys.missing), std::move(keys.to_refresh)}, timeout, nullptr);
  return true;
}

void cache_driver::fetch_missing(local_lookup keys, std::optional<milliseconds> timeout,
                                 const completion_ptr<cache::results>& done) {
  const std::size_t limit = node().settings().max_requests;
  const std::size_t room = limit - std::min(limit, host_.callers.fetch_add(keys.missing.size()));
  for (; keys.missing.size() > room; keys.missing.pop_back()) {
    --host_.callers;
    if (!done) continue;
    ++misses_;
    keys.values[keys.missing.back().position] =
        failure(errc::busy, "too many pending get() calls; retry later or increase max_requests");
  }
  if (done && keys.missing.empty()) return done->complete(std::move(keys.values));

  const std::shared_ptr<waiting_call> call(new waiting_call{std::move(keys), done});
  if (done) {
    done->on_cancel([self = shared_from_this(), waiting = std::weak_ptr(call)] {
      if (const auto found = waiting.lock()) self->cancel(found);
    });
  }
  const instant began = host_.entries.time();
  const milliseconds allowed =
      std::clamp<milliseconds>(timeout.value_or(settings_.load_timeout), {}, std::chrono::hours{1});
  if (post([this, call, began, allowed] { begin_fetches(call, began, began + allowed); })) return;
  // The cache has stopped, so all missing keys fail. This happens if a callback calls get() while
  // the cache is being destroyed.
  host_.callers -= call->counted_keys.exchange(0);
  for (const auto& each : call->keys.missing)
    call->keys.values[each.position] = failure(errc::stopped, "the cache was destroyed");
  if (done) done->complete(std::move(call->keys.values));
}

void cache_driver::begin_fetches(const std::shared_ptr<waiting_call>& call, instant began,
                                 instant deadline) {
  if (call->done) {
    call->first_caller = std::exchange(next_caller_, next_caller_ + call->outstanding);
    waiting_.emplace(call->first_caller, call);
  } else {
    host_.callers -= call->counted_keys;
  }
  const batch_id batch = batches_ ? single_flight_.new_batch() : 0;
  single_flight::caller_id id = call->first_caller;
  for (const auto& each : call->keys.missing) {
    if (call->done) {
      single_flight_.get(each.stored, began, deadline, id++, batch);
    } else {
      single_flight_.prefetch(each.stored, batch);
    }
  }
  for (const std::string& key : call->keys.to_refresh)
    single_flight_.refresh(key, batch);
}

// Cancels a waiting get() or get_many(). Its keys stop counting towards the limit `max_requests`
// immediately, so that the caller's next call is not rejected as one too many.
void cache_driver::cancel(const std::shared_ptr<waiting_call>& call) {
  {
    const base::unique_lock lock(mutex_);
    if (takes_input_) host_.callers -= call->counted_keys.exchange(0);
  }
  post([this, call] {
    single_flight::caller_id id = call->first_caller;
    for (const auto& each : call->keys.missing)
      single_flight_.cancel(each.stored, id++);
  });
}

void cache_driver::submit_change(shard_request request, completion_ptr<result<>> done) {
  base::unique_lock lock(mutex_);
  if (!takes_input_) return done->complete(failure(errc::stopped, "the cache was destroyed"));
  const bool overtakes_nothing = changes_.empty();
  changes_.insert(done);
  lock.unlock();
  const auto then = [this, self = shared_from_this(),
                     done = std::move(done)](const result<>& ended) {
    post([this, done, ended] {
      single_flight_.on_changed(ended, [this, done, ended] { end_change(done, ended); });
    });
  };
  if (overtakes_nothing && request.kind == operation::write) {
    if (const auto ended = node().try_write(request.key, request.body)) return then(*ended);
  }
  request.waits_for_deadline = true;
  request.key.empty() ? node().clear(prefix_, then) : node().submit(std::move(request), then);
}

void cache_driver::end_change(const completion_ptr<result<>>& done, const result<>& outcome) {
  const base::unique_lock lock(mutex_);
  if (changes_.erase(done) != 0) done->complete(outcome);
}

void cache_driver::on_loaded(const load& ended, load_outcome outcome) {
  post([this, ended, outcome = std::move(outcome)]() mutable {
    single_flight_.on_loaded(ended, std::move(outcome));
  });
}

template <class Response>
std::function<void(Response)> cache_driver::as_input(std::function<void(Response)> then) {
  return [self = shared_from_this(), then = std::move(then)](Response response) {
    if (!self->is_feeding_) return self->feed([&] { then(std::move(response)); });
    // We are still inside a call of single_flight, because the node has rejected the request
    // immediately. single_flight must not be re-entered, so we post the response.
    asio::post(self->node().io(), [=] { self->feed([&] { then(response); }); });
  };
}

void cache_driver::submit(shard_request request, reply then) {
  node().submit(std::move(request), as_input(std::move(then)));
}

void cache_driver::submit_many(read_list reads, multi_reply then) {
  node().submit_many(std::move(reads), as_input(std::move(then)));
}

void cache_driver::call_loader(loader_call next) {
  loads_ += next.loads.size();
  std::vector<pending_load> loads;
  for (load& each : next.loads) {
    std::string key = each.key.substr(prefix_.size());
    loads.push_back(pending_load(std::shared_ptr<load_state>(
        new load_state{shared_from_this(), std::move(each), std::move(key)})));
  }
  pool_.post([this, id = next.id, loads = std::move(loads)] {
    run_loader(loads);
    post([this, id] { single_flight_.on_call_returned(id); });
  });
}

void cache_driver::run_loader(const std::vector<pending_load>& loads) {
  const auto fail_all = [&](const std::string& message, std::error_code error) {
    for (const pending_load& each : loads)
      each.fail(message, error);
  };
  try {
    loader_(loads);
  } catch (const std::system_error& thrown) {
    fail_all(thrown.what(), thrown.code());
  } catch (const std::exception& thrown) {
    fail_all(thrown.what(), {});
  } catch (...) {
    fail_all("the loader threw an exception", {});
  }
}

void cache_driver::complete_get(single_flight::caller_id to, result<std::string> outcome,
                                bool is_hit) {
  ++(is_hit ? hits_.local() : misses_);
  const auto found = std::prev(waiting_.upper_bound(to));
  waiting_call& call = *found->second;
  call.keys.values[call.keys.missing[static_cast<std::size_t>(to - call.first_caller)].position] =
      std::move(outcome);
  if (--call.outstanding != 0) return;
  host_.callers -= call.counted_keys.exchange(0);
  call.done->complete(std::move(call.keys.values));
  waiting_.erase(found);
}

load_id cache_driver::near_version(const std::string& key) {
  if (!has_large_near_entry_) return 0;
  const base::unique_lock lock(host_.mutex);
  const record copy = host_.near_cache.find_record(shard_of(key), key);
  return copy.value.size() >= min_revalidated_size ? copy.version : 0;
}

std::optional<loaded_value> cache_driver::near_value(const std::string& key, load_id version) {
  const base::unique_lock lock(host_.mutex);
  const record copy = host_.near_cache.find_record(shard_of(key), key);
  return copy.version == version ? std::optional(copy.to_loaded()) : std::nullopt;
}

void cache_driver::store_near_entry(const std::string& key, const record& copy) {
  const bool is_large = copy.value.size() >= min_revalidated_size;
  has_large_near_entry_ = has_large_near_entry_ || is_large;
  const base::unique_lock lock(host_.mutex);
  host_.near_cache.put_record(shard_of(key), key, copy,
                              copy.served_until + (is_large ? revalidation_time : duration{}));
}

cache_stats cache_driver::stats() const {
  cache_stats counted{0, misses_, loads_, load_failures_};
  for (const auto& line : hits_.lines())
    counted.hits += line.value;
  return counted;
}

void cache_driver::add_metrics(std::vector<metric>& all) {
  const auto add = [&](const char* name, std::uint64_t value, const char* help) {
    all.push_back({name,
                   help,
                   {{"service", node().settings().name}, {"cache", prefix_.substr(1)}},
                   true,
                   static_cast<double>(value)});
  };
  const cache_stats counted = stats();
  add("cache_hits", counted.hits,
      "Total number of get requests served from the cache without calling the loader.");
  add("cache_misses", counted.misses,
      "Total number of get requests that had to wait for the loader or that failed.");
  add("cache_loads", counted.loads, "Total number of key loads started by this member.");
  add("cache_load_failures", counted.load_failures,
      "Total number of loads that failed or timed out.");
}

}  // namespace lifering::cache_detail

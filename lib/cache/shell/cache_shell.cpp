#include "cache/shell/cache_shell.hpp"

#if defined(__GLIBC__)
#include <malloc.h>
#endif

#include <algorithm>
#include <asio/post.hpp>
#include <future>
#include <lifering/detail/extension.hpp>
#include <utility>

namespace lifering::cache_detail {
namespace {

/// How long a large copy that nobody reads is kept for revalidation, if there is room.
constexpr duration revalidation_time = std::chrono::minutes{10};

[[maybe_unused]] constexpr std::size_t large_value_size = 128 << 10;
[[maybe_unused]] constexpr std::size_t trim_after_bytes = std::size_t{32} << 20;
[[maybe_unused]] constexpr duration trim_after_calm = milliseconds{300};

}  // namespace

cache_host::cache_host(cluster& members, const cache_node_options& given)
    : entries(given.memory, given.shard_bits),
      near(given.memory / 8, given.shard_bits),
      shell(members, entries, given, entry_source::loader) {
  shell.admit_readers(entries.gate());
}

load_state::~load_state() {
  if (ended) return;
  end({{errc::canceled, "the loader dropped the load; call finish() or fail() on each"}, {}});
}

void load_state::end(result<std::string> outcome, std::optional<milliseconds> expiry) {
  if (!ended.exchange(true)) cache->on_loaded(ordered, std::move(outcome), expiry);
}

cache_shell::cache_shell(cache_host& host, const std::string& name, load_function loader,
                         bool batches, const cache_options& given)
    : host_(host),
      prefix_(static_cast<char>(name.size()) + name),
      settings_(given),
      batches_(batches),
      loader_(std::move(loader)),
      flights_(given, node().settings().requests_max, random_number() >> 1, *this) {
  base::unique_lock lock(host_.mutex);
  if (!host_.prefixes.insert(prefix_).second) {
    throw_if(problem{errc::name_in_use, "there is a cache named '" + name +
                                            "' already; give each cache a name of its own"});
  }
  host_.longest_load_timeout = std::max(host_.longest_load_timeout, settings_.load_timeout);
  lock.unlock();
  extension(node().member()).attach(*this);
}

void cache_shell::stop() {
  if (host_.process.is_forked_child()) return base::leak_on_purpose(shared_from_this());
  extension(node().member()).detach(*this);
  post_and_wait([this] { flights_.stop(); });
  pool_.finish(0, std::chrono::years{10});
  loader_ = nullptr;
  post_and_wait([this] {
    flights_.abandon_loads();
    timer_.reset();
    trim_timer_.reset();
    const base::unique_lock lock(mutex_);
    takes_input_ = false;
  });
  const base::unique_lock lock(host_.mutex);
  host_.prefixes.erase(prefix_);
}

bool cache_shell::post(std::function<void()> input) {
  const base::unique_lock lock(mutex_);
  if (!takes_input_) return false;
  asio::post(node().io(),
             [self = shared_from_this(), input = std::move(input)] { self->feed(input); });
  return true;
}

void cache_shell::post_and_wait(const std::function<void()>& input) {
  const auto done = std::make_shared<std::promise<void>>();
  post([&input, done] {
    input();
    done->set_value();
  });
  done->get_future().wait();
}

void cache_shell::feed(const std::function<void()>& input) {
  is_feeding_ = true;
  flights_.set_time(host_.entries.time());
  input();
  flights_.advance();
  is_feeding_ = false;

  const instant next = flights_.next_deadline();
  if (!timer_ || next >= timer_at_) return;
  timer_->expires_at(std::chrono::steady_clock::time_point(timer_at_ = next));
  timer_->async_wait([self = shared_from_this()](std::error_code canceled) {
    if (!canceled) self->feed([&] { self->timer_at_ = forever; });
  });
}

std::string cache_shell::stored_key(std::string_view key) const {
  if (key.empty()) throw_if(problem{errc::empty_key, "the key is empty; give at least one byte"});
  std::string stored = prefix_ + std::string(key);
  if (stored.size() > key_size_max) {
    throw_if(problem{errc::message_too_large, "the key has " + std::to_string(key.size()) +
                                                  " bytes; give at most " +
                                                  std::to_string(key_size_max - prefix_.size())});
  }
  return stored;
}

shard_id cache_shell::shard_of(std::string_view key) const {
  return hashed_key(key).shard(shard_bits_);
}

// This also opens the key's shard for try_hit().
std::optional<result<std::string>> cache_shell::find_under_lock(const std::string& key) {
  if (const auto response = node().try_read(key, cache_store::look_up(0))) {
    const record own = record::decode(*response, {});
    if (own.wants_refresh({})) post([this, key] { flights_.refresh(key); });
    if (own.is_servable({})) return own.to_result();
    return std::nullopt;
  }
  const base::unique_lock lock(host_.mutex);
  const record copy = host_.near.find_record(shard_of(key), key);
  if (!copy.is_servable(host_.near.time())) return std::nullopt;
  // The limit makes the gate compare its two clocks again from time to time.
  const instant now = clock_now();
  host_.near.gate().open(shard_of(key), now, now + node().settings().lease);
  return copy.to_result();
}

void cache_shell::get(std::vector<std::pair<std::string, reply>> wanted,
                      std::optional<milliseconds> timeout) {
  const instant began = host_.entries.time();
  const milliseconds allowed =
      std::clamp<milliseconds>(timeout.value_or(settings_.load_timeout), {}, std::chrono::hours{1});
  const auto refuse = [this](const reply& done, errc error, const char* message) {
    ++misses_;
    done->complete({{error, message}, {}});
  };
  std::vector<std::pair<std::string, reply>> missing;
  for (auto& [key, done] : wanted) {
    if (auto found = find_under_lock(key)) {
      ++hits_.here();
      done->complete(*std::move(found));
    } else if (++host_.callers > node().settings().requests_max) {
      --host_.callers;
      refuse(done, errc::busy, "too many callers are waiting; try again later");
    } else if (allowed == milliseconds{0}) {
      refuse(done, errc::timed_out, "the key is not in this member's memory");
      missing.emplace_back(std::move(key), nullptr);
    } else {
      missing.emplace_back(std::move(key), std::move(done));
    }
  }
  if (missing.empty()) return;
  post([this, began, allowed, missing = std::move(missing)]() mutable {
    const flights::batch_id batch = batches_ ? flights_.begin_batch() : 0;
    for (auto& [key, done] : missing) {
      if (!done) --host_.callers;
      flights_.get(key, began, began + allowed, std::move(done), batch);
    }
    flights_.end_batch(batch);
  });
}

// Near copies need no message: they have expired when this completes.
void cache_shell::change(std::string key, std::string body,
                         std::shared_ptr<async_detail::completion<result<>>> done) {
  const duration pause = duration(settings_.near_time) * 17 / 16;
  node().submit({.kind = operation::write,
                 .key = std::move(key),
                 .body = std::move(body),
                 .waits_for_deadline = true},
                {}, [&io = node().io(), pause, done = std::move(done)](const result<>& ended) {
                  if (!ended) return done->complete(ended);
                  const auto timer = std::make_shared<asio::steady_timer>(io, pause);
                  timer->async_wait([timer, done](std::error_code) { done->complete({}); });
                });
}

void cache_shell::on_loaded(const load& ended, result<std::string> outcome,
                            std::optional<milliseconds> expiry) {
  post([this, ended, outcome = std::move(outcome), expiry]() mutable {
    flights_.on_loaded(ended, std::move(outcome), expiry);
  });
}

void cache_shell::submit(request asked, std::optional<milliseconds> timeout,
                         flights::continuation then) {
  node().submit(std::move(asked), timeout,
                [self = shared_from_this(), then = std::move(then)](result<std::string> response) {
                  if (!self->is_feeding_) return self->feed([&] { then(std::move(response)); });
                  // The node has refused the request at once, and the flights must not be
                  // re-entered.
                  asio::post(self->node().io(), [=] { self->feed([&] { then(response); }); });
                });
}

void cache_shell::call_loader(loader_call next) {
  loads_ += next.loads.size();
  std::vector<pending_load> loads;
  for (load& each : next.loads) {
    std::string key(plain_key(each.key));
    loads.push_back(pending_load(std::shared_ptr<load_state>(
        new load_state{shared_from_this(), std::move(each), std::move(key)})));
  }
  pool_.post([this, id = next.id, loads = std::move(loads)] {
    run_loader(loads);
    post([this, id] { flights_.on_call_returned(id); });
  });
}

void cache_shell::run_loader(const std::vector<pending_load>& loads) {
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

void cache_shell::answer(const reply& to, result<std::string> outcome, bool is_hit) {
  ++(is_hit ? hits_.here() : misses_);
  --host_.callers;
  count_passed_value(outcome.value.size());
  to->complete(std::move(outcome));
}

// glibc has an arena for each of many threads, and each keeps the space of the large values that
// were once allocated there. After a burst of them that is several times the cache's memory, unless
// glibc is told to return it.
void cache_shell::count_passed_value([[maybe_unused]] std::size_t size) {
#if defined(__GLIBC__)
  if (size < large_value_size || (untrimmed_bytes_ += size) < trim_after_bytes || !trim_timer_)
    return;
  trim_timer_->expires_after(trim_after_calm);
  trim_timer_->async_wait([self = shared_from_this()](std::error_code canceled) {
    if (canceled) return;
    self->untrimmed_bytes_ = 0;
    self->pool_.post([] { ::malloc_trim(0); });
  });
#endif
}

load_id cache_shell::near_version(const std::string& key) {
  const base::unique_lock lock(host_.mutex);
  const record copy = host_.near.find_record(shard_of(key), key);
  return copy.value.size() >= revalidated_size_min ? copy.version : 0;
}

std::optional<result<std::string>> cache_shell::near_copy(const std::string& key, load_id version) {
  const base::unique_lock lock(host_.mutex);
  const record copy = host_.near.find_record(shard_of(key), key);
  return copy.version == version ? std::optional(copy.to_result()) : std::nullopt;
}

void cache_shell::keep_near(const std::string& key, const record& copy) {
  const bool is_large = copy.value.size() >= revalidated_size_min;
  const base::unique_lock lock(host_.mutex);
  host_.near.put_record(shard_of(key), key, copy,
                        copy.served_until + (is_large ? revalidation_time : duration{}));
}

bool cache_shell::may_take_token() {
  const base::unique_lock lock(host_.mutex);
  if (!host_.leaving) ++host_.tokens;
  return !host_.leaving;
}

void cache_shell::token_settled() {
  const base::unique_lock lock(host_.mutex);
  if (--host_.tokens == 0) host_.no_tokens.notify_all();
}

cache_stats cache_shell::stats() const {
  cache_stats counted{0, misses_, loads_, load_failures_};
  for (const auto& line : hits_.lines())
    counted.hits += line.value;
  return counted;
}

void cache_shell::add_metrics(std::vector<metric>& all) {
  const auto add = [&](const char* name, std::uint64_t value, const char* help) {
    all.push_back({name,
                   help,
                   {{"service", node().settings().name}, {"cache", prefix_.substr(1)}},
                   true,
                   static_cast<double>(value)});
  };
  const cache_stats counted = stats();
  add("cache_hits", counted.hits, "Gets that the cache answered without a load.");
  add("cache_misses", counted.misses, "Gets that waited for a load, or failed.");
  add("cache_loads", counted.loads, "Keys that this member has begun to load.");
  add("cache_load_failures", counted.load_failures, "Loads that failed or timed out.");
}

}  // namespace lifering::cache_detail

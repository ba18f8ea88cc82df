// The public classes of <lifering/cache.hpp>, and the requests behind their asynchronous forms.
#include <lifering/cache.hpp>
#include <lifering/detail/throw_if.hpp>

#include "base/option_checks.hpp"
#include "base/threads/calls.hpp"
#include "base/threads/wait.hpp"
#include "cache/driver/cache_driver.hpp"

namespace lifering {
namespace cache_detail {
namespace {

/// Returns std::errc::value_too_large for a value that can't be cached.
result<> check_size(const std::optional<std::string>& value) {
  if (!value || value->size() <= max_cached_size) return {};
  const std::string explanation = "value is too large: " + std::to_string(value->size()) +
                                  " bytes, but the limit is " + std::to_string(max_cached_size);
  return failure(std::errc::value_too_large, explanation);
}

/// Lets get() run as a get_many() of one key, by passing the only result on to get()'s completion.
struct single_result final : async_detail::completion<cache::results> {
  explicit single_result(cache_driver::completion_ptr<result<std::string>> given)
      : next(std::move(given)) {}
  void complete(cache::results ended) override { next->complete(std::move(ended.front())); }
  void on_cancel(std::function<void()> cancel) override { next->on_cancel(std::move(cancel)); }

  const cache_driver::completion_ptr<result<std::string>> next;
};

// The next two functions return a function that starts the fetch. It holds a reference to `keys`,
// so it must be called while `keys` still exists.

async_detail::request<result<std::string>> get_request(cache_driver& driver, local_lookup& keys,
                                                       std::optional<milliseconds> timeout) {
  return [&driver, &keys, timeout](auto done) {
    driver.fetch_missing(std::move(keys), timeout,
                         std::make_shared<single_result>(std::move(done)));
  };
}

async_detail::request<cache::results> get_many_request(cache_driver& driver, local_lookup& keys,
                                                       std::optional<milliseconds> timeout) {
  return [&driver, &keys, timeout](const auto& done) {
    driver.fetch_missing(std::move(keys), timeout, done);
  };
}

local_lookup look_up_all(cache_driver& driver, const std::vector<std::string>& keys) {
  local_lookup found;
  found.values.reserve(keys.size());
  for (const std::string& key : keys) {
    auto hit = driver.try_hit(key);
    hit ? found.values.push_back(hit.take()) : driver.look_up_key(key, found);
  }
  return found;
}

/// Makes an asynchronous request that fails immediately with `reason`.
async_detail::request<result<>> failed_request(result<> reason) {
  return [reason = std::move(reason)](const auto& done) { done->complete(reason); };
}

/// Makes an asynchronous request that writes or erases entries at their owners.
async_detail::request<result<>> change_request(cache_driver& driver, shard_request request) {
  return [&driver, request = std::move(request)](auto done) mutable {
    driver.submit_change(std::move(request), std::move(done));
  };
}

async_detail::request<result<>> set_request(cache_driver& driver, std::string_view key,
                                            const loaded& value) {
  if (result<> valid = driver.check_key(key); !valid) return failed_request(std::move(valid));
  if (const result<> fits = check_size(value.value); !fits)
    return failed_request(failure(errc::message_too_large, fits.message()));
  const record next = record::of(value.value, random_number() | 1, value.expiry, driver.settings());
  return change_request(
      driver,
      {.kind = operation::write, .key = driver.stored_key(key), .body = cache_store::set(next)});
}

async_detail::request<result<>> remove_request(cache_driver& driver, std::string_view key) {
  if (result<> valid = driver.check_key(key); !valid) return failed_request(std::move(valid));
  return change_request(driver, {.kind = operation::clear, .key = driver.stored_key(key)});
}

/// Implements the overloads of cache::get() that take a callback.
pending_call get_with_callback(cache_driver& driver, std::string_view key,
                               std::optional<milliseconds> timeout,
                               callback<result<std::string>>& done) {
  const base::callback_thread_ptr& thread = driver.node().callbacks();
  if (auto hit = driver.try_hit(key)) return base::complete_inline(thread, done, hit.take());
  local_lookup keys;
  driver.look_up_key(key, keys);
  if (driver.try_finish_immediately(keys, timeout))
    return base::complete_inline(thread, done, std::move(keys.values.front()));
  return base::complete_async(thread, done, get_request(driver, keys, timeout));
}

/// Implements the overloads of cache::get_many() that take a callback.
pending_call get_many_with_callback(cache_driver& driver, const std::vector<std::string>& keys,
                                    std::optional<milliseconds> timeout,
                                    callback<cache::results>& done) {
  const base::callback_thread_ptr& thread = driver.node().callbacks();
  local_lookup found = look_up_all(driver, keys);
  if (driver.try_finish_immediately(found, timeout))
    return base::complete_inline(thread, done, std::move(found.values));
  return base::complete_async(thread, done, get_many_request(driver, found, timeout),
                              cache::results(keys.size(), base::canceled<result<std::string>>()));
}

}  // namespace
}  // namespace cache_detail

using namespace cache_detail;

const std::string& pending_load::key() const noexcept {
  return state_->key;
}

void pending_load::finish(loaded outcome) const {
  if (const result<> fits = check_size(outcome.value); !fits) return state_->end(failure(fits));
  state_->end(loaded_value{std::move(outcome.value), outcome.expiry});
}

void pending_load::fail(std::string message, std::error_code error) const {
  // The loader may pass this code on from another lookup, but our callers would take it to mean
  // that their own key doesn't exist.
  if (error == errc::not_found) error = std::make_error_code(std::errc::io_error);
  state_->end(failure(error, std::move(message)));
}

cache_node::cache_node(cluster& members, cache_node_options settings) {
  throw_if(settings.validate());
  host_ = std::make_unique<cache_host>(members, settings);
}

cache_node::~cache_node() {
  if (host_->process.is_forked_child()) {
    base::leak_on_purpose(std::move(host_));
    return;
  }
  // Stop the node and wait for its pending callbacks first, since they may still use this object.
  host_->driver.stop();
  host_->driver.callbacks()->flush();
}

result<> cache_node::wait_balanced(std::chrono::milliseconds timeout) {
  return host_->driver.wait_balanced(timeout);
}

pending_call cache_node::wait_balanced(std::chrono::milliseconds timeout, callback<result<>> done) {
  return base::complete_async(host_->driver.callbacks(), done, [&](const auto& call) {
    host_->driver.when_balanced(timeout, [call](const result<>& ended) { call->complete(ended); });
  });
}

cache_node_stats cache_node::stats() const {
  return host_->driver.stats();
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
             cache_options settings) {
  base::option_checks check;
  check.range("the length of the cache's name", name.size(), 1, 64);
  throw_if(check.result());
  throw_if(settings.validate());
  if (!load)
    throw_if(problem{errc::invalid_option, "invalid loader: expected a non-empty function"});
  driver_ = std::make_shared<cache_driver>(*shared.host_, name, std::move(load), batches, settings);
}

cache::~cache() {
  driver_->stop();
  driver_->node().callbacks()->flush();
}

result<std::string> cache::get(std::string_view key, std::optional<milliseconds> timeout) {
  if (auto hit = driver_->try_hit(key)) return hit.take();
  local_lookup keys;
  driver_->look_up_key(key, keys);
  if (driver_->try_finish_immediately(keys, timeout)) return std::move(keys.values.front());
  return base::wait_for_result(get_request(*driver_, keys, timeout));
}

pending_call cache::get(std::string_view key, callback<result<std::string>> done) {
  return get_with_callback(*driver_, key, std::nullopt, done);
}

pending_call cache::get(std::string_view key, std::optional<milliseconds> timeout,
                        callback<result<std::string>> done) {
  return get_with_callback(*driver_, key, timeout, done);
}

cache::results cache::get_many(std::vector<std::string> keys, std::optional<milliseconds> timeout) {
  local_lookup found = look_up_all(*driver_, keys);
  if (driver_->try_finish_immediately(found, timeout)) return std::move(found.values);
  return base::wait_for_result(get_many_request(*driver_, found, timeout));
}

pending_call cache::get_many(std::vector<std::string> keys, callback<results> done) {
  return get_many_with_callback(*driver_, keys, std::nullopt, done);
}

pending_call cache::get_many(std::vector<std::string> keys, std::optional<milliseconds> timeout,
                             callback<results> done) {
  return get_many_with_callback(*driver_, keys, timeout, done);
}

result<> cache::set(std::string_view key, const loaded& value) {
  return base::wait_for_result(set_request(*driver_, key, value));
}

pending_call cache::set(std::string_view key, const loaded& value, callback<result<>> done) {
  return base::complete_async(driver_->node().callbacks(), done, set_request(*driver_, key, value));
}

result<> cache::remove(std::string_view key) {
  return base::wait_for_result(remove_request(*driver_, key));
}

pending_call cache::remove(std::string_view key, callback<result<>> done) {
  return base::complete_async(driver_->node().callbacks(), done, remove_request(*driver_, key));
}

result<> cache::clear() {
  return base::wait_for_result(change_request(*driver_, {.kind = operation::clear}));
}

pending_call cache::clear(callback<result<>> done) {
  return base::complete_async(driver_->node().callbacks(), done,
                              change_request(*driver_, {.kind = operation::clear}));
}

std::optional<std::string> cache::owner(std::string_view key) const {
  if (!driver_->check_key(key)) return std::nullopt;
  return driver_->node().owner(driver_->stored_key(key));
}

cache_stats cache::stats() const {
  return driver_->stats();
}

}  // namespace lifering

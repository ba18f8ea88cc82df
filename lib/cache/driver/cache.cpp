// The public classes of <lifering/cache.hpp>, and the requests behind their asynchronous forms.
#include <lifering/cache.hpp>
#include <lifering/detail/extension.hpp>

#include "base/option_checks.hpp"
#include "base/threads/calls.hpp"
#include "base/threads/wait.hpp"
#include "cache/driver/cache_driver.hpp"

namespace lifering {
namespace cache_detail {
namespace {

/// Converts a loader's answer into the value, errc::not_found, or std::errc::value_too_large.
result<std::string> outcome_of(std::optional<std::string> value) {
  if (!value) return record{}.to_result();
  if (value->size() <= max_cached_size) return {{}, *std::move(value)};
  const std::string explanation = "value is too large: " + std::to_string(value->size()) +
                                  " bytes, but the limit is " + std::to_string(max_cached_size);
  return {{std::make_error_code(std::errc::value_too_large), explanation}, {}};
}

/// Lets get() run as a get_many() of one key, by passing the only result on to get()'s completion.
struct single_result final : async_detail::completion<cache::results> {
  explicit single_result(cache_shell::completion_ptr<result<std::string>> given)
      : next(std::move(given)) {}
  void complete(cache::results ended) override { next->complete(std::move(ended.front())); }
  void on_cancel(std::function<void()> cancel) override { next->on_cancel(std::move(cancel)); }

  const cache_shell::completion_ptr<result<std::string>> next;
};

// The next two functions return a function that starts the fetch. It holds a reference to `keys`,
// so it must be called while `keys` still exists.

async_detail::request<result<std::string>> get_request(cache_shell& shell, local_lookup& keys,
                                                       std::optional<milliseconds> timeout) {
  return [&shell, &keys, timeout](auto done) {
    shell.fetch_missing(std::move(keys), timeout, std::make_shared<single_result>(std::move(done)));
  };
}

async_detail::request<cache::results> get_many_request(cache_shell& shell, local_lookup& keys,
                                                       std::optional<milliseconds> timeout) {
  return [&shell, &keys, timeout](const auto& done) {
    shell.fetch_missing(std::move(keys), timeout, done);
  };
}

local_lookup look_up_all(cache_shell& shell, const std::vector<std::string>& keys) {
  local_lookup found;
  found.values.reserve(keys.size());
  for (const std::string& key : keys) {
    result<std::string> value;
    shell.try_hit(key, value) ? found.values.push_back(std::move(value))
                              : shell.look_up_key(key, found);
  }
  return found;
}

/// Makes an asynchronous request that fails at once with `reason`.
async_detail::request<result<>> refusal(result<> reason) {
  return [reason = std::move(reason)](const auto& done) { done->complete(reason); };
}

/// Makes an asynchronous request that writes or erases entries at their owners.
async_detail::request<result<>> change_request(cache_shell& shell, shard_request request) {
  return [&shell, request = std::move(request)](auto done) mutable {
    shell.submit_change(std::move(request), std::move(done));
  };
}

async_detail::request<result<>> set_request(cache_shell& shell, std::string_view key,
                                            const loaded& value) {
  if (result<> valid = shell.check_key(key); !valid) return refusal(std::move(valid));
  const result<std::string> outcome = outcome_of(value.value);
  if (is_failure(outcome)) return refusal({errc::message_too_large, outcome.message});
  const record next = record::of(outcome, random_number() | 1, value.expiry, shell.settings());
  return change_request(
      shell,
      {.kind = operation::write, .key = shell.stored_key(key), .body = cache_store::set(next)});
}

async_detail::request<result<>> remove_request(cache_shell& shell, std::string_view key) {
  if (result<> valid = shell.check_key(key); !valid) return refusal(std::move(valid));
  return change_request(shell, {.kind = operation::clear, .key = shell.stored_key(key)});
}

/// Implements the overloads of cache::get() that take a callback.
pending_call get_with_callback(cache_shell& shell, std::string_view key,
                               std::optional<milliseconds> timeout,
                               callback<result<std::string>>& done) {
  const base::callback_thread_ptr& thread = shell.node().callbacks();
  if (result<std::string> found; shell.try_hit(key, found))
    return base::answer_now(thread, done, std::move(found));
  local_lookup keys;
  shell.look_up_key(key, keys);
  if (shell.try_finish_at_once(keys, timeout))
    return base::answer_now(thread, done, std::move(keys.values.front()));
  return base::answer_later(thread, done, get_request(shell, keys, timeout));
}

/// Implements the overloads of cache::get_many() that take a callback.
pending_call get_many_with_callback(cache_shell& shell, const std::vector<std::string>& keys,
                                    std::optional<milliseconds> timeout,
                                    callback<cache::results>& done) {
  const base::callback_thread_ptr& thread = shell.node().callbacks();
  local_lookup found = look_up_all(shell, keys);
  if (shell.try_finish_at_once(found, timeout))
    return base::answer_now(thread, done, std::move(found.values));
  return base::answer_later(thread, done, get_many_request(shell, found, timeout),
                            cache::results(keys.size(), base::canceled<result<std::string>>()));
}

}  // namespace
}  // namespace cache_detail

using namespace cache_detail;

const std::string& pending_load::key() const noexcept {
  return state_->key;
}

void pending_load::finish(loaded answer) const {
  state_->end(outcome_of(std::move(answer.value)), answer.expiry);
}

void pending_load::fail(std::string message, std::error_code error) const {
  if (!error) error = std::make_error_code(std::errc::io_error);
  state_->end({{error, message.empty() ? error.message() : std::move(message)}, {}});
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
  host_->shell.stop();
  host_->shell.callbacks()->flush();
}

result<> cache_node::wait_balanced(std::chrono::milliseconds timeout) {
  return host_->shell.wait_balanced(timeout);
}

pending_call cache_node::wait_balanced(std::chrono::milliseconds timeout, callback<result<>> done) {
  return base::answer_later(host_->shell.callbacks(), done, [&](const auto& call) {
    host_->shell.when_balanced(timeout, [call](const result<>& ended) { call->complete(ended); });
  });
}

cache_node_stats cache_node::stats() const {
  return host_->shell.stats();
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
  shell_ = std::make_shared<cache_shell>(*shared.host_, name, std::move(load), batches, settings);
}

cache::~cache() {
  shell_->stop();
  shell_->node().callbacks()->flush();
}

result<std::string> cache::get(std::string_view key, std::optional<milliseconds> timeout) {
  result<std::string> outcome;
  if (!shell_->try_hit(key, outcome)) {
    local_lookup keys;
    shell_->look_up_key(key, keys);
    outcome = shell_->try_finish_at_once(keys, timeout)
                  ? std::move(keys.values.front())
                  : base::wait_for_result(get_request(*shell_, keys, timeout));
  }
  return outcome;
}

pending_call cache::get(std::string_view key, callback<result<std::string>> done) {
  return get_with_callback(*shell_, key, std::nullopt, done);
}

pending_call cache::get(std::string_view key, std::optional<milliseconds> timeout,
                        callback<result<std::string>> done) {
  return get_with_callback(*shell_, key, timeout, done);
}

cache::results cache::get_many(std::vector<std::string> keys, std::optional<milliseconds> timeout) {
  local_lookup found = look_up_all(*shell_, keys);
  if (shell_->try_finish_at_once(found, timeout)) return std::move(found.values);
  return base::wait_for_result(get_many_request(*shell_, found, timeout));
}

pending_call cache::get_many(std::vector<std::string> keys, callback<results> done) {
  return get_many_with_callback(*shell_, keys, std::nullopt, done);
}

pending_call cache::get_many(std::vector<std::string> keys, std::optional<milliseconds> timeout,
                             callback<results> done) {
  return get_many_with_callback(*shell_, keys, timeout, done);
}

result<> cache::set(std::string_view key, const loaded& value) {
  return base::wait_for_result(set_request(*shell_, key, value));
}

pending_call cache::set(std::string_view key, const loaded& value, callback<result<>> done) {
  return base::answer_later(shell_->node().callbacks(), done, set_request(*shell_, key, value));
}

result<> cache::remove(std::string_view key) {
  return base::wait_for_result(remove_request(*shell_, key));
}

pending_call cache::remove(std::string_view key, callback<result<>> done) {
  return base::answer_later(shell_->node().callbacks(), done, remove_request(*shell_, key));
}

result<> cache::clear() {
  return base::wait_for_result(change_request(*shell_, {.kind = operation::clear}));
}

pending_call cache::clear(callback<result<>> done) {
  return base::answer_later(shell_->node().callbacks(), done,
                            change_request(*shell_, {.kind = operation::clear}));
}

std::optional<std::string> cache::owner(std::string_view key) const {
  if (!shell_->check_key(key)) return std::nullopt;
  return shell_->node().owner(shell_->stored_key(key));
}

cache_stats cache::stats() const {
  return shell_->stats();
}

}  // namespace lifering

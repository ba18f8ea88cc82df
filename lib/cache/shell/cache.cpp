// The public classes of <lifering/cache.hpp>, and the requests behind their asynchronous forms.
#include <algorithm>
#include <atomic>
#include <lifering/cache.hpp>
#include <lifering/detail/extension.hpp>

#include "base/calls.hpp"
#include "base/option_checks.hpp"
#include "base/wait.hpp"
#include "cache/shell/cache_shell.hpp"

namespace lifering {
namespace cache_detail {
namespace {

std::string too_large(std::size_t size) {
  return "the value has " + std::to_string(size) + " bytes; give at most " +
         std::to_string(cached_size_max);
}

/// The value, errc::not_found, or std::errc::value_too_large.
result<std::string> outcome_of(std::optional<std::string> value) {
  if (!value) return record{}.to_result();
  if (value->size() <= cached_size_max) return {{}, *std::move(value)};
  return {{std::make_error_code(std::errc::value_too_large), too_large(value->size())}, {}};
}

/// A `reply` that calls the function.
template <class Function>
cache_shell::reply reply_to(Function function) {
  struct calling final : async_detail::completion<result<std::string>> {
    explicit calling(Function given) : call(std::move(given)) {}
    void complete(result<std::string> ended) override { call(std::move(ended)); }
    Function call;
  };
  return std::make_shared<calling>(std::move(function));
}

/// Collects the outcomes of one get_many().
struct gathering {
  void count_down() {
    if (--missing == 0) done->complete(std::move(values));
  }

  cache::results values;
  std::shared_ptr<async_detail::completion<cache::results>> done;
  std::atomic<std::size_t> missing = 1;
};

async_detail::request<result<std::string>> get_request(cache& from, std::string_view key,
                                                       std::optional<milliseconds> timeout) {
  cache_shell& shell = cache_shell::of(from);
  return [&shell, stored = shell.stored_key(key), timeout](cache_shell::reply done) mutable {
    if (result<std::string> found; shell.try_hit(shell.plain_key(stored), found))
      return done->complete(std::move(found));
    shell.get({{std::move(stored), std::move(done)}}, timeout);
  };
}

async_detail::request<cache::results> get_many_request(cache& from, std::vector<std::string> keys,
                                                       std::optional<milliseconds> timeout) {
  cache_shell& shell = cache_shell::of(from);
  for (std::string& each : keys)
    each = shell.stored_key(each);
  return [&shell, stored = std::move(keys), timeout](auto done) mutable {
    const std::shared_ptr<gathering> all(
        new gathering{cache::results(stored.size()), std::move(done)});
    std::vector<std::pair<std::string, cache_shell::reply>> wanted;
    for (std::size_t i = 0; i < stored.size(); ++i) {
      if (shell.try_hit(shell.plain_key(stored[i]), all->values[i])) continue;
      ++all->missing;
      wanted.emplace_back(std::move(stored[i]), reply_to([all, i](result<std::string> outcome) {
                            all->values[i] = std::move(outcome);
                            all->count_down();
                          }));
    }
    shell.get(std::move(wanted), timeout);
    all->count_down();
  };
}

async_detail::request<result<>> change_request(cache& in, std::string_view key,
                                               const loaded* value) {
  cache_shell& shell = cache_shell::of(in);
  std::string body = cache_store::set({});
  if (value != nullptr) {
    const result<std::string> outcome = outcome_of(value->value);
    if (is_failure(outcome)) throw_if(problem{errc::message_too_large, outcome.message});
    const load_id version = random_number() | 1;
    body = cache_store::set(record::of(outcome, version, value->expiry, shell.settings()));
  }
  return [&shell, stored = shell.stored_key(key), body = std::move(body)](auto done) mutable {
    shell.change(std::move(stored), std::move(body), std::move(done));
  };
}

const base::callback_thread_ptr& callbacks_of(const cache& any) noexcept {
  return extension(cache_shell::of(any).node().member()).callbacks();
}

pending_call get_and_call(cache& from, std::string_view key, std::optional<milliseconds> timeout,
                          callback<result<std::string>>& done) {
  if (result<std::string> found; cache_shell::of(from).try_hit(key, found))
    return base::answer_now(callbacks_of(from), done, std::move(found));
  return base::answer_later(callbacks_of(from), done, get_request(from, key, timeout));
}

pending_call get_many_and_call(cache& from, std::vector<std::string> keys,
                               std::optional<milliseconds> timeout,
                               callback<cache::results>& done) {
  cache::results if_canceled(keys.size(), base::canceled<result<std::string>>());
  return base::answer_later(callbacks_of(from), done,
                            get_many_request(from, std::move(keys), timeout),
                            std::move(if_canceled));
}

}  // namespace
}  // namespace cache_detail

const std::string& pending_load::key() const noexcept {
  return state_->key;
}

void pending_load::finish(loaded answer) const {
  state_->end(cache_detail::outcome_of(std::move(answer.value)), answer.expiry);
}

void pending_load::fail(std::string message, std::error_code error) const {
  if (!error) error = std::make_error_code(std::errc::io_error);
  state_->end({{error, message.empty() ? error.message() : std::move(message)}, {}});
}

cache_node::cache_node(cluster& members, cache_node_options settings) {
  throw_if(settings.validate());
  host_ = std::make_unique<cache_detail::cache_host>(members, settings);
}

cache_node::~cache_node() {
  if (host_->process.is_forked_child()) base::leak_on_purpose(std::move(host_));
}

result<> cache_node::wait_balanced(std::chrono::milliseconds timeout) {
  return host_->shell.wait_balanced(timeout);
}

result<> cache_node::leave(std::chrono::milliseconds timeout) {
  const auto began = std::chrono::steady_clock::now();
  cache_detail::cache_host& host = *host_;
  base::unique_lock lock(host.mutex);
  host.leaving = true;
  host.no_tokens.wait_for(lock, std::min(timeout / 2, host.longest_load_timeout),
                          [&]() LIFERING_REQUIRES(host.mutex) { return host.tokens == 0; });
  lock.unlock();
  const auto waited = std::chrono::steady_clock::now() - began;
  return host.shell.leave(timeout - std::chrono::floor<std::chrono::milliseconds>(waited));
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
  if (!load) throw_if(problem{errc::invalid_option, "the loader is empty; give a function"});
  shell_ = std::make_shared<cache_detail::cache_shell>(*shared.host_, name, std::move(load),
                                                       batches, settings);
}

cache::~cache() {
  shell_->stop();
  cache_detail::callbacks_of(*this)->flush();
}

result<std::string> cache::get(std::string_view key, std::optional<milliseconds> timeout) {
  result<std::string> outcome;
  if (!shell_->try_hit(key, outcome))
    outcome = base::wait_for_result(cache_detail::get_request(*this, key, timeout));
  return outcome;
}

cache::results cache::get_many(std::vector<std::string> keys, std::optional<milliseconds> timeout) {
  return base::wait_for_result(cache_detail::get_many_request(*this, std::move(keys), timeout));
}

result<> cache::set(std::string_view key, const loaded& value) {
  return base::wait_for_result(cache_detail::change_request(*this, key, &value));
}

result<> cache::remove(std::string_view key) {
  return base::wait_for_result(cache_detail::change_request(*this, key, nullptr));
}

pending_call cache::get(std::string_view key, callback<result<std::string>> done) {
  return cache_detail::get_and_call(*this, key, std::nullopt, done);
}

pending_call cache::get(std::string_view key, std::optional<milliseconds> timeout,
                        callback<result<std::string>> done) {
  return cache_detail::get_and_call(*this, key, timeout, done);
}

pending_call cache::get_many(std::vector<std::string> keys, callback<results> done) {
  return cache_detail::get_many_and_call(*this, std::move(keys), std::nullopt, done);
}

pending_call cache::get_many(std::vector<std::string> keys, std::optional<milliseconds> timeout,
                             callback<results> done) {
  return cache_detail::get_many_and_call(*this, std::move(keys), timeout, done);
}

pending_call cache::set(std::string_view key, const loaded& value, callback<result<>> done) {
  return base::answer_later(cache_detail::callbacks_of(*this), done,
                            cache_detail::change_request(*this, key, &value));
}

pending_call cache::remove(std::string_view key, callback<result<>> done) {
  return base::answer_later(cache_detail::callbacks_of(*this), done,
                            cache_detail::change_request(*this, key, nullptr));
}

std::optional<std::string> cache::owner(std::string_view key) const {
  return shell_->node().owner(shell_->stored_key(key));
}

cache_stats cache::stats() const {
  return shell_->stats();
}

}  // namespace lifering

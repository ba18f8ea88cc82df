#include <lifering/shards.hpp>

#include "shards/shell/engine.hpp"
#include "shards/shell/threads.hpp"

namespace lifering::shards {
namespace {

using detail::callback;

/// Clears the shards in turn, a few at a time so that `requests_max` isn't used up. The last chain
/// of requests to end destroys the object, which reports the result.
struct clearing {
  static constexpr std::size_t chains_max = 32;

  clearing(detail::engine& on, callback then) : engine(on), done(std::move(then)) {}
  ~clearing() { done(error, {}); }

  static void proceed(const std::shared_ptr<clearing>& self, std::error_code last) {
    std::unique_lock lock(self->mutex);
    if (last) self->error = last;
    const bool proceeds = !last || last == errc::unreachable || last == errc::timed_out;
    if (!proceeds || self->next >> self->engine.settings().shard_bits != 0) return;
    const shard_id shard = self->next++;
    lock.unlock();
    self->engine.submit({.kind = detail::operation::clear, .shard = shard}, {},
                        [self](std::error_code result, auto) { proceed(self, result); });
  }

  detail::engine& engine;
  callback done;
  std::mutex mutex;
  shard_id next = 0;
  std::error_code error;
};

}  // namespace

node::node(cluster& members, store& entries, options settings)
    : executor_(members.get_executor()),
      engine_(std::make_unique<detail::engine>(members, entries, std::move(settings))) {}

node::~node() = default;

void node::start_read(std::string key, std::string request, milliseconds timeout, callback done) {
  if (auto response = try_read(key, request)) return done({}, std::move(*response));
  engine_->submit({.key = std::move(key), .body = std::move(request)}, timeout, std::move(done));
}

void node::start_write(std::string key, std::string request, milliseconds timeout, callback done) {
  engine_->submit(
      {.kind = detail::operation::write, .key = std::move(key), .body = std::move(request)},
      timeout, std::move(done));
}

void node::start_clear(callback done) {
  const auto job = std::make_shared<clearing>(*engine_, std::move(done));
  for (std::size_t i = 0; i < std::min(clearing::chains_max, engine_->settings().requests_max); ++i)
    clearing::proceed(job, {});
}

std::string node::read(std::string key, std::string request, std::error_code& error,
                       milliseconds timeout) {
  return detail::wait_for_callback(error, [&](callback done) {
    start_read(std::move(key), std::move(request), timeout, std::move(done));
  });
}

std::string node::read(std::string key, std::string request, milliseconds timeout) {
  return detail::or_throw(
      [&](auto& error) { return read(std::move(key), std::move(request), error, timeout); });
}

std::string node::write(std::string key, std::string request, std::error_code& error,
                        milliseconds timeout) {
  return detail::wait_for_callback(error, [&](callback done) {
    start_write(std::move(key), std::move(request), timeout, std::move(done));
  });
}

std::string node::write(std::string key, std::string request, milliseconds timeout) {
  return detail::or_throw(
      [&](auto& error) { return write(std::move(key), std::move(request), error, timeout); });
}

void node::clear(std::error_code& error) {
  detail::wait_for_callback(error, [&](callback done) { start_clear(std::move(done)); });
}

void node::clear() {
  std::error_code error;
  clear(error);
  if (error) throw std::system_error(error);
}

std::optional<std::string> node::try_read(std::string_view key, std::string_view request) {
  return engine_->try_read(key, request);
}

bool node::wait_balanced(milliseconds timeout) {
  return engine_->wait_until(detail::engine::goal::balanced, timeout);
}

bool node::leave(milliseconds timeout) {
  const bool handed_over = engine_->wait_until(detail::engine::goal::left, timeout);
  engine_->stop();
  return handed_over;
}

std::optional<std::string> node::owner(std::string_view key) const {
  return engine_->owner(key);
}

status node::stats() const {
  return engine_->stats();
}

}  // namespace lifering::shards

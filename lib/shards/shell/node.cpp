#include <lifering/extension.hpp>
#include <lifering/monitor.hpp>
#include <lifering/shards.hpp>

#include "shards/shell/node_shell.hpp"
#include "shards/shell/threads.hpp"

namespace lifering::shards {
namespace {

using detail::callback;

/// Clears the shards in turn, a few at a time so that `requests_max` isn't used up. The last chain
/// of requests to end destroys the object, which reports the result.
struct clearing {
  static constexpr std::size_t chains_max = 32;

  clearing(detail::node_shell& on, callback then) : engine(on), done(std::move(then)) {}
  ~clearing() { done(error, {}); }

  static void proceed(const std::shared_ptr<clearing>& self, std::error_code last) {
    std::unique_lock lock(self->mutex);
    if (last) self->error = last;
    if (self->error || self->next >> self->engine.settings().shard_bits != 0) return;
    const shard_id shard = self->next++;
    lock.unlock();
    self->engine.submit(
        {.kind = detail::operation::clear, .shard = shard, .waits_for_deadline = true}, {},
        [self](std::error_code result, auto) { proceed(self, result); });
  }

  detail::node_shell& engine;
  callback done;
  std::mutex mutex;
  shard_id next = 0;
  std::error_code error;
};

const char* explanation_of(std::error_code error) {
  if (error == errc::unreachable)
    return "the shard's holders, or a majority of the nodes, don't answer";
  if (error == errc::timed_out) return "no answer came in time; the request may still be executed";
  if (error == errc::busy) return "too many requests are waiting; try again later";
  if (error == std::errc::io_error) return "the store threw an exception";
  if (error == std::errc::value_too_large) return "the store's response is larger than 16 MiB";
  return "the node has stopped";
}

void collect_node_metrics(detail::node_shell& from, const store& entries,
                          std::vector<metric>& all) {
  const auto add = [&](const char* name, bool counter, std::uint64_t value, const char* help) {
    all.push_back(
        {name, help, {{"service", from.settings().name}}, counter, static_cast<double>(value)});
  };
  const status state = from.stats();
  add("shards_owned", false, state.shards_owned, "Shards that this node owns.");
  add("shards_moving", false, state.shards_moving, "Shards that have yet to move from or to it.");
  add("shards_moved_entries", true, state.entries_sent, "Entries that it has sent to new holders.");
  add("shards_lost", true, state.shards_lost,
      "Shards started empty since their holders were gone.");
  add("shards_forwarded", true, state.forwarded, "Requests sent to another node.");
  add("shards_failed", true, state.failed, "Requests that ended with an error.");
  if (const auto* memory = dynamic_cast<const memory_store*>(&entries)) {
    const memory_store::usage used = memory->used();
    add("shards_entries", false, used.entries, "Entries that it holds as owner or backup.");
    add("shards_bytes", false, used.bytes, "The size of these entries.");
    add("shards_evictions", true, used.evictions, "Live entries that were dropped to make room.");
  }
}

}  // namespace

void detail::check_request(std::string_view key, std::string_view request) {
  if (key.empty()) throw_if(problem{errc::empty_key, "the key is empty; give at least one byte"});
  if (key.size() <= key_size_max && request.size() <= value_size_max) return;
  throw_if(problem{errc::message_too_large,
                   "the key has " + std::to_string(key.size()) + " bytes and the request " +
                       std::to_string(request.size()) + "; give at most 65535 bytes and 16 MiB"});
}

result<std::string> detail::result_of(std::error_code error, std::string bytes) {
  if (!error) return {{}, std::move(bytes)};
  return {{error, bytes.empty() ? explanation_of(error) : std::move(bytes)}, {}};
}

node::node(cluster& members, store& entries, options settings)
    : executor_(get_executor(members)),
      engine_(std::make_unique<detail::node_shell>(members, entries, std::move(settings))),
      metrics_(extension(members).add_collector(
          [this, &entries](auto& all) { collect_node_metrics(*engine_, entries, all); })) {}

node::~node() {
  metrics_.remove();
  engine_->stop();  // The application's last handlers on our thread may still call us.
}

void node::start_read(std::string key, std::string request, milliseconds timeout, callback done) {
  if (auto response = try_read(key, request)) return done({}, std::move(*response));
  engine_->submit({.key = std::move(key), .body = std::move(request)}, timeout, std::move(done));
}

void node::start_write(std::string key, std::string request, milliseconds timeout, callback done) {
  engine_->submit({.kind = detail::operation::write,
                   .key = std::move(key),
                   .body = std::move(request),
                   .waits_for_deadline = true},
                  timeout, std::move(done));
}

void node::start_clear(callback done) {
  const auto job = std::make_shared<clearing>(*engine_, std::move(done));
  for (std::size_t i = 0; i < std::min(clearing::chains_max, engine_->settings().requests_max); ++i)
    clearing::proceed(job, {});
}

result<std::string> node::read(std::string key, std::string request, milliseconds timeout) {
  detail::check_request(key, request);
  return detail::wait_for_callback([&](callback done) {
    start_read(std::move(key), std::move(request), timeout, std::move(done));
  });
}

result<std::string> node::write(std::string key, std::string request, milliseconds timeout) {
  detail::check_request(key, request);
  return detail::wait_for_callback([&](callback done) {
    start_write(std::move(key), std::move(request), timeout, std::move(done));
  });
}

result<> node::clear() {
  return detail::wait_for_callback([&](callback done) { start_clear(std::move(done)); });
}

std::optional<std::string> node::try_read(std::string_view key, std::string_view request) {
  return engine_->try_read(key, request);
}

result<> node::wait_balanced(milliseconds timeout) {
  return engine_->wait_until(detail::node_shell::goal::balanced, timeout);
}

result<> node::leave(milliseconds timeout) {
  auto handed_over = engine_->wait_until(detail::node_shell::goal::left, timeout);
  engine_->stop();
  return handed_over;
}

std::optional<std::string> node::owner(std::string_view key) const {
  return engine_->owner(key);
}

asio::io_context& node::context() const noexcept {
  return engine_->io();
}

status node::stats() const {
  return engine_->stats();
}

}  // namespace lifering::shards

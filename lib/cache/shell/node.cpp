#include <algorithm>
#include <lifering/asio.hpp>
#include <lifering/shards.hpp>

#include "base/mutex.hpp"
#include "base/wait.hpp"
#include "cache/shell/node_shell.hpp"

namespace lifering::shards {
namespace detail {
namespace {

/// Clears the shards in turn, a few at a time so that `requests_max` isn't used up. The last chain
/// of requests to end destroys the object, which reports the result.
class clearing {
 public:
  static constexpr std::size_t chains_max = 32;

  clearing(node_shell& shell, std::shared_ptr<async_detail::completion<result<>>> done)
      : shell_(shell), done_(std::move(done)) {}
  ~clearing() { done_->complete(outcome_); }

  static void proceed(const std::shared_ptr<clearing>& self, const result<>& last) {
    base::unique_lock lock(self->mutex_);
    if (!last) self->outcome_ = last;
    if (!self->outcome_ || self->next_ >> self->shell_.settings().shard_bits != 0) return;
    const shard_id shard = self->next_++;
    lock.unlock();
    self->shell_.submit({.kind = operation::clear, .shard = shard, .waits_for_deadline = true}, {},
                        reply_to([self](const result<>& ended) { proceed(self, ended); }));
  }

 private:
  node_shell& shell_;
  const std::shared_ptr<async_detail::completion<result<>>> done_;
  base::mutex mutex_;
  shard_id next_ LIFERING_GUARDED_BY(mutex_) = 0;
  result<> outcome_ LIFERING_GUARDED_BY(mutex_);
};

}  // namespace

async_detail::request<result<std::string>> read_request(
    node& through, std::string key, std::string request,
    std::optional<std::chrono::milliseconds> timeout) {
  check_request(key, request);
  return [&shell = node_access::shell_of(through), key = std::move(key), body = std::move(request),
          timeout](reply done) mutable {
    if (auto found = shell.try_read(key, body)) return done->complete({{}, *std::move(found)});
    shell.submit({.key = std::move(key), .body = std::move(body)}, timeout, std::move(done));
  };
}

async_detail::request<node::results> read_many_request(
    node& through, read_list reads, std::optional<std::chrono::milliseconds> timeout) {
  for (const auto& [key, request] : reads)
    check_request(key, request);
  return [&shell = node_access::shell_of(through), reads = std::move(reads),
          timeout](multi_reply done) mutable {
    shell.submit_many(std::move(reads), timeout, std::move(done));
  };
}

async_detail::request<result<std::string>> write_request(
    node& through, std::string key, std::string request,
    std::optional<std::chrono::milliseconds> timeout) {
  check_request(key, request);
  return [&shell = node_access::shell_of(through), key = std::move(key), body = std::move(request),
          timeout](reply done) mutable {
    shell.submit({.kind = operation::write,
                  .key = std::move(key),
                  .body = std::move(body),
                  .waits_for_deadline = true},
                 timeout, std::move(done));
  };
}

async_detail::request<result<>> clear_request(node& through) {
  return [&shell = node_access::shell_of(through)](auto done) {
    const auto job = std::make_shared<clearing>(shell, std::move(done));
    for (std::size_t i = 0; i < std::min(clearing::chains_max, shell.settings().requests_max); ++i)
      clearing::proceed(job, {});
  };
}

const cluster& cluster_of(const node& any) noexcept {
  return node_access::shell_of(any).member();
}

}  // namespace detail

node::node(cluster& members, store& entries, options settings)
    : node(std::make_unique<detail::node_shell>(members, entries, std::move(settings),
                                                detail::entry_source::clients)) {}

node::node(std::unique_ptr<detail::node_shell> shell) : shell_(std::move(shell)) {}

node::~node() {
  shell_->stop();  // The application's last handlers on our thread may still call us.
}

result<std::string> node::read(std::string key, std::string request,
                               std::optional<milliseconds> timeout) {
  return base::wait_for_result(
             detail::read_request(*this, std::move(key), std::move(request), timeout))
      .value();
}

node::results node::read_many(std::vector<std::pair<std::string, std::string>> reads,
                              std::optional<milliseconds> timeout) {
  return base::wait_for_result(detail::read_many_request(*this, std::move(reads), timeout)).value();
}

result<std::string> node::write(std::string key, std::string request,
                                std::optional<milliseconds> timeout) {
  return base::wait_for_result(
             detail::write_request(*this, std::move(key), std::move(request), timeout))
      .value();
}

result<> node::clear() {
  return base::wait_for_result(detail::clear_request(*this)).value();
}

std::optional<std::string> node::try_read(std::string_view key, std::string_view request) {
  return shell_->try_read(key, request);
}

result<> node::wait_balanced(milliseconds timeout) {
  return shell_->wait_balanced(timeout);
}

result<> node::leave(milliseconds timeout) {
  return shell_->leave(timeout);
}

std::optional<std::string> node::owner(std::string_view key) const {
  return shell_->owner(key);
}

status node::stats() const {
  return shell_->stats();
}

asio::io_context& get_context(const node& of) noexcept {
  return detail::node_access::shell_of(of).io();
}

}  // namespace lifering::shards

// Drives an erasure_queue, and handles the erasures of peers.
//
// Neither side uses the threads of the listeners or the callbacks. The application may block those,
// even with a call of erase_on_owner().
#include <algorithm>
#include <lifering/cluster/monitor.hpp>
#include <lifering/detail/eraser.hpp>
#include <lifering/state_map.hpp>

#include "base/text.hpp"
#include "base/threads/calls.hpp"
#include "base/threads/mutex.hpp"
#include "base/threads/wait.hpp"
#include "internal/host.hpp"
#include "state_map/erasure.pb.h"
#include "state_map/erasure_queue.hpp"

namespace lifering::state_detail {
namespace {

using std::chrono::steady_clock;

/// All maps of a member together use at most half of its 128 queries. The rest remain for
/// `lifering status`, the balancer and the application.
constexpr std::size_t max_queries_of_all_maps = 64;

/// The timeout of one query, in probe timeouts. It is long enough for the query to try TCP too.
constexpr int probe_timeouts_per_query = 4;

failure map_destroyed() {
  return failure(errc::stopped, "the state map was destroyed");
}

class eraser_driver final : public eraser,
                            public component,
                            public std::enable_shared_from_this<eraser_driver> {
 public:
  eraser_driver(cluster& member, const state_map_options& options, invalidator invalidate)
      : cluster_(member),
        name_(options.name),
        service_(options.service),
        query_timeout_(probe_timeouts_per_query *
                       monitor(member).settings().protocol.probe_timeout),
        invalidate_(std::move(invalidate)),
        host_(member, *this, name_) {
    host_.require_unique("this member already has a state map named " + base::quoted(name_));
    host_.on_query(topic_, std::bind_front(&eraser_driver::respond, this));
    host_.start("lifering-erase", [this] { return advance(); });
  }

  void close() override {
    if (host_.is_forked_child()) return base::leak_on_purpose(shared_from_this());
    host_.stop();
    base::unique_lock lock(mutex_);
    queue_.fail_all(map_destroyed());
    lock.unlock();
    callbacks_of(cluster_)->flush();
  }

  result<> erase(std::string_view key, milliseconds timeout) override {
    return base::wait_for_result<result<>>([&](auto call) { begin(key, timeout, call); });
  }

  pending_call erase(std::string_view key, milliseconds timeout,
                     callback<result<>>& done) override {
    return base::complete_async(callbacks_of(cluster_), done,
                                [&](auto call) { begin(key, timeout, call); });
  }

 private:
  std::string owner_of(std::string_view key) const {
    const ring_view ring = cluster_.ring(service_);
    const ring_node* const owner = ring.owner(key);
    return owner != nullptr ? owner->name : std::string();
  }

  /// Returns whether this member owns the key.
  bool erase_here(std::string_view key) const {
    invalidate_(key);
    return cluster_.ring(service_).owns(cluster_.name(), key);
  }

  void begin(std::string_view key, milliseconds timeout, const erasure_queue::completion& call) {
    const result<std::size_t> max_query = host_.max_query_size();
    if (!max_query) return call->complete(max_query);
    if (key.empty()) return call->complete(failure(errc::empty_key));
    // This applies to local keys too, so that a test with one member reveals an oversized key.
    const std::size_t max_key =
        *max_query - std::min(*max_query, topic_.size() + erasure_queue::key_overhead);
    if (key.size() > max_key) {
      return call->complete(failure(errc::message_too_large,
                                    "the key has " + std::to_string(key.size()) +
                                        " bytes: expected at most " + std::to_string(max_key)));
    }
    if (erase_here(key)) return call->complete({});

    const base::unique_lock lock(mutex_);
    if (host_.mailbox()->is_closed()) return call->complete(map_destroyed());
    max_batch_bytes_ = *max_query - topic_.size();
    queue_.add(std::string(key), steady_clock::now() + bounded(timeout), call);
    host_.wake();
  }

  base::time_point advance() {
    const base::unique_lock lock(mutex_);
    const std::size_t share = max_queries_of_all_maps / std::max(host_.count_alike(), 1UZ);
    // Taking the batch first lets a call with a timeout of 0 be sent.
    const auto batch = queue_.next_batch(max_batch_bytes_, std::max(share, 1UZ));
    const auto deadline = queue_.next_deadline();
    queue_.advance(steady_clock::now());
    if (batch) send(*batch);
    return batch ? base::time_point() : base::time_point(deadline.time_since_epoch());
  }

  void send(const erasure_queue::batch& batch) {
    pb::EraseRequest request;
    for (const std::string& key : batch.keys)
      request.add_keys(key);
    host_.query({topic_, request.SerializeAsString(), {batch.owner}}, query_timeout_,
                [this, owner = batch.owner](const auto& ended) {
                  const base::unique_lock lock(mutex_);
                  queue_.on_reply(decode(owner, ended), steady_clock::now());
                });
  }

  erasure_queue::reply decode(const std::string& owner, const result<query_result>& ended) const {
    if (!ended) return {owner, ended};
    if (!ended->unresponsive.empty()) return {owner, failure(errc::timed_out)};
    pb::EraseResponse response;
    if (ended->responses.empty() || !response.ParseFromString(ended->responses.begin()->second)) {
      return {owner,
              failure(errc::not_listening, "the key's owner " + base::quoted(owner) +
                                               " has no state map named " + base::quoted(name_))};
    }
    return {owner, {}, {response.not_owned().begin(), response.not_owned().end()}};
  }

  /// Runs none of the application's code, so it can't hold up the operator's queries, whose threads
  /// and limit it shares.
  void respond(const incoming_query& query) const {
    pb::EraseRequest request;
    if (!request.ParseFromString(query.payload)) return;
    pb::EraseResponse response;
    for (int position = 0; position < request.keys_size(); ++position) {
      if (!erase_here(request.keys(position)))
        response.add_not_owned(static_cast<std::uint32_t>(position));
    }
    (void)query.respond(response.SerializeAsString());
  }

  const cluster& cluster_;
  const std::string name_;
  const std::string topic_ = "lifering.erase." + name_;
  const std::string service_;
  const milliseconds query_timeout_;
  const invalidator invalidate_;

  base::mutex mutex_;
  erasure_queue queue_ LIFERING_GUARDED_BY(mutex_){std::bind_front(&eraser_driver::owner_of, this)};
  std::size_t max_batch_bytes_ LIFERING_GUARDED_BY(mutex_) = 0;
  host host_;
};

}  // namespace

std::shared_ptr<eraser> start_eraser(cluster& member, const state_map_options& options,
                                     invalidator invalidate) {
  return std::make_shared<eraser_driver>(member, options, std::move(invalidate));
}

}  // namespace lifering::state_detail

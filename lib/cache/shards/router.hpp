// Sends this node's requests to a replica of their shard. A receiver never forwards a request: if
// it has lost the shard, it answers with the newer assignment. So there are no loops or deadlocks.
#pragma once

#include <map>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "cache/shards/multi_reads.hpp"
#include "cache/shards/server.hpp"
#include "cache/store/key_hash.hpp"

namespace lifering::cache_detail {

class router {
 public:
  /// The limit for how often a request is sent. If its shard has moved on each time, it fails.
  static constexpr unsigned hops_max = 3;

  router(machine_context& context, cache_group& group, const replicator& shards, server& local)
      : context_(context), group_(group), replicator_(shards), server_(local) {}

  /// `request.id` must be unique and below 2^62, where the internal ids begin. The outcome goes to
  /// effects::complete().
  void submit(shard_request request);
  /// Like submit(), for a request from another node's `forwarder`. The outcome goes to
  /// effects::send_back().
  void submit_forwarded(node_id sender, shard_request request);
  void submit_many(call_id id, read_list reads) {
    multi_reads_.add(id, std::move(reads), replicator_.owners());
  }
  void on_response(node_id from, response answer);
  void advance();
  /// Fails every request. No input may follow.
  void abort();
  bool busy() const { return !calls_.empty() || multi_reads_.has_requests(); }

  /// The keys that we changed on the losing side of a split brain. They must be erased in the
  /// winning group, whose values for them are stale. The router repeats each erasure until it
  /// succeeds.
  key_set& erasures() { return erasures_; }
  /// Whether some of erasures() are still waiting or in progress.
  bool erasing() const { return !erasures_.empty() || running_erasures_ != 0; }

 private:
  /// A request that this node has submitted and that has not ended yet.
  struct call {
    shard_request request;
    instant deadline;
    node_id sent_to = 0;
    unsigned hops = 0;  ///< How often the request has been sent.

    // Equal reads are coalesced: they share the request of the first one, the *leader*. But a read
    // that begins after that request was sent must not use its response, which may be older than
    // the read. Such late reads wait, and then share the next request.
    bool is_leader = false;
    std::vector<call_id> followers{};  ///< The equal reads that will get this read's response.
    /// The equal reads that began after this one was sent, and so need a new request.
    std::vector<call_id> late_followers{};
  };

  /// The router's own ids begin here. It uses them for erasures and for the requests of forwarders.
  static constexpr call_id first_own_id = call_id{1} << 63;
  /// The limit for the requests from erasures() that are in progress at the same time.
  static constexpr std::size_t running_erasures_max = 256;

  void add(shard_request request);
  void start_erasures();
  void complete(const shard_request& request, response answer);
  void start(call& next);
  node_id destination(const shard_request& request) const;
  void dispatch(call& next);
  /// Fails or resends the request if it has timed out or its receiver is lost.
  void check_call(call& pending);
  void give_up(call& pending);
  void finish(call& done, response answer);
  /// The outcome of a request that we give up: `unavailable` if it certainly was not executed, and
  /// otherwise `unknown`. It also withdraws the request from our own server's queue.
  outcome outcome_if_dropped(const call& pending) const;

  machine_context& context_;
  cache_group& group_;
  const replicator& replicator_;
  server& server_;
  std::map<call_id, call> calls_;
  std::size_t bytes_ = 0;  ///< The total size of the requests in `calls_`.
  /// For each key, the read in progress whose request other reads of that key can share.
  std::unordered_map<std::string_view, call*, key_hash> leaders_;
  std::vector<call_id> unsent_;
  instant checked_at_{};  ///< When the requests were last checked for timeouts.
  multi_reads multi_reads_{context_};
  key_set erasures_;  ///< The keys that are still to be erased after a lost split brain.
  std::size_t running_erasures_ = 0;
  /// The requests that we execute for nodes that have left: maps our id for each request to its
  /// sender and the sender's id for it.
  std::map<call_id, std::pair<node_id, call_id>> forwarded_;
  call_id next_own_id_ = first_own_id;
};

}  // namespace lifering::cache_detail

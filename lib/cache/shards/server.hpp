// Executes requests for the shards that this node holds, and redirects the others.
#pragma once

#include <deque>
#include <map>
#include <optional>
#include <string_view>
#include <utility>
#include <vector>

#include "cache/shards/change_log.hpp"
#include "cache/shards/replicator.hpp"

namespace lifering::cache_detail {

class server {
 public:
  server(context& shared, group& members, replicator& shards)
      : shared_(shared), group_(members), shards_(shards) {}

  /// Queues a request of a peer or of this node.
  void on_request(session_id from, request asked);
  /// Removes a request of this node from the queue. False if it has been executed or answered.
  bool withdraw(call_id id);
  /// Allows the following calls of advance() to execute another batch of requests.
  void begin_turn() { executed_ = 0; }
  void advance();
  /// Whether requests may be waiting only for the next turn.
  bool turn_is_full() const { return executed_ >= executions_per_turn; }

  /// Executes a read if we own the shard and nothing has to be waited for.
  std::optional<response> try_read(shard_id shard, std::string_view key, std::string_view body);

  /// The responses to this node's own requests since the last call.
  std::vector<response> take_own_responses() { return std::exchange(own_responses_, {}); }
  const change_log& changes() const { return changes_; }
  bool busy() const { return !queue_.empty() || !held_.empty(); }

 private:
  /// A small request can cost as much as a copy of the largest entry, and pings wait meanwhile.
  static constexpr std::size_t executions_per_turn = 256;

  struct queued_request {
    session_id from;
    instant deadline;
    request asked;
  };
  /// A response that shows a write which not all backups have yet.
  struct held_response {
    session_id to;
    instant deadline;
    bool waits_for_deadline;
    pending_acks acks;
    response answer;
    std::size_t replicated_bytes = 0;
  };

  bool serve(const queued_request& next);
  entry_batch answer_riders(const entry_batch& riders);
  void release_or_hold(held_response held);
  response execute(operation kind, shard_id shard, std::string_view key, std::string_view body);
  void respond(session_id to, response answer);

  context& shared_;
  group& group_;
  replicator& shards_;
  std::deque<queued_request> queue_;
  std::size_t queued_bytes_ = 0;
  std::vector<held_response> held_;
  std::map<session_id, std::size_t> replicated_bytes_;  ///< Of `held_`, by the requesting node.
  std::size_t executed_ = 0;
  std::vector<response> own_responses_;
  change_log changes_{shared_.shard_count()};
};

}  // namespace lifering::cache_detail

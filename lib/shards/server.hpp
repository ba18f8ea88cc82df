// Executes requests for the shards that this node holds, and redirects the others.
#pragma once

#include <deque>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "shards/replicator.hpp"

namespace lifering::shards::detail {

class server {
 public:
  server(context& shared, group& members, replicator& shards)
      : shared_(shared), group_(members), shards_(shards) {}

  /// Queues a request of a peer or of this node.
  void on_request(session_id from, request asked);
  /// Removes a request of this node from the queue. False if it has been executed or answered.
  bool withdraw(call_id id);
  void advance();

  /// Executes a read if we own the shard and nothing has to be waited for.
  std::optional<response> try_read(shard_id shard, std::string_view key, std::string_view body);

  /// The responses to this node's own requests since the last call.
  std::vector<response> take_own_responses() { return std::exchange(own_responses_, {}); }
  /// The keys that this node has written since its group seceded.
  key_log& writes_since_secession() { return written_; }
  bool busy() const { return !queue_.empty() || !held_.empty(); }

 private:
  struct queued_request {
    session_id from;
    instant deadline;
    request asked;
  };
  /// A response that shows a write which not all backups have yet.
  struct held_response {
    session_id to;
    instant deadline;
    bool patient;
    barrier marks;
    response answer;
  };

  bool serve(const queued_request& next);
  bool release(held_response& held);
  response execute(operation kind, shard_id shard, std::string_view key, std::string_view body);
  void log_write(const request& asked);
  void respond(session_id to, response answer);

  context& shared_;
  group& group_;
  replicator& shards_;
  std::deque<queued_request> queue_;
  std::size_t queued_bytes_ = 0;
  std::vector<held_response> held_;
  std::vector<response> own_responses_;
  key_log written_;
  std::size_t written_bytes_ = 0;
};

}  // namespace lifering::shards::detail

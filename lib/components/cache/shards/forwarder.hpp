// Forwards the reads and writes of a cache node that has left its group, since its process may
// still be finishing requests. It uses no socket, clock or thread.
//
// The forwarder sends each request to a member of the group, which executes it like one of its own.
// It uses the connections that the node had dialed, which are already authenticated, and opens no
// others.
//
// Invariant: a write is executed at most once, since it goes to a second member only if the first
// has rejected it. A read or an erasure can safely be retried, so it also goes to the next member
// if the first is slow or has gone.
#pragma once

#include <map>

#include "cache/wire/message.hpp"

namespace lifering::cache_detail {

/// Passes the requests of a node that has left its group to the remaining members.
class forwarder {
 public:
  /// `members` are the nodes to which we have a connection.
  forwarder(const cache_node_options& settings, effects& output, node_list members)
      : settings_(settings), output_(output), members_(std::move(members)) {}

  void set_time(instant now) { now_ = now; }
  /// `request.id` must be unique. The outcome goes to effects::complete().
  void submit(shard_request request);
  void on_response(node_id from, response resp);
  void disconnected(node_id member);
  /// Fails the requests that have timed out, and sends slow ones to the next member.
  void advance();
  instant next_deadline() const;
  /// Fails every request.
  void abort();

 private:
  /// A forwarded request that has not ended yet.
  struct call {
    shard_request request;
    instant deadline;
    /// When the request is sent to the next member, if it still has no response.
    instant try_next_at{};
    node_list tried{};    ///< The members to which the request has been sent.
    node_list awaited{};  ///< The members in `tried` that have not responded yet.
    /// A member may have executed the request, although none has reported success.
    bool may_have_run = false;
  };

  /// Sends the request to a member that we haven't tried yet.
  void try_next_member(call& pending);
  void finish(call_id id, outcome result, std::string body = {});
  /// Ends the request with an error, which tells whether it may have been executed.
  void fail(const call& done);

  const cache_node_options& settings_;
  effects& output_;
  node_list members_;              ///< The members that have responded recently come first.
  std::map<call_id, call> calls_;  ///< The forwarded requests that have not ended yet.
  /// False once a read has timed out. Later reads then fail immediately, so that get() calls its
  /// loader instead of waiting for members that don't respond.
  bool accepts_reads_ = true;
  instant now_{};
};

}  // namespace lifering::cache_detail

// Carries the reads and changes of a node that has left, since its process still finishes requests.
// It knows no socket, clock or thread.
//
// It asks a member to make each as a request of its own. For that it keeps the connections
// that it had dialed, on which the members have already confirmed who it is. It opens no others.
//
// Invariant: a write is executed at most once. It goes to a second member only if the first has
// refused it. A read or an erasure does no harm twice, so it also goes on when a member is slow or
// has gone.
#pragma once

#include <map>

#include "cache/wire/message.hpp"

namespace lifering::cache_detail {

class forwarder {
 public:
  /// `members` are those to which we have a connection.
  forwarder(const cache_node_options& settings, effects& out, session_list members)
      : settings_(settings), out_(out), members_(std::move(members)) {}

  void set_time(instant now) { now_ = now; }
  /// `asked.id` must be unique. The outcome goes to effects::complete().
  void submit(request asked);
  void on_response(session_id from, response answer);
  void disconnected(session_id member);
  void advance();
  instant next_deadline() const;
  /// Fails every request.
  void abort();

 private:
  struct call {
    request asked;
    instant deadline;
    instant ask_next_at{};
    session_list tried{};
    session_list awaited{};  ///< Those of `tried` that have not answered.
    bool may_have_run = false;
  };

  void ask_next(call& pending);
  void finish(call_id id, outcome result, std::string body = {});
  void fail(const call& done);

  const cache_node_options& settings_;
  effects& out_;
  session_list members_;  ///< Those that have answered lately come first.
  std::map<call_id, call> calls_;
  /// Until one has had no answer in time. A get can load instead, so only the first may wait.
  bool takes_reads_ = true;
  instant now_{};
};

}  // namespace lifering::cache_detail

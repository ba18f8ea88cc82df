// The interface for observers of a simulated cluster: view tracker, checkers, report.
#pragma once

#include <string_view>

#include "cluster/lifecycle/outcome.hpp"
#include "sim/language/member_set.hpp"
#include "swim/values/effect.hpp"
#include "swim/values/message.hpp"

namespace lifering::sim {

class observer {
 public:
  virtual ~observer() = default;

  virtual void on_started(member_id) {}
  /// Its process is about to terminate: crashed, powered off or left. Its state machine
  /// still exists.
  virtual void on_stopping(member_id) {}
  /// The process has terminated.
  virtual void on_stopped(member_id) {}

  /// The member's application has requested a phase: serving or draining.
  virtual void on_phase_requested(member_id, member_phase) {}
  /// An operator uncordons the member. on_phase_requested() follows.
  virtual void on_uncordoned(member_id) {}
  virtual void on_health_reported(member_id, bool /*good*/) {}

  /// Called after each call of a member's state machine: first its events in order, then the step
  /// as a whole. `received` is the input's packet, or null if the input was not a packet.
  virtual void on_event(member_id, const swim::member_changed&) {}
  virtual void on_step(member_id, const swim::packet* /*received*/) {}

  /// The member's published() has changed.
  virtual void on_published(member_id) {}
  /// Its published().tokens have changed.
  virtual void on_tokens_changed(member_id) {}
  /// It no longer waits for another process to give up its name.
  virtual void on_name_available(member_id) {}
  /// Its leave has completed, and its process is about to exit.
  virtual void on_left(member_id, const cluster_detail::outcome&) {}

  virtual void on_completed(member_id, const swim::completed&) {}
  virtual void on_user_message(member_id, const swim::user_received&) {}
  virtual void on_query(member_id, const swim::query_received&) {}
  virtual void on_query_ended(member_id, const swim::query_ended&) {}
  virtual void on_inspection_ended(member_id, const swim::inspection_ended&) {}

  /// A datagram leaves, or (with `stream`) a frame.
  virtual void on_sent(member_id, const swim::packet&, std::size_t /*bytes*/, bool /*stream*/) {}
};

}  // namespace lifering::sim

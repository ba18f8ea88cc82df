// The connections that peers have dialed. It takes their tokens if we own the segments, keeps their
// backups, and says which of their own backups are still needed.
//
// Only a present member has a session. So a holder that has been declared failed here can no longer
// get a change confirmed.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <string>

#include "handoff/handoff.pb.h"
#include "handoff/peers/batch_buffer.hpp"
#include "handoff/peers/mirror.hpp"
#include "handoff/state/holdings.hpp"

namespace lifering::handoff_detail {

class intake {
 public:
  intake(context& shared, const roster& peers, holdings& held, const mirror& backups)
      : context_(shared), roster_(peers), held_(held), mirror_(backups) {}

  /// Ends the sessions of processes that have gone.
  void observe();
  void on_accepted(std::uint64_t id) { sessions_[id].heard_at = context_.now; }

  // These ignore the ids of others.
  void on_frame(std::uint64_t id, std::string_view bytes);
  /// A part of a frame has arrived.
  void on_progress(std::uint64_t id);
  void on_closed(std::uint64_t id);

  /// Sends the replies.
  void advance();

  /// Whether a backup for a segment that we own has arrived since the last call.
  bool take_new_evidence() { return std::exchange(has_new_evidence_, false); }

 private:
  struct session {
    process_id process = 0;  ///< 0 until the first batch.
    peer_clock clock{};
    instant heard_at{};
    instant replied_at{};
    bool owes_reply = false;
    bool has_sent_token = false;
    pb::Reply reply{};
    copy arriving{};
    std::size_t arriving_bytes = 0;
  };

  bool handle(std::uint64_t id, session& from, pb::Batch::Item& item);
  void on_copy(std::uint64_t id, session& from, const pb::Copy& last);
  void on_backup(std::uint64_t id, session& from, const pb::Copy& last, copy&& content);
  void on_change(std::uint64_t id, change&& made);
  void on_question(session& from, const pb::Question& question);
  void close(std::uint64_t id);

  context& context_;
  const roster& roster_;
  holdings& held_;
  const mirror& mirror_;
  std::map<std::uint64_t, session> sessions_;
  batch_buffer arriving_;
  bool has_new_evidence_ = false;
};

}  // namespace lifering::handoff_detail

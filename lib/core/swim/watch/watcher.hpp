// A *watch* is an idle TCP connection to our successor, which its kernel closes in order when it
// exits. It begins as a ping, and its holder keeps it open after the ack.
//
// Nothing else may look like that close. A running holder sends a last frame first. A firewall at
// most resets a connection, which is no evidence. A proxy would turn that reset into a close, so we
// keep a watch only if both ends see the same addresses and ports.
//
// Evidence: the scenarios crash-seen-by-watcher and leave-is-no-exit and firewall-resets and
// proxy-restarts and watcher-misses-a-leave.
#pragma once

#include <cstdint>
#include <optional>

#include "swim/membership/stream_handler.hpp"
#include "swim/state/shared_state.hpp"
#include "swim/watch/exit_checker.hpp"

namespace lifering::swim {

/// Watches our successor, and holds the watch of our predecessor.
class watcher {
 public:
  watcher(shared_state& shared, stream_handler& streams, exit_checker& exits) noexcept
      : shared_(shared), streams_(streams), exits_(exits) {}

  /// Takes over an accepted stream, and returns true, if this frame asks for a watch that we hold.
  bool hold(stream_id stream, const packet& content, const classified_sender& peer);

  bool has(stream_id stream) const noexcept { return stream == own_ || stream == held_; }
  /// Any frame ends a watch.
  void on_frame(stream_id stream);
  void on_ended(const stream_ended& input);

  /// Runs after every input.
  void update();
  void advance();
  base::time_point next_deadline() const noexcept { return next_look_; }

 private:
  bool is_enabled() const noexcept {
    return shared_.settings.has_watches && shared_.running() && !shared_.awaits_name();
  }
  /// Whether this member is the process that `target_` describes, at the same address.
  bool is_target(member_index id) const noexcept;
  void on_opened(const stream_outcome& outcome);
  /// Evidence: the scenario crash-after-reset.
  void retry_later();
  void close_own();
  /// Closes the watch that we hold, after a last frame.
  void release();

  shared_state& shared_;
  stream_handler& streams_;
  exit_checker& exits_;
  std::optional<stream_id> own_;
  std::optional<stream_id> held_;
  record_ptr target_;  ///< The member that we watch, or have last tried to.
  bool is_opening_ = false;
  base::time_point next_look_ = base::never;  ///< When we next look for our successor.
  std::uint64_t seen_digest_ = 0;             ///< Of the view in which we last looked.
  base::time_point next_try_{};
  base::duration pause_{};  ///< Before `next_try_`. It doubles while the target holds no watch.
};

}  // namespace lifering::swim

// One tenure: a period of holding a key, from the start of `acquire` to the end of the last
// handler. It goes through these stages. A star marks the stages in which a handler runs.
//
//     acquiring* --> starting* --> active --> quiescing --> stopping* --> releasing* --> (ended)
//                        ^                                      | may stay      | fails
//                        +------------- paused <----------------+---------------+
//
// A key also goes to `stopping` if `start` fails, if the lease expires, and if the key is lost. A
// paused key goes directly to `releasing` when it has to be released, and ends if it is lost.
#pragma once

#include <cstdint>
#include <optional>
#include <stop_token>
#include <utility>
#include <vector>

#include "base/time.hpp"
#include "ownership/tenure_data.hpp"

namespace lifering::ownership_detail {

enum class handler_kind : std::uint8_t { acquire, release, start, stop };

/// A `quiescing` key takes no new requests, and waits for the running ones. A `paused` key has its
/// state in memory, but the application's background job for it is stopped.
enum class key_stage { acquiring, starting, active, quiescing, stopping, releasing, paused };

/// The pauses between the calls of a handler that keeps failing.
struct handler_backoff {
  /// Doubles the pause, within these bounds, and sets `until`.
  void note_failure(base::time_point now, base::duration least, base::duration most);

  unsigned failures = 0;
  base::duration pause{};    ///< The length of the latest pause.
  base::time_point until{};  ///< The handler is not called again before this time.
};

class key_tenure {
 public:
  using stop_list = std::vector<std::stop_source>;

  key_tenure(tenure_data_ptr data, base::time_point now) : data_(std::move(data)), used_at_(now) {}

  const tenure_data_ptr& data() const { return data_; }

  // The stages.

  key_stage stage() const { return stage_; }
  /// When the stage began.
  base::time_point since() const { return since_; }
  bool is_starting() const {
    return stage_ == key_stage::acquiring || stage_ == key_stage::starting;
  }
  /// The handler that runs in the current stage, if any.
  std::optional<handler_kind> handler() const;
  /// The stage that follows when that handler has ended.
  key_stage stage_after_handler(bool has_succeeded, bool is_release_due) const;
  void enter(key_stage next, base::time_point now);

  // Taking the key away from the application. If the application must stop its work on the key,
  // these functions add the tenure's stop source to `stops`.

  /// Signals the application to stop its work on the key. The key is served again only once the
  /// handlers `stop` and `start` have run.
  void request_stop(stop_list& stops);
  bool is_stop_requested() const { return status_ != status::normal; }
  /// Makes the tenure invalid, until it resumes from the stage `paused`.
  void invalidate(stop_list& stops);
  /// Makes the tenure invalid permanently, without a successful `release`.
  void mark_lost(stop_list& stops);
  bool is_lost() const { return status_ == status::lost; }
  /// Signals to the requests still running on the key that they may no longer use it. Returns
  /// whether that has interrupted any.
  bool invalidate_guards(stop_list& stops);

  // Releasing the key.

  /// The application requests that the key be released.
  void deactivate();
  bool is_deactivated() const { return is_deactivated_; }
  void note_use(base::time_point now) { used_at_ = now; }
  /// When the key was last seen in use. The idle timeout runs from then.
  base::time_point used_at() const { return used_at_; }

  /// Whether `release`, which has just failed after the time `took`, deserves a quick retry.
  bool may_be_transient(base::duration took, bool have_others_succeeded) const;
  void retry_release_soon(base::time_point now);
  void retry_release_later(base::duration took, base::time_point now);
  void forget_release_failures() { release_backoff_ = {}; }
  bool has_release_failed() const { return release_backoff_.failures > 0; }
  /// `release` is not called before this time.
  base::time_point release_retry_at() const { return release_backoff_.until; }

 private:
  enum class status : std::uint8_t { normal, stop_requested, lost };

  tenure_data_ptr data_;
  key_stage stage_ = key_stage::acquiring;
  status status_ = status::normal;
  bool is_deactivated_ = false;
  base::time_point since_{};
  base::time_point used_at_;
  handler_backoff release_backoff_;
};

}  // namespace lifering::ownership_detail

#include "ownership/key_tenure.hpp"

#include <algorithm>
#include <array>
#include <chrono>

namespace lifering::ownership_detail {
namespace {

using namespace std::chrono_literals;
using base::duration;
using base::time_point;

/// The range of the backoff after `release` has failed. The key serves requests in the meantime.
constexpr duration min_release_pause = 1s;
constexpr duration max_release_pause = 20s;
/// The range of the backoff after `release` has failed while its shard is blocked for a move. It is
/// short, because the key serves no requests in the meantime.
constexpr duration min_blocked_pause = 20ms;
constexpr duration max_blocked_pause = 500ms;

/// How often a failing `release` is tried before the move of its shard is postponed. We retry
/// because postponing is costly: the keys that were already released must be acquired again.
constexpr unsigned max_release_attempts = 3;
/// A failed `release` gets those quick retries only if it has failed within this time, or if other
/// calls have succeeded meanwhile. Otherwise the failure is unlikely to be transient.
constexpr duration max_quick_failure = 300ms;

}  // namespace

void handler_backoff::note_failure(time_point now, duration least, duration most) {
  ++failures;
  pause = std::min(std::max(2 * pause, least), most);
  until = now + pause;
}

std::optional<handler_kind> key_tenure::handler() const {
  using enum handler_kind;
  constexpr std::array<std::optional<handler_kind>, 7> by_stage{
      acquire, start, std::nullopt, std::nullopt, stop, release, std::nullopt};
  return by_stage.at(static_cast<std::size_t>(stage_));
}

key_stage key_tenure::stage_after_handler(bool has_succeeded, bool is_release_due) const {
  using enum key_stage;
  if (stage_ == acquiring && has_succeeded && data_->is_live) return starting;
  if (stage_ == starting) return has_succeeded ? active : stopping;
  if (stage_ == stopping && is_release_due && data_->is_live) return releasing;
  return paused;
}

void key_tenure::enter(key_stage next, time_point now) {
  // A paused key resumes only while we have a lease, so its tenure is valid again.
  if (stage_ == key_stage::paused) data_->is_live = true;
  if (next == key_stage::starting && status_ == status::stop_requested) {
    data_->renew_stop();
    status_ = status::normal;
  }
  if (next == key_stage::active) used_at_ = now;
  // The driver requests the stop itself before it calls the handler `stop`.
  if (next == key_stage::stopping && status_ == status::normal) status_ = status::stop_requested;
  stage_ = next;
  since_ = now;
}

void key_tenure::request_stop(stop_list& stops) {
  if (status_ != status::normal) return;
  status_ = status::stop_requested;
  stops.push_back(data_->stop());
}

void key_tenure::invalidate(stop_list& stops) {
  data_->is_live = false;
  request_stop(stops);
}

void key_tenure::mark_lost(stop_list& stops) {
  invalidate(stops);
  status_ = status::lost;
}

bool key_tenure::invalidate_guards(stop_list& stops) {
  if (!data_->are_guards_valid.exchange(false) || data_->guards == 0) return false;
  request_stop(stops);
  return true;
}

void key_tenure::deactivate() {
  if (!std::exchange(is_deactivated_, true)) forget_release_failures();
}

bool key_tenure::may_be_transient(duration took, bool have_others_succeeded) const {
  return release_backoff_.failures + 1 < max_release_attempts &&
         (took < max_quick_failure || have_others_succeeded);
}

void key_tenure::retry_release_soon(time_point now) {
  release_backoff_.note_failure(now, min_blocked_pause, max_blocked_pause);
}

void key_tenure::retry_release_later(duration took, time_point now) {
  release_backoff_.note_failure(now, std::max(took, min_release_pause), max_release_pause);
}

}  // namespace lifering::ownership_detail

#include "swim/watch/watcher.hpp"

#include <algorithm>
#include <chrono>
#include <utility>

namespace lifering::swim {

// The watch that we hold.

bool watcher::hold(stream_id stream, const packet& content, const classified_sender& peer) {
  const auto* const request = std::get_if<ping>(&content.body);
  if (request == nullptr || !request->is_watch || !is_enabled()) return false;
  if (shared_.find_epoch(request->target, request->target_epoch) != shared_.self_index())
    return false;
  const bool is_predecessor =
      peer.state == sender_state::member && peer.index == shared_.predecessor() &&
      streams_.peer_of(stream).bytes == shared_.address_of(peer.index).bytes;
  if (!is_predecessor) return false;
  release();
  held_ = stream;
  shared_.frame(stream).body = ack{.sequence = request->sequence, .path = streams_.path_of(stream)};
  streams_.hand_over(stream);
  return true;
}

void watcher::release() {
  const auto stream = std::exchange(held_, std::nullopt);
  if (!stream) return;
  packet& last = shared_.frame(*stream);
  last.body = rejection{rejection_reason::busy, "the watch has ended"};
  if (!shared_.running()) last.updates.push_back(shared_.own_update());
  shared_.emit(close_stream{*stream});
}

// Our own watch.

void watcher::update() {
  if (!is_enabled()) {
    release();
    close_own();
    seen_digest_ = 0;
    next_look_ = base::never;
  } else if (std::exchange(seen_digest_, shared_.table.digest()) != shared_.table.digest()) {
    // The successor must learn of the change too. Evidence: the scenario crash-after-join.
    next_look_ = std::min(next_look_, shared_.now() + shared_.spread_time());
  }
}

void watcher::advance() {
  if (next_look_ > shared_.now()) return;
  next_look_ = base::never;
  if (is_opening_) return;
  if (shared_.overload.is_mass_start(shared_.now())) {
    next_look_ = shared_.now() + shared_.paced(shared_.probe_interval());
    return;
  }
  const member_index id = shared_.successor();
  if (!is_target(id)) {
    close_own();
    target_ = id == no_member ? nullptr : shared_.table.at(id).record;
    next_try_ = {};
    pause_ = {};
  }
  if (own_ || !shared_.is_alive(id)) return;
  if (next_try_ > shared_.now()) {
    next_look_ = next_try_;
    return;
  }
  is_opening_ =
      streams_.watch(*target_, [this](const stream_outcome& outcome) { on_opened(outcome); });
  if (!is_opening_) retry_later();
}

bool watcher::is_target(member_index id) const noexcept {
  return target_ && shared_.is_present(id) && id == shared_.find_epoch(*target_) &&
         shared_.address_of(id) == target_->address;
}

void watcher::on_opened(const stream_outcome& outcome) {
  is_opening_ = false;
  own_ = outcome.watch;
  own_ ? void(pause_ = {}) : retry_later();
  // Our successor may have changed meanwhile.
  if (!is_target(shared_.successor())) next_look_ = shared_.now();
}

void watcher::retry_later() {
  pause_ = std::clamp<base::duration>(
      2 * pause_, std::min<base::duration>(shared_.spread_time(), std::chrono::seconds(1)),
      std::chrono::minutes(1));
  next_try_ = shared_.now() + pause_;
  next_look_ = std::min(next_look_, next_try_);
}

void watcher::close_own() {
  if (const auto stream = std::exchange(own_, std::nullopt)) shared_.emit(close_stream{*stream});
}

// Either one.

void watcher::on_frame(stream_id stream) {
  if (stream == held_) return release();
  close_own();
  retry_later();
}

void watcher::on_ended(const stream_ended& input) {
  if (input.stream == held_) return held_.reset();
  own_.reset();
  retry_later();
  const member_index id = shared_.find_epoch(*target_);
  if (!input.error && is_target(id)) exits_.on_watch_closed(id);
}

}  // namespace lifering::swim

#include "net/stream.hpp"

#include <asio/error.hpp>
#include <lifering/error.hpp>
#include <utility>

#include "base/check.hpp"
#include "net/stream_set.hpp"

namespace lifering::net {
namespace {

/// Maps the system's errors for an unreachable or silent peer to our own codes.
std::error_code translate(std::error_code error) {
  error = io::to_standard(error);
  if (error == std::errc::timed_out) return errc::timed_out;
  if (error == std::errc::host_unreachable || error == std::errc::network_unreachable ||
      error == std::errc::network_down) {
    return std::make_error_code(std::errc::host_unreachable);
  }
  // Linux reports EINVAL when a socket bound to loopback connects to another host.
  if (error == std::errc::invalid_argument || error == std::errc::connection_refused ||
      error == std::errc::address_family_not_supported) {
    return errc::unreachable;
  }
  return error;
}

}  // namespace

stream::stream(stream_set& owner, swim::stream_id id, std::unique_ptr<connection> by,
               const endpoint& peer)
    : owner_(owner), id_(id), peer_(peer), connection_(std::move(by)), deadline_(owner.executor_) {}

void stream::set_deadline(base::duration from_now) {
  deadline_.expires_after(from_now);
  owner_.pending_.wait(deadline_, [self = shared_from_this()] { self->fail(errc::timed_out); });
}

void stream::connect() {
  connection_->connect(shared_from_this());
}

void stream::connected(std::error_code error) {
  if (phase_ == phase::over) return;
  if (error) return fail(error);
  ++owner_.count_.streams_opened;
  const auto self = shared_from_this();
  if (!released_) {
    owner_.handler_.stream_opened(id_);
    owner_.handler_.batch_ended();
  }
  start();
}

void stream::start() {
  if (phase_ == phase::over) return;
  phase_ = phase::open;
  connection_->read_some(chunk_, shared_from_this());
  send_queued();
}

void stream::fail_later(std::error_code error) {
  owner_.pending_.post([self = shared_from_this(), error] { self->fail(error); });
}

void stream::read_completed(std::error_code error, std::size_t size) {
  if (phase_ == phase::over) return;
  owner_.count_.bytes_received += size;
  is_answered_ = is_answered_ || size > 0;
  if (!error && !released_) deliver_frames(size);
  if (phase_ == phase::over) return;
  if (!error) return connection_->read_some(chunk_, shared_from_this());
  if (error != asio::error::eof) return fail(error);
  peer_done_ = true;
  if (!released_) {
    // An end of stream in the middle of a frame is an error.
    return fail(reader_.buffered() == 0 ? std::error_code{}
                                        : std::error_code(asio::error::connection_reset));
  }
  if (finished_) end();
}

void stream::deliver_frames(std::size_t size) {
  reader_.feed({chunk_.data(), size});
  const auto is_heard = [this] { return phase_ != phase::over && !released_; };
  while (is_heard()) {
    const auto frame = reader_.next(owner_.handler_.frame_max(*this));
    if (frame.empty()) break;
    owner_.handler_.frame_received(*this, frame);
  }
  if (is_heard() && reader_.error() != wire::decode_error::none) {
    owner_.handler_.frame_refused(*this, reader_.error(), reader_.refused());
  }
  owner_.handler_.batch_ended();
}

bool stream::reserve(std::size_t bytes) {
  if (phase_ == phase::over || overflowed_) return false;
  overflowed_ = owner_.queued_ + bytes > stream_set::queued_max;
  if (overflowed_) {
    fail_later(asio::error::no_buffer_space);
    return false;
  }
  owner_.queued_ += bytes;
  return true;
}

void stream::send(std::span<const std::uint8_t> frame) {
  if (!reserve(frame.size())) return;
  queued_.insert(queued_.end(), frame.begin(), frame.end());
  send_queued();
}

void stream::hold(const swim::packet& packet) {
  const std::size_t size = swim::size_bound(packet);
  if (!reserve(size)) return;
  held_bytes_ += size;
  held_.push_back(packet);
}

void stream::send_held(const std::function<void(const swim::packet&)>& encode_and_send) {
  owner_.queued_ -= std::exchange(held_bytes_, 0);
  for (const auto& packet : std::exchange(held_, {}))
    encode_and_send(packet);
  if (closes_after_held_) close();
}

void stream::send_queued() {
  if (phase_ != phase::open || !in_flight_.empty()) return;
  if (queued_.empty()) return finish_sending();
  std::swap(queued_, in_flight_);
  connection_->write(in_flight_, shared_from_this());
}

void stream::write_completed(std::error_code error, std::size_t size) {
  if (phase_ == phase::over) return;
  owner_.count_.bytes_sent += size;
  owner_.queued_ -= in_flight_.size();
  in_flight_.clear();
  if (error) return fail(error);
  send_queued();
}

void stream::finish_sending() {
  if (!released_ || finished_) return;
  finished_ = true;
  // We close only our direction, and discard what arrives until the peer has closed too. Closing a
  // socket that has unread bytes would reset the connection, and the peer could lose our last
  // frames.
  connection_->end_sending();
  if (peer_done_) end();
}

void stream::fail(std::error_code error) {
  if (phase_ == phase::over) return;
  const auto self = shared_from_this();
  end();
  if (released_) return;
  // A peer that has too many streams closes a new one without reading, which we see as a reset. We
  // report that as a normal close, so that the protocol tries again instead of blaming the peer.
  const bool is_refusal = error == std::errc::connection_reset || error == std::errc::broken_pipe;
  if (is_refusal && !is_answered_ && !swim::is_accepted(id_)) error = {};
  if (error) ++owner_.count_.streams_failed;
  owner_.handler_.stream_ended(id_, translate(error));
  owner_.handler_.batch_ended();
}

void stream::close() {
  closes_after_held_ = !held_.empty();
  if (closes_after_held_) return;
  released_ = true;
  send_queued();
}

void stream::drop() {
  if (!released_) abort();
}

void stream::abort() {
  released_ = true;
  if (phase_ != phase::over) end();
}

void stream::end() {
  LIFERING_CHECK(phase_ != phase::over);
  phase_ = phase::over;
  deadline_.cancel();
  if (connection_) connection_->close();
  owner_.queued_ -= queued_.size() + in_flight_.size() + std::exchange(held_bytes_, 0);
  queued_.clear();
  if (swim::is_accepted(id_)) owner_.accepted_ended(peer_);
  owner_.streams_.erase(id_);
}

}  // namespace lifering::net

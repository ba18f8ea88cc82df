#include "net/stream.hpp"

#include <algorithm>
#include <asio/error.hpp>
#include <bit>
#include <lifering/error.hpp>
#include <utility>

#include "base/check.hpp"
#include "net/lent_stream.hpp"
#include "net/stream_set.hpp"

namespace lifering::net {
namespace {

/// Maps the system's errors for an unreachable or unresponsive peer to our own codes.
std::error_code to_protocol_error(std::error_code error) {
  // Our own codes compare equal to standard conditions too, but must not be mapped.
  if (error.category() == error_category()) return error;
  if (error == std::errc::timed_out) return errc::timed_out;
  // Linux reports EINVAL for a blackhole route, and when a socket that is bound to loopback
  // connects to another host.
  if (error == std::errc::host_unreachable || error == std::errc::network_unreachable ||
      error == std::errc::network_down || error == std::errc::invalid_argument ||
      error == std::errc::address_family_not_supported) {
    return std::make_error_code(std::errc::host_unreachable);
  }
  if (error == std::errc::connection_refused) return errc::unreachable;
  return error;
}

}  // namespace

stream::stream(stream_set& set, swim::stream_id id, std::unique_ptr<connection> underlying,
               const endpoint& peer)
    : set_(set),
      id_(id),
      peer_(peer),
      connection_(std::move(underlying)),
      deadline_(set.executor_) {}

void stream::set_deadline(base::duration from_now) {
  deadline_.expires_after(from_now);
  set_.pending_.wait(deadline_, [self = shared_from_this()] {
    if (!self->is_watch_) self->fail(errc::timed_out);
  });
}

void stream::connect() {
  connection_->connect(shared_from_this());
}

void stream::connected(std::error_code error) {
  if (phase_ == phase::ended) return;
  if (error) return fail(error);
  ++set_.count_.streams_opened;
  if (!is_released_) {
    set_.handler_.stream_opened(id_);
    set_.handler_.batch_ended();
  }
  start();
}

void stream::start() {
  if (phase_ == phase::ended) return;
  phase_ = phase::open;
  connection_->read_some(read_buffer_, shared_from_this());
  send_queued();
}

void stream::fail_later(std::error_code error) {
  set_.pending_.post([self = shared_from_this(), error] { self->fail(error); });
}

void stream::read_completed(std::error_code error, std::size_t size) {
  if (phase_ == phase::ended) return;
  set_.count_.bytes_received += size;
  has_received_data_ = has_received_data_ || size > 0;
  if (!error && !is_released_) receive({read_buffer_.data(), size});
  if (phase_ == phase::ended) return;
  if (!error) {
    resize_read_buffer(size);
    return connection_->read_some(read_buffer_, shared_from_this());
  }
  if (error != asio::error::eof) return fail(error);
  has_received_eof_ = true;
  if (!is_released_) {
    // An end of stream in the middle of a frame is an error.
    return fail(reader_.buffered() == 0 ? std::error_code{}
                                        : std::error_code(asio::error::connection_reset));
  }
  if (has_sent_eof_) end();
}

/// A large frame takes few reads, but the buffer stays no larger than what has arrived of it.
void stream::resize_read_buffer(std::size_t last_read) {
  const std::size_t wanted = std::clamp(std::bit_floor(reader_.buffered()), min_read, max_read);
  const bool is_too_small = wanted > read_buffer_.size() && last_read == read_buffer_.size();
  if (is_too_small || wanted < read_buffer_.size())
    read_buffer_ = std::vector<std::uint8_t>(wanted);
}

void stream::receive(std::span<const std::uint8_t> bytes) {
  if (!opening_) return deliver_frames(bytes);
  opening_->append_range(bytes);
  const bool is_preamble =
      lent_stream::magic.starts_with(opening_->substr(0, lent_stream::magic.size()));
  if (is_preamble && opening_->size() < lent_stream::preamble_size) return;
  const std::string all = *std::exchange(opening_, std::nullopt);
  if (!is_preamble)
    return deliver_frames({reinterpret_cast<const std::uint8_t*>(all.data()), all.size()});
  std::unique_ptr<connection> taken = std::move(connection_);
  abort();
  set_.handler_.stream_ended(id_, {});
  set_.handler_.preamble_received(std::move(taken), all);
  set_.handler_.batch_ended();
}

void stream::deliver_frames(std::span<const std::uint8_t> bytes) {
  reader_.feed(bytes);
  const auto handler_is_listening = [this] { return phase_ != phase::ended && !is_released_; };
  while (handler_is_listening()) {
    const auto frame = reader_.next(set_.handler_.max_frame(*this));
    if (frame.empty()) break;
    set_.handler_.frame_received(*this, frame);
  }
  if (handler_is_listening() && reader_.error() != wire::decode_error::none) {
    set_.handler_.frame_rejected(*this, reader_.error(), reader_.rejected_bytes());
  }
  reader_.share_memory(set_.spare_frame_memory_);
  set_.handler_.batch_ended();
}

bool stream::reserve_queue_space(std::size_t bytes) {
  if (phase_ == phase::ended || has_overflowed_) return false;
  has_overflowed_ = set_.queued_ + bytes > stream_set::max_queued;
  if (has_overflowed_) {
    fail_later(asio::error::no_buffer_space);
    return false;
  }
  set_.queued_ += bytes;
  return true;
}

void stream::send(std::span<const std::uint8_t> frame) {
  if (!reserve_queue_space(frame.size())) return;
  queued_.insert(queued_.end(), frame.begin(), frame.end());
  send_queued();
}

void stream::send_without_copy(std::vector<std::uint8_t>& frame) {
  if (!queued_.empty() || frame.size() <= max_read) return send(frame);
  if (!reserve_queue_space(frame.size())) return;
  queued_.swap(frame);
  send_queued();
}

void stream::hold(const swim::packet& packet) {
  const std::size_t size = swim::size_bound(packet);
  if (!reserve_queue_space(size)) return;
  held_bytes_ += size;
  held_.push_back(packet);
}

void stream::send_held(const std::function<void(const swim::packet&)>& encode_and_send) {
  set_.queued_ -= std::exchange(held_bytes_, 0);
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
  if (phase_ == phase::ended) return;
  set_.count_.bytes_sent += size;
  set_.queued_ -= in_flight_.size();
  in_flight_.clear();
  if (error) return fail(error);
  send_queued();
}

void stream::finish_sending() {
  if (!is_released_ || has_sent_eof_) return;
  if (is_watch_) return end();  // It has no unread bytes, and no deadline for the peer's close.
  has_sent_eof_ = true;
  // Shut down only our sending direction, and discard incoming bytes until the peer has closed too.
  // A full close with unread bytes would make TCP reset the connection, and the peer could lose our
  // last frames.
  connection_->end_sending();
  if (has_received_eof_) end();
}

void stream::fail(std::error_code error) {
  if (phase_ == phase::ended) return;
  const std::string rejection = connection_ ? connection_->rejection() : std::string();
  // end() removes this stream from its set. `this` stays valid, because the handler of the failed
  // operation holds a shared_ptr to it.
  end();
  if (is_released_ || datagram_source_) return;
  if (!rejection.empty()) {
    ++set_.count_.streams_failed;
    set_.handler_.stream_rejected(*this, rejection);
    return set_.handler_.batch_ended();
  }
  error = io::to_standard(error);
  // If a stream that we opened is reset before any data has arrived, report a normal close. That is
  // how a peer with too many streams rejects us, so the protocol should retry instead of
  // suspecting the peer.
  const bool is_reset = error == std::errc::connection_reset || error == std::errc::broken_pipe;
  if (is_reset && !has_received_data_ && !swim::is_accepted(id_)) error = {};
  if (error) ++set_.count_.streams_failed;
  set_.handler_.stream_ended(id_, to_protocol_error(error));
  set_.handler_.batch_ended();
}

void stream::close() {
  closes_after_held_ = !held_.empty();
  if (closes_after_held_) return;
  is_released_ = true;
  send_queued();
}

void stream::drop() {
  if (!is_released_) abort();
}

void stream::abort() {
  is_released_ = true;
  if (phase_ != phase::ended) end();
}

void stream::end() {
  LIFERING_CHECK(phase_ != phase::ended);
  phase_ = phase::ended;
  deadline_.cancel();
  if (connection_) connection_->close();
  set_.queued_ -= queued_.size() + in_flight_.size() + std::exchange(held_bytes_, 0);
  if (is_watch_) return static_cast<void>(set_.watches_.erase(id_));
  if (is_kept_) return static_cast<void>(set_.kept_.erase(endpoint(*datagram_source_)));
  if (swim::is_accepted(id_)) set_.incoming_stream_ended(peer_);
  set_.streams_.erase(id_);
}

}  // namespace lifering::net

// Ordered, exactly-once delivery between two cache nodes, over connections that may break.
#pragma once

#include <deque>
#include <functional>
#include <utility>

#include "cache/wire/message.hpp"

namespace lifering::cache_detail {

/// Numbers the messages to one peer, and retransmits them until they are acknowledged.
class channel {
 public:
  /// Requests and writes that need a peer wait while this many bytes sent to it are unacknowledged.
  static constexpr std::size_t max_backlog = std::size_t{8} << 20;

  explicit channel(std::function<void(const message&)> transmit) : transmit_(std::move(transmit)) {}

  /// Starts transmitting on a new connection: retransmits all unacknowledged messages, and then
  /// sends our ack. The ack goes last so that it arrives only if the connection also carries the
  /// larger messages. The peer takes an ack as a sign that we are responsive.
  void open() {
    open_ = true;
    for (const message& each : unacknowledged_)
      transmit_(each);
    send_ack();
  }
  void close() { open_ = false; }
  bool is_open() const { return open_; }

  /// Returns the message's sequence number.
  std::uint64_t send(payload body) {
    backlog_ += cost(body);
    unacknowledged_.push_back({++last_sent_, std::move(body)});
    if (open_) transmit_(unacknowledged_.back());
    return last_sent_;
  }

  void on_ack(std::uint64_t sequence) {
    while (!unacknowledged_.empty() && unacknowledged_.front().sequence <= sequence) {
      backlog_ -= cost(unacknowledged_.front().body);
      unacknowledged_.pop_front();
    }
  }

  /// Records a received message and returns true if it is the next in order. Returns false for any
  /// other, such as a duplicate.
  bool accept(const message& incoming) {
    if (incoming.sequence != last_received_ + 1) return false;
    ++last_received_;
    // No node waits for the ack of a request or a response, so those acks are delayed and combined.
    const bool can_delay_ack = std::holds_alternative<shard_request>(incoming.body) ||
                               std::holds_alternative<response>(incoming.body);
    unacked_received_ += can_delay_ack ? cost(incoming.body) : ack_threshold;
    return true;
  }

  /// Sends an ack if a received message needs one immediately, or if many bytes are unacknowledged.
  void ack_if_due() {
    if (unacked_received_ >= ack_threshold) send_ack();
  }
  /// Sends an ack if any received message is unacknowledged.
  void ack_if_pending() {
    if (unacked_received_ != 0) send_ack();
  }
  void send_ack() {
    if (open_) transmit_({0, ack{last_received_}});
    unacked_received_ = 0;
  }

  bool acknowledged(std::uint64_t sequence) const {
    return sequence <= last_sent_ - unacknowledged_.size();
  }
  /// The sequence number of our latest message.
  std::uint64_t last_sent() const { return last_sent_; }
  /// The approximate bytes of the messages that the peer has not acknowledged yet.
  std::size_t backlog() const { return backlog_; }

 private:
  /// An ack is sent once this many bytes have been received since the last one.
  static constexpr std::size_t ack_threshold = std::size_t{128} << 10;

  /// Approximately the memory that a message occupies.
  static std::size_t cost(const payload& body) {
    // An estimate for the fixed part of a message.
    std::size_t bytes = 128;
    if (const auto* as_request = std::get_if<shard_request>(&body)) {
      bytes += as_request->size();
    } else if (const auto* as_response = std::get_if<response>(&body)) {
      bytes += as_response->body.size() + as_response->batched_responses.bytes.size();
    } else if (const auto* as_update = std::get_if<update>(&body)) {
      bytes += as_update->entries.bytes.size();
    }
    return bytes;
  }

  const std::function<void(const message&)> transmit_;
  bool open_ = false;  ///< We have a route to the peer, so messages are transmitted immediately.
  std::uint64_t last_sent_ = 0;  ///< The sequence number of our latest message.
  /// The sequence number of the latest message that we have accepted.
  std::uint64_t last_received_ = 0;
  std::deque<message> unacknowledged_;
  std::size_t backlog_ = 0;           ///< The approximate bytes in `unacknowledged_`.
  std::size_t unacked_received_ = 0;  ///< The bytes received since our last ack.
};

}  // namespace lifering::cache_detail

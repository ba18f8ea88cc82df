// Messages and queries between members, over the gossip port and with its encryption. They are for
// occasional control traffic, not for your application's requests.
//
//     lifering::messenger messages(cluster);
//     messages.on_message([](const lifering::message& got) { invalidate(got.payload); });
//     if (const auto sent = messages.broadcast("user:42"); !sent) std::cerr << sent.message();
#pragma once

#include <chrono>
#include <functional>
#include <lifering/cluster.hpp>
#include <lifering/cluster/message.hpp>
#include <string>
#include <string_view>

namespace lifering {

/// Sends and receives messages. It is a cheap reference to a cluster object, which must outlive it,
/// and follows the rules of `cluster` for threads and errors.
///
/// A payload that is too long gives errc::message_too_large. A receiver that is not a present peer
/// gives errc::unknown_member, and sending after leave() gives errc::stopped.
class LIFERING_API messenger {
 public:
  /// Refers to a cluster object, which need not have been started.
  explicit messenger(cluster& member) noexcept : cluster_(&member) {}

  /// Registers a listener for all messages. Without one, messages are dropped.
  listener on_message(std::function<void(const message&)> function) const;
  listener on_message(detail::move_only auto function) const {
    return on_message(detail::shared_function(std::move(function)));
  }

  /// Registers a function that is called for the queries of one topic.
  listener on_query(std::string topic, std::function<void(const incoming_query&)> function) const;
  listener on_query(std::string topic, detail::move_only auto function) const {
    return on_query(std::move(topic), detail::shared_function(std::move(function)));
  }

  /// Sends one datagram without waiting. It may be lost or duplicated. The payload must fit into
  /// `limits.datagram` with about 100 bytes of headers, the sender's name, and 70 more bytes if
  /// encrypted.
  result<> send(std::string_view to, std::string payload) const;

  /// Gossips a message to all peers, and waits only until it is queued. Each peer normally receives
  /// it once, within a second, but a partition or the sender's exit can lose it. Broadcasts are
  /// designed for about ten messages per second in the whole cluster. With default limits, the
  /// payload and the sender's name may take about 1,000 bytes, or 870 if encrypted.
  ///
  /// Errors: busy after 256 broadcasts within 20 probe intervals. You may then retry.
  result<> broadcast(std::string payload) const;
  pending_call broadcast(std::string payload, callback<result<>> done) const;

  /// Sends up to 1 MiB over TCP, and waits until the receiver has queued it. After an error it may
  /// still have arrived (see may_have_taken_effect()), but never twice.
  ///
  /// Errors: not_listening; unreachable; timed_out after `protocol.stream_timeout`; busy if the
  /// receiver's queue is full, or if too many messages are in flight.
  result<> send_reliably(std::string_view to, std::string payload) const;
  pending_call send_reliably(std::string_view to, std::string payload,
                             callback<result<>> done) const;

  /// Sends a query to members, and waits for all responses or the timeout. An unresponsive member
  /// is not an error. In a listener, use the callback form, because this member can't reply until
  /// the listener returns.
  ///
  /// It contacts about 2500 members per second, and is designed for ten queries per second in the
  /// whole cluster.
  ///
  /// Errors: busy if 128 queries are in progress. An error discards any responses.
  result<query_result> query(question req,
                             std::chrono::milliseconds timeout = default_timeout) const;
  pending_call query(question req, callback<result<query_result>> done) const;
  pending_call query(question req, std::chrono::milliseconds timeout,
                     callback<result<query_result>> done) const;

 private:
  cluster* cluster_;
};

}  // namespace lifering

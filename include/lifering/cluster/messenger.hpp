// Messages and queries between the applications of a cluster's members. They travel over the gossip
// port, and are encrypted if gossip is. Use them for occasional control traffic, such as
// invalidating a cache entry everywhere, and not for your service's requests.
//
//     lifering::messenger messages(cluster);
//     messages.on_message([](const lifering::message& got) { forget(got.payload); });
//     if (const auto sent = messages.broadcast("user:42"); !sent) std::cerr << sent.message;
#pragma once

#include <chrono>
#include <functional>
#include <lifering/cluster.hpp>
#include <lifering/cluster/message.hpp>
#include <string>
#include <string_view>

namespace lifering {

/// Sends and receives messages for a cluster object. It is only a reference to that object, which
/// must outlive it, so it costs nothing to make or to copy. The rules of `cluster` for threads,
/// listeners and errors apply here too.
///
/// A payload may hold any bytes, or none. If it is too long, the function throws
/// errc::message_too_large with a message that says how many bytes fit. A receiver that is not a
/// present member, or is ourselves, is returned as errc::unknown_member. After leave(), sending
/// returns errc::stopped.
class LIFERING_API messenger {
 public:
  /// Refers to a cluster object, which need not have been started.
  explicit messenger(cluster& member) noexcept : cluster_(&member) {}

  /// Registers a function that is called for every message. While there is none, messages are
  /// dropped, and the sender of a reliable message gets errc::not_listening.
  listener on_message(std::function<void(const message&)> function) const;

  /// Registers a function that is called for the queries of one topic.
  listener on_query(std::string topic, std::function<void(const incoming_query&)> function) const;

  /// Sends one datagram, which may be lost or duplicated. Does not wait. The payload may have about
  /// `limits.datagram` bytes, less 100, less the length of our name, and less 70 with a keyring.
  result<> send(std::string_view to, std::string payload) const;

  /// Gossips a message to all other members. Unless the network is partitioned, each gets it once,
  /// within about a second. Does not wait. The payload may have about `limits.datagram` bytes, less
  /// 400, less the length of our name, and less 130 with a keyring.
  ///
  /// It is meant for about ten messages a second in the whole cluster. Of a burst of more than 64,
  /// the first ones may be lost.
  result<> broadcast(std::string payload) const;

  /// Sends up to 1 MiB over TCP, and waits until the receiver has queued the message for its
  /// listeners. After an error the message may still have arrived, but it never arrives twice.
  ///
  /// Errors: busy if too many connections are open or the receiver's queue is full; not_listening;
  /// unreachable; timed_out after `protocol.stream_timeout`.
  result<> send_reliably(std::string_view to, std::string payload) const;
  pending_call send_reliably(std::string_view to, std::string payload,
                             callback<result<>> done) const;

  /// Asks members a question, and waits until all have replied or the timeout has passed. Members
  /// that don't reply are listed in the value, and are not an error. If you call it from a
  /// listener, this member is among them, because its own query listeners can't run meanwhile.
  ///
  /// It costs two datagrams for each member, and asks about 2500 members a second. Lost datagrams
  /// are repeated, and TCP is tried last. It is meant for about ten queries a second in the whole
  /// cluster. Errors: busy if 128 queries of this member are under way.
  result<query_result> query(question asked,
                             std::chrono::milliseconds timeout = default_timeout) const;
  pending_call query(question asked, callback<result<query_result>> done) const;
  pending_call query(question asked, std::chrono::milliseconds timeout,
                     callback<result<query_result>> done) const;

 private:
  cluster* cluster_;
};

}  // namespace lifering

// The values that <lifering/cluster/messenger.hpp> sends and receives.
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <lifering/cluster/endpoint.hpp>
#include <lifering/detail/config.hpp>
#include <lifering/error.hpp>
#include <map>
#include <string>
#include <string_view>
#include <vector>

namespace lifering {

/// Which function of `messenger` sent a message.
enum class message_kind : std::uint8_t {
  direct,     ///< send(): one datagram to one member. It may be lost, or arrive twice.
  reliable,   ///< send_reliably(): the sender learns whether it arrived.
  broadcast,  ///< broadcast(): gossiped to all peers. It arrives at most once.
};

/// Bytes that another member has sent. Messages are delivered one at a time, never during an event.
/// They may overtake each other, and even their sender's `joined` event.
struct message {
  std::string from;                            ///< The name of the sending member.
  message_kind kind{};                         ///< How it was sent.
  std::string payload;                         ///< The bytes that were sent.
  std::chrono::system_clock::time_point time;  ///< When the message arrived here.
};

/// The request that messenger::query() sends. Topic and payload together must fit into
/// `limits.datagram` with about 130 bytes of headers, the sender's name, and 70 more bytes if
/// encrypted.
struct question {
  /// The listeners that messenger::on_query() has registered for this topic get the payload. Topics
  /// that begin with "lifering." are reserved.
  std::string topic;
  std::string payload{};
  /// The members to query. Empty: all, including this one.
  std::vector<std::string> to{};
};

/// A question as a listener receives it. In rare cases it arrives twice.
struct incoming_query {
  std::string from;     ///< The name of the sending member.
  std::string topic;    ///< The topic of the question.
  std::string payload;  ///< The bytes that were sent.
  /// The maximum response size, in bytes. Above it, respond() returns errc::message_too_large.
  std::size_t max_response_size = 0;

  /// Sends the response. It may be called later and from any thread. Only the first successful
  /// call has an effect. Destroying all copies without one declines the query. While 128 queries
  /// await a response, no more are delivered.
  std::function<result<>(std::string response)> respond;

  endpoint source{};  ///< The sender's address, which can be forged without encryption.
};

/// The replies to a query. Each member that was queried appears in exactly one field, sorted by
/// name.
struct query_result {
  std::map<std::string, std::string> responses;  ///< The responses, by member name.
  std::vector<std::string> declined;             ///< Members whose listeners did not respond.
  /// Members that did not reply in time, or are not live members. They may have received the query.
  std::vector<std::string> unresponsive;
};

LIFERING_API std::string_view to_string(message_kind kind) noexcept;
LIFERING_API std::string to_string(const message& received);
LIFERING_API std::string to_string(const question& req);
LIFERING_API std::string to_string(const incoming_query& query);
LIFERING_API std::string to_string(const query_result& replies);

}  // namespace lifering

// The values that <lifering/cluster/messenger.hpp> sends and receives: messages, questions and
// answers.
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <lifering/cluster/endpoint.hpp>
#include <lifering/detail/config.hpp>
#include <map>
#include <string>
#include <string_view>
#include <vector>

namespace lifering {

/// Which function of `messenger` sent a message.
enum class message_kind : std::uint8_t {
  direct,     ///< send(): one datagram to one member. It may be lost, or arrive twice.
  reliable,   ///< send_reliably(): the sender is told whether it arrived.
  broadcast,  ///< broadcast(): gossiped to all members. It arrives once.
};

/// Bytes that the application of another member has sent.
///
/// Messages are delivered one at a time in the order of their arrival, and never at the same time
/// as an event. They are not ordered with events, so a message may come just before the `joined`
/// event of its sender. Messages of different kinds may overtake each other.
struct message {
  std::string from;                            ///< The name of the sending member.
  message_kind kind{};                         ///< How it was sent.
  std::string payload;                         ///< The bytes that were sent.
  std::chrono::system_clock::time_point time;  ///< When the message arrived here.
};

/// What messenger::query() asks. The topic and the payload may hold any bytes. Together they may
/// have about `limits.datagram` bytes, less 130, less the length of our name, and less 70 with a
/// keyring.
struct question {
  /// Selects the listeners. Topics that begin with "lifering." are used by our own libraries.
  std::string topic;
  std::string payload{};
  /// The names of the members to ask. If empty, all present members are asked, ourselves included.
  std::vector<std::string> to{};
};

/// A question as a query listener receives it. The asker repeats a question until it has our reply.
/// The listeners still get it only once, unless 256 other questions arrive between two repetitions.
struct incoming_query {
  std::string from;     ///< The name of the asking member.
  std::string topic;    ///< The topic of the question.
  std::string payload;  ///< The bytes that were sent.
  /// The longest answer, in bytes. For a longer one, respond() throws errc::message_too_large.
  std::size_t answer_max = 0;

  /// Sends the answer. Only the first call counts. You may keep a copy, and call it later from any
  /// thread. If the last copy is destroyed without a call, the asker lists us as having declined.
  /// While 128 questions are waiting for their answers, further questions are not delivered.
  std::function<void(std::string answer)> respond;

  endpoint source{};  ///< Where the question came from. Without a key, it may be forged.
};

/// The replies to a query. Each member that was asked appears in exactly one field, sorted by name.
struct query_result {
  std::map<std::string, std::string> answers;  ///< The answers, by the name of the member.
  std::vector<std::string> declined;  ///< These got the question, but no listener responded.
  /// These did not reply in time, or are not present. They may have got the question.
  std::vector<std::string> silent;
};

LIFERING_API std::string_view to_string(message_kind kind) noexcept;
LIFERING_API std::string to_string(const message& received);
LIFERING_API std::string to_string(const question& asked);
LIFERING_API std::string to_string(const incoming_query& asked);
LIFERING_API std::string to_string(const query_result& replies);

}  // namespace lifering

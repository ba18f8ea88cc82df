// The protocol of one connection between two members, without the I/O.
//
// A frame is a 4-byte big-endian length, followed by that many bytes. Each side's first frame is a
// greeting with a random challenge. All later frames are sealed messages:
//
//     dialer                                      acceptor
//     greeting                        -->
//                                     <--         greeting, sealed empty message
//     sealed empty message, requests  -->
//                                     <--         replies
//
// The associated data of each message has both greetings, the dialed address, the direction and a
// sequence number. So the first sealed message is fresh proof that the peer has the encryption key,
// and a recorded frame is useless on any other connection. A frame that is dropped, duplicated or
// reordered fails the connection, so a live connection has lost nothing.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/bytes.hpp"
#include "base/check.hpp"
#include "tenants/envelope.hpp"

namespace lifering::tenants_detail {

/// Converts between the messages and the bytes of one connection.
class channel {
 public:
  enum class side { dialer, acceptor };

  static constexpr std::size_t challenge_size = 16;
  /// The largest frame that a peer may send before it is authenticated.
  static constexpr std::size_t max_handshake_frame = 512;

  /// `address` is the acceptor's advertised address. `challenge` must be unpredictable. `sealer`
  /// must outlive this object.
  channel(const envelope& sealer, side own, std::string address, std::string_view challenge)
      : envelope_(sealer), is_dialer_(own == side::dialer), context_(std::move(address)) {
    append_frame(greeting_, std::string(greeting_prefix).append(challenge));
    if (is_dialer_) output_ = greeting_;
  }

  /// Adds a message to output(). The peer must be authenticated. An empty message is a heartbeat,
  /// which the peer's receive() does not return.
  void send(std::string_view message) {
    LIFERING_CHECK(is_authenticated());
    seal(message);
  }

  /// Takes bytes from the peer, and returns the messages that they complete. After an error, the
  /// connection must be closed.
  result<std::vector<std::string>> receive(std::string_view bytes) {
    std::vector<std::string> messages;
    input_ += bytes;
    std::string_view rest = input_;
    while (rest.size() >= length_size) {
      const auto size =
          static_cast<std::size_t>(base::read_big_endian(rest.substr(0, length_size)));
      if (size > max_handshake_frame && !is_authenticated()) return {wrong_protocol(), {}};
      if (size > rest.size() - length_size) break;
      const std::string_view frame = rest.substr(length_size, size);
      rest.remove_prefix(length_size + size);
      if (result<> taken = is_greeted_ ? open(frame, messages) : take_greeting(frame); !taken)
        return {std::move(taken), {}};
    }
    // A new string, so that an idle connection doesn't keep the memory of a large frame.
    if (rest.size() != input_.size()) std::string(rest).swap(input_);
    return {{}, std::move(messages)};
  }

  bool is_authenticated() const { return received_ > 0; }
  /// The bytes to write. The driver removes those that it takes.
  std::string& output() { return output_; }
  /// The size of the frame that has arrived only in part.
  std::size_t partial_frame_bytes() const { return input_.size(); }

 private:
  static constexpr std::size_t length_size = 4;
  /// A later version may append fields to the greeting.
  static constexpr std::string_view greeting_prefix = "LRT1";

  static void append_frame(std::string& to, std::string_view content) {
    base::append_big_endian(to, content.size(), length_size);
    to += content;
  }

  static result<> wrong_protocol() {
    return {errc::not_a_member,
            "protocol mismatch: the peer is not using the lifering tenants protocol"};
  }

  result<> take_greeting(std::string_view frame) {
    if (!frame.starts_with(greeting_prefix)) return wrong_protocol();
    is_greeted_ = true;
    std::string theirs;
    append_frame(theirs, frame);
    context_ = (is_dialer_ ? greeting_ + theirs : theirs + greeting_) + context_;
    if (!is_dialer_) {
      output_ += greeting_;
      seal("");
    }
    return {};
  }

  std::string context_of(bool is_from_dialer, std::uint64_t sequence) const {
    std::string context(1, is_from_dialer ? '>' : '<');
    base::append_big_endian(context, sequence, 8);
    return context += context_;
  }

  void seal(std::string_view message) {
    append_frame(output_, envelope_.seal(message, context_of(is_dialer_, sent_++)));
  }

  result<> open(std::string_view frame, std::vector<std::string>& messages) {
    std::optional<std::string> message = envelope_.open(frame, context_of(!is_dialer_, received_));
    if (!message) {
      return {errc::wrong_key,
              "authentication failed; check that both members have the same cluster id, encryption "
              "keys and tenants_options::name"};
    }
    if (!message->empty()) messages.push_back(*std::move(message));
    if (++received_ == 1 && is_dialer_) seal("");
    return {};
  }

  const envelope& envelope_;
  const bool is_dialer_;
  std::string greeting_;  ///< Our first frame.
  /// Identifies this connection: the dialer's greeting, the acceptor's greeting, and the address.
  std::string context_;
  bool is_greeted_ = false;
  std::uint64_t sent_ = 0;      ///< The number of messages that we have sealed.
  std::uint64_t received_ = 0;  ///< The number of messages that we have opened.
  std::string input_;
  std::string output_;
};

}  // namespace lifering::tenants_detail

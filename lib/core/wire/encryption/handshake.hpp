// The handshake protects against replayed packets. Encryption proves that a packet was made with
// our key, but not when. So we drop a sender's encrypted packets until that sender is *verified*.
// To verify a sender, we send it a fresh, unguessable number (a *challenge*), and it sends the
// number back (the *echo*). A sender also becomes verified if a verified peer vouches for it
// (vouchers.hpp). A member that restarts counts as a new sender.
//
// These classes use no socket and no clock, and are not thread-safe.
#pragma once

#include <cstddef>
#include <cstdint>
#include <lifering/cluster/endpoint.hpp>
#include <list>
#include <vector>

#include "base/time.hpp"
#include "swim/protocol.hpp"
#include "wire/codec.hpp"
#include "wire/encryption/challenger.hpp"

namespace lifering::wire {

/// A packet with nothing but its sender's name and epoch. It is sent when we have only a challenge
/// or an echo of the handshake to transmit.
swim::packet empty_packet(const swim::record& self);

/// Runs one member's handshakes by datagram, with all its peers. A handshake has three steps:
///
///   1. An unverified peer sends any packet. We drop it.
///   2. We send a challenge, in a packet that is no larger than the dropped one.
///   3. The peer sends the echo, with its dropped request and some updates. We deliver that packet.
///
/// When we ping an unverified peer, the ping already carries our challenge. So after two packets in
/// each direction, both sides are verified and the ping is acknowledged.
class datagram_handshake {
 public:
  /// `max_datagram`: the largest datagram that we send.
  datagram_handshake(codec& coder, std::size_t max_datagram)
      : codec_(coder), max_datagram_(max_datagram) {}

  /// What to do with a received datagram.
  struct decision {
    bool deliver = false;  ///< Pass the packet to the protocol.
    /// The packet's content is discarded, since its sender has not passed the handshake.
    bool is_dropped = false;
    /// The challenge and echo to send back. Unless both are 0, pass them to encode_reply() and send
    /// the result.
    handshake_numbers reply{};
  };

  /// Decides what to do with the datagram that the codec has just decoded.
  decision receive(const swim::packet& decoded, const endpoint& from, base::time_point now);

  /// Appends to `out` the datagram that sends the challenge and echo in `reply` to the peer `to`.
  /// Returns false if that datagram would be too large.
  /// `size` is the size of the peer's datagram. Our reply is no larger, so that a forged source
  /// address can't make us amplify a flood. Only a repeat of our own earlier request may exceed it.
  /// `is_member` says whether the peer is in our member table.
  bool encode_reply(const handshake_numbers& reply, const endpoint& to, bool is_member,
                    std::size_t size, const swim::protocol& protocol, base::time_point now,
                    std::vector<std::uint8_t>& out);

  /// Returns the challenge and echo to put into an outgoing datagram. If `content` is a request,
  /// also keeps a copy, to resend it if the peer drops it. So call this only once for each
  /// datagram.
  handshake_numbers numbers_for(const swim::body& content, const endpoint& to,
                                base::time_point now);

 private:
  /// A value that we remember about a peer for a short time.
  template <class Value>
  struct recent_entry {
    endpoint peer;
    base::time_point expires;
    Value value;
  };

  /// Removes the expired entries of `echoes_` and `requests_`.
  void expire(base::time_point now);

  codec& codec_;
  const std::size_t max_datagram_;
  challenger challenger_;
  /// The challenges that we have received recently, oldest first. We echo them in our next packets
  /// too, in case our first echo was lost.
  std::list<recent_entry<std::uint64_t>> echoes_;
  /// The requests that we have sent recently, oldest first. If a peer responds with a challenge, it
  /// has dropped our request, so we repeat the request together with the echo.
  std::list<recent_entry<swim::body>> requests_;
};

/// Runs the handshake at one end of a stream. Each end chooses a random challenge, and the other
/// end echoes it in every frame. So a frame that was recorded on another stream is recognised by
/// its wrong echo.
///
///   opener      challenge a
///   acceptor    challenge b, echo a
///   opener      echo b, first in an empty frame and then in every further one
///   acceptor    echo a, in every further frame
class stream_handshake {
 public:
  enum class step : std::uint8_t {
    deliver,  ///< Pass the frame to the protocol.
    ignore,   ///< The frame had only handshake numbers, and nothing for the protocol.
    /// The peer that opened the stream has sent its challenge: reply with challenge().
    send_challenge,
    /// The handshake is done: send a frame with echo(), then the frames that were held back.
    established,
    retry,   ///< End the stream; another one may succeed.
    reject,  ///< End the stream; the keys differ, or the frame is a replay.
  };

  explicit stream_handshake(bool is_opener) : is_opener_(is_opener) {}

  /// Starts the handshake, and returns the numbers for the first frame. Only the end that has
  /// opened the stream calls this, and only if it encrypts.
  handshake_numbers begin();

  /// Decides what to do with the frame that the codec has just decoded.
  step receive(codec& coder, const swim::packet& decoded);

  /// Whether we have sent our challenge and still wait for the peer's. Until it arrives, outgoing
  /// frames must be held back, because each has to echo it.
  bool is_waiting() const noexcept { return our_challenge_ != 0 && peer_challenge_ == 0; }

  /// Whether the peer has proved that it holds the encryption key, by echoing our challenge in an
  /// encrypted frame. An encrypted frame without that echo proves nothing: it could be a replay.
  bool has_proved_key() const noexcept { return has_proved_key_; }

  /// The numbers for a frame that carries our challenge, and echoes the peer's if we have it.
  handshake_numbers challenge() const noexcept { return {our_challenge_, peer_challenge_}; }
  /// The numbers for a frame that only sends the peer's challenge back.
  handshake_numbers echo() const noexcept { return {0, peer_challenge_}; }

 private:
  /// Decides what to do with a frame that arrives before we have sent our own challenge.
  step before_challenge(const receipt& frame, bool we_encrypt);
  /// Decides what to do with a frame that arrives after we have sent our own challenge.
  step after_challenge(const receipt& frame);

  bool is_opener_;  ///< True at the end that has opened the connection.
  bool has_proved_key_ = false;
  std::uint64_t our_challenge_ = 0;   // The number that the peer must echo; 0 until it is drawn.
  std::uint64_t peer_challenge_ = 0;  // The number that we echo.
  std::uint64_t last_sequence_number_ = 0;  // The packet number of the peer's latest frame.
};

}  // namespace lifering::wire

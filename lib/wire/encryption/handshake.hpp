// The handshake protects against replayed packets. Encryption proves that a packet was made with
// our key, but not when. So we drop the encrypted packets of a sender (a member in one epoch) until
// that sender is *verified*. It becomes verified by sending back a fresh challenge of ours, which
// is called an echo, or when a verified peer vouches for it (vouchers.hpp).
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

/// A packet with nothing but its sender's name and epoch. It is used to carry handshake numbers.
swim::packet empty_packet(const swim::record& self);

/// Runs one member's handshakes by datagram, with all its peers. A handshake has three steps:
///
///   1. An unverified peer sends any packet. We drop it.
///   2. We send a challenge, in a packet that is no larger than the dropped one.
///   3. The peer sends the echo, with its dropped request and some updates. We deliver that packet.
///
/// When we ping an unverified peer, the ping already carries our challenge. So after two packets in
/// each direction, both sides are verified and the ping is answered.
class datagram_handshake {
 public:
  /// `datagram_max`: the largest datagram that we send.
  datagram_handshake(codec& coder, std::size_t datagram_max)
      : codec_(coder), datagram_max_(datagram_max) {}

  /// What to do with a received datagram.
  struct verdict {
    bool deliver = false;  ///< Hand the packet to the protocol.
    /// The packet's content is discarded, since its sender has not passed the handshake.
    bool is_dropped = false;
    /// If this is not empty, pass it to encode_reply() and send the result.
    handshake_numbers reply{};
  };

  /// Decides what to do with the datagram that the codec has just decoded.
  verdict receive(const swim::packet& decoded, const endpoint& from, base::time_point now);

  /// Appends our reply to a datagram of `size` bytes. The source of that datagram may be forged, so
  /// the reply is no larger, unless it repeats a request that we had sent to this address anyway.
  /// Returns false if no reply fits.
  /// `is_member` says whether our member table has the process that sent that datagram.
  bool encode_reply(const handshake_numbers& reply, const endpoint& to, bool is_member,
                    std::size_t size, const swim::protocol& protocol, base::time_point now,
                    std::vector<std::uint8_t>& out);

  /// Returns the handshake numbers to put into a datagram that the protocol sends. Call it once for
  /// each datagram, because it also remembers requests.
  handshake_numbers numbers_for(const swim::body& content, const endpoint& to,
                                base::time_point now);

 private:
  template <class Value>
  struct recent_entry {
    endpoint peer;
    base::time_point expires;
    Value value;
  };

  void expire(base::time_point now);

  codec& codec_;
  const std::size_t datagram_max_;
  challenger challenger_;
  /// The challenges that we have received recently, oldest first. We echo them in our next packets
  /// too, in case our first echo was lost.
  std::list<recent_entry<std::uint64_t>> echoes_;
  /// The requests that we have sent recently, oldest first. If a peer answers with a challenge, it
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
    deliver,  ///< Hand the frame to the protocol.
    ignore,   ///< The frame had only handshake numbers, and nothing for the protocol.
    answer,   ///< We have the opener's challenge: send a frame with challenge().
    /// The handshake is done: send a frame with echo(), then the frames that were held back.
    established,
    retry,   ///< End the stream; another one may succeed.
    refuse,  ///< End the stream; the keys differ, or the frame is a replay.
  };

  explicit stream_handshake(bool is_opener) : is_opener_(is_opener) {}

  /// Starts the handshake, and returns the numbers for the first frame. Only the end that has
  /// opened the stream calls this, and only if it encrypts.
  handshake_numbers begin();

  /// Decides what to do with the frame that the codec has just decoded.
  step receive(codec& coder, const swim::packet& decoded);

  /// Whether frames must be held back until the acceptor has answered.
  bool is_waiting() const noexcept { return our_challenge_ != 0 && peer_challenge_ == 0; }

  /// Whether the peer has echoed our challenge in an encrypted frame. Only that proves that it
  /// holds the key: the opener's first frame could be a recording.
  bool has_proved_key() const noexcept { return has_proved_key_; }

  /// The numbers for a frame that carries our challenge, and echoes the peer's if we have it.
  handshake_numbers challenge() const noexcept { return {our_challenge_, peer_challenge_}; }
  /// The numbers for a frame that only sends the peer's challenge back.
  handshake_numbers echo() const noexcept { return {0, peer_challenge_}; }

  /// The numbers for the frame by which an acceptor says that it can't decrypt the opener's frame.
  /// It echoes a random number, which can't be the opener's challenge, so the opener refuses the
  /// stream and reports that the keys differ.
  static handshake_numbers key_mismatch() { return {0, challenger::random_for_stream()}; }

 private:
  // These handle a frame that arrives before, or after, we have sent our own challenge.
  step before_challenge(const receipt& frame, bool we_encrypt);
  step after_challenge(const receipt& frame);

  bool is_opener_;  ///< True at the end that has opened the connection.
  bool has_proved_key_ = false;
  std::uint64_t our_challenge_ = 0;   // The number that the peer must echo; 0 until it is drawn.
  std::uint64_t peer_challenge_ = 0;  // The number that we echo.
  std::uint64_t last_number_ = 0;     // The packet number of the peer's latest frame.
};

}  // namespace lifering::wire

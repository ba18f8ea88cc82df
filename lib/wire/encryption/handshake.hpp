// The handshake that makes recorded packets worthless. Encryption shows that a key holder made a
// packet, but not when. So an instance's encrypted packets are dropped until it is *verified*: it
// has echoed a fresh challenge of ours, or a verified instance has vouched for it (vouchers.hpp).
// Nothing here touches a socket or a clock, and nothing is thread-safe.
#pragma once

#include <cstddef>
#include <cstdint>
#include <lifering/endpoint.hpp>
#include <list>
#include <vector>

#include "base/time.hpp"
#include "swim/protocol.hpp"
#include "wire/codec.hpp"
#include "wire/encryption/challenger.hpp"

namespace lifering::wire {

/// A packet that only names its sender, to carry handshake numbers.
swim::packet empty_packet(const swim::record& self);

/// One member's handshakes over datagrams, with all peers:
///
///   unverified peer    any packet                         dropped
///   we                 challenge                          no longer than that packet
///   the peer           echo, dropped request, updates     delivered
///
/// A ping to an unverified instance carries a challenge already, so after two packets from each
/// side both are verified and the ping is answered.
class datagram_handshake {
 public:
  /// `datagram_max`: the largest datagram that we send.
  datagram_handshake(codec& with, std::size_t datagram_max)
      : codec_(with), datagram_max_(datagram_max) {}

  struct verdict {
    bool deliver = false;       ///< Hand the packet to the protocol.
    bool is_dropped = false;    ///< The packet had content, but its sender is unverified.
    handshake_numbers reply{};  ///< For encode_reply(), unless empty.
  };

  /// Judges the datagram that the codec has just decoded.
  verdict receive(const swim::packet& decoded, const endpoint& from, base::time_point now);

  /// Appends the reply to a datagram of `size` bytes; false if none fits. The reply is no larger
  /// than that datagram, apart from a request that we had sent to this address anyway.
  bool encode_reply(const handshake_numbers& reply, const endpoint& to, std::size_t size,
                    const swim::protocol& machine, base::time_point now,
                    std::vector<std::uint8_t>& out);

  /// The numbers that a datagram of the protocol must carry. Call it once for each one sent.
  handshake_numbers numbers_for(const swim::body& content, const endpoint& to,
                                base::time_point now);

 private:
  template <class Value>
  struct recent {
    endpoint peer;
    base::time_point until;
    Value value;
  };

  void expire(base::time_point now);

  codec& codec_;
  const std::size_t datagram_max_;
  challenger challenger_;
  /// Challenges received, newest last. Later packets echo them too, in case our reply was lost.
  std::list<recent<std::uint64_t>> echoes_;
  /// Requests sent, newest last. A peer that challenges us has dropped one, so it is sent again.
  std::list<recent<swim::body>> requests_;
};

/// One end's handshake on a stream. A frame recorded on another stream echoes the wrong number.
///
///   opener      challenge a
///   acceptor    challenge b, echo a
///   opener      echo b, in every further frame
///   acceptor    echo a, in every further frame
class stream_handshake {
 public:
  enum class step : std::uint8_t {
    deliver,      ///< Hand the frame to the protocol.
    answer,       ///< The opener's challenge has come: send challenge().
    established,  ///< The acceptor has answered: send the frames that were held back.
    retry,        ///< End the stream; another one may succeed.
    refuse,       ///< End the stream; the keys differ, or the frame is a replay.
  };

  explicit stream_handshake(bool is_opener) : is_opener_(is_opener) {}

  /// For an opener that encrypts: the numbers of its first frame.
  handshake_numbers begin();

  /// Judges the frame that the codec has just decoded.
  step receive(codec& with, const swim::packet& decoded);

  /// Whether frames must be held back until the acceptor has answered.
  bool is_waiting() const noexcept { return ours_ != 0 && theirs_ == 0; }

  handshake_numbers challenge() const noexcept { return {ours_, theirs_}; }
  handshake_numbers echo() const noexcept { return {0, theirs_}; }

  /// The numbers of an acceptor's only frame when it can't open the opener's: an echo of nothing,
  /// which no stream accepts.
  static handshake_numbers key_mismatch() { return {0, challenger::draw()}; }

 private:
  step before_challenge(const receipt& frame, bool we_encrypt);
  step after_challenge(const receipt& frame);

  bool is_opener_;
  std::uint64_t ours_ = 0;         // The number that the peer must echo; 0 until it is drawn.
  std::uint64_t theirs_ = 0;       // The number that we echo.
  std::uint64_t last_number_ = 0;  // The packet number of the peer's latest frame.
};

}  // namespace lifering::wire

// Encodes packets to bytes and decodes them. A datagram and a frame on a stream have the same
// format: a short header (envelope.hpp), followed by a Protobuf message, which may be encrypted.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "swim/values/message.hpp"
#include "wire/decode_error.hpp"
#include "wire/encryption/key_set.hpp"
#include "wire/encryption/replay_guard.hpp"
#include "wire/envelope.hpp"
#include "wire/limits.hpp"

namespace lifering::wire {

/// The two fields of a packet that belong to the handshake, by which a sender proves that its
/// packets are not replayed (encryption/handshake.hpp). The value 0 means that the field is absent.
struct handshake_numbers {
  std::uint64_t challenge = 0;  ///< An unguessable number that the receiver is to echo.
  /// A challenge that the receiver sent us earlier, which we send back to prove that we are live.
  std::uint64_t echo = 0;

  bool empty() const noexcept { return challenge == 0 && echo == 0; }
};

/// How many bytes the two handshake numbers add to a packet.
inline constexpr std::size_t max_handshake_size = 18;

/// The security properties of a received packet, which the codec finds while decoding it.
struct receipt {
  bool encrypted = false;
  /// Whether the packet is encrypted and we can detect replays from its sender. That is so once the
  /// sender has passed the handshake with us, or another member has vouched for the sender
  /// (encryption/vouchers.hpp).
  bool verified = false;
  std::uint64_t number = 0;  ///< The sender's sequence number of an encrypted packet.
  handshake_numbers handshake;
};

/// The sender's rank if the frame is a key mismatch notice, and otherwise the default rank.
swim::rank rank_in(bytes_view frame) noexcept;

/// Encodes and decodes for one member of one cluster. Encrypted packets are numbered here, so all
/// packets of a member must go through one codec. Not thread-safe, except that the keyring may
/// change from any thread at any time.
class codec {
 public:
  /// `cluster_id` has 1 to `swim::max_cluster_id` bytes. If `keys` is null, nothing is encrypted,
  /// and encrypted packets are rejected. `streams_only` indicates that this member sends its
  /// datagrams on streams. Packets of a member that differs in this are rejected as
  /// `wrong_transport`.
  explicit codec(std::string cluster_id, std::shared_ptr<const keyring> keys = nullptr,
                 bool streams_only = false);

  /// The most bytes that the codec adds to a datagram, beyond its content (swim::size_bound()) and
  /// the handshake's challenge and echo. With a keyring, this includes the room for encryption even
  /// while encryption is off, because it can be switched on at any time.
  std::size_t overhead() const;

  /// Whether packets are encrypted at this moment.
  bool encrypts() const { return keys_ && keys_->snapshot()->encrypts(); }

  /// Whether unencrypted packets are rejected at this moment.
  bool requires_encryption() const { return keys_ && keys_->mode() == encryption_mode::require; }

  /// Appends a datagram to `out`. The packet must keep the limits of swim/values/message.hpp and
  /// limits.hpp.
  void encode(const swim::packet& from, std::vector<std::uint8_t>& out,
              const handshake_numbers& handshake = {});

  /// Like encode(), but appends a frame for a stream. An encrypted frame never decodes as a
  /// datagram, nor the other way round. The vouchers (encryption/vouchers.hpp) of a frame are not
  /// limited to `max_vouchers_size` bytes.
  void encode_frame(const swim::packet& from, std::vector<std::uint8_t>& out,
                    const handshake_numbers& handshake = {});

  /// Appends a key mismatch notice: the frame that tells a peer that we can't read its frames. It
  /// decodes as `cannot_decrypt`, or as `not_encrypted` if we don't encrypt. Its only content is
  /// our rank in plain text, from which the peer can tell which of us must yield.
  /// A peer with another transport gets the same notice, and decodes `wrong_transport`.
  void encode_key_mismatch(swim::rank own, std::vector<std::uint8_t>& out) const;

  /// Appends a greeting: the first frame of a stream that carries datagrams. It contains the
  /// address to which replies are to be sent. Like a UDP header, it is not encrypted.
  void encode_greeting(const endpoint& sender, std::vector<std::uint8_t>& out) const;

  /// Returns the sender's address if the frame is a greeting for this cluster and transport.
  std::optional<endpoint> decode_greeting(bytes_view frame) const noexcept;

  /// Appends a datagram that is padded to about `size` bytes. It may be up to `padding_slack` bytes
  /// shorter, and gets at most 16 KiB of padding. If the packet needs more than `size` bytes,
  /// appends nothing and returns false.
  bool encode_within(const swim::packet& from, const handshake_numbers& handshake, std::size_t size,
                     std::vector<std::uint8_t>& out);
  // Room for Protobuf's tag and length of the padding field. encode_within() may fall short of
  // `size` by up to this many bytes.
  static constexpr std::size_t padding_slack = 5;

  /// Appends a datagram of at most `max_size` bytes. If the packet is too large, its piggybacked
  /// gossip (updates and broadcasts) is left out. Appends nothing and returns false if the packet
  /// is still too large, or consisted only of gossip.
  bool encode_trimmed(const swim::packet& from, std::size_t max_size,
                      std::vector<std::uint8_t>& out);

  /// Decodes one datagram into `to`, reusing the memory that `to` has allocated. After an error the
  /// content of `to` is unspecified. This checks only the format and the limits. Whether names and
  /// addresses make sense is checked by the protocol, which can tell the sender what is wrong.
  decode_error decode(bytes_view from, swim::packet& to);

  /// Decodes one frame of a stream. Unlike decode(), this doesn't detect replays; the stream's
  /// handshake does that.
  decode_error decode_frame(bytes_view from, swim::packet& to);

  /// Whether the last decoded packet was encrypted and verified, and its handshake numbers.
  const receipt& last_receipt() const noexcept { return receipt_; }

  /// Records that the sender of the packet that was decoded last has passed the handshake. From now
  /// on, packets that it sent before that one are rejected as replays.
  void mark_verified(const swim::sender& sender);

  /// Marks as verified the members that the sender of the last decoded packet has verified, so that
  /// we need no handshake with them (encryption/vouchers.hpp). Call this only if that sender is
  /// verified itself.
  void accept_vouchers(const swim::packet& decoded);

  /// Whether we can detect replays from this sender, because it has passed the handshake with us or
  /// with a member that we trust.
  bool is_verified(std::string_view name, std::uint64_t epoch) const {
    return replay_guard_.is_verified(name, epoch);
  }

  /// If `error` means that the sender of `bytes` is configured differently from us, returns text
  /// for an error message that shows its value and ours. Otherwise returns an empty string.
  std::string explain(decode_error error, bytes_view bytes) const;

  /// Text for an error message, with our encryption mode and the ids of our keys. It can't show the
  /// peer's ids, because an encrypted packet doesn't reveal them.
  std::string describe_keys() const;

 private:
  enum class packet_kind : std::uint8_t { datagram, frame };

  /// Implements the encode functions. Returns false if the packet exceeds `padded_size`.
  bool write(const swim::packet& from, packet_kind kind, const handshake_numbers& handshake,
             std::optional<std::size_t> padded_size, std::vector<std::uint8_t>& out);
  /// Decrypts and parses a packet and fills `receipt_`, without checking its sequence number.
  decode_error read(bytes_view from, packet_kind expected, swim::packet& to);

  std::string cluster_id_;
  std::shared_ptr<const keyring> keys_;
  bool streams_only_;
  replay_guard replay_guard_{max_senders};
  /// How many packets we have encrypted. This count is also each packet's sequence number.
  std::uint64_t packets_encrypted_ = 0;
  receipt receipt_;  ///< The security properties of the last decoded packet.
  /// The vouchers of the last decoded packet: for each member record in it, the latest sequence
  /// number that the packet's sender has seen from that member, or 0.
  std::vector<std::uint64_t> last_vouchers_;
};

}  // namespace lifering::wire

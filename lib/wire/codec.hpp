// Packets to bytes and back. Every datagram and every stream frame is an envelope around one
// Protobuf body, which may be encrypted; README.md has the picture.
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

/// The fields of a packet that belong to the handshake (handshake.hpp). 0 means absent.
struct handshake_numbers {
  std::uint64_t challenge = 0;  ///< An unguessable number that the receiver is to echo.
  std::uint64_t echo = 0;       ///< The receiver's earlier challenge, sent back.

  bool empty() const noexcept { return challenge == 0 && echo == 0; }
};

/// Bytes that both handshake numbers add to a packet.
inline constexpr std::size_t handshake_size_max = 18;

/// What decoding has found out about a packet, apart from its content.
struct receipt {
  bool encrypted = false;
  bool verified = false;  ///< Encrypted, by an instance that passed a handshake or was vouched for.
  std::uint64_t number = 0;  ///< The sender's sequence number of an encrypted packet.
  handshake_numbers handshake;
};

/// Encodes and decodes for one member of one cluster. Encrypted packets are numbered here, so all
/// packets of an instance must go through one codec. Not thread-safe, except that the keyring may
/// change from any thread at any time.
class codec {
 public:
  /// `cluster_id`: 1 to `swim::cluster_id_max` bytes. Without keys nothing is encrypted or opened.
  explicit codec(std::string cluster_id, std::shared_ptr<const keyring> keys = nullptr);

  /// Bytes that a datagram may have beyond its packet's size bound and handshake numbers. With a
  /// keyring that includes encryption and vouchers in every mode, since the mode may change at any
  /// time.
  std::size_t overhead() const;

  /// Whether packets are encrypted at this moment.
  bool encrypts() const { return keys_ && keys_->snapshot()->encrypts(); }

  /// Appends a datagram to `out`. The packet keeps the limits of swim/message.hpp and limits.hpp.
  void encode(const swim::packet& from, std::vector<std::uint8_t>& out,
              const handshake_numbers& with = {});

  /// Appends a stream frame, which has room for the vouchers of a whole member list.
  void encode_frame(const swim::packet& from, std::vector<std::uint8_t>& out,
                    const handshake_numbers& with = {});

  /// Appends a datagram padded to at most `size` and at least `size - padding_slack` bytes (padding
  /// ends at 16 KiB). If the packet needs more than `size`, appends nothing and returns false.
  bool encode_within(const swim::packet& from, const handshake_numbers& with, std::size_t size,
                     std::vector<std::uint8_t>& out);
  static constexpr std::size_t padding_slack = 5;  // The padding's own tag and length.

  /// Appends a datagram of at most `size_max` bytes, without its piggybacked gossip if necessary.
  /// If it is still too large, or has nothing else, appends nothing and returns false.
  bool encode_trimmed(const swim::packet& from, std::size_t size_max,
                      std::vector<std::uint8_t>& out);

  /// Reads one datagram into `to`, whose storage is reused. On an error `to` is unspecified. Only
  /// limits are enforced here; the protocol judges names and addresses, since it can give a reason.
  decode_error decode(bytes_view from, swim::packet& to);

  /// Reads one stream frame. Replayed frames are found by the stream's handshake, not here.
  decode_error decode_frame(bytes_view from, swim::packet& to);

  /// Describes the packet that was decoded last.
  const receipt& last_receipt() const noexcept { return last_; }

  /// Marks the sender of the packet decoded last as verified; its earlier packets are now replays.
  void mark_verified(const swim::sender& of);

  /// Marks as verified the instances that the packet decoded last vouches for. Its sender must be.
  void accept_vouchers(const swim::packet& decoded);

  bool is_verified(std::string_view name, std::uint64_t epoch) const {
    return guard_.is_verified(name, epoch);
  }

  /// If `error` means that the sender of `bytes` is configured differently, a clause that names the
  /// difference with both sides' values; otherwise nothing.
  std::string explain(decode_error error, bytes_view bytes) const;

  /// A clause with our encryption mode and key ids. A peer's ids can't be known without a common
  /// key.
  std::string describe_keys() const;

 private:
  bool write(const swim::packet& from, const handshake_numbers& with, std::size_t vouchers_max,
             std::optional<std::size_t> padded_size, std::vector<std::uint8_t>& out);
  decode_error read(bytes_view from, swim::packet& to);

  std::string cluster_id_;
  std::shared_ptr<const keyring> keys_;
  replay_guard guard_{instances_max};
  std::uint64_t packets_encrypted_ = 0;
  receipt last_;
  std::vector<std::uint64_t> last_vouchers_;
};

}  // namespace lifering::wire

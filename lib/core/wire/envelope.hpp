// The envelope: the fixed header before every Protobuf body.
//
//   offset  bytes
//        0      2  "lr"
//        2      1  version of the sender's protocol
//        3      1  oldest version whose reader understands this packet
//        4      1  flags: bit 0 is "encrypted", bit 1 is "streams only", the others are 0
//        5      1  c, the length of the cluster id, 1 to 64
//        6      4  n, the length of the payload, big-endian
//       10      c  cluster id
//   10 + c      n  payload: the body, or when encrypted its nonce, its ciphertext and its tag
//
// The first ten bytes give the length of the whole packet, so packets on a stream need no further
// framing.
#pragma once

#include <cstddef>
#include <cstdint>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "wire/decode_error.hpp"

namespace lifering::wire {

/// The version that this build writes, and the oldest that it still reads.
inline constexpr std::uint8_t protocol_version = 1;
inline constexpr std::uint8_t oldest_version = 1;
/// The oldest protocol version that can read the packets of this build.
inline constexpr std::uint8_t oldest_reader = 1;

/// The size of the header's fixed part, which comes before the cluster id.
inline constexpr std::size_t envelope_prefix_size = 10;

using bytes_view = std::span<const std::uint8_t>;

/// The parts of an envelope; views into the bytes that were read.
struct envelope {
  bool encrypted = false;
  bool streams_only = false;  ///< The sender's transport carries datagrams on streams.
  std::string_view cluster_id;
  bytes_view header;  ///< All bytes before the payload; encryption authenticates them too.
  bytes_view payload;
};

/// Reads the total size of a packet from its first bytes. Returns `truncated` if there are fewer
/// than `envelope_prefix_size` bytes and they could be the beginning of a packet.
decode_error read_prefix(bytes_view bytes, std::size_t& total_size) noexcept;

/// Splits `bytes`, which must be exactly one packet, into its parts.
decode_error read_envelope(bytes_view bytes, envelope& out) noexcept;

/// For a packet that was rejected as `wrong_version`, returns text for an error message that shows
/// the sender's protocol versions and ours.
std::string describe_versions(bytes_view bytes);

/// Appends the header of a payload of that size.
void append_header(std::string_view cluster_id, bool encrypted, std::size_t payload_size,
                   std::vector<std::uint8_t>& out, bool streams_only = false);

}  // namespace lifering::wire

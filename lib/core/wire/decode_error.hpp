// The reasons for which the codec rejects a packet. The driver counts them in the metric `dropped`.
#pragma once

#include <cstdint>

namespace lifering::wire {

enum class decode_error : std::uint8_t {
  none,
  truncated,       ///< Shorter than its envelope says.
  trailing_bytes,  ///< Longer than its envelope says.
  not_ours,        ///< Not a lifering packet.
  wrong_version,   ///< Of a protocol version that this build can't read.
  wrong_cluster,
  malformed_body,   ///< Protobuf could not parse it.
  over_limit,       ///< A field, a count or the whole exceeds its limit.
  bad_field,        ///< A field has an impossible value (an empty name, an address of 5 bytes).
  not_encrypted,    ///< Not encrypted, although we require encryption.
  cannot_decrypt,   ///< Encrypted, and none of our keys decrypts it.
  repeated,         ///< Received before, too old to tell, or a frame and a datagram swapped.
  wrong_transport,  ///< Only one of the two members sends its datagrams on streams.
};

}  // namespace lifering::wire

// What must hold for every packet that the codec accepts, whoever made it.
#pragma once

#include <vector>

#include "fuzz/fuzz_target.hpp"
#include "swim/values/message.hpp"
#include "wire/codec.hpp"

namespace lifering::fuzz {

/// An accepted packet can be relayed: it encodes within its size bound, and decodes to the same
/// packet.
inline void check_accepted(wire::codec& packet_codec, const swim::packet& accepted) {
  static swim::packet again;
  static std::vector<std::uint8_t> bytes;
  bytes.clear();
  packet_codec.encode(accepted, bytes);
  LIFERING_CHECK(bytes.size() <= packet_codec.overhead() + swim::size_bound(accepted));
  LIFERING_CHECK(packet_codec.decode(bytes, again) == wire::decode_error::none);
  LIFERING_CHECK(again == accepted);
}

}  // namespace lifering::fuzz

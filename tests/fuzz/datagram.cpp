// Any bytes as a datagram.
#include "fuzz/decoding.hpp"

namespace lifering::fuzz {

void run(bytes_view input) {
  static wire::codec packet_codec("golden");
  static swim::packet packet;
  const auto error = packet_codec.decode(input, packet);
  packet_codec.explain(error, input);  // Reads the same untrusted bytes.
  if (error == wire::decode_error::none) {
    wire::envelope fields;
    wire::read_envelope(input, fields);
    LIFERING_CHECK(fields.cluster_id == "golden");
    check_accepted(packet_codec, packet);
  }
}

}  // namespace lifering::fuzz

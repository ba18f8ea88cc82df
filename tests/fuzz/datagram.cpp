// Any bytes as a datagram.
#include "fuzz/decoding.hpp"

namespace lifering::fuzz {

void run(bytes_view input) {
  static wire::codec with("golden");
  static swim::packet packet;
  const auto error = with.decode(input, packet);
  with.explain(error, input);  // Reads the same untrusted bytes.
  if (error == wire::decode_error::none) {
    wire::envelope parts;
    wire::read_envelope(input, parts);
    LIFERING_CHECK(parts.cluster_id == "golden");
    check_accepted(with, packet);
  }
}

}  // namespace lifering::fuzz

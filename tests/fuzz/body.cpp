// Any bytes as the body in a good envelope, so that all of the fuzzer's work goes into the body.
#include "fuzz/decoding.hpp"

namespace lifering::fuzz {

void run(bytes_view input) {
  static wire::codec packet_codec("golden");
  static swim::packet packet;
  static std::vector<std::uint8_t> bytes;
  if (input.size() > wire::max_packet) return;
  bytes.clear();
  wire::append_header("golden", false, input.size(), bytes);
  bytes.insert(bytes.end(), input.begin(), input.end());
  const auto error = packet_codec.decode(bytes, packet);
  if (error == wire::decode_error::none) {
    check_accepted(packet_codec, packet);
  } else if (error == wire::decode_error::not_encrypted) {
    LIFERING_CHECK(input.size() == 9 && input[0] == 0);  // A key mismatch notice.
  } else {
    LIFERING_CHECK(error == wire::decode_error::malformed_body ||
                   error == wire::decode_error::over_limit ||
                   error == wire::decode_error::bad_field);
  }
}

}  // namespace lifering::fuzz

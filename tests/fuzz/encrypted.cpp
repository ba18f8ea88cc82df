// Any bytes as an encrypted packet, and any bytes as what a holder of the key encrypted.
#include <algorithm>
#include <memory>

#include "fuzz/decoding.hpp"
#include "wire/encryption/cipher.hpp"

namespace lifering::fuzz {
namespace {

wire::key_ptr known_key() {
  std::string text;
  for (std::size_t i = 0; i < wire::secret_key::size; ++i)
    text += "2a";
  return wire::secret_key::from_text(text);
}

/// The payload in an encrypted envelope, as it is.
void put(bytes_view payload, std::vector<std::uint8_t>& out) {
  out.clear();
  wire::append_header("golden", true, payload.size(), out);
  out.insert(out.end(), payload.begin(), payload.end());
}

/// Encrypts the body in place, with space for the nonce before it and the tag after it.
void encrypt(bytes_view body, std::vector<std::uint8_t>& out) {
  std::vector<std::uint8_t> payload(body.size() + wire::encryption_size);
  std::copy(body.begin(), body.end(), payload.begin() + wire::nonce_size);
  put(payload, out);
  const std::size_t header_size = out.size() - payload.size();
  static const auto key = known_key();
  wire::encrypt_payload(*key, wire::encryption_nonce{}, bytes_view(out).first(header_size),
                        std::span(out).subspan(header_size));
}

}  // namespace

void run(bytes_view input) {
  static const auto keys = [] {
    auto result = std::make_shared<keyring>();
    result->add(known_key()->to_text().view());
    result->set_mode(encryption_mode::require);
    return result;
  }();
  static wire::codec packet_codec("golden", keys);
  static wire::codec plain("golden");
  static swim::packet packet;
  static std::vector<std::uint8_t> bytes;
  if (input.size() > 65'536) return;

  // The ciphertext can't be guessed: only the one valid packet in the corpus decrypts.
  put(input, bytes);
  const auto guessed = packet_codec.decode(bytes, packet);
  if (guessed == wire::decode_error::none) check_accepted(plain, packet);

  encrypt(input, bytes);
  const auto error = packet_codec.decode(bytes, packet);
  LIFERING_CHECK(error != wire::decode_error::cannot_decrypt);
  LIFERING_CHECK(error != wire::decode_error::not_encrypted);
  if (error == wire::decode_error::none) {
    LIFERING_CHECK(packet_codec.last_receipt().encrypted);
    LIFERING_CHECK(packet_codec.decode(bytes, packet) == wire::decode_error::repeated);
    check_accepted(plain, packet);
  }
}

}  // namespace lifering::fuzz

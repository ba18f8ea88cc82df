// Padded base64 (RFC 4648) for data that is not secret. A user of this header must link libsodium.
#pragma once

#include <sodium.h>

#include <optional>
#include <string>
#include <string_view>

namespace lifering::base {

inline std::string to_base64(std::string_view bytes) {
  std::string text(sodium_base64_encoded_len(bytes.size(), sodium_base64_VARIANT_ORIGINAL), '\0');
  sodium_bin2base64(text.data(), text.size(), reinterpret_cast<const unsigned char*>(bytes.data()),
                    bytes.size(), sodium_base64_VARIANT_ORIGINAL);
  text.pop_back();  // The terminating null character.
  return text;
}

/// Returns nothing unless the text is a possible result of to_base64().
inline std::optional<std::string> from_base64(std::string_view text) {
  std::string bytes(text.size(), '\0');
  std::size_t size = 0;
  if (sodium_base642bin(reinterpret_cast<unsigned char*>(bytes.data()), bytes.size(), text.data(),
                        text.size(), nullptr, &size, nullptr, sodium_base64_VARIANT_ORIGINAL) != 0)
    return std::nullopt;
  bytes.resize(size);
  // libsodium 1.0.18 accepts bytes above 127 as digits.
  if (to_base64(bytes) != text) return std::nullopt;
  return bytes;
}

}  // namespace lifering::base

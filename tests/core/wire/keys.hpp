// Keys that tests know.
#pragma once

#include <array>
#include <cstdint>
#include <lifering/cluster/keyring.hpp>
#include <memory>
#include <string>
#include <vector>

#include "wire/encryption/secret_key.hpp"

namespace lifering::wire::testing {

/// The key of 32 times this byte.
inline key_ptr test_key(std::uint8_t byte) {
  constexpr const char* digits = "0123456789abcdef";
  std::string text;
  for (std::size_t i = 0; i < wire::secret_key::size; ++i)
    text += {digits[byte / 16], digits[byte % 16]};
  return wire::secret_key::from_text(text);
}

/// The same key as text, for keyring::add().
inline std::string test_key_text(std::uint8_t byte) {
  return std::string(test_key(byte)->to_text().view());
}

/// A keyring with the test keys of these bytes, the first of which is the primary key.
inline std::shared_ptr<keyring> test_keyring(encryption_mode mode,
                                             const std::vector<std::uint8_t>& bytes) {
  auto keys = std::make_shared<keyring>();
  for (const auto byte : bytes)
    keys->add(test_key_text(byte));
  keys->set_mode(mode);
  return keys;
}

}  // namespace lifering::wire::testing

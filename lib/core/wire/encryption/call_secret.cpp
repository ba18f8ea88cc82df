#include "wire/encryption/call_secret.hpp"

#include <sodium.h>

#include "base/base64.hpp"
#include "base/check.hpp"

namespace lifering::wire {

std::string make_call_secret() {
  LIFERING_CHECK(sodium_init() >= 0);
  std::string bytes(15, '\0');
  randombytes_buf(bytes.data(), bytes.size());
  return base::to_base64(bytes);
}

std::string sign_call(std::string_view secret, std::string_view method, std::string_view key) {
  if (secret.size() < crypto_generichash_KEYBYTES_MIN ||
      secret.size() > crypto_generichash_KEYBYTES_MAX)
    return {};
  const std::string call = std::string(method).append(1, '\0').append(key);
  std::string digest(18, '\0');  // A multiple of three needs no padding.
  crypto_generichash(reinterpret_cast<unsigned char*>(digest.data()), digest.size(),
                     reinterpret_cast<const unsigned char*>(call.data()), call.size(),
                     reinterpret_cast<const unsigned char*>(secret.data()), secret.size());
  return base::to_base64(digest);
}

bool is_call_signature(std::string_view signature, std::string_view secret, std::string_view method,
                       std::string_view key) {
  const std::string expected = sign_call(secret, method, key);
  return !expected.empty() && signature.size() == expected.size() &&
         sodium_memcmp(signature.data(), expected.data(), expected.size()) == 0;
}

}  // namespace lifering::wire

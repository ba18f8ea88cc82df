#include "wire/encryption/cipher.hpp"

#include <sodium.h>

#include <algorithm>

#include "base/check.hpp"

namespace lifering::wire {

static_assert(nonce_size == crypto_aead_xchacha20poly1305_ietf_NPUBBYTES);
static_assert(tag_size == crypto_aead_xchacha20poly1305_ietf_ABYTES);

encryption_nonce random_nonce() {
  encryption_nonce nonce;
  randombytes_buf(nonce.data(), nonce.size());
  return nonce;
}

void encrypt_payload(const secret_key& key, const encryption_nonce& nonce, bytes_view header,
                     std::span<std::uint8_t> payload) {
  LIFERING_CHECK(payload.size() >= encryption_size);
  std::copy(nonce.begin(), nonce.end(), payload.begin());
  const auto body = payload.subspan(nonce_size, payload.size() - encryption_size);
  // The underlying stream cipher allows encrypting in place.
  crypto_aead_xchacha20poly1305_ietf_encrypt_detached(
      body.data(), body.data() + body.size(), nullptr, body.data(), body.size(), header.data(),
      header.size(), nullptr, nonce.data(), key.data());
}

bool decrypt_payload(const key_set& candidates, bytes_view header, bytes_view payload,
                     std::vector<std::uint8_t>& body) {
  if (payload.size() < encryption_size) return false;
  const auto nonce = payload.first(nonce_size);
  const auto encrypted = payload.subspan(nonce_size, payload.size() - encryption_size);
  const auto tag = payload.last(tag_size);
  body.resize(encrypted.size());
  return std::any_of(candidates.keys.begin(), candidates.keys.end(), [&](const key_ptr& key) {
    return crypto_aead_xchacha20poly1305_ietf_decrypt_detached(
               body.data(), nullptr, encrypted.data(), encrypted.size(), tag.data(), header.data(),
               header.size(), nonce.data(), key->data()) == 0;
  });
}

}  // namespace lifering::wire

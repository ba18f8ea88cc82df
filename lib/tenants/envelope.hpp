// Encrypts and authenticates messages with XChaCha20-Poly1305, under a key that is derived from the
// cluster's encryption key. Without an encryption key it uses zeros, which still detects junk.
#pragma once

#include <sodium.h>

#include <array>
#include <atomic>
#include <cstdint>
#include <lifering/cluster/keyring.hpp>
#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "base/bytes.hpp"
#include "base/check.hpp"
#include "tenants/format.hpp"

namespace lifering::tenants_detail {

/// Encrypts and authenticates the messages between members.
class envelope {
 public:
  /// A message is valid only in this cluster and group. `keys` may be null.
  envelope(std::shared_ptr<keyring> keys, const std::string& cluster, const std::string& group)
      : keyring_(keys ? std::move(keys) : std::make_shared<keyring>()),
        scope_(std::to_string(cluster.size()) + ':' + cluster + std::to_string(group.size()) + ':' +
               group) {
    LIFERING_CHECK(sodium_init() >= 0);
    randombytes_buf(nonce_start_.data(), nonce_start_.size());
  }

  /// Encrypts a message. It can be opened only with the same `context`, which is not transmitted.
  std::string seal(std::string_view plain, const std::string& context) const {
    std::string id;
    secret key;
    do {  // Retry if the key was removed from the keyring between ids() and derive().
      const auto ids = keyring_->ids();
      id = ids.empty() || keyring_->mode() == encryption_mode::off ? "" : ids.front();
    } while (!derive(id, key));

    const std::string scope = scope_ + context;
    sealed_message out{std::move(id), std::string(nonce_start_.begin(), nonce_start_.end()),
                       std::string(plain.size() + tag_size, '\0')};
    base::append_big_endian(out.nonce, nonces_used_++, 8);
    crypto_aead_xchacha20poly1305_ietf_encrypt(
        bytes(out.ciphertext.data()), nullptr, bytes(plain.data()), plain.size(),
        bytes(scope.data()), scope.size(), nullptr, bytes(out.nonce.data()), key.bytes.data());
    return encode(out);
  }

  /// Decrypts a message. Returns nothing if it is not authentic.
  std::optional<std::string> open(std::string_view received, const std::string& context) const {
    sealed_message in;
    secret key;
    if (!decode(received, in) || in.nonce.size() != nonce_size || in.ciphertext.size() < tag_size ||
        !derive(in.key_id, key))
      return std::nullopt;
    if (in.key_id.empty() && keyring_->mode() == encryption_mode::require) return std::nullopt;
    const std::string scope = scope_ + context;
    std::string plain(in.ciphertext.size() - tag_size, '\0');
    const int failure = crypto_aead_xchacha20poly1305_ietf_decrypt(
        bytes(plain.data()), nullptr, nullptr, bytes(in.ciphertext.data()), in.ciphertext.size(),
        bytes(scope.data()), scope.size(), bytes(in.nonce.data()), key.bytes.data());
    if (failure != 0) return std::nullopt;
    return plain;
  }

  /// Unpredictable bytes.
  static std::string random_bytes(std::size_t count) {
    std::string made(count, '\0');
    randombytes_buf(made.data(), made.size());
    return made;
  }

 private:
  static constexpr std::size_t nonce_size = crypto_aead_xchacha20poly1305_ietf_NPUBBYTES;
  static constexpr std::size_t tag_size = crypto_aead_xchacha20poly1305_ietf_ABYTES;

  /// The key with which messages are encrypted.
  struct secret {
    ~secret() { sodium_memzero(bytes.data(), bytes.size()); }
    std::array<std::uint8_t, 32> bytes{};
  };

  /// Derives the message key from the encryption key `id`. Returns false if that is unknown.
  bool derive(const std::string& id, secret& key) const {
    return id.empty() || keyring_->derive(id, "tenants", key.bytes);
  }

  static unsigned char* bytes(char* text) { return reinterpret_cast<unsigned char*>(text); }
  static const unsigned char* bytes(const char* text) {
    return reinterpret_cast<const unsigned char*>(text);
  }

  const std::shared_ptr<keyring> keyring_;
  /// The cluster and group names, which are authenticated with each message.
  const std::string scope_;
  /// A nonce is these random bytes and a counter, which saves a system call for each message.
  std::array<char, nonce_size - 8> nonce_start_{};
  mutable std::atomic<std::uint64_t> nonces_used_{0};
};

}  // namespace lifering::tenants_detail

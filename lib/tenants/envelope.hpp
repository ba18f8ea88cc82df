// Encrypts and authenticates messages with XChaCha20-Poly1305, under a key that is derived from the
// cluster's encryption key. Without an encryption key it uses zeros, which still detects junk.
//
// A message is the encryption key's id with its size in front, the nonce, the ciphertext and a tag.
#pragma once

#include <sodium.h>

#include <array>
#include <cstdint>
#include <lifering/cluster/keyring.hpp>
#include <memory>
#include <optional>
#include <string>
#include <type_traits>
#include <utility>

#include "base/check.hpp"
#include "tenants/format.hpp"

namespace lifering::tenants_detail {

/// Encrypts and authenticates the messages between members.
class envelope {
 public:
  /// A message is valid only in this cluster and group. `keys` may be null.
  envelope(std::shared_ptr<keyring> keys, const std::string& cluster, const std::string& group)
      : keyring_(keys ? std::move(keys) : std::make_shared<keyring>()) {
    LIFERING_CHECK(sodium_init() >= 0);
    put(scope_, cluster);
    put(scope_, group);
  }

  /// Encodes and encrypts a message.
  template <class Message>
  std::string seal(const Message& message) const {
    std::string id;
    secret key;
    do {  // Repeat if the key was removed from the keyring between ids() and derive().
      const auto ids = keyring_->ids();
      id = ids.empty() || keyring_->mode() == encryption_mode::off ? "" : ids.front();
    } while (!derive(id, key));

    const std::string plain = encode(message), scope = scope_of<Message>();
    std::string out;
    put(out, id);
    const std::size_t start = out.size();
    out.resize(start + nonce_size + plain.size() + tag_size);
    unsigned char* const nonce = bytes(out.data()) + start;
    randombytes_buf(nonce, nonce_size);
    crypto_aead_xchacha20poly1305_ietf_encrypt(nonce + nonce_size, nullptr, bytes(plain.data()),
                                               plain.size(), bytes(scope.data()), scope.size(),
                                               nullptr, nonce, key.bytes.data());
    return out;
  }

  /// Decrypts and decodes a message. Returns nothing if it is not authentic or is malformed.
  template <class Message>
  std::optional<Message> open(std::string_view in) const {
    std::string id;
    secret key;
    if (!take(in, id) || in.size() < nonce_size + tag_size || !derive(id, key)) return std::nullopt;
    if (id.empty() && keyring_->mode() == encryption_mode::require) return std::nullopt;
    const std::string scope = scope_of<Message>();
    std::string plain(in.size() - nonce_size - tag_size, '\0');
    const int failure = crypto_aead_xchacha20poly1305_ietf_decrypt(
        bytes(plain.data()), nullptr, nullptr, bytes(in.data()) + nonce_size,
        in.size() - nonce_size, bytes(scope.data()), scope.size(), bytes(in.data()),
        key.bytes.data());
    return failure == 0 ? decode<Message>(plain) : std::nullopt;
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

  /// The associated data for the AEAD cipher. It differs by direction, so that an echoed request
  /// can't pass as a reply.
  template <class Message>
  std::string scope_of() const {
    return scope_ + (std::is_same_v<Message, request> ? '>' : '<');
  }

  static unsigned char* bytes(char* text) { return reinterpret_cast<unsigned char*>(text); }
  static const unsigned char* bytes(const char* text) {
    return reinterpret_cast<const unsigned char*>(text);
  }

  const std::shared_ptr<keyring> keyring_;
  std::string scope_;  ///< The cluster and group names, which are authenticated with each message.
};

}  // namespace lifering::tenants_detail

// Encryption: XChaCha20-Poly1305 over a packet's body, with its header as authenticated data.
//
//   payload of an encrypted packet:  nonce (24) | ciphertext (as long as the body) | tag (16)
//
// We use XChaCha20 because its nonces of 192 bits can safely be chosen at random for any number of
// packets. With the 96 bits of AES-GCM, NIST allows only 2^32 packets per key, which a busy cluster
// sends within days.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <span>
#include <vector>

#include "wire/encryption/key_set.hpp"
#include "wire/envelope.hpp"

namespace lifering::wire {

inline constexpr std::size_t nonce_size = 24;
inline constexpr std::size_t tag_size = 16;
/// The bytes that the cipher adds around the ciphertext.
inline constexpr std::size_t encryption_size = nonce_size + tag_size;

/// How many bytes encryption adds to a packet: the nonce, the tag, and the field with the packet's
/// sequence number.
inline constexpr std::size_t encryption_overhead = encryption_size + 9;

using encryption_nonce = std::array<std::uint8_t, nonce_size>;

/// A new nonce from the system's random generator. We call the system for every packet, because a
/// generator or counter of our own would repeat its values after a fork() or in a cloned virtual
/// machine.
encryption_nonce random_nonce();

/// Encrypts in place: `payload` has room for the nonce, then the body, then room for the tag.
void encrypt_payload(const secret_key& key, const encryption_nonce& nonce, bytes_view header,
                     std::span<std::uint8_t> payload);

/// Tries each key, and writes the decrypted body to `body`. Returns false if no key fits. A wrong
/// key can't be told apart from a damaged or forged packet.
bool decrypt_payload(const key_set& candidates, bytes_view header, bytes_view payload,
                     std::vector<std::uint8_t>& body);

}  // namespace lifering::wire

// Encryption: XChaCha20-Poly1305 over a packet's body, with its header as authenticated data.
//
//   payload of an encrypted packet:  nonce (24) | ciphertext (as long as the body) | tag (16)
//
// Nonces of 192 bits can be drawn at random for ever: with the 96 bits of other AEADs, 2^32 packets
// under one key are the bound that NIST allows, which a busy cluster sends within days.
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
inline constexpr std::size_t encryption_size = nonce_size + tag_size;

/// Bytes that encrypting adds to a packet: nonce, tag and the field of the sequence number.
inline constexpr std::size_t encryption_overhead = encryption_size + 9;

using encryption_nonce = std::array<std::uint8_t, nonce_size>;

/// Fresh from the system's generator. Drawn anew for every packet, so that a process that was
/// forked or a machine that was copied while it ran doesn't use one twice.
encryption_nonce random_nonce();

/// Encrypts in place: `payload` has room for the nonce, then the body, then room for the tag.
void encrypt_payload(const secret_key& key, const encryption_nonce& nonce, bytes_view header,
                     std::span<std::uint8_t> payload);

/// Opens with whichever key fits and overwrites `body`; false if none does, which is all that can
/// be known: a wrong key, a changed bit and a forgery look alike.
bool decrypt_payload(const key_set& with, bytes_view header, bytes_view payload,
                     std::vector<std::uint8_t>& body);

}  // namespace lifering::wire

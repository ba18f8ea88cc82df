// The bytes of a connection that stays open between two members: handshake, frames and encryption.
// It uses no socket and no clock.
//
//     dialer                    acceptor
//     greeting          -->
//                       <--     greeting, hello
//     hello, messages   -->
//
// A frame is a little-endian length of 8 bytes and a body. A greeting has the protocol's name and
// versions, 16 random bytes, and the id of the encryption key, if there is one. With a key, all
// later frames are encrypted by ChaCha20-Poly1305. The nonce is the frame's number, and each
// direction has a key that is derived from the encryption key and both greetings. So the hello is
// fresh proof of the key, and no frame can be replayed, skipped, reordered or reflected.
// Without a key, frames are plain text, and nothing is authenticated.
#pragma once

#include <array>
#include <cstdint>
#include <lifering/cluster/keyring.hpp>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>

namespace lifering::wire {

/// The protocol that runs on a channel. lib/protocols.md has the rules for versions.
struct channel_protocol {
  /// The first bytes of the greeting. They must not be a prefix of another protocol's magic.
  std::string_view magic;
  std::string_view name;  ///< For error messages.
  std::uint8_t version;
  std::uint8_t oldest_version;  ///< The oldest version of a peer that this build can read.
  std::uint8_t oldest_reader;   ///< The oldest version of a peer that can read this build.
  std::size_t max_frame;  ///< The size limit in bytes after the peer's hello, including the tag.
};

/// One end of a connection. It can't be copied, because the copy would reuse nonces.
class secure_channel {
 public:
  /// `keys` may be null. `hello` tells the peer who we are, in at most 496 bytes.
  secure_channel(const channel_protocol& protocol, std::shared_ptr<const keyring> keys, bool dials,
                 std::string hello);
  secure_channel(const secure_channel&) = delete;
  secure_channel& operator=(const secure_channel&) = delete;
  ~secure_channel();

  /// Removes a frame from the front of `input`, and decrypts it in place. The first frame is the
  /// peer's hello, which the caller must check. The result points into the input's buffer. Returns
  /// nothing if the frame is incomplete, or after an error.
  std::optional<std::string_view> receive(std::span<char>& input);
  /// Appends a frame to output(). The peer's hello must have arrived.
  void send(std::string_view body);
  /// The bytes to write. The caller erases what it has written.
  std::string& output() { return output_; }

  /// Whether the peers have agreed on a key. Only then does the hello prove anything.
  bool is_encrypted() const noexcept { return is_encrypted_; }
  /// Whether the keyring still allows this connection's encryption key, or its lack of one. The
  /// caller checks this regularly, and closes the connection if it is false.
  bool encryption_is_current() const;
  /// Once this is an error, the connection must be closed. The errors are errc::not_a_member for
  /// another protocol, errc::wrong_version and errc::wrong_key.
  const result<>& status() const { return status_; }

 private:
  enum class awaited_frame : std::uint8_t { greeting, hello, message };
  /// The encryption state of one direction of the connection.
  struct direction {
    std::array<std::uint8_t, 32> key{};
    std::uint64_t frames = 0;  ///< The number of frames so far, which is the next nonce.
    std::array<std::uint8_t, 12> next_nonce();
  };

  /// The id of the encryption key for new connections, or an empty string if we don't encrypt.
  std::string primary_key_id() const;
  void send_greeting(std::string key_id);
  result<> on_greeting(std::string_view peer_greeting);
  /// Derives the keys of both directions, if the connection is to be encrypted.
  result<> begin_encryption(std::string_view peer_greeting);
  result<> wrong_protocol() const;
  void append_frame(std::string_view body);

  const channel_protocol protocol_;
  const std::shared_ptr<const keyring> keys_;
  const bool is_dialer_;
  const std::string hello_;
  std::string greeting_;  ///< Ours, which is kept to derive the keys.
  std::string key_id_;    ///< The dialer chooses it. Empty if the connection is not encrypted.
  awaited_frame awaited_ = awaited_frame::greeting;
  bool is_encrypted_ = false;
  direction sending_;
  direction receiving_;
  std::string output_;
  result<> status_;
};

}  // namespace lifering::wire

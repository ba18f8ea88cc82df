// The byte stream of one connection: handshake, frames and encryption. Knows no socket.
//
// A frame is a length of 8 bytes and a body. Each side first sends a greeting (protocol name,
// random nonce, id of a key or none), the dialer first; then a hello (session id, settings). With a
// key, all frames after the greetings are encrypted by ChaCha20-Poly1305, with the frame's number
// as nonce and a key for each direction that is derived from the cluster's key and both greetings.
// So no frame can be replayed, reordered or reflected.
#pragma once

#include <array>
#include <lifering/keyring.hpp>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "shards/message.hpp"

namespace lifering::shards::detail {

/// From the system's generator.
std::uint64_t random_number();

struct credentials {
  std::string cluster;
  options settings;
  std::shared_ptr<const keyring> keys;  ///< May be null.
  session_id session = 0;
};

class framing {
 public:
  framing(const credentials& ours, bool dials);
  ~framing();

  /// Consumes the whole frames at the front of `input`, which it overwrites, and returns their
  /// size.
  std::size_t consume(std::span<char> input, std::vector<message>& messages);
  void send(const message& what);
  /// The bytes to write. The caller erases what it has written.
  std::string& output();

  /// 0 until the handshake is complete.
  session_id peer() const { return peer_; }
  /// Unless empty, the reason why the connection must be closed.
  const std::string& fault() const { return fault_; }
  /// Whether the keyring still allows this connection's key, or its lack of one.
  bool key_is_current() const;

 private:
  struct direction {
    std::array<std::uint8_t, 32> key{};
    std::uint64_t frames = 0;
    std::array<std::uint8_t, 12> next_nonce();
  };

  void send_greeting();
  void on_greeting(std::string_view theirs);
  void on_frame(std::span<char> frame, std::vector<message>& messages);
  void send_frame(std::string_view body);
  std::string primary_key() const;
  std::string compatibility() const;

  const credentials& ours_;
  const bool dials_;
  std::string key_id_;
  std::string greeting_;
  bool greeted_ = false;
  bool encrypted_ = false;
  direction sending_;
  direction receiving_;
  session_id peer_ = 0;
  std::string batch_;  ///< Messages for the next frame.
  std::string output_;
  std::string fault_;
};

}  // namespace lifering::shards::detail

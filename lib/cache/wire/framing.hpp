// The byte stream of one connection: handshake, frames and encryption. Knows no socket.
//
// A frame is a length of 8 bytes and a body. Each side first sends a greeting (protocol name,
// versions, random nonce, id of a key or none), the dialer first; then a hello (session id, proof,
// settings). With a key, all frames after the greetings are encrypted by ChaCha20-Poly1305, with
// the frame's number as nonce and a key for each direction that is derived from the cluster's key
// and both greetings. So no frame can be replayed, reordered or reflected.
//
// Whoever answers at an address that gossip has announced is believed. But anybody can dial us and
// claim any session id. So each session has a secret, which it tells only to those whom it dials,
// while those who dial it get only the secret's fingerprint. An accepted connection carries no
// message until its secret matches the fingerprint that we got by dialing, or from the view.
#pragma once

#include <array>
#include <lifering/cluster/keyring.hpp>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "cache/wire/message.hpp"

namespace lifering::cache_detail {

/// From the system's generator.
std::uint64_t random_number();

/// The version that this build speaks, the oldest that it reads, and the oldest that can read it.
/// They follow the rules of gossip's versions; see lib/protocols.md.
inline constexpr std::uint8_t protocol_version = 6;
inline constexpr std::uint8_t oldest_version = 5;
inline constexpr std::uint8_t oldest_reader = 5;

std::uint64_t fingerprint_of(std::uint64_t secret);

struct credentials {
  std::string cluster;
  cache_node_options settings;
  std::shared_ptr<const keyring> keys;  ///< May be null.
  session_id session = 0;
  std::uint64_t secret = 0;
  bool has_group = false;
};

class framing {
 public:
  framing(const credentials& ours, bool dials);
  ~framing();

  /// Consumes the whole frames at the front of `input`, which it overwrites, and returns their
  /// size. It stops after the handshake until the peer is believed.
  std::size_t consume(std::span<char> input, std::vector<message>& messages);
  void send(const message& what);
  /// A receipt is a frame without messages; see liveness.hpp.
  void send_receipt() { send_frame({}); }
  /// Whether a receipt has arrived since the last call.
  bool take_receipt() { return std::exchange(has_receipt_, false); }
  /// Nodes of version 5 send none.
  bool peer_sends_receipts() const { return peer_version_ >= 6; }
  /// The bytes to write. The caller erases what it has written.
  std::string& output();
  /// Frees the memory for output, if there is none to write.
  void release_buffers();

  /// 0 until the handshake is complete.
  session_id peer() const { return peer_; }
  /// That of the peer's secret, once the handshake is complete.
  std::uint64_t fingerprint() const { return fingerprint_; }
  /// Whether the peer's messages are read. That is so at once if we have dialed.
  bool is_believed() const { return peer_ != 0 && (dials_ || confirmed_); }
  /// Believes the peer from now on if this fingerprint, which is known to be its session's, fits.
  void confirm(std::uint64_t known) {
    confirmed_ = confirmed_ || (peer_ != 0 && known == fingerprint_);
  }
  /// Whether the fault is a node of our service that differs in its version or in a setting, and
  /// that may have a group.
  bool met_incompatible_group() const { return met_incompatible_group_; }
  /// Whether it has said that it has one. A node of another version can't.
  bool peer_has_group() const { return peer_has_group_; }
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
  void send_hello();
  void on_hello(std::string_view theirs);
  void on_frame(std::span<char> frame, std::vector<message>& messages);
  void send_frame(std::string_view body);
  std::string primary_key() const;
  std::string service() const { return ours_.cluster + "/" + ours_.settings.name; }

  const credentials& ours_;
  const bool dials_;
  std::string key_id_;
  std::string greeting_;
  bool greeted_ = false;
  std::uint8_t peer_version_ = 0;
  bool encrypted_ = false;
  direction sending_;
  direction receiving_;
  session_id peer_ = 0;
  std::uint64_t fingerprint_ = 0;
  bool confirmed_ = false;
  bool has_receipt_ = false;
  bool peer_has_group_ = false;
  bool met_incompatible_group_ = false;
  std::string batch_;  ///< Messages for the next frame.
  std::string output_;
  std::string fault_;
};

}  // namespace lifering::cache_detail

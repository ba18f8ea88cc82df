// The messages of one connection between cache nodes, on a secure_channel. It uses no socket.
// Each side's hello has its node id, the proof of that id, and its settings.
//
// A node that responds at an address which gossip has announced is trusted. But anybody can dial us
// and claim any node id. So each node has a secret, which it sends only on connections that it
// dials. On connections that it accepts, it sends only a *commitment*, the hash of the secret. An
// accepted connection is *authenticated*, and its messages are read, once its secret matches the
// commitment that we got by dialing that node or from the view.
#pragma once

#include <lifering/cluster/keyring.hpp>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "cache/wire/message.hpp"
#include "wire/encryption/secure_channel.hpp"

namespace lifering::cache_detail {

/// Returns a random number from the operating system's secure generator.
std::uint64_t random_number();

/// The version of the protocol that this build implements. lib/protocols.md has the rules for
/// versions.
inline constexpr std::uint8_t protocol_version = 1;
/// The oldest version of a peer that this build can read.
inline constexpr std::uint8_t oldest_version = 1;
/// The oldest version of a peer that can read this build's messages.
inline constexpr std::uint8_t oldest_reader = 1;

/// The hash by which others can recognize a node's secret without knowing it.
std::uint64_t commitment_to(std::uint64_t secret);

/// What this node presents in a handshake.
struct credentials {
  std::string cluster;  ///< The name of the cluster.
  node_settings settings;
  std::shared_ptr<const keyring> keys;  ///< The encryption keys, or null if the cluster has none.
  node_id id = 0;
  std::uint64_t secret = 0;  ///< A random number by which the node proves that `id` is its own.
  bool has_group = false;    ///< Whether the node already belongs to a cache group.
};

/// Turns messages into the bytes of one connection and back, with handshake and encryption.
class framing {
 public:
  framing(const credentials& identity, bool dials);

  /// Decodes the complete frames at the front of `input` into `messages`, and returns how many
  /// bytes it has used. Decryption overwrites those bytes. On a connection that the peer has
  /// dialed, it stops after the handshake until the caller has verified the peer's id with
  /// authenticate().
  std::size_t consume(std::span<char> input, std::vector<message>& messages);
  void send(const message& outgoing);
  /// Confirms that we have read the peer's messages, by sending an empty frame; see liveness.hpp.
  void send_receipt() { channel_.send({}); }
  /// Whether the peer has confirmed any of our messages with a receipt since the last call.
  bool take_receipt() { return std::exchange(has_receipt_, false); }
  /// The bytes to write. The caller erases what it has written.
  std::string& output();
  /// Frees the output buffers if they are empty.
  void release_buffers();

  /// The peer's node id, or 0 until the handshake is complete.
  node_id peer() const { return peer_; }
  /// The hash of the secret by which the peer proves its id. It is valid after the handshake.
  std::uint64_t commitment() const { return commitment_; }
  /// Whether the peer's node id is verified, so that its messages may be read. If we have dialed
  /// the peer, we trust the id in its handshake. If the peer has dialed us, authenticate() must
  /// succeed.
  bool is_authenticated() const { return peer_ != 0 && (is_dialer_ || is_verified_); }
  /// Authenticates the peer if the hash of its secret equals `known`, the hash that a trusted
  /// source gives for its node id.
  void authenticate(std::uint64_t known) {
    is_verified_ = is_verified_ || (peer_ != 0 && known == commitment_);
  }
  /// Whether the handshake failed because the peer has an incompatible version or `shard_bits`, and
  /// the peer may belong to a running cache group. We must then not bootstrap a second group.
  bool met_incompatible_group() const { return met_incompatible_group_; }
  /// Whether the peer said in the handshake that it belongs to a cache group. It is false if the
  /// handshake ended earlier, because of an incompatible version.
  bool peer_has_group() const { return peer_has_group_; }
  /// The reason why the connection must be closed, or an empty string.
  const std::string& error() const { return error_; }
  /// Whether the keyring still allows this connection's encryption key, or its lack of one.
  bool encryption_is_current() const { return channel_.encryption_is_current(); }

 private:
  /// Records the error for which the connection must be closed.
  void fail(std::string reason) { error_ = std::move(reason); }
  std::string own_hello() const;
  void on_hello(std::string_view hello);
  void on_frame(std::string_view body, std::vector<message>& messages);
  std::string service_name() const { return identity_.cluster + "/" + identity_.settings.name; }

  const credentials& identity_;
  const bool is_dialer_;  ///< We have opened this connection, rather than accepted it.
  wire::secure_channel channel_;
  node_id peer_ = 0;
  std::uint64_t commitment_ = 0;  ///< The hash of the peer's secret.
  bool is_verified_ = false;      ///< authenticate() has confirmed the peer's node id.
  /// The peer has confirmed our messages since the last take_receipt().
  bool has_receipt_ = false;
  bool peer_has_group_ = false;  ///< The peer's handshake said that it belongs to a cache group.
  /// The handshake failed because of the peer's version or settings, and the peer may belong to a
  /// running cache group.
  bool met_incompatible_group_ = false;
  std::string next_frame_;  ///< Messages for the next frame.
  std::string error_;
};

}  // namespace lifering::cache_detail

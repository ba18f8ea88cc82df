// The bytes between two routers, in the frames of a secure channel. It performs no I/O.
#pragma once

#include <memory>
#include <string>
#include <string_view>

#include "wire/encryption/secure_channel.hpp"

namespace lifering::http_detail {

/// One end of an encrypted hop. Unlike the channel itself, it refuses a peer that has no key.
class hop_channel {
 public:
  /// The number of bytes that is_greeting() requires.
  static constexpr std::size_t recognized_size = 2;

  /// Whether a connection that begins with these bytes is a channel. No HTTP request begins so.
  static bool is_greeting(std::string_view first) noexcept { return first[1] == '\0'; }

  hop_channel(std::shared_ptr<const keyring> keys, bool dials);

  /// Appends to `text` the content of each frame that `bytes` completes.
  void receive(std::string_view bytes, std::string& text);

  /// Adds to the output. During the handshake, the text waits for its end.
  void send(std::string_view text);

  /// Takes the bytes to write.
  std::string take_output();

  /// Whether the peer has proved that it has the key.
  bool is_open() const noexcept { return is_open_; }

  /// Whether only a part of a frame has arrived.
  bool is_within_frame() const noexcept { return !unread_.empty(); }

  /// Whether the keyring still allows this connection's key.
  bool is_current() const { return channel_.encryption_is_current(); }

  /// Once this is an error, the connection must be closed.
  const result<>& status() const noexcept { return status_; }

 private:
  void on_hello();

  lifering::wire::secure_channel channel_;
  bool is_open_ = false;
  std::string unread_;
  std::string unsent_;
  result<> status_;
};

}  // namespace lifering::http_detail

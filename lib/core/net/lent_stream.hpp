// A connection on the gossip port that the network driver lends to a component's thread.
//
// Its dialer begins with a *preamble*: `magic`, and a tag of 8 bytes that names the component. A
// socket then belongs to that thread alone. A stream of the application's transport stays on the
// strand, which copies the bytes.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "base/threads/mutex.hpp"
#include "net/connection.hpp"

namespace lifering::net {

class lent_stream final : public connection_user, public std::enable_shared_from_this<lent_stream> {
 public:
  static constexpr std::string_view magic = "LRlink\r\n";
  static constexpr std::size_t preamble_size = magic.size() + 8;
  static std::string preamble(std::uint64_t tag);
  static std::uint64_t tag_in(std::string_view preamble);

  using poster = std::function<void(std::function<void()>)>;

  ~lent_stream();

  // For the component's thread. None of these waits.

  /// `wake` is called under a mutex when read() or write() may succeed, or descriptor() has
  /// changed.
  void notify(std::function<void()> wake);
  /// The socket to wait for instead, or -1.
  int descriptor() const;
  /// Both return the number of bytes, which may be 0, or nothing once the connection has ended.
  std::optional<std::size_t> read(std::span<char> into);
  std::optional<std::size_t> write(std::string_view bytes);
  void close();

  // For the strand, on which `post` runs a function.

  /// Takes an accepted connection, and what has been read after the preamble.
  void adopt(std::unique_ptr<connection> accepted, std::string received, poster post);
  /// Takes a connection that has yet to connect, or null.
  void dial(std::unique_ptr<connection> made, poster post);
  /// Closes the connection, unless its socket has been lent.
  void end();
  bool needs_strand() const { return connection_ != nullptr; }

 private:
  /// The most bytes that wait in either direction.
  static constexpr std::size_t max_buffered = 256 << 10;

  void connected(std::error_code error) override;
  void read_completed(std::error_code error, std::size_t size) override;
  void write_completed(std::error_code error, std::size_t size) override;
  /// Begins the read and the write that are possible.
  void pump();
  void request_pump() LIFERING_REQUIRES(mutex_);

  mutable base::mutex mutex_;
  std::function<void()> wake_ LIFERING_GUARDED_BY(mutex_) = [] {};
  poster post_ LIFERING_GUARDED_BY(mutex_);  ///< Set while the strand has the connection.
  int descriptor_ LIFERING_GUARDED_BY(mutex_) = -1;
  std::string inbound_ LIFERING_GUARDED_BY(mutex_);
  std::string outbound_ LIFERING_GUARDED_BY(mutex_);
  bool is_relayed_ LIFERING_GUARDED_BY(mutex_) = false;
  bool has_ended_ LIFERING_GUARDED_BY(mutex_) = false;

  // Only the strand uses these.
  std::unique_ptr<connection> connection_;
  std::vector<std::uint8_t> reading_;
  std::string writing_;
  bool is_reading_ = false;
};

}  // namespace lifering::net

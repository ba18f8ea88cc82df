// The connections on which members carry the tenants' messages, on the streams of lib/net.
//
// A member dials a holder when it first has a request for it, and gets the replies on the same
// connection. A frame is a length of 4 bytes, big-endian, and a sealed message. Each message is
// authenticated by itself and may be lost or repeated, so there is no handshake, and a connection
// has no state that is worth keeping.
//
// Until a connection has brought an authentic message, it may send only a small frame, and the
// number and the lifetime of such connections are limited. So a dialer begins with a short request
// that asks for nothing, and doesn't wait for the reply.
//
// A proxy accepts connections and bytes for a dead peer. So a member confirms what it reads by an
// empty frame, once a second, and a dialer gives a connection up that stays silent.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <lifering/tenants.hpp>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

namespace lifering::tenants_detail {

/// Sends requests and replies, on a thread of its own. Thread-safe.
class links {
 public:
  /// Identifies a connection that a peer has dialed.
  using link_id = std::uint64_t;

  /// Its functions are called on the thread of the connections, and must not block.
  class listener {
   public:
    /// Returns whether the message is authentic. If so, reply() should follow.
    virtual bool on_request(link_id from, std::string_view message) = 0;
    /// Returns the number of the request that is answered, or nothing if the message is no reply.
    virtual std::optional<std::uint64_t> on_reply(const std::string& address,
                                                  std::string_view message) = 0;
    /// No reply will come to that request.
    virtual void on_failure(const std::string& address, std::uint64_t number,
                            const std::string& reason) = 0;
    /// Connections to that address have been failing for some seconds.
    virtual void on_unreachable(const std::string& address, const std::string& reason) = 0;
    /// Connections to our own port fail.
    virtual void on_port_trouble(const std::string& text) = 0;
    /// An authentic request that asks for nothing.
    virtual std::string first_message() const = 0;

   protected:
    ~listener() = default;
  };

  /// Listens, or throws std::system_error.
  links(cluster& members, const tenants_options& options, listener& events);
  ~links();

  /// The address at which peers reach us.
  const std::string& address() const;
  void start();
  /// Waits for the listener's functions that are running.
  void flush();
  /// Gives the last replies a moment, closes everything, and ends the thread.
  void stop();

  void send(const std::string& address, std::uint64_t number, std::string message);
  void reply(link_id to, std::string message);

 private:
  class driver;
  const std::unique_ptr<driver> driver_;
};

/// The reply to something that is no authentic message.
inline constexpr const char* bad_message_text =
    "this is no message of a member; check that both have the same cluster id, keys and "
    "tenants_options::name, and that the transport keeps every byte\n";

}  // namespace lifering::tenants_detail

// A simulated member's end of the wire: the real codec and, with an encryption key, the real
// handshakes. It stands where net::driver has its sockets.
#pragma once

#include <cstdint>
#include <lifering/cluster/keyring.hpp>
#include <map>
#include <memory>
#include <span>
#include <vector>

#include "sim/language/member_set.hpp"
#include "wire/codec.hpp"
#include "wire/encryption/handshake.hpp"

namespace lifering::sim {

class cluster;

class member_wire {
 public:
  using bytes_view = std::span<const std::uint8_t>;

  /// `keys` may be null.
  member_wire(cluster& around, member_id id, std::shared_ptr<const keyring> keys);

  /// Takes the codec's overhead out of the protocol's budgets.
  void set_budgets(swim::config& settings) const;

  // The protocol's effects.
  void send(const swim::send_datagram& what, const swim::packet& content);
  void send(swim::stream_id stream, const swim::packet& content);
  void open(const swim::open_stream& what);
  void hold(swim::stream_id stream);
  void close(swim::stream_id stream);

  // What arrives. Each passes an input to the member, which may end and destroy this object.
  void on_datagram(const endpoint& from, bytes_view bytes);
  void on_accepted(swim::stream_id stream, const endpoint& from);
  void on_frame(swim::stream_id stream, bytes_view bytes);
  void on_ended(swim::stream_id stream, std::error_code error);

 private:
  struct stream_state {
    wire::stream_handshake handshake;
    std::vector<swim::packet> held{};  ///< The frames that wait for the handshake.
  };

  void send_frame(swim::stream_id stream, const swim::packet& content,
                  const wire::handshake_numbers& numbers);
  void send_handshake(swim::stream_id stream, const wire::handshake_numbers& numbers);
  void send_encoded(swim::stream_id stream);
  /// Ends a stream whose frame can't be decrypted.
  void on_mismatch(swim::stream_id stream, bytes_view frame, std::error_code error);
  void end(swim::stream_id stream, std::error_code error);
  /// Reports a violation if `encoded_` is too large for its content or for `limit`.
  void check_size(const swim::packet& content, std::size_t limit);
  void report(wire::decode_error error);

  cluster& cluster_;
  const member_id id_;
  wire::codec codec_;
  wire::datagram_handshake handshake_;
  std::map<swim::stream_id, stream_state> streams_;
  std::vector<std::uint8_t>& encoded_;
  std::size_t reply_budget_ = 0;  ///< Bytes that the last datagram's source may get if unverified.
};

}  // namespace lifering::sim

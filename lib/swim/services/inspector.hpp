// Inspections: finding out what listens at an address, over UDP and TCP separately. They are for
// processes that failed to become members, so they need no admission and change no view.
//
// If only TCP is answered, a second stream asks whether our datagrams have arrived, which tells in
// which direction UDP is blocked.
#pragma once

#include <array>
#include <cstdint>
#include <map>

#include "swim/membership/joiner.hpp"
#include "swim/membership/stream_sessions.hpp"
#include "swim/state/shared_state.hpp"

namespace lifering::swim {

class inspector {
 public:
  inspector(shared_state& shared, stream_sessions& streams, const joiner& joins)
      : shared_(shared), streams_(streams), joiner_(joins) {}

  void inspect(const inspect_command& command);
  void on_port_closed(const endpoint& address);

  // True if the packet belongs to an inspection.
  bool on_datagram(const endpoint& from, const packet& content);
  bool on_frame(stream_id stream, const packet& content);

  void advance();
  base::time_point next_deadline() const noexcept;
  void stop();

  static constexpr std::size_t inspections_max = 16;

 private:
  struct attempt {
    command_id id;
    endpoint address;
    inspection found{};
    base::time_point next_try{};  ///< `never` once UDP has a result.
    unsigned tries = 0;
    bool stream_is_open = false;
    bool asked_again = false;
  };

  void send_datagram(std::uint64_t sequence, attempt& at);
  void open_stream(std::uint64_t sequence, attempt& at);
  void take(attempt& at, const sender& from, const inspect_reply& reply) const;
  void conclude();

  shared_state& shared_;
  stream_sessions& streams_;
  const joiner& joiner_;
  std::map<std::uint64_t, attempt> attempts_;  ///< By sequence number.
  std::array<std::uint64_t, 16> heard_{};      ///< The latest sequence numbers that came by UDP.

  /// Half a probe timeout apart. Linux reports a closed port to one host only once a second.
  static constexpr unsigned tries_max = 14;
};

}  // namespace lifering::swim

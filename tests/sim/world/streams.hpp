// Simulated streams: TCP's behaviour over the same network, as far as a member can see it.
//
// A lost SYN or SYN-ACK costs 1 s, doubling; a lost segment 200 ms, doubling. Cuts block a stream
// in both directions, since the acknowledgements don't come back either. A paused process's kernel
// still accepts and receives. A process that exits resets its streams, but closes its watches in
// order, since they are idle. A host that is powered off sends nothing, and its streams end at
// their deadline.
#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <lifering/cluster/endpoint.hpp>
#include <map>
#include <memory>
#include <span>
#include <system_error>
#include <vector>

#include "sim/world/hosts.hpp"
#include "sim/world/network.hpp"
#include "sim/world/world.hpp"
#include "swim/values/input.hpp"

namespace lifering::sim {

struct stream_counters {
  std::uint64_t opened = 0;
  std::uint64_t accepted = 0;
  std::uint64_t port_closed = 0;
  std::uint64_t timed_out = 0;
  std::uint64_t reset = 0;
  std::uint64_t frames = 0;
  std::uint64_t retries = 0;  ///< Lost or blocked handshakes and segments.
};

/// The stream events that a process receives.
class stream_user {
 public:
  virtual ~stream_user() = default;
  virtual void on_opened(member_id member, swim::stream_id stream) = 0;
  virtual void on_accepted(member_id member, swim::stream_id stream, const endpoint& from) = 0;
  virtual void on_frame(member_id member, swim::stream_id stream,
                        std::span<const std::uint8_t> bytes) = 0;
  virtual void on_ended(member_id member, swim::stream_id stream, std::error_code error) = 0;
};

class streams {
 public:
  static constexpr std::size_t segment = 1448;
  static constexpr duration handshake_timeout = std::chrono::seconds{1};
  static constexpr duration segment_timeout = std::chrono::milliseconds{200};

  /// `incoming_timeout` bounds the lifetime of a stream at the accepting side.
  streams(world& clock, hosts& where, network& packets, stream_user& user,
          duration incoming_timeout);

  void open(member_id member, swim::stream_id stream, const endpoint& to, duration deadline);
  void send(member_id member, swim::stream_id stream, std::span<const std::uint8_t> frame);
  /// Removes the deadline of a watch.
  void hold(member_id member, swim::stream_id stream);
  /// See swim::stream_opened::path.
  std::uint64_t path(member_id member, swim::stream_id stream) const;
  /// After the frames sent before. The closing side receives no further events.
  void close(member_id member, swim::stream_id stream);
  /// The process of `member` ended; to be called after hosts::stop().
  void process_ended(member_id member, presence left_behind);
  /// Something on the path ends the member's established connections, at both ends.
  void end_all(member_id member, bool is_orderly);

  member_set proxied;  ///< See scenario::proxied.

  const stream_counters& counters() const noexcept { return counters_; }
  std::size_t open_ends() const noexcept { return ends_.size(); }

 private:
  enum class item_kind : std::uint8_t { accept, frame, end };
  struct item {
    item_kind kind;
    std::vector<std::uint8_t> bytes;
    std::size_t segments_left = 1;
    bool through = false;  // Every segment has arrived; may still wait for those before it.
    time_point through_at;
  };
  /// One end, and what travels from it to the other.
  struct end {
    member_id member = 0;
    std::uint32_t process_number = 0;
    swim::stream_id id{};
    bool listening = false;  // The process still gets the events of this stream.
    bool is_watch = false;
    std::deque<std::shared_ptr<item>> outgoing;
    time_point last_arrival;
  };
  struct connection {
    end ends[2];  // Opener, acceptor.
    endpoint to;
    endpoint from;
    bool established = false;
    bool is_broken = false;  // By end_all(). Nothing more arrives.
  };
  using connection_ptr = std::shared_ptr<connection>;
  struct end_ref {
    connection_ptr of;
    int side = 0;
  };

  void handshake(const connection_ptr& which, unsigned attempt);
  void handshake_again(const connection_ptr& which, unsigned attempt);
  void reach_listener(const connection_ptr& which, unsigned attempt);
  void establish(const connection_ptr& which);
  void queue(const connection_ptr& which, int side, item_kind kind,
             std::span<const std::uint8_t> bytes);
  void transmit(const connection_ptr& which, int side, const std::shared_ptr<item>& what,
                unsigned attempt);
  void deliver_in_order(const connection_ptr& which, int side);
  void arrive(const connection_ptr& which, int side, item& what);
  void accept(const connection_ptr& which);
  void end_side(const connection_ptr& which, int side, std::error_code error);
  void reset_other(const connection_ptr& which, int side);
  /// The kernel of `side` closes an idle stream. It repeats a lost FIN.
  void close_other(const connection_ptr& which, int side, unsigned attempt);
  bool is_proxied(const connection& which) const noexcept {
    return proxied.contains(which.ends[0].member) || proxied.contains(which.ends[1].member);
  }
  void expire_after(const connection_ptr& which, int side, duration deadline);
  bool alive(const connection& which, int side) const noexcept;

  world& clock_;
  hosts& hosts_;
  network& network_;
  stream_user& user_;
  duration accepted_deadline_;
  stream_counters counters_;
  std::vector<std::uint64_t> accepted_so_far_;  // By member_id.
  std::map<std::pair<member_id, swim::stream_id>, end_ref> ends_;
};

}  // namespace lifering::sim

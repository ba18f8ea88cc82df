// The simulated network: what happens to a datagram between two members.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <lifering/cluster/endpoint.hpp>
#include <map>
#include <optional>
#include <span>
#include <vector>

#include "base/rng.hpp"
#include "sim/world/faults.hpp"
#include "sim/world/hosts.hpp"
#include "sim/world/world.hpp"

namespace lifering::sim {

struct network_options {
  duration min_latency = std::chrono::microseconds{200};  ///< One way, uniform between the two.
  duration max_latency = std::chrono::milliseconds{2};
  ppm loss = 0;
  ppm duplicate = 0;
  ppm reorder = 0;                ///< Held back by another one to ten longest latencies.
  std::uint64_t bandwidth = 0;    ///< Bytes a second that a member can send; 0: without bound.
  std::size_t datagram = 65'507;  ///< Larger ones are dropped, as above a path's MTU.
  std::size_t receive_buffer = hosts::default_receive_buffer;  ///< Of each member's socket.

  friend bool operator==(const network_options&, const network_options&) = default;
};

/// The connection between two groups of members, such as two regions. All packets between the
/// groups share it, and each direction has its own queue.
struct link_options {
  duration min_latency{};  ///< One way, in addition to the network's latency.
  duration max_latency{};
  std::uint64_t bandwidth = 0;  ///< Bytes a second in each direction; 0: without bound.

  friend bool operator==(const link_options&, const link_options&) = default;
};

struct network_counters {
  std::uint64_t sent = 0;
  std::uint64_t delivered = 0;
  std::uint64_t lost = 0;
  std::uint64_t cut = 0;
  std::uint64_t duplicated = 0;
  std::uint64_t held_back = 0;
  std::uint64_t too_large = 0;
  std::uint64_t congested = 0;  ///< The queue of the sender or a link was full.
  std::uint64_t overrun = 0;    ///< The receiver's socket buffer was full.
  std::uint64_t port_closed = 0;
  std::uint64_t on_links = 0;  ///< Packets offered to links, those of streams included.
  std::uint64_t nobody = 0;    ///< Packets to an address without a host.
};

class network {
 public:
  /// A sender's queue holds what it can send in this time; more is dropped.
  static constexpr duration send_queue = std::chrono::milliseconds{250};
  /// A link's queue holds what the link can carry in this time. Routers have large buffers, so
  /// congestion shows as delay before loss.
  static constexpr duration link_queue = std::chrono::seconds{1};

  using receiver = std::function<void(member_id to, const endpoint& from,
                                      std::span<const std::uint8_t> datagram)>;
  using port_closed_handler = std::function<void(member_id sender, const endpoint& closed_port)>;

  network(world& clock, faults& state, hosts& where, network_options options, base::rng random);

  /// Callbacks for delivered datagrams and for closed ports. Set once, before any send.
  void connect(receiver on_receive, port_closed_handler on_port_closed);

  /// Sends from this member's present address. The draws of one datagram don't depend on its
  /// outcome, so that a fault can be taken out of a scenario without shifting the rest.
  void send(member_id from, const endpoint& to, std::span<const std::uint8_t> datagram);

  // For the streams, which cross the same network.

  /// Draws whether one packet of a stream gets from one member to another, cuts included.
  bool passes(member_id from, member_id to);
  /// Whether a firewall on the path rejects new streams.
  bool rejects_stream(member_id from, member_id to) const noexcept {
    return faults_.path(from, to, protocol::streams) == passage::rejected;
  }
  bool has_route_for_stream(member_id from, member_id to) const noexcept {
    return faults_.path(from, to, protocol::streams) != passage::no_route;
  }
  duration draw_latency();
  /// Offers one packet to the link between two members. Returns the time that it takes there, which
  /// is zero if there is no link, or nothing if the link's queue is full.
  std::optional<duration> cross_link(member_id from, member_id to, std::size_t bytes);
  /// Queues bytes on the sender's link; returns the time until they are sent.
  duration occupy(member_id from, std::size_t bytes);

  const network_counters& counters() const noexcept { return counters_; }
  const network_options& options() const noexcept { return options_; }

  /// The router in front of `to` keeps leading the other members' UDP flows to a container that is
  /// gone. As conntrack does, it forgets a flow only after 30 s without a packet.
  void make_flows_stale(member_id to, member_id members);

  /// Puts a link between two groups. Where several connect the same members, the latest counts.
  void add_link(const member_set& one, const member_set& other, const link_options& options);
  bool has_links() const noexcept { return !links_.empty(); }

 private:
  struct one_way_link {
    member_set from;
    member_set to;
    link_options options;
    time_point busy_until{};
  };

  bool follows_stale_flow(member_id from, member_id to);

  struct packet_in_transit {
    member_id from = 0;
    endpoint sender;
    endpoint to;
    std::vector<std::uint8_t> bytes;
  };

  bool lost(member_id from, member_id to);
  duration backlog(member_id from) const noexcept;
  void transmit(member_id from, const endpoint& to, std::span<const std::uint8_t> datagram,
                duration time);
  void arrive(std::uint32_t slot);
  void report_port_closed(member_id sender, const endpoint& back_to, const endpoint& closed_port);
  void release(std::uint32_t slot);

  world& clock_;
  faults& faults_;
  hosts& hosts_;
  network_options options_;
  base::rng random_;
  // When each stale flow last had a packet.
  std::map<std::pair<member_id, member_id>, time_point> stale_flows_;
  std::vector<one_way_link> links_;  // The latest comes first.
  receiver on_receive_;
  port_closed_handler on_port_closed_;
  network_counters counters_;
  std::vector<time_point> busy_until_;  // By member_id.
  std::vector<packet_in_transit> in_transit_;
  std::vector<std::uint32_t> free_slots_;
};

}  // namespace lifering::sim

// The protocol machine: SWIM with Lifeguard as a value. It is told what happened and when, and
// answers with effects. It knows no socket, clock, thread or codec, and allocates nothing per
// packet in a steady state.
//
// The duties of the shell that drives it:
//   1. Call advance(now) when next_deadline() has come; earlier calls do no harm.
//   2. Pass in the inputs of the transport and the application, one handle() at a time.
//   3. After each call carry out the effects in order, then clear them.
//   4. Stop after a `superseded` event.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <span>
#include <string_view>
#include <vector>

#include "base/rng.hpp"
#include "base/time.hpp"
#include "swim/values/config.hpp"
#include "swim/values/effect.hpp"
#include "swim/values/input.hpp"
#include "swim/values/record.hpp"
#include "swim/values/stats.hpp"

namespace lifering::swim {

class machine;

/// Not thread-safe: one caller at a time. Movable, not copyable.
class protocol {
 public:
  /// `self` describes this member. Its epoch is chosen here if it is 0, and its incarnation starts
  /// at 1. All randomness comes from `random`.
  protocol(config settings, record_fields self, base::rng random, base::time_point now);
  ~protocol();
  protocol(protocol&&) noexcept;
  protocol& operator=(protocol&&) noexcept;

  /// When advance() must be called at the latest. Changes with every call.
  base::time_point next_deadline() const;

  /// Does everything that is due by `now`.
  void advance(base::time_point now, effects& out);

  /// Handles one input or command of input.hpp.
  template <class Input>
  void handle(base::time_point now, const Input& input, effects& out);

  /// Sets the fingerprint of the ring that we have published; every packet carries it.
  void set_ring_fingerprint(std::uint64_t fingerprint) noexcept;

  /// Starts with this full view instead of joining, for simulated clusters.
  void adopt_view(base::time_point now, std::span<const record_ptr> members);

  /// The longest payload of a datagram to one member, of a broadcast, and of a query or its answer.
  std::size_t direct_payload_max() const;
  std::size_t broadcast_payload_max() const;
  std::size_t query_payload_max() const;

  /// A packet with as many queued updates as fit into `budget` bytes. They don't count as sent,
  /// since the packet answers a request that can be replayed.
  packet updates_within(std::size_t budget) const;

  /// Our own record as it is gossiped now.
  const record_ptr& self() const noexcept;

  /// Calls `visit(record, incarnation, state)` for every known member, ourselves and tombstones
  /// included, in no particular order.
  using visitor = std::function<void(const record_ptr&, std::uint64_t, member_state)>;
  void for_each_member(const visitor& visit) const;

  /// Fills in the row of that name. False if the name is unknown.
  bool find_member(std::string_view name, view_row& row) const;

  /// Whether the member table has that name at that address.
  bool is_member_at(std::string_view name, const endpoint& address) const noexcept;

  /// Present members, ourselves included unless we have left, are held down or are refused.
  std::size_t present_members() const noexcept;
  std::size_t tombstones() const noexcept;
  std::size_t queued_updates() const noexcept;

  /// Order-independent digest over (name, epoch, incarnation) of the present members.
  std::uint64_t view_digest() const noexcept;

  /// Whether other members count us as one of them; see the effect connectivity_changed.
  lifering::connectivity connectivity() const noexcept;

  /// Whether we are held down or refused. Our own row then says failed, and `failed` and `joined`
  /// events about ourselves frame that time.
  bool out_of_ring() const noexcept;

  /// The latest findings of a blocked protocol. Each is renewed whenever the path is tried again.
  std::span<const blocked_path> blocked_paths() const noexcept;

  /// The seeds whose last attempt failed, each with the reason.
  std::span<const seed_report> seed_reports() const noexcept;

  /// The other present members, in no particular order. O(members).
  std::vector<peer_observation> peers() const;

  /// Lifeguard's score: 0 is healthy.
  unsigned local_health() const noexcept;

  const swim::stats& stats() const noexcept;
  swim::gauges gauges() const noexcept;
  const config& settings() const noexcept;

 private:
  std::unique_ptr<machine> machine_;
};

}  // namespace lifering::swim

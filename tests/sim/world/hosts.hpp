// The simulated machines that members run on: their addresses, whether a process listens there, and
// what the operating system keeps for a process that is paused or blocked.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <lifering/cluster/endpoint.hpp>
#include <optional>
#include <vector>

#include "sim/language/member_set.hpp"
#include "sim/world/faults.hpp"
#include "sim/world/world.hpp"

namespace lifering::sim {

/// What a packet finds at an address.
enum class presence : std::uint8_t {
  running,      ///< A running process.
  port_closed,  ///< The host is up, but the process is not running.
  unreachable,  ///< The host is powered off, or doesn't exist.
};

class hosts {
 public:
  /// What a socket buffers: the default of Linux, which counts some 512 bytes a packet on top.
  static constexpr std::size_t default_receive_buffer = 212'992;
  static constexpr std::size_t packet_overhead = 512;

  hosts(world& clock, faults& record, member_id member_count,
        std::size_t receive_buffer = default_receive_buffer);

  // Addresses. Member n has 10.m.x.y:7946, where x.y is n and m counts its moves.

  static endpoint address_of(member_id member, std::uint8_t moves);
  /// The member whose address this is or was; nothing for an address of no member.
  std::optional<member_id> owner(const endpoint& address) const noexcept;
  /// The member that listens there now.
  presence at(const endpoint& address) const noexcept;
  endpoint address(member_id member) const noexcept {
    return address_of(member, table_[member].moves);
  }

  // Processes.

  /// A process starts. `moved`: at a new address; the old host stays as it is.
  void start(member_id member, bool moved);
  /// Terminates the process, and discards its queued inputs.
  void stop(member_id member, presence leaves);
  bool running(member_id member) const noexcept { return table_[member].now == presence::running; }
  /// Its host gets another address while it runs; the old one becomes unreachable.
  void readdress(member_id member);
  /// Counts the processes that ran here, so that what was meant for one doesn't reach the next.
  std::uint32_t process_number(member_id member) const noexcept {
    return table_[member].process_number;
  }

  /// Stopped as by SIGSTOP: the kernel continues to receive. May nest.
  void pause(member_id member);
  /// Holds back all packets to and from the process while its timers run, as in the experiments of
  /// the Lifeguard paper.
  void block(member_id member);
  /// Ends one pause or block. What was queued is delivered by drain(), not before.
  void resume(member_id member, std::uint32_t process_number);
  void unblock(member_id member, std::uint32_t process_number);
  void drain(member_id member, std::size_t at_most = ~std::size_t{0});
  bool drained(member_id member) const noexcept {
    return table_[member].inbox.empty() && table_[member].outbox.empty();
  }

  bool paused(member_id member) const noexcept { return table_[member].pauses > 0; }
  bool blocked(member_id member) const noexcept { return table_[member].blocks > 0; }
  bool is_stalled(member_id member) const noexcept { return paused(member) || blocked(member); }

  /// Delivers an input to the process: immediately, or when it reads again. A datagram for which
  /// the buffer has no room is dropped (false); `datagram_size` 0 marks what is never dropped.
  bool deliver(member_id member, std::size_t datagram_size, world::action what);

  /// Performs an output of the process: immediately, or when the process is no longer blocked.
  void emit(member_id member, world::action what);

 private:
  struct host {
    presence now = presence::unreachable;
    std::uint8_t moves = 0;
    std::uint32_t process_number = 0;
    unsigned pauses = 0;
    unsigned blocks = 0;
    std::vector<presence> left_behind;  // What each old address shows, by number of moves.
    std::deque<world::action> inbox;
    std::deque<world::action> outbox;
    std::size_t buffered = 0;
  };

  world& clock_;
  faults& record_;
  std::size_t receive_buffer_;
  std::vector<host> table_;  // By member_id; slot 0 is unused.
};

}  // namespace lifering::sim

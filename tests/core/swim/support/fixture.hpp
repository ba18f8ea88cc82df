// A fixture with one protocol state machine (the tested member), whose peers are scripted by the
// test. The tested member's output is recorded, and it receives only what the test sends.
#pragma once

#include <chrono>
#include <cstddef>
#include <functional>
#include <map>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "swim/protocol.hpp"

namespace lifering::swim::test {

using namespace std::chrono_literals;

/// The fixture's start time: far from zero, so that nothing depends on the clock's origin.
inline constexpr base::time_point start_time{std::chrono::hours(1)};

/// The parameters of the papers: a probe interval of 1 s, a probe timeout of 500 ms, three indirect
/// probes, alpha 5 and beta 6.
config paper_settings();

/// A probe lasts at least three timeouts. With these settings, they fit into the protocol period.
inline config with_short_timeout(config settings) {
  settings.timing.probe_timeout = std::chrono::milliseconds{300};
  return settings;
}

class fixture {
 public:
  /// The tested member is "m0" and already knows `peers` others, "m1" and so on, as alive.
  explicit fixture(std::size_t peers, config settings = paper_settings(), std::uint64_t seed = 1);

  struct sent {
    base::time_point at;
    endpoint to;
    packet content;
  };
  struct opened {
    base::time_point at;
    stream_id stream;
    endpoint to;
  };

  protocol machine;

  base::time_point now() const noexcept { return now_; }
  base::duration since_start() const noexcept { return now_ - start_time; }

  /// Advances the time. Responsive peers ack pings after a millisecond. Streams that the tested
  /// member opens time out unless the test handles them.
  void run_for(base::duration time);
  void run_to(base::time_point time) { run_for(time - now_); }
  /// The tested member stalls until then: it isn't called, and nothing reaches it.
  void skip_to(base::time_point time);
  /// Runs until the condition holds. Returns false if it didn't within `limit`.
  bool run_until(const std::function<bool()>& condition, base::duration limit);

  /// Peers that don't ack pings.
  std::set<std::size_t> unresponsive;
  /// Peers whose acks come from peer 1, as if it had relayed them.
  std::set<std::size_t> acks_indirectly;
  /// Whether peers respond to ping requests with a nack.
  bool sends_nacks = false;
  /// Whether the peers' acks have `not_a_member` set.
  bool rejects_membership = false;
  /// Adds all peers to `unresponsive`.
  void make_all_unresponsive();
  /// The tested member gets an ack for its last ping now.
  void ack_last_ping();

  /// Runs to the tested member's next probe.
  sent next_ping();
  /// Lets a peer ping the tested member until its acks have drained the gossip queue.
  void drain_gossip(std::size_t peer);
  /// Lets `by` suspect a peer that is silent for one probe interval, and then report its failure.
  void fail(std::size_t peer, std::size_t by, std::uint64_t incarnation = 1);

  static std::string name(std::size_t peer) { return "m" + std::to_string(peer); }
  const record_ptr& record_of(std::size_t peer) const { return records_[peer]; }
  /// Which peer has that address.
  std::size_t peer_at(const endpoint& address) const;

  /// A packet as that peer would send it, agreeing with the tested member's view.
  packet packet_from(std::size_t peer) const;

  template <class Body>
  packet packet_with(std::size_t peer, Body body) const {
    packet result = packet_from(peer);
    result.body = std::move(body);
    return result;
  }

  /// Delivers input from a peer to the tested member.
  void receive(std::size_t peer, const packet& content);
  void receive(std::size_t peer, update item);
  void ping_machine(std::size_t peer, std::uint64_t sequence);
  template <class Input>
  void handle(const Input& input) {
    effects out;
    machine.handle(now_, input, out);
    record_effects(out);
  }

  // Updates.
  update alive(std::size_t peer, std::uint64_t incarnation) const;
  update suspect(std::size_t peer, std::size_t by, std::uint64_t incarnation = 1) const;
  /// The failure of a member whose port was found closed.
  update failed(std::size_t peer, std::size_t by, std::uint32_t accuser_count,
                std::uint64_t incarnation = 1) const;
  update left(std::size_t peer, std::uint64_t incarnation = 1) const;

  member_state state(std::size_t peer) const;
  std::size_t count(event_kind kind, const std::string& about = "") const;

  // The recorded effects of the tested member. A test may clear these lists.
  std::vector<sent> datagrams;
  std::vector<sent> frames;  ///< `to` is the stream's peer, if the tested member opened it.
  std::vector<opened> streams;
  std::vector<member_changed> events;
  std::vector<member_renewed> renewed;
  std::vector<completed> completions;
  std::vector<user_received> messages;
  std::vector<std::string> resolving;

  /// Datagrams whose body is a Body, in order.
  template <class Body>
  std::vector<sent> datagrams_with() const {
    std::vector<sent> found;
    for (const sent& entry : datagrams) {
      if (std::holds_alternative<Body>(entry.content.body)) found.push_back(entry);
    }
    return found;
  }

  /// Counts the updates of that kind about a member in a packet.
  static std::size_t mentions(const packet& content, const std::string& about, update_kind kind);
  /// Counts the recorded datagrams that carry an update of that kind about a member.
  std::size_t mentions(std::size_t about, update_kind kind) const;

 private:
  void record_effects(const effects& out);
  void send_ack(std::size_t peer, std::uint64_t sequence);
  void after(base::duration delay, std::function<void()> action);

  base::time_point now_ = start_time;
  std::vector<record_ptr> records_;
  std::multimap<base::time_point, std::function<void()>> scheduled_;
};

}  // namespace lifering::swim::test

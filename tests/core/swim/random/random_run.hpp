// A small cluster under random settings, commands, faults and forged packets. The seed determines
// the whole run.
//
// Each run enables only some of the actions ("swarm testing", Groce and others 2012), so that rare
// ones add up to deep states. Intervals are a few network latencies long and limits are small, so
// that deadlines and limits are often met exactly.
//
// No expression may draw two random numbers in an order that C++ leaves open, as the arguments of
// one call would.
#pragma once

#include <cstdint>
#include <functional>
#include <initializer_list>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "swim/random/digest.hpp"
#include "swim/support/test_cluster.hpp"

namespace lifering::swim::test {

class random_run {
 public:
  explicit random_run(std::uint64_t seed);

  /// Runs to the end, and returns the digest of all that the members did.
  std::uint64_t play();

  /// The commands that a running member has not completed, or has completed more than once.
  std::size_t commands_mishandled() const { return pending_.size() + completed_twice_; }

 private:
  using action = std::function<void(std::size_t member)>;

  // Random choices.
  std::size_t below(std::size_t limit) { return static_cast<std::size_t>(random_.below(limit)); }
  bool one_in(std::size_t count) { return below(count) == 0; }
  template <class T>
  T one_of(std::initializer_list<T> values) {
    return values.begin()[below(values.size())];
  }
  std::size_t some_member() { return below(cluster_.size()); }
  std::string some_name();
  endpoint some_address();
  base::duration some_time();
  config some_settings();

  // What is done to the cluster.
  void start_members();
  void add_faults();
  void add_commands();
  void add_bursts();
  void restart(std::size_t member);
  void join(std::size_t member);
  command_id new_command(std::size_t member);
  void command(std::size_t member, const any_input& input);
  void abandon_commands_of(std::size_t member);

  // The network and the applications.
  seed_resolved resolve(const std::string& seed);
  record_ptr record_in_rings(std::string_view name);
  bool pass_datagram(std::size_t from, std::size_t to, const packet& content);
  void ack_as_scripted_peer(std::size_t from, const endpoint& to, const packet& content);
  void on_effects(std::size_t member, const effects& out);

  // Forgeries.
  std::uint64_t near(std::uint64_t number);
  view_entry forged_entry(std::size_t receiver);
  update forged_update(std::size_t receiver);
  body forged_body(std::size_t receiver);
  packet forged_packet(std::size_t receiver);
  void tamper(std::size_t receiver, packet& content);

  base::rng random_;
  const config settings_ = some_settings();
  const base::duration interval_ = settings_.timing.probe_interval;
  test_cluster cluster_{0, settings_, random_.next()};
  digest digest_;
  std::vector<action> actions_;

  /// Members that are in views, but have no state machine. They only ack pings.
  std::vector<record_ptr> scripted_peers_;
  const bool is_encrypted_ = one_in(3);
  const std::size_t tampered_percent_ = one_of<std::size_t>({0, 0, 0, 2, 10});
  std::size_t lost_percent_ = one_of<std::size_t>({0, 0, 0, 10, 40});

  struct host {
    bool blocks_udp = false;
    bool blocks_tcp = false;
    base::duration extra_latency{};
    std::error_code mismatch{};  ///< The error of streams to it, if its cluster id or key differs.
    std::uint64_t last_sequence = 0;  ///< The latest sequence number that its member has sent.
    stream_id last_stream{};
  };
  std::vector<host> hosts_;

  std::map<command_id, std::size_t> pending_;  ///< The member that was given each command.
  /// Commands that need not complete, after a crash or lost inputs.
  std::set<command_id> abandoned_;
  std::uint64_t last_id_ = 0;
  std::size_t completed_twice_ = 0;
};

}  // namespace lifering::swim::test

// A small in-memory cluster of protocol state machines: latency is fixed, streams are pipes, and
// every path can be cut. For realistic networks see the simulator in tests/sim.
#pragma once

#include <chrono>
#include <cstdint>
#include <deque>
#include <functional>
#include <lifering/cluster/endpoint.hpp>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "swim/protocol.hpp"

namespace lifering::swim::test {

using namespace std::chrono_literals;

/// One event that the application of a test_member would have seen.
struct observed_event {
  base::time_point at;
  event_kind kind;
  std::string name;
  std::uint64_t epoch;
};

struct test_member {
  std::string name;
  endpoint address;
  std::unique_ptr<protocol> machine;
  std::vector<observed_event> events;
  std::vector<completed> completions;
  std::vector<user_received> messages;
  base::time_point bootstrapped_at = base::never;
  bool running = true;  ///< Its process exists.
  bool host_up = true;  ///< Its host reports closed ports.
  bool frozen = false;  ///< The process is paused, as by SIGSTOP.
  std::deque<std::function<void()>>
      buffered_inputs;  ///< The inputs that have arrived during the pause.
};

class test_cluster {
 public:
  explicit test_cluster(std::size_t size, config settings = {}, std::uint64_t seed = 1);

  test_member& at(std::size_t index) { return *members_[index]; }
  protocol& machine(std::size_t index) { return *at(index).machine; }
  std::size_t size() const noexcept { return members_.size(); }
  base::time_point now() const noexcept { return now_; }
  const std::string& name(std::size_t index) const { return members_[index]->name; }

  /// Starts another member, which knows no peer yet.
  std::size_t add(const std::string& name, const std::string& address = "");

  void run_for(base::duration time);
  void run_to(base::time_point time) { run_for(time - now_); }
  /// Runs until the condition holds; false if it didn't within `limit`.
  bool run_until(const std::function<bool()>& condition, base::duration limit);

  /// Every other member joins the first, and time runs until all views are complete.
  void form();

  template <class Command>
  void command(std::size_t member_index, const Command& request) {
    call(member_index,
         [&](protocol& state_machine, effects& out) { state_machine.handle(now_, request, out); });
  }
  void join(std::size_t member_index, std::size_t seed);
  void leave(std::size_t member_index);
  void crash(std::size_t member_index);      ///< Its ports are closed from now on.
  void power_off(std::size_t member_index);  ///< Its host is unreachable.
  void freeze(std::size_t member_index);
  void thaw(std::size_t member_index);
  /// A new process under the same name. `advertised` is set if it advertises a wrong address.
  void restart(std::size_t member_index, const std::string& address = "",
               const std::string& advertised = "");

  /// No packet and no stream from `from` to `to`.
  void cut(std::size_t from, std::size_t to);
  void isolate(std::size_t member_index);
  void heal();

  /// Delivers a packet to a member as if it had come from `from`.
  void inject(std::size_t to, const endpoint& from, const packet& content);

  /// Delivers an input to a member after that delay, or when it resumes if it is paused then.
  void deliver_after(base::duration delay, std::size_t to, any_input input);
  /// Delivers a datagram in the same way, whatever paths are cut.
  void deliver_after(base::duration delay, std::size_t to, const endpoint& from, packet content,
                     bool is_verified);

  std::size_t count(std::size_t member_index, event_kind kind, const std::string& about) const;
  /// When the member last saw an event of that kind. It must have seen one.
  base::time_point last(std::size_t member_index, event_kind kind) const;
  bool everywhere(const std::string& about, member_state state) const;
  bool all_see(std::size_t present) const;
  member_state state(std::size_t member_index, const std::string& about) const;
  bool same_view() const;

  /// Called for every datagram between members. If it returns false, the datagram is dropped.
  std::function<bool(std::size_t from, std::size_t to, const packet&)> filter;
  /// Called for the datagrams to addresses that no member has.
  std::function<void(std::size_t from, const endpoint& to, const packet&)> on_external_datagram;
  /// May change each stream frame on its way.
  std::function<void(std::size_t to, packet&)> edit_frame;
  /// Called with the effects of every call of a member, before they are executed.
  std::function<void(std::size_t member_index, const effects&)> on_effects;
  /// The members' deadlines are rounded up to a multiple of this.
  base::duration timer_resolution = 1ns;
  /// Whether a firewall rejects connections between these members.
  std::function<bool(std::size_t from, std::size_t to)> rejects_stream;
  /// Chooses the member that is reached at a shared address; by default the newest.
  std::function<std::size_t(const endpoint&)> member_at;
  /// Whether the two members have different cluster ids or keys: the error of their streams.
  std::function<std::error_code(std::size_t from, std::size_t to)> mismatch;
  /// The phase and weight with which add() and restart() start a member.
  member_phase initial_phase = member_phase::serving;
  weight initial_weight{};
  /// Handles resolve_seed. By default, a seed is parsed as an endpoint.
  std::function<seed_resolved(const std::string&)> resolver;

 private:
  struct pipe {
    std::size_t client;
    stream_id client_id;
    std::size_t server;
    stream_id server_id;
  };

  void call(std::size_t member_index, const std::function<void(protocol&, effects&)>& action);
  void execute_effects(std::size_t member_index, effects& out);
  void send(std::size_t from, const endpoint& to, const packet& content);
  void connect(std::size_t from, const open_stream& request);
  void push_frame(std::size_t from, stream_id stream, packet content);
  void close(std::size_t from, stream_id stream);
  void after(base::duration delay, std::function<void()> action);
  void deliver(std::size_t to, std::function<void()> action);
  std::size_t by_address(const endpoint& address) const;
  bool is_cut(std::size_t from, std::size_t to) const;
  pipe* find_pipe(std::size_t member_index, stream_id stream);

  config settings_;
  base::rng random_;
  base::time_point now_{std::chrono::hours(1)};
  std::vector<std::unique_ptr<test_member>> members_;
  std::multimap<base::time_point, std::function<void()>> scheduled_;
  std::set<std::pair<std::size_t, std::size_t>> cuts_;
  std::vector<std::unique_ptr<pipe>> pipes_;
  std::uint64_t accepted_ = 0;
  std::uint64_t commands_ = 0;
};

}  // namespace lifering::swim::test

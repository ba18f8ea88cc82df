// Three members run the real `caller`, `scheduler` and `holder` in virtual time. One seed replays a
// run. There are two kinds of runs:
//
// run() checks safety. The transport loses, duplicates, reorders and swaps messages. The state
// store's failed writes may land later, and its clock jumps. Members crash and pause, their clocks
// are hours apart, and the tenant moves. The tenant is a log to which each change appends its
// number. So the stored log is the only order that a linearization could have, and check() needs no
// search.
//
// run_overload() checks recovery. Clients send at a constant rate, whether or not they are served.
// Workers, links and the store have a limited capacity, and one fault interrupts the service.
// Messages pass through the real `send_buffer`.
#pragma once

#include <array>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "model_store.hpp"
#include "support/trace.hpp"
#include "tenants/caller.hpp"
#include "tenants/scheduler.hpp"
#include "tenants/send_buffer.hpp"

namespace lifering_test::tenancy {

using namespace lifering;
using namespace lifering::tenants_detail;

/// The rules of lib/protocols.md. The simulator breaks one by lying to the machines.
enum class rule {
  none,
  conditional_save,
  load_after_failure,
  stored_responses,
  unique_responses,
  expiry,
  deadline,
  lease_after_save,
  lease_for_reads,
  reply_names_request,
  no_resend,
  drop_late_messages
};

/// What run_overload() injects, for 1 to 40 s.
enum class fault {
  store_stall,
  store_outage,
  slow_store,
  hung_functions,
  slow_links,
  pause,
  crash,
  load_spike,
  count_
};

struct story {
  std::uint64_t seed = 1;
  rule broken = rule::none;
  bool has_two_holders = false;  ///< As after a wipe of the lease store. Reads may then be stale.
  bool has_erasures = false;     ///< The log then shows no order, so less is checked.
  /// run_overload() then sends reads with large responses, instead of large changes.
  bool has_large_responses = false;
};

/// What a client has seen.
struct observation {
  operation type = operation::read;
  std::uint64_t began = 0;
  std::uint64_t ended = UINT64_MAX;
  std::error_code error = errc::stopped;
  std::string response{};  ///< The length of the log after a change; the log for a read.
};

/// Returns the first broken guarantee, or nothing. The number of a change is its index in
/// `history`.
std::string check(const std::vector<observation>& history, const std::string& log,
                  const story& scenario);

class simulator {
 public:
  explicit simulator(story scenario);
  /// Runs for five minutes of virtual time, and returns the verdict of check().
  std::string run();
  /// Returns a message unless the cluster recovers from the fault. It must serve every request from
  /// 15 s after the fault's end on, and from 40 s on as quickly as before.
  std::string run_overload(fault injected);
  std::size_t successes() const;

  trace_checksum trace;  ///< Of all attempts, replies, results and saves.

 private:
  struct tenure {
    resident& tenant;
    bool is_valid = true;
  };
  struct tenure_permit;
  struct member {
    std::unique_ptr<caller> calls{};
    std::unique_ptr<scheduler> tenants{};
    std::unique_ptr<send_buffer> unsent = std::make_unique<send_buffer>(64 << 20, 1000);
    std::array<bool, 3> is_transmitting{};  ///< To each member.
    std::map<std::uint64_t, std::function<void(result<std::string>)>> open{};
    std::map<std::string, std::shared_ptr<tenure>> held{};
    std::vector<std::shared_ptr<tenure>> ending{};        ///< Tenures that wait for their permits.
    std::array<std::set<std::uint64_t>, 3> unanswered{};  ///< Its requests at each member.
    std::uint64_t id = 0, steady_offset = 0, paused_since = 0, paused_until = 0, life = 0;
    time_point wakes_at = base::never;
    store_time store_start{};  ///< What it takes for the store's time at the start of the run.
  };
  /// The capacities in run_overload(), of which the load uses about 40 %. Times are in
  /// milliseconds.
  struct conditions {
    std::uint64_t request_interval = 16;
    std::uint64_t function_time = 40;
    std::uint64_t functions_hang_until = 0;
    std::uint64_t store_time = 10;
    std::uint64_t store_stalls_until = 0;
    bool is_store_down = false;
    std::uint64_t link_bytes_per_millisecond = 20;
  };

  void after(std::uint64_t delay, std::function<void()> event);
  void at_member(member& where, std::uint64_t delay, std::function<void()> event);
  void run_events();
  void tick();
  std::uint64_t some_delay();
  void restart(member& which);
  void pause(member& which, std::uint64_t time);
  void disturb();
  void inject(fault injected, std::uint64_t time);

  void begin_operation();
  void ask(std::size_t index, bool has_key, unsigned tries);
  void send_load();

  void drive(member& at);
  void send_request(member& from, const caller::attempt& made);
  void send_reply(member& from, origin_id to, reply made);
  void deliver_reply(member& from, member& to, std::uint64_t number, const reply& made);
  /// The transport of run().
  void transmit_unreliably(member& from, member& to, std::function<void()> deliver);
  /// The transport of run_overload(), which transmits one batch of member::unsent at a time.
  void transmit_next(member& from, member& to);
  void disconnect(member& one, member& other);

  void serve(member& at, origin_id from, request asked);
  void run_worker(member& at);
  void call_store(member& at, const scheduler::store_call& call);
  std::function<std::vector<bool>()> prepare_save(const scheduler::store_call& call);
  std::function<std::vector<state_record>()> prepare_load(const scheduler::store_call& call);
  model_store& store_of(const std::string& key);
  member_snapshot seen_by(const member& at) const;
  time_point time_at(const member& at) const;
  std::size_t index_of(const member& which) const;

  const story scenario_;
  base::rng rng_;
  tenants_options options_{.threads_max = 2};
  tenant_factory make_;
  bool is_hostile_ = false;  ///< Whether this is run().
  conditions conditions_;
  bool are_all_permits_valid_ = false;  ///< The lie that breaks rule::lease_after_save.
  std::uint64_t now_ = 1;
  std::uint64_t end_ = 0;  ///< When the last request begins.
  std::multimap<std::uint64_t, std::function<void()>> events_;
  std::array<member, 3> members_;
  /// How often the connection from one member to another was closed.
  std::array<std::array<unsigned, 3>, 3> disconnections_{};
  std::size_t lease_at_ = 0;  ///< The tenant "N" belongs to the member (N + lease_at_) % 3.
  store_time store_clock_ = model_store().time;
  std::map<std::string, model_store> stores_;
  reply last_reply_;
  std::vector<observation> history_;
};

}  // namespace lifering_test::tenancy

// Three members run the real `caller`, `scheduler` and `holder` in virtual time. One seed replays a
// run. There are two kinds of runs:
//
// run() checks safety. The transport loses, duplicates, reorders and swaps messages. The state
// store's failed writes may land later, and its clock jumps. Members crash and pause, their clocks
// are hours apart, and the tenant moves. The tenant is a log to which each change appends its
// number. So the stored log is the only order that a linearization could have, and check() needs no
// search.
//
// run_load() measures throughput and latency. Clients send at regular or random times, whether or
// not they are served. CPUs, workers, links and the store have a limited capacity, and a fault may
// interrupt the service. Messages pass through the real `send_buffer`.
#pragma once

#include <array>
#include <deque>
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
  stored_rejections,
  new_object_after_failure,
  busy_is_never_applied,
  no_resend,
  drop_late_messages,
  admission,
  worker_limit,
  recall
};

/// What run_load() can inject.
enum class fault {
  none,
  store_stall,
  store_outage,
  slow_store,
  hung_functions,
  slow_links,
  pause,
  crash,
  hung_tenant,  ///< The tenant "0".
  handoff       ///< Every tenant moves to the next member, as soon as its requests have ended.
};

struct run_config {
  std::uint64_t seed = 1;
  rule broken = rule::none;
  bool has_two_holders = false;  ///< As after a wipe of the lease store. Reads may then be stale.
  bool has_erasures = false;     ///< The log then shows no order, so less is checked.
};

// All times are in milliseconds.

/// The resources of each member in run_load().
struct capacities {
  unsigned cpus = 1;
  unsigned max_threads = 256;
  std::uint64_t function_time = 0;  ///< For a change. A read takes a quarter of it.
  /// If not zero, it replaces `function_time` for the tenant "0".
  std::uint64_t expensive_function_time = 0;
  bool functions_block = false;  ///< They then use no CPU.
  std::uint64_t store_time = 2;  ///< For each call.
  std::uint64_t save_time = 0;   ///< For each tenant in a call that saves.
  std::uint64_t link_bytes_per_millisecond = 1'000'000;
};

/// The requests of one client in run_load(). Each goes through a random member.
struct stream {
  std::uint64_t per_second;
  std::uint64_t begins;
  std::uint64_t ends;
  std::uint64_t timeout = 15'000;
  std::uint64_t tenants = 100'000;  ///< For each member that holds some.
  std::uint64_t first_tenant = 0;
  bool uses_all_members = false;  ///< Otherwise the first member holds all its tenants.
  operation type = operation::change;
  std::size_t size = 0;     ///< Of the request for a change, and of the response for a read.
  bool is_poisson = false;  ///< Requests arrive at random times, instead of at regular intervals.
  bool is_zipf = false;     ///< The N-th tenant gets 1/N as many requests as the first.
  std::uint64_t extra_time = 0;  ///< What each change adds to capacities::function_time.
};

struct timed_fault {
  fault type = fault::none;
  std::uint64_t begins = 0;
  std::uint64_t ends = 0;
};

/// What a client has seen.
struct observation {
  operation type = operation::read;
  std::uint64_t began = 0;
  std::uint64_t ended = UINT64_MAX;
  std::error_code error = errc::stopped;
  std::string response{};  ///< The length of the log after a change; the log for a read.
  std::size_t stream = 0;  ///< Its index in the argument of run_load().

  /// Whether the tenant has executed the request, and the client knows the outcome.
  bool is_served() const {
    return !error || tenants::is_rejection(error) || error == errc::internal_error;
  }
};

/// Returns the first broken guarantee, or nothing. The number of a change is its index in
/// `history`.
std::string check(const std::vector<observation>& history, const std::string& log,
                  const run_config& scenario);

class simulator {
 public:
  explicit simulator(run_config scenario);
  /// Runs for five minutes of virtual time, and returns the result of check().
  std::string run();
  /// Runs until all requests have ended, and returns what the clients have seen.
  std::vector<observation> run_load(const capacities& resources, const std::vector<stream>& clients,
                                    const timed_fault& injected = {});
  std::size_t successes() const;

  trace_checksum trace;               ///< Of all attempts, replies, results and saves.
  std::size_t requests_on_links = 0;  ///< The attempts with a body that members have sent.
  unsigned most_tasks = 0;            ///< The peak number of concurrent tasks on one member.
  std::uint64_t handoff_time = 0;     ///< How long fault::handoff has waited for requests.

 private:
  struct tenure {
    activation& tenant;
    bool is_valid = true;
    bool is_recalled = false;
  };
  struct tenure_permit;
  struct member {
    std::unique_ptr<caller> calls{};
    std::unique_ptr<scheduler> tenants{};
    /// The connection N carries its requests to the member N, and 3 + N its replies to that member.
    std::unique_ptr<send_buffer> unsent =
        std::make_unique<send_buffer>(send_buffer::limits{1000, 16'000, 1'000'000});
    std::array<bool, 6> is_transmitting{};
    std::array<std::deque<request>, 3> unread{};  ///< The requests in its sockets.
    unsigned computing_tasks = 0, blocked_tasks = 0;
    std::map<std::uint64_t, std::function<void(result<std::string>)>> open{};
    std::map<std::string, std::shared_ptr<tenure>> held{};
    std::vector<std::shared_ptr<tenure>> ending{};  ///< Tenures that wait for their permits.
    std::array<std::set<std::uint64_t>, 3> pending_requests{};  ///< Its requests at each member.
    std::uint64_t id = 0, steady_offset = 0, paused_since = 0, paused_until = 0, life = 0;
    time_point wakes_at = base::never;
    store_time store_start{};  ///< Its estimate of the store's time at the start of the run.
  };

  void after(std::uint64_t delay, std::function<void()> event);
  void at_member(member& where, std::uint64_t delay, std::function<void()> event);
  void run_events();
  void tick();
  std::uint64_t some_delay();
  void restart(member& which);
  void pause(member& which, std::uint64_t time);
  void disturb();
  bool has(fault type) const;
  void hand_off();

  void begin_operation();
  void submit(std::size_t index, bool has_key, unsigned tries, bool may_be_in_progress);
  void send_load(const stream& client, std::size_t index, std::uint64_t slot);

  void drive(member& at);
  void send_request(member& from, const caller::attempt& made);
  void send_reply(member& from, origin_id to, reply made);
  void deliver_reply(member& from, member& to, std::uint64_t number, const reply& made);
  /// The transport of run().
  void transmit_unreliably(member& from, member& to, std::function<void()> deliver);
  /// The transport of run_load(), which transmits one batch of member::unsent at a time.
  void transmit_next(member& from, send_buffer::connection_id connection);
  void read_requests(member& at, member& from);
  void disconnect(member& one, member& other);

  void serve(member& at, origin_id from, request req);
  void run_worker(member& at);
  void call_store(member& at, const scheduler::store_call& call);
  std::function<std::vector<bool>()> prepare_save(const scheduler::store_call& call);
  std::function<std::vector<state_record>()> prepare_load(const scheduler::store_call& call);
  model_store& store_of(const std::string& key);
  member_snapshot seen_by(const member& at) const;
  time_point time_at(const member& at) const;
  std::size_t index_of(const member& which) const;

  const run_config scenario_;
  base::rng rng_;
  tenants_options options_{.max_threads = 2};
  tenant_factory make_;
  bool is_hostile_ = false;  ///< Whether this is run().
  capacities capacities_;
  timed_fault fault_;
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
  std::set<std::string> duplicated_;  ///< The requests that the transport has duplicated.
  std::vector<observation> history_;
};

}  // namespace lifering_test::tenancy

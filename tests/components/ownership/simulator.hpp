// Members that run the real `leases` and `key_machine` in virtual time, with a store, gossip, an
// application and clients that can all misbehave. One seed replays a run.
//
// It throws std::logic_error as soon as a guarantee of <lifering/ownership.hpp> is broken: two
// valid holders, a fencing token that doesn't increase, a state that is used after another holder,
// a takeover before `stop`, two concurrent handlers of one key, or a `start` and `stop` that don't
// alternate.
#pragma once

#include <chrono>
#include <cstdint>
#include <functional>
#include <list>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "ownership/key_machine.hpp"
#include "support/inspection/trace.hpp"

namespace lifering_test::holders {

using namespace std::chrono_literals;
using namespace lifering::ownership_detail;

struct member_options {
  milliseconds lease = 4s;
  unsigned shard_bits = 6;
  int clock_per_mille = 1000;  ///< The rate of its clock.
  duration wall_clock_error{};
  std::size_t store = 0;
  duration idle_timeout{};
  std::size_t max_calls = 256;
  std::uint32_t tenures_per_term = key_machine::settings().tenures_per_term;
  std::size_t max_unaffected_listings = leases::settings().max_unaffected_listings;
  bool is_of_later_version = false;  ///< Each record that it writes has a further field.
  duration release_timeout = 8s;
  duration handler_timeout = 30s;
  duration partition_timeout = leases::settings().partition_timeout;
};

/// What one call of a handler does.
struct handler_behavior {
  duration takes = 5ms;
  bool succeeds = true;
};

/// How long a request occupies the store's server, which handles requests sequentially.
struct server_cost {
  duration per_request{};
  duration per_listed_record{};
  duration per_listed_kilobyte{};
};

/// What a store's server has done.
struct server_load {
  std::uint64_t requests = 0;
  std::uint64_t rejections = 0;
  std::uint64_t lists = 0;
  std::uint64_t listed_bytes = 0;
  duration busy{};
};

class simulator {
 public:
  struct process {
    process(const std::string& called, const member_options& given, lifering::base::rng& random,
            wall_time wall);

    const std::string name;
    const member_options options;
    leases shards;
    key_machine keys;

    lifering::member_phase phase = lifering::member_phase::serving;
    lifering::weight weight{};
    lifering::ring_claims claims{};
    int side = 0;                    ///< Gossip connects the processes of one side.
    bool reaches_store = true;       ///< Otherwise its requests are lost.
    bool receives_responses = true;  ///< Otherwise they are performed, but the responses are lost.
    bool receives_lists = true;      ///< Otherwise only the responses to lists are lost.
    bool receives_notifications = true;  ///< Otherwise it misses notifications and queries.
    bool appears_alive = false;          ///< Gossip doesn't notice if it is killed.
    int writes_until_responses_drop =
        0;  ///< Unless 0, the last of these writes clears `receives_responses`.
    int writes_without_response = 0;  ///< This many upcoming writes are applied, but time out.
    std::size_t store = options.store;
    duration store_latency{};  ///< Added to the store's latency.
    std::vector<notice> notices;

    bool is_running = true;
    duration frozen_until{};
    bool is_calling_store = false;
    duration wakes_at = duration::max();
    announcement announced{};
    std::set<std::string> running_handlers;
    std::set<std::string> running_jobs;  ///< From the call of `start` to that of `stop`.
    std::map<request_id, std::function<void(lifering::result<enter_result>)>> receivers;

    bool has_notice(notice::kind what) const;
  };

  struct store {
    std::map<std::string, lifering::lease_record> records;
    bool is_down = false;
    bool rejects_writes = false;  ///< It rejects writes and erasures whose condition holds.
    std::string locked_key{};     ///< Writes of this record time out.
    duration latency = 1ms;
    duration write_latency{};   ///< Is added for a write or an erase.
    unsigned lost_percent = 0;  ///< These requests fail. Half of them are still performed, late.
    server_cost cost{};
    duration busy_until{};
    server_load load{};
  };

  /// What the clients have seen.
  struct traffic {
    std::uint64_t served = 0;
    std::vector<std::string> errors;
    duration longest_wait{};
    int most_hops = 0;
  };

  /// What cluster::leave() grants by default.
  static constexpr duration default_release_time = 18750ms;

  explicit simulator(std::uint64_t seed) : random(seed) {}

  /// The process keeps `jobs` active.
  process& start(const std::string& name, const member_options& options = {});
  /// Starts "m0", "m1" and so on, and runs until they are balanced.
  std::vector<process*> start_group(int size, const member_options& options = {});
  void kill(process& victim);
  void freeze(process& victim, duration time);
  /// The process exits after it has left.
  void leave(process& leaver, duration time_limit = default_release_time);
  /// Lets the process pin a random job, with a random generation.
  void pin_some_job(process& to);
  /// Call it after changing a phase, weight, claim or side.
  void gossip_soon();
  /// Calls `change` with the process's time, advances its state machines and performs their
  /// effects.
  void act(process& on, const std::function<void(time_point)>& change);

  /// Enters the key, following forwards. It keeps the guard while `work` runs, which gets the
  /// holder and the tenure, and must call its last argument when it has finished.
  using work = std::function<void(process&, const tenure_data_ptr&, std::function<void()>)>;
  void request(process& at, const std::string& key, work use = {}, std::function<void()> then = {});
  /// From now on each key gets a request at a random ready member, this long after the last one.
  void start_clients(const std::vector<std::string>& keys, duration pause,
                     const std::function<work(const std::string&)>& work_for = {});

  void after(duration delay, std::function<void()> event);
  void run_for(duration time);
  /// Returns how long it took, and throws if that would be more than `limit`.
  duration run_until(const std::function<bool()>& condition, duration limit = 60s);
  duration settle() {
    return run_until([this] { return is_converged(); });
  }

  duration now() const { return now_; }
  time_point clock_of(const process& of) const;
  std::vector<process*> running();
  /// All running processes are balanced and hold all shards, and every job runs exactly once.
  bool is_converged();
  process* holder_of(const std::string& key) const;
  /// The longest time for which a job had no valid holder since the last call.
  duration take_longest_gap();
  std::uint64_t calls(handler_kind kind) const { return calls_.at(static_cast<std::size_t>(kind)); }
  /// The keys that all processes have lost.
  std::uint64_t lost() const;
  /// The calls of `stop` with a tenure that is not valid.
  std::uint64_t pauses() const { return pauses_; }
  /// The calls of `start` that were not the first of their tenure.
  std::uint64_t restarts() const { return restarts_; }

  lifering::base::rng random;
  std::array<store, 2> stores;
  std::vector<std::string> jobs = numbered("job-", 24);
  using behavior = std::function<handler_behavior(handler_kind, const std::string&)>;
  behavior application;  ///< For `acquire` and `release`.
  behavior job_control;  ///< For `start` and `stop`, which otherwise take next to no time.
  traffic clients;
  trace_checksum trace;  ///< Covers all effects and deadlines, and samples of the reports.
  /// Set it after making the store lose writes. Until then only the order of handlers is checked.
  duration tolerates_two_holders_until{};

  static std::vector<std::string> numbered(const std::string& prefix, int count);

 private:
  struct tenure {
    process* on = nullptr;
    tenure_data_ptr held;
    bool has_started = false;
  };

  wall_time wall_of(const member_options& options) const;
  void at_process(process& on, duration delay, std::function<void(time_point)> event);
  void call_store(process& caller, store_request request);
  duration occupy(store& at, const store_request& request);
  store_reply perform(store& at, const store_request& request);
  void call_handler(process& on, handler_kind kind, const tenure_data_ptr& held);
  void check_beginning(process& on, handler_kind kind, const tenure_data_ptr& held);
  bool runs_once(const std::string& job);
  void forward(process& to, const std::string& key, int hops,
               std::function<void(process*, lifering::result<enter_result>)> done);
  void spread_gossip();
  void sample_gaps();
  void trace_effects(process& of);
  void trace_reports();

  duration now_ = 1000s;
  std::multimap<duration, std::function<void()>> events_;
  std::list<process> processes_;
  std::uint64_t last_version_ = 0;
  request_id last_request_ = 0;
  bool is_gossip_due_ = false;
  std::array<std::uint64_t, 4> calls_{};
  std::uint64_t pauses_ = 0;
  std::uint64_t restarts_ = 0;
  std::map<std::string, tenure> latest_;  ///< By key.
  std::map<std::string, duration> held_until_;
  duration longest_gap_{};
  duration reports_traced_at_{};
};

}  // namespace lifering_test::holders

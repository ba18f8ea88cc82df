// Runs the state machine of lib/components/cache/shards and its codec on virtual hosts. A seed
// replays a run exactly.
//
// Connections delay messages, and lose a suffix when they break. Pings and pongs travel apart from
// the other messages, as they do in driver/network. No connection times out automatically, as none
// does behind a sidecar: the real `liveness` ends it when receipts fail to come. Gossip is modelled
// by its result: each host learns of each other's presence after a random delay. It allows a host
// to bootstrap a group once it has learned of all its seeds that run, or has waited `seed_timeout`.
#pragma once

#include <array>
#include <deque>
#include <functional>
#include <list>
#include <map>
#include <optional>
#include <set>
#include <string>

#include "base/rng.hpp"
#include "cache/random_runs.hpp"
#include "cache/shards/machine.hpp"
#include "cache/wire/liveness.hpp"
#include "history.hpp"
#include "register_store.hpp"

namespace lifering_test {

namespace detail = lifering::cache_detail;

/// Few shards and short timeouts, so that a short run contains many moves and expired leases.
inline detail::node_settings simulated(
    std::uint64_t replicas, std::chrono::seconds partition_timeout = std::chrono::seconds{10}) {
  using namespace std::chrono_literals;
  return {{.replicas = static_cast<unsigned>(replicas),
           .request_timeout = 2s,
           .peer_timeout = 200ms,
           .lease = 300ms,
           .partition_timeout = partition_timeout},
          /*shard_bits=*/3};
}

class shard_simulator {
 public:
  static constexpr std::size_t host_count = 6;
  static constexpr std::size_t max_bytes = 2 << 20;  ///< Of each host's store.

  static constexpr detail::duration seed_timeout = std::chrono::seconds{10};

  /// In thousandths. The rates may differ by less than 6 %.
  static constexpr int slowest_clock = 971;
  static constexpr int fastest_clock = 1029;

  using responses_handler = std::function<void(std::vector<detail::response>)>;
  using response_handler = std::function<void(detail::outcome, std::string)>;

  struct host final : detail::effects {
    void send(detail::node_id to, const detail::message& what) override;
    void complete(detail::call_id id, detail::outcome result, std::string body) override;
    void complete_many(detail::call_id id, std::vector<detail::response> responses) override;
    void send_back(detail::node_id to, const detail::response& resp) override;
    void reassigned(detail::shard_id shard) override { world->trace.add(index, shard); }
    detail::instant clock() const { return world->now * clock_rate / 1000; }

    shard_simulator* world = nullptr;
    std::size_t index = 0;
    std::string name;       ///< Like its address, by default the index.
    int clock_rate = 1000;  ///< It must not change once the host has started.
    register_store entries{max_bytes};
    detail::memory_store* store = &entries;  ///< What the next node uses.
    detail::node_settings settings;  ///< Likewise, so they may change only while it is down.
    lifering::cache_node_stats counters;
    std::optional<detail::machine> node;
    std::size_t pings_sent = 0;
    std::uint32_t weight = 1000;
    bool leaving = false;
    bool frozen = false;
    bool has_input = false;
    bool has_joined = false;  ///< Its node has had a lease.
    bool firewalled = false;  ///< No connection to it works, but it connects and gossips.
    /// A message above 1400 bytes, from it or to it, blocks its connection. Pings still pass.
    bool loses_large_packets = false;
    std::vector<detail::response> sent_back;
    std::array<bool, host_count> cut_towards{};
    detail::gossip_view gossip;
    bool has_seeds = true;  ///< All other hosts.
    detail::instant started{};
    std::map<detail::call_id, response_handler> handlers;  ///< For submit_with().
    std::map<detail::call_id, responses_handler> multi_handlers;
    std::map<std::string, int> pending_writes;  ///< By key.
  };

  struct call {
    std::string key;
    bool writes;
    bool had_joined;  ///< Its node had already held a lease when the call was made.
    recorded_operation seen;
    std::optional<detail::outcome> result{};
  };

  /// A sweep sets this to run its scenarios by the rules of large groups too, in which nodes become
  /// idle and use delegated leases.
  static inline std::size_t max_small_group = host_count;
  /// A sweep sets this too. Each host then has its own clock rate, and a lease between two
  /// thirds of the given one and all of it. Every third seed has sidecars.
  static inline bool hosts_differ = false;

  /// That of the embedded cache, or that of lifering-cache if LIFERING_CACHE_PROGRAM is set.
  static detail::entry_source usual_source();

  /// Starts that many hosts, and runs until they are balanced. `prepare` is called for each host
  /// before that.
  shard_simulator(std::uint64_t seed, detail::node_settings given, std::size_t running,
                  detail::entry_source kind = usual_source(),
                  const std::function<void(host&)>& prepare = {});
  ~shard_simulator();

  void start(std::size_t index);
  void crash(std::size_t index);
  /// Partitions the hosts whose bits are set from the others.
  void partition(std::uint64_t side);
  /// Cuts the link between two hosts in both directions.
  void cut(std::size_t one, std::size_t other);
  /// Ends all partitions, freezes and packet loss.
  void heal();
  /// A read, or with a value an exchange.
  const call& submit(std::size_t index, std::string key, std::optional<std::string> value = {});
  /// Reads the keys by one call of the state machine. Each gets its own element at the end of
  /// `calls`.
  void submit_many(std::size_t index, const std::vector<std::string>& keys);
  /// Any request, which is not recorded. The handler must not call the state machine.
  void submit_with(std::size_t index, detail::shard_request request, response_handler done);
  void submit_with(std::size_t index, detail::read_list reads, responses_handler done);
  std::size_t owner_of(std::string_view key);

  // These throw std::logic_error if an invariant is broken.

  void run_for(detail::duration time);
  void run_until_balanced();
  /// Reads all keys a last time. Then the history of each must be linearizable, and exactly its
  /// replicas must have its entry.
  void verify(loss rule);

  const detail::node_settings settings;
  const detail::entry_source source;
  lifering::base::rng random;
  trace_checksum trace;  ///< Of all messages, responses, deadlines, counters and health reports.
  std::array<host, host_count> hosts;
  std::deque<call> calls;
  detail::instant now = std::chrono::seconds{1};
  detail::duration step_time = std::chrono::milliseconds{5};  ///< A message takes a step or a few.
  bool workload = false;         ///< Random requests through random hosts.
  detail::instant idle_until{};  ///< The workload pauses until then.
  bool needs_leases = false;     ///< Every node acts as if requests needed its lease all the time.
  std::function<void(host&)> work;  ///< Called in each step for each host that runs.
  bool gossip_works = true;
  bool cuts_refuse_connections =
      false;  ///< A connection across a partition is refused, as by some firewalls.
  /// A sidecar accepts every connection, so none is refused. That a process is gone shows only when
  /// gossip has declared it failed, and finds its port closed.
  bool has_sidecars = false;
  /// Without receipts a sender waits forever, as it would for TCP's timeout behind a sidecar.
  bool requires_receipts = true;
  /// Gossip keeps a host that a third one reaches, as SWIM's indirect probes do.
  bool indirect_probes = false;
  /// Whether a host that reaches no peer removes them all, as one of a pair does, or a survivor
  /// whose operator runs force-leave. Otherwise it is isolated.
  bool removes_last_peers = true;
  bool allow_two_owners = false;
  std::size_t bytes_per_second = 0;       ///< For each connection; 0 is unlimited.
  std::uint64_t breaks_per_thousand = 0;  ///< For each connection and step.

 private:
  struct connection {
    std::size_t from;
    std::size_t to;
    detail::node_id sender;
    detail::node_id receiver;
    bool open = true;  ///< As far as the sender knows.
    std::deque<std::string> in_flight{};
    std::deque<std::string> pings{};
    std::size_t bytes_sent = 0;  ///< Of the first message in flight, on a slow link.
    detail::liveness receiver_liveness{};
    bool owes_receipt = false;
  };

  void step();
  void new_machine(host& at, detail::rejoin_state before);
  void deliver_gossip(host& at);
  void carry(connection& conn);
  void deliver(connection& conn, std::deque<std::string>& messages);
  bool reaches(const host& from, const host& to) const;
  void gossip(host& from, host& to);
  void dial(host& from, host& to);
  void run_node(host& at);
  void trace_state(const host& at);
  void submit_random();
  void check_single_owner();
  bool balanced();
  static detail::node_id node_id_of(host& at) { return at.node ? at.node->group().self() : 0; }

  const std::uint64_t seed_;
  std::list<connection> connections_;
  std::uint64_t last_node_number_ = 0;
  std::uint64_t events_ = 0;
  detail::call_id next_unrecorded_id_ = detail::call_id{1} << 40;
};

}  // namespace lifering_test

// The thread and the I/O around the balancer's state machine (machine.hpp). It runs the balancing
// rounds, passes on the queries of peers and each new ring, and reports metrics.
#include <algorithm>
#include <functional>
#include <lifering/balancer.hpp>
#include <lifering/cluster.hpp>
#include <lifering/cluster/monitor.hpp>
#include <lifering/detail/throw_if.hpp>
#include <utility>

#include "balancer/counter.hpp"
#include "balancer/machine.hpp"
#include "base/option_checks.hpp"
#include "base/system/clock_and_seed.hpp"
#include "base/text.hpp"
#include "base/threads/mutex.hpp"
#include "internal/host.hpp"
#include "internal/member_diagnostics.hpp"
#include "internal/segments.hpp"

namespace lifering {

std::optional<problem> balancer_options::validate() const {
  using namespace std::chrono_literals;
  base::option_checks check;
  check.range("max_width", max_width, 1, UINT32_MAX);
  check.real_range("tolerance", tolerance, 0.02, 1);
  check.real_range("min_load", min_load, 0.001, 1e15);
  check.range("interval", interval, 10ms, 10min);
  return check.result();
}

/// The balancer's implementation: the thread and the lock around its state machine.
class balancer::balancer_driver final : component {
 public:
  balancer_driver(cluster& member, const balancer_options& options)
      : cluster_(member),
        name_(member.name()),
        interval_(options.interval),
        query_timeout_(
            balancer_detail::query_timeout(monitor(member).settings().protocol.probe_timeout)),
        counter_(monitor(member).settings().placement),
        machine_(name_, options, base::rng(base::random_seed())),
        host_(member, *this) {
    host_.on_query(std::string(balancer_detail::operator_topic),
                   std::bind_front(&balancer_driver::handle_operator_query, this));
    host_.on_query(std::string(balancer_detail::topic),
                   std::bind_front(&balancer_driver::handle_query, this));
    host_.start("lifering-weigh", [this] { return advance(); });
  }

  ~balancer_driver() override {
    host_.stop();
    // Give back the segments that we have taken from peers. That fails only if the member has
    // stopped, and then it no longer matters.
    if (published_claims_ != balancer_detail::wanted_claims{})
      static_cast<void>(claim_segments(cluster_, {}));
  }

  bool is_forked_child() const noexcept { return host_.is_forked_child(); }

  void count(std::string_view key, std::uint32_t cost) noexcept { counter_.add(key, cost); }

  void set_paused(bool is_paused) {
    const base::unique_lock lock(mutex_);
    is_paused_by_application_ = is_paused;
    update_pause();
  }

 private:
  static constexpr std::size_t hottest_tenants_shown = 10;

  /// One of our busiest segments, for the metrics. `name` is one of the keys requested in it.
  struct tenant {
    std::uint32_t segment;
    std::string name;
    double load;
  };

  void on_view_change() override { host_.wake(); }

  base::time_point advance() {
    const base::unique_lock lock(mutex_);
    const cluster_view current = host_.view();
    if (machine_.awaits_ring()) {
      machine_.ring_changed(current.ring);
      publish_claims();
    }
    if (is_querying_) return base::never;
    const base::time_point now = base::steady_now();
    if (now >= round_start_ + interval_) {
      begin_round(current.ring, now);
    } else if (now >= pause_query_at_) {
      fetch_pause_command(current.members);
    }
    return std::min(round_start_ + interval_,
                    pause_query_at_ > now ? pause_query_at_ : base::never);
  }

  /// Until the first round, keeps polling our peers to learn whether the operator has paused
  /// balancing. The pause is stored only in the memory of members. A rolling restart can replace
  /// all of them in less than one round, so a new member that waited for its first round could miss
  /// the pause.
  void fetch_pause_command(const member_list& members) LIFERING_REQUIRES(mutex_) {
    std::vector<std::string> peers;
    for (const member& each : members)
      if (each.name != name_) peers.push_back(each.name);
    if (peers.empty()) return;
    send(machine_.make_pause_query(std::move(peers)), &balancer_driver::learn_pause_command);
  }

  void learn_pause_command(const query_result& replies) LIFERING_REQUIRES(mutex_) {
    // If no peer has responded, perhaps none runs a balancer, so we query less often.
    pause_query_interval_ *= 2;
    pause_query_at_ = machine_.learn_pause_command(replies)
                          ? base::never
                          : base::steady_now() + pause_query_interval_;
  }

  void begin_round(const ring_snapshot& current, base::time_point now) LIFERING_REQUIRES(mutex_) {
    pause_query_at_ = base::never;
    const std::chrono::duration<double> elapsed = now - std::exchange(round_start_, now);
    auto counted = counter_.collect(elapsed.count());
    update_hottest_tenants(counted);
    update_pause();
    machine_.set_warming_up(member_diagnostics(cluster_).warming_up());
    const bool was_rejecting = machine_.backoff().rejecting_rounds() > 0;
    auto request = machine_.begin_round(current, counted.loads);
    // examples/guide/runbook.md tells operators about this log line, and quotes it as follows.
    // Runbook: far less load than expected
    if (!was_rejecting && machine_.backoff().rejecting_rounds() > 0)
      log_of(cluster_)(log_level::warning, "The balancer " + describe_backoff());
    publish_claims();
    if (request) send(*std::move(request), &balancer_driver::resume_round);
  }

  void resume_round(const query_result& replies) LIFERING_REQUIRES(mutex_) {
    auto request = machine_.resume(ring(), replies);
    publish_claims();
    if (request) send(*std::move(request), &balancer_driver::resume_round);
  }

  /// Calls `then` with the replies, under the lock.
  void send(question request, void (balancer_driver::*then)(const query_result&))
      LIFERING_REQUIRES(mutex_) {
    is_querying_ = true;
    host_.query(std::move(request), query_timeout_, [this, then](const auto& replies) {
      const base::unique_lock lock(mutex_);
      is_querying_ = false;
      (this->*then)(replies.value_or(query_result{}));
    });
  }

  ring_snapshot ring() const { return cluster_.ring().keep(); }

  /// Pauses balancing if the application requests it, or if the lease store of lifering::ownership
  /// is slow. With a slow store the leases can't follow the segments that we move, so clients would
  /// be sent to a member that can't serve their keys yet. We would also back off, because the
  /// accepted load wouldn't arrive.
  void update_pause() LIFERING_REQUIRES(mutex_) {
    const auto reports = member_diagnostics(cluster_).component_reports();
    const auto is_slow = [](const auto& each) { return each.second.moves_are_slow; };
    machine_.set_paused(is_paused_by_application_ || std::ranges::any_of(reports, is_slow));
    const auto declines_keys = [](const auto& each) { return each.second.declines_keys; };
    machine_.set_declines_keys(std::ranges::any_of(reports, declines_keys));
  }

  void handle_query(const incoming_query& query) {
    const base::unique_lock lock(mutex_);
    update_pause();
    const std::uint64_t accepted_before = machine_.accepted_offers();
    const auto reply = machine_.handle_query(ring(), query.from, query.payload);
    // If we have just accepted a segment, we must list it in our member record before we reply. If
    // the record is full, we send no reply, and the peer keeps the segment. The state machine then
    // forgets the segment automatically, because the ring never assigns it to us.
    if (reply && (machine_.accepted_offers() == accepted_before || publish_claims()))
      query.respond(*reply).or_throw();
  }

  void handle_operator_query(const incoming_query& query) {
    const base::unique_lock lock(mutex_);
    if (query.payload == "pause" || query.payload == "resume") {
      machine_.set_cluster_paused(query.payload == "pause");
      // examples/guide/runbook.md tells operators about this log line, and quotes it as follows.
      // Runbook: Control request
      log_of(cluster_)(log_level::warning,
                       "Control request from the member " + base::quoted(query.from) + " at " +
                           query.source.to_string() + ": " + query.payload + " the balancer.");
    } else if (query.payload != "status") {
      return;
    }
    if (machine_.is_cluster_paused())
      return query.respond("is paused by an operator; run 'lifering balancer resume' to resume it")
          .or_throw();
    if (is_paused_by_application_) return query.respond("is paused by the application").or_throw();
    if (machine_.is_paused())
      return query.respond("is paused because the lease store is slow").or_throw();
    query.respond(machine_.backoff().is_limited() ? describe_backoff() : "").or_throw();
  }

  std::string describe_backoff() const LIFERING_REQUIRES(mutex_) {
    const unsigned rounds = machine_.backoff().rejecting_rounds();
    const auto time = std::chrono::ceil<std::chrono::seconds>(rounds * interval_);
    return (rounds > 0 ? "will not accept new tenants for " + std::to_string(time.count()) + " s"
                       : "accepts only small tenants") +
           ", because recently moved tenants generated far less load than expected on this member";
  }

  /// Writes our claims to our member record, from where
  /// gossip spreads it. Returns whether that succeeded. The mutex keeps the writes in order.
  bool publish_claims() LIFERING_REQUIRES(mutex_) {
    auto wanted = machine_.claims();
    if (wanted == published_claims_) return true;
    if (!claim_segments(cluster_, wanted.segments, wanted.claims_only)) return false;
    published_claims_ = std::move(wanted);
    return true;
  }

  void update_hottest_tenants(balancer_detail::counter::round_totals& counted)
      LIFERING_REQUIRES(mutex_) {
    std::vector<balancer_detail::segment_load> top(
        std::min(hottest_tenants_shown, counted.loads.size()));
    std::ranges::partial_sort_copy(counted.loads, top, std::greater{},
                                   &balancer_detail::segment_load::load,
                                   &balancer_detail::segment_load::load);
    // The metrics label each busy segment with one of its keys, but the counter records a key for
    // only some segments in each round. For the others we keep the label from the previous round.
    for (const tenant& before : std::exchange(hottest_tenants_, {}))
      counted.names.emplace(before.segment, before.name);
    for (const auto& [segment, load] : top)
      hottest_tenants_.push_back({segment, counted.names[segment], load});
  }

  bool changes_member(std::string_view topic, std::string_view payload) const override {
    return topic == balancer_detail::operator_topic && payload != "status";
  }

  void add_metrics(std::vector<metric>& metrics) override {
    const base::unique_lock lock(mutex_);
    using labels = decltype(metric::labels);
    const auto gauge = [&](const char* name, const char* help, double value,
                           labels label_values = {}) {
      metrics.push_back({name, help, std::move(label_values), false, value});
    };
    auto loads = machine_.peer_loads();
    loads[name_] = machine_.load();
    for (const auto& [name, load] : loads) {
      gauge("balancer_load",
            "Most recent load reported by each member, measured as request cost per second.", load,
            {{"member", name}});
    }
    for (const tenant& each : hottest_tenants_) {
      gauge("balancer_tenant_load",
            "Load of each of this member's busiest tenants, measured as request cost per second.",
            each.load, {{"tenant", each.name}, {"segment", std::to_string(each.segment)}});
    }
    gauge("balancer_usual_load",
          "Estimated average load per member. Estimates below the min_load option are raised to "
          "min_load. The value is 0 until the first estimate is available.",
          machine_.usual_load());
    gauge("balancer_relative_load",
          "Ratio of this member's load to the average load per member, adjusted for member weight.",
          machine_.relative_load());
    gauge("balancer_claims",
          "Number of hash ring segments that the balancer has assigned to this member.",
          static_cast<double>(published_claims_.segments.size()));
    gauge("balancer_shedding",
          "Whether this member is shedding load (1) or not (0). A member that is shedding load "
          "serves only pinned keys and keys assigned by the balancer.",
          published_claims_.claims_only);
    gauge("balancer_paused", "Whether this member's balancer is paused (1) or not (0).",
          machine_.is_paused());
    gauge("balancer_barred",
          "Whether the balancer has temporarily stopped moving tenants to this member (1) or not "
          "(0). It stops if recently moved tenants generate far less load than expected, which can "
          "indicate that their requests are not reaching this member.",
          machine_.backoff().rejecting_rounds() > 0);
    gauge("balancer_move_cost",
          "Factor by which a tenant's load temporarily increases after the tenant moves to another "
          "member, for example because of cold caches.",
          machine_.move_cost_factor());
    metrics.push_back({"balancer_offers_taken",
                       "Total number of ring segments that this member accepted from peers.",
                       {},
                       true,
                       static_cast<double>(machine_.accepted_offers())});
  }

  cluster& cluster_;
  const std::string name_;
  const std::chrono::milliseconds interval_;
  const std::chrono::milliseconds query_timeout_;
  balancer_detail::counter counter_;

  base::mutex mutex_;
  balancer_detail::machine machine_ LIFERING_GUARDED_BY(mutex_);
  balancer_detail::wanted_claims published_claims_ LIFERING_GUARDED_BY(mutex_);
  std::vector<tenant> hottest_tenants_ LIFERING_GUARDED_BY(mutex_);  ///< Sorted by falling load.
  bool is_paused_by_application_ LIFERING_GUARDED_BY(mutex_) = false;
  base::time_point round_start_ LIFERING_GUARDED_BY(mutex_) = base::steady_now();
  base::time_point pause_query_at_ LIFERING_GUARDED_BY(mutex_){};
  base::duration pause_query_interval_ LIFERING_GUARDED_BY(mutex_) = std::chrono::milliseconds(100);
  bool is_querying_ LIFERING_GUARDED_BY(mutex_) = false;

  host host_;
};

balancer::balancer(cluster& member, balancer_options options) {
  throw_if(options.validate());
  if (monitor(member).settings().placement.kind != placement_kind::slots) {
    const std::string kind(to_string(monitor(member).settings().placement.kind));
    throw_if(problem{errc::invalid_placement,
                     "the balancer requires the slots placement, but the cluster uses " + kind});
  }
  driver_ = std::make_unique<balancer_driver>(detail::open_port(member), options);
}

balancer::~balancer() {
  if (driver_->is_forked_child()) base::leak_on_purpose(std::move(driver_));
}

void balancer::count(std::string_view key, std::uint32_t cost) noexcept {
  driver_->count(key, cost);
}

void balancer::pause() {
  driver_->set_paused(true);
}

void balancer::resume() {
  driver_->set_paused(false);
}

}  // namespace lifering

// The shell around the machine: a thread for the rounds, listeners for peers and rings, metrics.
#include <algorithm>
#include <condition_variable>
#include <functional>
#include <lifering/balancer.hpp>
#include <lifering/cluster.hpp>
#include <lifering/cluster/messenger.hpp>
#include <lifering/cluster/monitor.hpp>
#include <lifering/cluster/routing.hpp>
#include <lifering/detail/extension.hpp>
#include <thread>
#include <utility>

#include "balancer/counter.hpp"
#include "balancer/machine.hpp"
#include "base/option_checks.hpp"
#include "base/system/clock_and_seed.hpp"
#include "base/system/fork.hpp"
#include "base/text.hpp"
#include "base/threads/mutex.hpp"
#include "base/threads/thread.hpp"

namespace lifering {

std::optional<problem> balancer_options::validate() const {
  using namespace std::chrono_literals;
  base::option_checks check;
  check.range("max_width", max_width, 1, UINT32_MAX);
  check.real_range("tolerance", tolerance, 0.02, 1);
  check.real_range("least_load", least_load, 0.001, 1e15);
  check.range("interval", interval, 10ms, 10min);
  return check.result();
}

class balancer::shell : part {
 public:
  shell(cluster& member, const balancer_options& options)
      : cluster_(member),
        name_(member.name()),
        interval_(options.interval),
        question_timeout_(
            balancer_detail::question_timeout(monitor(member).settings().protocol.probe_timeout)),
        max_width_(options.max_width),
        counter_(member.ring().placement()),
        machine_(name_, options, base::rng(base::random_seed())) {
    extension(member).attach(*this);
    listeners_ = {
        messenger(member).on_query(std::string(balancer_detail::topic),
                                   [this](const incoming_query& asked) { answer(asked); }),
        messenger(member).on_query(std::string(balancer_detail::operator_topic),
                                   [this](const incoming_query& asked) { answer_operator(asked); }),
        member.on_event([this](const event&) {
          const base::unique_lock lock(mutex_);
          if (!machine_.awaits_ring()) return;
          machine_.ring_changed(ring());
          publish();
        })};
    thread_ = base::start_thread("lifering-weigh", [this] { run(); });
  }

  ~shell() override {
    for (const listener& each : listeners_)
      each.remove();
    extension(cluster_).detach(*this);
    {
      const base::unique_lock lock(mutex_);
      is_stopping_ = true;
    }
    wake_.notify_one();
    thread_.join();
    // This fails only if the member has stopped.
    if (published_ != balancer_detail::wanted_claims{})
      static_cast<void>(extension(cluster_).claim(ring_name_, {}));
  }

  const base::fork_detector process{};

  void count(std::string_view key, std::uint32_t cost) noexcept { counter_.add(key, cost); }

  void set_paused(bool is_paused) {
    const base::unique_lock lock(mutex_);
    is_paused_by_application_ = is_paused;
    update_pause();
  }

 private:
  using clock = std::chrono::steady_clock;
  static constexpr std::size_t hottest_shown = 10;

  struct tenant {
    std::uint32_t segment;
    std::string name;
    double load;
  };

  /// Asks for the operator's order as soon as we have peers. A rollout can replace all members
  /// before the first of them has had a round, and a pause would then end with the last old one.
  void fetch_order(clock::time_point first_round) {
    std::chrono::milliseconds retry_after{100};
    base::unique_lock lock(mutex_);
    const auto is_stopping = [this]() LIFERING_REQUIRES(mutex_) { return is_stopping_; };
    while (clock::now() < first_round) {
      std::vector<std::string> peers;
      for (const member& each : cluster_.members())
        if (each.name != name_) peers.push_back(each.name);
      if (!peers.empty()) {
        question asked = machine_.ask_for_order(std::move(peers));
        lock.unlock();
        const auto replies = messenger(cluster_).query(std::move(asked), question_timeout_);
        lock.lock();
        if (machine_.learn_order(replies.value)) return;
        retry_after *= 2;  // Perhaps no peer has a balancer.
      }
      if (wake_.wait_until(lock, std::min(clock::now() + retry_after, first_round), is_stopping))
        return;
    }
  }

  void run() {
    auto began = clock::now();
    fetch_order(began + interval_);
    base::unique_lock lock(mutex_);
    const auto is_stopping = [this]() LIFERING_REQUIRES(mutex_) { return is_stopping_; };
    while (!wake_.wait_until(lock, began + interval_, is_stopping)) {
      const auto now = clock::now();
      const std::chrono::duration<double> elapsed = now - std::exchange(began, now);
      auto counted = counter_.collect(elapsed.count());
      if (follow_default_ring()) continue;
      note_hottest(counted);
      update_pause();
      machine_.set_warming_up(extension(cluster_).warming_up());
      const bool was_barred = machine_.own_trust().barred_rounds() > 0;
      auto asked = machine_.begin_round(ring(), counted.loads);
      // Runbook: did not arrive
      if (!was_barred && machine_.own_trust().barred_rounds() > 0)
        extension(cluster_).log(log_level::warning, "The balancer " + describe_trust());
      for (publish(); asked && !is_stopping_; publish()) {
        lock.unlock();  // We go on answering peers while we wait for their answers.
        const auto replies = messenger(cluster_).query(*std::move(asked), question_timeout_);
        lock.lock();
        asked = machine_.resume(ring(), replies ? replies.value : query_result{});
      }
    }
  }

  ring_snapshot ring() const LIFERING_REQUIRES(mutex_) {
    return routing(cluster_, ring_name_).snapshot();
  }

  /// Begins anew, and returns true, if the application now places its keys by another ring. That is
  /// the ring of `ownership`, whose keys can't be shared.
  bool follow_default_ring() LIFERING_REQUIRES(mutex_) {
    const std::string name = extension(cluster_).default_ring();
    const placement_options placement = routing(cluster_, name).snapshot().placement();
    if (name == ring_name_ && counter_.is_for(placement)) return false;
    static_cast<void>(extension(cluster_).claim(ring_name_, {}));  // It fails only after stop().
    published_ = {};
    hottest_.clear();
    ring_name_ = name;
    counter_.change_to(placement);
    machine_.change_ring(name.empty() ? max_width_ : 1);
    return true;
  }

  /// Ownership doesn't follow our claims while its store is slow. New ones would only misdirect
  /// clients, and we would take the load that doesn't arrive for a fault of ours.
  void update_pause() LIFERING_REQUIRES(mutex_) {
    const auto reports = extension(cluster_).service_reports();
    const auto found = reports.find(ring_name_);
    machine_.set_paused(is_paused_by_application_ ||
                        (found != reports.end() && found->second.moves_are_slow));
  }

  void answer(const incoming_query& asked) {
    const base::unique_lock lock(mutex_);
    update_pause();
    const std::uint64_t taken_before = machine_.offers_taken();
    const auto reply = machine_.answer(ring(), asked.from, asked.payload);
    // If our record has no room for the claim, we decline, and the giver keeps the segment. The
    // machine forgets a claim that doesn't appear in the ring.
    if (reply && (machine_.offers_taken() == taken_before || publish())) asked.respond(*reply);
  }

  void answer_operator(const incoming_query& asked) {
    const base::unique_lock lock(mutex_);
    if (asked.payload == "pause" || asked.payload == "resume") {
      machine_.order_pause(asked.payload == "pause");
      // Runbook: Control request
      extension(cluster_).log(log_level::warning, "Control request from the member " +
                                                      base::quoted(asked.from) + " at " +
                                                      asked.source.to_string() + ": balancer " +
                                                      asked.payload);
    } else if (asked.payload != "status") {
      return;
    }
    if (machine_.is_paused_by_order())
      return asked.respond("is paused until lifering balancer resume");
    if (is_paused_by_application_) return asked.respond("is paused by the application");
    if (machine_.is_paused()) return asked.respond("is paused while the lease store is slow");
    asked.respond(machine_.own_trust().is_impaired() ? describe_trust() : "");
  }

  std::string describe_trust() const LIFERING_REQUIRES(mutex_) {
    const unsigned rounds = machine_.own_trust().barred_rounds();
    const auto time = std::chrono::ceil<std::chrono::seconds>(rounds * interval_);
    return (rounds > 0 ? "takes no tenants for " + std::to_string(time.count()) + " s"
                       : "takes only small tenants") +
           ", because the load of those that it took did not arrive";
  }

  /// Writes the machine's claims to our record. The lock orders the writes.
  bool publish() LIFERING_REQUIRES(mutex_) {
    auto wanted = machine_.claims();
    if (wanted == published_) return true;
    if (!extension(cluster_).claim(ring_name_, wanted.segments, wanted.claims_only)) return false;
    published_ = std::move(wanted);
    return true;
  }

  void note_hottest(balancer_detail::counter::harvest& counted) LIFERING_REQUIRES(mutex_) {
    std::vector<balancer_detail::segment_load> top(std::min(hottest_shown, counted.loads.size()));
    std::ranges::partial_sort_copy(counted.loads, top, std::greater{},
                                   &balancer_detail::segment_load::load,
                                   &balancer_detail::segment_load::load);
    // A segment whose name was not noted in this round keeps the name that it had.
    for (const tenant& before : std::exchange(hottest_, {}))
      counted.names.emplace(before.segment, before.name);
    for (const auto& [segment, load] : top)
      hottest_.push_back({segment, counted.names[segment], load});
  }

  bool changes_member(std::string_view topic, std::string_view payload) const override {
    return topic == balancer_detail::operator_topic && payload != "status";
  }

  void add_metrics(std::vector<metric>& metrics) override {
    const base::unique_lock lock(mutex_);
    using labels = decltype(metric::labels);
    const auto gauge = [&](const char* name, const char* help, double value, labels given = {}) {
      metrics.push_back({name, help, std::move(given), false, value});
    };
    auto loads = machine_.peer_loads();
    loads[name_] = machine_.load();
    for (const auto& [name, load] : loads) {
      gauge("balancer_load", "The cost per second that a member has last reported.", load,
            {{"member", name}});
    }
    for (const tenant& each : hottest_) {
      gauge("balancer_tenant_load", "The cost per second of this member's hottest tenants.",
            each.load, {{"tenant", each.name}, {"segment", std::to_string(each.segment)}});
    }
    gauge("balancer_usual_load", "The load of a typical member, or the least load if that is more.",
          machine_.usual_load());
    gauge("balancer_relative_load", "This member's load divided by what is usual for its weight.",
          machine_.relative_load());
    gauge("balancer_claims", "Segments that this member claims.",
          static_cast<double>(published_.segments.size()));
    gauge("balancer_shedding", "1 while this member serves only its claims and pins.",
          published_.claims_only);
    gauge("balancer_paused", "1 while this member's balancer is paused.", machine_.is_paused());
    gauge("balancer_barred", "1 while this member takes nothing, because load did not arrive.",
          machine_.own_trust().barred_rounds() > 0);
    gauge("balancer_move_cost", "How many times its usual load a tenant has just after a move.",
          machine_.move_cost_factor());
    metrics.push_back({"balancer_offers_taken",
                       "Segments that this member has taken from peers.",
                       {},
                       true,
                       static_cast<double>(machine_.offers_taken())});
  }

  cluster& cluster_;
  const std::string name_;
  const std::chrono::milliseconds interval_;
  const std::chrono::milliseconds question_timeout_;
  const std::uint32_t max_width_;
  balancer_detail::counter counter_;

  base::mutex mutex_;
  balancer_detail::machine machine_ LIFERING_GUARDED_BY(mutex_);
  std::string ring_name_ LIFERING_GUARDED_BY(mutex_);  ///< Empty for the cluster ring.
  balancer_detail::wanted_claims published_ LIFERING_GUARDED_BY(mutex_);
  std::vector<tenant> hottest_ LIFERING_GUARDED_BY(mutex_);  ///< The hottest comes first.
  bool is_paused_by_application_ LIFERING_GUARDED_BY(mutex_) = false;
  bool is_stopping_ LIFERING_GUARDED_BY(mutex_) = false;

  std::condition_variable wake_;
  std::vector<listener> listeners_;
  std::jthread thread_;
};

balancer::balancer(cluster& member, balancer_options options) {
  throw_if(options.validate());
  if (member.ring().placement().kind != placement_kind::slots) {
    const std::string kind(to_string(member.ring().placement().kind));
    result<>{errc::invalid_placement,
             "a balancer needs the placement slots, but the cluster has " + kind}
        .or_throw();
  }
  shell_ = std::make_unique<shell>(member, options);
}

balancer::~balancer() {
  if (shell_->process.is_forked_child()) base::leak_on_purpose(std::move(shell_));
}

void balancer::count(std::string_view key, std::uint32_t cost) noexcept {
  shell_->count(key, cost);
}

void balancer::pause() {
  shell_->set_paused(true);
}

void balancer::resume() {
  shell_->set_paused(false);
}

}  // namespace lifering

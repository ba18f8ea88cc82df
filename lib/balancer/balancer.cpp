// The shell around the machine: a thread for the rounds, listeners for peers and rings, metrics.
#include <pthread.h>

#include <algorithm>
#include <condition_variable>
#include <functional>
#include <lifering/balancer.hpp>
#include <lifering/cluster.hpp>
#include <lifering/extension.hpp>
#include <lifering/messenger.hpp>
#include <lifering/monitor.hpp>
#include <lifering/routing.hpp>
#include <mutex>
#include <random>
#include <sstream>
#include <thread>
#include <utility>

#include "balancer/counter.hpp"
#include "balancer/machine.hpp"
#include "base/signals_blocked.hpp"

namespace lifering {

std::optional<problem> balancer_options::validate() const {
  std::optional<problem> found;
  const auto check = [&found](const char* name, double value, double least, double most) {
    if (found || (value >= least && value <= most)) return;
    std::ostringstream text;
    text << name << " is " << value << ", but must be from " << least << " to " << most;
    found = problem{errc::invalid_option, text.str()};
  };
  check("max_width", max_width, 1, UINT32_MAX);
  check("share_above", share_above, 0.05, 1);
  check("tolerance", tolerance, 0.02, 1);
  check("least_load", least_load, 0.001, 1e15);
  check("interval, in milliseconds,", static_cast<double>(interval.count()), 10, 600'000);
  return found;
}

class balancer::shell {
 public:
  shell(cluster& member, const balancer_options& options)
      : cluster_(member),
        name_(member.self().name),
        interval_(options.interval),
        counter_(member.ring().placement()),
        machine_(name_, options, base::rng(std::random_device{}())) {
    listeners_ = {
        messenger(member).on_query(std::string(balancer_detail::topic),
                                   [this](const incoming_query& asked) { answer(asked); }),
        member.on_event([this](const ring_event&) {
          const std::lock_guard lock(mutex_);
          if (!machine_.awaits_ring()) return;
          machine_.ring_changed(cluster_.ring());
          publish();
        }),
        extension(member).add_collector([this](auto& metrics) { add_metrics(metrics); })};
    // The thread inherits a mask that blocks all signals, like the cluster's own threads.
    const base::signals_blocked blocked;
    thread_ = std::thread([this] { run(); });
  }

  ~shell() {
    for (const listener& each : listeners_)
      each.remove();
    {
      const std::lock_guard lock(mutex_);
      is_stopping_ = true;
    }
    wake_.notify_one();
    thread_.join();
    if (published_ != balancer_detail::wanted_claims{})
      static_cast<void>(
          extension(cluster_).claim("", {}));  // It fails only if the member has stopped.
  }

  void count(std::string_view key, std::uint32_t cost) noexcept { counter_.add(key, cost); }

  void set_paused(bool is_paused) {
    const std::lock_guard lock(mutex_);
    machine_.set_paused(is_paused);
  }

 private:
  static constexpr std::size_t hottest_shown = 10;

  struct tenant {
    std::uint32_t segment;
    std::string name;
    double load;
  };

  void run() {
    pthread_setname_np(pthread_self(), "lifering-load");
    auto began = std::chrono::steady_clock::now();
    std::unique_lock lock(mutex_);
    while (!wake_.wait_until(lock, began + interval_, [this] { return is_stopping_; })) {
      const auto now = std::chrono::steady_clock::now();
      const std::chrono::duration<double> elapsed = now - std::exchange(began, now);
      auto counted = counter_.collect(elapsed.count());
      note_hottest(counted);
      machine_.set_warming_up(extension(cluster_).warming_up());
      auto asked = machine_.begin_round(cluster_.ring(), counted.loads);
      for (publish(); asked && !is_stopping_; publish()) {
        lock.unlock();  // We go on answering peers while we wait for their answers.
        const auto replies =
            messenger(cluster_).query(*std::move(asked), balancer_detail::question_timeout);
        lock.lock();
        asked = machine_.resume(cluster_.ring(), replies ? replies.value : query_result{});
      }
    }
  }

  void answer(const incoming_query& asked) {
    const std::lock_guard lock(mutex_);
    const std::uint64_t taken_before = machine_.offers_taken();
    const auto reply = machine_.answer(cluster_.ring(), asked.from, asked.payload);
    // If our record has no room for the claim, we decline, and the giver keeps the segment. The
    // machine forgets a claim that doesn't appear in the ring.
    if (reply && (machine_.offers_taken() == taken_before || publish())) asked.respond(*reply);
  }

  /// Writes the machine's claims to our record. The caller holds the lock, which orders the writes.
  bool publish() {
    auto wanted = machine_.claims();
    if (wanted == published_) return true;
    if (!extension(cluster_).claim("", wanted.segments, wanted.claims_only)) return false;
    published_ = std::move(wanted);
    return true;
  }

  void note_hottest(balancer_detail::counter::harvest& counted) {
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

  void add_metrics(std::vector<metric>& metrics) {
    const std::lock_guard lock(mutex_);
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
    gauge("balancer_claims", "Segments that this member claims.",
          static_cast<double>(published_.segments.size()));
    gauge("balancer_evicting", "1 while this member serves only its claims and pins.",
          published_.claims_only);
    gauge("balancer_paused", "1 while this member's balancer is paused.", machine_.is_paused());
    metrics.push_back({"balancer_offers_taken",
                       "Segments that this member has taken from peers.",
                       {},
                       true,
                       static_cast<double>(machine_.offers_taken())});
  }

  cluster& cluster_;
  const std::string name_;
  const std::chrono::milliseconds interval_;
  balancer_detail::counter counter_;

  std::mutex mutex_;  ///< Guards the next four.
  balancer_detail::machine machine_;
  balancer_detail::wanted_claims published_;
  std::vector<tenant> hottest_;  ///< The hottest comes first.
  bool is_stopping_ = false;

  std::condition_variable wake_;
  std::vector<listener> listeners_;
  std::thread thread_;
};

balancer::balancer(cluster& member, balancer_options options) {
  if (const auto found = options.validate()) result<>{found->code, found->text}.or_throw();
  if (member.ring().placement().kind != placement_kind::slots) {
    const std::string kind(to_string(member.ring().placement().kind));
    result<>{errc::invalid_placement,
             "a balancer needs the placement slots, but the cluster has " + kind}
        .or_throw();
  }
  shell_ = std::make_unique<shell>(member, options);
}

balancer::~balancer() = default;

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

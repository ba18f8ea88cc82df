// Drives a handoff's state machine and its connections on one thread. It uses neither the
// listeners' thread nor the callbacks', which the application may block.
#include <array>
#include <lifering/cluster/monitor.hpp>
#include <lifering/handoff_map.hpp>

#include "base/system/clock_and_seed.hpp"
#include "base/text.hpp"
#include "base/threads/mutex.hpp"
#include "handoff/driver/channels.hpp"
#include "handoff/driver/reporter.hpp"
#include "handoff/machine.hpp"
#include "internal/host.hpp"

namespace lifering::handoff_detail {
namespace {

/// Saving objects may delay the other inputs for about this long.
constexpr milliseconds time_slice{10};

instant steady_now() {
  return std::chrono::floor<milliseconds>(base::steady_now().time_since_epoch());
}

limits limits_for(const protocol_options& gossip) {
  const milliseconds until_failure =
      std::max(gossip.tolerated_outage, gossip.suspicion_multiplier * gossip.probe_interval);
  return {
      .pause = std::max(until_failure * 3 / 4, milliseconds(200)),
      .round = std::clamp<milliseconds>(until_failure / 2, milliseconds(100), milliseconds(2000))};
}

class handoff_driver final : public driver,
                             public component,
                             public std::enable_shared_from_this<handoff_driver> {
 public:
  handoff_driver(const cluster& member, const handoff_map_options& options,
                 std::shared_ptr<driven_store> store)
      : cluster_(member),
        name_(options.name),
        service_(options.service),
        objects_(std::move(store)),
        reporter_(std::make_shared<reporter>(options, *objects_, log_of(member))),
        machine_({.self = member.name(),
                  .objects = *objects_,
                  .last_id = base::random_seed() >> 1,
                  .has_backups = options.backups > 0,
                  .bounds = limits_for(monitor(member).settings().protocol),
                  .has_time = [this] { return steady_now() < slice_end_; },
                  .now = steady_now()}),
        channels_(machine_, monitor(member).settings().keyring),
        host_(member, *this, "handoff map " + name_) {
    host_.require_unique("this member already has a handoff map named " + base::quoted(name_));
    host_.report(component_report{});
    host_.mailbox()->interrupt_with(channels_.poller());
    objects_->wake = std::bind_front(&base::mailbox::wake, host_.mailbox());
    objects_->report = [to = reporter_](const char* function, std::string_view key,
                                        std::string_view what) {
      const bool is_save = std::string_view(function) == "save";
      to->log({is_save ? notice::cause::unsaved : notice::cause::exception, 1, std::string(key),
               (is_save ? "" : std::string(function) + ": ") + std::string(what)},
              steady_now());
    };
    for (const topic kind : {topic::offer, topic::chunk, topic::survey})
      respond_to(kind);
  }

  void start() {
    host_.start("lifering-move", std::bind_front(&handoff_driver::advance, shared_from_this()),
                base::signal_mask::of_this_thread());
  }

  void close() override {
    if (host_.is_forked_child()) return base::leak_on_purpose(shared_from_this());
    host_.stop();
    end();
    complete_commits();
  }

  handoff_map_stats stats() const override { return reporter_->stats(); }

 private:
  // What other threads call.

  bool changes_member(std::string_view name, std::string_view /*payload*/) const override {
    return name == name_of(topic::chunk);
  }

  void on_view_change() override { host_.wake(); }

  void on_failure(std::string_view name) override {
    if (name != cluster_.name()) return;
    const base::unique_lock lock(mutex_);
    was_declared_failed_ = true;
    objects_->open_until = instant{};
    host_.wake();
  }

  void on_serve() override { unsettle(std::nullopt); }
  void on_leave(milliseconds timeout) override { unsettle(steady_now() + timeout); }

  void on_end() override {
    has_ended_ = true;
    host_.wake();
  }

  /// The report of an earlier drain must not end the next one.
  void unsettle(std::optional<instant> leave_deadline) {
    const base::unique_lock lock(mutex_);
    if (leave_deadline) new_leave_deadline_ = leave_deadline;
    host_.report(component_report{});
    is_report_withdrawn_ = true;
    host_.wake();
  }

  void add_metrics(std::vector<metric>& all) override { reporter_->add_metrics(all); }

  bool on_stream(std::uint64_t tag, const std::shared_ptr<net::lent_stream>& accepted) override {
    if (tag != machine_.tag()) return false;
    host_.mailbox()->post(
        [this, accepted] { catch_up() ? channels_.add_accepted(accepted) : accepted->close(); });
    return true;
  }

  const std::string& name_of(topic kind) const {
    return topics_.at(static_cast<std::size_t>(kind));
  }

  void respond_to(topic kind) {
    host_.on_query(name_of(kind), [this, kind](const incoming_query& query) {
      host_.mailbox()->post([this, kind, query] {
        if (!catch_up()) return;
        if (auto response = machine_.respond(kind, query.from, query.payload))
          static_cast<void>(query.respond(std::move(*response)));
      });
    });
  }

  // The map's thread. The callbacks of resume() and of the commits may destroy the map, and then
  // the cluster.

  base::time_point advance() {
    objects_->driver_thread = std::this_thread::get_id();
    const bool is_running = catch_up();
    is_running ? step() : end();
    complete_commits();
    objects_->resume();
    if (host_.mailbox()->is_closed()) return base::never;
    const instant deadline = std::min(machine_.next_deadline(), report_due_);
    channels_.wait(!is_running       ? base::never
                   : deadline > now_ ? base::time_point(deadline)
                                     : base::time_point{});
    return {};
  }

  void step() {
    channels_.read();
    slice_end_ = steady_now() + time_slice;
    do {
      machine_.advance();
      for (link_action& each : machine_.take_actions())
        carry_out(std::move(each));
    } while (!channels_.write());
    for (call& each : machine_.take_calls())
      send(std::move(each));
    objects_->sweep();
    publish();
  }

  /// Closes the gates permanently, and fails the commits.
  void end() {
    objects_->has_ended = true;
    objects_->open_until = instant{};
    channels_.close_all();
    machine_.stop(/*announces=*/!host_.mailbox()->is_closed());
  }

  void complete_commits() {
    for (const std::function<void()>& each : machine_.take_completions())
      each();
  }

  /// Passes the time and the member's news to the machine. Returns false if the member has ended.
  bool catch_up() {
    if (has_ended_) return false;
    base::unique_lock lock(mutex_);
    const bool was_declared_failed = std::exchange(was_declared_failed_, false);
    const auto leave_deadline = std::exchange(new_leave_deadline_, std::nullopt);
    is_report_outdated_ |= std::exchange(is_report_withdrawn_, false);
    lock.unlock();
    now_ = steady_now();
    machine_.set_time(now_, wall_time());
    if (was_declared_failed) machine_.on_declared_failed();
    if (host_.has_new_view()) machine_.observe(read_view());
    objects_->is_deserted = machine_.is_deserted();  // Before this step opens any gate.
    if (leave_deadline) machine_.on_leave(*leave_deadline);
    return true;
  }

  view read_view() {
    const cluster_view current = host_.view(service_);
    const member& self = current.self;
    const ring_snapshot& ring = current.ring;
    phase_ = self.phase;
    members_ = current.members;
    is_report_outdated_ = true;
    reporter_->observe(ring, self.name);
    const auto entry_for = [](const member& each) {
      return view::member{each.epoch, each.incarnation, each.phase,
                          each.state == member_state::suspect, each.zone};
    };
    view next{.self = entry_for(self),
              .is_isolated = current.connectivity == connectivity::isolated,
              .ring_checksum = ring.fingerprint()};
    objects_->is_isolated = next.is_isolated;
    for (const member& each : current.members) {
      if (each.name != self.name) next.peers.emplace(each.name, entry_for(each));
    }
    for (const ring_node* const each : ring.nodes())
      next.has_other_zone |= each->zone != self.zone && !each->weight.owns_nothing();
    for (const member& each : monitor(cluster_).tombstones()) {
      if (each.state == member_state::failed) next.failed_zones.insert(each.zone);
    }
    const auto token_of = [shift = 32 - ring.placement().segment_bits](std::uint32_t segment) {
      return static_cast<std::uint32_t>(std::uint64_t{segment} << shift);
    };
    next.owner_of = [ring, token_of](std::uint32_t segment) {
      const ring_node* const owner = ring.owner_at(token_of(segment));
      return owner != nullptr ? std::string_view(owner->name) : std::string_view();
    };
    next.successors_of = [ring, token_of](std::uint32_t segment, std::size_t count) {
      std::vector<std::string_view> names;
      for (const ring_node* const each : ring.owners_at(token_of(segment), count))
        names.push_back(each->name);
      return names;
    };
    return next;
  }

  void carry_out(link_action action) {
    if (action.what == link_action::verb::send)
      return channels_.send(action.link, std::move(action.bytes));
    if (action.what == link_action::verb::close) return channels_.close(action.link);
    // The machine learns that a peer has gone before it gets here, and has closed that link again.
    if (const member* const peer = members_.find(action.bytes))
      channels_.add_dialed(action.link, host_.dial(peer->address), action.tag);
  }

  void send(call query) {
    query_result failed{.responses = {}, .declined = {}, .unresponsive = query.to};
    const auto done = [this, id = query.id, failed](const result<query_result>& ended) {
      if (catch_up()) machine_.on_result(id, ended ? *ended : failed);
    };
    host_.query({name_of(query.kind), std::move(query.payload), std::move(query.to)}, query.timeout,
                done);
  }

  void publish() {
    for (const notice& each : machine_.take_notices())
      reporter_->log(each, now_);
    reporter_->set_counts(machine_.counts());
    std::optional<component_report> report = make_report();
    const base::unique_lock lock(mutex_);
    if (!was_declared_failed_) objects_->open_until = machine_.open_until();
    if (!report || host_.has_new_view() || is_report_withdrawn_) return;
    const bool has_drain_ended =
        phase_ == member_phase::draining && cluster_.self().phase != member_phase::draining;
    if (!has_drain_ended) host_.report(std::move(report));
  }

  /// A report takes time for each segment, so it is made only as often as somebody may wait for it.
  std::optional<component_report> make_report() {
    const std::size_t segments_per_millisecond = phase_ == member_phase::draining ? 2048 : 512;
    const milliseconds interval(
        was_settled_ ? 250 : objects_->gates.size() / segments_per_millisecond + 1);
    if (!std::exchange(is_report_outdated_, false) && now_ < reported_at_ + interval) {
      if (!was_settled_) report_due_ = reported_at_ + interval;
      return std::nullopt;
    }
    channels_.check_keys();
    const progress state = machine_.status();
    was_settled_ =
        state.is_settled && state.unprotected_segments == 0 && phase_ != member_phase::draining;
    reported_at_ = now_;
    report_due_ = instant::max();
    return reporter_->summarize(state, phase_, now_);
  }

  const cluster& cluster_;
  const std::string name_;
  const std::string service_;
  const std::array<std::string, 3> topics_{"lifering.offer." + name_, "lifering.chunk." + name_,
                                           "lifering.survey." + name_};
  const std::shared_ptr<driven_store> objects_;
  const std::shared_ptr<reporter> reporter_;
  std::atomic<bool> has_ended_{false};

  mutable base::mutex mutex_;  ///< Also keeps an outdated report from replacing that of unsettle().
  bool is_report_withdrawn_ LIFERING_GUARDED_BY(mutex_) = false;
  bool was_declared_failed_ LIFERING_GUARDED_BY(mutex_) = false;
  std::optional<instant> new_leave_deadline_ LIFERING_GUARDED_BY(mutex_);

  // Only the map's thread uses these fields.
  machine machine_;
  channels channels_;
  member_list members_;
  member_phase phase_ = member_phase::joining;
  instant now_{};
  instant slice_end_{};
  bool is_report_outdated_ = true;
  bool was_settled_ = false;
  instant reported_at_{};
  instant report_due_ = instant::max();

  host host_;
};

}  // namespace

std::shared_ptr<driver> start_driver(const cluster& member, const handoff_map_options& options,
                                     std::shared_ptr<driven_store> objects) {
  auto started = std::make_shared<handoff_driver>(member, options, std::move(objects));
  started->start();
  return started;
}

}  // namespace lifering::handoff_detail

// Drives a handoff's state machine on one thread, which also runs the application's `save` and
// `restore`. It uses neither the listeners' thread nor the callbacks', which the application may
// block.
#include <array>
#include <lifering/cluster/monitor.hpp>
#include <lifering/handoff_map.hpp>

#include "base/limited_log.hpp"
#include "base/system/clock_and_seed.hpp"
#include "base/text.hpp"
#include "base/threads/mutex.hpp"
#include "handoff/machine.hpp"
#include "internal/host.hpp"

namespace lifering::handoff_detail {
namespace {

/// Saving objects may delay the other inputs for about this long.
constexpr milliseconds time_slice{10};

instant steady_now() {
  return std::chrono::floor<milliseconds>(base::steady_now().time_since_epoch());
}

std::string in_objects(std::uint64_t count) {
  return std::to_string(count) + (count == 1 ? " object" : " objects");
}

limits limits_for(const protocol_options& gossip) {
  const milliseconds until_failure =
      std::max(gossip.tolerated_outage, gossip.suspicion_multiplier * gossip.probe_interval);
  return {.pause = std::max(until_failure * 3 / 4, milliseconds(200))};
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
        capacity_(options.capacity),
        objects_(std::move(store)),
        machine_({.self = member.name(),
                  .objects = *objects_,
                  .last_id = static_cast<std::uint64_t>(steady_now().count()) << 24 |
                             (base::random_seed() & 0xff'ffff),
                  .bounds = limits_for(monitor(member).settings().protocol),
                  .has_time = [this] { return steady_now() < slice_end_; },
                  .now = steady_now()}),
        host_(member, *this, "handoff map " + name_) {
    host_.require_unique("this member already has a handoff map named " + base::quoted(name_));
    host_.report(component_report{});
    objects_->wake = std::bind_front(&base::mailbox::wake, host_.mailbox());
    for (const topic kind : {topic::offer, topic::chunk, topic::survey})
      respond_to(kind);
  }

  void start() {
    host_.start("lifering-move", std::bind_front(&handoff_driver::advance, shared_from_this()),
                base::signal_mask::of_this_thread());
  }

  void close() override {
    host_.is_forked_child() ? base::leak_on_purpose(shared_from_this()) : host_.stop();
  }

  handoff_map_stats stats() const override {
    const counters counts = published_counts();
    return {objects_->size(), counts.sent, counts.received, counts.lost};
  }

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
    host_.wake();
  }

  void add_metrics(std::vector<metric>& all) override {
    const counters counts = published_counts();
    const auto add = [&](const char* name, bool is_counter, std::uint64_t value, const char* help) {
      all.push_back({name, help, {{"map", name_}}, is_counter, static_cast<double>(value)});
    };
    add("handoff_entries", false, objects_->size(), "Number of keys in this handoff map.");
    add("handoff_capacity", false, capacity_, "Number of keys at which this map rejects new ones.");
    add("handoff_objects_sent", true, counts.sent, "Objects handed to other members.");
    add("handoff_objects_received", true, counts.received, "Objects handed to this member.");
    add("handoff_objects_lost", true, counts.lost, "Objects that this member had to drop.");
    add("handoff_segments_created", true, counts.segments_created,
        "Ring segments that began empty, because the cluster was new or their holder had failed.");
  }

  counters published_counts() const {
    const base::unique_lock lock(mutex_);
    return counts_;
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

  // The map's thread. Each resume() may destroy the map, and then the cluster.

  base::time_point advance() {
    if (!catch_up()) {
      objects_->has_ended = true;
      objects_->open_until = instant{};
      objects_->resume();
      return base::never;
    }
    publish();
    objects_->resume();
    if (host_.mailbox()->is_closed()) return base::never;
    machine_.set_time(steady_now());
    slice_end_ = steady_now() + time_slice;
    for (call& each : machine_.advance())
      send(std::move(each));
    objects_->sweep();
    publish();
    objects_->resume();
    return base::time_point(machine_.next_deadline());
  }

  /// Passes the time and the member's news to the machine. Returns false if the member has ended.
  bool catch_up() {
    if (has_ended_) return false;
    base::unique_lock lock(mutex_);
    const bool was_declared_failed = std::exchange(was_declared_failed_, false);
    const auto leave_deadline = std::exchange(new_leave_deadline_, std::nullopt);
    lock.unlock();
    machine_.set_time(steady_now());
    if (was_declared_failed) machine_.on_declared_failed();
    if (host_.has_new_view()) machine_.observe(read_view());
    if (leave_deadline) machine_.on_leave(*leave_deadline);
    return true;
  }

  view read_view() {
    const cluster_view current = host_.view(service_);
    const member& self = current.self;
    const ring_snapshot& ring = current.ring;
    phase_ = self.phase;
    view next{.self = {self.epoch, self.incarnation, self.phase},
              .is_isolated = current.connectivity == connectivity::isolated,
              .ring_checksum = ring.fingerprint()};
    for (const member& each : current.members) {
      if (each.name != self.name)
        next.peers.emplace(each.name, view::member{each.epoch, each.incarnation, each.phase});
    }
    next.owner_of = [ring, shift = 32 - ring.placement().segment_bits](std::uint32_t segment) {
      const ring_node* const owner =
          ring.owner_at(static_cast<std::uint32_t>(std::uint64_t{segment} << shift));
      return owner != nullptr ? std::string_view(owner->name) : std::string_view();
    };
    return next;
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
      log(each);
    const progress state = machine_.status();
    const bool is_full = objects_->size() >= capacity_;
    component_report report{.summary = std::to_string(objects_->size()) + " keys" +
                                       (is_full ? ", full" : "") +
                                       (state.is_settled ? "" : ", moving"),
                            .warning = is_full};
    if (state.is_settled) report.settled_in = phase_;
    if (state.lost_in_drain > 0) {
      report.handoff_result =
          failure(errc::keys_lost, "the handoff map " + base::quoted(name_) + " lost " +
                                       in_objects(state.lost_in_drain));
    }
    const base::unique_lock lock(mutex_);
    counts_ = machine_.counts();
    if (!was_declared_failed_) objects_->open_until = machine_.open_until();
    const bool has_drain_ended =
        phase_ == member_phase::draining && cluster_.self().phase != member_phase::draining;
    if (!host_.has_new_view() && !new_leave_deadline_ && !has_drain_ended)
      host_.report(std::move(report));
  }

  void log(const notice& event) {
    const std::string map = "The handoff map " + base::quoted(name_);
    const base::time_point now(steady_now());
    if (event.kind == notice::cause::no_holder) {
      return log_(event.kind, log_level::info, now, [&] {
        return map + " begins " + std::to_string(event.count) +
               " segments empty, because no member has them.";
      });
    }
    // Runbook: "The handoff map"
    log_(event.kind, log_level::warning, now, [&] {
      const std::string subject = base::quoted(event.subject);
      if (event.kind == notice::cause::bad_object)
        return map + " lost the object of " + subject + ": " + base::in_one_line(event.reason);
      if (event.kind == notice::cause::undelivered)
        return map + " lost " + in_objects(event.count) + " for " + subject + ", because " +
               event.reason + '.';
      return map + " dropped " + in_objects(event.count) +
             ", because two members had served the same keys.";
    });
  }

  const cluster& cluster_;
  const std::string name_;
  const std::string service_;
  const std::size_t capacity_;
  const std::array<std::string, 3> topics_{"lifering.offer." + name_, "lifering.chunk." + name_,
                                           "lifering.survey." + name_};
  const std::shared_ptr<driven_store> objects_;
  std::atomic<bool> has_ended_{false};

  mutable base::mutex mutex_;  ///< Also keeps an outdated report from replacing that of unsettle().
  counters counts_ LIFERING_GUARDED_BY(mutex_);
  bool was_declared_failed_ LIFERING_GUARDED_BY(mutex_) = false;
  std::optional<instant> new_leave_deadline_ LIFERING_GUARDED_BY(mutex_);

  // Only the map's thread uses these fields.
  machine machine_;
  member_phase phase_ = member_phase::joining;
  instant slice_end_{};
  base::limited_log<notice::cause> log_{log_of(cluster_)};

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

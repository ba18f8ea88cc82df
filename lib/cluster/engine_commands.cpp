// What the application asks of the engine: operations, changes of our role, and health reports.
#include <algorithm>
#include <asio/post.hpp>
#include <utility>

#include "base/check.hpp"
#include "base/text.hpp"
#include "cluster/engine.hpp"
#include "cluster/validation.hpp"

namespace lifering::cluster_detail {

namespace {

outcome to_outcome(const swim::completed& done) {
  const bool both = !done.lookups.empty() && !done.detail.empty();
  return {done.error, done.lookups + (both ? "; " : "") + done.detail, done.count, done.names};
}

base::duration time_until(base::time_point deadline) {
  return std::max<base::duration>(deadline - steady_now(), std::chrono::milliseconds(1));
}

}  // namespace

// --- Operations ---

void engine::begin(std::unique_ptr<operation> done, first_step step) {
  if (const auto error = unavailable()) return done->complete({error});
  const auto id = new_id();
  done->on_cancel([weak = weak_from_this(), id] {
    const auto self = weak.lock();
    if (!self) return;
    self->post([id](engine& e) {
      e.complete(id, {errc::canceled});
      e.driver_->command(swim::cancel_command{id});
    });
  });
  asio::post(driver_->get_strand(), [self = shared_from_this(), id, done = std::move(done),
                                     step = std::move(step)]() mutable {
    if (self->unavailable())
      return done->complete({errc::canceled, "the cluster object was stopped"});
    self->operations_.emplace(id, std::move(done));
    step(*self, id);
    self->commit();
  });
}

void engine::finish(swim::command_id id, outcome result) {
  batch_.when_published.push_back([this, id, result = std::move(result)] { complete(id, result); });
}

void engine::complete(swim::command_id id, outcome result) {
  if (const auto entry = operations_.extract(id)) entry.mapped()->complete(std::move(result));
}

/// Runs the task after our ring is published and our current role is announced.
void engine::post_when_published(task work) {
  collect_own_record();
  batch_.when_published.push_back([this, work = std::move(work)] { post(work); });
}

/// Gives a command to the protocol; on_effects() calls `then` with its result.
template <class Command>
void engine::issue(Command command, continuation then) {
  const bool is_new_id = continuations_.emplace(command.id, std::move(then)).second;
  LIFERING_CHECK(is_new_id);
  driver_->command(std::move(command));
}

void engine::join(swim::command_id id, std::vector<std::string> seeds, base::duration timeout) {
  if (leaving_) return finish(id, {errc::busy, "a leave is under way"});
  announce(role_);  // Seeds must not learn a role that the application has already given up.
  publisher_->expect_join();
  const bool has_seeds = !seeds.empty();
  issue(swim::join_command{id, std::move(seeds), timeout}, [=, this](const swim::completed& done) {
    if (!done.error) has_joined_ = true;
    // The driver has logged the failed lookups.
    status_log_.join_ended({done.error, done.detail, done.count}, has_seeds,
                           has_joined_ || options_.serve_alone);
    finish(id, to_outcome(done));
  });
}

void engine::agree(swim::command_id id, base::duration timeout) {
  if (state_.self->state == member_state::left)
    return finish(id, {errc::stopped, "this member has left"});
  post_when_published([this, id, deadline = steady_now() + timeout](engine&) {
    if (!operations_.contains(id)) return;  // Canceled meanwhile.
    issue(swim::agree_command{id, time_until(deadline)}, [this, id](const swim::completed& done) {
      refresh_peers();
      finish(id, to_outcome(done));
    });
  });
}

void engine::leave(swim::command_id id, base::duration timeout) {
  const auto deadline = steady_now() + timeout;
  if (!leaving_) leaving_ = pending_leave{{}, deadline, false};
  leaving_->calls.push_back(id);
  leaving_->deadline = std::min(leaving_->deadline, deadline);
  if (leaving_->announced)  // The protocol only takes over the deadline.
    return issue(swim::leave_command{new_id(), timeout}, [](const swim::completed&) {});
  if (!state_.self->present()) return announce_leave(id, {});  // We are in no ring.
  post_when_published([=, this](engine&) {
    issue(swim::agree_command{new_id(), time_until(deadline - timeout / 4)},
          [=, this](const swim::completed& done) { announce_leave(id, to_outcome(done)); });
  });
}

/// The second half of a leave. It begins when the first of its calls stops waiting for agreement.
void engine::announce_leave(swim::command_id id, outcome agreement) {
  if (!leaving_ || std::ranges::count(leaving_->calls, id) == 0) return;
  if (std::exchange(leaving_->announced, true)) return;
  if (!agreement.lagging.empty()) {
    agreement.reason = "the ring without us was not confirmed by " + list_of(agreement.lagging);
    log_(log_level::warning, "Leaving, although " + agreement.reason + '.');
  }
  issue(swim::leave_command{new_id(), time_until(leaving_->deadline)},
        [=, this](const swim::completed& done) {
          auto result = agreement.lagging.empty() ? to_outcome(done) : agreement;
          result.count = done.count;
          for (const auto call : leaving_->calls)
            finish(call, result);
          leaving_.reset();
          has_joined_ = false;
        });
}

void engine::forget(swim::command_id id, const std::string& name) {
  issue(swim::forget_command{id, name}, [=, this](const swim::completed& done) {
    refresh_tombstones();
    if (done.error != errc::unknown_member) return finish(id, to_outcome(done));
    finish(id, {done.error, "no failed member that is remembered is called " + base::quoted(name) +
                                "; tombstones() lists them"});
  });
}

void engine::send(swim::command_id id, std::string to, bool reliable, std::string payload) {
  // Completes at once: unlike finish(), that doesn't make the publisher stop gathering changes.
  issue(swim::send_command{id, std::move(to), reliable, std::move(payload)},
        [this, id](const swim::completed& done) { complete(id, to_outcome(done)); });
}

void engine::probe(std::string name) {
  driver_->command(swim::probe_command{std::move(name)});
}

void engine::update(swim::command_id id, const std::function<void(member&)>& edit) {
  auto changed = swim::fields_of(*driver_->protocol().self());
  edit(changed);
  // The caller has checked its own change, but not together with others that were still queued.
  if (const auto found = check_record(options_, changed, errc::metadata_too_large)) {
    log_(log_level::error, "Our record stays as it was: " + found->text + '.');
    return finish(id, {found->code, found->text});
  }
  swim::update_command command{};
  command.id = id;
  command.metadata = std::move(changed.metadata);
  command.service = std::move(changed.service);
  command.services = std::move(changed.services);
  issue(std::move(command),
        [this, id](const swim::completed& done) { finish(id, to_outcome(done)); });
}

// --- Our role ---

/// The requested role, unless something keeps us from serving.
engine::role engine::effective_role() const {
  role result = requested_role_;
  if (result.phase != member_phase::serving) return result;
  if (leaving_ || health_.unhealthy()) result.phase = member_phase::draining;
  if (!has_joined_ && !options_.serve_alone) result.phase = member_phase::joining;
  return result;
}

/// Puts `role_` into a record of ours, since the protocol may not have it yet.
swim::record_ptr engine::with_own_role(swim::record_ptr record) const {
  if (record->name() != options_.name || role{record->phase, record->weight} == role_)
    return record;
  auto fields = swim::fields_of(*record);
  fields.phase = role_.phase;
  fields.weight = role_.weight;
  return swim::make_record(fields);
}

/// Has the protocol gossip a role that the application has already had its `updated` event for.
void engine::announce(role value) {
  const auto& gossiped = *driver_->protocol().self();
  if (role{gossiped.phase, gossiped.weight} == value) return;
  swim::update_command command{};
  command.id = new_id();
  command.phase = value.phase;
  command.weight = value.weight;
  announcing_role_ = true;
  issue(std::move(command), [this](const swim::completed&) { announcing_role_ = false; });
}

// --- For layers ---

void engine::report_service(const std::string& name, std::optional<service_report> report) {
  const std::lock_guard lock(mutex_);
  if (report) {
    service_reports_[name] = *report;
  } else {
    service_reports_.erase(name);
  }
}

std::map<std::string, service_report> engine::service_reports() const {
  const std::lock_guard lock(mutex_);
  return service_reports_;
}

void engine::log(log_level level, std::string line) {
  post([level, line = std::move(line)](engine& e) { e.log_(level, line); });
}

// --- Health ---

void engine::report_health(bool good) {
  health_.report(good, steady_now());
  advance_health();
}

void engine::advance_health() {
  if (health_.advance(steady_now())) {
    log_(log_level::warning, health_.unhealthy()
                                 ? "The application is unhealthy; giving our keys away."
                                 : "The application is healthy again; taking our keys back.");
    refresh_measurements();
  }
  const auto deadline = health_.next_deadline();
  if (deadline != base::never)
    schedule(timers_->health, deadline, [](engine& e) { e.advance_health(); });
}

void engine::schedule_health_check(base::duration delay) {
  schedule(timers_->check, steady_now() + delay, [](engine& e) {
    e.dispatcher_->invoke([weak = e.weak_from_this()] {
      const auto self = weak.lock();
      if (self && !self->unavailable()) self->run_health_check();
    });
  });
}

/// Runs where listeners run. A check that takes longer than its interval counts as bad.
void engine::run_health_check() {
  post([this](engine&) {
    health_check_running_ = true;
    schedule(timers_->check, steady_now() + options_.health.interval, [this](engine&) {
      if (health_check_running_) report_health(false);
    });
  });
  bool good = false;
  try {
    good = options_.health.check();
  } catch (...) {
    dispatcher_->report_exception(std::current_exception());
  }
  post([this, good](engine&) {
    health_check_running_ = false;
    report_health(good);
    schedule_health_check(options_.health.interval);
  });
}

}  // namespace lifering::cluster_detail

#include "cluster/engine.hpp"

#include <algorithm>
#include <asio/post.hpp>
#include <lifering/cluster/keyring.hpp>
#include <utility>

#include "base/allow_list.hpp"
#include "base/check.hpp"
#include "base/system.hpp"
#include "base/text.hpp"
#include "cluster/validation.hpp"
#include "net/advertise.hpp"
#include "net/dns/seed.hpp"
#include "swim/values/record.hpp"

namespace lifering::cluster_detail {
namespace {

constexpr std::uint16_t dns_port = 53;

using std::chrono::system_clock;

std::vector<member> sorted_members(const std::vector<swim::view_row>& rows) {
  std::vector<member> result;
  for (const auto& row : rows)
    result.push_back(swim::to_member(*swim::believed(row.subject, row.incarnation, row.state)));
  std::ranges::sort(result, {}, &member::name);
  return result;
}

/// Whether a member that has gone had keys. A member drains just before it leaves, so the last
/// phase of one that has left says nothing.
bool had_keys(const swim::view_row& gone) {
  return !gone.subject->weight.owns_nothing() &&
         (gone.state == member_state::left || gone.subject->phase == member_phase::serving);
}

/// The placement with its parameters, for the refusal of a member whose placement differs.
std::string describe(const placement_options& placement) {
  std::string text = placement.text();
  if (placement.kind == placement_kind::slots)
    text += ", 2^" + std::to_string(placement.segments) + " segments";
  if (placement.vnodes != 0) text += ", " + std::to_string(placement.vnodes) + " vnodes";
  if (placement.label != placement_options().label) text += ", label " + placement.label;
  if (placement.hash != nullptr) text += ", hash " + std::to_string(placement.hash_id);
  return text;
}

/// The queries of lifering's own that have a lasting effect: a pin, a drain, and an operator's
/// order to a balancer. Changes of keys need no entry, since they are refused without encryption.
bool changes_member(const swim::query_request& asked) {
  return asked.topic == pin_topic || asked.topic == "lifering.phase" ||
         (asked.topic == "lifering.balancer.operator" && asked.payload != "status");
}

problem to_problem(errc code) {
  return {code, make_error_code(code).message()};
}

outcome to_outcome(const swim::completed& done) {
  const bool both = !done.lookups.empty() && !done.detail.empty();
  return {done.error, done.lookups + (both ? "; " : "") + done.detail, done.count, done.names};
}

base::duration time_until(base::time_point deadline) {
  return std::max<base::duration>(deadline - steady_now(), std::chrono::milliseconds(1));
}

/// Sends the reply to a query. All copies of an incoming_query share one. The destructor always
/// sends "declined", which the protocol ignores if the application has answered before.
class responder {
 public:
  responder(std::weak_ptr<engine> owner, std::uint64_t ticket)
      : engine_(std::move(owner)), ticket_(ticket) {}
  responder(const responder&) = delete;
  responder& operator=(const responder&) = delete;
  ~responder() { send(std::nullopt); }

  void send(std::optional<std::string> payload) const {
    if (const auto owner = engine_.lock())
      owner->post([command = swim::answer_command{ticket_, std::move(payload)}](engine& e) {
        e.pass_on(command);
      });
  }

 private:
  const std::weak_ptr<engine> engine_;
  const std::uint64_t ticket_;
};

}  // namespace

engine::engine(lifering::options given, std::shared_ptr<member_threads> shared)
    : options_(std::move(given)),
      threads_(std::move(shared)),
      publisher_(std::make_shared<cluster_detail::publisher>(options_)),
      log_queue_(options_.log, options_.name),
      log_(log_queue_.input(), options_.level),
      status_log_(log_),
      health_(options_.health),
      warm_up_(options_.warm_up),
      requested_role_{options_.phase, options_.weight},
      role_(effective_role()) {
  state_.self = with_own_role(swim::make_record(initial_record(options_)));
}

std::shared_ptr<engine> engine::make(lifering::options given,
                                     std::shared_ptr<member_threads> shared) {
  throw_if(given.validate());
  const std::shared_ptr<engine> made(new engine(std::move(given), std::move(shared)));
  if (!made->threads_) {
    made->threads_ = std::make_shared<member_threads>(
        false, made->options_.transport ? base::signal_mask::of_this_thread()
                                        : base::signal_mask::of_library());
  }
  made->dispatcher_ = std::make_shared<cluster_detail::dispatcher>(
      made->threads_->events.executor(), made->options_.limits,
      [weak = std::weak_ptr(made)](const std::string& what) {
        const auto self = weak.lock();
        if (self)
          self->post([what](engine& e) { e.status_log_.callback_threw(what, steady_now()); });
      });
  made->callbacks_ = std::make_shared<base::callback_thread>(
      [weak = std::weak_ptr(made)](std::exception_ptr thrown) {
        if (const auto self = weak.lock()) self->dispatcher_->report_exception(std::move(thrown));
      });
  return made;
}

// --- Starting ---

net::driver_options engine::driver_options(std::string_view towards) const {
  net::driver_options result;
  result.cluster = options_.cluster;
  result.bind = *endpoint::parse(options_.bind, net::default_port);
  if (!options_.name_server.empty()) {
    result.name_server = endpoint::parse(options_.name_server, dns_port);
  }
  result.carried_by = options_.transport;
  result.seed_hint = towards.empty() && !options_.seeds.empty() ? options_.seeds.front() : towards;
  result.keys = options_.keys;
  result.allow = base::allow_list(options_.allow);
  result.protocol.timing = options_.protocol;
  result.protocol.limits = options_.limits;
  result.protocol.placement = options_.placement.id();
  result.protocol.placement_name = describe(options_.placement);
  result.protocol.serve_alone = options_.serve_alone;
  result.protocol.bootstrap_expect = options_.bootstrap_expect;
  result.protocol.take_all_when_isolated = options_.take_all_when_isolated;
  result.protocol.refuses =
      [events = dispatcher_](std::size_t payload) -> std::optional<swim::refusal_reason> {
    if (events->has_room(payload)) return std::nullopt;
    return events->takes_messages() ? swim::refusal_reason::busy
                                    : swim::refusal_reason::not_listening;
  };
  result.protocol.needs_stream = [keys = options_.keys](const swim::query_request& asked) {
    return changes_member(asked) && !(keys && keys->mode() == encryption_mode::require);
  };
  result.self = swim::fields_of(*state_.self);
  result.seed = base::random_seed();
  result.log = log_;
  return result;
}

std::optional<problem> engine::start(cluster& owner, std::string_view towards) {
  if (process_.is_forked_child()) {
    return problem{errc::stopped,
                   "this process was forked from the one that made the cluster object; make "
                   "another one here"};
  }
  {
    const base::unique_lock lock(mutex_);
    if (lifecycle_ >= lifecycle::stopping) return to_problem(errc::stopped);
    if (lifecycle_ != lifecycle::created) return to_problem(errc::already_started);
    lifecycle_ = lifecycle::starting;
    starting_thread_ = std::this_thread::get_id();
  }
  // A listener may destroy the cluster object before this function returns. The destructor then
  // waits for end_start().
  try {
    auto found = open(owner, towards);
    end_start();
    return found;
  } catch (...) {
    end_start();
    throw;
  }
}

void engine::end_start() {
  const base::unique_lock lock(mutex_);
  if (lifecycle_ == lifecycle::starting)
    lifecycle_ = lifecycle::created;  // start() may be retried.
  starting_thread_ = {};
  lifecycle_changed_.notify_all();
}

std::optional<problem> engine::open(cluster& owner, std::string_view towards) {
  std::shared_ptr<void> control_server;  // Opened first, so that it misses no event.
  if (auto found = options_.control.open(owner, control_server)) return found;
  const swim::record_ptr first_record = pins_.restore(state_.self);
  {  // Our first record has the first step of a slow start already.
    warm_up_.advance(role_.phase == member_phase::serving, steady_now());
    role_ = effective_role();
    const base::unique_lock lock(mutex_);
    state_.self = with_own_role(first_record);
  }
  auto settings = driver_options(towards);
  if (const auto given = net::advertise_text::parse(options_.advertise)) {
    endpoint address;
    if (auto found = net::find_advertised(*given, settings.bind, settings.name_server, address))
      return found;
    settings.advertise = address;
    settings.advertise_is_named = !given->host.empty();
  }
  if (!options_.peers_file.empty()) {
    peers_file_ = std::make_unique<peers_file>(options_.peers_file, options_.cluster, log_);
    settings.peers = peers_file_->read();
  }
  auto driver = std::make_shared<net::driver>(
      threads_->protocol.executor(), std::move(settings),
      [weak = weak_from_this()](std::span<const swim::effect> effects) {
        if (const auto self = weak.lock()) self->on_effects(effects);
      });
  if (auto found = driver->open()) return found;
  const base::unique_lock lock(mutex_);
  if (lifecycle_ != lifecycle::starting) return to_problem(errc::stopped);
  control_server_ = std::move(control_server);
  run(std::move(driver));
  return std::nullopt;
}

/// Publishes the first view and starts the strand's work.
void engine::run(std::shared_ptr<net::driver> driver) {
  LIFERING_CHECK(!driver_);
  driver_ = std::move(driver);
  timers_.emplace(driver_->get_strand());
  publisher_->bind({.strand = driver_->get_strand(),
                    .events = dispatcher_,
                    .log = log_,
                    .now = steady_now,
                    .wake_at =
                        [this](base::time_point when) {
                          schedule(timers_->ring, when, [](engine& e) { e.publisher_->advance(); });
                        },
                    .on_ring =
                        [this](const ring_table& ring, std::uint64_t services_digest) {
                          driver_->protocol().set_ring_fingerprint(ring.fingerprint() +
                                                                   services_digest);
                          announced_rings_ = {ring.version(), services_digest};
                        },
                    .on_published = [this] { check_members_waits(); }});
  const auto& protocol = driver_->protocol();
  members_.apply(protocol.self());
  state_ = {protocol.self(),
            members_.publish(),
            driver_->local_address(),
            protocol.direct_payload_max(),
            protocol.broadcast_payload_max(),
            protocol.query_payload_max()};
  batch first;
  first.members = state_.members;
  first.ring_changes = members_.take_ring_changes();
  first.services_digest = members_.services_digest();
  first.connectivity_events.push_back({0, system_clock::now(), connectivity::alone});
  first.urgent = true;
  publisher_->publish_now(std::move(first));
  driver_->protocol().set_ring_fingerprint(publisher_->ring().fingerprint() +
                                           members_.services_digest());  // Even if it is empty.
  asio::post(driver_->get_strand(), [self = shared_from_this()] {
    if (self->unavailable()) return;
    self->driver_->start();
    self->tick();
    if (const auto expected = self->options_.bootstrap_expect; expected > 1) {
      self->log_(log_level::info,
                 "Owning no keys until " + std::to_string(expected) +
                     " members have met (bootstrap_expect), or a running cluster is joined.");
    }
    if (!self->options_.seeds.empty()) self->join_in_background();
    self->has_asked_seeds_ = true;
    self->commit();
  });
  tick_due_ = steady_now();
  lifecycle_ = lifecycle::running;
}

// --- Running ---

std::error_code engine::unavailable() const {
  // In a forked child, the mutex may be held by a thread that doesn't exist there.
  if (process_.is_forked_child()) return errc::stopped;
  const base::unique_lock lock(mutex_);
  if (lifecycle_ == lifecycle::running) return {};
  return lifecycle_ < lifecycle::running ? errc::not_started : errc::stopped;
}

void engine::post(task work) {
  if (unavailable()) return;
  asio::post(driver_->get_strand(), [self = shared_from_this(), work = std::move(work)] {
    if (self->unavailable()) return;
    work(*self);
    self->commit();
  });
}

/// Replaces the timer's task. The old task may still run if its time has just come.
void engine::schedule(net::io::timer& timer, base::time_point when, task work) {
  timer.expires_at(std::chrono::steady_clock::time_point(when.time_since_epoch()));
  timer.async_wait([weak = weak_from_this(), work = std::move(work)](std::error_code error) {
    const auto self = error ? nullptr : weak.lock();
    if (!self || self->unavailable()) return;
    work(*self);
    self->commit();
  });
}

// --- Stopping ---

void engine::stop() {
  if (process_.is_forked_child()) return;
  if (is_protocol_thread()) return begin_stop();
  stop_and_wait();
  log_queue_.flush();
}

void engine::abandon() {
  if (process_.is_forked_child()) return leak_on_purpose(shared_from_this());
  dispatcher_->close();
  is_protocol_thread() ? begin_stop() : stop_and_wait();
  close_control();
  callbacks_->flush();
  log_queue_.close();
  // Otherwise the last owner of the threads ends them.
  if (threads_->is_shared || threads_->events.is_this_thread()) return;
  threads_->protocol.finish();
  threads_->events.finish();
}

/// Stops the HTTP server. Call it after the engine has begun to stop: the server waits for its
/// requests, and those may be waiting for operations that only the stop cancels.
void engine::close_control() {
  base::unique_lock lock(mutex_);
  const auto server = std::move(control_server_);
  lock.unlock();  // The server's destructor waits for threads that take the mutex.
}

void engine::begin_stop() {
  const base::unique_lock lock(mutex_);
  if (lifecycle_ < lifecycle::running) lifecycle_ = lifecycle::stopped;
  if (lifecycle_ != lifecycle::running) return;
  lifecycle_ = lifecycle::stopping;
  asio::post(driver_->get_strand(),
             [self = shared_from_this()] { self->driver_->stop([self] { self->close(); }); });
}

/// Waits until close() has finished, and the listeners have had what came before.
void engine::stop_and_wait() {
  begin_stop();
  base::unique_lock lock(mutex_);
  lifecycle_changed_.wait(lock, [this]() LIFERING_REQUIRES(mutex_) {
    // A start() on another thread closes its sockets when it finds the engine stopped.
    return lifecycle_ == lifecycle::stopped && (starting_thread_ == std::thread::id() ||
                                                starting_thread_ == std::this_thread::get_id());
  });
  lock.unlock();
  if (!threads_->events.is_this_thread()) dispatcher_->await_idle();
}

/// Runs on the strand once the driver has closed its sockets.
void engine::close() {
  tick_due_ = base::never;
  publisher_->close();
  may_found_ = false;
  members_waits_.clear();
  for (auto* timer : {&timers_->tick, &timers_->ring, &timers_->health, &timers_->warm_up,
                      &timers_->services, &timers_->members})
    timer->cancel();
  refresh_measurements();
  // Posted, so that it runs after the completions that the ring builder's thread has posted.
  asio::post(driver_->get_strand(), [self = shared_from_this()] {
    for (const auto& [id, done] : std::exchange(self->operations_, {}))
      done->complete({errc::canceled, "the cluster object was stopped"});
    const base::unique_lock lock(self->mutex_);
    LIFERING_CHECK(self->lifecycle_ == lifecycle::stopping);
    self->lifecycle_ = lifecycle::stopped;
    self->lifecycle_changed_.notify_all();
  });
}

// --- Operations ---

void engine::begin(std::shared_ptr<operation> done, first_step step) {
  if (const auto error = unavailable()) return done->complete({error});
  const auto id = new_id();
  done->on_cancel([weak = weak_from_this(), id] {
    const auto self = weak.lock();
    if (!self) return;
    self->post([id](engine& e) {
      e.complete(id, {errc::canceled});
      e.pass_on(swim::cancel_command{id});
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

void engine::await_members(members_condition condition, base::time_point deadline,
                           std::shared_ptr<async_detail::completion<bool>> done) {
  struct wait final : operation {
    void complete(outcome ended) override { done->complete(!ended.error); }
    void on_cancel(std::function<void()> cancel) override { done->on_cancel(std::move(cancel)); }
    std::shared_ptr<async_detail::completion<bool>> done;
  };
  if (process_.is_forked_child()) return done->complete(false);
  const bool holds = condition(*publisher_->records());
  if (holds || steady_now() >= deadline) return done->complete(holds);
  const auto waiting = std::make_shared<wait>();
  waiting->done = std::move(done);
  begin(waiting, [condition = std::move(condition), deadline](engine& e, swim::command_id id) {
    e.members_waits_.push_back({id, condition, deadline});
    e.check_members_waits();
  });
}

void engine::check_members_waits() {
  if (members_waits_.empty()) return;
  const auto members = publisher_->records();
  base::time_point next = base::never;
  for (members_wait& each : std::exchange(members_waits_, {})) {
    if (each.condition(*members)) {
      complete(each.id, {});
    } else if (steady_now() >= each.deadline) {
      complete(each.id, {errc::timed_out});
    } else if (operations_.contains(each.id)) {  // It has not been canceled.
      next = std::min(next, each.deadline);
      members_waits_.push_back(std::move(each));
    }
  }
  if (next != base::never)
    schedule(timers_->members, next, [](engine& e) { e.check_members_waits(); });
}

void engine::finish(swim::command_id id, outcome result) {
  batch_.when_published.push_back([this, id, result = std::move(result)] { complete(id, result); });
}

void engine::complete(swim::command_id id, outcome result) {
  if (const auto entry = operations_.extract(id)) entry.mapped()->complete(std::move(result));
}

/// Runs the task after our ring is published and our current phase and weight have been given to
/// the protocol to gossip.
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

/// Nobody waits for this join, so its id has no entry in `operations_`.
void engine::join_in_background() {
  const auto id = new_id();
  join(id, options_.seeds, default_timeout);
  background_join_ = id;
}

void engine::join(swim::command_id id, std::vector<std::string> seeds, base::duration timeout) {
  if (leaving_) return finish(id, {errc::busy, "a leave is under way"});
  // The application's own join replaces the one that start() began, instead of finding it `busy`.
  // The protocol remembers the seeds of both.
  if (const auto earlier = std::exchange(background_join_, std::nullopt))
    driver_->command(swim::cancel_command{*earlier});
  announce(role_);  // Seeds must not learn a role that the application has already given up.
  publisher_->expect_join();
  const bool has_seeds = !seeds.empty();
  issue(swim::join_command{id, std::move(seeds), timeout}, [=, this](const swim::completed& done) {
    // The driver has logged the failed lookups.
    status_log_.join_ended({done.error, done.detail, done.count}, has_seeds, may_own_keys());
    finish(id, to_outcome(done));
  });
}

void engine::agree(swim::command_id id, base::duration timeout) {
  if (state_.self->state == member_state::left)
    return finish(id, {errc::stopped, "this member has left"});
  post_when_published([this, id, deadline = steady_now() + timeout](engine&) {
    if (!operations_.contains(id)) return;  // Canceled meanwhile.
    issue(swim::agree_command{id, time_until(deadline)}, [=, this](const swim::completed& done) {
      refresh_peers();
      await_services(deadline, to_outcome(done), [this, id](outcome all) { finish(id, all); });
    });
  });
}

void engine::leave(swim::command_id id, base::duration timeout) {
  const auto deadline = steady_now() + timeout;
  if (!leaving_) leaving_ = pending_leave{{}, deadline, false};
  leaving_->calls.push_back(id);
  leaving_->deadline = std::min(leaving_->deadline, deadline);
  if (leaving_->announced)  // The protocol is leaving already, and only adopts the new deadline.
    return issue(swim::leave_command{new_id(), timeout}, [](const swim::completed&) {});
  if (!state_.self->present()) return announce_leave(id, {});  // We are in no ring.
  command_services(service_command::leave);
  post_when_published([=, this, until = deadline - timeout / 4](engine&) {
    issue(swim::agree_command{new_id(), time_until(until)}, [=, this](const swim::completed& done) {
      await_services(until, to_outcome(done), [=, this](outcome all) { announce_leave(id, all); });
    });
  });
}

/// While we drain or leave, waits until the services have handed their data over. Then calls `then`
/// with `so_far`, or with an error if that is a success and the deadline has passed.
void engine::await_services(base::time_point deadline, outcome so_far,
                            std::function<void(outcome)> then) {
  services_waits_.push_back({deadline, std::move(so_far), std::move(then)});
  check_services();
}

void engine::check_services() {
  constexpr std::chrono::milliseconds poll_interval{10};
  member_names busy;
  if (leaving_ || role_.phase == member_phase::draining) {
    for (const auto& [name, report] : service_reports())
      if (report.available && report.settled_in != role_.phase) busy.push_back(name);
  }
  for (services_wait& each : std::exchange(services_waits_, {})) {
    if (!busy.empty() && !each.so_far.error) {
      if (steady_now() < each.deadline) {
        services_waits_.push_back(std::move(each));
        continue;
      }
      each.so_far = {errc::timed_out, base::name_list(busy) + " had not handed everything over"};
    }
    each.then(std::move(each.so_far));
  }
  if (!services_waits_.empty())
    schedule(timers_->services, steady_now() + poll_interval,
             [](engine& e) { e.check_services(); });
}

/// The second half of a leave, which tells the peers. Several calls of leave() may share one leave;
/// this runs for the first of them that has finished waiting for the peers to confirm our ring.
void engine::announce_leave(swim::command_id id, outcome agreement) {
  if (!leaving_ || std::ranges::count(leaving_->calls, id) == 0) return;
  if (std::exchange(leaving_->announced, true)) return;
  if (!agreement.lagging.empty()) {
    agreement.reason =
        "the ring without us was not confirmed by " + base::name_list(agreement.lagging);
  }
  bool incomplete = agreement.error == errc::timed_out;
  for (const auto& [name, report] : service_reports()) {
    if (report.handed_over) continue;
    agreement.error = report.handed_over.error;
    agreement.reason = report.handed_over.message + (incomplete ? ", and " + agreement.reason : "");
    incomplete = true;
  }
  if (incomplete) log_(log_level::warning, "Leaving, although " + agreement.reason + '.');
  issue(swim::leave_command{new_id(), time_until(leaving_->deadline)},
        [=, this](const swim::completed& done) {
          auto result = incomplete ? agreement : to_outcome(done);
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
  // Uses complete(), because finish() would make the publisher end its batching of ring changes.
  issue(swim::send_command{id, std::move(to), reliable, std::move(payload)},
        [this, id](const swim::completed& done) { complete(id, to_outcome(done)); });
}

void engine::update(swim::command_id id, const member_update& change) {
  auto changed = swim::fields_of(*driver_->protocol().self());
  // The caller has checked its own change, but not together with others that were still queued.
  if (const auto found = apply_update(options_, change, changed)) {
    log_(log_level::error, "Our record stays as it was: " + found->text + '.');
    return finish(id, {found->code, found->text});
  }
  if (change.weight) requested_role_.weight = *change.weight;
  if (!change.metadata && !change.service && change.services.empty()) return finish(id);
  swim::update_command command{};
  command.id = id;
  command.metadata = std::move(changed.metadata);
  command.service = std::move(changed.service);
  command.services = std::move(changed.services);
  issue(std::move(command),
        [this, id](const swim::completed& done) { finish(id, to_outcome(done)); });
}

void engine::change_claims(const claim_change& change, std::function<void(outcome)> done) {
  auto changed = swim::fields_of(*driver_->protocol().self());
  const claim_map before = changed.claims;
  if (const auto found = apply_claim_change(options_, change, changed))
    return done({found->code, found->text});
  const auto when_published = [this, done](const swim::completed& ended) {
    batch_.when_published.push_back(std::bind_front(done, to_outcome(ended)));
  };
  if (changed.claims == before) return when_published({});
  swim::update_command command{};
  command.id = new_id();
  command.claims = std::move(changed.claims);
  issue(std::move(command), when_published);
}

// --- Our role ---

/// The role that the application asked for, except that we don't serve while we are leaving, are
/// unhealthy, or have yet to join and must not serve alone, and that our weight is lower while we
/// warm up.
engine::role engine::effective_role() const {
  role result = requested_role_;
  if (result.phase == member_phase::serving) {
    result.weight = warm_up_.part_of(result.weight);
    if (leaving_ || health_.unhealthy()) result.phase = member_phase::draining;
  }
  // Peers take any other phase, also `draining`, for proof that the cluster has been founded.
  if (!may_own_keys()) result.phase = member_phase::joining;
  return result;
}

void engine::advance_warm_up(bool is_serving) {
  warm_up_.advance(is_serving, steady_now());
  const auto deadline = warm_up_.next_deadline();
  // The task is empty because every task ends with commit(), which calls this function again.
  if (next_weight_step_.exchange(deadline) != deadline && deadline != base::never)
    schedule(timers_->warm_up, deadline, [](engine&) {});
}

/// If the record is our own, returns it with `role_`, which the protocol may not have been told
/// yet.
swim::record_ptr engine::with_own_role(swim::record_ptr record) const {
  if (record->name() != options_.name || role{record->phase, record->weight} == role_)
    return record;
  auto fields = swim::fields_of(*record);
  fields.phase = role_.phase;
  fields.weight = role_.weight;
  return swim::make_record(fields);
}

/// Tells the protocol to gossip our new role. The application has already had the `updated` event
/// for it, so `announcing_role_` suppresses the one that the protocol reports.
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

// --- For libraries that are built on a cluster ---

void engine::report_service(const std::string& name, std::optional<service_report> report) {
  const base::unique_lock lock(mutex_);
  if (report) {
    service_reports_[name] = *report;
  } else {
    service_reports_.erase(name);
  }
}

std::map<std::string, service_report> engine::service_reports() const {
  const base::unique_lock lock(mutex_);
  return service_reports_;
}

listener engine::on_command(std::function<void(service_command)> obey) {
  return command_listeners_.add(
      [events = std::weak_ptr(dispatcher_), obey = std::move(obey)](service_command given) {
        try {
          obey(given);
        } catch (...) {  // It would end the protocol's thread.
          if (const auto alive = events.lock()) alive->report_exception(std::current_exception());
        }
      });
}

std::vector<metric> engine::service_metrics() const {
  std::vector<metric> all;
  collectors_.call_all(all);
  return all;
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

// --- Queries ---

void engine::on_query(const swim::query_received& query) {
  const bool is_for_pins = query.topic == pin_topic;
  if (!is_for_pins && !dispatcher_->takes_queries())
    return pass_on(swim::answer_command{query.ticket, std::nullopt});
  const auto max = state_.query_payload_max;
  const auto respond = [to = std::make_shared<responder>(weak_from_this(), query.ticket),
                        max](std::string payload) {
    if (payload.size() > max)
      throw_if(too_long(errc::message_too_large, "answer", payload.size(), max));
    to->send(std::move(payload));
  };
  incoming_query asked{query.from, query.topic, query.payload, max, respond, query.source};
  if (is_for_pins) return post([asked](engine& e) { e.pins_.on_request(asked); });
  dispatcher_->push(std::move(asked));
}

std::vector<rejection> engine::rejections() const {
  const base::unique_lock lock(mutex_);
  return rejections_;
}

// --- The protocol's effects ---

void engine::on_effects(std::span<const swim::effect> effects) {
  std::vector<message> messages;
  for (const auto& effect : effects) {
    if (const auto* change = std::get_if<swim::member_changed>(&effect)) {
      on_member_changed(*change);
    } else if (const auto* same = std::get_if<swim::member_renewed>(&effect)) {
      members_.apply(with_own_role(swim::believed(same->subject, same->incarnation, same->state)));
    } else if (const auto* done = std::get_if<swim::completed>(&effect)) {
      if (const auto entry = continuations_.extract(done->command)) entry.mapped()(*done);
    } else if (const auto* received = std::get_if<swim::user_received>(&effect)) {
      messages.push_back({received->from, received->kind, received->payload, system_clock::now()});
    } else if (const auto* begun = std::get_if<swim::bootstrapped>(&effect)) {
      if (begun->is_founder && !may_own_keys()) log_(log_level::info, "Founded a new cluster.");
      has_joined_ = true;
    } else if (const auto* refusal = std::get_if<swim::join_refused>(&effect)) {
      status_log_.join_refused(*refusal, steady_now());
      driver_->rejections().add(refusal->reason, refusal->address, refusal->is_advertised,
                                refusal->name);
    } else if (const auto* query = std::get_if<swim::query_received>(&effect)) {
      on_query(*query);
    } else if (const auto* ended = std::get_if<swim::query_ended>(&effect)) {
      refresh_peers();  // Each reply has brought its sender's fingerprint.
      complete(ended->command, {.error = ended->error, .replies = ended->result});
    } else if (const auto* inspected = std::get_if<swim::inspection_ended>(&effect)) {
      complete(inspected->command, {.found = inspected->found});
    }
  }
  commit();
  for (auto& each : messages)
    dispatcher_->push(std::move(each));
  refresh_measurements();
  if (superseded_) begin_stop();
}

void engine::on_member_changed(const swim::member_changed& effect) {
  member_change change{effect.kind, system_clock::now(), nullptr,
                       swim::believed(effect.subject, effect.incarnation, effect.state)};
  if (effect.kind == event_kind::declared_failed)
    ++times_declared_failed_;  // Before the log sink, which may be slow.
  status_log_.member_changed(effect.kind, *change.after);
  // This event doesn't wait for the publisher: the application may be serving stale data.
  if (effect.kind == event_kind::declared_failed) return dispatcher_->push({std::move(change)});
  if (effect.kind == event_kind::superseded) superseded_ = true;
  if (!is_notice(effect.kind)) {
    change.after = with_own_role(std::move(change.after));
    change.before = members_.apply(change.after);
    if (change.before && change.after->present())
      status_log_.member_updated(*change.before, *change.after);
  }
  if (change.after->name() == options_.name) {
    if (announcing_role_ && effect.kind == event_kind::updated) return;
    batch_.urgent = true;
  }
  batch_.changes.push_back(std::move(change));
}

/// Hands what the current task has changed to the publisher.
void engine::commit() {
  collect_connectivity();
  collect_own_record();
  collect_founding();
  batch next = std::exchange(batch_, {});
  next.members = members_.publish();
  next.ring_changes = members_.take_ring_changes();
  next.services_digest = members_.services_digest();
  if (next.members == state_.members && next.can_wait()) return;
  if (next.members != state_.members && !state_.self->text(swim::text_field::claims).empty())
    post([](engine& e) { e.pins_.drop_replaced(); });
  {
    const base::unique_lock lock(mutex_);
    state_.members = next.members;
  }
  publisher_->submit(std::move(next));
}

void engine::collect_connectivity() {
  const auto current = driver_->protocol().connectivity();
  if (std::exchange(collected_connectivity_, current) == current) return;
  batch_.connectivity_events.push_back({0, system_clock::now(), current});
  batch_.urgent = true;
}

/// A service may found its group only after it can see the members that the seeds have named. So a
/// yes waits for their publication, while a no applies at once.
void engine::collect_founding() {
  const bool allowed = has_asked_seeds_ && may_own_keys() && !driver_->protocol().awaits_seed();
  if (std::exchange(collected_may_found_, allowed) == allowed) return;
  may_found_ = false;
  if (!allowed) return;
  batch_.when_published.push_back([this] { may_found_ = collected_may_found_ && !unavailable(); });
}

/// Brings our own entry in the list of present members up to date. It needs this special treatment
/// for two reasons. The protocol reports no effect when we refute a suspicion, leave or rejoin. And
/// a new role must be in our own ring before it is gossiped, or peers would send us requests that
/// we don't expect.
void engine::collect_own_record() {
  if (options_.warm_up.count() > 0)
    advance_warm_up(effective_role().phase == member_phase::serving);
  const auto old_role = std::exchange(role_, effective_role());
  if (role_ != old_role) {
    batch_.when_published.push_back(
        [this, value = role_] { post([value](engine& e) { e.announce(value); }); });
  }
  const auto& protocol = driver_->protocol();
  swim::view_row row;
  const bool is_listed = !superseded_ && protocol.find_member(options_.name, row);
  const auto self = with_own_role(swim::believed(protocol.self(), protocol.self()->incarnation,
                                                 is_listed ? row.state : member_state::left));
  if (*self == *state_.self) return;
  const auto before = members_.apply(self);
  if (static_cast<bool>(before) != self->present()) {
    batch_.urgent = true;
  } else if (before && role_ != old_role) {
    status_log_.member_updated(*before, *self);
    batch_.changes.push_back({event_kind::updated, system_clock::now(), before, self});
  }
  const base::unique_lock lock(mutex_);
  state_.self = self;
}

// --- Copies for other threads ---

void engine::tick() {
  using namespace std::chrono_literals;
  const auto now = steady_now();
  const auto& protocol = driver_->protocol();
  refresh_tombstones();
  refresh_measurements();
  refresh_peers();
  if (state_.self->state != member_state::left) {
    status_log_.connectivity(protocol.connectivity(), state_.self->address, protocol.seed_reports(),
                             now);
    status_log_.blocked_paths(protocol.blocked_paths(), state_.self->address, now);
  }
  if (peers_file_) {
    const base::unique_lock lock(mutex_);
    peers_file_->save(peers_file::choose(*state_.members, options_.name, tombstones_));
  }
  // Once a second, on a multiple of 100 ms, so that members on one machine wake it together.
  tick_due_ = base::round_up(now + 950ms, 100ms);
  schedule(timers_->tick, tick_due_, [](engine& e) { e.tick(); });
}

std::chrono::milliseconds engine::protocol_lag() const noexcept {
  const auto now = steady_now();
  return std::chrono::floor<std::chrono::milliseconds>(now - std::min(now, tick_due_.load()));
}

void engine::refresh_measurements() {
  const auto& protocol = driver_->protocol();
  base::unique_lock lock(mutex_);
  // Any newcomer may replace a missing member.
  const bool may_be_replaced =
      !unreplaced_.empty() && measurements_.view_digest != protocol.view_digest();
  if (tombstones_.size() != protocol.tombstones() || may_be_replaced) {
    lock.unlock();
    refresh_tombstones();
    lock.lock();
  }
  measurements_.protocol = protocol.stats();
  measurements_.protocol_gauges = protocol.gauges();
  measurements_.transport = driver_->count();
  measurements_.transport_gauges = driver_->gauges();
  measurements_.view_digest = protocol.view_digest();
  measurements_.local_health = protocol.local_health();
  measurements_.unhealthy = health_.unhealthy();
  rejections_ = driver_->rejections().entries();
}

void engine::refresh_tombstones() {
  std::vector<swim::view_row> rows;
  const auto collect = [&](const swim::record_ptr& subject, std::uint64_t incarnation,
                           member_state state) {
    const bool gone = state == member_state::failed || state == member_state::left;
    if (gone && subject->name() != options_.name) rows.push_back({subject, incarnation, state});
  };
  const auto& protocol = driver_->protocol();
  if (protocol.tombstones() > 0) protocol.for_each_member(collect);
  auto unreplaced = rows.empty() ? rows : protocol.unreplaced();
  auto hold_down_ends = protocol.hold_down_ends();
  const base::unique_lock lock(mutex_);
  hold_down_ends_ = std::move(hold_down_ends);
  tombstones_ = std::move(rows);
  unreplaced_ = std::move(unreplaced);
}

void engine::refresh_peers() {
  auto peers = driver_->protocol().peers();
  const bool all_agree =
      !peers.empty() && std::all_of(peers.begin(), peers.end(), [](const auto& peer) {
        return peer.agreement == swim::peer_agreement::agrees;
      });
  const base::unique_lock lock(mutex_);
  if (!all_agree || peers_compared_with_ != announced_rings_) agreed_since_ = base::never;
  if (all_agree) agreed_since_ = std::min(agreed_since_, steady_now());
  peers_ = std::move(peers);
  peers_compared_with_ = announced_rings_;
}

engine::published_state engine::state() const {
  const base::unique_lock lock(mutex_);
  return state_;
}

std::vector<member> engine::tombstones() const {
  base::unique_lock lock(mutex_);
  const auto rows = tombstones_;
  lock.unlock();
  return sorted_members(rows);
}

std::vector<member> engine::unreplaced() const {
  base::unique_lock lock(mutex_);
  const auto rows = unreplaced_;
  lock.unlock();
  return sorted_members(rows);
}

std::vector<member> engine::missing() const {
  base::unique_lock lock(mutex_);
  auto rows = unreplaced_;
  lock.unlock();
  std::erase_if(rows, [this](const swim::view_row& each) {
    return !had_keys(each) ||
           std::chrono::seconds(each.age_seconds) >= options_.protocol.missing_time;
  });
  return sorted_members(rows);
}

std::map<std::string, std::chrono::milliseconds> engine::hold_downs() const {
  std::map<std::string, std::chrono::milliseconds> remaining;
  const auto now = steady_now();
  const base::unique_lock lock(mutex_);
  for (const auto& [name, end] : hold_down_ends_)
    if (now < end) remaining[name] = std::chrono::ceil<std::chrono::milliseconds>(end - now);
  return remaining;
}

ring_agreement engine::agreement() const {
  using namespace std::chrono;
  const auto ring = publisher_->ring();
  const auto members = publisher_->records();
  ring_agreement result;
  result.fingerprint = ring.fingerprint();
  for (const auto& each : *members) {
    if (each->name() != options_.name) result.peers.push_back({std::string(each->name())});
  }
  const base::unique_lock lock(mutex_);
  const auto now = steady_now();
  for (const auto& report : peers_) {
    const auto name = report.record->name();
    const auto peer =
        std::ranges::lower_bound(result.peers, name, std::less<>(), &peer_status::name);
    if (peer == result.peers.end() || peer->name != name) continue;
    if (report.heard) peer->heard_ago = duration_cast<milliseconds>(now - *report.heard);
    if (report.round_trip) peer->round_trip = duration_cast<microseconds>(*report.round_trip);
    // This gives the fingerprint of the peer's main ring, if it knows the same services as we do.
    if (report.heard) peer->fingerprint = report.fingerprint - peers_compared_with_.services_digest;
    if (report.agreement == swim::peer_agreement::unknown ||
        peers_compared_with_.version != ring.version())
      continue;
    peer->agrees = report.agreement == swim::peer_agreement::agrees;
    ++(*peer->agrees ? result.agreeing : result.differing);
  }
  result.unheard = result.peers.size() - result.agreeing - result.differing;
  if (result.all_agree())
    result.agreed_for = duration_cast<milliseconds>(now - std::min(now, agreed_since_));
  return result;
}

measurements engine::measure() const {
  base::unique_lock lock(mutex_);
  measurements result = measurements_;
  for (const auto& row : tombstones_)
    ++(row.state == member_state::left ? result.left : result.failed);
  for (const auto& row : unreplaced_)
    if (row.state == member_state::failed && had_keys(row)) ++result.unreplaced;
  lock.unlock();
  const auto members = publisher_->records();
  for (const auto& each : *members)
    ++(each->state == member_state::suspect ? result.suspect : result.alive);
  result.events = dispatcher_->count();
  result.publications = publisher_->count();
  result.connectivity = publisher_->connectivity();
  result.times_declared_failed = times_declared_failed_;
  result.log_lines_dropped = log_queue_.dropped();
  return result;
}

}  // namespace lifering::cluster_detail

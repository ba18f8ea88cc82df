// Making, starting and stopping an engine.
#include "cluster/engine.hpp"

#include <asio/io_context.hpp>
#include <asio/post.hpp>
#include <asio/thread_pool.hpp>
#include <random>
#include <utility>

#include "base/check.hpp"
#include "cluster/validation.hpp"
#include "net/advertise.hpp"
#include "net/allow_list.hpp"
#include "net/asio_threads.hpp"
#include "net/dns/seed.hpp"
#include "swim/values/record.hpp"
#include "wire/encryption/public_keyring.hpp"

namespace lifering::cluster_detail {
namespace {

constexpr std::uint16_t dns_port = 53;

using io_executor = asio::io_context::executor_type;

/// Whether this thread is running the executor. False for kinds of executors that can't be asked.
bool runs_on_this_thread(const asio::any_io_executor& executor, const asio_threads& given_threads) {
  if (const auto* io = executor.target<io_executor>()) return io->running_in_this_thread();
  if (const auto* pool = executor.target<asio::thread_pool::executor_type>()) {
    return pool->running_in_this_thread();
  }
  if (const auto* inner = executor.target<asio::strand<io_executor>>()) {
    return inner->get_inner_executor().running_in_this_thread();
  }
  if (const auto* inner = executor.target<asio::strand<asio::any_io_executor>>()) {
    return inner->running_in_this_thread() || given_threads.runs(*inner) ||
           runs_on_this_thread(inner->get_inner_executor(), given_threads);
  }
  return false;
}

/// Whether the executor belongs to an io_context that is stopped.
bool is_stopped(const asio::any_io_executor& executor) {
  const auto* io = executor.target<io_executor>();
  return io != nullptr && io->context().stopped();
}

std::uint64_t random_seed() {
  std::random_device device;
  return (std::uint64_t{device()} << 32U) | device();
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

problem to_problem(errc code) {
  return {code, make_error_code(code).message()};
}

}  // namespace

engine::engine(lifering::options given, std::optional<asio::any_io_executor> executor,
               const asio_threads& given_threads)
    : options_(std::move(given)),
      given_executor_(std::move(executor)),
      given_threads_(given_threads),
      publisher_(std::make_shared<cluster_detail::publisher>(options_)),
      log_(options_.log ? options_.log : base::stderr_sink(options_.name), options_.level),
      status_log_(log_),
      health_(options_.health),
      requested_role_{options_.phase, options_.weight},
      role_(effective_role()) {
  state_.self = with_own_role(swim::make_record(initial_record(options_)));
}

std::shared_ptr<engine> engine::make(lifering::options given,
                                     std::optional<asio::any_io_executor> executor,
                                     const asio_threads& given_threads) {
  throw_if(given.validate());
  if (executor) net::ask_program_threads({given_threads.contains, given_threads.top});
  const std::shared_ptr<engine> made(new engine(std::move(given), executor, given_threads));
  const std::weak_ptr<engine> weak = made;
  if (!executor) {
    made->protocol_thread_.emplace("lifering");
    // Completion handlers run on this thread too, and may throw as listeners may.
    made->event_thread_.emplace("lifering-events", [weak](std::exception_ptr thrown) {
      if (const auto self = weak.lock()) self->dispatcher_->report_exception(std::move(thrown));
    });
  }
  made->dispatcher_ = std::make_shared<cluster_detail::dispatcher>(
      executor ? *executor : made->event_thread_->executor(), made->options_.limits,
      [weak](const std::string& what) {
        const auto self = weak.lock();
        if (self)
          self->post([what](engine& e) { e.status_log_.callback_threw(what, steady_now()); });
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
  result.seed_hint = towards;
  if (options_.keys) result.keys = keyring_access::inside(*options_.keys);
  LIFERING_CHECK(!net::allow_list::read(options_.allow, result.allow));
  result.protocol.timing = options_.protocol;
  result.protocol.limits = options_.limits;
  result.protocol.placement = options_.placement.id();
  result.protocol.placement_name = describe(options_.placement);
  result.protocol.take_all_when_isolated = options_.take_all_when_isolated;
  result.protocol.refuses =
      [events = dispatcher_](std::size_t payload) -> std::optional<swim::refusal_reason> {
    if (events->has_room(payload)) return std::nullopt;
    return events->takes_messages() ? swim::refusal_reason::busy
                                    : swim::refusal_reason::not_listening;
  };
  result.self = swim::fields_of(*state_.self);
  result.seed = random_seed();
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
    const std::lock_guard lock(mutex_);
    if (lifecycle_ >= lifecycle::stopping) return to_problem(errc::stopped);
    if (lifecycle_ != lifecycle::created) return to_problem(errc::already_started);
    lifecycle_ = lifecycle::starting;
    starting_thread_ = std::this_thread::get_id();
  }
  // The first listener may destroy the cluster object. With our own threads the destructor waits
  // for end_start(); with a given executor it doesn't.
  const auto keep_alive = has_own_threads() ? nullptr : shared_from_this();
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
  const std::lock_guard lock(mutex_);
  if (lifecycle_ == lifecycle::starting)
    lifecycle_ = lifecycle::created;  // start() may be retried.
  starting_thread_ = {};
  lifecycle_changed_.notify_all();
}

std::optional<problem> engine::open(cluster& owner, std::string_view towards) {
  std::shared_ptr<void> control_server;  // Opened first, so that it misses no event.
  if (auto found = options_.control.open(owner, control_server)) return found;
  auto settings = driver_options(towards);
  if (const auto given = net::advertise_text::parse(options_.advertise)) {
    endpoint address;
    const net::name_service names(settings.name_server);
    if (auto found = net::find_advertised(*given, settings.bind, names, address)) return found;
    settings.advertise = address;
    settings.advertise_is_named = !given->host.empty();
  }
  if (!options_.peers_file.empty()) {
    peers_file_ = std::make_unique<peers_file>(options_.peers_file, options_.cluster, log_);
    settings.peers = peers_file_->read();
  }
  auto driver = std::make_shared<net::driver>(
      given_executor_ ? *given_executor_ : protocol_thread_->executor(), std::move(settings),
      [weak = weak_from_this()](std::span<const swim::effect> effects) {
        if (const auto self = weak.lock()) self->on_effects(effects);
      });
  if (auto found = driver->open()) return found;
  const std::lock_guard lock(mutex_);
  if (lifecycle_ != lifecycle::starting) return to_problem(errc::stopped);
  control_server_ = std::move(control_server);
  run(std::move(driver));
  return std::nullopt;
}

/// Publishes the first view and starts the strand's work. The caller holds the mutex.
void engine::run(std::shared_ptr<net::driver> driver) {
  LIFERING_CHECK(!driver_);
  driver_ = std::move(driver);
  timers_.emplace(driver_->get_strand());
  // Build times are rough estimates, so the application's loop gets a margin below a millisecond.
  const std::chrono::microseconds inline_build_max{has_own_threads() ? 1000 : 250};
  publisher_->bind({driver_->get_strand(), dispatcher_, log_, steady_now,
                    [this](base::time_point when) {
                      schedule(timers_->ring, when, [](engine& e) { e.publisher_->advance(); });
                    },
                    [this](const ring_table& ring) {
                      driver_->protocol().set_ring_fingerprint(ring.fingerprint());
                      announced_ring_version_ = ring.version();
                    },
                    inline_build_max});
  const auto& protocol = driver_->protocol();
  roster_.apply(protocol.self());
  state_ = {protocol.self(),
            roster_.publish(),
            driver_->local_address(),
            protocol.direct_payload_max(),
            protocol.broadcast_payload_max(),
            protocol.query_payload_max()};
  batch first;
  first.members = state_.members;
  first.ring_changes = roster_.take_ring_changes();
  first.connectivity_events.push_back({0, std::chrono::system_clock::now(), connectivity::alone});
  first.urgent = true;
  publisher_->publish_now(std::move(first));
  driver_->protocol().set_ring_fingerprint(
      publisher_->ring().fingerprint());  // Even if it is empty.
  asio::post(driver_->get_strand(), [self = shared_from_this()] {
    if (self->unavailable()) return;
    self->driver_->start();
    self->tick();
    if (self->options_.health.check) self->schedule_health_check({});
  });
  lifecycle_ = lifecycle::running;
}

// --- Running ---

std::error_code engine::unavailable() const {
  // In a forked child, the mutex may be held by a thread that doesn't exist there.
  if (process_.is_forked_child()) return errc::stopped;
  const std::lock_guard lock(mutex_);
  if (lifecycle_ == lifecycle::running) return {};
  return lifecycle_ < lifecycle::running ? errc::not_started : errc::stopped;
}

bool engine::may_wait() const {
  if (process_.is_forked_child()) return false;
  if (has_own_threads()) return !protocol_thread_->is_this_thread();
  return !runs_on_this_thread(*given_executor_, given_threads_);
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
  begin_stop();
  if (!may_wait()) return;
  await_stopped();
  if (has_own_threads() && !event_thread_->is_this_thread()) dispatcher_->await_idle();
}

void engine::abandon() {
  if (process_.is_forked_child()) return leak_on_purpose(shared_from_this());
  abandoned_ = true;
  dispatcher_->close();
  if (!has_own_threads()) {
    begin_stop();  // Can't wait: the application may never run its executor again.
    close_control();
    return publisher_->disconnect();
  }
  stop();
  close_control();
  if (event_thread_->is_this_thread()) return;  // The engine's last owner ends the threads.
  protocol_thread_->finish();
  event_thread_->finish();
}

/// Comes after the stop, which cancels the operations that control requests are waiting for.
void engine::close_control() {
  std::unique_lock lock(mutex_);
  const auto server = std::move(control_server_);
  lock.unlock();  // The server's destructor waits for threads that take the mutex.
}

void engine::begin_stop() {
  const std::lock_guard lock(mutex_);
  if (lifecycle_ < lifecycle::running) lifecycle_ = lifecycle::stopped;
  if (lifecycle_ != lifecycle::running) return;
  lifecycle_ = lifecycle::stopping;
  asio::post(driver_->get_strand(),
             [self = shared_from_this()] { self->driver_->stop([self] { self->close(); }); });
}

/// Gives up on a given executor that is stopped, or has run nothing for two seconds.
void engine::await_stopped() {
  constexpr std::chrono::milliseconds poll_interval{100};
  constexpr int idle_polls_max = 20;
  std::unique_lock lock(mutex_);
  // A start() on another thread closes its sockets when it finds the engine stopped.
  lifecycle_changed_.wait(lock, [this] {
    return starting_thread_ == std::thread::id() || starting_thread_ == std::this_thread::get_id();
  });
  const auto idle_polls = std::make_shared<std::atomic<int>>(0);
  const auto stopped = [this] { return lifecycle_ == lifecycle::stopped; };
  while (!lifecycle_changed_.wait_for(lock, poll_interval, stopped)) {
    if (has_own_threads()) continue;
    if (++*idle_polls >= idle_polls_max || is_stopped(*given_executor_)) return;
    asio::post(driver_->get_strand(), [idle_polls] { *idle_polls = 0; });
  }
}

/// Runs on the strand once the driver has closed its sockets.
void engine::close() {
  publisher_->close();
  inspections_.clear();
  for (auto* timer : {&timers_->tick, &timers_->ring, &timers_->health, &timers_->check})
    timer->cancel();
  refresh_measurements();
  // Posted, so that it runs after the completions that the ring builder's thread has posted.
  asio::post(driver_->get_strand(), [self = shared_from_this()] {
    for (const auto& [id, done] : std::exchange(self->operations_, {}))
      done->complete({errc::canceled, "the cluster object was stopped"});
    const std::lock_guard lock(self->mutex_);
    LIFERING_CHECK(self->lifecycle_ == lifecycle::stopping);
    self->lifecycle_ = lifecycle::stopped;
    self->lifecycle_changed_.notify_all();
  });
}

}  // namespace lifering::cluster_detail

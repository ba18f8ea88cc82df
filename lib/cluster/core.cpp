// The life of a cluster object: made, started, stopped.
#include "cluster/core.hpp"

#include <algorithm>
#include <asio/io_context.hpp>
#include <asio/post.hpp>
#include <asio/thread_pool.hpp>
#include <random>
#include <utility>

#include "base/check.hpp"
#include "cluster/steady.hpp"
#include "net/advertise.hpp"
#include "net/allow_list.hpp"
#include "net/asio_threads.hpp"
#include "net/seed.hpp"
#include "swim/record.hpp"
#include "wire/public_keyring.hpp"

namespace lifering::cluster_detail {
namespace {

constexpr std::uint16_t dns_port = 53;

using io_executor = asio::io_context::executor_type;

/// Whether this thread is inside of the executor's run(). Executors of other kinds than Asio's own
/// can't be asked; for them only the strands tell.
bool runs_on_this_thread(const asio::any_io_executor& executor, const asio_threads& theirs) {
  if (const auto* io = executor.target<io_executor>()) return io->running_in_this_thread();
  if (const auto* pool = executor.target<asio::thread_pool::executor_type>()) {
    return pool->running_in_this_thread();
  }
  if (const auto* inner = executor.target<asio::strand<io_executor>>()) {
    return inner->get_inner_executor().running_in_this_thread();
  }
  if (const auto* inner = executor.target<asio::strand<asio::any_io_executor>>()) {
    return inner->running_in_this_thread() || theirs.runs(*inner) ||
           runs_on_this_thread(inner->get_inner_executor(), theirs);
  }
  return false;
}

/// Whether nobody will run this executor any more until it is restarted.
bool has_run_out(const asio::any_io_executor& executor) {
  const auto* io = executor.target<io_executor>();
  return io != nullptr && io->context().stopped();
}

std::uint64_t random_seed() {
  std::random_device device;
  return (std::uint64_t{device()} << 32U) | device();
}

base::logger make_logger(const options& given) {
  return {given.log ? given.log : base::stderr_sink(given.name), given.level};
}

problem to_problem(errc code) {
  return {code, make_error_code(code).message()};
}

/// What we say of ourselves when we start.
swim::record_fields own_fields(const options& given) {
  swim::record_fields own;
  own.name = given.name;
  own.phase = given.phase;
  own.address = endpoint::parse(given.bind, net::default_port).value_or(endpoint{});
  own.weight = given.weight;
  own.zone = given.zone;
  own.service = given.service;
  own.metadata = given.metadata;
  return own;
}

}  // namespace

core::core(options given, std::optional<asio::any_io_executor> executor, const asio_threads& theirs)
    : options_(std::move(given)),
      given_executor_(std::move(executor)),
      given_threads_(theirs),
      log_(make_logger(options_)),
      complain_(log_),
      publisher_(std::make_shared<publisher>(options_.placement)),
      self_(swim::make_record(own_fields(options_))),
      wanted_phase_(options_.phase),
      health_(options_.health) {}

std::shared_ptr<core> core::make(options given, std::optional<asio::any_io_executor> executor,
                                 const asio_threads& theirs) {
  throw_if(given.validate());
  if (executor) net::ask_program_threads({theirs.contains, theirs.top});
  const std::shared_ptr<core> made(new core(std::move(given), std::move(executor), theirs));
  const std::weak_ptr<core> weak = made;
  if (!made->given_executor_) {
    made->protocol_thread_.emplace("lifering");
    // Completions run on this thread as event handlers do, and may throw as those may.
    made->event_thread_.emplace("lifering-events", [weak](std::exception_ptr thrown) {
      if (const auto self = weak.lock()) self->dispatcher_->complain(std::move(thrown));
    });
  }
  made->dispatcher_ = std::make_shared<dispatcher>(
      made->given_executor_ ? *made->given_executor_ : made->event_thread_->executor(),
      dispatcher::limits{made->options_.limits.event_queue, made->options_.limits.message_queue},
      [weak](std::string what) {
        if (const auto self = weak.lock()) self->complain(std::move(what));
      });
  return made;
}

asio::any_io_executor core::protocol_executor() const {
  return given_executor_ ? *given_executor_ : protocol_thread_->executor();
}

void core::complain(std::string what) {
  const std::lock_guard lock(mutex_);
  if (phase_ != phase::running) return;
  asio::post(*strand_, [self = shared_from_this(), what = std::move(what)] {
    self->complain_(complaint::callback_threw, log_level::error, steady_now(),
                    [&] { return "A callback of the application threw: " + what; });
  });
}

// --- Starting ---

void core::set_handler(cluster::event_handler handler) {
  const std::lock_guard lock(mutex_);
  if (phase_ == phase::created) dispatcher_->set_handler(std::move(handler));
}

void core::set_message_handler(cluster::message_handler handler) {
  const std::lock_guard lock(mutex_);
  if (phase_ == phase::created) dispatcher_->set_message_handler(std::move(handler));
}

net::driver_options core::driver_options(std::string_view towards) const {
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
  result.protocol.take_all_when_isolated = options_.take_all_when_isolated;
  result.protocol.refuses =
      [events = dispatcher_](std::size_t payload) -> std::optional<swim::refusal_reason> {
    if (events->has_room(payload)) return std::nullopt;
    return events->takes_messages() ? swim::refusal_reason::busy
                                    : swim::refusal_reason::not_listening;
  };
  result.self = own_fields(options_);
  result.seed = random_seed();
  result.log = log_;
  return result;
}

std::optional<problem> core::start(std::string_view towards) {
  if (auto refused = begin_start()) return refused;
  // The first event's handler may destroy the cluster object, and on a given executor it won't wait
  // until this thread is back.
  const auto kept = has_own_threads() ? nullptr : shared_from_this();
  try {
    auto found = open(towards);
    end_start();
    return found;
  } catch (...) {
    end_start();
    throw;
  }
}

/// Only one thread at a time gets past this.
std::optional<problem> core::begin_start() {
  if (auto found = left_behind()) return found;
  const std::lock_guard lock(mutex_);
  switch (phase_) {
    case phase::created:
      phase_ = phase::starting;
      starter_ = std::this_thread::get_id();
      return std::nullopt;
    case phase::starting:
    case phase::running:
      return to_problem(errc::already_started);
    default:
      return to_problem(errc::stopped);
  }
}

void core::end_start() {
  const std::lock_guard lock(mutex_);
  if (phase_ == phase::starting) phase_ = phase::created;  // It may be tried again.
  starter_ = {};
  ended_.notify_all();
}

std::optional<problem> core::open(std::string_view towards) {
  auto settings = driver_options(towards);
  if (const auto given = net::advertise_text::parse(options_.advertise)) {
    endpoint address;
    const net::name_service names(settings.name_server);
    if (auto found = net::find_advertised(*given, settings.bind, names, address)) return found;
    // As Debian installs it, a host's own name leads to 127.0.1.1, which says nothing to others.
    const bool is_own_name = !given->host.empty() && address.is_loopback();
    if (is_own_name && settings.bind.is_unspecified()) {
      settings.advertise_port = given->port;
    } else {
      settings.advertise = address;
      settings.advertise_host = given->host;
    }
  }
  if (!options_.peers_file.empty()) {
    peers_ = std::make_unique<peers_file>(options_.peers_file, options_.cluster, log_);
    settings.peers = peers_->read();
  }
  auto driver = std::make_shared<net::driver>(
      protocol_executor(), std::move(settings),
      [weak = weak_from_this()](std::span<const swim::effect> effects) {
        if (const auto self = weak.lock()) self->on_batch(effects);
      });
  if (auto found = driver->open()) return found;
  return run(std::move(driver)) ? std::nullopt : std::optional(to_problem(errc::stopped));
}

/// Before anything runs on the strand. Takes the driver over: the first event's handler may destroy
/// the cluster object, with its threads, before this thread is back from start(). False if stop()
/// came first.
bool core::run(std::shared_ptr<net::driver> driver) {
  const std::lock_guard lock(mutex_);
  if (phase_ != phase::starting) return false;
  driver_ = std::move(driver);
  strand_ = driver_->get_strand();
  local_address_ = driver_->local_address();
  timers_.emplace(*strand_);
  direct_payload_max_ = driver_->protocol().direct_payload_max();
  broadcast_payload_max_ = driver_->protocol().broadcast_payload_max();
  publisher_->bind(
      *strand_, dispatcher_,
      [weak = std::weak_ptr(driver_)](std::uint64_t fingerprint) {
        if (const auto held = weak.lock()) held->protocol().set_ring_fingerprint(fingerprint);
      },
      make_pace(), log_);
  const auto& self = driver_->protocol().self();
  self_ = self;
  roster_.apply(self);
  batch first;
  first.members = latest_ = roster_.publish();
  first.ring_changes = roster_.take_ring_changes();
  first.urgent = true;
  publisher_->submit_now(std::move(first));
  phase_ = phase::running;
  asio::post(*strand_, [self = shared_from_this()] {
    if (self->unavailable()) return;
    self->driver_->start();
    self->refresh_each_second();
    if (self->options_.health.check) self->check_health_after({});
  });
  return true;
}

// --- Stopping ---

std::optional<problem> core::left_behind() const {
  if (!home_.is_left()) return std::nullopt;
  return problem{errc::stopped,
                 "this process was forked from the one that made the cluster object; make another "
                 "one here"};
}

std::error_code core::unavailable() const {
  if (home_.is_left()) return errc::stopped;
  const std::lock_guard lock(mutex_);
  switch (phase_) {
    case phase::created:
    case phase::starting:
      return errc::not_started;
    case phase::running:
      return {};
    default:
      return errc::stopped;
  }
}

bool core::may_wait() const {
  if (home_.is_left()) return false;
  // User code never runs on the own protocol thread, which nothing else is waited for.
  if (has_own_threads()) return !protocol_thread_->is_this_thread();
  return !runs_on_this_thread(*given_executor_, given_threads_);
}

/// True if there is something to wait for.
bool core::begin_stop() {
  const std::lock_guard lock(mutex_);
  if (phase_ == phase::created || phase_ == phase::starting) phase_ = phase::stopped;
  if (phase_ == phase::running) {
    phase_ = phase::stopping;
    asio::post(*strand_, [self = shared_from_this()] { self->close(); });
  }
  return phase_ == phase::stopping;
}

void core::await_stopped() {
  constexpr std::chrono::milliseconds look{100};
  constexpr int idle_looks_max = 20;
  const auto turns = std::make_shared<std::atomic<int>>(0);
  int seen = -1;
  for (int idle_looks = 0;; ++idle_looks) {
    if (turns->load() != seen) {
      idle_looks = 0;
      seen = turns->load();
      asio::post(*strand_, [turns] { ++*turns; });
    }
    std::unique_lock lock(mutex_);
    if (ended_.wait_for(lock, look, [this] { return phase_ == phase::stopped; })) return;
    // An executor that nobody runs won't bring us any further; what is pending ends with it.
    if (!given_executor_) continue;
    if (idle_looks >= idle_looks_max || has_run_out(*given_executor_)) return;
  }
}

/// What a start on another thread has opened is closed when that one finds that we are stopped.
void core::await_end_of_start() {
  std::unique_lock lock(mutex_);
  ended_.wait(lock, [this] {
    return starter_ == std::thread::id() || starter_ == std::this_thread::get_id();
  });
}

void core::stop() {
  if (home_.is_left()) return;
  const bool pending = begin_stop();
  if (!may_wait()) return;
  await_end_of_start();
  if (pending) await_stopped();
  if (has_own_threads() && !event_thread_->is_this_thread()) dispatcher_->await_idle();
}

void core::abandon() {
  if (home_.is_left()) return keep_for_ever(shared_from_this());
  dispatcher_->close();
  if (has_own_threads()) {
    stop();
    end_threads();
  } else {
    begin_stop();  // Nobody may be running the executor, now or ever again.
  }
  publisher_->disconnect();
}

/// On the events thread nothing can wait for that thread: the last owner of this object ends it.
void core::end_threads() {
  if (event_thread_->is_this_thread()) return;
  protocol_thread_->finish();
  event_thread_->finish();
}

void core::close() {
  for (auto* timer : {&timers_->refresh, &timers_->ring, &timers_->health, &timers_->check})
    timer->cancel();
  driver_->stop([self = shared_from_this()] { self->on_driver_closed(); });
}

void core::on_driver_closed() {
  publisher_->close([self = shared_from_this()] { self->on_publisher_closed(); });
}

void core::on_publisher_closed() {
  for (const auto& [id, command] : std::exchange(pending_, {})) {
    command.done->complete(errc::canceled, 0, "the cluster object was stopped");
  }
  refresh();
  // Whatever the builder's thread has posted comes before this.
  asio::post(*strand_, [self = shared_from_this()] {
    self->publisher_->disconnect();
    const std::lock_guard lock(self->mutex_);
    self->phase_ = phase::stopped;
    self->ended_.notify_all();
  });
}

// --- Asking ---

endpoint core::local_address() const {
  const std::lock_guard lock(mutex_);
  return local_address_;
}

std::error_code core::may_broadcast() const {
  if (const auto error = unavailable()) return error;
  const std::lock_guard lock(mutex_);
  return self_->present() ? std::error_code() : errc::stopped;
}

std::error_code core::may_send_to(std::string_view name) const {
  if (const auto error = may_broadcast()) return error;
  const std::lock_guard lock(mutex_);
  const bool there = name != options_.name && find_member(*latest_, name);
  return there ? std::error_code() : errc::unknown_member;
}

std::vector<member> core::tombstones() const {
  std::vector<swim::view_row> rows;
  {
    const std::lock_guard lock(mutex_);
    rows = tombstones_;
  }
  std::vector<member> result;
  result.reserve(rows.size());
  for (const auto& row : rows) {
    member& gone = result.emplace_back(swim::to_member(*row.subject));
    gone.incarnation = row.incarnation;
    gone.state = row.state;
  }
  std::sort(result.begin(), result.end(),
            [](const member& a, const member& b) { return a.name < b.name; });
  return result;
}

member core::self() const {
  const std::lock_guard lock(mutex_);
  return swim::to_member(*self_);
}

}  // namespace lifering::cluster_detail

#include "tenants/driver.hpp"

#include <algorithm>
#include <lifering/cluster/monitor.hpp>

#include "base/run_catching.hpp"
#include "base/system/cpus.hpp"
#include "base/text.hpp"
#include "base/threads/callback_thread.hpp"
#include "base/threads/wait.hpp"
#include "tenants/routing.hpp"

namespace lifering::tenants_detail {
namespace {

using namespace std::chrono_literals;
using base::boot_time;

/// How often we update our health report.
constexpr milliseconds report_interval{250};

thread_local bool is_running_tenant = false;

/// Marks the calling thread as running a tenant's function, until the end of the scope.
struct tenant_function_scope {
  tenant_function_scope() { is_running_tenant = true; }
  ~tenant_function_scope() { is_running_tenant = false; }
};

class guard_permit final : public permit {
 public:
  explicit guard_permit(guard held) : held_(std::move(held)) {}
  bool is_valid() const override { return held_->valid(); }
  bool is_recalled() const override { return held_->stop_token().stop_requested(); }

 private:
  const guard held_;
};

/// Returns the result of a call of the state store, or its exception as an error.
template <class Call>
std::invoke_result_t<Call> result_of_store(Call call) {
  std::optional<std::invoke_result_t<Call>> returned;
  const result<> ran = base::run_catching([&] { returned = call(); });
  if (!ran) return failure(ran);
  return *std::move(returned);
}

}  // namespace

tenants_driver::tenants_driver(cluster& members, std::shared_ptr<state_store> states,
                               tenant_factory make, tenants_options options)
    : cluster_(members),
      options_(std::move(options)),
      factory_(std::move(make)),
      states_(std::move(states)),
      callbacks_(extension(members).callbacks()),
      watch_(members, states_, options_,
             [this](const holder::notice& found, const record_version& known) {
               const base::unique_lock lock(mutex_);
               take_notice(found, known);
             }),
      caller_(id_, options_),
      scheduler_(id_, options_, factory_, base::rng(base::random_seed())),
      health_(base::logger(
          [this](log_level level, std::string_view line) {
            extension(cluster_).log(level, options_.name + ": " + std::string(line));
          },
          log_level::debug)) {}

// --- Running the state machines ---

void tenants_driver::drive(auto input) {
  base::unique_lock lock(mutex_);
  const time_point now = boot_time();
  input(now);
  caller::effects of_caller = std::exchange(caller_.out(), {});
  scheduler::effects of_scheduler = std::exchange(scheduler_.out(), {});
  for (const auto& [found, known] : of_scheduler.notices)
    take_notice(found, known);
  // Call the result handlers under the lock. They only post the application's callbacks, and this
  // way stop() can't miss a request that has ended but whose callback isn't posted yet.
  for (caller::ended_call& each : of_caller.results) {
    health_.requests().record(each.type, each.key, each.outcome, each.latency, now);
    result_handlers_.extract(each.number).mapped()(std::move(each.outcome));
  }

  const time_point deadline = next_deadline();
  const bool wakes_timer = deadline < timer_deadline_;
  if (wakes_timer) timer_deadline_ = deadline;
  const time_point call_at = scheduler_.next_call_at();
  const bool wakes_store =
      std::exchange(store_deadline_, call_at) != call_at && call_at != base::never;
  if (is_stopped_ && scheduler_.is_drained(now)) became_drained_.notify_all();
  lock.unlock();

  if (wakes_timer) timer_wakeup_.notify_one();
  if (wakes_store) store_wakeup_.notify_one();
  perform(of_scheduler);
  perform(of_caller);
}

void tenants_driver::perform(caller::effects& effects) {
  for (auto& [address, req, deadline] : effects.attempts)
    address.empty() ? serve(this_member, std::move(req))
                    : connections_->send(std::move(address), std::move(req), deadline);
}

void tenants_driver::perform(scheduler::effects& effects) {
  for (unsigned i = 0; i < effects.new_workers; ++i)
    workers_.post([self = shared_from_this()] { self->run_tasks(); });
  for (const std::string& key : effects.served_keys)
    call_on_request(key);
  for (auto& [to, made] : effects.replies)
    respond(to, std::move(made));
  effects.ended_permits.clear();
  for (const std::string& key : effects.keys_to_unload)
    static_cast<void>(keys_->deactivate(key));
}

time_point tenants_driver::next_deadline() const {
  return std::min(
      {caller_.next_deadline(), scheduler_.next_deadline(), scheduler_.next_worker_check_at()});
}

void tenants_driver::run_timers() {
  for (time_point next_report{}; !is_stopped_;) {
    drive([this](time_point now) LIFERING_REQUIRES(mutex_) {
      caller_.advance(now);
      scheduler_.advance(now);
    });
    check_workers();
    if (boot_time() >= next_report) {
      next_report = boot_time() + report_interval;
      report();
    }
    base::unique_lock lock(mutex_);
    timer_deadline_ = std::min(next_deadline(), next_report);
    if (!is_stopped_) timer_wakeup_.wait_for(lock, timer_deadline_ - boot_time());
    timer_deadline_ = {};
  }
}

void tenants_driver::check_workers() {
  base::unique_lock lock(mutex_);
  if (boot_time() < scheduler_.next_worker_check_at()) return;
  const std::vector<pid_t> threads = task_threads_;
  lock.unlock();
  const auto blocked = static_cast<unsigned>(std::ranges::count(threads, false, base::is_runnable));
  if (boot_time() >= cpus_expire_at_) {  // A container's CPU limit can change while it runs.
    cpus_ = base::available_cpus();
    cpus_expire_at_ = boot_time() + 1s;
  }
  drive([&](time_point now)
            LIFERING_REQUIRES(mutex_) { scheduler_.set_worker_limit(blocked, cpus_, now); });
}

void tenants_driver::run_tasks() {
  const pid_t thread = base::thread_id();
  for (bool is_abandoned = false; !is_abandoned;) {
    activation* task = nullptr;
    drive([&](time_point now) LIFERING_REQUIRES(mutex_) {
      task = scheduler_.next_task(now);
      if (task != nullptr) task_threads_.push_back(thread);
    });
    if (task == nullptr) return;
    {
      const tenant_function_scope scope;
      task->run(snapshot());
    }
    drive([&](time_point now) LIFERING_REQUIRES(mutex_) {
      std::erase(task_threads_, thread);
      is_abandoned = is_drained_;
      if (!is_abandoned) scheduler_.finish_task(*task, now);
    });
  }
}

void tenants_driver::run_store_calls() {
  base::unique_lock lock(mutex_);
  while (!is_drained_) {
    if (const time_point call_at = scheduler_.next_call_at(), now = boot_time(); now < call_at) {
      store_wakeup_.wait_for(lock, std::min<base::duration>(call_at - now, 1h));
      continue;
    }
    lock.unlock();
    std::optional<scheduler::store_call> call;
    drive([&](time_point now) LIFERING_REQUIRES(mutex_) {
      store_deadline_ = base::never;  // This thread will be busy, so the next call needs another.
      call = scheduler_.next_call(now);
    });
    if (call) call_store(*call);
    lock.lock();
  }
}

void tenants_driver::call_store(const scheduler::store_call& call) {
  if (!call.writes.empty()) {
    const auto were_made = result_of_store(
        [&] { return states_->save(options_.name, call.writes, options_.store_timeout); });
    return drive([&](time_point now) LIFERING_REQUIRES(mutex_) {
      scheduler_.saved(call, were_made, snapshot(), now);
    });
  }
  auto found = result_of_store(
      [&] { return states_->load(options_.name, call.queries, options_.store_timeout); });
  if (found && !found->empty()) watch_.set_time(found->front().time);
  drive([&](time_point now)
            LIFERING_REQUIRES(mutex_) { scheduler_.loaded(call, std::move(found), now); });
}

// --- Starting and stopping ---

void tenants_driver::start(std::shared_ptr<lease_store> leases) {
  // A tenant is loaded by its first request, and every acknowledged change is already stored. So
  // ownership needs no handlers, and a move waits only for the running requests.
  const auto shared = std::make_shared<shared_leases>(
      std::move(leases), monitor(cluster_).settings().cluster, options_.name);
  keys_.emplace(
      cluster_, shared, ownership_handlers{},
      ownership_options{
          .name = options_.name, .lease = options_.lease, .idle_timeout = options_.idle_timeout});
  try {
    keys_extension_.emplace(*keys_);
    keys_->abstain(true);
    connections_.emplace(cluster_, options_, static_cast<connections::listener&>(*this));
    cluster_.update({.services = {{port_service_, connections_->address()}}});
    connections_->start();
    extension(cluster_).attach(*this, options_.name + " store");
    report();
    const base::signal_mask mask = base::signal_mask::of_this_thread();
    while (store_threads_.size() < options_.store_threads)
      store_threads_.push_back(
          base::start_thread("lifering-state", mask, [this] { run_store_calls(); }));
    watch_.start(shared, *keys_);
    // This reference also keeps a forked child from destroying threads that it doesn't have.
    timer_thread_ = base::start_thread("lifering-tenant", mask,
                                       [self = shared_from_this()] { self->run_timers(); });
  } catch (...) {
    stop();
    throw;
  }
}

// This also cleans up after a failed start(), so `connections_` and the threads may not exist.
void tenants_driver::stop() {
  stop_accepting_requests();
  stop_ownership();
  finish_running_requests();
  close_port();  // The running requests needed the connections for their responses.
  callbacks_->flush();
}

void tenants_driver::stop_accepting_requests() {
  drive([this](time_point now) LIFERING_REQUIRES(mutex_) {
    is_stopped_ = true;
    timer_wakeup_.notify_one();
    for (const auto& [number, done] : result_handlers_)
      caller_.end(number, failure(errc::stopped, stopped_text), now);
    scheduler_.stop(now);
  });
  if (timer_thread_.joinable()) timer_thread_.join();
  if (connections_) connections_->flush();
}

void tenants_driver::stop_ownership() {
  // The users of `keys_` must finish first: the store watch, callbacks that call status(), and the
  // cluster's requests for metrics.
  watch_.stop();
  callbacks_->flush();
  extension(cluster_).detach(*this);
  keys_.reset();
  // That has failed the requests that were waiting for ownership. Let them send their responses.
  admissions_.finish(/*hung_tasks=*/0, std::chrono::years{1});
}

void tenants_driver::finish_running_requests() {
  base::unique_lock lock(mutex_);
  while (!scheduler_.is_drained(boot_time()))
    became_drained_.wait_for(lock, 100ms);  // No event reports that a function counts as hung.
  is_drained_ = true;
  const std::size_t hung_tasks = task_threads_.size();  // All other tasks have finished.
  lock.unlock();
  store_wakeup_.notify_all();
  store_threads_.clear();  // Joins them.
  workers_.finish(hung_tasks, std::chrono::years{1});
}

void tenants_driver::close_port() {
  if (!connections_) return;
  connections_->stop();
  // Withdraw the port's address. This runs in a destructor, so it must not throw.
  static_cast<void>(base::run_catching([&] {
    cluster_.update({.services = {{port_service_, ""}}});
  }));
}

// --- Our own requests ---

bool tenants_driver::is_in_tenant_function() {
  return is_running_tenant;
}

std::function<void()> tenants_driver::begin(request req, milliseconds timeout,
                                            result_handler done) {
  std::uint64_t number = 0;
  drive([&](time_point now) LIFERING_REQUIRES(mutex_) {
    if (is_stopped_) return done(failure(errc::stopped, stopped_text));
    caller_.cache_clock_reading("", read_clocks(now), now);
    number = caller_.begin(std::move(req), timeout, now);
    result_handlers_.emplace(number, std::move(done));
  });
  return [weak = weak_from_this(), number] {
    const auto self = weak.lock();
    if (!self) return;
    self->drive([&](time_point now) LIFERING_NO_THREAD_SAFETY_ANALYSIS {
      self->caller_.end(number, failure(errc::canceled, "the call was canceled"), now);
    });
  };
}

std::optional<result<std::string>> tenants_driver::read_inline(std::string_view key,
                                                               std::string_view body) {
  if (is_stopped_) return std::nullopt;
  const guard held = keys_extension_->try_enter(key).guard;
  if (!held) return std::nullopt;
  base::unique_lock lock(mutex_);
  activation& tenant = activation_of(*held);
  const time_point began = boot_time();
  if (!scheduler_.begin_read(tenant, began)) return std::nullopt;
  lock.unlock();
  std::optional<result<std::string>> outcome;
  if (held->valid()) {
    const tenant_function_scope scope;
    if (auto made = tenant.machine.read_inline(body, snapshot()))
      outcome = result_of(*std::move(made), options_.error_categories);
  }
  drive([&](time_point now) LIFERING_REQUIRES(mutex_) {
    scheduler_.end_read(tenant, now);
    if (outcome) health_.requests().record(operation::read, key, *outcome, now - began, now);
  });
  if (outcome) call_on_request(held->key());
  return outcome;
}

// --- Incoming requests ---

void tenants_driver::serve(origin_id from, request req) {
  if (entry found = keys_extension_->try_enter(req.key); found.guard || found.holder || is_stopped_)
    return admit_or_redirect(from, std::move(req), std::move(found));
  if (watch_.may_serve() && keys_extension_->is_served_here(req.key)) {
    bool is_rejected = false;
    drive([&](time_point now)
              LIFERING_REQUIRES(mutex_) { is_rejected = scheduler_.reject_early(req, from, now); });
    if (is_rejected) return;
  }
  const auto waiting = std::make_shared<request>(std::move(req));
  const auto resume = [self = shared_from_this(), from, waiting](result<entry> entered) {
    // A task must be copyable, and a guard is not.
    self->admissions_.post([=, shared = std::make_shared<result<entry>>(std::move(entered))] {
      self->admit_or_redirect(from, std::move(*waiting), std::move(*shared));
    });
  };
  keys_extension_->enter(waiting->key, location_timeout(watch_.may_serve()),
                         base::continue_with<result<entry>>(resume));
}

void tenants_driver::admit_or_redirect(origin_id from, request req, result<entry> entered) {
  entry place = entered ? std::move(*entered) : entry();
  guard& held = place.guard;
  location found{.is_here = bool(held), .error = entered};
  if (const auto& other = place.holder) {
    found.holder = other->name;
    if (const auto port = other->services.find(port_service_); port != other->services.end())
      found.address = port->second;
  }
  if (auto made = route(found, {is_stopped_, watch_.may_serve(), watch_.error_message()}))
    return respond(from, addressed_to(req, *std::move(made)));
  drive([&](time_point now) LIFERING_REQUIRES(mutex_) {
    activation& tenant = activation_of(*held);
    scheduler_.admit(tenant, std::move(req), from, std::make_unique<guard_permit>(std::move(held)),
                     now);
  });
}

void tenants_driver::respond(origin_id to, reply made) {
  made.sender_clocks = read_clocks(boot_time());
  to == this_member ? on_reply("", std::move(made)) : connections_->respond(to, std::move(made));
}

activation& tenants_driver::activation_of(const tenure& held) {
  if (!held.state().has_value()) {
    const auto close = [weak = weak_from_this()](activation* tenant) {
      if (const auto self = weak.lock()) {
        self->drive([&](time_point now) LIFERING_NO_THREAD_SAFETY_ANALYSIS {
          self->scheduler_.close(*tenant, now);
        });
      }
    };
    // Assigning the state outside an `acquire` handler is safe here: only this function accesses
    // it, always under `mutex_`, and the caller's guard prevents its destruction.
    held.state() = std::shared_ptr<activation>(&scheduler_.open(held.key()), close);
  }
  return *held.get<std::shared_ptr<activation>>();
}

member_snapshot tenants_driver::snapshot() const {
  return {.clocks = read_clocks(boot_time()),
          .is_held = !is_stopped_ && watch_.may_serve(),
          .reloads = watch_.reloads(),
          .read_steady = [] { return steady_of(boot_time()); }};
}

clock_reading tenants_driver::read_clocks(time_point now) const {
  return {id_, steady_of(now), watch_.time_at(now)};
}

void tenants_driver::call_on_request(const std::string& key) const {
  if (options_.on_request) static_cast<void>(base::run_catching([&] { options_.on_request(key); }));
}

// --- Our connections ---

void tenants_driver::on_request(connections::connection_id from, request req) {
  // Even a read goes to a worker, because a slow one would hold up all connections.
  serve(from, std::move(req));
}

void tenants_driver::on_reply(const std::string& address, reply got) {
  const std::uint64_t number = got.number;
  drive([&](time_point now) LIFERING_REQUIRES(mutex_) {
    caller_.handle_reply(number, address, std::move(got), now);
  });
}

void tenants_driver::on_failure(const std::string& address, std::uint64_t number,
                                const std::string& reason, bool may_be_delivered) {
  drive([&](time_point now) LIFERING_REQUIRES(mutex_) {
    caller_.handle_failure(number, address, reason, may_be_delivered, now);
  });
}

void tenants_driver::on_unreachable(const std::string& address, const std::string& reason) {
  if (is_stopped_) return;
  for (const member& each : cluster_.members()) {
    const auto port = each.services.find(port_service_);
    // A member that gossip doesn't reach either is reported as such.
    if (port == each.services.end() || port->second != address || each.state != member_state::alive)
      continue;
    const base::unique_lock lock(mutex_);
    health_.add_error(error_kind::network,
                      "cannot reach the tenants port of member " + base::quoted(each.name) +
                          " at " + address + ": " + reason,
                      boot_time());
  }
}

void tenants_driver::on_port_error(const std::string& text) {
  const base::unique_lock lock(mutex_);
  health_.add_error(error_kind::other, text, boot_time());
}

void tenants_driver::on_bad_message() {
  const base::unique_lock lock(mutex_);
  ++health_.counters().bad_messages;
}

// --- What the operator sees ---

void tenants_driver::take_notice(const holder::notice& found, const record_version& known) {
  const bool is_new_loss = watch_.take_notice(found, known);
  if (found.type != holder::notice::kind::rollback || is_new_loss)
    health_.add_notice(found, known.key, boot_time());
}

health::report tenants_driver::evaluate_health() {
  health::conditions current{watch_.may_serve(), watch_.error_message(), watch_.removal_error()};
  const base::unique_lock lock(mutex_);
  current.hung_tenant = scheduler_.hung_tenant(boot_time());
  return health_.evaluate(current, boot_time());
}

tenants_status tenants_driver::status() {
  base::unique_lock lock(mutex_);
  tenants_status made = health_.counters();
  made.queued_requests = scheduler_.queued_requests();
  made.busy = health_.requests().count(request_stats::outcome::busy);
  made.timeouts = health_.requests().count(request_stats::outcome::timed_out);
  lock.unlock();
  made.error_message = evaluate_health().text;
  if (!is_stopped_) made.ownership = keys_->status();
  return made;
}

void tenants_driver::report() {
  const bool may_serve = watch_.may_serve();
  const health::report found = evaluate_health();
  const bool has_error = !found.text.empty() || !may_serve;
  if (has_error) {
    extension(cluster_).report(
        *this, component_report{.available = may_serve,
                                .settled_in = cluster_.self().phase,
                                .summary = found.text.empty() ? unverified_text : found.text,
                                .degraded = found.is_unhealthy(),
                                .warning = found.kind == error_kind::tenant});
  } else if (has_reported_error_) {
    extension(cluster_).report(*this, std::nullopt);
  }
  has_reported_error_ = has_error;
}

void tenants_driver::add_metrics(std::vector<metric>& all) {
  const base::unique_lock lock(mutex_);
  const tenants_status& counters = health_.counters();
  const auto add = [&](const std::string& name, const char* help, std::uint64_t value) {
    all.push_back(
        {"tenants_" + name, help, {{"group", options_.name}}, true, static_cast<double>(value)});
  };
  add("saves", "Total number of tenant records saved. One save can include several updates.",
      counters.saves);
  add("conflicts",
      "Total number of saves not applied because the stored record was locked or modified.",
      counters.conflicts);
  add("store_errors", "Total number of failed state store loads and saves.", counters.store_errors);
  add("undecodable", "Total number of loaded tenant records that could not be decoded.",
      counters.undecodable);
  add("rollbacks", "Total number of times the state store lost acknowledged writes.",
      counters.rollbacks);
  add("bad_messages", "Total number of connections closed because of an invalid message.",
      counters.bad_messages);
  add("queued_requests", "Number of requests that are queued or running for this member's tenants.",
      scheduler_.queued_requests());
  all.back().counter = false;
  health_.requests().add_metrics(options_.name, all);
}

}  // namespace lifering::tenants_detail

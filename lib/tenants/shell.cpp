#include "tenants/shell.hpp"

#include <algorithm>
#include <lifering/cluster/monitor.hpp>

#include "base/run_catching.hpp"
#include "base/text.hpp"
#include "base/threads/callback_thread.hpp"

namespace lifering::tenants_detail {
namespace {

using namespace std::chrono_literals;
using base::boot_time;

/// How often we call scheduler::clean_up(), and update our health report.
constexpr milliseconds housekeeping_interval{250};
/// For how long the status mentions an error.
constexpr milliseconds trouble_shown_for{10'000};
constexpr const char* stopped_text = "this member has stopped serving tenants";
constexpr const char* unchecked_text = "the state store has not been verified yet";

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

 private:
  const guard held_;
};

/// Returns the result of a call of the state store, or its exception as an error.
template <class Call>
std::invoke_result_t<Call> result_of_store(Call call) {
  std::invoke_result_t<Call> returned;
  const result<> ran = base::run_catching([&] { returned.value = base::value_or_throw(call()); });
  return {ran, std::move(returned.value)};
}

}  // namespace

shell::shell(cluster& members, std::shared_ptr<state_store> states, tenant_factory make,
             tenants_options options)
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
      caller_(id_, options_.max_queue_size),
      scheduler_(id_, options_, factory_, base::rng(base::random_seed())),
      log_(base::logger(
          [this](log_level level, std::string_view line) { extension(cluster_).log(level, line); },
          log_level::debug)) {}

// --- Running the state machines ---

void shell::drive(auto input) {
  base::unique_lock lock(mutex_);
  input(boot_time());
  // The timer thread has ended, so it can't start a worker later.
  if (is_stopped_) scheduler_.add_worker_if_due(boot_time() + scheduler::worker_delay);
  caller::effects of_caller = std::exchange(caller_.out(), {});
  scheduler::effects of_scheduler = std::exchange(scheduler_.out(), {});
  for (const auto& [found, known] : of_scheduler.notices)
    take_notice(found, known);
  // Call the result handlers under the lock. They only post the application's callbacks, and this
  // way stop() can't miss a request that has ended but whose callback isn't posted yet.
  for (auto& [number, outcome] : of_caller.results) {
    status_.timeouts += outcome.error == errc::timed_out;
    if (outcome.error == errc::timed_out && caller_.has_frequent_timeouts())
      note_trouble(trouble_kind::timeouts, "requests are timing out; " + outcome.message);
    result_handlers_.extract(number).mapped()(std::move(outcome));
  }

  const time_point deadline = next_deadline();
  const bool wakes_timer = deadline < timer_deadline_;
  if (wakes_timer) timer_deadline_ = deadline;
  const time_point call_at = scheduler_.next_call_at();
  const bool wakes_store =
      std::exchange(store_deadline_, call_at) != call_at && call_at != base::never;
  if (is_stopped_ && scheduler_.is_idle()) became_idle_.notify_all();
  lock.unlock();

  if (wakes_timer) timer_wakeup_.notify_one();
  if (wakes_store) store_wakeup_.notify_one();
  perform(of_scheduler);
  perform(of_caller);
}

void shell::perform(caller::effects& effects) {
  for (auto& [address, asked, deadline] : effects.attempts)
    address.empty() ? serve(this_member, std::move(asked))
                    : links_->send(std::move(address), std::move(asked), deadline);
}

void shell::perform(scheduler::effects& effects) {
  for (unsigned i = 0; i < effects.new_workers; ++i)
    workers_.post([this] { run_tasks(); });
  for (const std::string& key : effects.served_keys)
    call_on_request(key);
  for (auto& [to, made] : effects.replies)
    respond(to, std::move(made));
  effects.ended_permits.clear();
  for (const std::string& key : effects.keys_to_unload)
    static_cast<void>(keys_->deactivate(key));
}

time_point shell::next_deadline() const {
  return std::min(caller_.next_deadline(), scheduler_.next_worker_at());
}

void shell::run_timers() {
  for (time_point next_housekeeping{}; !is_stopped_;) {
    drive([this](time_point now) LIFERING_REQUIRES(mutex_) {
      caller_.advance(now);
      scheduler_.add_worker_if_due(now);
    });
    if (boot_time() >= next_housekeeping) {
      next_housekeeping = boot_time() + housekeeping_interval;
      drive([this](time_point now) LIFERING_REQUIRES(mutex_) {
        check_workers(now);
        scheduler_.clean_up(now);
      });
      report();
    }
    base::unique_lock lock(mutex_);
    timer_deadline_ = std::min(next_deadline(), next_housekeeping);
    if (!is_stopped_) timer_wakeup_.wait_for(lock, timer_deadline_ - boot_time());
    timer_deadline_ = {};
  }
}

void shell::run_tasks() {
  for (;;) {
    resident* task = nullptr;
    drive([&](time_point now) LIFERING_REQUIRES(mutex_) { task = scheduler_.next_task(now); });
    if (task == nullptr) return;
    {
      const tenant_function_scope scope;
      task->run(snapshot());
    }
    drive([&](time_point now) LIFERING_REQUIRES(mutex_) { scheduler_.finish_task(*task, now); });
  }
}

void shell::run_store_calls() {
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

void shell::call_store(const scheduler::store_call& call) {
  if (!call.writes.empty()) {
    const auto were_made = result_of_store(
        [&] { return states_->save(options_.name, call.writes, options_.store_timeout); });
    return drive([&](time_point now) LIFERING_REQUIRES(mutex_) {
      scheduler_.saved(call, were_made, snapshot(), now);
    });
  }
  auto found = result_of_store(
      [&] { return states_->load(options_.name, call.queries, options_.store_timeout); });
  if (!found.value.empty()) watch_.set_time(found.value.front().time);
  drive([&](time_point now)
            LIFERING_REQUIRES(mutex_) { scheduler_.loaded(call, std::move(found), now); });
}

// --- Starting and stopping ---

void shell::start(std::shared_ptr<lease_store> leases) {
  // A tenant is loaded by its first request, and every acknowledged change is already stored. So
  // ownership needs no handlers, and a move waits only for the running requests.
  const auto shared = std::make_shared<shared_leases>(
      std::move(leases), monitor(cluster_).settings().cluster, options_.name);
  keys_.emplace(cluster_, shared, ownership_handlers{},
                ownership_options{.name = options_.name,
                                  .shard_bits = options_.shard_bits,
                                  .lease = options_.lease,
                                  .idle_timeout = options_.idle_timeout,
                                  .is_default_ring = options_.is_default_ring});
  try {
    keys_->abstain(true);
    links_.emplace(cluster_, options_, static_cast<links::listener&>(*this));
    cluster_.update({.services = {{port_service_, links_->address()}}});
    links_->start();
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

void shell::stop() {
  drive([this](time_point) LIFERING_REQUIRES(mutex_) {
    is_stopped_ = true;
    timer_wakeup_.notify_one();
    for (const auto& [number, done] : result_handlers_)
      caller_.end(number, {{errc::stopped, stopped_text}, {}});
  });
  timer_thread_ = {};
  if (links_) links_->flush();
  watch_.stop();
  // Wait for running callbacks, since one may be making a new call, which uses `keys_`.
  callbacks_->flush();
  extension(cluster_).detach(*this);
  keys_.reset();

  base::unique_lock lock(mutex_);
  became_idle_.wait(lock, [this]() LIFERING_REQUIRES(mutex_) { return scheduler_.is_idle(); });
  is_drained_ = true;
  lock.unlock();
  store_wakeup_.notify_all();
  store_threads_.clear();
  workers_.finish(0, std::chrono::years{1});
  if (links_) {
    links_->stop();
    static_cast<void>(base::run_catching([&] {
      cluster_.update({.services = {{port_service_, ""}}});
    }));
  }
  callbacks_->flush();
}

// --- Our own requests ---

bool shell::is_in_tenant_function() {
  return is_running_tenant;
}

std::function<void()> shell::begin(request asked, milliseconds timeout, result_handler done) {
  std::uint64_t number = 0;
  drive([&](time_point now) LIFERING_REQUIRES(mutex_) {
    if (is_stopped_) return done({{errc::stopped, stopped_text}, {}});
    caller_.take_ticket("", own_ticket(now), now);
    number = caller_.begin(std::move(asked), timeout, now);
    result_handlers_.emplace(number, std::move(done));
  });
  return [weak = weak_from_this(), number] {
    if (const auto self = weak.lock()) self->end(number, {errc::canceled, "the call was canceled"});
  };
}

void shell::end(std::uint64_t number, const result<>& error) {
  drive([&](time_point) LIFERING_REQUIRES(mutex_) { caller_.end(number, {error, {}}); });
}

std::optional<reply> shell::read_at_once(std::string_view key, std::string_view body) {
  if (is_stopped_) return std::nullopt;
  const guard held = keys_->enter(key, 0ms).value.guard;
  if (!held) return std::nullopt;
  base::unique_lock lock(mutex_);
  resident& tenant = resident_of(*held);
  if (!scheduler_.begin_read(tenant, boot_time())) return std::nullopt;
  lock.unlock();
  std::optional<reply> made;
  if (held->valid()) {
    const tenant_function_scope scope;
    made = tenant.machine.read_at_once(body, snapshot());
  }
  drive([&](time_point now) LIFERING_REQUIRES(mutex_) { scheduler_.end_read(tenant, now); });
  if (made) call_on_request(held->key());
  return made;
}

// --- The requests that we are asked to serve ---

void shell::serve(origin_id from, request asked) {
  if (is_stopped_)
    return respond(from, {reply_type::retry, stopped_text, {}, asked.caller, asked.number});
  const std::string key = asked.key;
  // If we hold no tenants, wait only briefly for another holder, so that the caller learns why.
  keys_->enter(
      key, watch_.may_serve() ? holder_check_interval - 100ms : 50ms,
      [self = shared_from_this(), from, asked = std::move(asked)](result<entry> entered) mutable {
        self->admit_or_reject(from, std::move(asked), std::move(entered));
      });
}

void shell::admit_or_reject(origin_id from, request asked, result<entry> entered) {
  guard& held = entered.value.guard;
  if (held && !is_stopped_ && watch_.may_serve()) {
    return drive([&](time_point now) LIFERING_REQUIRES(mutex_) {
      resident& tenant = resident_of(*held);
      scheduler_.admit(tenant, std::move(asked), from,
                       std::make_unique<guard_permit>(std::move(held)), now);
    });
  }
  if (from == this_member && entered.error == errc::stopped) return end(asked.number, entered);
  reply made = rejection_for(entered);
  made.caller = asked.caller;
  made.number = asked.number;
  respond(from, std::move(made));
}

reply shell::rejection_for(const result<entry>& entered) {
  if (is_stopped_) return {reply_type::retry, stopped_text};
  if (const auto& other = entered.value.holder) {
    const auto port = other->services.find(port_service_);
    if (port != other->services.end()) return {reply_type::redirect, port->second};
    return {reply_type::retry,
            "member " + base::quoted(other->name) +
                " holds the tenant but has not advertised a port for tenant requests"};
  }
  const std::string standing = watch_.trouble();
  return {reply_type::retry, !standing.empty() ? standing
                             : entered         ? unchecked_text
                                               : entered.message};
}

void shell::respond(origin_id to, reply made) {
  made.new_ticket = own_ticket(boot_time());
  to == this_member ? on_reply("", std::move(made)) : links_->respond(to, std::move(made));
}

resident& shell::resident_of(const tenure& held) {
  if (!held.state().has_value()) {
    const auto close = [weak = weak_from_this()](resident* tenant) {
      if (const auto self = weak.lock()) {
        self->drive([&](time_point now) LIFERING_NO_THREAD_SAFETY_ANALYSIS {
          self->scheduler_.close(*tenant, now);
        });
      }
    };
    // Assigning the state outside an `acquire` handler is safe here: only this function accesses
    // it, always under `mutex_`, and the caller's guard prevents its destruction.
    held.state() = std::shared_ptr<resident>(&scheduler_.open(held.key()), close);
  }
  return *held.get<std::shared_ptr<resident>>();
}

member_snapshot shell::snapshot() const {
  return {.clocks = own_ticket(boot_time()),
          .is_held = !is_stopped_ && watch_.may_serve(),
          .reloads = watch_.reloads(),
          .read_steady = [] { return steady_of(boot_time()); }};
}

ticket shell::own_ticket(time_point now) const {
  return {id_, steady_of(now), watch_.time_at(now)};
}

void shell::call_on_request(const std::string& key) const {
  if (options_.on_request) static_cast<void>(base::run_catching([&] { options_.on_request(key); }));
}

// --- Our connections ---

void shell::on_request(links::link_id from, request asked) {
  // Even a read goes to a worker, because a slow one would hold up all connections.
  serve(from, std::move(asked));
}

void shell::on_reply(const std::string& address, reply got) {
  const std::uint64_t number = got.number;
  drive([&](time_point now) LIFERING_REQUIRES(mutex_) {
    caller_.handle_reply(number, address, std::move(got), now);
  });
}

void shell::on_failure(const std::string& address, std::uint64_t number,
                       const std::string& reason) {
  drive([&](time_point now)
            LIFERING_REQUIRES(mutex_) { caller_.handle_failure(number, address, reason, now); });
}

void shell::on_unreachable(const std::string& address, const std::string& reason) {
  if (is_stopped_) return;
  for (const member& each : cluster_.members()) {
    const auto port = each.services.find(port_service_);
    // A member that gossip doesn't reach either is reported as such.
    if (port == each.services.end() || port->second != address || each.state != member_state::alive)
      continue;
    const base::unique_lock lock(mutex_);
    note_trouble(trouble_kind::unreachable, "cannot reach the tenants port of member " +
                                                base::quoted(each.name) + " at " + address + ": " +
                                                reason);
  }
}

void shell::on_port_trouble(const std::string& text) {
  const base::unique_lock lock(mutex_);
  note_trouble(trouble_kind::port, text);
}

void shell::on_bad_message() {
  const base::unique_lock lock(mutex_);
  ++status_.bad_messages;
}

// --- What the operator sees ---

void shell::check_workers(time_point now) {
  if (scheduler_.are_workers_exhausted(now)) {
    note_trouble(trouble_kind::workers,
                 "all worker threads are busy, and requests are waiting (max_threads is " +
                     std::to_string(options_.max_threads) + ')');
  }
  if (const auto key = scheduler_.hung_tenant(now)) {
    note_trouble(trouble_kind::hung, "a method of tenant " + base::quoted(*key) +
                                         " has not returned for " +
                                         std::to_string(scheduler::hung_after.count()) + " s");
  }
}

void shell::take_notice(const holder::notice& found, const record_version& known) {
  using enum holder::notice::kind;
  const bool is_new_loss = watch_.take_notice(found, known);
  if (found.type == loaded) return;
  if (found.type == saved) {
    ++status_.saves;
    failing_key_.clear();
    troubles_[static_cast<std::size_t>(trouble_kind::store_error)].until = {};
  } else if (found.type == conflict) {
    ++status_.conflicts;
    note_trouble(trouble_kind::conflict, found.text);
  } else if (found.type == undecodable) {
    ++status_.undecodable;
    note_trouble(trouble_kind::undecodable, found.text);
  } else if (found.type == store_error) {
    ++status_.store_errors;
    // The store may reject just this tenant. It counts as failing once a second one is affected.
    const std::string last_key = std::exchange(failing_key_, known.key);
    const bool is_alone = last_key.empty() || last_key == known.key;
    note_trouble(is_alone ? trouble_kind::one_tenant : trouble_kind::store_error, found.text);
  } else if (is_new_loss) {
    ++status_.rollbacks;
    note_trouble(trouble_kind::rollback,
                 "the state store lost acknowledged writes, including writes for tenant " +
                     base::quoted(known.key) + "; reloading all tenants from the store");
  }
}

void shell::note_trouble(trouble_kind kind, const std::string& text) {
  const time_point now = boot_time();
  const bool is_grave =
      kind == trouble_kind::rollback || (kind == trouble_kind::standing && !watch_.may_serve());
  // Runbook: "state store request failed", "the state store lost acknowledged writes",
  // "failed to decode the stored state", "this member is not accepting tenants",
  // "cannot reach the tenants port of member", "rejected by the allow list",
  // "has not returned for", "all worker threads are busy", "requests are timing out"
  log_(kind, is_grave ? log_level::error : log_level::warning, now,
       [&] { return options_.name + ": " + text; });
  if (kind == trouble_kind::conflict) return;  // The next load resolves a conflict.
  troubles_[static_cast<std::size_t>(kind)] = {text, now + trouble_shown_for};
}

std::pair<std::string, bool> shell::trouble(time_point now) {
  const std::string standing = watch_.trouble(), removal = watch_.removal_error();
  const base::unique_lock lock(mutex_);
  const auto set = [&](trouble_kind kind, const char* start, const std::string& text)
                       LIFERING_REQUIRES(mutex_) {
                         text.empty() ? void(troubles_[static_cast<std::size_t>(kind)] = {})
                                      : note_trouble(kind, start + text);
                       };
  set(trouble_kind::standing, "", standing);
  set(trouble_kind::removal,
      "state store request failed while deleting expired responses: ", removal);
  for (std::size_t i = 0; i < troubles_.size(); ++i) {
    if (now < troubles_[i].until)
      return {troubles_[i].text, i < static_cast<std::size_t>(trouble_kind::hung)};
  }
  return {};
}

tenants_status shell::status() {
  base::unique_lock lock(mutex_);
  tenants_status made = status_;
  lock.unlock();
  made.error_message = trouble(boot_time()).first;
  if (!is_stopped_) made.ownership = keys_->status();
  return made;
}

void shell::report() {
  const bool may_serve = watch_.may_serve();
  const auto [text, is_degraded] = trouble(boot_time());
  const bool has_trouble = !text.empty() || !may_serve;
  if (has_trouble) {
    extension(cluster_).report(*this,
                               component_report{.available = may_serve,
                                                .settled_in = cluster_.self().phase,
                                                .summary = text.empty() ? unchecked_text : text,
                                                .degraded = is_degraded});
  } else if (has_reported_trouble_) {
    extension(cluster_).report(*this, std::nullopt);
  }
  has_reported_trouble_ = has_trouble;
}

void shell::add_metrics(std::vector<metric>& all) {
  const base::unique_lock lock(mutex_);
  const auto add = [&](const std::string& name, const char* help, std::uint64_t value) {
    all.push_back(
        {"tenants_" + name, help, {{"group", options_.name}}, true, static_cast<double>(value)});
  };
  add("saves", "Total number of tenant records saved. One save can include several updates.",
      status_.saves);
  add("conflicts",
      "Total number of saves rejected because the stored record was locked or modified.",
      status_.conflicts);
  add("store_errors", "Total number of failed state store loads and saves.", status_.store_errors);
  add("undecodable", "Total number of loaded tenant records that could not be decoded.",
      status_.undecodable);
  add("rollbacks", "Total number of times the state store lost acknowledged writes.",
      status_.rollbacks);
  add("timeouts", "Total number of tenant requests made through this member that timed out.",
      status_.timeouts);
  add("bad_messages", "Total number of connections closed because of an invalid message.",
      status_.bad_messages);
}

}  // namespace lifering::tenants_detail

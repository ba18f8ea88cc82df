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

/// How often we see if a check for lost writes is due, and update our health report.
constexpr milliseconds housekeeping_interval{250};
/// For how long the status mentions an error of the state store.
constexpr milliseconds trouble_shown_for{10'000};
/// The most requests of one tenant that are processed together and share one save.
constexpr std::size_t batch_max = 256;
constexpr const char* stopped_text = "this member has stopped serving tenants";

}  // namespace

shell::shell(cluster& members, std::shared_ptr<state_store> states, tenant_factory make,
             tenants_options options)
    : cluster_(members),
      options_(std::move(options)),
      factory_(std::move(make)),
      envelope_(monitor(members).settings().keys, monitor(members).settings().cluster,
                options_.name),
      callbacks_(extension(members).callbacks()),
      store_(std::move(states), options_),
      caller_(base::random_seed(), options_.queue_max),
      log_(base::logger(
          [this](log_level level, std::string_view line) { extension(cluster_).log(level, line); },
          log_level::debug)) {}

void shell::start(std::shared_ptr<lease_store> leases) {
  // A tenant is loaded by its first request, and every acknowledged change is already stored. So
  // there is no `release` handler, and a move waits only for the running requests.
  const auto acquire = [this](const tenure& held) {
    held.state() = std::make_shared<held_tenant>(
        holder(held.key(), options_, factory_, base::rng(base::random_seed())));
  };
  keys_.emplace(cluster_, std::move(leases), ownership_handlers{.acquire = acquire},
                ownership_options{.name = options_.name,
                                  .shard_bits = options_.shard_bits,
                                  .lease = options_.lease,
                                  .idle_timeout = options_.idle_timeout,
                                  .is_default_ring = options_.is_default_ring});
  try {
    extension(cluster_).attach(*this, options_.name + " store");
    store_.start();
    timer_thread_ = base::start_thread("lifering-tenant", base::signal_mask::of_this_thread(),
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
  // Wait for running callbacks, since one may be making a new call, which uses `keys_`.
  callbacks_->flush();
  extension(cluster_).detach(*this);
  keys_.reset();
  for (unsigned left = 0; (left = running_batches_) != 0;)
    running_batches_.wait(left);
  store_.stop();
  workers_.finish(0, std::chrono::years{1});
  callbacks_->flush();
}

// --- Our own requests ---

/// Passes an input to the state machine `caller_`, and performs the resulting effects.
void shell::drive(auto input) {
  base::unique_lock lock(mutex_);
  input(boot_time());
  if (caller_.next_deadline() < timer_deadline_) {
    timer_deadline_ = caller_.next_deadline();
    timer_wakeup_.notify_one();
  }
  caller::effects effects = std::exchange(caller_.out(), {});
  // Call the result handlers under the lock. They only post the application's callbacks, and this
  // way stop() can't miss a request that has ended but whose callback isn't posted yet.
  for (auto& [number, outcome] : effects.results) {
    status_.timeouts += outcome.error == errc::timed_out;
    result_handlers_.extract(number).mapped()(std::move(outcome));
  }
  lock.unlock();

  for (caller::attempt& each : effects.attempts) {
    if (!each.address.empty()) {
      send(each);
      continue;
    }
    const std::uint64_t number = each.asked.number;
    const auto done = [this, number](reply got) { handle_reply(number, "", std::move(got)); };
    serve(std::move(each.asked), done, number);
  }
}

std::function<void()> shell::begin(request asked, milliseconds timeout, result_handler done) {
  std::uint64_t number = 0;
  drive([&](time_point now) LIFERING_REQUIRES(mutex_) {
    if (is_stopped_) return done({{errc::stopped, stopped_text}, {}});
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

void shell::handle_reply(std::uint64_t number, const std::string& address, reply got) {
  drive([&](time_point now) LIFERING_REQUIRES(mutex_) {
    caller_.handle_reply(number, address, std::move(got), now);
  });
}

void shell::send(const caller::attempt& made) {
  const auto on_reply = [weak = weak_from_this(), address = made.address,
                         number = made.asked.number](std::string_view bytes) {
    const auto self = weak.lock();
    if (!self) return;
    auto got = self->envelope_.open<reply>(bytes);
    if (!got) {
      got = {reply_type::retry,
             "no valid reply from " + address + ": " + base::escaped(bytes.substr(0, 200), "")};
    }
    self->handle_reply(number, address, *std::move(got));
  };
  const auto call = [&] { options_.send(made.address, envelope_.seal(made.asked), on_reply); };
  if (const result<> sent = base::run_catching(call); !sent) on_reply(sent.message);
}

void shell::run_timers() {
  for (time_point next_housekeeping{}; !is_stopped_;) {
    drive([this](time_point now) LIFERING_REQUIRES(mutex_) { caller_.advance(now); });
    if (boot_time() >= next_housekeeping) {
      next_housekeeping = boot_time() + housekeeping_interval;
      probe_store();
      report();
    }
    base::unique_lock lock(mutex_);
    timer_deadline_ = std::min(caller_.next_deadline(), next_housekeeping);
    if (!is_stopped_) timer_wakeup_.wait_for(lock, timer_deadline_ - boot_time());
    timer_deadline_ = {};
  }
}

// --- The requests that we are asked to serve ---

void shell::receive(std::string_view message,
                    std::shared_ptr<async_detail::completion<std::string>> done) {
  auto asked = envelope_.open<request>(message);
  if (!asked) {
    base::unique_lock lock(mutex_);
    ++status_.bad_messages;
    lock.unlock();
    return done->complete(
        "this is no message of a member; check that both have the same cluster id, keys and "
        "tenants_options::name, and that the transport keeps every byte\n");
  }
  auto answer = [this, done = std::move(done), id = asked->caller,
                 number = asked->number](reply made) {
    made.caller = id;
    made.number = number;
    done->complete(envelope_.seal(made));
  };
  if (asked->type == operation::read) {
    if (auto made = read_at_once(asked->key, asked->body)) return answer(*std::move(made));
  }
  serve(*std::move(asked), std::move(answer), 0);
}

std::optional<reply> shell::read_at_once(std::string_view key, std::string_view body) {
  if (is_stopped_) return std::nullopt;
  const guard held = keys_->enter(key, 0ms).value.guard;
  if (!held) return std::nullopt;
  const held_tenant_ptr& state = held->get<held_tenant_ptr>();
  if (const base::unique_lock lock(state->mutex); std::exchange(state->is_busy, true))
    return std::nullopt;
  auto made = state->machine.read_at_once(body, snapshot_for(held));
  start_next_batch(state);
  if (made) call_on_request(held->key());
  return made;
}

void shell::serve(request asked, reply_handler done, std::uint64_t own_number) {
  if (is_stopped_) return done({reply_type::retry, stopped_text});
  const std::string key = asked.key;
  keys_->enter(key, attempt_timeout - 100ms,
               [self = shared_from_this(), own_number, asked = std::move(asked),
                done = std::move(done)](result<entry> entered) mutable {
                 auto& [held, other] = entered.value;
                 if (self->is_stopped_) return done({reply_type::retry, stopped_text});
                 if (held) return self->admit({std::move(asked), std::move(done), std::move(held)});
                 if (own_number != 0 && entered.error == errc::stopped)
                   return self->end(own_number, entered);
                 if (!other) return done({reply_type::retry, entered.message});
                 if (!other->service.empty()) return done({reply_type::redirect, other->service});
                 done({reply_type::retry, "its holder " + base::quoted(other->name) +
                                              " has no address; set options::service there"});
               });
}

void shell::admit(admitted_request entered) {
  const held_tenant_ptr state = entered.held->get<held_tenant_ptr>();
  base::unique_lock lock(state->mutex);
  if (state->queued_bytes >= options_.queue_max) {
    lock.unlock();
    return entered.done({reply_type::retry, "its queue at the holder has reached queue_max"});
  }
  if (!state->request_ids.emplace(entered.asked.caller, entered.asked.number).second) {
    lock.unlock();
    return entered.done({reply_type::in_progress});
  }
  state->queued_bytes += queued_size_of(entered.asked);
  state->queue.push_back(std::move(entered));
  if (state->queue.size() == state->expected) state->batch_gathered.notify_one();
  if (std::exchange(state->is_busy, true)) return;
  lock.unlock();
  start_next_batch(state);
}

/// Starts the next batch if a request is waiting, and otherwise marks the tenant as idle.
void shell::start_next_batch(const held_tenant_ptr& state) {
  base::unique_lock lock(state->mutex);
  state->is_busy = !state->queue.empty();
  if (!state->is_busy) return;
  lock.unlock();
  ++running_batches_;
  workers_.post([this, state] { begin_batch(state); });
}

void shell::begin_batch(const held_tenant_ptr& state) {
  std::vector<request> requests;
  base::unique_lock lock(state->mutex);
  // Wait briefly for more requests, so that they share one save. Clients that have just got their
  // answers often send again at once, and would otherwise have to wait for the following save.
  state->batch_gathered.wait_for(
      lock, state->gather_until - boot_time(),
      [&]() LIFERING_REQUIRES(state->mutex) { return state->queue.size() >= state->expected; });
  for (; !state->queue.empty() && requests.size() < batch_max; state->queue.pop_front()) {
    state->queued_bytes -= queued_size_of(state->queue.front().asked);
    requests.push_back(std::move(state->batch.emplace_back(std::move(state->queue.front())).asked));
  }
  lock.unlock();
  proceed(state, state->machine.begin(std::move(requests), snapshot_for(state->batch[0].held)));
}

void shell::proceed(const held_tenant_ptr& state, holder::need next) {
  for (const holder::notice& each : std::exchange(state->machine.notices(), {}))
    take_notice(each, state->machine.known());
  if (next == holder::need::nothing) return end_batch(state);

  const auto loaded = [this, state](const result<state_record>& found) {
    state->is_suspect = state->is_suspect || !found;
    workers_.post([this, state, found] {
      proceed(state, state->machine.loaded(found, snapshot_for(state->batch[0].held)));
    });
  };
  const auto saved = [this, state, began = boot_time()](const result<state_record>& written) {
    state->is_suspect = !written;
    state->gather_until = boot_time() + std::min<base::duration>((boot_time() - began) / 2, 2ms);
    state->machine.saved({written, written.value.version != 0}, snapshot_for(state->batch[0].held));
    proceed(state, holder::need::nothing);
  };
  if (next == holder::need::save)
    return store_.add({state->machine.write(), state->is_suspect, saved});
  store_.add({{state->machine.known().key, 0, 0, {}}, state->is_suspect, loaded});
}

void shell::end_batch(const held_tenant_ptr& state) {
  base::unique_lock lock(state->mutex);
  state->expected = std::min(state->batch.size() + state->queue.size(), batch_max);
  for (const admitted_request& each : state->batch)
    state->request_ids.erase({each.asked.caller, each.asked.number});
  lock.unlock();
  std::vector<admitted_request> batch = std::exchange(state->batch, {});
  std::vector<reply> replies = std::exchange(state->machine.replies(), {});
  // Start the next batch, or mark the tenant as idle, before sending the replies. A client that
  // reads right after its change then finds the tenant idle, and is answered at once.
  start_next_batch(state);
  for (std::size_t i = 0; i < batch.size(); ++i) {
    if (replies[i].type < reply_type::needs_ticket) call_on_request(batch[i].held->key());
    batch[i].done(std::move(replies[i]));
  }
  batch.clear();
  if (--running_batches_ == 0 && is_stopped_) running_batches_.notify_all();
}

member_snapshot shell::snapshot_for(const guard& held) const {
  return {.steady = static_cast<std::uint64_t>(boot_time().time_since_epoch() / 1ms),
          .wall = base::wall_clock_ms(),
          .is_held = held->valid() && !is_stopped_,
          .rollbacks = rollbacks_};
}

void shell::call_on_request(const std::string& key) const {
  if (options_.on_request) static_cast<void>(base::run_catching([&] { options_.on_request(key); }));
}

// --- What the operator sees ---

void shell::take_notice(const holder::notice& found, const record_version& known) {
  using enum holder::notice::kind;
  const base::unique_lock lock(mutex_);
  const time_point now = boot_time();
  if (found.type == saved) {
    ++status_.saves;
    rollback_watch_.saved(known);
    if (std::exchange(is_store_failing_, false)) trouble_until_ = {};
    return;
  }
  std::string text = found.text;
  if (found.type == conflict) ++status_.conflicts;
  if (found.type == undecodable) ++status_.undecodable;
  if (found.type == store_error) {
    ++status_.store_errors;
    rollback_watch_.failed();
  }
  if (found.type == rollback) {
    // Count the loss of writes, which makes every tenant load again. Other tenants may then notice
    // the same loss. Their notices carry the old count, so they are not counted again.
    if (found.rollbacks == rollbacks_) {
      status_.rollbacks = ++rollbacks_;
      rollback_watch_.reset();
    }
    text = "the state store has lost acknowledged writes, such as those of " +
           base::quoted(known.key) + "; the tenants go on from what it has now";
  }
  // Runbook: "the state store fails for", "the state store has lost acknowledged writes",
  // "a record that can't be decoded"
  log_(found.type, found.type >= undecodable ? log_level::error : log_level::warning, now,
       [&] { return options_.name + ": " + text; });
  if (found.type == conflict) return;  // The next load resolves a conflict.
  if (found.type == store_error && !is_store_failing_ && now < trouble_until_) return;
  is_store_failing_ = found.type == store_error;
  status_.trouble = std::move(text);
  trouble_until_ = now + trouble_shown_for;
}

void shell::probe_store() {
  base::unique_lock lock(mutex_);
  const auto probed_save = std::make_shared<const std::optional<record_version>>(
      rollback_watch_.next_probe(boot_time()));
  lock.unlock();
  if (!*probed_save) return;
  const auto done = [this, probed_save,
                     known = rollbacks_.load()](const result<state_record>& found) {
    base::unique_lock held(mutex_);
    const bool is_lost = rollback_watch_.probed(**probed_save, found, boot_time());
    held.unlock();
    if (is_lost) take_notice({holder::notice::kind::rollback, "", known}, **probed_save);
  };
  store_.add({{(*probed_save)->key, 0, 0, {}}, true, done});
}

tenants_status shell::status() {
  base::unique_lock lock(mutex_);
  tenants_status made = status_;
  if (boot_time() >= trouble_until_) made.trouble.clear();
  lock.unlock();
  if (!is_stopped_) made.ownership = keys_->status();
  return made;
}

void shell::report() {
  base::unique_lock lock(mutex_);
  const std::string trouble = boot_time() < trouble_until_ ? status_.trouble : "";
  lock.unlock();
  if (!trouble.empty()) {
    extension(cluster_).report(
        *this, component_report{
                   .settled_in = cluster_.self().phase, .summary = trouble, .degraded = true});
  } else if (has_reported_trouble_) {
    extension(cluster_).report(*this, std::nullopt);
  }
  has_reported_trouble_ = !trouble.empty();
}

void shell::add_metrics(std::vector<metric>& all) {
  const base::unique_lock lock(mutex_);
  const auto add = [&](const std::string& name, const char* help, std::uint64_t value) {
    all.push_back(
        {"tenants_" + name, help, {{"group", options_.name}}, true, static_cast<double>(value)});
  };
  add("saves", "Records saved, each with any number of changes.", status_.saves);
  add("conflicts", "Saves refused, because the stored record was another.", status_.conflicts);
  add("store_errors", "Loads and saves that have failed.", status_.store_errors);
  add("undecodable", "Loads of a record that could not be decoded.", status_.undecodable);
  add("rollbacks", "Times that the state store has lost acknowledged writes.", status_.rollbacks);
  add("timeouts", "Requests through this member that have timed out.", status_.timeouts);
  add("bad_messages", "Received messages that no member has sent.", status_.bad_messages);
}

}  // namespace lifering::tenants_detail

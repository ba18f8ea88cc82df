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

/// How often we unload tenants that don't fit, and update our health report.
constexpr milliseconds housekeeping_interval{250};
/// For how long the status mentions an error.
constexpr milliseconds trouble_shown_for{10'000};
/// A tenant whose function has run for this long is reported. That is checked every
/// `hung_check_interval`.
constexpr milliseconds hung_after{30'000};
constexpr milliseconds hung_check_interval{2000};
/// The most requests of one tenant that are processed together and share one save.
constexpr std::size_t batch_max = 256;
constexpr const char* stopped_text = "this member has stopped serving tenants";
constexpr const char* unchecked_text = "the state store has not answered yet";

std::uint64_t steady_of(time_point now) {
  return static_cast<std::uint64_t>(now.time_since_epoch() / 1ms);
}

}  // namespace

shell::shell(cluster& members, std::shared_ptr<state_store> states, tenant_factory make,
             tenants_options options)
    : cluster_(members),
      options_(std::move(options)),
      factory_(std::move(make)),
      envelope_(monitor(members).settings().keys, monitor(members).settings().cluster,
                options_.name),
      callbacks_(extension(members).callbacks()),
      store_(states, options_),
      watch_(members, std::move(states), options_, std::bind_front(&shell::take_notice, this)),
      caller_(id_, options_.queue_max),
      log_(base::logger(
          [this](log_level level, std::string_view line) { extension(cluster_).log(level, line); },
          log_level::debug)) {}

void shell::start(std::shared_ptr<lease_store> leases) {
  // A tenant is loaded by its first request, and every acknowledged change is already stored. So
  // there is no `release` handler, and a move waits only for the running requests.
  const auto acquire = [this](const tenure& held) {
    held.state() = std::make_shared<held_tenant>(
        holder(held.key(), options_, factory_, base::rng(base::random_seed())), residents_,
        steady_of(boot_time()));
  };
  const auto shared = std::make_shared<shared_leases>(
      std::move(leases), monitor(cluster_).settings().cluster, options_.name);
  keys_.emplace(cluster_, shared, ownership_handlers{.acquire = acquire},
                ownership_options{.name = options_.name,
                                  .shard_bits = options_.shard_bits,
                                  .lease = options_.lease,
                                  .idle_timeout = options_.idle_timeout,
                                  .is_default_ring = options_.is_default_ring});
  try {
    keys_->abstain(true);
    if (!options_.send || !options_.bind.empty()) {
      links_.emplace(cluster_, options_, static_cast<links::listener&>(*this));
      cluster_.update({.services = {{port_service_, links_->address()}}});
      links_->start();
    }
    extension(cluster_).attach(*this, options_.name + " store");
    report();
    store_.start();
    watch_.start(shared, *keys_);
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
  if (links_) links_->flush();
  watch_.stop();
  // Wait for running callbacks, since one may be making a new call, which uses `keys_`.
  callbacks_->flush();
  extension(cluster_).detach(*this);
  keys_.reset();
  for (unsigned left = 0; (left = running_batches_) != 0;)
    running_batches_.wait(left);
  store_.stop();
  if (links_) {
    links_->stop();
    static_cast<void>(base::run_catching([&] {
      cluster_.update({.services = {{port_service_, ""}}});
    }));
  }
  workers_.finish();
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
    const auto done = [this, number](reply got) {
      got.new_ticket = own_ticket(boot_time());
      handle_reply(number, "", std::move(got));
    };
    serve(std::move(each.asked), done, number);
  }
}

std::function<void()> shell::begin(request asked, milliseconds timeout, result_handler done) {
  std::uint64_t number = 0;
  asked.wants_port = !options_.send;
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

void shell::handle_reply(std::uint64_t number, const std::string& address, reply got) {
  drive([&](time_point now) LIFERING_REQUIRES(mutex_) {
    caller_.handle_reply(number, address, std::move(got), now);
    // The application's `send` may be called only on the timer thread.
    if (!options_.send) caller_.hurry(number, now);
  });
}

void shell::send(const caller::attempt& made) {
  if (!options_.send)
    return links_->send(made.address, made.asked.number, envelope_.seal(made.asked));
  const auto take_reply = [weak = weak_from_this(), address = made.address,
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
  const auto call = [&] { options_.send(made.address, envelope_.seal(made.asked), take_reply); };
  if (const result<> sent = base::run_catching(call); !sent) take_reply(sent.message);
}

void shell::run_timers() {
  for (time_point next_housekeeping{}, next_hung_check{}; !is_stopped_;) {
    drive([this](time_point now) LIFERING_REQUIRES(mutex_) { caller_.advance(now); });
    if (boot_time() >= next_housekeeping) {
      next_housekeeping = boot_time() + housekeeping_interval;
      for (const std::string& key : residents_->choose_to_unload(options_.memory_max))
        static_cast<void>(keys_->deactivate(key));
      if (boot_time() >= next_hung_check) {
        next_hung_check = boot_time() + hung_check_interval;
        report_hung_tenant();
      }
      report();
    }
    base::unique_lock lock(mutex_);
    timer_deadline_ = std::min(caller_.next_deadline(), next_housekeeping);
    if (!is_stopped_) timer_wakeup_.wait_for(lock, timer_deadline_ - boot_time());
    timer_deadline_ = {};
  }
}

// --- Our connections ---

bool shell::on_request(links::link_id from, std::string_view message) {
  auto asked = open_request(message);
  if (!asked) return false;
  auto answer = [this, from, id = asked->caller, number = asked->number](reply made) {
    links_->reply(from, seal_reply(std::move(made), id, number));
  };
  // Even a read goes to a worker, because a slow one would hold up all connections.
  serve(*std::move(asked), std::move(answer), 0);
  return true;
}

std::optional<std::uint64_t> shell::on_reply(const std::string& address, std::string_view message) {
  auto got = envelope_.open<reply>(message);
  if (!got) return std::nullopt;
  const std::uint64_t number = got->number;
  handle_reply(number, address, *std::move(got));
  return number;
}

void shell::on_failure(const std::string& address, std::uint64_t number,
                       const std::string& reason) {
  handle_reply(number, address,
               {reply_type::retry, "can't reach its holder at " + address + ": " + reason});
}

void shell::on_unreachable(const std::string& address, const std::string& reason) {
  if (is_stopped_) return;
  for (const member& each : cluster_.members()) {
    const auto port = each.services.find(port_service_);
    // A member that gossip doesn't reach either is reported as such.
    if (port == each.services.end() || port->second != address || each.state != member_state::alive)
      continue;
    const base::unique_lock lock(mutex_);
    note_trouble(
        trouble_kind::unreachable,
        "can't reach the tenants of " + base::quoted(each.name) + " at " + address + ": " + reason);
  }
}

void shell::on_port_trouble(const std::string& text) {
  const base::unique_lock lock(mutex_);
  note_trouble(trouble_kind::port, text);
}

std::string shell::first_message() const {
  return envelope_.seal(request{operation::unknown, "-"});
}

// --- The requests that we are asked to serve ---

auto shell::run_machine(held_tenant& state, const guard& held, auto input) const {
  const member_snapshot now = snapshot_for(held);
  state.resident.begin_use(now.clocks.steady);
  auto outcome = input(now);
  state.resident.end_use();
  return outcome;
}

std::optional<request> shell::open_request(std::string_view message) {
  auto asked = envelope_.open<request>(message);
  if (asked) return asked;
  const base::unique_lock lock(mutex_);
  ++status_.bad_messages;
  return std::nullopt;
}

std::string shell::seal_reply(reply made, std::uint64_t caller_id, std::uint64_t number) const {
  made.new_ticket = own_ticket(boot_time());
  made.caller = caller_id;
  made.number = number;
  return envelope_.seal(made);
}

void shell::receive(std::string_view message,
                    std::shared_ptr<async_detail::completion<std::string>> done) {
  auto asked = open_request(message);
  if (!asked) return done->complete(bad_message_text);
  auto answer = [this, done = std::move(done), id = asked->caller, number = asked->number](
                    reply made) { done->complete(seal_reply(std::move(made), id, number)); };
  if (asked->type == operation::read && has_valid_ticket(*asked, id_, steady_of(boot_time()))) {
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
  auto made = run_machine(*state, held,
                          [&](const auto& now) { return state->machine.read_at_once(body, now); });
  start_next_batch(state);
  if (made) call_on_request(held->key());
  return made;
}

void shell::serve(request asked, reply_handler done, std::uint64_t own_number) {
  if (is_stopped_) return done({reply_type::retry, stopped_text});
  if (asked.type == operation::unknown)
    return done({reply_type::retry,
                 "its holder has an earlier version of lifering, which lacks this operation"});
  const std::string key = asked.key;
  // If we hold no tenants, wait only briefly for another holder, so that the caller learns why.
  keys_->enter(key, watch_.may_serve() ? attempt_timeout - 100ms : 50ms,
               [self = shared_from_this(), own_number, asked = std::move(asked),
                done = std::move(done)](result<entry> entered) mutable {
                 auto& [held, other] = entered.value;
                 if (self->is_stopped_) return done({reply_type::retry, stopped_text});
                 if (held) return self->admit({std::move(asked), std::move(done), std::move(held)});
                 if (own_number != 0 && entered.error == errc::stopped)
                   return self->end(own_number, entered);
                 if (!other) return done({reply_type::retry, self->explain(entered.message)});
                 done(self->redirect_to(*other, asked.wants_port));
               });
}

reply shell::redirect_to(const member& other, bool wants_port) const {
  const auto port = other.services.find(port_service_);
  if (wants_port && port != other.services.end()) return {reply_type::redirect, port->second};
  if (!wants_port && !other.service.empty()) return {reply_type::redirect, other.service};
  return {reply_type::retry, "its holder " + base::quoted(other.name) + " has no address; set " +
                                 (wants_port ? "tenants_options::bind" : "options::service") +
                                 " there"};
}

void shell::admit(admitted_request entered) {
  if (!watch_.may_serve()) return entered.done({reply_type::retry, explain(unchecked_text)});
  if (!has_valid_ticket(entered.asked, id_, steady_of(boot_time())))
    return entered.done({reply_type::needs_ticket});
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
  proceed(state, run_machine(*state, state->batch[0].held, [&](const auto& now) {
            return state->machine.begin(std::move(requests), now);
          }));
}

void shell::proceed(const held_tenant_ptr& state, holder::need next) {
  for (const holder::notice& each : std::exchange(state->machine.notices(), {}))
    take_notice(each, state->machine.known());
  if (next == holder::need::nothing) return end_batch(state);

  const auto loaded = [this, state](result<state_record> found) {
    state->has_load_failed = !found;
    if (found) watch_.set_time(found.value.time);
    workers_.post([this, state, found = std::move(found)]() mutable {
      proceed(state, run_machine(*state, state->batch[0].held, [&](const auto& now) {
                return state->machine.loaded(std::move(found), now);
              }));
    });
  };
  const auto saved = [this, state, began = boot_time()](const result<state_record>& written) {
    state->has_save_failed = !written;
    state->gather_until = boot_time() + std::min<base::duration>((boot_time() - began) / 2, 2ms);
    state->machine.saved({written, written.value.version != 0}, snapshot_for(state->batch[0].held));
    proceed(state, holder::need::nothing);
  };
  if (next == holder::need::save)
    return store_.add({{}, state->machine.write(), state->has_save_failed, saved});
  store_.add({state->machine.query(), {}, state->has_load_failed, loaded});
}

void shell::end_batch(const held_tenant_ptr& state) {
  state->resident.set_state_size(state->machine.size());
  std::vector<admitted_request> batch = std::exchange(state->batch, {});
  std::vector<request> requests = std::exchange(state->machine.batch(), {});
  std::vector<reply> replies = std::exchange(state->machine.replies(), {});
  base::unique_lock lock(state->mutex);
  state->expected = std::min(batch.size() + state->queue.size(), batch_max);
  for (; batch.size() > replies.size(); batch.pop_back()) {
    batch.back().asked = std::move(requests[batch.size() - 1]);
    state->queued_bytes += queued_size_of(batch.back().asked);
    state->queue.push_front(std::move(batch.back()));
  }
  for (const admitted_request& each : batch)
    state->request_ids.erase({each.asked.caller, each.asked.number});
  lock.unlock();
  // Start the next batch, or mark the tenant as idle, before sending the replies. A client that
  // reads right after its change then finds the tenant idle, and is answered at once.
  start_next_batch(state);
  for (std::size_t i = 0; i < batch.size(); ++i) {
    if (is_final(replies[i].type)) call_on_request(batch[i].held->key());
    batch[i].done(std::move(replies[i]));
  }
  batch.clear();
  if (--running_batches_ == 0 && is_stopped_) running_batches_.notify_all();
}

member_snapshot shell::snapshot_for(const guard& held) const {
  return {.clocks = own_ticket(boot_time()),
          .is_held = held->valid() && !is_stopped_ && watch_.may_serve(),
          .reloads = watch_.reloads(),
          .read_steady = [] { return steady_of(boot_time()); }};
}

ticket shell::own_ticket(time_point now) const {
  return {id_, steady_of(now), watch_.time_at(now)};
}

std::string shell::explain(const std::string& otherwise) {
  const std::string standing = watch_.trouble();
  return standing.empty() ? otherwise : standing;
}

void shell::call_on_request(const std::string& key) const {
  if (options_.on_request) static_cast<void>(base::run_catching([&] { options_.on_request(key); }));
}

// --- What the operator sees ---

void shell::report_hung_tenant() {
  const time_point now = boot_time();
  const auto key = residents_->running_since(steady_of(std::max(now - hung_after, time_point{})));
  if (!key) return;
  const base::unique_lock lock(mutex_);
  note_trouble(trouble_kind::hung,
               "a function of the tenant " + base::quoted(*key) + " has not returned for 30 s");
}

void shell::take_notice(const holder::notice& found, const record_version& known) {
  using enum holder::notice::kind;
  const bool is_new_loss = watch_.take_notice(found, known);
  if (found.type == loaded) return;
  const base::unique_lock lock(mutex_);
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
                 "the state store has lost acknowledged writes, such as those of " +
                     base::quoted(known.key) + "; the tenants go on from what it has now");
  }
}

void shell::note_trouble(trouble_kind kind, const std::string& text) {
  const time_point now = boot_time();
  const bool is_grave =
      kind == trouble_kind::rollback || (kind == trouble_kind::standing && !watch_.may_serve());
  // Runbook: "the state store fails for", "the state store has lost acknowledged writes",
  // "a record that can't be decoded", "this member takes no tenants",
  // "can't reach the tenants of", "turned away by the allow list",
  // "has not returned for"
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
  set(trouble_kind::removal, "the state store fails for expired answers: ", removal);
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
  made.trouble = trouble(boot_time()).first;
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
  add("saves", "Records saved, each with any number of changes.", status_.saves);
  add("conflicts", "Saves refused, because the stored record was another.", status_.conflicts);
  add("store_errors", "Loads and saves that have failed.", status_.store_errors);
  add("undecodable", "Loads of a record that could not be decoded.", status_.undecodable);
  add("rollbacks", "Times that the state store has lost acknowledged writes.", status_.rollbacks);
  add("timeouts", "Requests through this member that have timed out.", status_.timeouts);
  add("bad_messages", "Received messages that no member has sent.", status_.bad_messages);
}

}  // namespace lifering::tenants_detail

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

constexpr milliseconds housekeeping_interval{250};
constexpr milliseconds trouble_time{10'000};
constexpr std::size_t batch_max = 256;
constexpr const char* has_stopped = "this member has stopped serving tenants";

}  // namespace

shell::shell(cluster& members, std::shared_ptr<state_store> states, tenant_factory make,
             tenants_options options)
    : cluster_(members),
      options_(std::move(options)),
      make_(std::move(make)),
      envelope_(monitor(members).settings().keys, monitor(members).settings().cluster,
                options_.name),
      callbacks_(extension(members).callbacks()),
      store_(std::move(states), options_),
      caller_(base::random_seed(), options_.queue_max),
      log_(base::logger(
          [this](log_level level, std::string_view line) { extension(cluster_).log(level, line); },
          log_level::debug)) {}

void shell::start(std::shared_ptr<lease_store> leases) {
  // The first batch loads the tenant, and nothing acknowledged is only in memory. So a key needs no
  // release, and its move never waits for more than its requests.
  const auto acquire = [this](const tenure& held) {
    held.state() =
        std::make_shared<seat>(holder(held.key(), options_, make_, base::rng(base::random_seed())));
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
    for (const auto& [number, done] : open_)
      caller_.end(number, {{errc::stopped, has_stopped}, {}});
  });
  timer_thread_ = {};
  callbacks_->flush();  // A callback may be making the next call, which uses `keys_`.
  extension(cluster_).detach(*this);
  keys_.reset();
  for (unsigned left = 0; (left = turns_) != 0;)
    turns_.wait(left);
  store_.stop();
  workers_.finish(0, std::chrono::years{1});
  callbacks_->flush();
}

// --- Our own requests ---

/// Gives the caller an input, and carries out its effects.
void shell::drive(auto input) {
  base::unique_lock lock(mutex_);
  input(boot_time());
  if (caller_.next_deadline() < timer_deadline_) {
    timer_deadline_ = caller_.next_deadline();
    timer_wakeup_.notify_one();
  }
  caller::effects effects = std::exchange(caller_.out(), {});
  // Under the lock, so that stop() finds every callback either open or posted.
  for (auto& [number, ending] : effects.endings) {
    status_.timeouts += ending.error == errc::timed_out;
    open_.extract(number).mapped()(std::move(ending));
  }
  lock.unlock();

  for (caller::attempt& each : effects.attempts) {
    if (!each.address.empty()) {
      send(each);
      continue;
    }
    const std::uint64_t number = each.asked.number;
    const auto done = [this, number](reply got) { hear(number, "", std::move(got)); };
    serve(std::move(each.asked), done, number);
  }
}

std::function<void()> shell::begin(request asked, milliseconds timeout, ending_handler done) {
  std::uint64_t number = 0;
  drive([&](time_point now) LIFERING_REQUIRES(mutex_) {
    if (is_stopped_) return done({{errc::stopped, has_stopped}, {}});
    number = caller_.begin(std::move(asked), timeout, now);
    open_.emplace(number, std::move(done));
  });
  return [weak = weak_from_this(), number] {
    if (const auto self = weak.lock()) self->end(number, {errc::canceled, "the call was canceled"});
  };
}

void shell::end(std::uint64_t number, const result<>& error) {
  drive([&](time_point) LIFERING_REQUIRES(mutex_) { caller_.end(number, {error, {}}); });
}

void shell::hear(std::uint64_t number, const std::string& address, reply got) {
  drive([&](time_point now)
            LIFERING_REQUIRES(mutex_) { caller_.heard(number, address, std::move(got), now); });
}

void shell::send(const caller::attempt& made) {
  const auto on_reply = [weak = weak_from_this(), address = made.address,
                         number = made.asked.number](std::string_view bytes) {
    const auto self = weak.lock();
    if (!self) return;
    auto got = self->envelope_.open<reply>(bytes);
    if (!got) {
      got = {outcome::again,
             "no valid reply from " + address + ": " + base::escaped(bytes.substr(0, 200), "")};
    }
    self->hear(number, address, *std::move(got));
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
  if (asked->what == operation::read) {
    if (auto made = read_at_once(asked->key, asked->body)) return answer(*std::move(made));
  }
  serve(*std::move(asked), std::move(answer), 0);
}

std::optional<reply> shell::read_at_once(std::string_view key, std::string_view body) {
  if (is_stopped_) return std::nullopt;
  const guard held = keys_->enter(key, 0ms).value.guard;
  if (!held) return std::nullopt;
  const seat_ptr& its = held->get<seat_ptr>();
  if (const base::unique_lock lock(its->mutex); std::exchange(its->has_turn, true))
    return std::nullopt;
  auto made = its->machine.read_at_once(body, circumstances_of(held));
  pass_turn(its);
  if (made) count(held->key());
  return made;
}

void shell::serve(request asked, reply_handler done, std::uint64_t own) {
  if (is_stopped_) return done({outcome::again, has_stopped});
  const std::string key = asked.key;
  keys_->enter(key, attempt_time - 100ms,
               [self = shared_from_this(), own, asked = std::move(asked),
                done = std::move(done)](result<entry> entered) mutable {
                 auto& [held, other] = entered.value;
                 if (self->is_stopped_) return done({outcome::again, has_stopped});
                 if (held) return self->admit({std::move(asked), std::move(done), std::move(held)});
                 if (own != 0 && entered.error == errc::stopped) return self->end(own, entered);
                 if (!other) return done({outcome::again, entered.message});
                 if (!other->service.empty()) return done({outcome::elsewhere, other->service});
                 done({outcome::again, "its holder " + base::quoted(other->name) +
                                           " has no address; set options::service there"});
               });
}

void shell::admit(waiting entered) {
  const seat_ptr its = entered.held->get<seat_ptr>();
  base::unique_lock lock(its->mutex);
  if (its->queued_bytes >= options_.queue_max) {
    lock.unlock();
    return entered.done({outcome::again, "its queue at the holder has reached queue_max"});
  }
  if (!its->admitted.emplace(entered.asked.caller, entered.asked.number).second) {
    lock.unlock();
    return entered.done({outcome::under_way});
  }
  its->queued_bytes += weight_of(entered.asked);
  its->queue.push_back(std::move(entered));
  if (its->queue.size() == its->expected) its->has_gathered.notify_one();
  if (std::exchange(its->has_turn, true)) return;
  lock.unlock();
  pass_turn(its);
}

/// Gives the turn to the next batch, if any request is waiting.
void shell::pass_turn(const seat_ptr& its) {
  base::unique_lock lock(its->mutex);
  its->has_turn = !its->queue.empty();
  if (!its->has_turn) return;
  lock.unlock();
  ++turns_;
  workers_.post([this, its] { begin_batch(its); });
}

void shell::begin_batch(const seat_ptr& its) {
  std::vector<request> requests;
  base::unique_lock lock(its->mutex);
  // Clients that have just got their answers often ask again at once. Without this short wait they
  // would miss the save, and split into two crowds that take turns.
  its->has_gathered.wait_for(
      lock, its->gather_until - boot_time(),
      [&]() LIFERING_REQUIRES(its->mutex) { return its->queue.size() >= its->expected; });
  for (; !its->queue.empty() && requests.size() < batch_max; its->queue.pop_front()) {
    its->queued_bytes -= weight_of(its->queue.front().asked);
    requests.push_back(std::move(its->batch.emplace_back(std::move(its->queue.front())).asked));
  }
  lock.unlock();
  proceed(its, its->machine.begin(std::move(requests), circumstances_of(its->batch[0].held)));
}

void shell::proceed(const seat_ptr& its, holder::need next) {
  for (const holder::notice& each : std::exchange(its->machine.notices(), {}))
    take_notice(each, its->machine.known());
  if (next == holder::need::nothing) return end_batch(its);

  const auto loaded = [this, its](const result<state_record>& found) {
    its->is_suspect = its->is_suspect || !found;
    workers_.post([this, its, found] {
      proceed(its, its->machine.loaded(found, circumstances_of(its->batch[0].held)));
    });
  };
  const auto saved = [this, its, began = boot_time()](const result<state_record>& written) {
    its->is_suspect = !written;
    its->gather_until = boot_time() + std::min<base::duration>((boot_time() - began) / 2, 2ms);
    its->machine.saved({written, written.value.version != 0}, circumstances_of(its->batch[0].held));
    proceed(its, holder::need::nothing);
  };
  if (next == holder::need::save) return store_.add({its->machine.write(), its->is_suspect, saved});
  store_.add({{its->machine.known().key, 0, 0, {}}, its->is_suspect, loaded});
}

void shell::end_batch(const seat_ptr& its) {
  base::unique_lock lock(its->mutex);
  its->expected = std::min(its->batch.size() + its->queue.size(), batch_max);
  for (const waiting& each : its->batch)
    its->admitted.erase({each.asked.caller, each.asked.number});
  lock.unlock();
  std::vector<waiting> batch = std::exchange(its->batch, {});
  std::vector<reply> replies = std::exchange(its->machine.replies(), {});
  pass_turn(its);  // First, so that the read that follows a change finds the tenant idle.
  for (std::size_t i = 0; i < batch.size(); ++i) {
    if (replies[i].what < outcome::needs_ticket) count(batch[i].held->key());
    batch[i].done(std::move(replies[i]));
  }
  batch.clear();
  if (--turns_ == 0 && is_stopped_) turns_.notify_all();
}

circumstances shell::circumstances_of(const guard& held) const {
  return {.steady = static_cast<std::uint64_t>(boot_time().time_since_epoch() / 1ms),
          .wall = base::wall_clock_ms(),
          .is_held = held->valid() && !is_stopped_,
          .rollbacks = rollbacks_};
}

void shell::count(const std::string& key) const {
  if (options_.on_request) static_cast<void>(base::run_catching([&] { options_.on_request(key); }));
}

// --- What the operator sees ---

void shell::take_notice(const holder::notice& found, const mark& known) {
  using enum holder::notice::kind;
  const base::unique_lock lock(mutex_);
  const time_point now = boot_time();
  if (found.what == saved) {
    ++status_.saves;
    watch_.saved(known);
    if (std::exchange(is_store_failing_, false)) trouble_until_ = {};
    return;
  }
  std::string text = found.text;
  if (found.what == conflict) ++status_.conflicts;
  if (found.what == undecodable) ++status_.undecodable;
  if (found.what == store_error) {
    ++status_.store_errors;
    watch_.failed();
  }
  if (found.what == rollback) {
    // That makes every tenant load again. The others that it has hurt then report the same one.
    if (found.rollbacks == rollbacks_) {
      status_.rollbacks = ++rollbacks_;
      watch_.reset();
    }
    text = "the state store has lost acknowledged writes, such as those of " +
           base::quoted(known.key) + "; the tenants go on from what it has now";
  }
  // Runbook: "the state store fails for", "the state store has lost acknowledged writes",
  // "a record that can't be decoded"
  log_(found.what, found.what >= undecodable ? log_level::error : log_level::warning, now,
       [&] { return options_.name + ": " + text; });
  if (found.what == conflict) return;  // The next load resolves it.
  if (found.what == store_error && !is_store_failing_ && now < trouble_until_) return;
  is_store_failing_ = found.what == store_error;
  status_.trouble = std::move(text);
  trouble_until_ = now + trouble_time;
}

void shell::probe_store() {
  base::unique_lock lock(mutex_);
  const auto sought = std::make_shared<const std::optional<mark>>(watch_.next_probe(boot_time()));
  lock.unlock();
  if (!*sought) return;
  const auto done = [this, sought, known = rollbacks_.load()](const result<state_record>& found) {
    base::unique_lock held(mutex_);
    const bool is_lost = watch_.probed(**sought, found, boot_time());
    held.unlock();
    if (is_lost) take_notice({holder::notice::kind::rollback, "", known}, **sought);
  };
  store_.add({{(*sought)->key, 0, 0, {}}, true, done});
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
        *this,
        service_report{.settled_in = cluster_.self().phase, .summary = trouble, .degraded = true});
  } else if (has_report_) {
    extension(cluster_).report(*this, std::nullopt);
  }
  has_report_ = !trouble.empty();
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

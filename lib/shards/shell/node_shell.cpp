#include "shards/shell/node_shell.hpp"

#include <algorithm>
#include <asio/post.hpp>
#include <lifering/extension.hpp>
#include <lifering/monitor.hpp>
#include <lifering/routing.hpp>

#include "shards/shell/threads.hpp"

namespace lifering::shards::detail {
namespace {

using namespace std::chrono_literals;

/// The work of maintenance grows with the number of nodes, so a large group does it less often.
constexpr duration maintenance_interval = 100ms;
constexpr duration maintenance_interval_per_node = 10ms;
constexpr duration fault_log_interval = 10s;
/// How long a founder waits for members that have not published a node, and may be about to.
constexpr duration founding_delay = 2s;
constexpr int default_port_offset = 1000;

endpoint bind_address(const cluster& members, const options& settings) {
  throw_if(settings.validate());
  if (!monitor(members).running()) throw std::system_error(errc::not_started);
  if (members.self().services.contains(settings.name)) {
    throw_if(problem{errc::name_in_use, "this member has a service named '" + settings.name +
                                            "' already; give each node a name of its own"});
  }
  if (!settings.bind.empty()) return *endpoint::parse(settings.bind);
  endpoint at = monitor(members).local_address();
  const std::string& gossip = monitor(members).settings().bind;
  const bool any_port = gossip.ends_with(":0") || at.port > UINT16_MAX - default_port_offset;
  at.port = any_port ? 0 : static_cast<std::uint16_t>(at.port + default_port_offset);
  return at;
}

std::error_code error_of(outcome result) {
  switch (result) {
    case outcome::done:
      return {};
    case outcome::moved:
    case outcome::unavailable:
      return errc::unreachable;
    case outcome::busy:
      return errc::busy;
    case outcome::threw:
      return std::make_error_code(std::errc::io_error);
    case outcome::too_large:
      return std::make_error_code(std::errc::value_too_large);
    case outcome::unknown:
      break;
  }
  return errc::timed_out;
}

session_id new_session_id() {
  const auto seconds = std::chrono::system_clock::now().time_since_epoch() / 1s;
  return static_cast<session_id>(seconds) << 32 | random_number() >> 32 | 1;
}

}  // namespace

node_shell::node_shell(cluster& members, store& entries, options given)
    : cluster_(members),
      store_(entries),
      ours_{monitor(members).settings().cluster, std::move(given),
            monitor(members).settings().keys},
      bound_(bind_address(members, ours_.settings)),
      network_(io_, monitor(members).settings(), bound_, ours_, *this) {
  bound_ = network_.address();
  address_ = own_address();
  const auto stated = extension(cluster_).set_segment_bits(settings().name, settings().shard_bits);
  if (stated.error == errc::too_many_claims) stated.or_throw();
  cluster_.update({.services = {{settings().name, address_}}});
  start_session();
  schedule_turn(std::unique_lock(mutex_));
  thread_ = run_on_thread(io_, "lifering-shards");
  listener_ = cluster_.on_event([this](const event&) {
    std::unique_lock lock(mutex_);
    cluster_changed_ = true;
    schedule_turn(std::move(lock));
  });
}

node_shell::~node_shell() {
  listener_.remove();
  stop();
}

void node_shell::stop() {
  std::call_once(stopped_, [this] {
    std::unique_lock lock(mutex_);
    stopping_ = true;
    schedule_turn(std::move(lock));
    until_stop_.reset();
    thread_.join();
    extension(cluster_).report_service(settings().name, std::nullopt);
    publish_address("");
  });
}

/// For callers that must not throw. An address that is too long for our record is only logged.
void node_shell::publish_address(const std::string& address) const try {
  cluster_.update({.services = {{settings().name, address}}});
} catch (const std::system_error& error) {
  warn(error.what());
}

std::string node_shell::own_address() const {
  if (!settings().advertise.empty()) return endpoint::parse(settings().advertise)->to_string();
  endpoint at = bound_.is_unspecified() ? cluster_.self().address : bound_;
  at.port = bound_.port;
  return at.to_string();
}

// Requires the lock once the thread runs.
void node_shell::start_session() {
  key_log undone;
  if (machine_) {
    // The group that removed us exists, even if gossip lists none of its nodes at the moment. So we
    // must not found another.
    no_founding_until_ = clock_now() + settings().partition_timeout;
    machine_->end();
    undone = machine_->take_undone_writes();
    network_.close_connections();
    for (shard_id id = 0; id >> settings().shard_bits == 0; ++id)
      store_.clear(id);
    ++counters_.resets;
  }
  ours_.session = new_session_id();
  const auto& member = monitor(cluster_).settings();
  context shared{settings(), store_, *this, counters_, clock_now()};
  machine_.emplace(shared, participant{ours_.session, member.name, member.zone, address_},
                   std::move(undone));
  machine_->members().discover(discovered_);
  next_maintenance_ = {};
}

void node_shell::note_use() {
  if (first_used_) return;
  first_used_ = clock_now();
  cluster_changed_ = true;  // Founding must not overlook a join that has just returned.
}

void node_shell::submit(request asked, std::chrono::milliseconds timeout, callback done) {
  if (asked.kind != operation::clear) asked.shard = shard_of(asked.key, settings());
  if (timeout == 0ms) timeout = settings().request_timeout;
  asked.timeout_ms = static_cast<std::uint32_t>(std::clamp(timeout, 1ms, 3'600'000ms).count());

  std::unique_lock lock(mutex_);
  if (closed_ || inbox_.size() >= settings().requests_max) {
    const errc reason = closed_ ? errc::stopped : errc::busy;
    ++counters_.failed;
    lock.unlock();
    return done(reason, {});
  }
  note_use();
  inbox_.emplace_back(std::move(asked), std::move(done));
  schedule_turn(std::move(lock));
}

std::optional<std::string> node_shell::try_read(std::string_view key, std::string_view body) {
  if (key.empty() || key.size() > key_size_max || body.size() > value_size_max) return std::nullopt;
  const shard_id shard = shard_of(key, settings());
  const std::lock_guard lock(mutex_);
  if (closed_) return std::nullopt;
  const instant now = clock_now();
  machine_->set_time(now);
  auto answer = machine_->try_read(shard, key, body);
  if (!answer || answer->result != outcome::done) return std::nullopt;
  if (gate_ != nullptr && machine_->replicated(shard)) {
    // Readers come back here several times in each lease, so that the group sees it is in use.
    const instant until = now + duration(settings().lease) / 8 + clock_bound_excess;
    gate_->open(shard, now, std::min(until, machine_->members().lease_until()));
  }
  return std::move(answer->body);
}

void node_shell::admit_readers(read_gate& gate) {
  const std::lock_guard lock(mutex_);
  gate_ = &gate;
}

void node_shell::reassigned(shard_id shard) {
  if (gate_ != nullptr) gate_->close(shard);
}

// A change of the view can shorten the lease. Requires the lock.
void node_shell::limit_readers() {
  if (gate_ == nullptr) return;
  const bool serves = !closed_ && !machine_->members().must_rejoin();
  gate_->limit(serves ? machine_->members().lease_until() : instant{});
}

bool node_shell::owns(std::string_view key) {
  const std::lock_guard lock(mutex_);
  return machine_ &&
         machine_->table()[shard_of(key, settings())].owner() == machine_->members().self();
}

result<> node_shell::wait_until(goal wanted, std::chrono::milliseconds timeout) {
  constexpr std::chrono::milliseconds forever = std::chrono::years{100};
  return wait_for_callback([&](callback done) {
    std::unique_lock lock(mutex_);
    if (!machine_) return done(errc::stopped, {});
    waiters_.push_back({wanted, clock_now() + std::clamp(timeout, 0ms, forever), std::move(done),
                        counters_.resets});
    note_use();
    leaving_ = leaving_ || wanted == goal::left;
    cluster_changed_ = true;  // The caller may have changed our weight just now.
    schedule_turn(std::move(lock));
  });
}

std::optional<std::string> node_shell::owner(std::string_view key) {
  const std::lock_guard lock(mutex_);
  if (!machine_ || key.empty()) return std::nullopt;
  const session_id id = machine_->table()[shard_of(key, settings())].owner();
  for (const participant& each : machine_->members().current().members) {
    if (each.id == id) return each.name;
  }
  return std::nullopt;
}

status node_shell::stats() {
  const std::lock_guard lock(mutex_);
  return machine_ ? machine_->describe() : counters_;
}

void node_shell::complete(call_id id, outcome result, std::string body) {
  if (result != outcome::done) ++counters_.failed;
  auto pending = callbacks_.extract(id);
  completions_.push_back({std::move(pending.mapped()), error_of(result), std::move(body)});
}

void node_shell::feed(auto input) {
  std::unique_lock lock(mutex_);
  if (!machine_) return;
  machine_->set_time(clock_now());
  input();
  limit_readers();
  schedule_turn(std::move(lock));
}

void node_shell::on_connected(session_id to) {
  feed([&] { machine_->members().connected(to); });
}

void node_shell::on_disconnected(session_id to) {
  feed([&] { machine_->members().disconnected(to); });
}

void node_shell::on_refused(const std::string& address, instant dialed) {
  feed([&] { machine_->members().refused(address, dialed); });
}

void node_shell::on_messages(session_id from, std::vector<message>& messages) {
  feed([&] {
    for (message& each : messages)
      machine_->receive(from, std::move(each));
  });
}

void node_shell::on_fault(const std::string& explanation) {
  if (clock_now() < next_fault_log_) return;
  next_fault_log_ = clock_now() + fault_log_interval;
  warn(explanation);
}

void node_shell::warn(const std::string& explanation) const {
  // Runbook: closed a connection with, behind a firewall, other nodes have served without us
  extension(cluster_).log(log_level::warning, settings().name + ": " + explanation);
}

// A turn runs the machine once and writes what it sends. Inputs that arrive before a scheduled turn
// has run are handled together, so their messages share packets.
void node_shell::schedule_turn(std::unique_lock<std::mutex> lock) {
  if (std::exchange(turn_scheduled_, true)) return;
  const bool gathers = !inbox_.empty() && io_.get_executor().running_in_this_thread();
  lock.unlock();
  if (!gathers) return asio::post(io_, [this] { turn(); });
  // The application serves clients on our thread. Posting twice lets the context poll their sockets
  // once more, which about doubles the requests in a packet, and delays none if no client is ready.
  asio::post(io_, [this] { asio::post(io_, [this] { turn(); }); });
}

void node_shell::turn() {
  std::unique_lock lock(mutex_);
  if (!machine_) return;
  bool maintain = clock_now() >= next_maintenance_;
  // A group is founded only on a fresh look at the cluster.
  cluster_changed_ |= maintain || (first_used_ && machine_->members().current().origin == 0);
  for (; std::exchange(cluster_changed_, false); maintain = true) {
    lock.unlock();
    observe_cluster();
    lock.lock();
  }
  turn_scheduled_ = false;
  const bool must_rejoin = machine_->members().must_rejoin();
  if (must_rejoin) start_session();
  const instant now = clock_now();
  advance_machine(now);
  check_waiters(now);

  std::optional<std::set<std::string>> addresses;
  const bool stops = stopping_;
  if (stops) {
    shut_down();
  } else {
    const std::uint32_t round = machine_->members().current().round;
    if (std::exchange(maintained_round_, round) != round || maintain) {
      addresses = machine_->members().addresses();
      next_maintenance_ =
          now + std::max<duration>(maintenance_interval,
                                   maintenance_interval_per_node * std::ssize(*addresses));
      report_to_cluster();
    }
    instant next = std::min(machine_->next_deadline(), leaving_ ? now + tick : next_maintenance_);
    for (const waiter& each : waiters_)
      next = std::min(next, each.deadline);
    set_timer(next);
  }
  limit_readers();
  lock.unlock();

  network_.flush();
  if (addresses) network_.maintain(std::move(*addresses));
  if (stops) network_.stop();
  if (must_rejoin)
    warn("other nodes have served without us, so we dropped our entries and join anew");
  for (auto& [done, error, body] : completions_)
    done(error, std::move(body));
  completions_.clear();
}

void node_shell::observe_cluster() {
  // This comes first: once a seed's answer no longer counts as awaited, members() shows it.
  awaits_seed_ = machine_->members().current().origin == 0 &&
                 std::ranges::any_of(monitor(cluster_).stats(), [](const metric& each) {
                   return each.name == "exchanges_awaited" && each.value != 0;
                 });
  const member self = cluster_.self();
  const bool running = monitor(cluster_).running();
  phase_ = self.phase;
  weight_ = self.phase == member_phase::serving ? self.weight.thousandths() : 0;
  claims_ = {self.claims_on(settings().name)};
  claims_.segment_bits = 0;  // It is not sent, because all nodes have the same `shard_bits`.
  if (!claims_.segments.empty() && claims_.segments.back() >> settings().shard_bits != 0)
    claims_.segments.clear();  // As the named ring does.
  const std::string previous = std::exchange(address_, own_address());
  const bool moved = address_ != previous;
  if (moved) publish_address(address_);

  discovered_.clear();
  all_advertise_ = true;
  for (const member& each : cluster_.members()) {
    if (each.name == self.name) continue;
    const auto service = each.services.find(settings().name);
    if (service == each.services.end()) {
      all_advertise_ = false;
    } else if (service->second != address_) {
      discovered_.insert(service->second);
    }
  }

  const std::lock_guard lock(mutex_);
  machine_->members().discover(discovered_);
  stopping_ = stopping_ || !running;
}

void node_shell::report_to_cluster() {
  const status state = machine_->describe();
  // The group is founded by the first request. If we reported ourselves unavailable until then, a
  // load balancer would never send that request.
  if (!first_used_ && machine_->members().current().origin == 0) return;
  service_report report{.available = state.serving};
  if (!state.balanced) report.waiting_for = machine_->shards().waiting_for();
  if (state.balanced) report.settled_in = phase_;
  report.summary = std::to_string(state.shards_moving) + " shards moving";
  extension(cluster_).report_service(settings().name, std::move(report));
}

bool node_shell::may_found(instant now) const {
  if (!first_used_ || now < no_founding_until_) return false;
  // A join returns when its first seed has answered, which may be as new as we are. A slower seed
  // may belong to a group that has entries.
  if (awaits_seed_ && now < *first_used_ + settings().partition_timeout) return false;
  return all_advertise_ || now >= *first_used_ + founding_delay;
}

void node_shell::advance_machine(instant now) {
  machine_->set_time(now);
  group& members = machine_->members();
  members.update_self(address_, weight_, leaving_);
  members.update_claims(claims_);
  members.allow_founding(may_found(now));
  for (auto& [asked, done] : inbox_) {
    asked.id = ++last_call_;
    callbacks_.emplace(asked.id, std::move(done));
    machine_->submit(std::move(asked));
  }
  inbox_.clear();
  if (closed_) {  // Pings bring the acknowledgements that a leave waits for.
    for (const participant& each : members.current().members)
      members.watch(each.id);
  }
  machine_->advance();
}

void node_shell::check_waiters(instant now) {
  if (waiters_.empty() && !leaving_) return;
  const status state = machine_->describe();
  closed_ = closed_ || (leaving_ && state.balanced);
  const bool balanced = state.balanced && state.serving && machine_->members().knows_all();
  const bool left = leaving_ && machine_->can_end();
  stopping_ = stopping_ || left;
  std::erase_if(waiters_, [&](const waiter& each) {
    const bool reached = each.wanted == goal::left ? left : balanced;
    if (!reached && now < each.deadline && !stopping_) return false;
    if (reached && each.wanted == goal::left && counters_.resets != each.resets) {
      completions_.push_back({each.done, errc::unreachable,
                              "the node was removed before it could hand its entries over"});
    } else if (reached || stopping_) {
      completions_.push_back({each.done, reached ? std::error_code() : errc::stopped, {}});
    } else {
      completions_.push_back(
          {each.done, errc::timed_out, "at the timeout the node was " + to_string(state)});
    }
    return true;
  });
}

// The network stops next, and then we have no more work on the context.
void node_shell::shut_down() {
  closed_ = true;
  machine_->end();
  machine_.reset();
  timer_.cancel();
  work_.reset();
}

void node_shell::set_timer(instant at) {
  if (timer_at_ && *timer_at_ <= at) return;
  timer_at_ = at;
  timer_.expires_after(at - clock_now());
  timer_.async_wait([this](std::error_code error) {
    if (error) return;
    timer_at_.reset();
    schedule_turn(std::unique_lock(mutex_));
  });
}

}  // namespace lifering::shards::detail

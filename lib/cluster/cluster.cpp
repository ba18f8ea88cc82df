// The functions of lifering::cluster: they check arguments, hand work to the engine, and wait.
#include <lifering/cluster.hpp>

#include "base/text.hpp"
#include "cluster/request.hpp"
#include "cluster/validation.hpp"
#include "net/dns/seed.hpp"

namespace lifering {
namespace {

using namespace cluster_detail;
using swim::command_id;

request join_request(std::vector<std::string> seeds, milliseconds timeout) {
  for (const auto& seed : seeds) {
    if (const auto found = validate_seed(seed)) return {outcome_of(found), {}};
  }
  return {{}, [seeds = std::move(seeds), timeout](engine& e, command_id id) {
            e.join(id, seeds, bounded(timeout));
          }};
}

request leave_request(milliseconds timeout) {
  return {{}, [timeout](engine& e, command_id id) { e.leave(id, bounded(timeout)); }};
}

request agree_request(std::optional<member_phase> new_phase, milliseconds timeout) {
  return {{}, [=](engine& e, command_id id) {
            if (new_phase) e.request_phase(*new_phase);
            e.agree(id, bounded(timeout));
          }};
}

request forget_request(std::string_view name) {
  return {{}, [name = std::string(name)](engine& e, command_id id) { e.forget(id, name); }};
}

/// Checks that we are a running member, and that `peer`, if given, is another present member.
outcome check_peer(const engine& on, std::optional<std::string_view> peer) {
  if (const auto error = on.unavailable()) return {error};
  const auto state = on.state();
  if (state.self->state == member_state::left) return {errc::stopped, "this member has left"};
  if (!peer || (*peer != on.options().name && find_member(*state.members, *peer))) return {};
  return {errc::unknown_member, "no other member is called " + base::quoted(*peer)};
}

request send_request(const engine& on, message_kind kind, std::optional<std::string_view> to,
                     std::string payload) {
  if (auto check = check_peer(on, to); check.error) return {std::move(check), {}};
  const bool reliable = kind == message_kind::reliable;
  const auto state = on.state();
  const auto datagram_max = to ? state.direct_payload_max : state.broadcast_payload_max;
  const auto max = reliable ? swim::user_payload_max : datagram_max;
  if (payload.size() > max) {
    return {outcome_of(too_long(errc::message_too_large, "message", payload.size(), max)), {}};
  }
  return {{},
          [to = std::string(to.value_or("")), reliable, payload = std::move(payload)](
              engine& e, command_id id) mutable {
            e.send(id, std::move(to), reliable, std::move(payload));
          }};
}

outcome send_message(engine& on, message_kind kind, std::optional<std::string_view> to,
                     std::string payload) {
  auto what = send_request(on, kind, to, std::move(payload));
  if (kind != message_kind::reliable) return run_detached(on, std::move(what));
  return run_and_wait(on, std::move(what), on.options().protocol.stream_timeout);
}

outcome probe(engine& on, std::string_view name) {
  auto check = check_peer(on, name);
  if (!check.error) on.post([name = std::string(name)](engine& e) { e.probe(name); });
  return check;
}

outcome report_health(engine& on, bool good) {
  const auto error = on.unavailable();
  on.post([good](engine& e) { e.report_health(good); });
  return {error};
}

/// Changes our phase or our weight.
template <class Value>
outcome change_role(engine& on, void (engine::*change)(Value), Value value) {
  const auto step = [=](engine& e, command_id id) {
    (e.*change)(value);
    e.finish(id);
  };
  return run_locally(on, {{}, step});
}

outcome change_record(engine& on, errc if_too_large, std::function<void(member&)> edit) {
  if (const auto error = on.unavailable()) return {error};
  auto changed = swim::fields_of(*on.state().self);
  edit(changed);
  return run_locally(on,
                     {outcome_of(check_record(on.options(), changed, if_too_large)),
                      [edit = std::move(edit)](engine& e, command_id id) { e.update(id, edit); }});
}

outcome change_metadata(engine& on, const std::string& metadata) {
  return change_record(on, errc::metadata_too_large,
                       [=](member& self) { self.metadata = metadata; });
}

outcome change_service(engine& on, const std::string& service) {
  return change_record(on, errc::service_too_long, [=](member& self) { self.service = service; });
}

outcome change_service(engine& on, const std::string& name, const std::string& address) {
  return change_record(on, errc::service_too_long, [=](member& self) {
    self.services.erase(name);
    if (!address.empty()) self.services.emplace(name, address);
  });
}

outcome await_agreement(engine& on, std::optional<member_phase> phase, milliseconds timeout) {
  return run_and_wait(on, agree_request(phase, timeout), timeout);
}

/// Lagging members are a result, not a reason to throw.
cluster::member_names lagging_or_throw(outcome result) {
  if (result.lagging.empty()) or_throw(result);
  return std::move(result.lagging);
}

}  // namespace

std::optional<problem> validate_seed(std::string_view text) {
  if (net::seed::parse(text)) return std::nullopt;
  return problem{errc::invalid_seed,
                 base::quoted(text) + " is no seed" + port_fault(text) +
                     "; HOST:PORT, HOST, [IPV6]:PORT, an address or srv:SERVICE would be right, "
                     "such as 10.0.0.1:7946"};
}

cluster::cluster(lifering::options options) : engine_(engine::make(std::move(options))) {}
cluster::cluster(asio::any_io_executor executor, lifering::options options,
                 const asio_threads& given_threads)
    : engine_(engine::make(std::move(options), std::move(executor), given_threads)) {}
cluster::~cluster() {
  engine_->abandon();
}

listener_id cluster::on_event(event_handler listener) {
  return engine_->dispatcher().on_event(std::move(listener));
}

listener_id cluster::on_message(message_handler listener) {
  return engine_->dispatcher().on_message(std::move(listener));
}

void cluster::remove_listener(listener_id id) {
  engine_->dispatcher().remove_listener(id);
}

// --- Starting, joining, leaving and stopping ---

std::optional<problem> cluster::try_start(std::string_view towards) {
  return engine_->start(*this, towards);
}

void cluster::start(std::string_view towards) {
  or_throw(outcome_of(try_start(towards)));
}

void cluster::start(std::error_code& error, std::string_view towards) {
  or_set(error, outcome_of(try_start(towards)));
}

void cluster::stop() {
  engine_->stop();
}

std::size_t cluster::join(std::vector<std::string> seeds, milliseconds timeout) {
  return or_throw(run_and_wait(*engine_, join_request(std::move(seeds), timeout), timeout)).count;
}

std::size_t cluster::join(std::vector<std::string> seeds, std::error_code& error,
                          milliseconds timeout) {
  return or_set(error, run_and_wait(*engine_, join_request(std::move(seeds), timeout), timeout))
      .count;
}

void cluster::start_join(std::vector<std::string> seeds, milliseconds timeout, operation_ptr done) {
  run_async(*engine_, join_request(std::move(seeds), timeout), std::move(done));
}

std::size_t cluster::leave(milliseconds timeout) {
  return or_throw(run_and_wait(*engine_, leave_request(timeout), timeout)).count;
}

std::size_t cluster::leave(std::error_code& error, milliseconds timeout) {
  return or_set(error, run_and_wait(*engine_, leave_request(timeout), timeout)).count;
}

std::size_t cluster::leave(std::error_code& error, milliseconds timeout, member_names& lagging) {
  auto result = or_set(error, run_and_wait(*engine_, leave_request(timeout), timeout));
  lagging = std::move(result.lagging);
  return result.count;
}

void cluster::start_leave(milliseconds timeout, operation_ptr done) {
  run_async(*engine_, leave_request(timeout), std::move(done));
}

// --- Reading ---

ring_view cluster::ring() const noexcept {
  return engine_->publisher().ring();
}

member_list cluster::members() const {
  return engine_->publisher().members();
}

std::optional<member> cluster::find(std::string_view name) const {
  const auto found = find_member(*engine_->publisher().records(), name);
  return found ? std::optional(swim::to_member(*found)) : std::nullopt;
}

member cluster::self() const {
  return swim::to_member(*engine_->state().self);
}

std::optional<member> cluster::owner(std::string_view key) const {
  auto first = owners(key, 1);
  return first.empty() ? std::nullopt : std::optional(std::move(first.front()));
}

std::vector<member> cluster::owners(std::string_view key, std::size_t n) const {
  return engine_->publisher().owners(key, n);
}

std::optional<member> cluster::previous_owner(std::string_view key) const {
  return engine_->publisher().previous_owner(key);
}

bool cluster::owns(std::string_view key) const noexcept {
  return ring().owns(engine_->options().name, key);
}

lifering::connectivity cluster::connectivity() const noexcept {
  return engine_->publisher().connectivity();
}

std::uint64_t cluster::evictions() const noexcept {
  return engine_->evictions();
}

bool cluster::wait_for(std::size_t n, milliseconds timeout) const {
  std::error_code error;
  const bool there = wait_for(n, timeout, error);
  if (error) throw std::system_error(error);
  return there;
}

bool cluster::wait_for(std::size_t n, milliseconds timeout, std::error_code& error) const {
  error.clear();
  if (engine_->may_wait()) return engine_->publisher().wait_for(n, bounded(timeout, {}));
  error = errc::would_deadlock;
  return false;
}

std::vector<member> cluster::tombstones() const {
  return engine_->tombstones();
}

ring_agreement cluster::agreement() const {
  const auto refresh = [](engine& e, command_id id) {
    e.refresh_peers();
    e.complete(id, {});
  };
  if (engine_->has_own_threads()) run_locally(*engine_, {{}, refresh});
  return engine_->agreement();
}

std::vector<metric> cluster::stats() const {
  return to_metrics(engine_->measure(), ring(), engine_->agreement());
}

asio::any_io_executor cluster::executor() const noexcept {
  return engine_->dispatcher().executor();
}

endpoint cluster::local_address() const {
  return engine_->state().local_address;
}

bool cluster::running() const {
  return !engine_->unavailable();
}

const options& cluster::settings() const noexcept {
  return engine_->options();
}

void cluster::set_log_level(log_level level) noexcept {
  engine_->log().set_threshold(level);
}

// --- Our own record ---

void cluster::set_metadata(std::string metadata) {
  or_throw(change_metadata(*engine_, metadata));
}

void cluster::set_metadata(std::string metadata, std::error_code& error) {
  or_set(error, change_metadata(*engine_, metadata));
}

void cluster::set_service(std::string service) {
  or_throw(change_service(*engine_, service));
}

void cluster::set_service(std::string service, std::error_code& error) {
  or_set(error, change_service(*engine_, service));
}

void cluster::set_service(std::string name, std::string address) {
  or_throw(change_service(*engine_, name, address));
}

void cluster::set_service(std::string name, std::string address, std::error_code& error) {
  or_set(error, change_service(*engine_, name, address));
}

void cluster::set_weight(lifering::weight value) {
  or_throw(change_role(*engine_, &engine::request_weight, value));
}

void cluster::set_weight(lifering::weight value, std::error_code& error) {
  or_set(error, change_role(*engine_, &engine::request_weight, value));
}

void cluster::ready() {
  or_throw(change_role(*engine_, &engine::request_phase, member_phase::serving));
}

void cluster::ready(std::error_code& error) {
  or_set(error, change_role(*engine_, &engine::request_phase, member_phase::serving));
}

void cluster::drain() {
  or_throw(change_role(*engine_, &engine::request_phase, member_phase::draining));
}

void cluster::drain(std::error_code& error) {
  or_set(error, change_role(*engine_, &engine::request_phase, member_phase::draining));
}

void cluster::set_health(bool good) {
  or_throw(report_health(*engine_, good));
}

void cluster::set_health(bool good, std::error_code& error) {
  or_set(error, report_health(*engine_, good));
}

// --- For layers ---

void cluster::report_service(const std::string& name, std::optional<service_report> report) {
  engine_->report_service(name, report);
}

std::map<std::string, service_report> cluster::service_reports() const {
  return engine_->service_reports();
}

void cluster::log(log_level level, std::string line) {
  engine_->log(level, std::move(line));
}

// --- Agreement ---

cluster::member_names cluster::agreed(milliseconds timeout) {
  return lagging_or_throw(await_agreement(*engine_, std::nullopt, timeout));
}

cluster::member_names cluster::agreed(milliseconds timeout, std::error_code& error) {
  return or_set(error, await_agreement(*engine_, std::nullopt, timeout)).lagging;
}

cluster::member_names cluster::ready(milliseconds timeout) {
  return lagging_or_throw(await_agreement(*engine_, member_phase::serving, timeout));
}

cluster::member_names cluster::ready(milliseconds timeout, std::error_code& error) {
  return or_set(error, await_agreement(*engine_, member_phase::serving, timeout)).lagging;
}

cluster::member_names cluster::drain(milliseconds timeout) {
  return lagging_or_throw(await_agreement(*engine_, member_phase::draining, timeout));
}

cluster::member_names cluster::drain(milliseconds timeout, std::error_code& error) {
  return or_set(error, await_agreement(*engine_, member_phase::draining, timeout)).lagging;
}

void cluster::start_agreed(milliseconds timeout, operation_ptr done) {
  run_async(*engine_, agree_request(std::nullopt, timeout), std::move(done));
}

// --- Messages ---

void cluster::send(std::string_view to, std::string payload) {
  or_throw(send_message(*engine_, message_kind::direct, to, std::move(payload)));
}

void cluster::send(std::string_view to, std::string payload, std::error_code& error) {
  or_set(error, send_message(*engine_, message_kind::direct, to, std::move(payload)));
}

void cluster::broadcast(std::string payload) {
  or_throw(send_message(*engine_, message_kind::broadcast, std::nullopt, std::move(payload)));
}

void cluster::broadcast(std::string payload, std::error_code& error) {
  or_set(error, send_message(*engine_, message_kind::broadcast, std::nullopt, std::move(payload)));
}

void cluster::send_reliably(std::string_view to, std::string payload) {
  or_throw(send_message(*engine_, message_kind::reliable, to, std::move(payload)));
}

void cluster::send_reliably(std::string_view to, std::string payload, std::error_code& error) {
  or_set(error, send_message(*engine_, message_kind::reliable, to, std::move(payload)));
}

void cluster::start_send(std::string to, std::string payload, operation_ptr done) {
  run_async(*engine_, send_request(*engine_, message_kind::reliable, to, std::move(payload)),
            std::move(done));
}

// --- Failures ---

void cluster::suspect(std::string_view name) {
  or_throw(probe(*engine_, name));
}

void cluster::suspect(std::string_view name, std::error_code& error) {
  or_set(error, probe(*engine_, name));
}

void cluster::forget(std::string_view name) {
  or_throw(run_and_wait(*engine_, forget_request(name), default_timeout));
}

void cluster::forget(std::string_view name, std::error_code& error) {
  or_set(error, run_and_wait(*engine_, forget_request(name), default_timeout));
}

void cluster::start_forget(std::string name, operation_ptr done) {
  run_async(*engine_, forget_request(name), std::move(done));
}

}  // namespace lifering

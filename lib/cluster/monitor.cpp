#include <algorithm>
#include <lifering/monitor.hpp>

#include "cluster/request.hpp"

namespace lifering {
namespace {

/// Appends a gauge for each of the member's pins and claims, and one if it is dedicated.
void add_claim_metrics(const member& of, std::vector<service_metric>& to) {
  const bool takes_keys = of.phase == member_phase::serving && !of.weight.owns_nothing();
  for (const auto& [ring, claims] : of.claims) {
    const double counts = takes_keys && (ring.empty() || of.services.contains(ring)) ? 1 : 0;
    for (const auto& [key, generation] : claims.pins) {
      to.push_back({"routing_pin",
                    "A pinned key: 1 while its member takes keys, else 0.",
                    {{"key", key}, {"member", of.name}, {"ring", ring}},
                    false,
                    counts});
    }
    for (const std::uint32_t segment : claims.segments) {
      to.push_back({"routing_claim",
                    "A claimed segment: 1 while its member takes keys, else 0.",
                    {{"segment", std::to_string(segment)}, {"member", of.name}, {"ring", ring}},
                    false,
                    counts});
    }
    if (claims.dedicated || claims.claims_only) {
      to.push_back({"routing_dedicated",
                    "A member that takes only its pins or claims.",
                    {{"member", of.name}, {"ring", ring}},
                    false,
                    counts});
    }
  }
}

}  // namespace

using cluster_detail::engine;

bool monitor::running() const {
  return !engine::of(*cluster_).unavailable();
}

const options& monitor::settings() const noexcept {
  return engine::of(*cluster_).options();
}

endpoint monitor::local_address() const {
  return engine::of(*cluster_).state().local_address;
}

lifering::connectivity monitor::connectivity() const noexcept {
  return engine::of(*cluster_).publisher().connectivity();
}

std::chrono::milliseconds monitor::protocol_lag() const noexcept {
  return engine::of(*cluster_).protocol_lag();
}

std::uint64_t monitor::evictions() const noexcept {
  return engine::of(*cluster_).evictions();
}

std::vector<metric> monitor::stats() const {
  const auto& on = engine::of(*cluster_);
  return to_metrics(on.measure(), cluster_->ring(), on.agreement());
}

void monitor::set_health(bool good) const {
  auto& on = engine::of(*cluster_);
  if (is_running(on)) on.post([good](engine& e) { e.report_health(good); });
}

void monitor::set_log_level(log_level level) const noexcept {
  engine::of(*cluster_).log().set_threshold(level);
}

bool monitor::wait_for(std::size_t n, std::chrono::milliseconds timeout) const {
  const auto& on = engine::of(*cluster_);
  require_may_wait(on);
  return on.publisher().wait_for(n, cluster_detail::bounded(timeout, {}));
}

std::vector<member> monitor::tombstones() const {
  return engine::of(*cluster_).tombstones();
}

std::vector<member> monitor::missing() const {
  return engine::of(*cluster_).missing();
}

ring_agreement monitor::agreement() const {
  auto& on = engine::of(*cluster_);
  if (on.has_own_threads() && running() && on.may_wait()) {
    run_locally(on, [](engine& e, swim::command_id id) {
      e.refresh_peers();
      e.complete(id, {});
    });
  }
  return on.agreement();
}

result<> monitor::suspect(std::string_view name) const {
  auto& on = engine::of(*cluster_);
  auto check = check_peer(on, name);
  if (!check.error)
    on.post([name = std::string(name)](engine& e) { e.pass_on(swim::probe_command{name}); });
  return std::move(check).as<void>();
}

result<> monitor::forget(std::string_view name) const {
  auto& on = engine::of(*cluster_);
  const auto begin = make_request(
      on, [name = std::string(name)](engine& e, swim::command_id id) { e.forget(id, name); });
  return run_and_wait(on, begin, default_timeout).as<void>();
}

result<> monitor::inspect(const endpoint& address,
                          std::function<void(const inspection&)> done) const {
  auto& on = engine::of(*cluster_);
  if (!is_running(on)) return cluster_detail::outcome{errc::stopped}.as<void>();
  if (address.port == 0 || address.is_unspecified() || address.is_multicast())
    throw_if(problem{errc::invalid_address, "no member can listen at " + address.to_string() +
                                                "; one host and its port would be right"});
  on.post([address, done = std::move(done)](engine& e) { e.inspect(address, done); });
  return {};
}

std::vector<rejection> monitor::rejections() const {
  return engine::of(*cluster_).rejections();
}

void monitor::report_service(const std::string& name, std::optional<service_report> report) const {
  engine::of(*cluster_).report_service(name, report);
}

std::map<std::string, service_report> monitor::service_reports() const {
  return engine::of(*cluster_).service_reports();
}

listener monitor::on_command(std::function<void(service_command)> obey) const {
  return engine::of(*cluster_).on_command(std::move(obey));
}

std::size_t monitor::command_services(service_command command) const {
  return engine::of(*cluster_).command_services(command);
}

listener monitor::add_collector(std::function<void(std::vector<service_metric>&)> collect) const {
  return engine::of(*cluster_).add_collector(std::move(collect));
}

std::vector<service_metric> monitor::service_metrics() const {
  auto all = engine::of(*cluster_).service_metrics();
  for (const member& each : cluster_->members())
    add_claim_metrics(each, all);
  std::ranges::stable_sort(all, {}, &service_metric::name);
  return all;
}

void monitor::log(log_level level, std::string_view line) const {
  engine::of(*cluster_).log()(level, line);
}

}  // namespace lifering

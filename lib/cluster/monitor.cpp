#include <lifering/cluster/monitor.hpp>

#include "cluster/request.hpp"

namespace lifering {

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

std::uint64_t monitor::times_declared_failed() const noexcept {
  return engine::of(*cluster_).times_declared_failed();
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

std::vector<member> monitor::unreplaced() const {
  return engine::of(*cluster_).unreplaced();
}

std::map<std::string, std::chrono::milliseconds> monitor::hold_downs() const {
  return engine::of(*cluster_).hold_downs();
}

ring_agreement monitor::agreement() const {
  auto& on = engine::of(*cluster_);
  if (on.has_own_threads() && running() && on.may_wait()) {
    // If that fails, we answer from the copy that is up to a second old.
    static_cast<void>(run_locally(on, [](engine& e, swim::command_id id) {
      e.refresh_peers();
      e.complete(id, {});
    }));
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
  return run_and_wait(on, begin, default_timeout);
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

}  // namespace lifering

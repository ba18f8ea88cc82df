#include <lifering/cluster/monitor.hpp>
#include <lifering/detail/extension.hpp>

#include "cluster/request.hpp"

namespace lifering {
namespace cluster_detail {
namespace {

request<bool> size_request(engine& on, std::size_t n, milliseconds timeout) {
  is_running(on);
  const auto has_enough = [n](const record_list& members) { return members.size() >= n; };
  return {on, [=, &on](const auto& done) {
            on.await_members(has_enough, steady_now() + bounded(timeout, {}), done);
          }};
}

request<result<>> forget_request(engine& on, std::string_view name) {
  return make_request(
      on, [name = std::string(name)](engine& e, swim::command_id id) { e.forget(id, name); });
}

}  // namespace
}  // namespace cluster_detail

using cluster_detail::engine;
using std::chrono::milliseconds;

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
  return engine::of(*cluster_).observed().protocol_lag(cluster_detail::steady_now());
}

std::uint64_t monitor::times_declared_failed() const noexcept {
  return engine::of(*cluster_).observed().times_declared_failed();
}

std::vector<metric> monitor::stats() const {
  std::vector<metric> all =
      to_metrics(engine::of(*cluster_).measure(), cluster_->ring(), agreement());
  for (metric& each : extension(*cluster_).service_metrics())
    all.push_back(std::move(each));
  return all;
}

void monitor::set_health(bool good) const {
  auto& on = engine::of(*cluster_);
  if (is_running(on)) on.post([good](engine& e) { e.report_health(good); });
}

void monitor::set_log_level(log_level level) const noexcept {
  engine::of(*cluster_).log().set_threshold(level);
}

bool monitor::wait_for(std::size_t n, milliseconds timeout) const {
  return cluster_detail::size_request(engine::of(*cluster_), n, timeout).wait();
}

pending_call monitor::wait_for(std::size_t n, milliseconds timeout, callback<bool> done) const {
  const auto asked = cluster_detail::size_request(engine::of(*cluster_), n, timeout);
  return base::answer_later(asked.on.callbacks(), done, asked.begin, false);
}

std::vector<member> monitor::tombstones() const {
  return engine::of(*cluster_).observed().tombstones();
}

ring_agreement monitor::agreement() const {
  const engine& on = engine::of(*cluster_);
  return on.observed().agreement(cluster_->ring(), *on.publisher().records(),
                                 cluster_detail::steady_now());
}

result<> monitor::suspect(std::string_view name) const {
  auto& on = engine::of(*cluster_);
  auto check = check_peer(on, name);
  if (!check.error)
    on.post([name = std::string(name)](engine& e) { e.pass_on(swim::probe_command{name}); });
  return std::move(check).as<void>();
}

result<> monitor::forget(std::string_view name) const {
  return cluster_detail::forget_request(engine::of(*cluster_), name).wait();
}

pending_call monitor::forget(std::string_view name, callback<result<>> done) const {
  return cluster_detail::forget_request(engine::of(*cluster_), name).then(done);
}

}  // namespace lifering

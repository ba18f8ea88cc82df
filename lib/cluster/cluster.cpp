// The functions of lifering::cluster: they check arguments, hand work to the engine, and wait.
#include <lifering/asio.hpp>
#include <lifering/cluster.hpp>

#include "cluster/request.hpp"
#include "cluster/validation.hpp"

namespace lifering {
namespace cluster_detail {

request<result<std::size_t>> join_request(cluster& member, std::vector<std::string> seeds,
                                          milliseconds timeout) {
  for (const auto& seed : seeds)
    throw_if(validate_seed(seed));
  auto& on = engine::of(member);
  if (seeds.empty()) seeds = on.options().seeds;
  return make_request<std::size_t>(
      on, [seeds = std::move(seeds), timeout](engine& e, swim::command_id id) {
        e.join(id, seeds, bounded(timeout));
      });
}

request<result<leave_report>> leave_request(cluster& member, milliseconds timeout) {
  return make_request<leave_report>(engine::of(member), [timeout](engine& e, swim::command_id id) {
    e.leave(id, bounded(timeout));
  });
}

request<result<member_names>> agreed_request(cluster& member, milliseconds timeout) {
  return make_request<member_names>(engine::of(member), [timeout](engine& e, swim::command_id id) {
    e.agree(id, bounded(timeout));
  });
}

namespace {

void change_phase(engine& on, member_phase phase) {
  // It fails only if the member has stopped, and then has no phase.
  static_cast<void>(run_locally(on, [phase](engine& e, swim::command_id id) {
    e.request_phase(phase);
    e.finish(id);
  }));
}

}  // namespace
}  // namespace cluster_detail

using cluster_detail::engine;
using std::chrono::milliseconds;

cluster::cluster(lifering::options options) : engine_(engine::make(std::move(options))) {}

cluster::cluster(const executor& runs_on, lifering::options options)
    : engine_(engine::make(std::move(options), runs_on.inner_, runs_on.threads_)) {}

cluster::~cluster() {
  engine_->abandon();
}

asio::any_io_executor get_executor(const cluster& member) noexcept {
  return engine::of(member).dispatcher().executor();
}

listener cluster::on_any_event(std::function<void(const event&)> function) {
  auto& listeners = engine_->dispatcher();
  return make_listener(listeners, listeners.on_event(std::move(function)));
}

void cluster::start(std::string_view towards) {
  throw_if(engine_->start(*this, towards));
}

result<std::size_t> cluster::join(std::vector<std::string> seeds, milliseconds timeout) {
  const auto begin = cluster_detail::join_request(*this, std::move(seeds), timeout);
  return run_and_wait(*engine_, begin, timeout);
}

result<leave_report> cluster::leave(milliseconds timeout) {
  const auto begin = cluster_detail::leave_request(*this, timeout);
  return run_and_wait(*engine_, begin, timeout);
}

result<member_names> cluster::agreed(milliseconds timeout) {
  const auto begin = cluster_detail::agreed_request(*this, timeout);
  return run_and_wait(*engine_, begin, timeout);
}

void cluster::stop() {
  engine_->stop();
}

ring_view cluster::ring() const noexcept {
  return engine_->publisher().ring();
}

ring_view cluster::ring(std::string_view service) const {
  return engine_->publisher().ring(service);
}

member_view cluster::owner(std::string_view key) const {
  return engine_->publisher().owner(key);
}

std::vector<member> cluster::owners(std::string_view key, std::size_t n) const {
  return engine_->publisher().owners(key, n);
}

bool cluster::owns(std::string_view key) const noexcept {
  return ring().owns(engine_->options().name, key);
}

member_list cluster::members() const {
  return engine_->publisher().members();
}

const std::string& cluster::name() const noexcept {
  return engine_->options().name;
}

member cluster::self() const {
  return swim::to_member(*engine_->state().self);
}

void cluster::update(member_update change) {
  if (!is_running(*engine_)) return;
  auto changed = swim::fields_of(*engine_->state().self);
  throw_if(cluster_detail::apply_update(engine_->options(), change, changed));
  const auto ended = run_locally(
      *engine_,
      [change = std::move(change)](engine& e, swim::command_id id) { e.update(id, change); });
  if (ended.error != errc::stopped && ended.error != errc::canceled) ended.or_throw();
}

void cluster::serve() {
  cluster_detail::change_phase(*engine_, member_phase::serving);
}

void cluster::drain() {
  cluster_detail::change_phase(*engine_, member_phase::draining);
}

}  // namespace lifering

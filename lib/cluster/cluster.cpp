// The functions of lifering::cluster: they check arguments, hand work to the engine, and wait.
#include <climits>
#include <lifering/cluster.hpp>
#include <thread>

#include "cluster/request.hpp"
#include "cluster/test_hooks.hpp"
#include "cluster/validation.hpp"

namespace lifering {
namespace cluster_detail {
namespace {

request<result<std::size_t>> join_request(engine& impl, std::vector<std::string> seeds,
                                          milliseconds timeout) {
  for (const auto& seed : seeds)
    throw_if(validate_seed(seed));
  if (seeds.empty()) seeds = impl.options().seeds;
  return make_request<std::size_t>(impl, &engine::join, std::move(seeds), clamp_timeout(timeout));
}

request<result<leave_report>> leave_request(engine& impl, milliseconds timeout) {
  return make_request<leave_report>(impl, &engine::leave, clamp_timeout(timeout));
}

/// Prepares the operation behind cluster::wait_for_termination(), which completes when the member
/// has left or stopped.
request<result<>> end_request(engine& impl) {
  return {impl, [&impl](const auto& done) { impl.await_end(done); }};
}

request<result<>> update_request(engine& impl, member_update change) {
  if (!check_running(impl)) return ended_request(impl, {errc::stopped});
  auto changed = swim::fields_of(*impl.state().self);
  throw_if(apply_update(impl.options(), change, changed));
  return make_request(impl, &engine::update, std::move(change));
}

}  // namespace

shared_threads::shared_threads()
    : threads_(std::make_shared<member_threads>(true, base::signal_mask::of_library())) {}

std::unique_ptr<cluster> shared_threads::make_member(options config) const {
  return std::unique_ptr<cluster>(new cluster(std::move(config), threads_));
}

void set_ring_gather(const cluster& member, milliseconds time) {
  engine::of(member).publisher().set_ring_gather(time);
}

void set_event_queue_size(const cluster& member, std::size_t events) {
  engine::of(member).dispatcher().max_set_events(events);
}

void post_to_protocol_thread(const cluster& member, std::function<void()> work) {
  engine::of(member).post([work = std::move(work)](engine&) { work(); });
}

}  // namespace cluster_detail

using cluster_detail::engine;
using cluster_detail::make_request;
using std::chrono::milliseconds;

cluster::cluster(lifering::options options) : cluster(std::move(options), nullptr) {}

cluster::cluster(lifering::options options, std::shared_ptr<cluster_detail::member_threads> shared)
    : engine_(engine::make(std::move(options), std::move(shared))) {}

cluster::~cluster() {
  // `leave_callers_` counts the calls of begin_leave() that are in progress. Adding INT_MIN makes
  // it negative, which tells later calls to do nothing. We then wait for the calls in progress to
  // return. Spinning is fine, because begin_leave() never blocks.
  leave_callers_ += INT_MIN;
  while (leave_callers_ != INT_MIN && !engine_->is_forked_child())
    std::this_thread::yield();
  engine_->shut_down();
}

listener cluster::on_any_event(std::function<void(const event&)> function) {
  return add_listener(*engine_, std::move(function));
}

cluster& cluster::start(std::string_view towards) {
  engine_->start(*this, towards);
  return *this;
}

result<std::size_t> cluster::join(std::vector<std::string> seeds, milliseconds timeout) {
  return cluster_detail::join_request(*engine_, std::move(seeds), timeout).wait();
}

pending_call cluster::join(std::vector<std::string> seeds, callback<result<std::size_t>> done) {
  return cluster_detail::join_request(*engine_, std::move(seeds), default_timeout).then(done);
}

pending_call cluster::join(std::vector<std::string> seeds, milliseconds timeout,
                           callback<result<std::size_t>> done) {
  return cluster_detail::join_request(*engine_, std::move(seeds), timeout).then(done);
}

void cluster::serve_when_joined() {
  static_cast<void>(make_request(*engine_, &engine::serve_when_joined).wait());
}

pending_call cluster::serve_when_joined(callback<result<>> done) {
  return make_request(*engine_, &engine::serve_when_joined).then(done);
}

void cluster::begin_leave(milliseconds timeout) noexcept {
  if (++leave_callers_ > 0) engine_->begin_leave(timeout);
  --leave_callers_;
}

result<> cluster::wait_for_termination() {
  return cluster_detail::end_request(*engine_).wait();
}

pending_call cluster::wait_for_termination(callback<result<>> done) {
  return cluster_detail::end_request(*engine_).then(done);
}

result<leave_report> cluster::leave(milliseconds timeout) {
  return cluster_detail::leave_request(*engine_, timeout).wait();
}

pending_call cluster::leave(callback<result<leave_report>> done) {
  return cluster_detail::leave_request(*engine_, default_leave_timeout).then(done);
}

pending_call cluster::leave(milliseconds timeout, callback<result<leave_report>> done) {
  return cluster_detail::leave_request(*engine_, timeout).then(done);
}

result<member_names> cluster::await_agreement(milliseconds timeout) {
  return cluster_detail::agreed_request(*engine_, timeout).wait();
}

pending_call cluster::await_agreement(callback<result<member_names>> done) {
  return cluster_detail::agreed_request(*engine_, default_timeout).then(done);
}

pending_call cluster::await_agreement(milliseconds timeout, callback<result<member_names>> done) {
  return cluster_detail::agreed_request(*engine_, timeout).then(done);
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
  return engine_->publisher().cluster_ring().owner(key);
}

std::vector<member> cluster::owners(std::string_view key, std::size_t n) const {
  return engine_->publisher().cluster_ring().owners(key, n);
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

readiness cluster::readiness() const {
  return compute_readiness(engine_->current_readiness_inputs(), engine_->options());
}

void cluster::update(member_update change) {
  const auto ended = cluster_detail::update_request(*engine_, std::move(change)).wait();
  if (ended.error != errc::stopped && ended.error != errc::canceled) ended.or_throw();
}

pending_call cluster::update(member_update change, callback<result<>> done) {
  return cluster_detail::update_request(*engine_, std::move(change)).then(done);
}

// serve() and drain() ignore the result, because their only error is that the member has stopped.

void cluster::serve() {
  static_cast<void>(make_request(*engine_, &engine::set_phase, member_phase::serving).wait());
}

pending_call cluster::serve(callback<result<>> done) {
  return make_request(*engine_, &engine::set_phase, member_phase::serving).then(done);
}

void cluster::drain() {
  static_cast<void>(make_request(*engine_, &engine::set_phase, member_phase::draining).wait());
}

pending_call cluster::drain(callback<result<>> done) {
  return make_request(*engine_, &engine::set_phase, member_phase::draining).then(done);
}

}  // namespace lifering

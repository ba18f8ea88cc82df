#include "internal/host.hpp"

#include <lifering/detail/throw_if.hpp>

#include "base/run_catching.hpp"
#include "cluster/api/request.hpp"
#include "cluster/signals.hpp"

namespace lifering {

using cluster_detail::cluster_driver;

/// A completion that passes the result to `done` through the mailbox. Null if `done` is empty.
template <class Result>
static std::shared_ptr<async_detail::completion<Result>> through(
    std::shared_ptr<base::mailbox> box, std::function<void(const Result&)> done) {
  if (!done) return nullptr;
  return base::continue_with<Result>([box = std::move(box), done = std::move(done)](Result ended) {
    box->post(std::bind_front(done, std::move(ended)));
  });
}

host::host(const cluster& member, component& attached, std::string name)
    : cluster_(member), component_(attached) {
  cluster_driver::of(member).components().attach(attached, std::move(name), has_new_view_);
}

void host::stop() {
  if (std::exchange(is_stopped_, true)) return;
  cluster_driver& driver = cluster_driver::of(cluster_);
  for (const listener& each : listeners_)
    each.remove();
  driver.components().detach(component_);
  driver.request_commit();
  mailbox_->close();
  if (thread_.get_id() == std::this_thread::get_id()) thread_.detach();
  thread_ = {};
  if (withdrawal_.empty()) return;
  driver.is_protocol_thread() ? advertise({}, nullptr) : advertise({});
}

void host::require_unique(const std::string& error) const {
  if (cluster_driver::of(cluster_).components().has_older_namesake(component_))
    throw_if(problem{errc::name_in_use, error});
}

std::size_t host::count_alike() const {
  return cluster_driver::of(cluster_).components().count_alike(component_);
}

cluster_view host::view(std::string_view service) const {
  const cluster_driver& driver = cluster_driver::of(cluster_);
  has_new_view_ = false;
  // The state comes first, so that the members are no older than the join that allows a bootstrap.
  const bool is_running = driver.is_running();
  const auto state = driver.state();
  cluster_view current = driver.publisher().view(service);
  const member* const self = current.members.find(cluster_.name());
  current.self = self != nullptr ? *self : swim::to_member(*state.self);
  current.is_running = is_running;
  current.awaits_name = state.lifecycle.incumbent.has_value();
  current.may_bootstrap = is_running && state.lifecycle.may_bootstrap;
  return current;
}

void host::on_event(std::function<void(const event&)> function) {
  cluster_driver& driver = cluster_driver::of(cluster_);
  const auto events = driver.components().events();
  listeners_.push_back(cluster_detail::add_listener(*events, std::move(function)));
  driver.dispatcher().copy_events_to(events);
}

void host::report(std::optional<component_report> condition) const {
  cluster_driver& driver = cluster_driver::of(cluster_);
  if (driver.components().report(component_, std::move(condition))) driver.request_commit();
}

void host::report_health(component_health health) const {
  cluster_driver& driver = cluster_driver::of(cluster_);
  if (!driver.components().report_health(component_, health)) return;
  // The application's server is listening now, but the member may wait much longer for its peers.
  if (health == component_health::good) cluster_detail::signal_watch::retake_signals();
  driver.request_commit();
}

member_update host::replace_services(service_map entries) {
  if (entries.empty()) return {.services = std::exchange(withdrawal_, {})};
  for (const auto& [name, value] : entries)
    withdrawal_.emplace(name, "");
  entries.insert(withdrawal_.begin(), withdrawal_.end());
  return {.services = std::move(entries)};
}

void host::advertise(const service_map& entries) {
  if (entries.empty() && withdrawal_.empty()) return;
  cluster_detail::update_and_wait(cluster_driver::of(cluster_), replace_services(entries));
}

void host::advertise(const service_map& entries, std::function<void(const result<>&)> done) {
  const auto completion = through(mailbox_, std::move(done));
  const result<> begun = base::run_catching([&] {
    update_request(cluster_driver::of(cluster_), replace_services(entries)).begin(completion);
  });
  if (!begun && completion) completion->complete(begun);
}

void host::on_query(std::string topic, std::function<void(const incoming_query&)> handler) const {
  cluster_driver::of(cluster_).components().on_query(component_, std::move(topic),
                                                     std::move(handler));
}

void host::query(question req, std::chrono::milliseconds timeout,
                 std::function<void(const result<query_result>&)> done) const {
  const auto step = [req = std::move(req), timeout](cluster_driver& self, swim::command_id id) {
    self.forward_command(swim::query_command{id, req, cluster_detail::protocol_timeout(timeout),
                                             /*may_be_large=*/true});
  };
  cluster_detail::make_request<query_result>(cluster_driver::of(cluster_), step)
      .begin(through(mailbox_, std::move(done)));
}

result<std::size_t> host::max_query_size() const {
  cluster_driver& driver = cluster_driver::of(cluster_);
  if (auto check = check_peer(driver, std::nullopt); check.error) return failure(check.status());
  return driver.state().max_query_payload;
}

std::shared_ptr<net::lent_stream> host::dial(const endpoint& to) const {
  auto lent = std::make_shared<net::lent_stream>();
  cluster_driver::of(cluster_).post([lent, to](cluster_driver& driver) { driver.dial(lent, to); });
  return lent;
}

void host::start(std::string_view thread_name, base::mailbox::step advance,
                 const base::signal_mask& mask) {
  thread_ = base::start_thread(
      thread_name, mask, [box = mailbox_, advance = std::move(advance)] { box->run(advance); });
}

const base::logger& log_of(const cluster& member) noexcept {
  return cluster_driver::of(member).log();
}

const std::shared_ptr<base::callback_thread>& callbacks_of(const cluster& member) noexcept {
  return cluster_driver::of(member).callbacks();
}

void for_each_component(const cluster& member, const std::function<void(component&)>& function) {
  cluster_driver::of(member).components().for_each(function);
}

}  // namespace lifering

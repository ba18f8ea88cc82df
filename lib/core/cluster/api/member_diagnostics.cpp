#include "internal/member_diagnostics.hpp"

#include <algorithm>
#include <lifering/detail/throw_if.hpp>

#include "cluster/api/request.hpp"

namespace lifering {

using cluster_detail::cluster_driver;

namespace {

/// Appends a gauge for each key that is pinned to the member, and for each ring segment that the
/// balancer has assigned to it. A further gauge reports if the member takes no other keys.
void add_claim_metrics(const member& subject, std::vector<metric>& metrics) {
  const ring_claims& claims = subject.claims;
  const auto add = [&](const char* name, const char* help, decltype(metric::labels) labels) {
    labels.emplace_back("member", subject.name);
    metrics.push_back({name, help, labels, false, subject.takes_keys() ? 1.0 : 0.0});
  };
  for (const auto& [key, generation] : claims.pins)
    add("routing_pin",
        "Whether the member that a key is pinned to is available to own keys (1) or not (0). "
        "There is one series per pinned key.",
        {{"key", key}});
  for (const std::uint32_t segment : claims.segments) {
    add("routing_claim",
        "Whether the member that claimed a hash ring segment is available to own keys (1) or not "
        "(0). There is one series per claim.",
        {{"segment", std::to_string(segment)}});
  }
  if (claims.dedicated || claims.claims_only)
    add("routing_dedicated",
        "Whether a dedicated member is available to own keys (1) or not (0). A dedicated member "
        "serves only the keys that are explicitly assigned to it.",
        {});
}

}  // namespace

std::optional<endpoint> member_diagnostics::incumbent() const {
  return cluster_driver::of(*cluster_).state().lifecycle.incumbent;
}

member_condition member_diagnostics::condition() const {
  return cluster_driver::of(*cluster_).condition();
}

bool member_diagnostics::warming_up() const noexcept {
  const cluster_driver& driver = cluster_driver::of(*cluster_);
  return !driver.is_forked_child() && driver.state().lifecycle.is_warming_up;
}

std::vector<member> member_diagnostics::owners(std::string_view service, std::string_view key,
                                               std::size_t n) const {
  return cluster_driver::of(*cluster_).publisher().ring_of(service)->owners(key, n);
}

std::vector<member> member_diagnostics::missing() const {
  return cluster_driver::of(*cluster_).observed().missing();
}

std::vector<member> member_diagnostics::recently_failed() const {
  return cluster_driver::of(*cluster_).observed().recently_failed();
}

std::set<std::string> member_diagnostics::left_members() const {
  std::set<std::string> names;
  for (const swim::view_entry& each : cluster_driver::of(*cluster_).observed().tombstone_entries())
    if (each.state == member_state::left) names.emplace(each.record->name());
  return names;
}

std::vector<member> member_diagnostics::unreplaced() const {
  return cluster_driver::of(*cluster_).observed().unreplaced();
}

std::future<result<inspection>> member_diagnostics::inspect(const endpoint& address) const {
  if (address.port == 0 || address.is_unspecified() || address.is_multicast())
    throw_if(
        problem{errc::invalid_address, "invalid member address " + address.to_string() +
                                           ": expected a unicast IP address and a nonzero port"});
  const auto step = [address](cluster_driver& self, swim::command_id id) {
    self.forward_command(swim::inspect_command{id, address});
  };
  const auto found = std::make_shared<std::promise<result<inspection>>>();
  auto future = found->get_future();
  cluster_detail::make_request<inspection>(cluster_driver::of(*cluster_), step)
      .begin(base::continue_with<result<inspection>>(
          [found](result<inspection> ended) { found->set_value(std::move(ended)); }));
  return future;
}

seed_lookups member_diagnostics::seeds() const {
  return cluster_driver::of(*cluster_).observed().seeds();
}

std::vector<endpoint> member_diagnostics::failing_seeds() const {
  return cluster_driver::of(*cluster_).observed().failing_seeds();
}

std::vector<rejection> member_diagnostics::rejections() const {
  return cluster_driver::of(*cluster_).observed().rejections();
}

std::string member_diagnostics::reason_to_distrust_ring() const {
  const cluster_driver& driver = cluster_driver::of(*cluster_);
  return cluster_detail::reason_to_distrust_ring(driver.current_readiness_inputs(), true);
}

std::map<std::string, component_report> member_diagnostics::component_reports() const {
  return cluster_driver::of(*cluster_).components().reports();
}

std::vector<metric> member_diagnostics::component_metrics() const {
  std::vector<metric> all;
  cluster_driver::of(*cluster_).components().for_each(
      [&](component& each) { each.add_metrics(all); });
  for (const member& each : cluster_->members())
    add_claim_metrics(each, all);
  std::ranges::stable_sort(all, {}, &metric::name);
  return all;
}

std::vector<held_keys> member_diagnostics::list_held_keys(std::size_t limit) const {
  std::vector<held_keys> all;
  cluster_driver::of(*cluster_).components().for_each([&](component& each) {
    if (auto held = each.list_keys(limit)) all.push_back(*std::move(held));
  });
  return all;
}

}  // namespace lifering

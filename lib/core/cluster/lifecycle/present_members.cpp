#include "cluster/lifecycle/present_members.hpp"

#include <algorithm>

#include "base/check.hpp"
#include "ring/claims.hpp"

namespace lifering::cluster_detail {
namespace {

/// Whether the member belongs in the hash ring, because it is present and serving.
bool in_ring(const swim::record* record) noexcept {
  return record != nullptr && record->present() && record->phase == member_phase::serving;
}

/// Decodes only the named services of a record, which is cheaper than to_member().
service_map services_of(const swim::record& record) {
  service_map services;
  swim::from_text(record.text(swim::text_field::services), services);
  return services;
}

/// A hash of the services that this member offers. present_members::services_digest() is the sum of
/// these hashes over all members.
std::uint64_t digest_of_services(const swim::record* record) {
  if (!in_ring(record)) return 0;
  std::uint64_t sum = 0;
  for (const auto& [service, address] : services_of(*record))
    sum += ring_detail::hash64{8}.add(record->name()).add(service).value();
  return sum;
}

/// Whether this change of a member changes the ring. `before` is null for a new member.
bool changes_ring(const swim::record* before, const swim::record* after) {
  if (in_ring(before) != in_ring(after)) return true;
  return in_ring(after) &&
         (before->weight != after->weight || before->zone() != after->zone() ||
          before->epoch != after->epoch ||
          before->text(swim::text_field::claims) != after->text(swim::text_field::claims));
}

}  // namespace

swim::record_ptr find_member(const record_list& members, std::string_view name) {
  const auto position = std::ranges::lower_bound(members, name, {}, &swim::record::name);
  return position != members.end() && (*position)->name() == name ? *position : nullptr;
}

swim::record_ptr present_members::apply(swim::record_ptr record) {
  if (!draft_) draft_ = std::make_shared<record_list>(*published_);
  auto& members = *draft_;
  const auto position = std::ranges::lower_bound(members, record->name(), {}, &swim::record::name);
  const bool known = position != members.end() && (*position)->name() == record->name();
  swim::record_ptr before = known ? *position : nullptr;
  const bool is_ring_change = changes_ring(before.get(), record.get());
  const auto services_change = digest_of_services(record.get()) - digest_of_services(before.get());
  if (is_ring_change) ++ring_changes_;
  if (is_ring_change || services_change != 0) ++total_ring_changes_;
  services_digest_ += services_change;
  if (known && record->present()) {
    *position = std::move(record);
  } else if (known) {
    members.erase(position);
  } else if (record->present()) {
    members.insert(position, std::move(record));
  }
  return before;
}

present_members::list present_members::publish() {
  if (draft_) {
    draft_->shrink_to_fit();  // In a stable cluster this list is kept for a long time.
    published_ = std::exchange(draft_, nullptr);
  }
  return published_;
}

void present_members::set_outdated(bool is_outdated) noexcept {
  if (std::exchange(is_outdated_, is_outdated) != is_outdated) request_rebuild();
}

void present_members::request_rebuild() noexcept {
  // The build may take as long as if all members had changed.
  ring_changes_ += published_->size() + 1;
  ++total_ring_changes_;
}

std::vector<ring_node> ring_nodes(const record_list& members, std::string_view service,
                                  const placement_options& placement) {
  std::vector<ring_node> nodes;
  nodes.reserve(members.size());
  for (const auto& each : members) {
    if (!in_ring(each.get())) continue;
    if (!service.empty() && !services_of(*each).contains(service)) continue;
    ring_node node{std::string(each->name()), each->weight, std::string(each->zone()), each->epoch};
    swim::from_text(each->text(swim::text_field::claims), node.claims);
    // Every member validates its own claims, so only a forged record has invalid ones.
    if (ring_detail::check_claims(placement, node)) node.claims = {};
    nodes.push_back(std::move(node));
  }
  return nodes;
}

}  // namespace lifering::cluster_detail

namespace lifering {

member_list::member_list() : member_list(std::vector<member>()) {}

member_list::member_list(std::vector<member> members)
    : members_(std::make_shared<const std::vector<member>>(std::move(members))) {
  LIFERING_CHECK(std::ranges::is_sorted(*members_, {}, &member::name));
}

const member* member_list::find(std::string_view name) const noexcept {
  const auto position = std::ranges::lower_bound(*members_, name, std::less<>(), &member::name);
  return position != end() && position->name == name ? &*position : nullptr;
}

}  // namespace lifering

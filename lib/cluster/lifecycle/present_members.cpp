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

/// Decodes only the named services and the claims of a record, which is cheaper than to_member().
member services_and_claims(const swim::record& record) {
  member result;
  swim::from_text(record.text(swim::text_field::services), result.services);
  swim::from_text(record.text(swim::text_field::claims), result.claims);
  return result;
}

/// A hash of the services that this member offers, and of its claims on their rings.
/// present_members::services_digest() is the sum of these hashes over all members.
std::uint64_t digest_of_services(const swim::record* record) {
  if (!in_ring(record) || record->text(swim::text_field::services).empty()) return 0;
  const member decoded = services_and_claims(*record);
  std::uint64_t sum = 0;
  for (const auto& [service, address] : decoded.services) {
    const ring_node node{.name = std::string(record->name()), .claims = decoded.claims_on(service)};
    ring_detail::hash64 term{8};
    term.add(node.name).add(service).add(node.claims.segment_bits);
    sum += term.add(ring_detail::digest_of_claims(node)).value();
  }
  return sum;
}

bool have_same_cluster_ring_claims(const swim::record& a, const swim::record& b) {
  return a.text(swim::text_field::claims) == b.text(swim::text_field::claims) ||
         services_and_claims(a).claims_on() == services_and_claims(b).claims_on();
}

/// Whether this change of a member changes the ring. `before` is null for a new member.
bool changes_ring(const swim::record* before, const swim::record* after) {
  if (in_ring(before) != in_ring(after)) return true;
  return in_ring(after) &&
         (before->weight != after->weight || before->zone() != after->zone() ||
          before->epoch != after->epoch || !have_same_cluster_ring_claims(*before, *after));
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
  if (changes_ring(before.get(), record.get())) ++ring_changes_;
  services_digest_ += digest_of_services(record.get()) - digest_of_services(before.get());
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

std::vector<ring_node> ring_nodes(const record_list& members, std::string_view service,
                                  placement_options& placement) {
  std::vector<ring_node> nodes;
  nodes.reserve(members.size());
  unsigned fewest_bits = 0;
  for (const auto& each : members) {
    if (!in_ring(each.get())) continue;
    ring_claims claims;
    if (!service.empty() || !each->text(swim::text_field::claims).empty()) {
      const member decoded = services_and_claims(*each);
      if (!service.empty() && !decoded.services.contains(service)) continue;
      claims = decoded.claims_on(service);
    }
    const unsigned bits = std::exchange(claims.segment_bits, 0);
    if (bits != 0 && (fewest_bits == 0 || bits < fewest_bits)) fewest_bits = bits;
    nodes.push_back({std::string(each->name()), each->weight, std::string(each->zone()),
                     each->epoch, std::move(claims)});
  }
  if (!service.empty() && fewest_bits != 0) placement = placement_options::slots(fewest_bits);
  // A member's claims are the segments and keys that are explicitly assigned to it. If they are
  // invalid for this ring, we first ignore the claimed segments. If check_claims() still finds a
  // problem, we ignore all claims of that member.
  for (ring_node& node : nodes) {
    if (ring_detail::check_claims(placement, node)) node.claims.segments.clear();
    if (ring_detail::check_claims(placement, node)) node.claims = {};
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

#include "cache/group/bootstrapper.hpp"

#include <utility>

namespace lifering::cache_detail {
namespace {

/// How long the bootstrap of a group waits for cluster members that have not yet announced the
/// address of a cache node, but may be about to.
constexpr duration address_wait_time = std::chrono::seconds{2};

}  // namespace

void bootstrapper::observe(const gossip_view& gossip) {
  may_bootstrap_ = gossip.may_bootstrap;
  all_have_address_ = gossip.all_have_address;
  if (view_.current().group_id != 0) return;
  // Wait up to outage_limit() to hear from each node that gossip lists. Nodes that appear more
  // than that long after our first use are left out here, so that a stream of short-lived nodes
  // can't postpone the bootstrap forever.
  const duration allowed = context_.outage_limit();
  for (const auto& [address, since] : gossip_.all()) {
    if (!used_since_ || since < *used_since_ + allowed) unheard_[address] = since + allowed;
  }
}

void bootstrapper::saw_incompatible_group(std::string difference) {
  incompatibility_ = std::move(difference);
  incompatible_until_ = context_.now + context_.reconnect_time();
  forbid_until(incompatible_until_);
}

std::string_view bootstrapper::incompatibility() const {
  const bool applies = view_.current().group_id == 0 && context_.now < incompatible_until_;
  return applies ? std::string_view(incompatibility_) : std::string_view();
}

bool bootstrapper::advance() {
  const view& own_view = view_.current();
  const instant now = context_.now;
  if (own_view.group_id != 0) {
    unheard_.clear();
    return false;
  }
  std::erase_if(unheard_, [&](const auto& each) {
    return now >= each.second || own_view.has_address(each.first);
  });
  std::erase_if(nodes_with_group_, [&](node_id id) { return !routes_.reaches(id); });
  if (!nodes_with_group_.empty()) forbid_until(now + context_.settings.lease);

  if (!used_since_ || !may_bootstrap_ || now < forbidden_until_) return false;
  if (!all_have_address_ && now < *used_since_ + address_wait_time) return false;
  return view_.agreed() && unheard_.empty() &&
         gossip_.has_only_members_since(now - context_.outage_limit(), own_view) &&
         2 * own_view.members.size() > gossip_.all().size() + 1;
}

}  // namespace lifering::cache_detail

#include "cache/group/founding.hpp"

#include <utility>

namespace lifering::cache_detail {
namespace {

/// How long a founder waits for members that have not published a node, and may be about to.
constexpr duration publishing_time = std::chrono::seconds{2};

}  // namespace

void founding::observe(const gossip_view& told) {
  gossip_allows_ = told.may_found;
  all_advertise_ = told.all_advertise;
  if (view_.current().origin != 0) return;
  // Newcomers that keep appearing and vanishing must not postpone the founding for ever.
  const duration allowed = shared_.settings.partition_timeout;
  for (const auto& [address, since] : gossip_.all()) {
    if (!used_since_ || since < *used_since_ + allowed) unheard_[address] = since + allowed;
  }
}

void founding::saw_incompatible_group(std::string difference) {
  difference_ = std::move(difference);
  differs_until_ = shared_.now + shared_.reconnect_time();
  forbid_until(differs_until_);
}

std::string_view founding::incompatibility() const {
  const bool applies = view_.current().origin == 0 && shared_.now < differs_until_;
  return applies ? std::string_view(difference_) : std::string_view();
}

bool founding::advance() {
  const view& ours = view_.current();
  const instant now = shared_.now;
  std::erase_if(unheard_, [&](const auto& each) {
    return ours.origin != 0 || now >= each.second || ours.has_address(each.first);
  });
  std::erase_if(grouped_, [&](session_id id) { return ours.origin != 0 || !routes_.reaches(id); });
  if (!grouped_.empty()) forbid_until(now + shared_.settings.lease);

  if (ours.origin != 0 || !used_since_ || !gossip_allows_ || now < forbidden_until_) return false;
  if (!all_advertise_ && now < *used_since_ + publishing_time) return false;
  return view_.agreed() && unheard_.empty() &&
         gossip_.has_only_members_since(now - shared_.settings.partition_timeout, ours) &&
         2 * ours.members.size() > gossip_.all().size() + 1;
}

}  // namespace lifering::cache_detail

#include "cluster/events/roster.hpp"

#include <algorithm>
#include <utility>

#include "base/check.hpp"

namespace lifering::cluster_detail {
namespace {

bool in_ring(const swim::record* subject) noexcept {
  return subject != nullptr && subject->present() && subject->phase == member_phase::serving;
}

/// Whether this change of a member changes the ring. `before` is null for a new member.
bool changes_ring(const swim::record* before, const swim::record* after) noexcept {
  if (in_ring(before) != in_ring(after)) return true;
  return in_ring(after) && (before->weight != after->weight || before->zone() != after->zone() ||
                            before->epoch != after->epoch);
}

}  // namespace

swim::record_ptr find_member(const record_list& in, std::string_view name) {
  const auto position = std::ranges::lower_bound(in, name, {}, &swim::record::name);
  return position != in.end() && (*position)->name() == name ? *position : nullptr;
}

swim::record_ptr roster::apply(swim::record_ptr subject) {
  if (!draft_) draft_ = std::make_shared<record_list>(*published_);
  auto& members = *draft_;
  const auto position = std::ranges::lower_bound(members, subject->name(), {}, &swim::record::name);
  const bool known = position != members.end() && (*position)->name() == subject->name();
  swim::record_ptr before = known ? *position : nullptr;
  if (changes_ring(before.get(), subject.get())) ++ring_changes_;
  if (subject->present()) {
    if (known) {
      *position = std::move(subject);
    } else {
      members.insert(position, std::move(subject));
    }
  } else if (known) {
    members.erase(position);
  }
  return before;
}

roster::list roster::publish() {
  if (draft_) {
    draft_->shrink_to_fit();  // In a stable cluster this list is kept for a long time.
    published_ = std::exchange(draft_, nullptr);
  }
  return published_;
}

std::size_t roster::take_ring_changes() noexcept {
  return std::exchange(ring_changes_, 0);
}

std::vector<ring_node> ring_nodes(const record_list& members) {
  std::vector<ring_node> nodes;
  nodes.reserve(members.size());
  for (const auto& each : members) {
    if (in_ring(each.get()))
      nodes.push_back(
          {std::string(each->name()), each->weight, std::string(each->zone()), each->epoch});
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

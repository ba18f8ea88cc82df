#include "handoff/sides.hpp"

#include <algorithm>
#include <lifering/ring/hash.hpp>
#include <utility>

namespace lifering::handoff_detail {

side side_of(const std::vector<std::string>& names) {
  side members;
  for (const std::string& name : names)
    members.push_back(crc32(name));
  std::ranges::sort(members);
  return members;
}

bool overlap(const side& one, const side& other) {
  return std::ranges::any_of(
      one, [&](std::uint32_t member) { return std::ranges::binary_search(other, member); });
}

bool pedigree::outranks(const pedigree& other) const {
  if (was_used != other.was_used) return was_used;
  // One side has given up the older copy, as when its holder was paused, and uses the newer one.
  if (overlap(members, other.members)) return created_at > other.created_at;
  if (members.size() != other.members.size()) return members.size() > other.members.size();
  return members < other.members;
}

bool side_tracker::observe() {
  const auto& present = context_.cluster.peers;
  for (auto each = peers_.begin(); each != peers_.end();) {
    peer& known = each->second;
    const auto found = present.find(each->first);
    const bool is_absent = found == present.end();
    if (is_absent) known.state = standing::lost;
    const bool is_gone = is_absent ? known.record.phase == member_phase::draining ||
                                         peers_.size() > present.size() + max_lost
                                   : found->second.epoch != known.record.epoch;
    each = is_gone ? peers_.erase(each) : std::next(each);
  }
  bool has_return = false;
  for (const auto& [name, record] : present) {
    peer& known = peers_.try_emplace(name, peer{record, standing::arrived}).first->second;
    known.record = record;
    if (known.state != standing::lost) continue;
    known.state = standing::returned;
    has_return = true;
  }
  rebuild();
  return has_return;
}

void side_tracker::admit_peers() {
  for (auto& [name, known] : peers_) {
    if (known.state != standing::lost) known.state = standing::on_our_side;
  }
  rebuild();
}

bool side_tracker::has_outsiders() const {
  return side_->size() <= context_.cluster.peers.size();
}

bool side_tracker::has_lost_peers() const {
  return count(standing::lost) > 0;
}

bool side_tracker::is_healing() const {
  return count(standing::returned) > 0;
}

bool side_tracker::is_larger() const {
  return side_->size() > count(standing::lost) + count(standing::returned);
}

std::size_t side_tracker::count(standing state) const {
  return static_cast<std::size_t>(std::ranges::count_if(
      peers_, [state](const auto& each) { return each.second.state == state; }));
}

void side_tracker::rebuild() {
  std::vector<std::string> names{context_.self};
  for (const auto& [name, known] : peers_) {
    if (known.state == standing::on_our_side) names.push_back(name);
  }
  side next = side_of(names);
  if (!side_ || *side_ != next) side_ = std::make_shared<const side>(std::move(next));
}

}  // namespace lifering::handoff_detail

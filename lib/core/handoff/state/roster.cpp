#include "handoff/state/roster.hpp"

#include <algorithm>

namespace lifering::handoff_detail {

roster::news roster::observe() {
  news found;
  for (auto& [process, known] : peers_) {
    if (known.state == standing::lost || process_named(known.name) == process) continue;
    known.state = standing::lost;
    known.lost_at = context_.now;
    found.has_departure = true;
    found.has_failure |= !known.is_draining;
  }
  std::erase_if(peers_, [this](const auto& each) {
    return each.second.state == standing::lost &&
           (each.second.is_draining || peers_.size() > context_.cluster.peers.size() + max_lost);
  });
  for (const auto& [name, record] : context_.cluster.peers) {
    const auto [at, is_new] = peers_.try_emplace(process_of(name, record.epoch), name);
    peer& known = at->second;
    if (is_new || known.state == standing::lost) known.arrived_at = context_.now;
    known.is_draining = record.phase == member_phase::draining;
    if (known.state != standing::lost) continue;
    known.state = standing::returned;
    found.has_return = true;
  }
  lost_ = returned_ = 0;
  for (const auto& [process, known] : peers_) {
    // A process whose name has another one now can't return.
    if (known.state == standing::lost && !context_.cluster.peers.contains(known.name)) ++lost_;
    if (known.state == standing::returned) ++returned_;
  }
  return found;
}

void roster::end_heal() {
  for (auto& [process, known] : peers_) {
    if (known.state == standing::returned) known.state = standing::present;
  }
  returned_ = 0;
}

const std::string* roster::name_of(process_id process) const {
  const auto found = peers_.find(process);
  return found == peers_.end() || found->second.state == standing::lost ? nullptr
                                                                        : &found->second.name;
}

process_id roster::process_named(std::string_view name) const {
  const auto found = context_.cluster.peers.find(name);
  return found == context_.cluster.peers.end() ? 0 : process_of(name, found->second.epoch);
}

bool roster::has_failed(process_id process) const {
  return peers_.contains(process) && name_of(process) == nullptr;
}

milliseconds roster::known_for(process_id process) const {
  const std::string* const name = name_of(process);
  if (name == nullptr || context_.cluster.peers.at(*name).is_suspect) return {};
  return context_.now - peers_.at(process).arrived_at;
}

std::uint32_t roster::side() const {
  return static_cast<std::uint32_t>(context_.cluster.peers.size() + 1 - returned_);
}

bool roster::is_larger() const {
  instant first_loss = instant::max();
  for (const auto& [process, known] : peers_) {
    if (known.state == standing::returned) first_loss = std::min(first_loss, known.lost_at);
  }
  const auto is_on_other_side = [first_loss](const auto& each) {
    return each.second.state != standing::present &&
           each.second.lost_at >= first_loss - 2 * max_silence;
  };
  return std::cmp_greater(side(), std::ranges::count_if(peers_, is_on_other_side));
}

}  // namespace lifering::handoff_detail

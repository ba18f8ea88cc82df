#include "cluster/lifecycle/owned_keys.hpp"

#include <algorithm>
#include <bit>
#include <utility>

namespace lifering::cluster_detail {

owned_keys::owned_keys(const owned_keys& previous,
                       std::shared_ptr<const ring_detail::snapshot> ring, std::string_view name,
                       revision current)
    : ring_(std::move(ring)), self_(ring_->find(name)) {
  const placement_options& placement = ring_->placement();
  if (self_ == ring_detail::no_node) return;
  if (placement.kind != placement_kind::slots) {  // We can't tell which keys have stayed.
    last_acquisition_ = current;
    return;
  }
  shift_ = 32 - placement.segment_bits;
  const bool has_history = !previous.blocks_.empty();
  const ring_detail::owner_table& table = ring_->table();
  const std::uint32_t segment_count = 1U << (32 - shift_);
  blocks_.resize((segment_count + block_size - 1) / block_size);
  for (std::uint32_t segment = 0; segment < segment_count; ++segment) {
    if (table.owner_at(segment << shift_) != self_) continue;
    block& entry = blocks_[segment / block_size];
    if (entry.owned == 0) entry.owned_before = static_cast<std::uint32_t>(acquired_in_.size());
    entry.owned |= 1U << segment % block_size;
    const revision* const earlier = has_history ? previous.find(segment) : nullptr;
    acquired_in_.push_back(earlier != nullptr ? *earlier : current);
  }
  acquired_in_.shrink_to_fit();
  if (!acquired_in_.empty()) last_acquisition_ = std::ranges::max(acquired_in_);
}

const revision* owned_keys::find(std::uint32_t segment) const noexcept {
  const auto [owned, owned_before] = blocks_[segment / block_size];
  const std::uint32_t bit = 1U << segment % block_size;
  if ((owned & bit) == 0) return nullptr;
  return &acquired_in_[owned_before + static_cast<std::uint32_t>(std::popcount(owned & (bit - 1)))];
}

std::optional<std::uint64_t> owned_keys::since(std::string_view key,
                                               token_state tokens) const noexcept {
  if (key.empty() || self_ == ring_detail::no_node) return std::nullopt;
  const ring_detail::owner_table& table = ring_->table();
  if (blocks_.empty()) {
    if (table.owner_at(table.hash_of(key)) == self_) return tokens.token(*last_acquisition_);
  } else if (const revision* const acquired_in = find(table.hash_of(key) >> shift_)) {
    return tokens.token(*acquired_in);
  }
  return std::nullopt;
}

}  // namespace lifering::cluster_detail

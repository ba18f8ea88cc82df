#include "cluster/lifecycle/owned_keys.hpp"

#include <bit>
#include <utility>

namespace lifering::cluster_detail {

owned_keys::owned_keys(const owned_keys& previous,
                       std::shared_ptr<const ring_detail::snapshot> ring, std::string_view name)
    : ring_(std::move(ring)), ring_number_(previous.ring_number_ + 1), self_(ring_->find(name)) {
  const placement_options& placement = ring_->placement();
  if (self_ == ring_detail::no_node || placement.kind != placement_kind::slots) return;
  shift_ = 32 - placement.segment_bits;
  const bool has_history = !previous.blocks_.empty();
  const ring_detail::owner_table& table = ring_->table();
  const std::uint32_t segment_count = 1U << (32 - shift_);
  blocks_.resize((segment_count + block_size - 1) / block_size);
  for (std::uint32_t segment = 0; segment < segment_count; ++segment) {
    if (table.owner_at(segment << shift_) != self_) continue;
    block& current = blocks_[segment / block_size];
    if (current.owned == 0) current.owned_before = static_cast<std::uint32_t>(acquired_in_.size());
    current.owned |= 1U << segment % block_size;
    const std::uint64_t* const earlier = has_history ? previous.find(segment) : nullptr;
    acquired_in_.push_back(earlier != nullptr ? *earlier : ring_number_);
  }
  acquired_in_.shrink_to_fit();
}

const std::uint64_t* owned_keys::find(std::uint32_t segment) const noexcept {
  const auto [owned, owned_before] = blocks_[segment / block_size];
  const std::uint32_t bit = 1U << segment % block_size;
  if ((owned & bit) == 0) return nullptr;
  return &acquired_in_[owned_before + static_cast<std::uint32_t>(std::popcount(owned & (bit - 1)))];
}

std::optional<std::uint64_t> owned_keys::since(std::string_view key,
                                               std::uint64_t interruptions) const noexcept {
  if (key.empty() || self_ == ring_detail::no_node) return std::nullopt;
  const ring_detail::owner_table& table = ring_->table();
  // Neither term of these sums ever decreases, so a key never gets an earlier value again.
  if (blocks_.empty()) {
    if (table.owner_at(table.hash_of(key)) == self_) return ring_number_ + interruptions;
  } else if (const std::uint64_t* const acquired_in = find(table.hash_of(key) >> shift_)) {
    return *acquired_in + interruptions;
  }
  return std::nullopt;
}

}  // namespace lifering::cluster_detail

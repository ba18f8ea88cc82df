#include "ring/claims.hpp"

#include <algorithm>
#include <functional>
#include <tuple>

#include "base/containers/pages.hpp"
#include "base/text.hpp"

namespace lifering {
namespace ring_detail {
namespace {

/// A copy of the placement's table in which pins and claims have replaced some owners. `Number` is
/// the unsigned type in which the table stores a node number.
template <class Number>
class overridden_table : public owner_table {
 public:
  overridden_table(unsigned bits, std::shared_ptr<const owner_table> placement_table,
                   node_span nodes, const claim_list& claims)
      : shift_(32 - bits),
        owners_(std::size_t{1} << bits),
        placement_table_(std::move(placement_table)) {
    for (std::uint32_t segment = 0, end = 1U << bits; segment < end; ++segment)
      owners_[segment] = static_cast<Number>(placement_table_->owner_at(segment << shift_));
    for (const claimed_segment& each : claims.all())
      owners_[each.segment] = static_cast<Number>(each.claimants.front() - nodes.front() + 1);
  }

  node_number owner_at(std::uint32_t hash) const noexcept final { return owners_[hash >> shift_]; }

  void preference_list(std::uint32_t hash, std::span<node_number> list) const final {
    placement_table_->preference_list(hash >> shift_ << shift_, list);
  }

  bool sort_by_preference(std::uint32_t hash, std::span<node_number> nodes) const final {
    return placement_table_->sort_by_preference(hash >> shift_ << shift_, nodes);
  }

  std::vector<point> arcs() const final {
    std::vector<point> arcs(size());
    for (std::uint32_t segment = 0; segment < arcs.size(); ++segment)
      arcs[segment] = {((segment + 1) << shift_) - 1, owners_[segment]};
    return arcs;
  }

  std::size_t size() const noexcept final { return std::size_t{1} << (32 - shift_); }
  std::size_t bytes() const noexcept final {
    return sizeof *this + size() * sizeof(Number) + placement_table_->bytes();
  }

 private:
  unsigned shift_;  ///< A hash shifted right by this many bits is its segment.
  base::pages<Number> owners_;
  std::shared_ptr<const owner_table> placement_table_;
};

}  // namespace

std::optional<problem> check_claims(const placement_options& placement, const ring_node& node) {
  using std::to_string;
  const ring_claims& claims = node.claims;
  if (claims == ring_claims{}) return std::nullopt;
  const auto invalid = [&](const std::string& reason, errc code = errc::invalid_claim) {
    return problem{code, base::quoted(node.name) + ' ' + reason};
  };
  if (placement.kind != placement_kind::slots) {
    return invalid("cannot use pinned keys, claimed segments or dedicated mode with the " +
                       placement.text() + " placement; switch to the slots placement",
                   errc::invalid_placement);
  }
  for (const auto& [key, generation] : claims.pins) {
    if (generation > max_pin_generation) {
      return invalid("has a pinned key with invalid generation number " + to_string(generation) +
                     ": expected at most " + to_string(max_pin_generation));
    }
    if (key.empty() || key.size() > max_pinned_key_size) {
      return invalid("has a pinned key of " + to_string(key.size()) + " bytes: expected 1 to " +
                     to_string(max_pinned_key_size));
    }
  }
  const auto& segments = claims.segments;
  if (segments.size() > max_claimed_segments) {
    return invalid("claims " + to_string(segments.size()) + " segments, but the limit is " +
                   to_string(max_claimed_segments));
  }
  if (std::ranges::adjacent_find(segments, std::greater_equal{}) != segments.end())
    return invalid(
        "has an invalid list of claimed segments: expected unique segments in ascending order");
  if (!segments.empty() && segments.back() >> placement.segment_bits != 0) {
    return invalid("claims segment " + to_string(segments.back()) +
                   ", but the highest segment number is " +
                   to_string((1U << placement.segment_bits) - 1));
  }
  return std::nullopt;
}

std::uint64_t digest_of_claims(const ring_node& node) noexcept {
  const ring_claims& claims = node.claims;
  if (claims.pins.empty() && claims.segments.empty() && !takes_only_overrides(node)) return 0;
  std::uint64_t pins = 0;  // A sum, because the order of the pins has no meaning.
  for (const auto& [key, generation] : claims.pins)
    pins += hash64{5}.add(key).add(generation).value();
  hash64 digest{6};
  digest.add(node.name).add(pins).add(claims.dedicated).add(claims.claims_only);
  for (const std::uint32_t segment : claims.segments)
    digest.add(segment);
  return digest.value();
}

claim_list::claim_list(node_span nodes, const owner_table& placement_table,
                       std::uint32_t segment_bits) {
  // Each tuple is one pin or claim: {segment, is a claim, sort key, node}. After sorting, the
  // winner of a segment comes first. Pins beat claims, a later pin beats an earlier one, and a hash
  // decides between claims. Ties go to the smaller name, because the node pointers are in name
  // order.
  std::vector<std::tuple<std::uint32_t, bool, std::uint64_t, const ring_node*>> overrides;
  for (const ring_node* node : nodes) {
    if (node->weight.owns_nothing()) continue;
    for (const auto& [key, generation] : node->claims.pins) {
      overrides.emplace_back(placement_table.hash_of(key) >> (32 - segment_bits), false,
                             max_pin_generation - generation, node);
    }
    if (node->claims.dedicated) continue;
    for (const std::uint32_t segment : node->claims.segments)
      overrides.emplace_back(segment, true, hash64{7}.add(node->name).add(segment).value(), node);
  }
  std::ranges::sort(overrides);
  // Reserve all space now: `segments_` holds spans into this vector, so it must never reallocate.
  claimants_.reserve(overrides.size());
  for (const auto& [segment, is_claim, order, node] : overrides) {
    if (segments_.empty() || segments_.back().segment != segment) {
      segments_.push_back({segment, !is_claim, {}});
    } else if (segments_.back().pinned) {
      continue;
    }
    claimants_.push_back(node);
    auto& claimants = segments_.back().claimants;
    claimants = std::span{claimants_}.last(claimants.size() + 1);
  }
}

const claimed_segment* claim_list::find(std::uint32_t segment) const noexcept {
  const auto at = std::ranges::lower_bound(segments_, segment, {}, &claimed_segment::segment);
  return at != segments_.end() && at->segment == segment ? &*at : nullptr;
}

std::size_t claim_list::bytes() const noexcept {
  return claimants_.capacity() * sizeof(void*) + segments_.capacity() * sizeof(claimed_segment);
}

std::shared_ptr<const owner_table> table_with_overrides(
    const placement_options& placement, std::shared_ptr<const owner_table> placement_table,
    node_span nodes, const claim_list& claims) {
  const auto build_with = [&]<class Number>(Number) -> std::shared_ptr<const owner_table> {
    return std::make_shared<table_with_lookups<overridden_table<Number>, key_hasher<true>>>(
        key_hasher<true>{placement}, placement.segment_bits, std::move(placement_table), nodes,
        claims);
  };
  return nodes.size() <= 0xffff ? build_with(std::uint16_t{}) : build_with(std::uint32_t{});
}

}  // namespace ring_detail

std::string to_string(const ring_claims& claims) {
  return std::to_string(claims.pins.size()) + " pins and " +
         std::to_string(claims.segments.size()) + " claimed segments" +
         (claims.dedicated ? ", dedicated" : "") + (claims.claims_only ? ", claims only" : "");
}

std::string to_string(const claimed_segment& claimed) {
  std::string text = "segment " + std::to_string(claimed.segment) +
                     (claimed.pinned ? " pinned to" : " claimed by");
  for (const ring_node* node : claimed.claimants)
    text += ' ' + base::quoted(node->name);
  return text;
}

}  // namespace lifering

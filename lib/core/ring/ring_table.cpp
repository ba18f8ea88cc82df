// The queries of ring_table, and diff(). Preference lists are in preference.cpp.
#include <algorithm>
#include <lifering/ring.hpp>

#include "base/check.hpp"
#include "base/text.hpp"
#include "ring/snapshot.hpp"

namespace lifering {

const ring_node* ring_table::owner(std::string_view key) const& noexcept {
  return key.empty() ? nullptr : state_->table().look_up(key, state_->by_number());
}

void ring_table::owner(std::span<const std::string_view> keys,
                       std::span<const ring_node*> out) const& noexcept {
  LIFERING_CHECK(keys.size() == out.size());
  state_->table().look_up(keys, state_->by_number(), out.data());
}

std::uint32_t ring_table::token(std::string_view key) const noexcept {
  return state_->table().hash_of(key);
}

const ring_node* ring_table::owner_at(std::uint32_t hash) const& noexcept {
  return state_->by_number()[state_->table().owner_at(hash)];
}

bool ring_table::owns(std::string_view name, std::string_view key) const noexcept {
  const ring_node* node = owner(key);
  return node != nullptr && node->name == name;
}

const ring_node* ring_table::route(std::string_view key,
                                   std::uint64_t request_number) const& noexcept {
  if (key.empty()) return nullptr;
  const std::uint32_t hash = token(key);
  const claimed_segment* claimed = state_->claim_at(hash);
  if (claimed == nullptr) return owner_at(hash);
  return claimed->claimants[static_cast<std::size_t>(request_number % claimed->claimants.size())];
}

std::uint32_t ring_table::segment(std::string_view key) const noexcept {
  LIFERING_CHECK(placement().kind == placement_kind::slots);
  return token(key) >> (32 - placement().segment_bits);
}

std::span<const claimed_segment> ring_table::claims() const& noexcept {
  return state_->claims().all();
}

const claimed_segment* ring_table::claim_of(std::uint32_t segment) const& noexcept {
  return state_->claims().find(segment);
}

std::span<const ring_node* const> ring_table::nodes() const& noexcept {
  return state_->nodes();
}

const ring_node* ring_table::find(std::string_view name) const& noexcept {
  return state_->by_number()[state_->find(name)];
}

std::size_t ring_table::points() const noexcept {
  return state_->table().size();
}
std::size_t ring_table::bytes() const noexcept {
  return state_->bytes();
}
std::uint64_t ring_table::fingerprint() const noexcept {
  return state_->fingerprint();
}
std::uint64_t ring_table::version() const noexcept {
  return state_->version();
}

const placement_options& ring_table::placement() const& noexcept {
  return state_->placement();
}

std::vector<std::uint64_t> ring_table::shares() const {
  std::vector<std::uint64_t> sums(size());
  std::uint64_t from = 0;
  for (const auto [last, owner] : state_->table().arcs()) {
    if (owner != ring_detail::no_node) sums[owner - 1] += std::uint64_t{last} + 1 - from;
    from = std::uint64_t{last} + 1;
  }
  LIFERING_CHECK(from == std::uint64_t{1} << 32);
  return sums;
}

std::uint64_t ring_table::share(std::string_view name) const {
  const auto number = state_->find(name);
  return number == ring_detail::no_node ? 0 : shares()[number - 1];
}

ring_snapshot ring_table::keep() const {
  return ring_snapshot{state_->shared_from_this()};
}

namespace {

/// Builds a snapshot like `state`, in which the node of that name is replaced by `replacement`, or
/// is removed if `replacement` is null.
auto replace_node(const ring_detail::snapshot& state, std::string_view name,
                  const ring_node* replacement) {
  auto nodes = state.copy_nodes();
  std::erase_if(nodes, [name](const ring_node& node) { return node.name == name; });
  if (replacement != nullptr) nodes.push_back(*replacement);
  return state.successor(std::move(nodes), state.version());
}

/// Keeps only the ranges whose owner is called `name`. `side` selects the old or the new owner.
std::vector<moved_range> ranges_of(std::vector<moved_range> ranges,
                                   const ring_node* moved_range::*side, std::string_view name) {
  std::erase_if(ranges, [&](const moved_range& range) {
    return range.*side == nullptr || (range.*side)->name != name;
  });
  return ranges;
}

const std::shared_ptr<const ring_detail::snapshot>& empty_snapshot() {
  // This is leaked on purpose: other threads may still create events that refer to it while the
  // process exits.
  static const auto* const empty =
      new auto(ring_detail::snapshot::make_empty(placement_options::classic()));
  return *empty;
}

}  // namespace

ring_snapshot ring_table::with(const ring_node& node) const {
  return ring_snapshot{replace_node(*state_, node.name, &node)};
}

ring_snapshot ring_table::without(std::string_view name) const {
  return ring_snapshot{replace_node(*state_, name, nullptr)};
}

ring_snapshot::ring_snapshot() : ring_snapshot(empty_snapshot()) {}

ring_diff diff(const ring_table& before, const ring_table& after, diff_by identity) {
  ring_diff result{before.keep(), after.keep()};
  // For each node number of `before`, the node of `after` that counts as the same owner. If there
  // is none, the entry points to the old node, which differs from every owner in `after`.
  std::vector<const ring_node*> counterparts{nullptr};
  for (const ring_node* old : before.nodes()) {
    const ring_node* now = after.find(old->name);
    const bool restarted = now != nullptr && now->epoch != old->epoch;
    if (restarted) result.restarted_.push_back(now);
    const bool is_gone = now == nullptr || (restarted && identity == diff_by::instance);
    counterparts.push_back(is_gone ? old : now);
  }

  const auto old_arcs = before.state_->table().arcs();
  const auto new_arcs = after.state_->table().arcs();
  auto& ranges = result.ranges_;
  std::uint32_t from = 0;
  for (auto old = old_arcs.begin(), now = new_arcs.begin(); old != old_arcs.end();) {
    LIFERING_CHECK(now != new_arcs.end());  // Both lists end at the last hash.
    const moved_range range{from, std::min(old->hash, now->hash),
                            before.state_->by_number()[old->owner],
                            after.state_->by_number()[now->owner]};
    if (!ranges.empty() && ranges.back().to + 1 == from &&
        ranges.back().old_owner == range.old_owner && ranges.back().new_owner == range.new_owner) {
      ranges.back().to = range.to;
    } else if (counterparts[old->owner] != range.new_owner) {
      ranges.push_back(range);
    }
    if (old->hash == range.to) ++old;
    if (now->hash == range.to) ++now;
    from = range.to + 1;
  }
  return result;
}

std::vector<moved_range> ring_diff::moved_to(std::string_view name) const& {
  return ranges_of(ranges_, &moved_range::new_owner, name);
}

std::vector<moved_range> ring_diff::moved_from(std::string_view name) const& {
  return ranges_of(ranges_, &moved_range::old_owner, name);
}

std::uint64_t ring_diff::moved() const noexcept {
  std::uint64_t sum = 0;
  for (const moved_range& range : ranges_) {
    sum += range.size();
  }
  return sum;
}

std::string to_string(const ring_node& node) {
  return base::quoted(node.name) + " (weight " + to_string(node.weight) + ", zone " +
         base::quoted(node.zone) + ", epoch " + std::to_string(node.epoch) + ')';
}

std::string to_string(const ring_table& ring) {
  return ring.placement().text() + " ring of " + std::to_string(ring.size()) + " nodes, version " +
         std::to_string(ring.version());
}

std::string to_string(const moved_range& range) {
  const auto name = [](const ring_node* node) {
    return node ? base::quoted(node->name) : "nobody";
  };
  return "hashes " + std::to_string(range.from) + '-' + std::to_string(range.to) + " from " +
         name(range.old_owner) + " to " + name(range.new_owner);
}

std::string to_string(const ring_diff& difference) {
  return std::to_string(difference.moved()) + " hashes moved in " +
         std::to_string(difference.ranges().size()) + " ranges";
}

std::string to_string(const ring_change& change) {
  return "version " + std::to_string(change.version) + " with " + std::to_string(change.nodes) +
         " nodes, " +
         (change.changed ? std::to_string(change.moved) + " hashes moved" : "unchanged");
}

std::string_view to_string(diff_by identity) noexcept {
  return identity == diff_by::name ? "name" : "instance";
}

}  // namespace lifering

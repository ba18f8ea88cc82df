#include <algorithm>
#include <lifering/ring.hpp>

#include "ring/snapshot.hpp"

namespace lifering {
namespace {

std::vector<std::string> sorted_names(const ring_table& ring, std::uint32_t hash, std::size_t n) {
  std::vector<std::string> names;
  for (const ring_node* node : ring.owners_at(hash, n))
    names.push_back(node->name);
  std::ranges::sort(names);
  return names;
}

}  // namespace

std::vector<replica_range> diff_replicas(const ring_table& before, const ring_table& after,
                                         std::size_t n) {
  const auto old_arcs = before.state_->table().arcs();
  const auto new_arcs = after.state_->table().arcs();
  std::vector<replica_range> ranges;
  std::uint32_t from = 0;
  // Both lists end at the last hash.
  for (auto old = old_arcs.begin(), now = new_arcs.begin(); old != old_arcs.end();) {
    const std::uint32_t to = std::min(old->hash, now->hash);
    replica_range range{from, to, sorted_names(before, to, n), sorted_names(after, to, n)};
    if (!ranges.empty() && ranges.back().to + 1 == from &&
        ranges.back().old_replicas == range.old_replicas &&
        ranges.back().new_replicas == range.new_replicas) {
      ranges.back().to = to;
    } else if (range.old_replicas != range.new_replicas) {
      ranges.push_back(std::move(range));
    }
    if (old->hash == to) ++old;
    if (now->hash == to) ++now;
    from = to + 1;
  }
  return ranges;
}

}  // namespace lifering

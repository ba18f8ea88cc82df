#include <algorithm>
#include <lifering/ring.hpp>

#include "ring/snapshot.hpp"

namespace lifering {
namespace {

using ring_detail::node_span;

/// Reads the replicas of one hash after another, without allocating.
class replica_reader {
 public:
  replica_reader(const ring_table& ring, std::size_t n)
      : ring_(ring), storage_(std::min(n, ring.size())) {}

  /// The nodes are sorted by name, which is also the order of their addresses.
  node_span read(std::uint32_t hash) {
    const auto nodes = std::span(storage_).first(ring_.owners_at(hash, storage_));
    std::ranges::sort(nodes);
    return nodes;
  }

 private:
  const ring_table& ring_;
  std::vector<const ring_node*> storage_;
};

const std::string& name_of(const ring_node* node) {
  return node->name;
}

std::vector<std::string> names_of(node_span nodes) {
  std::vector<std::string> names(nodes.size());
  std::ranges::transform(nodes, names.begin(), name_of);
  return names;
}

}  // namespace

std::vector<replica_range> diff_replicas(const ring_table& before, const ring_table& after,
                                         std::size_t n) {
  const auto old_arcs = before.state_->table().arcs();
  const auto new_arcs = after.state_->table().arcs();
  std::vector<replica_range> ranges;
  replica_reader old_reader(before, n);
  replica_reader new_reader(after, n);
  std::uint32_t from = 0;
  // Both lists end at the last hash.
  for (auto old = old_arcs.begin(), now = new_arcs.begin(); old != old_arcs.end();) {
    const std::uint32_t to = std::min(old->hash, now->hash);
    const node_span old_nodes = old_reader.read(to);
    const node_span new_nodes = new_reader.read(to);
    if (!std::ranges::equal(old_nodes, new_nodes, {}, name_of, name_of)) {
      const bool continues =
          !ranges.empty() && ranges.back().to + 1 == from &&
          std::ranges::equal(ranges.back().old_replicas, old_nodes, {}, {}, name_of) &&
          std::ranges::equal(ranges.back().new_replicas, new_nodes, {}, {}, name_of);
      if (!continues) ranges.push_back({from, to, names_of(old_nodes), names_of(new_nodes)});
      ranges.back().to = to;
    }
    if (old->hash == to) ++old;
    if (now->hash == to) ++now;
    from = to + 1;
  }
  return ranges;
}

}  // namespace lifering

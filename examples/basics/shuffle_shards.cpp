// Gives each tenant a small ring of its own, so that two tenants rarely share more than one node.
#include <algorithm>
#include <iostream>
#include <lifering/ring.hpp>
#include <string>
#include <vector>

// Keep the result until the fingerprint of `all` changes. It has `per_zone` nodes from each of
// three zones, and a node that joins or leaves changes at most one of them.
lifering::ring_snapshot shard_of(const lifering::ring_table& all, const std::string& tenant,
                                 int per_zone) {
  std::vector<lifering::ring_node> nodes;
  const auto is_chosen = [&](const lifering::ring_node& node) {
    return std::ranges::count(nodes, node.name, &lifering::ring_node::name) > 0;
  };
  for (int draw = 0; draw < per_zone; ++draw) {
    for (const auto* node : all.owners(tenant + '#' + std::to_string(draw), 3, is_chosen))
      nodes.push_back({node->name, node->weight, node->zone});
  }
  lifering::hash_ring shard(lifering::placement_options::slots(10));
  shard.assign(nodes);
  return shard.snapshot();
}

int main() {
  std::vector<lifering::ring_node> nodes;
  for (const std::string zone : {"a", "b", "c"}) {
    for (int number = 0; number < 100; ++number)
      nodes.push_back({.name = zone + '-' + std::to_string(number), .zone = zone});
  }
  lifering::hash_ring all;
  all.assign(nodes);

  for (const std::string tenant : {"acme", "globex"}) {
    const lifering::ring_snapshot shard = shard_of(all.view(), tenant, 2);
    std::cout << tenant << " uses";
    for (const auto* node : shard.nodes())
      std::cout << ' ' << node->name;
    std::cout << "; its key cpu is on";
    for (const auto* node : shard.owners("cpu", 3))
      std::cout << ' ' << node->name;
    std::cout << '\n';
  }
}

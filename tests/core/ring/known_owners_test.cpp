// The replicas that a ring remembers, and the shortcuts for small and skipped zones, give the same
// lists as the plain definition.
#include <map>

#include "ring_support.hpp"
#include "support/assertions/catch.hpp"

namespace known_owners_test {

using namespace ring_test;

/// Zones of very different sizes.
std::vector<ring_node> nodes_in_zones(random_source& random, std::size_t count) {
  std::vector<ring_node> nodes = address_nodes(count, random.below(1000));
  const std::uint64_t zones = 1 + random.below(4);
  const std::uint64_t rare = random.below(12);
  for (std::size_t i = 0; i < count; ++i) {
    nodes[i].zone = std::to_string(i < rare ? 10 + random.below(3) : random.below(zones));
    if (random.below(4) == 0) nodes[i].weight = weight_of(500 * random.below(5));
  }
  return nodes;
}

/// The owners according to the definition. It uses a new ring without zones, which remembers
/// nothing yet.
std::vector<std::string> defined_owners(const ring_table& zoned, const std::string& key,
                                        std::size_t count, const auto& skip) {
  std::vector<ring_node> nodes;
  for (const ring_node* node : zoned.nodes())
    nodes.push_back({node->name, node->weight});
  const hash_ring fresh = ring_of(zoned.placement(), nodes);
  std::map<std::string, std::size_t> seen;
  std::multimap<std::size_t, std::string> by_round;
  for (const std::string& name : fresh.owners(key, nodes.size())) {
    if (!skip(*zoned.find(name))) by_round.emplace(seen[zoned.find(name)->zone]++, name);
  }
  std::vector<std::string> names;
  for (auto at = by_round.begin(); at != by_round.end() && names.size() < count; ++at)
    names.push_back(at->second);
  return names;
}

TEST_CASE("remembered replicas equal computed ones, across changes of the ring and of the filter",
          "[ring][replicas]") {
  for (std::uint64_t seed = 1; seed <= 12; ++seed) {
    CAPTURE(seed);
    random_source random{seed};
    // Few segments, so that lookups meet what others have left.
    const auto bits = static_cast<std::uint32_t>(seed == 1 ? 19 : 1 + random.below(3));
    hash_ring ring(placement_options::slots(bits));
    for (int change = 0; change < (seed == 1 ? 1 : 3); ++change) {
      ring.assign(nodes_in_zones(random, 1 + random.below(seed % 2 == 0 ? 200 : 12)));
      const lifering::ring_snapshot state = ring.snapshot();
      for (int lookup = 0; lookup < (seed == 1 ? 8 : 30); ++lookup) {
        const std::string key = std::to_string(random.below(seed == 1 ? 2 : 100));
        const std::size_t count = 1 + random.below(12);
        const std::string zone = std::to_string(random.below(8));
        const std::string ending = std::to_string(random.below(20)) + ':';
        const auto skip = [&](const ring_node& node) {
          return node.zone == zone || node.name.find(ending) != std::string::npos;
        };
        const auto none = [](const ring_node&) { return false; };
        REQUIRE(names_of(state.owners(key, count, skip)) ==
                defined_owners(state, key, count, skip));
        REQUIRE(names_of(state.owners(key, count)) == defined_owners(state, key, count, none));
      }
    }
  }
}

TEST_CASE("bytes() counts the replicas that a ring may remember", "[ring][replicas]") {
  const auto bytes_per_segment = [](std::uint32_t bits) {
    return ring_of(placement_options::slots(bits), address_nodes(10)).snapshot().bytes() >> bits;
  };
  CHECK(bytes_per_segment(14) == 2 + 16);
  CHECK(bytes_per_segment(19) == 2 + 8);
}

}  // namespace known_owners_test

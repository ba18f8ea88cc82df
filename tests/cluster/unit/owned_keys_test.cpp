// owned_keys against the ring's own lookups, through random changes.
#include "cluster/lifecycle/owned_keys.hpp"

#include <map>
#include <random>
#include <set>

#include "support/catch.hpp"

namespace owned_keys_test {
namespace {

using namespace lifering;

TEST_CASE("a key's token is new after each interruption of its ownership, and otherwise the same") {
  const auto placement = GENERATE(placement_options::slots(3), placement_options::slots(12),
                                  placement_options::classic());
  const bool has_segments = placement.kind == placement_kind::slots;
  struct history {
    std::optional<std::uint64_t> last;
    std::set<std::uint64_t> all;
  };
  std::map<std::string, history> tokens{{"", {}}};
  for (int key = 0; key < 100; ++key)
    tokens[std::to_string(key)];

  std::mt19937 random(1);
  auto ring = ring_detail::snapshot::make_empty(placement);
  cluster_detail::owned_keys keys;
  std::uint64_t interruptions = 0;
  for (int step = 0; step < 200; ++step) {
    std::vector<ring_node> nodes;
    for (const char* name : {"a", "b", "self", "z"}) {
      if (random() % 4 == 0) continue;
      nodes.push_back({name});
      if (has_segments) nodes.back().claims.pins[std::to_string(random() % 100)] = 1;
    }
    const bool is_interrupted = random() % 10 == 0;
    if (is_interrupted) {
      ++interruptions;
    } else {
      ring = ring->successor(nodes, 0);
      keys = {keys, ring, "self"};
    }
    for (auto& [key, earlier] : tokens) {
      CAPTURE(step, key);
      const auto token = keys.since(key, interruptions);
      REQUIRE(token.has_value() == ring->keep().owns("self", key));
      const bool continues = earlier.last && has_segments && !is_interrupted;
      if (token) REQUIRE((continues ? token == earlier.last : earlier.all.insert(*token).second));
      earlier.last = token;
    }
  }
}

}  // namespace
}  // namespace owned_keys_test

// A lookup allocates nothing, and a change leaves the ring as it was if any of its allocations
// fails.
#include <array>
#include <functional>

#include "ring/ring_support.hpp"
#include "support/assertions/catch.hpp"
#include "support/inspection/allocations.hpp"
#include "support/inspection/held.hpp"

using namespace ring_test;
using lifering_test::allocations;
using lifering_test::max_allocations;

TEST_CASE("a lookup does not allocate", "[ring]") {
  for (const placement_options& placement : all_placements()) {
    auto nodes = address_nodes(40);
    for (std::size_t i = 0; i < nodes.size(); ++i) {
      nodes[i].zone = "zone-" + std::to_string(i % 3);
    }
    const hash_ring ring = ring_of(placement, nodes);
    const auto texts = some_keys(100);
    const std::vector<std::string_view> keys(texts.begin(), texts.end());
    std::vector<const ring_node*> owners(keys.size());
    std::array<const ring_node*, 3> three{};
    const auto load = [](const ring_node&) { return std::uint64_t{0}; };
    static_cast<void>(ring.view());  // A thread's first view allocates its hazard pointers.

    const std::size_t before = allocations;
    std::size_t found = 0;
    for (const std::string_view key : keys) {
      const auto view = ring.view();
      const ring_node* owner = view.owner(key);
      found += view.owns(owner->name, key) && view.owner_at(view.token(key)) == owner ? 1U : 0U;
      found += view.pick(key, load, 0, 1250) == owner ? 1U : 0U;
      found += view.find(owner->name) == owner ? 1U : 0U;
      // Sixteen nodes or fewer nearly always hold three zones.
      found += view.owners(key, std::span{three}.first(1)) == 1 && three[0] == owner ? 1U : 0U;
    }
    lifering_test::held(ring.view()).owner(keys, owners);
    const std::size_t after = allocations;
    CHECK(found == 4 * keys.size());
    CHECK(after == before);
  }
}

TEST_CASE("replicas are found without allocating, even if a zone has one node or is skipped",
          "[ring]") {
  auto nodes = address_nodes(1000);
  for (std::size_t i = 0; i < nodes.size(); ++i)
    nodes[i].zone = i == 0 ? "lone" : "large";
  const auto ring = ring_of(placement_options::slots(), nodes).snapshot();
  const auto keys = some_keys(100);
  std::array<const ring_node*, 3> three{};
  const std::size_t before = allocations;
  std::size_t found = 0;
  for (const std::string& key : keys) {
    found += ring.owners(key, three);
    found += ring.owners(key, three, [](const ring_node& node) { return node.zone == "lone"; });
  }
  const std::size_t after = allocations;
  CHECK(found == 6 * keys.size());
  CHECK(after == before);
}

TEST_CASE("a change that fails to allocate memory leaves the ring unchanged", "[ring]") {
  const std::vector<std::pair<const char*, std::function<void(hash_ring&)>>> changes{
      {"add", [](hash_ring& ring) { ring.add({"a newcomer with a long name"}); }},
      {"remove", [](hash_ring& ring) { ring.remove("10.0.0.7:6379"); }},
      {"set_weight", [](hash_ring& ring) { ring.set_weight("10.0.0.7:6379", weight_of(3000)); }},
      {"assign", [](hash_ring& ring) { ring.assign(address_nodes(60, 20)); }},
      {"reset", [](hash_ring& ring) { ring.reset(); }},
  };
  for (const placement_options& placement : all_placements()) {
    CAPTURE(to_string(placement.kind));
    for (const auto& [name, change] : changes) {
      CAPTURE(name);
      hash_ring ring = ring_of(placement, address_nodes(40));
      const auto view = ring.view();  // The replaced state must then be kept, which allocates.
      const auto kept = ring.snapshot();
      bool done = false;
      std::size_t failures = 0;
      while (!done) {
        max_allocations = allocations + failures;
        try {
          change(ring);
          done = true;
        } catch (const std::bad_alloc&) {
          ++failures;
        }
        max_allocations = SIZE_MAX;
        if (!done) {
          REQUIRE(ring.view().version() == view.version());
          REQUIRE(lifering_test::held(ring.view()).owner("key") == view.owner("key"));
          REQUIRE(same_ring(kept, ring.view()));
        }
      }
      CHECK(failures > 3);
      CHECK(ring.view().version() == view.version() + 1);
      CHECK(same_ring(kept, view));  // The replaced state is still intact.
      ring.add({"another"});
      CHECK(same_ring(kept, view));
    }
  }
}

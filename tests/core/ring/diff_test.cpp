// diff(), which finds the ranges of hashes whose owner differs between two states of a ring.
#include <lifering/ring/hash.hpp>

#include "ring_support.hpp"
#include "support/assertions/catch.hpp"

using namespace ring_test;

namespace {

std::string name(const ring_node* node) {
  return node == nullptr ? "" : node->name;
}

// Compares the moved ranges with lookups of random hashes, and of those around each range's ends.
void check_ranges(const lifering::ring_diff& moves, const ring_table& before,
                  const ring_table& after, random_source& random) {
  std::vector<std::uint32_t> hashes{0, ~std::uint32_t{0}};
  for (const auto& range : moves.ranges()) {
    hashes.insert(hashes.end(), {range.from - 1, range.from, range.to, range.to + 1});
  }
  for (int i = 0; i < 2000; ++i) {
    hashes.push_back(static_cast<std::uint32_t>(random.next()));
  }
  for (const std::uint32_t hash : hashes) {
    const auto& ranges = moves.ranges();
    const auto at = std::lower_bound(
        ranges.begin(), ranges.end(), hash,
        [](const lifering::moved_range& range, std::uint32_t p) { return range.to < p; });
    const bool moved = at != ranges.end() && at->from <= hash;
    const std::string was = name(before.owner_at(hash));
    const std::string is = name(after.owner_at(hash));
    REQUIRE(moved == (was != is));
    if (moved) {
      REQUIRE(name(at->old_owner) == was);
      REQUIRE(name(at->new_owner) == is);
    }
  }
}

}  // namespace

TEST_CASE("a diff contains exactly the hashes that changed owner", "[ring][diff]") {
  for (const placement_options& placement : all_placements()) {
    for (std::uint64_t seed = 0; seed < 8; ++seed) {
      random_source random{seed};
      const auto first = random_nodes(random, random.below(20));
      const auto second = random_nodes(random, random.below(20));
      hash_ring ring = ring_of(placement, first);
      const auto before = ring.snapshot();
      const ring_change change = ring.assign(second);
      const auto after = ring.snapshot();
      const auto moves = diff(before, after);
      REQUIRE(moves.moved() == change.moved);
      check_ranges(moves, before, after, random);
    }
  }
}

TEST_CASE("a diff's ranges are sorted and disjoint, and adjacent ones with equal owners are merged",
          "[ring][diff]") {
  for (const placement_options& placement : all_placements()) {
    hash_ring ring = ring_of(placement, address_nodes(30));
    const auto before = ring.snapshot();
    ring.remove(address_nodes(30)[7].name);
    ring.add({"newcomer"});
    const auto moves = diff(before, ring.view());
    const auto ranges = moves.ranges();
    REQUIRE(!ranges.empty());
    for (std::size_t i = 0; i < ranges.size(); ++i) {
      REQUIRE(ranges[i].from <= ranges[i].to);
      REQUIRE(name(ranges[i].old_owner) != name(ranges[i].new_owner));
      if (i > 0) {
        REQUIRE(ranges[i - 1].to < ranges[i].from);
        const bool touch = ranges[i - 1].to + 1 == ranges[i].from;
        const bool alike = name(ranges[i - 1].old_owner) == name(ranges[i].old_owner) &&
                           name(ranges[i - 1].new_owner) == name(ranges[i].new_owner);
        REQUIRE(!(touch && alike));
      }
    }
  }
}

TEST_CASE("moved_to() and moved_from() return the ranges that a node gained and lost",
          "[ring][diff]") {
  for (const placement_options& placement : all_placements()) {
    hash_ring ring = ring_of(placement, {{"a"}, {"b"}, {"c"}});
    const auto before = ring.snapshot();
    ring.assign({{"a"}, {"c"}, {"d"}});
    const auto after = ring.snapshot();
    const auto moves = diff(before, after);
    const auto sum = [](const std::vector<lifering::moved_range>& ranges) {
      std::uint64_t total = 0;
      for (const auto& range : ranges) {
        total += range.size();
      }
      return total;
    };
    CHECK(sum(moves.moved_to("d")) == after.share("d"));
    CHECK(sum(moves.moved_from("b")) == before.share("b"));
    CHECK(moves.moved_to("b").empty());
    CHECK(moves.moved_from("d").empty());
    CHECK(moves.moved_to("nobody").empty());
    std::uint64_t gained = 0;
    std::uint64_t lost = 0;
    for (const char* node : {"a", "b", "c", "d"}) {
      gained += sum(moves.moved_to(node));
      lost += sum(moves.moved_from(node));
    }
    CHECK(gained == moves.moved());
    CHECK(lost == moves.moved());
  }
}

TEST_CASE("adding the first node or removing the last node moves all hashes", "[ring][diff]") {
  for (const placement_options& placement : all_placements()) {
    hash_ring ring{placement};
    const auto empty = ring.snapshot();
    CHECK(diff(empty, empty).moved() == 0);
    const ring_change join = ring.add({"a"});
    CHECK(join.moved == std::uint64_t{1} << 32);
    CHECK(join.moved_share() == 1.0);
    const auto moves = diff(empty, ring.view());
    REQUIRE(moves.ranges().size() == 1);
    CHECK(moves.ranges()[0].from == 0);
    CHECK(moves.ranges()[0].to == ~std::uint32_t{0});
    CHECK(moves.ranges()[0].old_owner == nullptr);
    CHECK(ring.reset().moved == std::uint64_t{1} << 32);
  }
}

TEST_CASE("a diff can compare different placements, and stays valid after its rings are destroyed",
          "[ring][diff]") {
  const auto moves = [] {
    const hash_ring classic = ring_of(placement_options::classic(), {{"a"}, {"b"}});
    const hash_ring slots = ring_of(placement_options::slots(), {{"a"}, {"b"}});
    return diff(classic.view(), slots.view());
  }();
  CHECK(moves.moved() > 0);
  CHECK(moves.moved() < std::uint64_t{1} << 32);
  CHECK(!moves.ranges()[0].new_owner->name.empty());
}

TEST_CASE("the shares of all nodes add up to 2^32", "[ring][diff]") {
  for (const placement_options& placement : all_placements()) {
    const hash_ring ring = ring_of(placement, address_nodes(17));
    const auto view = ring.view();
    std::uint64_t sum = 0;
    const auto shares = view.shares();
    REQUIRE(shares.size() == view.size());
    for (std::size_t i = 0; i < shares.size(); ++i) {
      const std::string& node = view.nodes()[i]->name;
      CHECK(shares[i] == diff(view, view.without(node)).moved());
      CHECK(shares[i] == view.share(node));
      sum += shares[i];
    }
    CHECK(sum == std::uint64_t{1} << 32);
    CHECK(view.share("nobody") == 0);
  }
}

TEST_CASE("a restart moves no key and keeps the fingerprint, and a diff reports it",
          "[ring][diff]") {
  for (const placement_options& placement : all_placements()) {
    hash_ring ring = ring_of(placement, {{"a"}, {.name = "b", .epoch = 1}, {"c"}});
    const auto before = ring.snapshot();
    const ring_change change = ring.assign({{"a"}, {.name = "b", .epoch = 2}, {"c"}});
    const auto after = ring.snapshot();
    CHECK(change.changed);
    CHECK(change.moved == 0);
    CHECK(change.fingerprint == before.fingerprint());

    const auto by_name = diff(before, after);
    CHECK(by_name.ranges().empty());
    REQUIRE(by_name.restarted().size() == 1);
    CHECK(by_name.restarted()[0] == after.find("b"));

    const auto by_instance = diff(before, after, lifering::diff_by::instance);
    CHECK(by_instance.moved() == after.share("b"));
    for (const auto& range : by_instance.ranges()) {
      REQUIRE((range.old_owner->epoch == 1 && range.new_owner->epoch == 2));
    }
    for (const std::string& key : some_keys(50)) {
      REQUIRE((*before.owner(key) == *after.owner(key)) == !after.owns("b", key));
    }
  }
}

TEST_CASE(
    "a ring change reports the exact number of moved hashes, even if points are adjacent or equal",
    "[ring][diff]") {
  // All points lie within 16 hashes of the circle's end, on both sides of it.
  hash_ring ring(
      {.kind = placement_kind::classic,
       .vnodes = 3,
       .hash =
           [](std::string_view text) { return lifering::mix32(lifering::crc32(text)) % 32 - 16; },
       .hash_id = 1});
  random_source random{1};
  for (int step = 0; step < 200; ++step) {
    const auto before = ring.snapshot();
    const auto nodes = address_nodes(random.below(9), random.below(6));
    const ring_change change = ring.assign(nodes);
    REQUIRE(change.moved == diff(before, ring.view()).moved());
    REQUIRE(same_ring(ring, ring_of(ring.placement(), nodes)));
  }
}

TEST_CASE("a call whose result points into a temporary ring doesn't compile", "[ring]") {
  const auto needs_a_variable = []<class Call>(Call) {
    return std::is_invocable_v<Call, const lifering::ring_view&> &&
           !std::is_invocable_v<Call, lifering::ring_view> &&
           !std::is_invocable_v<Call, const lifering::ring_snapshot>;
  };
#define CALL(...) \
  []<class Ring>(Ring&& ring) -> decltype(void(std::forward<Ring>(ring).__VA_ARGS__)) {}
  const bool results[]{
      needs_a_variable(CALL(owner("key"))),
      needs_a_variable(CALL(owner_at(1))),
      needs_a_variable(CALL(route("key", 1))),
      needs_a_variable(CALL(claims())),
      needs_a_variable(CALL(claim_of(1))),
      needs_a_variable(CALL(owners("key", 2))),
      needs_a_variable(CALL(owners_at(1, 2))),
      needs_a_variable(CALL(pick("key", std::declval<lifering::node_load>(), 1250))),
      needs_a_variable(CALL(nodes())),
      needs_a_variable(CALL(find("name"))),
      needs_a_variable(CALL(placement()))};
#undef CALL
  for (const bool each : results)
    CHECK(each);
}

TEST_CASE("diff_replicas() has exactly the keys whose set of replicas changes", "[ring][diff]") {
  const auto names_of = [](const hash_ring& ring, const std::string& key) {
    std::vector<std::string> names = ring.owners(key, 3);
    std::ranges::sort(names);
    return names;
  };
  const std::size_t old_size = GENERATE(0U, 2U, 9U, 12U);
  for (const placement_options& placement : all_placements()) {
    std::vector<ring_node> nodes = address_nodes(12);
    for (std::size_t i = 0; i < nodes.size(); ++i)
      nodes[i].zone = "abc"[i % 3];
    const hash_ring after = ring_of(placement, nodes);
    nodes.resize(old_size);
    const hash_ring before = ring_of(placement, nodes);
    const auto ranges = diff_replicas(before.view(), after.view(), 3);
    for (const std::string& key : some_keys(3000)) {
      const std::uint32_t hash = after.view().token(key);
      const auto range = std::ranges::lower_bound(ranges, hash, {}, &lifering::replica_range::to);
      const bool is_listed = range != ranges.end() && range->from <= hash;
      REQUIRE(is_listed == (names_of(before, key) != names_of(after, key)));
      if (!is_listed) continue;
      REQUIRE(range->old_replicas == names_of(before, key));
      REQUIRE(range->new_replicas == names_of(after, key));
    }
  }
}

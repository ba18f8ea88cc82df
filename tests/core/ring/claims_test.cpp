// Pins, claims and dedicated nodes, compared with the rules in <lifering/ring/claims.hpp>.
#include <algorithm>
#include <lifering/ring.hpp>
#include <map>
#include <numeric>
#include <random>
#include <set>
#include <string>
#include <system_error>
#include <vector>

#include "ring_support.hpp"
#include "support/assertions/catch.hpp"
#include "support/inspection/held.hpp"

namespace claims_test {
namespace {

using namespace lifering;

ring_snapshot ring_with(std::vector<ring_node> nodes, std::uint32_t bits = 10) {
  hash_ring ring(placement_options::slots(bits));
  ring.assign(std::move(nodes));
  return ring.snapshot();
}

std::vector<std::string> names_in(std::span<const ring_node* const> nodes) {
  std::vector<std::string> names;
  for (const ring_node* node : nodes)
    names.push_back(node->name);
  return names;
}

ring_node random_node(std::mt19937& random, bool has_zones) {
  ring_node node{.name = "n" + std::to_string(random() % 24)};
  node.weight = *weight::from_thousandths(random() % 5 * 500);
  if (has_zones) node.zone = std::to_string(random() % 3);
  for (std::uint32_t segment = 0; segment < 8; ++segment) {
    if (random() % 6 == 0) node.claims.segments.push_back(segment);
  }
  if (random() % 2 == 0) {
    const std::string key = "k" + std::to_string(random() % 4);
    node.claims.pins[key] = random() % 3;
  }
  node.claims.dedicated = random() % 6 == 0;
  node.claims.claims_only = random() % 6 == 0;
  return node;
}

/// The ring of the same nodes without claims, and without those that take only their overrides.
ring_snapshot without_overrides(const ring_table& ring) {
  std::vector<ring_node> all, undedicated, placed;
  for (const ring_node* node : ring.nodes()) {
    if (node->weight.owns_nothing()) continue;
    all.push_back({node->name, node->weight, node->zone});
    if (!node->claims.dedicated) undedicated.push_back(all.back());
    if (!node->claims.dedicated && !node->claims.claims_only) placed.push_back(all.back());
  }
  if (placed.empty()) placed = undedicated;
  return ring_with(placed.empty() ? all : placed, ring.placement().segment_bits);
}

void check_segment(const ring_table& ring, const ring_table& hashed, std::uint32_t segment) {
  std::set<std::pair<std::uint64_t, std::string>> pinners;  // The latest pin comes first.
  std::set<std::string> claimers;
  for (const ring_node* node : ring.nodes()) {
    if (node->weight.owns_nothing()) continue;
    for (const auto& [key, generation] : node->claims.pins) {
      if (ring.segment(key) == segment) pinners.emplace(~generation, node->name);
    }
    if (!node->claims.dedicated && std::ranges::count(node->claims.segments, segment) > 0)
      claimers.insert(node->name);
  }
  const std::uint32_t hash = segment << (32 - ring.placement().segment_bits);
  const auto list = names_in(ring.owners_at(hash, 99));
  const auto by_hash = names_in(hashed.owners_at(hash, 99));
  const claimed_segment* claimed = ring.claim_of(segment);
  if (pinners.empty() && claimers.empty()) {
    REQUIRE(claimed == nullptr);
    REQUIRE(list == by_hash);
    return;
  }
  REQUIRE(claimed != nullptr);
  const auto claimants = names_in(claimed->claimants);
  REQUIRE(claimed->pinned == !pinners.empty());
  REQUIRE((claimed->pinned ? claimants.size() == 1 && pinners.begin()->second == claimants[0]
                           : std::set(claimants.begin(), claimants.end()) == claimers));
  REQUIRE(ring.owner_at(hash) == claimed->claimants[0]);
  std::set<std::string> expected(by_hash.begin(), by_hash.end());
  expected.insert(claimants.begin(), claimants.end());
  REQUIRE(list.size() == expected.size());
  REQUIRE(std::set(list.begin(), list.end()) == expected);
  for (std::size_t n = 1; n <= list.size(); ++n) {
    REQUIRE(names_in(ring.owners_at(hash, n)) ==
            std::vector(list.begin(), list.begin() + static_cast<std::ptrdiff_t>(n)));
  }
  // After the claimants, each node comes from a zone that has the fewest nodes so far.
  REQUIRE(std::equal(claimants.begin(), claimants.end(), list.begin()));
  std::map<std::string, int> used;
  int round = 0;
  for (std::size_t i = 0; i < list.size(); ++i) {
    const int own_round = used[ring.find(list[i])->zone]++;
    if (i >= claimants.size()) REQUIRE(std::exchange(round, own_round) <= own_round);
  }
}

TEST_CASE("after random changes, pins override claims, and claims override the placement",
          "[ring][claims]") {
  const std::uint32_t bits = GENERATE(3U, 10U);
  const bool has_zones = GENERATE(false, true);
  std::mt19937 random(bits + has_zones);
  hash_ring ring(placement_options::slots(bits));
  for (int step = 0; step < 80; ++step) {
    CAPTURE(bits, has_zones, step);
    const ring_snapshot before = ring.snapshot();
    const ring_node node = random_node(random, has_zones);
    const ring_snapshot planned = step % 5 == 4 ? before.without(node.name) : before.with(node);
    std::vector<ring_node> nodes;
    for (const ring_node* each : planned.nodes())
      nodes.push_back(*each);
    const ring_change change = ring.assign(nodes);
    const ring_snapshot after = ring.snapshot();

    REQUIRE(change.moved == diff(before, after).moved());
    const ring_snapshot fresh = ring_with(nodes, bits);
    REQUIRE(diff(fresh, after).moved() == 0);
    REQUIRE(fresh.shares() == planned.shares());
    REQUIRE(fresh.fingerprint() == after.fingerprint());
    if (change.moved != 0) REQUIRE(before.fingerprint() != after.fingerprint());
    const ring_snapshot hashed = without_overrides(after);
    for (std::uint32_t segment = 0; segment < std::min(12U, 1U << bits); ++segment)
      check_segment(after, hashed, segment);
    for (const char* key : {"k0", "k1", "k2", "k3"})
      check_segment(after, hashed, after.segment(key));
  }
}

TEST_CASE("a dedicated node owns only the segments of its pins, until it is the last node",
          "[ring][claims]") {
  const ring_snapshot plain = ring_with({{"a"}, {"b"}});
  const ring_snapshot ring =
      plain.with({.name = "c", .claims = {.pins = {{"big", 0}}, .dedicated = true}});
  CHECK(ring.owns("c", "big"));
  CHECK(ring.share("c") == 1U << 22);
  CHECK(diff(plain, ring).moved() == 1U << 22);
  CHECK(ring.without("c").fingerprint() == plain.fingerprint());
  CHECK(ring.without("a").without("b").share("c") == std::uint64_t{1} << 32);
  const auto idle = [](const ring_node&) { return std::uint64_t{0}; };
  const auto busy = [](const ring_node& node) { return std::uint64_t{node.name == "c" ? 9U : 0U}; };
  CHECK(ring.pick("big", idle, 1250)->name == "c");
  CHECK(ring.pick("big", busy, 1250)->name == "c");
}

TEST_CASE("pick() diverts a claimed key from an overloaded node, but not a pinned key",
          "[ring][claims]") {
  const ring_snapshot plain = ring_with({{"a"}, {"b"}});
  const auto busy = [](const ring_node& node) { return std::uint64_t{node.name == "c" ? 9U : 0U}; };
  const auto claimed = plain.with({.name = "c", .claims = {.segments = {plain.segment("big")}}});
  CHECK(claimed.pick("big", busy, 1250)->name == plain.owner("big")->name);
  const auto pinned = plain.with({.name = "c", .claims = {.pins = {{"big", 0}}}});
  CHECK(pinned.pick("big", busy, 1250)->name == "c");
  CHECK(lifering_test::held(pinned.without("c")).pick("big", busy, 1250) != nullptr);
}

TEST_CASE("changing a pin's generation changes the fingerprint", "[ring][claims]") {
  const auto with_generation = [](std::uint64_t of_b) {
    return ring_with({{.name = "a", .claims = {.pins = {{"big", 2}}}},
                      {.name = "b", .claims = {.pins = {{"big", of_b}}}}});
  };
  CHECK(with_generation(2).owns("a", "big"));
  CHECK(with_generation(3).owns("b", "big"));
  CHECK(with_generation(2).fingerprint() != with_generation(3).fingerprint());
}

TEST_CASE("requests for a shared segment go to its claimants in turn", "[ring][claims]") {
  const ring_claims hot{.segments = {ring_with({}).segment("hot")}};
  const auto ring = ring_with({{"a"}, {.name = "b", .claims = hot}, {.name = "c", .claims = hot}});
  CHECK(std::set{ring.route("hot", 0)->name, ring.route("hot", 1)->name} ==
        std::set<std::string>{"b", "c"});
  CHECK(ring.route("hot", 2) == ring.owner("hot"));
  CHECK(ring.route("cold", 1) == ring.owner("cold"));
  CHECK(ring.route("", 1) == nullptr);
}

TEST_CASE("claims are accepted up to each limit, and rejected with an error message beyond it",
          "[ring][claims]") {
  const auto first_segments = [](std::uint32_t count) {
    ring_claims claims{.segments = std::vector<std::uint32_t>(count)};
    std::iota(claims.segments.begin(), claims.segments.end(), 0U);
    return claims;
  };
  const std::pair<ring_claims, std::string> rows[] = {
      {{.pins = {{std::string(255, 'k'), max_pin_generation}}, .segments = {0, 1023}}, ""},
      {first_segments(64), ""},
      {first_segments(65), "claims 65 segments, but the limit is 64"},
      {{.pins = {{"", 0}}}, "has a pinned key of 0 bytes: expected 1 to 255"},
      {{.pins = {{std::string(256, 'k'), 0}}}, "has a pinned key of 256 bytes: expected 1 to 255"},
      {{.pins = {{"k", max_pin_generation + 1}}},
       "has a pinned key with invalid generation number 281474976710656: expected at most "
       "281474976710655"},
      {{.segments = {1024}}, "claims segment 1024, but the highest segment number is 1023"},
      {{.segments = {5, 5}},
       "has an invalid list of claimed segments: expected unique segments in ascending order"},
  };
  for (const auto& row : rows) {
    const std::vector<ring_node> nodes{{.name = "a", .claims = row.first}};
    const auto found = placement_options::slots(10).validate(nodes);
    CHECK((found ? found->text : "") == (row.second.empty() ? "" : "\"a\" " + row.second));
    CHECK(ring_test::thrown_by([&] { ring_with(nodes); }).error() ==
          (row.second.empty() ? std::error_code{} : errc::invalid_claim));
  }
}

TEST_CASE("the classic placement rejects pins and dedicated nodes", "[ring][claims]") {
  for (const ring_claims& claims : {ring_claims{.pins = {{"k", 0}}}, {.dedicated = true}}) {
    hash_ring ring(placement_options::classic());
    CHECK(ring_test::thrown_by([&] { ring.add({.name = "a", .claims = claims}); }).error() ==
          errc::invalid_placement);
  }
}

TEST_CASE("to_string() describes pins and claims", "[ring][claims]") {
  const ring_claims all{
      .pins = {{"k", 0}}, .segments = {1, 2}, .dedicated = true, .claims_only = true};
  CHECK(to_string(all) == "1 pins and 2 claimed segments, dedicated, claims only");
  const auto ring = ring_with({{.name = "a", .claims = {.segments = {7}}}});
  CHECK(to_string(ring.claims()[0]) == "segment 7 claimed by \"a\"");
}

TEST_CASE("bytes() counts names, zones, pins and claims", "[ring][claims]") {
  const auto bytes_with = [](ring_node node) { return ring_with({std::move(node)}).bytes(); };
  const std::size_t plain = bytes_with({"a"});
  CHECK(plain > 1024 * sizeof(std::uint16_t) + sizeof(ring_node));
  CHECK(bytes_with({"ab"}) == plain);  // A short string needs no heap memory.
  CHECK(bytes_with({std::string(200, 'a'), {}, std::string(50, 'z')}) >= plain + 250);
  // The overrides of a node of weight 0 have no effect, so they add no second table.
  const weight zero = *weight::from_thousandths(0);
  const std::size_t idle = bytes_with({"a", zero});
  CHECK(bytes_with({.name = "a", .weight = zero, .claims = {.segments = {1, 2}}}) >= idle + 8);
  CHECK(
      bytes_with({.name = "a", .weight = zero, .claims = {.pins = {{std::string(200, 'k'), 0}}}}) >=
      idle + 200);
  CHECK(bytes_with({.name = "a", .claims = {.segments = {1}}}) >
        plain + 1024 * sizeof(std::uint16_t));
}

}  // namespace
}  // namespace claims_test

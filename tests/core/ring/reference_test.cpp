// The tables against reference models: the same rules, written as plainly as they can be.
#include <cmath>
#include <lifering/ring/hash.hpp>
#include <map>
#include <utility>
#include <vector>

#include "ring/rendezvous.hpp"
#include "ring_support.hpp"
#include "support/assertions/catch.hpp"

using namespace ring_test;
using namespace lifering::ring_detail;

namespace {

// A ring that keeps its points in a sorted map. If two points are equal, the smaller name wins.
class plain_ring {
 public:
  plain_ring(const placement_options& options, const std::vector<ring_node>& nodes)
      : mixes_(options.kind != placement_kind::classic) {
    const std::uint32_t vnodes = options.vnodes == 0 ? 150 : options.vnodes;
    for (const ring_node& node : nodes) {
      if (node.weight.owns_nothing()) continue;
      const long points = std::max(1L, std::lround(vnodes * node.weight.thousandths() / 1000.0));
      for (long i = 0; i < points; ++i) {
        std::string text = options.label;
        text.replace(text.find("{i}"), 3, std::to_string(i));
        text.replace(text.find("{node}"), 6, node.name);
        const auto [at, is_new] = owner_.emplace(hash_of(text), node.name);
        if (!is_new) {
          at->second = std::min(at->second, node.name);
        }
      }
    }
  }

  std::string owner_at(std::uint32_t hash) const {
    const auto at = owner_.lower_bound(hash);
    return (at == owner_.end() ? owner_.begin() : at)->second;
  }

  const std::map<std::uint32_t, std::string>& points() const { return owner_; }

 private:
  std::uint32_t hash_of(std::string_view text) const {
    const std::uint32_t hash = lifering::crc32(text);
    return mixes_ ? lifering::mix32(hash) : hash;
  }

  bool mixes_;
  std::map<std::uint32_t, std::string> owner_;
};

hash_ring slots_ring(unsigned bits, std::vector<ring_node> nodes) {
  return ring_of({.kind = placement_kind::slots, .segment_bits = bits}, std::move(nodes));
}

/// Counts the segments whose owner is not the node with the lowest score.
std::size_t wrong_segments(const hash_ring& ring) {
  const auto view = ring.view();
  const rendezvous scores{view.nodes(), view.placement().segment_bits};
  std::size_t wrong = 0;
  for (std::uint32_t segment = 0; segment < scores.segments(); ++segment) {
    node_score best = scores.score(0, segment);
    for (std::uint32_t node = 1; node < scores.size(); ++node) {
      best = std::min(best, scores.score(node, segment));
    }
    const ring_node* owner = view.owner_at(segment << (32 - scores.bits()));
    if (owner != view.nodes()[scores.number(best.node) - 1]) ++wrong;
  }
  return wrong;
}

}  // namespace

TEST_CASE("classic and mixed return the same owners as a reference model based on a sorted map",
          "[ring][reference]") {
  for (const placement_options& placement : all_placements()) {
    if (placement.kind == placement_kind::slots) {
      continue;
    }
    for (const std::size_t count : {1U, 2U, 5U, 40U, 200U}) {
      random_source random{count};
      auto nodes = random_nodes(random, count);
      nodes.front().weight = {};
      const plain_ring reference{placement, nodes};
      const hash_ring ring = ring_of(placement, nodes);
      const auto view = ring.view();
      std::vector<std::uint32_t> hashes{0, ~std::uint32_t{0}, 0x8000'0000U, 0x7fff'ffffU};
      for (const auto& [point, owner] : reference.points()) {
        hashes.insert(hashes.end(), {point - 1, point, point + 1});
      }
      for (int i = 0; i < 2000; ++i) {
        hashes.push_back(static_cast<std::uint32_t>(random.next()));
      }
      for (const std::uint32_t hash : hashes) {
        REQUIRE(view.owner_at(hash)->name == reference.owner_at(hash));
      }
    }
  }
}

TEST_CASE("a node's permutation of the segments is a bijection, and inverse_permutation undoes it",
          "[ring][reference]") {
  random_source random{1};
  for (const unsigned bits : {10U, 11U, 17U, 18U}) {
    for (int round = 0; round < 5; ++round) {
      const permutation order = permutation{random.next()}.with_bits(bits);
      const inverse_permutation back{order};
      std::vector<bool> seen(std::size_t{1} << bits);
      for (std::uint32_t segment = 0; segment < seen.size(); ++segment) {
        const std::uint32_t rank = order.rank(segment, bits);
        REQUIRE(rank < seen.size());
        REQUIRE(!seen[rank]);
        seen[rank] = true;
        std::uint32_t inverted = rank;
        back.apply(inverted, bits);
        REQUIRE(inverted == segment);
      }
    }
  }
}

TEST_CASE("exponential() approximates -log2(1 - u), and never decreases", "[ring][reference]") {
  STATIC_REQUIRE(exponential(0, 50) == 0);
  STATIC_REQUIRE(exponential(std::uint64_t{1} << 49, 50) == std::uint64_t{1} << log_fraction_bits);
  random_source random{2};
  for (int i = 0; i < 100'000; ++i) {
    const unsigned bits = 42 + static_cast<unsigned>(random.below(13));
    const std::uint64_t draw =
        (random.next() >> random.below(40)) & ((std::uint64_t{1} << bits) - 2);
    const std::uint64_t result = exponential(draw, bits);
    REQUIRE(exponential(draw + 1, bits) >= result);
    const double u = std::ldexp(static_cast<double>(draw), -static_cast<int>(bits));
    const double exact = -std::log1p(-u) / std::log(2.0);
    REQUIRE(std::ldexp(static_cast<double>(result), -static_cast<int>(log_fraction_bits)) ==
            Approx(exact).epsilon(0.0005).margin(1e-9));
  }
}

TEST_CASE("with slots, each segment belongs to the node with the lowest score",
          "[ring][reference]") {
  constexpr unsigned bits = 11;
  for (const std::size_t count : {1U, 2U, 9U, 31U, 32U, 33U, 70U, 300U}) {
    CAPTURE(count);
    random_source random{count};
    auto nodes = random_nodes(random, count);
    nodes.front().weight = {};
    REQUIRE(wrong_segments(slots_ring(bits, nodes)) == 0);
    // Weights near the maximum, then the widest range of weights.
    for (ring_node& node : nodes) {
      node.weight = weight_of(node.weight.thousandths() * 80'000);
    }
    REQUIRE(wrong_segments(slots_ring(bits, nodes)) == 0);
    nodes.front().weight = weight_of(10);
    REQUIRE(wrong_segments(slots_ring(bits, nodes)) == 0);
  }
}

TEST_CASE("with equal weights, the rank-based fast path also picks the node with the lowest score",
          "[ring][reference][long]") {
  // In a table of 2^10 segments many ranks are equal.
  for (const unsigned bits : {10U, 13U}) {
    for (const std::size_t count : {1U, 2U, 9U, 15U, 16U, 17U, 31U, 70U, 300U, 3000U}) {
      CAPTURE(bits, count);
      random_source random{count + bits};
      auto nodes = random_nodes(random, count);
      for (auto& node : nodes)
        node.weight = weight_of(count % 2 == 0 ? 1000 : 270);
      hash_ring ring = slots_ring(bits, nodes);
      REQUIRE(wrong_segments(ring) == 0);
      if (count < 2) continue;
      // One node leaves and returns.
      const auto whole = ring.snapshot();
      const ring_node& leaver = nodes[random.below(count)];
      ring.remove(leaver.name);
      REQUIRE(wrong_segments(ring) == 0);
      ring.add(leaver);
      REQUIRE(same_ring(ring.view(), whole));
    }
  }
}

TEST_CASE("lowest_scores() gives the first nodes of a full sort by score", "[ring][reference]") {
  for (const unsigned bits : {10U, 18U, 22U}) {
    for (const std::size_t count : {1U, 7U, 8U, 9U, 100U}) {
      random_source random{count + bits};
      auto nodes = random_nodes(random, count);
      nodes.front().weight = {};
      const auto sorted =
          ring_of({.kind = lifering::placement_kind::classic, .vnodes = 1}, nodes).snapshot();
      const rendezvous scores{sorted.nodes(), bits};
      for (int i = 0; i < 200; ++i) {
        const auto segment = static_cast<std::uint32_t>(random.below(scores.segments()));
        std::vector<node_score> all;
        for (std::uint32_t node = 0; node < scores.size(); ++node) {
          all.push_back(scores.score(node, segment));
        }
        std::sort(all.begin(), all.end());
        for (const std::size_t want : {1U, 2U, 16U, 200U}) {
          std::vector<node_score> best(want);
          const std::size_t found = scores.lowest_scores(segment, best);
          REQUIRE(found == std::min(want, all.size()));
          REQUIRE(std::equal(best.begin(), best.begin() + static_cast<std::ptrdiff_t>(found),
                             all.begin()));
        }
      }
    }
  }
}

TEST_CASE("an incrementally built segment table is correct after each change",
          "[ring][reference]") {
  random_source random{5};
  auto nodes = random_nodes(random, 60);
  hash_ring ring = slots_ring(12, nodes);
  for (int round = 0; round < 40; ++round) {
    for (int i = 0; i < 3; ++i) {
      const auto weight = weight_of(random.below(4) == 0 ? 0 : 10 + random.below(9000));
      nodes[random.below(nodes.size())].weight = weight;
    }
    const auto before = ring.snapshot();
    const ring_change change = ring.assign(nodes);
    REQUIRE(change.moved == diff(before, ring.view()).moved());
    REQUIRE(wrong_segments(ring) == 0);
  }
}

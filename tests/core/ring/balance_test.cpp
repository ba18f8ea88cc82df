// Compares how evenly each placement divides the hashes with what theory predicts.
#include <cmath>
#include <map>

#include "ring_support.hpp"
#include "support/assertions/catch.hpp"

using namespace ring_test;

namespace {

struct spread {
  double busiest = 0;
  double deviation = 0;  ///< Standard deviation of shares over the fair one.
};

spread spread_of(const placement_options& placement, const std::vector<ring_node>& nodes) {
  const hash_ring ring = ring_of(placement, nodes);
  const auto view = ring.view();
  double weights = 0;
  std::map<const ring_node*, double> shares;
  for (const ring_node* node : view.nodes()) {
    weights += node->weight.thousandths();
    shares[node] = 0;
  }
  hash_ring nothing{placement};
  const auto all = diff(nothing.view(), view);
  for (const auto& range : all.ranges()) {
    shares[range.new_owner] += static_cast<double>(range.size()) / 4294967296.0;
  }
  spread result;
  for (const auto& [node, share] : shares) {
    const double relative = share * weights / node->weight.thousandths();
    result.busiest = std::max(result.busiest, relative);
    result.deviation += (relative - 1) * (relative - 1);
  }
  result.deviation = std::sqrt(result.deviation / static_cast<double>(shares.size()));
  return result;
}

placement_options slots_of(std::uint32_t bits) {
  placement_options options = placement_options::slots();
  options.segment_bits = bits;
  return options;
}

}  // namespace

TEST_CASE("names of equal length get uneven shares with classic, but even shares with mixed",
          "[ring][balance]") {
  const auto nodes = address_nodes(100);
  const spread classic = spread_of(placement_options::classic(), nodes);
  const spread mixed = spread_of(placement_options::mixed(), nodes);
  CHECK(classic.busiest > 1.9);
  CHECK(classic.busiest < 2.3);
  const double random = std::sqrt(99.0 / 15'001.0);
  CHECK(classic.deviation > 3 * random);
  CHECK(mixed.deviation == Approx(random).epsilon(0.25));
  CHECK(mixed.busiest < 1.35);
}

TEST_CASE(
    "with slots, shares have half the variance of independent random draws, as theory predicts",
    "[ring][balance]") {
  for (const std::size_t count : {10U, 100U, 400U}) {
    const double n = static_cast<double>(count);
    const double theory = std::sqrt(n * (n - 1) / (2 * n - 1) / std::exp2(16));
    CAPTURE(count, theory);
    // We average over several sets of names, because a single set of ten nodes varies a lot.
    double sum = 0;
    for (std::size_t set = 0; set < 10; ++set) {
      const spread s = spread_of(slots_of(16), address_nodes(count, set * 1000));
      sum += s.deviation * s.deviation;
    }
    CHECK(std::sqrt(sum / 10) == Approx(theory).epsilon(0.2));
  }
}

TEST_CASE("with slots, very large weights also get proportional shares, to within 2%",
          "[ring][balance]") {
  std::vector<ring_node> nodes = address_nodes(9);
  constexpr std::uint64_t weights[] = {130'000, 1'000'000, 400'000};
  double total = 0;
  for (std::size_t i = 0; i < nodes.size(); ++i) {
    nodes[i].weight = weight_of(1000 * weights[i % 3]);
    total += nodes[i].weight.thousandths();
  }
  const hash_ring ring = ring_of(slots_of(20), nodes);
  for (const ring_node& node : nodes) {
    const double expected = node.weight.thousandths() / total;
    const double share = static_cast<double>(ring.view().share(node.name)) / 4294967296.0;
    CAPTURE(node.name, expected, share);
    CHECK(share == Approx(expected).epsilon(0.02));
  }
}

TEST_CASE("with slots, shares are proportional to weights", "[ring][balance]") {
  std::vector<ring_node> nodes = address_nodes(12);
  constexpr std::uint64_t weights[] = {250, 500, 1000, 2000, 8000, 100};
  for (std::size_t i = 0; i < nodes.size(); ++i) {
    nodes[i].weight = weight_of(weights[i % 6]);
  }
  const hash_ring ring = ring_of(slots_of(20), nodes);
  const auto view = ring.view();
  double total = 0;
  for (const ring_node& node : nodes) {
    total += node.weight.thousandths();
  }
  for (const ring_node& node : nodes) {
    const double expected = node.weight.thousandths() / total;
    const double segments = expected * std::exp2(20);
    const double share = static_cast<double>(view.share(node.name)) / 4294967296.0;
    CAPTURE(node.name, expected, share);
    CHECK(std::abs(share - expected) / expected < 4.5 / std::sqrt(segments));
  }
}

TEST_CASE("two nodes with weights 1 and 2 get one third and two thirds of the hashes",
          "[ring][balance]") {
  // Ranks divided by weights would give a quarter and three quarters, so scores need the logarithm.
  const hash_ring ring = ring_of(slots_of(20), {{"light"}, {"heavy", weight_of(2000)}});
  const double share = static_cast<double>(ring.view().share("heavy")) / 4294967296.0;
  CHECK(share == Approx(2.0 / 3).margin(0.003));
}

TEST_CASE("the keys of a removed node are spread over many of the remaining nodes",
          "[ring][balance]") {
  const auto largest_successor_share = [](const placement_options& placement) {
    hash_ring ring = ring_of(placement, address_nodes(100));
    const auto before = ring.snapshot();
    const std::string victim = address_nodes(100)[42].name;
    ring.remove(victim);
    std::map<std::string, double> successors;
    const auto moves = diff(before, ring.view());
    for (const auto& range : moves.moved_from(victim)) {
      successors[range.new_owner->name] += static_cast<double>(range.size());
    }
    double top = 0;
    double all = 0;
    for (const auto& [name, share] : successors) {
      top = std::max(top, share);
      all += share;
    }
    return top / all;
  };
  CHECK(largest_successor_share(placement_options::mixed()) < 0.1);
  CHECK(largest_successor_share(placement_options::slots()) < 0.06);
  CHECK(largest_successor_share(placement_options::slots(18)) < 0.03);
}

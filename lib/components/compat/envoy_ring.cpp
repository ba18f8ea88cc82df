// The placement of Envoy's ring_hash load balancer (its file ring_hash_lb.cc). gRPC uses the same
// algorithm (gRPC proposal A42).
#include <algorithm>

#include "base/text.hpp"
#include "compat/envoy.hpp"
#include "compat/hashes/murmur.hpp"
#include "compat/hashes/xxhash.hpp"
#include "compat/system_rule.hpp"
#include "compat/wide_circle.hpp"

namespace lifering::compat {

namespace {

/// The seed that Envoy gives MurmurHash2, the same as in libstdc++'s std::hash.
constexpr std::uint64_t envoy_seed = 0xc70f'6907;

std::uint64_t envoy_hash(envoy_ring::hashes hash, std::string_view text) noexcept {
  return hash == envoy_ring::hashes::murmur2 ? murmur2_64(text, envoy_seed) : xxhash64(text, 0);
}

/// The largest value that Envoy accepts for the minimum or maximum number of points in its ring.
constexpr std::uint64_t max_ring_size = 8'388'608;

/// ceil() without libm, for values that fit in an integer.
double ceiling(double value) {
  const auto whole = static_cast<double>(static_cast<std::uint64_t>(value));
  return whole < value ? whole + 1 : whole;
}

class envoy_ring_rule final : public system_rule<envoy_ring_rule, envoy_ring> {
 public:
  static constexpr std::string_view name = "envoy_ring";
  using system_rule::system_rule;

  static void describe(envoy_ring& options, auto& visit) {
    visit.number("min", options.minimum, std::uint64_t{1}, max_ring_size);
    visit.number("max", options.maximum, std::uint64_t{1}, max_ring_size);
    visit.enumeration("hash", options.hash);
    visit.number("unit", options.unit, 1U, 1000U);
    visit.order(options.order);
    visit.ids(options.ids);
  }

  std::optional<problem> validate_nodes(node_span nodes) const override {
    return validate_envoy_servers(name, nodes, servers(nodes), options().unit);
  }

  void add_warnings(node_span nodes, std::vector<std::string>& warnings) const override {
    std::vector<point> points;
    build(nodes, points);
    std::vector<bool> owns(nodes.size() + 1);
    for (const point& each : points) {
      owns[each.owner] = true;
    }
    for (std::size_t i = 0; i < nodes.size(); ++i) {
      if (!owns[i + 1] && !nodes[i]->weight.owns_nothing()) {
        warnings.push_back("envoy_ring: " + base::quoted(nodes[i]->name) +
                           " will receive no keys because it owns none of the " +
                           std::to_string(points.size()) +
                           " ring points; increase the max option (currently " +
                           std::to_string(options().maximum) + ')');
      }
    }
  }

  std::uint64_t count_points(node_span /*nodes*/) const override { return options().maximum + 1; }

  std::unique_ptr<const foreign_table> build(node_span nodes,
                                             std::vector<point>& points) const override {
    const auto all = servers(nodes);
    std::vector<wide_point> wide;
    if (!all.empty()) {
      const auto fractions = weight_fractions(all);
      const double least = std::ranges::min(fractions);
      const double wanted = ceiling(least * static_cast<double>(options().minimum));
      const double scale = std::min(wanted / least, static_cast<double>(options().maximum));
      // A server is due `scale * fraction` points, which need not be a whole number. Like Envoy, we
      // sum up these amounts in `target`, and add points until their count, `current`, reaches it.
      double current = 0;
      double target = 0;
      for (std::size_t server = 0; server < all.size(); ++server) {
        target += scale * fractions[server];
        const std::string prefix = std::string{all[server].id} + '_';
        for (std::uint64_t i = 0; current < target; ++i, current += 1) {
          const std::string label = prefix + std::to_string(i);
          wide.push_back({envoy_hash(options().hash, label), all[server].owner});
        }
      }
    }
    return std::make_unique<envoy_table>(wide_circle{std::move(wide), points});
  }

 private:
  std::optional<problem> check() const override {
    if (options().minimum > options().maximum) {
      return invalid_placement("envoy_ring: min (" + std::to_string(options().minimum) +
                               ") must not exceed max (" + std::to_string(options().maximum) + ')');
    }
    return std::nullopt;
  }

  std::vector<server> servers(node_span nodes) const {
    return with_positive_weight(servers_of(nodes, options().order, options().ids, options().unit));
  }
};

}  // namespace

// Envoy's hash policies (its file hash_policy.cc) use xxHash, whatever the ring's hash function is.
std::uint32_t envoy_table::hash_of(std::string_view key) const noexcept {
  return narrow(xxhash64(key, 0));
}

placement_options envoy_ring::placement() const {
  return placement_from(std::make_shared<const envoy_ring_rule>(*this));
}

}  // namespace lifering::compat

// Code that Envoy's two placements, ring_hash and Maglev, have in common: the validation of
// servers, and weights as fractions of their sum. The table of ring_hash is declared here too, so
// that tests can look up the raw hashes that Envoy's own tests use.
#pragma once

#include <algorithm>
#include <cstdint>
#include <lifering/compat.hpp>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "compat/servers.hpp"
#include "compat/wide_circle.hpp"
#include "ring/foreign.hpp"

namespace lifering::compat {

/// The greatest weight that a server may have in Envoy's placements.
inline constexpr std::uint32_t envoy_weight_max = 100'000'000;

/// Refuses weights that Envoy can't be configured with, and hash keys that two servers share.
inline std::optional<problem> refuse_servers(std::string_view system, ring_detail::node_span nodes,
                                             const std::vector<server>& servers,
                                             std::uint32_t unit) {
  if (auto found = refuse_weights(system, nodes, unit, envoy_weight_max)) return found;
  return refuse_equal(system, servers, [](const server& each) { return std::string{each.id}; });
}

struct normal_weights {
  std::vector<double> parts;  ///< Each server's weight divided by the sum.
  double least = 1;
  double greatest = 0;
};

inline normal_weights normalise(const std::vector<server>& servers) {
  normal_weights result;
  const auto sum = static_cast<double>(total_weight(servers));
  for (const server& each : servers) {
    const double part = static_cast<double>(each.weight) / sum;
    result.parts.push_back(part);
    result.least = std::min(result.least, part);
    result.greatest = std::max(result.greatest, part);
  }
  return result;
}

class envoy_table final : public ring_detail::foreign_table {
 public:
  envoy_table(envoy_ring::hashes hash, wide_circle circle)
      : hash_(hash), circle_(std::move(circle)) {}

  std::uint32_t token(std::string_view key) const noexcept override;

  /// The token of a key whose 64-bit hash is already known.
  std::uint32_t token_of(std::uint64_t hash) const noexcept { return circle_.token(hash); }

  std::size_t bytes() const noexcept override { return sizeof *this + circle_.bytes(); }

 private:
  envoy_ring::hashes hash_;
  wide_circle circle_;
};

}  // namespace lifering::compat

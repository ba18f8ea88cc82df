// Code that Envoy's two placements, ring_hash and Maglev, have in common: the validation of
// servers, and weights as fractions of their sum. The table of ring_hash is declared here too, so
// that tests can look up the raw hashes that Envoy's own tests use.
#pragma once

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
inline constexpr std::uint32_t max_envoy_weight = 100'000'000;

/// Returns a problem if Envoy would not accept a weight, or if two servers have the same id.
inline std::optional<problem> validate_envoy_servers(std::string_view system,
                                                     ring_detail::node_span nodes,
                                                     const std::vector<server>& servers,
                                                     std::uint32_t unit) {
  if (auto found = validate_weights(system, nodes, unit, max_envoy_weight)) return found;
  return validate_distinct(system, servers,
                           [](const server& each) { return std::string{each.id}; });
}

/// Each server's weight divided by the sum of all weights.
inline std::vector<double> weight_fractions(const std::vector<server>& servers) {
  std::vector<double> fractions;
  const auto sum = static_cast<double>(total_weight(servers));
  for (const server& each : servers) {
    fractions.push_back(static_cast<double>(each.weight) / sum);
  }
  return fractions;
}

/// Hashes keys to 64 bits as Envoy's ring_hash does, and maps the result onto our 32-bit circle.
class envoy_table final : public ring_detail::foreign_table {
 public:
  explicit envoy_table(wide_circle circle) : circle_(std::move(circle)) {}

  std::uint32_t hash_of(std::string_view key) const noexcept override;

  /// The position on our circle of a key whose 64-bit hash is already known.
  std::uint32_t narrow(std::uint64_t wide_hash) const noexcept { return circle_.narrow(wide_hash); }

  std::size_t bytes() const noexcept override { return sizeof *this + circle_.bytes(); }

 private:
  wide_circle circle_;
};

}  // namespace lifering::compat

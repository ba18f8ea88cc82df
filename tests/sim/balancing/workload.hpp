// Tenants of very unequal size, and how their request rates change.
#pragma once

#include <algorithm>
#include <cmath>
#include <cstddef>
#include <cstdint>
#include <lifering/ring.hpp>
#include <map>
#include <string>
#include <vector>

#include "base/rng.hpp"

namespace lifering::sim {

/// Stands for the popularity of the applications of Azure Functions, in place of a Zipf exponent.
inline constexpr double azure_skew = -1;

/// A normally distributed number, approximated by the sum of four uniform ones.
inline double normal(base::rng& random) {
  const std::uint64_t bits = random.next();
  const auto sum = (bits & 0xffff) + (bits >> 16 & 0xffff) + (bits >> 32 & 0xffff) + (bits >> 48);
  return (static_cast<double>(sum) / 65535 - 2) * 1.7320508;
}

class workload {
 public:
  /// Tenants whose keys are in one segment always move together, so they count as one.
  struct tenant {
    std::string key;
    std::uint32_t segment = 0;
    double base = 0;  ///< Requests a second, in the long run.
    double slow = 0;  ///< The two random walks of drift(), in standard deviations.
    double fast = 0;
    double factor = 1;
    double added = 0;  ///< Requests a second on top, since a jump.
    double rate() const { return base * factor + added; }
  };

  /// The tenants are sorted by popularity, and together send `total` requests a second.
  workload(const ring_table& ring, int count, double skew, double total, std::uint64_t seed)
      : random_(seed) {
    std::map<std::uint32_t, std::size_t> by_segment;
    double sum = 0;
    for (int rank = 1; rank <= count; ++rank) {
      std::string key = "tenant-" + std::to_string(seed) + "-" + std::to_string(rank);
      const std::uint32_t segment = ring.segment(key);
      const auto [at, is_new] = by_segment.emplace(segment, tenants.size());
      if (is_new) tenants.push_back({std::move(key), segment, 0, normal(random_)});
      const double size =
          skew == azure_skew ? azure_top(rank) - azure_top(rank - 1) : std::pow(rank, -skew);
      tenants[at->second].base += size;
      sum += size;
    }
    for (tenant& each : tenants)
      each.base *= total / sum;
  }

  /// Lets one second pass, and calls `changed` with the index and the former rate of some tenants.
  /// Every rate wanders by a factor of e^0.5 with a memory of half an hour. The 1,000 largest also
  /// flutter by e^0.2 with a memory of ten seconds.
  void drift(std::size_t second, auto changed) {
    const auto walk = [this](double& value, double kept) {
      value = kept * value + std::sqrt(1 - kept * kept) * normal(random_);
    };
    const auto advance = [&](std::size_t first, std::size_t end, std::size_t period,
                             double flutter) {
      const double slow_kept = std::exp(-static_cast<double>(period) / 1800);
      const double fast_kept = std::exp(-static_cast<double>(period) / 10);
      for (std::size_t i = first + second % period; i < end; i += period) {
        tenant& each = tenants[i];
        const double before = each.rate();
        walk(each.slow, slow_kept);
        walk(each.fast, fast_kept);
        each.factor = std::exp(0.5 * each.slow - 0.125 + flutter * (each.fast - flutter / 2));
        changed(i, before);
      }
    };
    const std::size_t large = std::min<std::size_t>(tenants.size(), 1000);
    advance(0, large, 2, 0.2);
    advance(large, tenants.size(), 120, 0);
  }

  std::vector<tenant> tenants;

 private:
  /// The fraction of all invocations that the most popular applications have, read off figure 5b
  /// of the analysis of the Azure Functions trace of 2019. The curve ends at 100,000.
  static double azure_top(double rank) {
    constexpr double ranks[] = {1, 2, 20, 200, 2000, 20000, 100000};
    constexpr double fractions[] = {0.033, 0.065, 0.22, 0.53, 0.865, 0.99, 1};
    if (rank < 1) return 0;
    int i = 1;
    while (i < 6 && rank > ranks[i])
      ++i;
    const double along = std::log(rank / ranks[i - 1]) / std::log(ranks[i] / ranks[i - 1]);
    return fractions[i - 1] + (fractions[i] - fractions[i - 1]) * along;
  }

  base::rng random_;
};

}  // namespace lifering::sim

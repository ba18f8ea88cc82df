// Warnings about members that the placement handles badly.
#pragma once

#include <lifering/ring.hpp>
#include <lifering/ring/placement.hpp>
#include <string>
#include <utility>
#include <vector>

/// Checks each ring of a cluster, for example for two servers on one address, which a placement by
/// addresses can't tell apart.
class placement_warnings {
 public:
  explicit placement_warnings(lifering::placement_options placement)
      : placement_(std::move(placement)) {}

  /// The warnings about this ring that didn't apply to the previous one.
  std::vector<std::string> new_for(const lifering::ring_table& ring);

 private:
  const lifering::placement_options placement_;
  std::vector<std::string> known_;
};

// The SVG picture that `lifering ring report --plot` writes.
#pragma once

#include <lifering/ring.hpp>
#include <string>
#include <vector>

namespace ring_tool {

/// How evenly a ring divides the hashes. All values are relative to a node's fair share.
struct share_statistics {
  std::vector<double> shares;     ///< The share of each node, the greatest first.
  double deviation = 0;           ///< The standard deviation of the shares.
  double expected_deviation = 0;  ///< The standard deviation that theory predicts.
};

/// Writes an SVG file with two charts: the ring as a circle, with the busiest node's arcs
/// highlighted, and a bar for each node's share of the keys, compared with the fair share. Throws
/// usage_error if the file can't be written.
void plot(const std::string& file, const share_statistics& report,
          const lifering::ring_table& ring);

}  // namespace ring_tool

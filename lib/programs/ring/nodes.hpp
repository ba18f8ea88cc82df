// Nodes from the command line or from a file.
#pragma once

#include <lifering/ring.hpp>
#include <string>
#include <vector>

namespace ring_tool {

struct node_list {
  /// The nodes in the order in which they were given. Some placements of other systems depend on
  /// that order.
  std::vector<lifering::ring_node> nodes;

  /// Pairs of name and id, from the fourth column of a nodes file.
  std::vector<std::pair<std::string, std::string>> ids;
};

/// Reads a comma-separated list of node names. Throws usage_error.
node_list split_nodes(const std::string& list);

/// Reads a file with one line name[<TAB>weight[<TAB>zone[<TAB>id]]] for each node. Throws
/// usage_error.
node_list read_nodes(const std::string& file);

/// Returns a copy of `placement` that knows the order and the ids of the servers in `list`. Some
/// placements that imitate other systems need those to compute the same owners.
lifering::placement_options with_servers_of(const lifering::placement_options& placement,
                                            const node_list& list);

/// Builds a ring of the nodes. Throws usage_error if a node is invalid, and prints the placement's
/// warnings on stderr.
lifering::hash_ring make_ring(const lifering::placement_options& placement,
                              const std::vector<lifering::ring_node>& nodes);

}  // namespace ring_tool

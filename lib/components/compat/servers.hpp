// Converts the ring's nodes into the list of servers that another system would be configured with:
// in that system's order, with whole-number weights and with its ids.
#pragma once

#include <cstdint>
#include <functional>
#include <lifering/compat.hpp>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "ring/foreign.hpp"

namespace lifering::compat {

/// A ring node as the other system sees it.
struct server {
  const ring_node* node;
  ring_detail::node_number owner;  ///< The node's number, used as `point::owner`.
  std::uint32_t weight;            ///< The node's weight, scaled to the system's whole numbers.
  /// The string by which the other system knows the server: from the option `ids`, or else the
  /// node's name.
  std::string_view id;
  bool has_id;  ///< Whether `id` comes from the option `ids`.
};

/// Returns a server for every node: first those that `order` names, in that order, and then the
/// others sorted by name. Nodes of weight 0 are included, because they can affect the numbering of
/// the others. `ids` must be sorted by name.
std::vector<server> servers_of(ring_detail::node_span nodes, const std::vector<std::string>& order,
                               const std::vector<server_id>& ids, std::uint32_t unit);

/// Removes the servers of weight 0.
std::vector<server> with_positive_weight(std::vector<server> servers);

std::uint64_t total_weight(const std::vector<server>& servers);

/// The other system's weights are whole numbers: a node's weight times the scale factor `unit`.
/// Returns a problem if that product is not whole for some node, or exceeds `max`.
std::optional<problem> validate_weights(std::string_view system, ring_detail::node_span nodes,
                                        std::uint32_t unit, std::uint32_t max);

/// Returns a problem if `text_of` gives two servers the same string. The other system hashes that
/// string to place a server, so the two would get the same points.
std::optional<problem> validate_distinct(std::string_view system,
                                         const std::vector<server>& servers,
                                         const std::function<std::string(const server&)>& text_of);

/// Appends one warning that the servers in `keyless` get no keys, unless that list is empty.
/// `lacking` is what those servers have none of, such as "slots".
void warn_of_keyless_servers(std::string_view system, const std::vector<server>& keyless,
                             std::string_view lacking, std::string_view advice,
                             std::vector<std::string>& warnings);

/// For a placement that treats all positive weights alike. Appends a warning if those differ.
void warn_of_ignored_weights(std::string_view placement, ring_detail::node_span nodes,
                             std::vector<std::string>& warnings);

/// Returns a problem if `points` is more than a ring may have.
std::optional<problem> validate_point_count(std::string_view system, std::uint64_t points);

}  // namespace lifering::compat

// Nodes as another system lists them: an order, whole weights, and ids.
#pragma once

#include <cstdint>
#include <lifering/compat.hpp>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "ring/foreign.hpp"

namespace lifering::compat {

struct server {
  const ring_node* node;
  ring_detail::node_number owner;  ///< How points refer to this server.
  std::uint32_t weight;            ///< Whole, as the other system counts.
  std::string_view id;             ///< Its id or, if it has none, its name.
  bool has_id;
};

/// All nodes in the order given, the rest by name; those of weight 0 too, which have their place in
/// a list. `ids` are sorted by name.
std::vector<server> servers_of(ring_detail::node_span nodes, const std::vector<std::string>& order,
                               const std::vector<server_id>& ids, std::uint32_t unit);

/// Removes the servers of weight 0.
std::vector<server> with_positive_weight(std::vector<server> servers);

/// The sum of weights.
std::uint64_t total_weight(const std::vector<server>& servers);

/// Refuses a weight that isn't whole, or is above `max`.
std::optional<problem> refuse_weights(std::string_view system, ring_detail::node_span nodes,
                                      std::uint32_t unit, std::uint32_t max);

/// Refuses two servers whose hashed texts are equal, as they would share all points.
std::optional<problem> refuse_equal(
    std::string_view system, const std::vector<std::pair<std::string, const ring_node*>>& texts);

/// Warns of servers that get no key, if there are any.
void warn_of_idle(std::string_view system, const std::vector<server>& idle, std::string_view why,
                  std::vector<std::string>& found);

/// Refuses more points than a ring may have.
std::optional<problem> refuse_points(std::string_view system, std::uint64_t points);

}  // namespace lifering::compat

// lifering ring owner: the owners of given keys among given nodes.
#include <iostream>
#include <utility>

#include "arguments.hpp"
#include "keys.hpp"
#include "nodes.hpp"
#include "text.hpp"

namespace ring_tool {

int run_owner(arguments args) {
  lifering::placement_options placement;
  std::optional<node_list> list;
  key_list keys;
  std::uint32_t replicas = 1;
  const auto set_nodes = [&list](node_list given) {
    if (list) throw usage_error("nodes are given twice; use one --nodes or one --nodes-file");
    list = std::move(given);
  };
  std::vector<flag> flags{
      {"nodes", "NODES", "", [&](const flag_value& given) { set_nodes(split_nodes(given.text)); }},
      {"nodes-file", "F", "", [&](const flag_value& given) { set_nodes(read_nodes(given.text)); }},
      {"replicas", "R", "", [&](const flag_value& given) { replicas = given.number(1); }},
  };
  for (flag& row : keys.flags())
    flags.push_back(std::move(row));
  const auto words = read_arguments(args, flags, placement, /*takes_words=*/true);
  if (!words) return 0;
  if (!list && !has_partitions(placement)) {
    throw usage_error("no nodes are given; use --nodes a,b,c or --nodes-file FILE");
  }
  keys.complete(*words);
  if (!list) {
    print_slots(placement, keys);
    return 0;
  }

  const lifering::hash_ring ring = make_ring(placed(placement, *list), list->nodes);
  const lifering::ring_view view = ring.view();
  for (std::size_t i = 0; i < keys.size(); ++i) {
    const auto key = keys.read(i);
    std::cout << key.printed;
    const auto owners = view.owners(key.bytes, replicas);
    if (owners.empty()) {
      std::cout << '\t';
    }
    for (const auto* node : owners) {
      std::cout << '\t' << escape(node->name);
    }
    std::cout << '\n';
  }
  return 0;
}

}  // namespace ring_tool

// lifering ring owner: the owners of given keys among given nodes.
#include <iostream>
#include <utility>

#include "arguments.hpp"
#include "keys.hpp"
#include "nodes.hpp"
#include "text.hpp"

namespace ring_tool {

namespace {

struct question {
  lifering::placement_options placement{};
  node_list list;
  key_list keys;
  std::uint32_t replicas = 1;
  bool has_nodes = false;
};

/// Returns nothing if the help or the version was printed.
std::optional<question> read_question(arguments args) {
  question q;
  const auto set_nodes = [&q](node_list list) {
    if (std::exchange(q.has_nodes, true)) {
      throw usage_error("nodes are given twice; use one --nodes or one --nodes-file");
    }
    q.list = std::move(list);
  };
  std::vector<flag> flags{
      {"nodes", "NODES", "", [&](const flag_value& given) { set_nodes(split_nodes(given.text)); }},
      {"nodes-file", "F", "", [&](const flag_value& given) { set_nodes(read_nodes(given.text)); }},
      {"replicas", "R", "", [&](const flag_value& given) { q.replicas = given.number(1); }},
  };
  for (flag& row : q.keys.flags())
    flags.push_back(std::move(row));
  const auto words = read_arguments(args, flags, q.placement, /*takes_words=*/true);
  if (!words) return std::nullopt;
  if (!q.has_nodes && !has_partitions(q.placement)) {
    throw usage_error("no nodes are given; use --nodes a,b,c or --nodes-file FILE");
  }
  q.keys.complete(*words);
  return q;
}

}  // namespace

int run_owner(arguments args) {
  const auto asked = read_question(args);
  if (!asked) return 0;
  const question& q = *asked;
  if (!q.has_nodes) {
    print_slots(q.placement, q.keys);
    return 0;
  }
  const lifering::hash_ring ring = make_ring(placed(q.placement, q.list), q.list.nodes);
  const lifering::ring_view view = ring.view();
  for (std::size_t i = 0; i < q.keys.size(); ++i) {
    const auto key = q.keys.read(i);
    std::cout << key.printed;
    const auto owners = view.owners(key.bytes, q.replicas);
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

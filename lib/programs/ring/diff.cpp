// lifering ring diff: how many keys a change of nodes would move, and between which nodes.
#include <iomanip>
#include <iostream>
#include <map>

#include "arguments.hpp"
#include "nodes.hpp"
#include "text.hpp"

namespace ring_tool {

void run_diff(arguments args) {
  lifering::placement_options placement;
  std::optional<node_list> before;
  std::optional<node_list> after;
  const std::vector<flag> flags{
      {"from", "NODES", "", [&](const flag_value& given) { before = split_nodes(given.text); }},
      {"from-file", "F", "", [&](const flag_value& given) { before = read_nodes(given.text); }},
      {"to", "NODES", "", [&](const flag_value& given) { after = split_nodes(given.text); }},
      {"to-file", "F", "", [&](const flag_value& given) { after = read_nodes(given.text); }},
  };
  if (!read_arguments(args, flags, placement)) return;
  if (!before || !after)
    throw usage_error("diff requires two sets of nodes; use --from a,b --to a,b,c");

  const auto ring_of = [&](const node_list& list) {
    return make_ring(with_servers_of(placement, list), list.nodes).snapshot();
  };
  const auto name_of = [](const auto* node) { return node ? escape(node->name) : ""; };
  const auto change = lifering::diff(ring_of(*before), ring_of(*after));
  std::map<std::string, std::uint64_t> moves;
  for (const auto& range : change.ranges())
    moves[name_of(range.old_owner) + '\t' + name_of(range.new_owner)] += range.size();
  const auto share = [](std::uint64_t size) { return static_cast<double>(size) / 0x1p32; };
  std::cout << std::fixed << std::setprecision(6);
  for (const auto& [old_and_new_owner, size] : moves)
    std::cout << share(size) << '\t' << old_and_new_owner << '\n';
  std::cout << share(change.moved()) << "\ttotal\n";
}

}  // namespace ring_tool

#include "nodes.hpp"

#include <algorithm>
#include <iostream>

#include "arguments.hpp"
#include "base/input.hpp"
#include "text.hpp"

#if defined(LIFERING_COMPAT)
#include <lifering/compat.hpp>
#include <utility>
#endif

namespace ring_tool {

namespace {

namespace base = lifering::base;

constexpr std::size_t max_nodes = 1'000'000;

/// Decodes the \xHH escapes in a field. Throws if the field has a control character, or what looks
/// like a mistaken separator or quotes.
std::string unescaped(std::string_view text, const std::string& location) {
  const std::string field = location + ": \"" + std::string(text) + '"';
  if (const auto at = text.find_first_of(" ,;"); at != text.npos) {
    throw usage_error(field + " contains \"" + text[at] +
                      "\"; separate fields with tabs and nodes with line breaks or, in a flag, "
                      "commas; or escape it as " +
                      base::escaped(text.substr(at, 1), " ,;"));
  }
  if (base::begins_with_quote(text)) throw usage_error(field + " must not be in quotes");
  if (programs::escape(text) != text)
    throw usage_error(field +
                      " contains a control character, or is not UTF-8; escape such bytes as \\xHH");
  if (auto bytes = base::unescaped(text)) return *std::move(bytes);
  throw usage_error(field + " contains an invalid escape sequence: expected \\xHH");
}

/// Adds the node in one line of a nodes file, unless the line is empty or a comment.
void add_node(std::string_view line, const std::string& location, node_list& list) {
  std::vector<std::string_view> fields = base::fields_of(line, "\t");
  while (!fields.empty() && fields.back().empty())
    fields.pop_back();
  if (fields.empty()) return;
  if (const std::string_view text = base::trimmed(line); text.starts_with('#')) {
    if (text.find(' ') != text.npos || text.find_first_not_of('#') == text.npos) return;
    throw usage_error(
        location + ": \"" + std::string(fields[0]) +
        "\" may be a comment or a node; write \"# \" for a comment, or \\x23 in a name");
  }
  if (fields.size() > 4) {
    throw usage_error(
        location + ": found " + std::to_string(fields.size()) +
        " fields, but expected at most 4 tab-separated fields (name, weight, zone, id)");
  }
  fields.resize(4);
  lifering::ring_node node{unescaped(fields[0], location)};
  if (node.name.empty()) {
    throw usage_error(location + ": node name is empty: expected 1 to 255 bytes");
  }
  if (!fields[1].empty()) {
    const auto weight = lifering::weight::parse(fields[1]);
    if (!weight) {
      throw usage_error(location + ": invalid weight \"" + std::string(fields[1]) +
                        "\": expected 0, or 0.01 to 1000000 with at most three decimals");
    }
    node.weight = *weight;
  }
  node.zone = unescaped(fields[2], location);
  if (!fields[3].empty()) list.ids.emplace_back(node.name, unescaped(fields[3], location));
  list.nodes.push_back(std::move(node));
}

}  // namespace

node_list split_nodes(const std::string& text) {
  node_list list;
  for (const std::string_view name : base::list_items(text, ",\r\n")) {
    list.nodes.push_back({unescaped(name, "--nodes")});
  }
  if (list.nodes.empty()) throw usage_error("the list of nodes is empty");
  return list;
}

/// Parses nothing until the whole file is known to be within the limit, so that a refusal is quick.
node_list read_nodes(const std::string& file) {
  const auto location = [&file](std::size_t number) {
    return file + ", line " + std::to_string(number);
  };
  std::string text;
  std::vector<std::pair<std::size_t, std::size_t>> numbers_and_sizes;
  std::size_t count = 0;
  for_each_line(file, [&](std::string_view line, std::size_t number) {
    const std::string_view content = base::trimmed(line);
    if (content.empty()) return;
    if (!content.starts_with('#') && ++count > max_nodes)
      throw usage_error(location(number) + ": more than " + std::to_string(max_nodes) + " nodes");
    text += line;
    numbers_and_sizes.emplace_back(number, line.size());
  });
  node_list list;
  list.nodes.reserve(count);
  for (std::size_t start = 0; const auto& [number, size] : numbers_and_sizes)
    add_node(std::string_view(text).substr(std::exchange(start, start + size), size),
             location(number), list);
  return list;
}

/// Returns a copy of `placement` that has been given the order and the ids of the nodes in `list`.
lifering::placement_options with_servers_of(const lifering::placement_options& placement,
                                            [[maybe_unused]] const node_list& list) {
#if defined(LIFERING_COMPAT)
  if (placement.foreign) {
    std::vector<std::string> order;
    for (const auto& node : list.nodes) {
      order.push_back(node.name);
    }
    std::vector<lifering::compat::server_id> ids;
    for (const auto& [name, id] : list.ids) {
      ids.push_back({name, id});
    }
    return lifering::compat::with_servers(placement, std::move(order), std::move(ids));
  }
#endif
  return placement;
}

lifering::hash_ring make_ring(const lifering::placement_options& placement,
                              const std::vector<lifering::ring_node>& nodes) {
  if (const auto invalid = placement.validate(nodes)) throw usage_error(invalid->text);
  lifering::hash_ring ring{placement};
  try {
    ring.assign(nodes);
  } catch (const std::system_error& error) {
    throw usage_error(error.what());
  }
  for (const std::string& warning : placement.warnings(nodes)) {
    std::cerr << "lifering ring: warning: " << programs::escape(warning) << '\n';
  }
  return ring;
}

}  // namespace ring_tool

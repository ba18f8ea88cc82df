#include "nodes.hpp"

#include <algorithm>
#include <iostream>

#include "arguments.hpp"
#include "text.hpp"

#if defined(LIFERING_COMPAT)
#include <lifering/compat.hpp>
#endif

namespace ring_tool {

namespace {

/// Decodes the \xHH escapes in a field, and throws if the field has a raw space or another byte
/// that needs an escape. That catches two typing mistakes: a space instead of a tab between fields,
/// and a space after a comma in a list of names.
std::string unescaped(const std::string& text, const std::string& location) {
  const auto raw = std::ranges::find_if(text, [](char c) { return c <= ' ' || c > '~'; });
  if (raw != text.end()) {
    throw usage_error(location + ": \"" + escape(text) +
                      "\" contains a byte that must be escaped as " + escape({&*raw, 1}));
  }
  std::string bytes = text;
  for (auto at = bytes.find('\\'); at != bytes.npos; at = bytes.find('\\', at + 1)) {
    const bool is_escape = at + 4 <= bytes.size() && bytes[at + 1] == 'x';
    const auto byte = is_escape ? from_hex(bytes.substr(at + 2, 2)) : std::nullopt;
    if (!byte)
      throw usage_error(location + ": \"" + text +
                        "\" contains an invalid escape sequence: expected \\xHH");
    bytes.replace(at, 4, *byte);
  }
  return bytes;
}

std::vector<std::string> split(const std::string& text, char separator) {
  std::vector<std::string> parts;
  for (std::size_t start = 0; start <= text.size(); start += parts.back().size() + 1) {
    parts.push_back(text.substr(start, text.find(separator, start) - start));
  }
  return parts;
}

}  // namespace

node_list split_nodes(const std::string& text) {
  node_list list;
  for (const std::string& name : split(text, ',')) {
    list.nodes.push_back({unescaped(name, "--nodes")});
  }
  return list;
}

node_list read_nodes(const std::string& file) {
  node_list list;
  std::size_t line_number = 0;
  for (std::string line : read_lines(file)) {
    if (line.ends_with('\r')) {
      line.pop_back();
    }
    constexpr std::string_view byte_order_mark = "\xef\xbb\xbf";
    if (line_number == 0 && line.starts_with(byte_order_mark)) {
      line.erase(0, byte_order_mark.size());
    }
    const std::string location = file + ", line " + std::to_string(++line_number);
    const std::vector<std::string> fields = split(line, '\t');
    if (fields.size() > 4) {
      throw usage_error(
          location + ": found " + std::to_string(fields.size()) +
          " fields, but expected at most 4 tab-separated fields (name, weight, zone, id)");
    }
    lifering::ring_node node{unescaped(fields[0], location)};
    if (node.name.empty()) {
      throw usage_error(location + ": node name is empty: expected 1 to 255 bytes");
    }
    if (fields.size() > 1) {
      const auto weight = lifering::weight::parse(fields[1]);
      if (!weight) {
        throw usage_error(location + ": invalid weight \"" + escape(fields[1]) +
                          "\": expected 0, or 0.01 to 1000000 with at most three decimals");
      }
      node.weight = *weight;
    }
    if (fields.size() > 2) {
      node.zone = unescaped(fields[2], location);
    }
    if (fields.size() > 3 && !fields[3].empty()) {
      list.ids.emplace_back(node.name, unescaped(fields[3], location));
    }
    list.nodes.push_back(std::move(node));
  }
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
    std::cerr << "lifering ring: warning: " << warning << '\n';
  }
  return ring;
}

}  // namespace ring_tool

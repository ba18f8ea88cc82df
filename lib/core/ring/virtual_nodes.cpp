// The placements `classic` and `mixed` (Karger et al. 1997): each node has points at the hashes of
// its labels, and a key belongs to the next point on the circle.
#include <algorithm>
#include <charconv>

#include "base/text.hpp"
#include "ring/point_table.hpp"

namespace lifering::ring_detail {
namespace {

/// The default and the limit for the number of points (virtual nodes) of a node of weight 1.
constexpr std::uint32_t vnodes_default = 150;
constexpr std::uint32_t max_vnodes = 65536;
/// The size limit for the option `label`: the pattern of the strings hashed to get a node's points.
constexpr std::size_t max_label_bytes = 255;
constexpr std::string_view node_placeholder = "{node}";
constexpr std::string_view index_placeholder = "{i}";

/// The number of points (virtual nodes) that a node of weight 1 gets.
std::uint64_t vnodes_of(const placement_options& options) noexcept {
  return options.vnodes == 0 ? vnodes_default : options.vnodes;
}

/// The number of a node's points: `vnodes` times its weight, rounded. A node of positive weight has
/// at least one.
std::uint64_t points_of(const placement_options& options, const ring_node& node) noexcept {
  if (node.weight.owns_nothing()) return 0;
  return std::max<std::uint64_t>(1, (vnodes_of(options) * node.weight.thousandths() + 500) / 1000);
}

std::uint64_t points_of(const placement_options& options, node_span nodes) noexcept {
  std::uint64_t sum = 0;
  for (const ring_node* node : nodes) {
    sum += points_of(options, *node);
  }
  return sum;
}

bool occurs_once(std::string_view text, std::string_view mark) {
  return text.find(mark) != text.npos && text.find(mark) == text.rfind(mark);
}

/// Calls `visit` with each of a node's labels, the strings whose hashes are its points on the
/// circle. A label is `options.label` with the node's name and the point's index filled in.
template <class Visit>
void for_each_label(const placement_options& options, const ring_node& node, Visit visit) {
  const std::size_t index_at = options.label.find(index_placeholder);
  std::string label = options.label.substr(0, index_at);
  std::string suffix = options.label.substr(index_at + index_placeholder.size());
  std::string& with_name = label.find(node_placeholder) != label.npos ? label : suffix;
  with_name.replace(with_name.find(node_placeholder), node_placeholder.size(), node.name);
  const std::size_t prefix_size = label.size();
  for (std::uint64_t i = 0, count = points_of(options, node); i < count; ++i) {
    char digits[20];
    const char* end = std::to_chars(digits, digits + sizeof digits, i).ptr;
    label.resize(prefix_size);
    visit(label.append(digits, static_cast<std::size_t>(end - digits)).append(suffix));
  }
}

bool is_number(std::string_view text) {
  return std::ranges::all_of(text, [](char c) { return c >= '0' && c <= '9'; });
}

/// A warning if two nodes have a label in common. That happens where {i} stands right beside
/// {node}: with {i}{node}, point 1 of "12" and point 11 of "2" are both "112".
std::vector<std::string> label_warnings(std::string_view label, node_span nodes) {
  const bool number_first = label.find("{i}{node}") != label.npos;
  if (!number_first && label.find("{node}{i}") == label.npos) {
    return {};
  }
  for (const ring_node* node : nodes) {
    const std::string_view name = node->name;
    for (std::size_t digits = 1; digits < name.size(); ++digits) {
      const auto cut = number_first ? digits : name.size() - digits;
      if (!is_number(number_first ? name.substr(0, cut) : name.substr(cut))) {
        break;
      }
      const std::string_view rest = number_first ? name.substr(cut) : name.substr(0, cut);
      if (std::ranges::binary_search(nodes, rest, {}, &ring_node::name)) {
        return {"nodes " + base::quoted(node->name) + " and " + base::quoted(rest) +
                " can have identical virtual node labels because the label template " +
                base::quoted(label) + " is ambiguous; add a separator between {node} and {i}"};
      }
    }
  }
  return {};
}

template <bool Mixes>
class virtual_nodes_rule final : public placement_rule {
 public:
  std::optional<problem> validate(const placement_options& options) const override {
    using std::to_string;
    if (options.vnodes > max_vnodes) {
      return invalid_placement("invalid vnodes value " + to_string(options.vnodes) +
                               ": expected 1 to " + to_string(max_vnodes) +
                               ", or 0 for the default of " + to_string(vnodes_default));
    }
    if (options.label.size() > max_label_bytes) {
      return invalid_placement("label is too long: " + to_string(options.label.size()) +
                               " bytes, but the limit is " + to_string(max_label_bytes));
    }
    if (!occurs_once(options.label, node_placeholder) ||
        !occurs_once(options.label, index_placeholder)) {
      return invalid_placement("invalid label " + base::quoted(options.label) +
                               ": expected exactly one {node} and one {i}");
    }
    if (options.segment_bits != placement_options{}.segment_bits) {
      return invalid_placement("the " + options.text() +
                               " placement does not support the segment_bits option (set to " +
                               to_string(options.segment_bits) +
                               "); use vnodes and label instead, or switch to the slots placement");
    }
    return std::nullopt;
  }

  std::optional<problem> validate(const placement_options& options,
                                  node_span nodes) const override {
    using std::to_string;
    const std::uint64_t points = points_of(options, nodes);
    if (points <= max_points) return std::nullopt;
    return problem{errc::too_many_points,
                   "ring is too large: with vnodes=" + to_string(vnodes_of(options)) +
                       ", the weights require " + to_string(points) + " points, but the limit is " +
                       to_string(max_points) + "; reduce vnodes or the weights"};
  }

  std::vector<std::string> warnings(const placement_options& options,
                                    node_span nodes) const override {
    return label_warnings(options.label, nodes);
  }

  void add_to_id(const placement_options& options, hash64& id) const noexcept override {
    id.add(vnodes_of(options)).add(options.label);
  }

  built_table build(const placement_options& options, node_span nodes, const owner_table* previous,
                    const node_changes& changes) const override {
    const std::uint64_t points = points_of(options, nodes);
    if (points > max_points) return {};
    const key_hasher<Mixes> hasher{options};
    std::vector<point> added;
    for (const node_number node : changes.added) {
      for_each_label(options, *nodes[node - 1], [&](std::string_view label) {
        added.push_back({hasher(label), node});
      });
    }
    sort_by_hash(added);  // The sort is stable, so points with equal hashes stay sorted by name.
    const auto table = std::make_shared<table_with_lookups<point_table, key_hasher<Mixes>>>(
        hasher, previous, changes, added, points, nodes.size());
    return {table, table->moved()};
  }

  /// We estimate 2 ns to copy each point of the ring, and 40 ns to hash and sort each point of a
  /// changed node.
  std::uint64_t build_nanoseconds(const placement_options& options, std::uint64_t /*points*/,
                                  std::uint64_t nodes,
                                  std::uint64_t changes) const noexcept override {
    return vnodes_of(options) * (2 * nodes + 40 * changes);
  }
};

}  // namespace

const placement_rule& classic_rule() noexcept {
  static constexpr virtual_nodes_rule<false> rule;
  return rule;
}

const placement_rule& mixed_rule() noexcept {
  static constexpr virtual_nodes_rule<true> rule;
  return rule;
}

}  // namespace lifering::ring_detail

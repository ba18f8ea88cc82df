// The placement `foreign`. It adapts a foreign_rule, which imitates another system, to the ring's
// interface for placements, and keeps the points that the rule supplies in a point_table.
#include "ring/foreign.hpp"

#include <algorithm>

#include "base/check.hpp"
#include "ring/point_table.hpp"

namespace lifering::ring_detail {
namespace {

/// Lets table_with_lookups hash keys with the other system's hash function.
struct foreign_hasher {
  const foreign_table* table;

  std::uint32_t operator()(std::string_view key) const noexcept { return table->hash_of(key); }
  void operator()(std::span<const std::string_view> keys, hash_batch& hashes) const noexcept {
    std::transform(keys.begin(), keys.end(), hashes.begin(), *this);
  }
};

class foreign_point_table : public point_table {
 public:
  foreign_point_table(std::unique_ptr<const foreign_table> foreign, const owner_table* previous,
                      const node_changes& changes, std::span<const point> points, std::size_t nodes)
      : point_table(previous, changes, points, points.size(), nodes),
        foreign_(std::move(foreign)),
        has_point_(nodes + 1) {
    for (const point& p : points) {
      LIFERING_CHECK(p.owner <= nodes);
      has_point_[p.owner] = true;
    }
  }

  bool is_candidate(node_number node) const noexcept override { return has_point_[node]; }
  std::optional<std::uint64_t> load_limit(node_number node, std::uint64_t total,
                                          std::uint32_t factor) const noexcept override {
    return foreign_->load_limit(node, total, factor);
  }
  std::size_t bytes() const noexcept override { return point_table::bytes() + foreign_->bytes(); }

 private:
  std::unique_ptr<const foreign_table> foreign_;

  /// Indexed by node number. A node may lack points although its weight is positive, if the other
  /// system rounds that weight down.
  std::vector<bool> has_point_;
};

class foreign_adapter final : public placement_rule {
 public:
  std::optional<problem> validate(const placement_options& options) const override {
    if (!options.foreign) {
      return invalid_placement(
          "placement_options::foreign must be set when kind is placement_kind::foreign; see "
          "<lifering/compat.hpp>");
    }
    if (options != placement_options{.kind = options.kind, .foreign = options.foreign}) {
      return invalid_placement(
          "the vnodes, label, segment_bits and hash options are not supported by placement " +
          options.text() + "; leave them at their defaults");
    }
    return options.foreign.rule()->validate();
  }

  std::optional<problem> validate(const placement_options& options,
                                  node_span nodes) const override {
    return options.foreign.rule()->validate_nodes(nodes);
  }

  std::vector<std::string> warnings(const placement_options& options,
                                    node_span nodes) const override {
    std::vector<std::string> messages;
    options.foreign.rule()->add_warnings(nodes, messages);
    return messages;
  }

  void add_to_id(const placement_options& options, hash64& id) const noexcept override {
    id.add(options.foreign.text());
  }

  built_table build(const placement_options& options, node_span nodes, const owner_table* previous,
                    const node_changes& changes) const override {
    const foreign_rule& rule = *options.foreign.rule();
    if (rule.count_points(nodes) > max_points) return {};
    std::vector<point> points;
    auto foreign = rule.build(nodes, points);
    // In some systems, a change of one node moves the points of all nodes. So we mark every node as
    // changed, and no point of the previous table is reused.
    node_changes all_changed = changes;
    std::ranges::fill(all_changed.unchanged, no_node);
    const foreign_hasher hasher{foreign.get()};
    const auto table = std::make_shared<table_with_lookups<foreign_point_table, foreign_hasher>>(
        hasher, std::move(foreign), previous, all_changed, points, nodes.size());
    return {table, table->moved()};
  }

  std::uint64_t build_nanoseconds(const placement_options& /*options*/, std::uint64_t points,
                                  std::uint64_t /*nodes*/,
                                  std::uint64_t changes) const noexcept override {
    return 64 * (points + 200 * changes);
  }
};

}  // namespace

const placement_rule& foreign_adapter_rule() noexcept {
  static constexpr foreign_adapter rule;
  return rule;
}

}  // namespace lifering::ring_detail

std::string_view lifering::foreign_placement::text() const noexcept {
  return rule_ == nullptr ? std::string_view{} : rule_->text();
}

// The placement of Envoy's Maglev load balancer (its file maglev_lb.cc), which extends the
// algorithm of Eisenbud et al. 2016 with weights.
#include <algorithm>

#include "compat/envoy.hpp"
#include "compat/even_slots.hpp"
#include "compat/hashes/xxhash.hpp"
#include "compat/system_rule.hpp"

namespace lifering::compat {

namespace {

constexpr std::uint32_t max_table_size = 5'000'011;  ///< The largest table that Envoy accepts.

std::uint32_t maglev_slot(std::string_view key, std::uint32_t size) noexcept {
  return static_cast<std::uint32_t>(xxhash64(key, 0) % size);
}

/// `number` must be at least 2.
bool is_prime(std::uint32_t number) {
  for (std::uint32_t divisor = 2; divisor <= number / divisor; ++divisor) {
    if (number % divisor == 0) {
      return false;
    }
  }
  return true;
}

/// A server's state while the servers take turns to fill the Maglev table. `slot` is the next slot
/// that the server tries; if that is taken, it advances by `skip`. `target` slows down servers of
/// low weight: a server skips its turn while the round's number times its fraction of the total
/// weight is below `target`.
struct fill_state {
  std::uint64_t slot;
  std::uint64_t skip;
  double target = 0;
};

class maglev_rule final : public system_rule<maglev_rule, maglev> {
 public:
  static constexpr std::string_view name = "maglev";
  using system_rule::system_rule;

  static void describe(maglev& options, auto& visit) {
    visit.number("size", options.size, 2U, max_table_size);
    visit.number("unit", options.unit, 1U, 1000U);
    visit.ids(options.ids);
  }

  std::optional<problem> validate_nodes(node_span nodes) const override {
    return validate_envoy_servers(name, nodes, servers(nodes), options().unit);
  }

  void add_warnings(node_span nodes, std::vector<std::string>& warnings) const override {
    const auto all = servers(nodes);
    if (all.size() > options().size) {
      warnings.push_back("maglev: " + std::to_string(all.size()) + " servers share only " +
                         std::to_string(options().size) +
                         " slots, so some servers will receive no keys; set size to at least 100 "
                         "times the number of servers");
    }
  }

  std::uint64_t count_points(node_span /*nodes*/) const override { return options().size; }

  std::unique_ptr<const foreign_table> build(node_span nodes,
                                             std::vector<point>& points) const override {
    const auto all = servers(nodes);
    const even_slots table{options().size};
    if (!all.empty()) {
      const auto owners = fill(all);
      table.append(points, [&owners](std::uint32_t slot) { return owners[slot]; });
    }
    return make_table(
        [table](auto key) { return table.first_hash(maglev_slot(key, table.count())); });
  }

  std::optional<std::uint32_t> slot(std::string_view key) const override {
    return validate() ? std::nullopt : std::optional{maglev_slot(key, options().size)};
  }

 private:
  std::optional<problem> check() const override {
    if (!is_prime(options().size)) {
      return invalid_placement("maglev: invalid size " + std::to_string(options().size) +
                               ": expected a prime number, such as 65537");
    }
    return std::nullopt;
  }

  std::vector<server> servers(node_span nodes) const {
    auto all = with_positive_weight(servers_of(nodes, {}, options().ids, options().unit));
    std::ranges::sort(all, {}, &server::id);
    return all;
  }

  /// Returns the owner of each slot. In every round, the servers take turns to fill their next
  /// free slot. Lighter servers sit out some rounds: one with half the greatest weight takes part
  /// in every other round.
  std::vector<std::uint32_t> fill(const std::vector<server>& all) const {
    const std::uint64_t size = options().size;
    std::vector<fill_state> states;
    for (const server& each : all) {
      states.push_back({xxhash64(each.id, 0) % size, xxhash64(each.id, 1) % (size - 1) + 1});
    }
    const auto fractions = weight_fractions(all);
    const double greatest = std::ranges::max(fractions);
    std::vector<std::uint32_t> owners(size);
    std::uint64_t filled = 0;
    for (std::uint64_t round = 1; filled < size; ++round) {
      for (std::size_t i = 0; i < all.size() && filled < size; ++i) {
        fill_state& state = states[i];
        const double due = static_cast<double>(round) * fractions[i];
        if (due < state.target) {
          continue;
        }
        state.target += greatest;
        while (owners[state.slot] != ring_detail::no_node) {
          state.slot = (state.slot + state.skip) % size;
        }
        owners[state.slot] = all[i].owner;
        ++filled;
      }
    }
    return owners;
  }
};

}  // namespace

placement_options maglev::placement() const {
  return placement_from(std::make_shared<const maglev_rule>(*this));
}

}  // namespace lifering::compat

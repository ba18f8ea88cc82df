// The placement of Redis Cluster. Keys map to slots as in keyHashSlot() of Redis's cluster.c, and
// slots are spread over the nodes as redis-cli does it.
#include <algorithm>
#include <set>

#include "compat/even_slots.hpp"
#include "compat/hash_tag.hpp"
#include "compat/hashes/crc16.hpp"
#include "compat/servers.hpp"
#include "compat/system_rule.hpp"

namespace lifering::compat {

namespace {

/// Maps Redis's 16384 hash slots onto our circle.
constexpr even_slots slots{redis_slots::count};

std::uint32_t slot_of(std::string_view key, bool tags) noexcept {
  return crc16(tags ? hash_tag_of(key, '{', '}') : key) % redis_slots::count;
}

class redis_slots_rule final : public system_rule<redis_slots_rule, redis_slots> {
 public:
  static constexpr std::string_view name = "redis_slots";
  using system_rule::system_rule;

  static redis_slots canonical(redis_slots options) {
    std::ranges::sort(options.ranges, {}, &redis_slots::range::first);
    return options;
  }

  static void describe(redis_slots& options, auto& visit) {
    visit.flag("tags", options.tags);
    visit.ranges(options.ranges);
    visit.order(options.order);
  }

  void add_warnings(node_span nodes, std::vector<std::string>& warnings) const override {
    warn_of_ignored_weights(name, nodes, warnings);
    const auto owners = slot_owners(nodes);
    const auto unowned = std::ranges::count(owners, ring_detail::no_node);
    if (unowned != 0) {
      warnings.push_back("redis_slots: " + std::to_string(unowned) +
                         " of 16384 slots are unassigned, so their keys have no owner");
    }
    auto keyless = with_positive_weight(servers_of(nodes, options().order, {}, 1));
    std::erase_if(keyless, [owning = std::set<std::uint32_t>(owners.begin(), owners.end())](
                               const server& each) { return owning.contains(each.owner); });
    warn_of_keyless_servers(
        name, keyless, "slots",
        "assign slots with the ranges option (at most 16384 servers can have slots)", warnings);
  }

  std::uint64_t count_points(node_span /*nodes*/) const override { return redis_slots::count; }

  std::unique_ptr<const foreign_table> build(node_span nodes,
                                             std::vector<point>& points) const override {
    const auto owners = slot_owners(nodes);
    slots.append(points, [&owners](std::uint32_t slot) { return owners[slot]; });
    return make_table(
        [tags = options().tags](auto key) { return slots.first_hash(slot_of(key, tags)); });
  }

  std::optional<std::uint32_t> slot(std::string_view key) const override {
    return slot_of(key, options().tags);
  }

 private:
  std::vector<std::uint32_t> slot_owners(node_span nodes) const {
    std::vector<std::uint32_t> owners(redis_slots::count);
    const auto all = with_positive_weight(servers_of(nodes, options().order, {}, 1));
    if (options().ranges.empty()) {
      spread_evenly(all, owners);
      return owners;
    }
    for (const auto& range : options().ranges) {
      const auto at =
          std::ranges::find(all, range.node, [](auto& each) { return each.node->name; });
      if (at != all.end()) {
        std::fill(owners.begin() + range.first, owners.begin() + range.last + 1, at->owner);
      }
    }
    return owners;
  }

  /// Spreads the slots evenly over the servers. Like clusterManagerCommandCreate() in redis-cli, it
  /// computes in single precision, so that the ranges end at the same slots.
  static void spread_evenly(const std::vector<server>& all, std::vector<std::uint32_t>& owners) {
    constexpr std::int64_t last_slot = redis_slots::count - 1;
    const float slots_per_server = redis_slots::count / static_cast<float>(all.size());
    std::int64_t first = 0;
    float cursor = 0;
    for (std::size_t i = 0; i < all.size() && first <= last_slot; ++i) {
      const float end = cursor + slots_per_server;
      // This rounds like lround(), which we avoid because the ring doesn't use libm.
      const auto nearest = static_cast<std::int64_t>(static_cast<double>(end - 1) + 0.5);
      const auto last = i + 1 == all.size() ? last_slot : std::clamp(nearest, first, last_slot);
      std::fill(owners.begin() + first, owners.begin() + last + 1, all[i].owner);
      first = last + 1;
      cursor = end;
    }
  }
};

}  // namespace

placement_options redis_slots::placement() const {
  return placement_from(std::make_shared<const redis_slots_rule>(*this));
}

}  // namespace lifering::compat

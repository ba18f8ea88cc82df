// The placement of HAProxy's `hash-type consistent`. Function names in the comments refer to
// HAProxy's files lb_chash.c and hash.c.
#include <algorithm>
#include <functional>
#include <lifering/cluster/endpoint.hpp>
#include <lifering/ring/hash.hpp>
#include <set>

#include "base/bytes.hpp"
#include "base/check.hpp"
#include "base/text.hpp"
#include "compat/hashes/haproxy_hash.hpp"
#include "compat/hashes/xxhash.hpp"
#include "compat/servers.hpp"
#include "compat/system_rule.hpp"

namespace lifering::compat {

namespace {

constexpr std::uint32_t points_per_weight = 16;  ///< HAProxy's points per unit of weight.
constexpr std::uint32_t max_haproxy_weight = 256;
/// The largest numeric id (`server ... id N`) that HAProxy accepts.
constexpr std::uint32_t max_id = 0x7fff'ffff;

/// HAProxy computes a server's points from its numeric id, of which only the low 20 bits matter.
/// This is the mask for those bits, and also how many different non-zero values they can have.
constexpr std::uint32_t id_mask = 0x000f'ffff;

class haproxy_table final : public foreign_table {
 public:
  haproxy_table(const haproxy& options, const std::vector<server>& servers)
      : hash_(options.hash), avalanche_(options.avalanche), weights_(servers.size()) {
    for (const server& each : servers) {
      const std::uint64_t weight = std::uint64_t{each.weight} * points_per_weight;
      weights_[each.owner - 1] = {weight, weight_sum_};
      weight_sum_ += weight;
    }
  }

  std::uint32_t hash_of(std::string_view key) const noexcept override {
    const std::uint32_t hash = haproxy_hash(hash_, key);
    return avalanche_ ? haproxy_mix(hash) : hash;
  }

  /// The limit that HAProxy's chash_server_is_eligible() applies. The total capacity is divided
  /// among the servers by weight, and the remainder of that division is spread over them in their
  /// configured order.
  std::optional<std::uint64_t> load_limit(ring_detail::node_number node, std::uint64_t total,
                                          std::uint32_t factor) const noexcept override {
    LIFERING_CHECK(weight_sum_ > 0);  // pick() queries only nodes of positive weight.
    const auto [weight, before] = weights_[node - 1];
    const std::uint64_t capacity = ((total + 1) * factor + 999) / 1000;
    const std::uint64_t remainder = capacity % weight_sum_;
    const std::uint64_t limit = weight * (capacity / weight_sum_) +
                                (before + weight) * remainder / weight_sum_ -
                                before * remainder / weight_sum_;
    return std::max<std::uint64_t>(limit, 1);
  }

  std::size_t bytes() const noexcept override {
    return sizeof *this + weights_.capacity() * sizeof(weights_[0]);
  }

 private:
  struct server_weight {
    std::uint64_t weight;
    std::uint64_t before;  ///< The total weight of the servers configured before this one.
  };

  haproxy::hashes hash_;
  bool avalanche_;
  std::uint64_t weight_sum_ = 0;
  std::vector<server_weight> weights_;  ///< Indexed by node number minus one.
};

/// Parses a server's id. Returns nothing unless it is a number in the range that HAProxy accepts.
std::optional<std::uint32_t> parse_id(std::string_view text) {
  std::uint32_t number = 0;
  if (!base::parse_number(text, number) || number < 1 || number > max_id) return std::nullopt;
  return number;
}

/// Returns the numeric id of each server, from which HAProxy computes its points. Ids that the
/// option `ids` gives are reserved first, and the other servers then get free ones. If `ids` gives
/// two servers the same id, both keep it here, and validate_nodes() reports that.
std::vector<std::uint32_t> numeric_ids(const haproxy& options, const std::vector<server>& servers) {
  const bool by_name = options.number == haproxy::numbers::name;
  std::vector<std::uint32_t> numbers(servers.size());
  std::set<std::uint32_t> taken;
  std::vector<std::size_t> unnumbered;
  for (std::size_t i = 0; i < servers.size(); ++i) {
    if (const auto given = servers[i].has_id ? parse_id(servers[i].id) : std::nullopt) {
      numbers[i] = *given;
      taken.insert(*given);
    } else {
      unnumbered.push_back(i);
    }
  }
  // If two names hash to the same number, the smaller name gets it, whatever the servers' order.
  if (by_name) std::ranges::sort(unnumbered, {}, [&](std::size_t i) { return servers[i].owner; });
  std::uint32_t next = 1;
  for (const std::size_t i : unnumbered) {
    if (by_name) {
      next = 1 + crc32(servers[i].node->name) % id_mask;
    }
    while (!taken.insert(next).second) {
      ++next;
    }
    numbers[i] = next;
  }
  return numbers;
}

class haproxy_rule final : public system_rule<haproxy_rule, haproxy> {
 public:
  static constexpr std::string_view name = "haproxy";
  using system_rule::options;
  using system_rule::system_rule;

  static void describe(haproxy& options, auto& visit) {
    visit.enumeration("hash", options.hash);
    visit.flag("avalanche", options.avalanche);
    visit.enumeration("key", options.key);
    visit.enumeration("number", options.number);
    visit.number("unit", options.unit, 1U, 1000U);
    visit.order(options.order);
    visit.ids(options.ids);
  }

  std::optional<problem> validate_nodes(node_span nodes) const override {
    const auto all = servers(nodes);
    for (const server& each : all) {
      if (uses_addresses() && !endpoint::parse(each.id)) {
        return invalid_placement(
            "haproxy: " + base::quoted(each.id) +
            " is not a valid address; key=addr and key=addr-port require an IP:PORT address for "
            "each node, either as its name or in the ids option");
      }
      if (uses_numbers() && each.has_id && !parse_id(each.id)) {
        return invalid_placement("haproxy: invalid server ID " + base::quoted(each.id) + " for " +
                                 base::quoted(each.node->name) +
                                 ": expected an integer from 1 to " + std::to_string(max_id));
      }
    }
    auto found = validate_weights(name, nodes, options().unit, max_haproxy_weight);
    return found ? found
                 : validate_distinct(name, all, std::bind_front(&haproxy_rule::identity, this));
  }

  void add_warnings(node_span nodes, std::vector<std::string>& warnings) const override {
    if (options().key != haproxy::keys::id) return;
    const auto all = servers(nodes);
    const auto numbers = numeric_ids(options(), all);
    using masked_number = std::pair<std::uint32_t, std::string_view>;
    std::vector<masked_number> masked;
    for (std::size_t i = 0; i < all.size(); ++i) {
      masked.emplace_back(numbers[i] & id_mask, all[i].node->name);
    }
    std::ranges::sort(masked);
    const auto duplicate = std::ranges::adjacent_find(masked, {}, &masked_number::first);
    if (duplicate == masked.end()) return;
    warnings.push_back(
        "haproxy: the server IDs of " + base::quoted(duplicate->second) + " and " +
        base::quoted(std::next(duplicate)->second) +
        " are equal modulo 2^20, so their ring points collide; assign different IDs");
  }

  std::uint64_t count_points(node_span nodes) const override {
    return 2 * points_per_weight * total_weight(servers(nodes));
  }

  std::unique_ptr<const foreign_table> build(node_span nodes,
                                             std::vector<point>& points) const override {
    const auto all = servers(nodes);
    const auto numbers = numeric_ids(options(), all);
    for (std::size_t i = 0; i < all.size(); ++i) {
      if (const auto key = server_key(all[i], numbers[i])) {
        for (std::uint32_t j = 0; j < points_per_weight * all[i].weight; ++j) {
          points.push_back({haproxy_mix(*key + j), all[i].owner});
        }
      }
    }
    ring_detail::sort_by_hash(points);
    points = with_midpoints(points);
    return std::make_unique<haproxy_table>(options(), all);
  }

  std::vector<server> servers(node_span nodes) const {
    return servers_of(nodes, options().order, options().ids, options().unit);
  }

 private:
  bool uses_numbers() const {
    return options().key == haproxy::keys::id || options().key == haproxy::keys::id32;
  }
  bool uses_addresses() const {
    return options().key == haproxy::keys::addr || options().key == haproxy::keys::addr_port;
  }

  /// The address in a server's id, with port 0 if the port doesn't affect the server's points.
  std::optional<endpoint> address_of(const server& each) const {
    auto address = endpoint::parse(each.id);
    if (address && options().key == haproxy::keys::addr) address->port = 0;
    return address;
  }

  /// Returns the server's address or its configured numeric id, which must be valid. Two servers
  /// with the same result would get the same points, so validate_nodes() rejects them. If we choose
  /// the id ourselves it can't collide, and we return the server's unique name instead.
  std::string identity(const server& each) const {
    if (uses_addresses()) return address_of(each).value().to_string();
    if (!uses_numbers()) return std::string{each.id};
    return each.has_id ? std::to_string(parse_id(each.id).value()) : '"' + each.node->name + '"';
  }

  /// The number from which a server's points are computed, as in HAProxy's
  /// chash_compute_server_key(). Returns nothing if the option `key` selects the server's
  /// address, but the server's id is not an address.
  std::optional<std::uint32_t> server_key(const server& each, std::uint32_t number) const {
    switch (options().key) {
      case haproxy::keys::id:
        return number * 4096;
      case haproxy::keys::id32:
        return haproxy_mix(__builtin_bswap32(number));
      case haproxy::keys::guid:
        return xxhash32(each.id, 0);
      case haproxy::keys::addr:
      case haproxy::keys::addr_port:
        break;
    }
    const auto address = address_of(each);
    if (!address) {
      return std::nullopt;
    }
    const std::uint32_t port = address->port;
    const auto& bytes = address->bytes;
    if (address->is_v4()) {
      const auto word =
          static_cast<std::uint32_t>(base::read_little_endian(std::span(bytes).last(4)));
      return haproxy_mix(port == 0 ? word : word + haproxy_mix(port));
    }
    return xxhash32({reinterpret_cast<const char*>(bytes.data()), bytes.size()},
                    port == 0 ? 0 : haproxy_mix(port));
  }

  /// In HAProxy a key belongs to the nearest point, but in our ring to the first point at or after
  /// it. To get the same owners, we add a second point for each of HAProxy's, halfway to the next
  /// one and with the same owner. If several points have the same hash, the first of them owns the
  /// hashes before it and the last owns those after it.
  static std::vector<point> with_midpoints(const std::vector<point>& original) {
    std::vector<point> points;
    for (std::size_t first = 0, end = 0; first < original.size(); first = end) {
      const std::uint32_t hash = original[first].hash;
      while (end < original.size() && original[end].hash == hash) {
        points.push_back(original[end++]);
      }
      const std::uint32_t next = original[end == original.size() ? 0 : end].hash;
      const std::uint32_t gap = next - hash;  // 0 if all points share one hash.
      const std::uint32_t halfway = hash + (gap == 0 ? 0x8000'0000U : gap / 2);
      points.push_back({halfway, original[end - 1].owner});
    }
    // If the last added point has wrapped around past hash 0, it belongs at the front.
    if (!points.empty() && points.back().hash < original.back().hash) {
      std::rotate(points.begin(), points.end() - 1, points.end());
    }
    return points;
  }
};

}  // namespace

placement_options haproxy::placement() const {
  return placement_from(std::make_shared<const haproxy_rule>(*this));
}

std::vector<std::pair<std::string, std::uint32_t>> haproxy_numbers(
    const placement_options& placement, std::span<const ring_node> nodes) {
  const auto* rule = dynamic_cast<const haproxy_rule*>(placement.foreign.rule());
  LIFERING_CHECK(rule != nullptr);
  const auto servers = rule->servers(ring_detail::sorted_by_name(nodes));
  const auto numbers = numeric_ids(rule->options(), servers);
  std::vector<std::pair<std::string, std::uint32_t>> result;
  for (std::size_t i = 0; i < servers.size(); ++i) {
    result.emplace_back(servers[i].node->name, numbers[i]);
  }
  return result;
}

}  // namespace lifering::compat

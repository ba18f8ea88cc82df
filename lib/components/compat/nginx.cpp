// The placement of nginx's `hash` directive (its file ngx_http_upstream_hash_module.c), which is
// compatible with Perl's Cache::Memcached::Fast.
#include <algorithm>
#include <lifering/ring/hash.hpp>

#include "compat/even_slots.hpp"
#include "compat/servers.hpp"
#include "compat/system_rule.hpp"

namespace lifering::compat {

namespace {

/// Without its option `consistent`, nginx uses only 15 bits of a key's hash, which gives this many
/// different values.
constexpr std::uint32_t modulo_slots = 0x8000;
constexpr std::uint32_t max_nginx_weight = 100'000'000;

/// The text that nginx hashes for a server: its host, a zero byte, and its port. The port is what
/// follows the last colon if that consists of digits, and is otherwise empty.
std::string hashed_name(std::string_view id) {
  constexpr std::string_view socket = "unix:";
  const auto same_letter = [](char a, char b) { return a == (b >= 'A' && b <= 'Z' ? b + 32 : b); };
  if (id.size() >= socket.size() &&
      std::equal(socket.begin(), socket.end(), id.begin(), same_letter)) {
    return std::string{id.substr(socket.size())} + '\0';
  }
  const std::size_t colon = id.rfind(':');
  const bool has_port =
      colon != id.npos && id.find_first_not_of("0123456789", colon + 1) == id.npos;
  return has_port ? std::string{id}.replace(colon, 1, 1, '\0') : std::string{id} + '\0';
}

class nginx_rule final : public system_rule<nginx_rule, nginx> {
 public:
  static constexpr std::string_view name = "nginx";
  using system_rule::system_rule;

  static void describe(nginx& options, auto& visit) {
    visit.enumeration("method", options.method);
    visit.number("points", options.points, 1U, 65536U);
    visit.number("unit", options.unit, 1U, 1000U);
    visit.order(options.order);
    visit.ids(options.ids);
  }

  std::optional<problem> validate_nodes(node_span nodes) const override {
    const auto shown_name = [](const server& each) {
      std::string text = hashed_name(each.id);
      std::replace(text.begin(), text.end(), '\0', ':');
      return text;
    };
    // nginx accepts only whole weights. If `points` differs from nginx's 160, we are imitating the
    // Perl client, which also accepts fractions.
    const bool needs_whole_weights = options().points == nginx{}.points;
    auto found = validate_point_count(name, count_points(nodes));
    if (!found && needs_whole_weights)
      found = validate_weights(name, nodes, options().unit, max_nginx_weight);
    return found ? found : validate_distinct(name, servers(nodes), shown_name);
  }

  void add_warnings(node_span nodes, std::vector<std::string>& warnings) const override {
    auto keyless = with_positive_weight(servers(nodes));
    if (options().method == nginx::methods::consistent) {
      std::erase_if(keyless, [this](const server& each) { return points_of(*each.node) > 0; });
      return warn_of_keyless_servers(name, keyless, "ring points",
                                     "increase the weight or the points option", warnings);
    }
    std::uint64_t sum = 0;  // The sum of the weights of the preceding servers.
    std::erase_if(keyless, [&sum](const server& each) {
      return std::exchange(sum, sum + each.weight) < modulo_slots;
    });
    warn_of_keyless_servers(
        name, keyless, "hash values",
        "reduce the weights or the unit option so that the total weight is at most 32768",
        warnings);
  }

  std::uint64_t count_points(node_span nodes) const override {
    if (options().method == nginx::methods::modulo) {
      return modulo_slots;
    }
    std::uint64_t sum = 0;
    for (const ring_node* node : nodes) {
      sum += points_of(*node);
    }
    return sum;
  }

  std::unique_ptr<const foreign_table> build(node_span nodes,
                                             std::vector<point>& points) const override {
    if (options().method == nginx::methods::modulo) {
      append_modulo(nodes, points);
      // nginx uses only 15 bits of the CRC-32, which we shift to the top of our 32-bit hash.
      return make_table([](std::string_view key) { return (crc32(key) >> 16 & 0x7fff) << 17; });
    }
    for (const server& each : servers(nodes)) {
      const std::uint32_t name_crc = crc32(hashed_name(each.id));
      std::uint32_t previous = 0;
      for (std::uint64_t left = points_of(*each.node); left > 0; --left) {
        const char bytes[] = {static_cast<char>(previous), static_cast<char>(previous >> 8),
                              static_cast<char>(previous >> 16), static_cast<char>(previous >> 24)};
        previous = crc32_append(name_crc, {bytes, sizeof bytes});
        points.push_back({previous, each.owner});
      }
    }
    ring_detail::sort_by_hash(points);
    points.erase(std::unique(points.begin(), points.end(),
                             [](const point& a, const point& b) { return a.hash == b.hash; }),
                 points.end());
    return make_table([](std::string_view key) { return crc32(key); });
  }

 private:
  std::vector<server> servers(node_span nodes) const {
    return servers_of(nodes, options().order, options().ids, options().unit);
  }

  /// The number of a node's points: int(points * weight + 0.5), as in the Perl client.
  std::uint64_t points_of(const ring_node& node) const {
    return (std::uint64_t{node.weight.thousandths()} * options().unit * options().points + 500) /
           1000;
  }

  void append_modulo(node_span nodes, std::vector<point>& points) const {
    const auto all = with_positive_weight(servers(nodes));
    // For each server, the sum of its weight and of the weights of all servers before it.
    std::vector<std::uint64_t> weight_sums;
    std::uint64_t sum = 0;
    for (const server& each : all) {
      weight_sums.push_back(sum += each.weight);
    }
    if (sum > 0) {
      even_slots{modulo_slots}.append(points, [&](std::uint32_t slot) {
        const auto at = std::upper_bound(weight_sums.begin(), weight_sums.end(), slot % sum);
        return all[static_cast<std::size_t>(at - weight_sums.begin())].owner;
      });
    }
  }
};

}  // namespace

placement_options nginx::placement() const {
  return placement_from(std::make_shared<const nginx_rule>(*this));
}

}  // namespace lifering::compat

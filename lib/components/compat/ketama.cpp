// The placement `ketama`, as implemented by libmemcached (libmemcached/hosts.cc and libhashkit) and
// by twemproxy (hashkit/nc_ketama.c).
#include <algorithm>
#include <functional>

#include "base/text.hpp"
#include "compat/even_slots.hpp"
#include "compat/hash_tag.hpp"
#include "compat/hashes/md5.hpp"
#include "compat/hashes/memcached_hash.hpp"
#include "compat/servers.hpp"
#include "compat/system_rule.hpp"

namespace lifering::compat {

namespace {

using hashes = ketama::hashes;

/// How many points on the ring each server gets if the option `weighted` is off.
constexpr std::uint32_t unweighted_point_count = 100;
constexpr std::uint32_t max_ketama_weight = 100'000;
constexpr std::size_t max_twemproxy_label = 85;  ///< twemproxy truncates longer labels.

/// Returns how many labels ("server-0", "server-1", ...) are hashed for a server if weights are on.
/// Each label's MD5 yields four points. To get exactly the clients' results, we compute in single
/// precision as they do, and add the same 1e-10 before rounding down. Each operation is a separate
/// statement, so that its result is rounded to float.
std::uint32_t label_count(std::uint32_t weight, std::uint64_t weights, std::size_t servers,
                          bool twemproxy) {
  const float weight_share = static_cast<float>(weight) / static_cast<float>(weights);
  const float points = weight_share * 160.0F;
  const float labels = points / 4.0F;
  const float exact = labels * static_cast<float>(servers);
  const float nudged =
      twemproxy ? static_cast<float>(static_cast<double>(exact) + 1e-10) : exact + 1e-10F;
  return static_cast<std::uint32_t>(nudged);  // floor(), as the value isn't negative.
}

/// A server's points are the hashes of the labels "PREFIX-0", "PREFIX-1", and so on. Returns the
/// PREFIX that the client would use for this server.
std::string label_prefix(const ketama& options, const server& each) {
  std::string_view host = each.id;
  std::string_view port = "11211";
  if (host.starts_with('/')) {
    port = "0";  // The id is the path of a Unix domain socket.
  } else if (const std::size_t colon = host.rfind(':'); colon != host.npos) {
    port = host.substr(colon + 1);
    host = host.substr(0, colon);
  }
  if (options.client == ketama::clients::twemproxy) {
    return std::string{port == "11211" ? host : each.id};
  }
  if (host.starts_with('[') && host.ends_with(']')) {
    host = host.substr(1, host.size() - 2);
  }
  const std::string with_port = std::string{host} + ':' + std::string{port};
  if (options.spy) return '/' + with_port;
  return port == "11211" ? std::string{host} : with_port;
}

hashes default_key_function(const ketama& options) noexcept {
  if (options.client == ketama::clients::twemproxy) return hashes::fnv1a_64;
  return options.weighted ? hashes::md5 : hashes::one_at_a_time;
}

hashes key_function(const ketama& options) noexcept {
  return options.hash == hashes::automatic ? default_key_function(options) : options.hash;
}

hashes point_function(const ketama& options) noexcept {
  return options.ring_hash == hashes::automatic ? key_function(options) : options.ring_hash;
}

std::uint32_t key_hash_of(const ketama& options, std::string_view key) noexcept {
  const std::string& tag = options.hash_tag;
  if (tag.size() == 2) key = hash_tag_of(key, tag[0], tag[1]);
  if (key.empty() && options.client == ketama::clients::twemproxy) return 0;
  return memcached_hash(key_function(options), key);
}

class ketama_rule final : public system_rule<ketama_rule, ketama> {
 public:
  static constexpr std::string_view name = "ketama";
  using system_rule::system_rule;

  static bool has_order(const ketama& options) {
    return options.client != ketama::clients::twemproxy;
  }

  /// Replaces the client's default hashes by `automatic`, which is what parse() assumes for an
  /// option that the text omits.
  static ketama canonical(ketama options) {
    // The weighted form always takes its points from MD5.
    if (options.weighted || options.ring_hash == key_function(options))
      options.ring_hash = hashes::automatic;
    if (options.hash == default_key_function(options)) options.hash = hashes::automatic;
    return options;
  }

  static void describe(ketama& options, auto& visit) {
    visit.enumeration("client", options.client);
    visit.flag("weighted", options.weighted);
    visit.enumeration("distribution", options.distribution);
    visit.enumeration("hash", options.hash);
    visit.enumeration("ring_hash", options.ring_hash);
    visit.flag("allow_crc", options.allow_crc);
    visit.flag("spy", options.spy);
    visit.text("hash_tag", options.hash_tag);
    visit.number("unit", options.unit, 1U, 1000U);
    visit.order(options.order);
    visit.ids(options.ids);
  }

  std::optional<problem> validate_nodes(node_span nodes) const override {
    const auto label = std::bind_front(label_prefix, options());
    for (const server& each : servers(nodes)) {
      if (is_twemproxy() && label(each).size() + sizeof "-99999" > max_twemproxy_label) {
        return invalid_placement("ketama: " + base::quoted(label(each)) +
                                 " is too long and would be truncated by twemproxy; the limit is " +
                                 std::to_string(max_twemproxy_label - sizeof "-99999") + " bytes");
      }
    }
    auto found = validate_weights(name, nodes, options().unit, max_ketama_weight);
    if (!found) found = validate_point_count(name, count_points(nodes));
    return found ? found : validate_distinct(name, servers(nodes), label);
  }

  void add_warnings(node_span nodes, std::vector<std::string>& warnings) const override {
    if (is_modula()) {
      if (!is_twemproxy())
        warn_of_ignored_weights("ketama with libmemcached's modula", nodes, warnings);
      return;
    }
    if (!options().weighted)
      return warn_of_ignored_weights("ketama with weighted=off", nodes, warnings);
    const auto all = servers(nodes);
    for (const server& each : all) {
      if (label_count(each.weight, total_weight(all), all.size(), is_twemproxy()) == 0) {
        warnings.push_back(
            "ketama: the weight of " + base::quoted(each.node->name) + " (" +
            std::to_string(each.weight) + " out of a total of " +
            std::to_string(total_weight(all)) +
            ") rounds to zero ring points, so the node will receive no keys; increase its weight");
      }
    }
  }

  std::uint64_t count_points(node_span nodes) const override {
    const auto all = servers(nodes);
    if (is_modula()) {
      return is_twemproxy() ? total_weight(all) : all.size();
    }
    // With weights, a server has 160 points on average. We count 164 to allow for rounding.
    return all.size() * std::uint64_t{options().weighted ? 164 : unweighted_point_count};
  }

  std::unique_ptr<const foreign_table> build(node_span nodes,
                                             std::vector<point>& points) const override {
    const auto all = servers(nodes);
    if (is_modula()) {
      return build_modula(all, points);
    }
    const std::uint64_t weights = total_weight(all);
    for (const server& each : all) {
      const std::uint32_t labels =
          options().weighted ? label_count(each.weight, weights, all.size(), is_twemproxy())
                             : unweighted_point_count;
      const std::string prefix = label_prefix(options(), each) + '-';
      for (std::uint32_t i = 0; i < labels; ++i) {
        const std::string label = prefix + std::to_string(i);
        if (options().weighted) {
          for (const std::uint32_t word : md5_words(label)) {
            points.push_back({word, each.owner});
          }
        } else {
          points.push_back({memcached_hash(point_function(options()), label), each.owner});
        }
      }
    }
    ring_detail::sort_by_hash(points);
    return make_table([given = options()](auto key) { return key_hash_of(given, key); });
  }

 private:
  std::optional<problem> check() const override {
    const ketama& given = options();
    if (given.hash_tag.size() != 0 && given.hash_tag.size() != 2) {
      return invalid_placement("ketama: invalid hash_tag length " +
                               std::to_string(given.hash_tag.size()) +
                               ": expected two bytes, such as {}, or an empty string");
    }
    if (is_twemproxy() && (!given.weighted || given.spy || !given.order.empty())) {
      return invalid_placement(
          "ketama: client=twemproxy cannot be combined with weighted=off, the spy option or the "
          "order option");
    }
    if (given.hash == hashes::crc && given.weighted && !is_modula() && !given.allow_crc) {
      return invalid_placement(
          "ketama: hash=crc keeps only 15 bits of the CRC-32, so all keys would map to one server; "
          "use hash=crc32a, or set allow_crc=on to disable this check");
    }
    return std::nullopt;
  }

  bool is_twemproxy() const { return options().client == ketama::clients::twemproxy; }
  bool is_modula() const { return options().distribution == ketama::distributions::modula; }

  /// The servers in the client's order. If two of them have a point in common, the earlier one owns
  /// it.
  std::vector<server> servers(node_span nodes) const {
    auto all =
        with_positive_weight(servers_of(nodes, options().order, options().ids, options().unit));
    if (is_twemproxy()) {
      std::ranges::stable_sort(all, {}, [this](const server& each) {
        const std::string label = label_prefix(options(), each);
        return std::pair(label.size(), label);
      });
    }
    return all;
  }

  std::unique_ptr<const foreign_table> build_modula(const std::vector<server>& all,
                                                    std::vector<point>& points) const {
    std::vector<std::uint32_t> owners;
    for (const server& each : all) {
      owners.insert(owners.end(), is_twemproxy() ? each.weight : 1, each.owner);
    }
    const even_slots slots{static_cast<std::uint32_t>(std::max<std::size_t>(owners.size(), 1))};
    if (!owners.empty()) {
      slots.append(points, [&owners](std::uint32_t slot) { return owners[slot]; });
    }
    return make_table([slots, given = options()](std::string_view key) {
      return slots.first_hash(key_hash_of(given, key) % slots.count());
    });
  }
};

}  // namespace

placement_options ketama::placement() const {
  return placement_from(std::make_shared<const ketama_rule>(*this));
}

}  // namespace lifering::compat

// The placement `kafka`. It maps a key to a partition as Kafka's producers do, and assigns the
// partitions to nodes as Kafka's consumer groups do.
#include <lifering/ring/hash.hpp>

#include "compat/even_slots.hpp"
#include "compat/hashes/murmur.hpp"
#include "compat/servers.hpp"
#include "compat/system_rule.hpp"

namespace lifering::compat {

namespace {

constexpr std::uint32_t max_partitions = 1'000'000;
constexpr std::uint32_t kafka_seed = 0x9747'b28c;  ///< The MurmurHash2 seed of Kafka's Java client.

/// FNV-1a as in librdkafka's rd_fnv1a(), which treats the hash as a signed number and returns its
/// absolute value.
std::uint32_t fnv1a(std::string_view key) noexcept {
  std::uint32_t hash = 2'166'136'261;
  for (const char c : key) {
    hash = (hash ^ static_cast<unsigned char>(c)) * 16'777'619U;
  }
  return (hash & 0x8000'0000U) != 0 ? 0U - hash : hash;
}

std::uint32_t partition_of(const kafka& options, std::string_view key) noexcept {
  switch (options.hash) {
    case kafka::partitioners::consistent:
      return crc32(key) % options.partitions;
    case kafka::partitioners::fnv1a:
      return fnv1a(key) % options.partitions;
    case kafka::partitioners::murmur2:
      break;
  }
  return (murmur2(key, kafka_seed) & 0x7fff'ffffU) % options.partitions;
}

class kafka_rule final : public system_rule<kafka_rule, kafka> {
 public:
  static constexpr std::string_view name = "kafka";
  using system_rule::system_rule;

  static void describe(kafka& options, auto& visit) {
    visit.number("partitions", options.partitions, 1U, max_partitions);
    visit.enumeration("hash", options.hash);
    visit.enumeration("assign", options.assign);
  }

  void add_warnings(node_span nodes, std::vector<std::string>& warnings) const override {
    warn_of_ignored_weights(name, nodes, warnings);
    const auto all = with_positive_weight(servers_of(nodes, {}, {}, 1));
    if (all.size() > options().partitions) {
      warnings.push_back("kafka: " + std::to_string(all.size()) + " nodes share only " +
                         std::to_string(options().partitions) +
                         " partitions, so some nodes will receive no keys");
    }
  }

  std::uint64_t count_points(node_span /*nodes*/) const override { return options().partitions; }

  std::unique_ptr<const foreign_table> build(node_span nodes,
                                             std::vector<point>& points) const override {
    const auto all = with_positive_weight(servers_of(nodes, {}, {}, 1));
    const even_slots partitions{options().partitions};
    if (!all.empty()) {
      const auto count = static_cast<std::uint32_t>(all.size());
      const std::uint32_t per_node = options().partitions / count;
      // The number of nodes that get one partition more than the others.
      const std::uint32_t nodes_with_extra = options().partitions % count;
      partitions.append(points, [&](std::uint32_t partition) {
        std::uint32_t node = partition % count;
        if (options().assign == kafka::assignments::range) {
          const std::uint32_t first_without_extra = nodes_with_extra * (per_node + 1);
          node = partition < first_without_extra
                     ? partition / (per_node + 1)
                     : nodes_with_extra + (partition - first_without_extra) / per_node;
        }
        return all[node].owner;
      });
    }
    return make_table([partitions, given = options()](std::string_view key) {
      return partitions.first_hash(partition_of(given, key));
    });
  }

  std::optional<std::uint32_t> slot(std::string_view key) const override {
    return options().partitions == 0 ? std::nullopt : std::optional{partition_of(options(), key)};
  }
};

}  // namespace

placement_options kafka::placement() const {
  return placement_from(std::make_shared<const kafka_rule>(*this));
}

}  // namespace lifering::compat

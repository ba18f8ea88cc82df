// gRPC's and Envoy's ring_hash, and Envoy's Maglev.
#include <lifering/compat.hpp>

#include "compat/envoy.hpp"
#include "compat/hashes/xxhash.hpp"
#include "compat/wide_circle.hpp"
#include "ring/foreign.hpp"
#include "ring/oracle_rows.hpp"

using namespace ring_test;
namespace compat = lifering::compat;

namespace {

/// Reads `LABEL@WEIGHT,...`. A node that is listed twice gets the sum of both weights.
std::vector<ring_node> read_nodes(const std::string& list, std::uint32_t unit,
                                  std::vector<std::string>& order) {
  std::map<std::string, std::uint64_t> weights;
  for (const std::string& text : split(list, ',')) {
    const std::size_t at = text.rfind('@');
    if (weights.count(text.substr(0, at)) == 0) {
      order.push_back(text.substr(0, at));
    }
    weights[text.substr(0, at)] += std::stoul(text.substr(at + 1));
  }
  std::vector<ring_node> nodes;
  for (const std::string& name : order) {
    nodes.push_back({name, scaled(weights[name], unit)});
  }
  return nodes;
}

/// The hosts of one of Envoy's tests. The file abbreviates the 1024 of the lopsided ring.
std::string hosts_of(const oracle_config& config) {
  if (config.id != "ring-lopsided-1024") return config.value("hosts");
  std::string hosts = "127.0.0.1:0@129921";
  for (int port = 1; port < 1024; ++port) {
    hosts += ",127.0.0.1:" + std::to_string(port) + "@1";
  }
  return hosts;
}

compat::envoy_ring read_ring(const oracle_config& config) {
  compat::envoy_ring options;
  options.minimum = config.number("min");
  options.maximum = config.number("max");
  options.hash = config.value("hash") == "murmur2" ? compat::envoy_ring::hashes::murmur2
                                                   : compat::envoy_ring::hashes::xxhash64;
  return options;
}

std::optional<oracle_ring> grpc_ring(const oracle_config& config) {
  compat::envoy_ring options = read_ring(config);
  options.unit = config.id == "w1-100-1000-max512" ? 10 : 1;
  oracle_ring result;
  result.nodes = read_nodes(config.value("endpoints"), options.unit, options.order);
  result.placement = options.placement();
  return result;
}

/// The points of a foreign placement without a hash_ring, for rows that give a hash and no key.
struct foreign_points {
  explicit foreign_points(const oracle_ring& setup) {
    for (const ring_node& node : setup.nodes) {
      nodes.push_back(&node);
    }
    std::sort(nodes.begin(), nodes.end(),
              [](const ring_node* a, const ring_node* b) { return a->name < b->name; });
    table = setup.placement.foreign.rule()->build(nodes, points);
  }

  std::string owner_of(std::uint64_t hash) const {
    return owner_at(static_cast<const compat::envoy_table&>(*table).narrow(hash));
  }

  std::string owner_at(std::uint32_t hash) const {
    for (const auto& point : points) {
      if (point.hash >= hash) {
        return nodes[point.owner - 1]->name;
      }
    }
    return nodes[points.front().owner - 1]->name;
  }

  std::vector<const ring_node*> nodes;
  std::vector<lifering::ring_detail::point> points;
  std::unique_ptr<const lifering::ring_detail::foreign_table> table;
};

}  // namespace

TEST_CASE("owners match all those recorded from gRPC's ring_hash", "[compat]") {
  CHECK(compare_with_oracle("grpc-ring-hash.tsv", grpc_ring) == agreement{1688, 0});
}

TEST_CASE("a ring with MurmurHash2 points still hashes keys with xxHash, as Envoy does",
          "[compat]") {
  const auto ring = ring_of(compat::parse("envoy_ring:hash=murmur2"), address_nodes(3)).snapshot();
  for (int i = 0; i < 100; ++i) {
    const std::string key = "user:" + std::to_string(i);
    CHECK(ring.token(key) == compat::xxhash64(key, 0) >> 32);
  }
}

TEST_CASE("owners match those that Envoy's unit tests expect", "[compat]") {
  // Not compared: the order in which Envoy passes over an overloaded host, which is random.
  std::size_t ring_rows = 0;
  std::size_t maglev_rows = 0;
  std::size_t left_out = 0;
  for (const oracle_config& config : read_oracle("envoy-unit-tests.tsv")) {
    CAPTURE(config.id);
    const std::string kind = config.value("kind");
    oracle_ring setup;
    if (kind == "maglev") {
      compat::maglev options;
      options.size = config.number("size");
      std::vector<std::string> order;
      setup.nodes = read_nodes(config.value("hosts"), 1, order);
      setup.placement = options.placement();
      const foreign_points ring{setup};
      for (const oracle_row& row : config.rows) {
        const std::uint64_t slot = std::stoull(row.key) % options.size;
        const auto middle = ((2 * slot + 1) << 31) / options.size;
        CHECK(ring.owner_at(static_cast<std::uint32_t>(middle)) == row.owner);
        ++maglev_rows;
      }
    } else if (kind == "ring" || kind == "count") {
      compat::envoy_ring options = read_ring(config);
      setup.nodes = read_nodes(hosts_of(config), 1, options.order);
      setup.placement = options.placement();
      const foreign_points ring{setup};
      std::map<std::string, std::size_t> counts;
      const std::uint64_t total = kind == "count" ? config.number("total") : 0;
      for (std::uint64_t i = 0; i < total; ++i) {
        const std::uint64_t hash = i * (~std::uint64_t{0} / total);
        ++counts[ring.owner_of(hash)];
      }
      for (const oracle_row& row : config.rows) {
        if (kind == "count") {
          CHECK(counts[row.owner] == std::stoul(row.key));
        } else {
          CHECK(ring.owner_of(std::stoull(row.key)) == row.owner);
        }
        ++ring_rows;
      }
    } else {
      left_out += config.rows.size();
    }
  }
  CHECK(ring_rows == 44);
  CHECK(maglev_rows == 98);
  CHECK(left_out == 1);
}

TEST_CASE("narrowing 64-bit points to 32 bits changes no key's owner", "[compat]") {
  random_source random{7};
  for (const std::size_t count : {0U, 1U, 2U, 40U, 1000U}) {
    for (const bool crowded : {false, true}) {
      // Crowded: all points within a few 32-bit hashes, many of those at the very end.
      std::vector<compat::wide_point> wide;
      for (std::size_t i = 0; i < count; ++i) {
        const std::uint64_t hash = random.next();
        wide.push_back(
            {crowded ? hash | 0xffff'fff0'0000'0000U : hash, static_cast<std::uint32_t>(i + 1)});
      }
      std::vector<lifering::ring_detail::point> points;
      const compat::wide_circle circle{wide, points};
      REQUIRE(points.size() == count);
      for (std::size_t i = 1; i < points.size(); ++i) {
        REQUIRE(points[i - 1].hash < points[i].hash);
      }
      if (count == 0) {
        continue;
      }
      std::sort(wide.begin(), wide.end(),
                [](const auto& a, const auto& b) { return a.hash < b.hash; });
      const auto check = [&](std::uint64_t hash) {
        const auto expected =
            std::lower_bound(wide.begin(), wide.end(), hash,
                             [](const auto& each, std::uint64_t h) { return each.hash < h; });
        const auto found =
            std::lower_bound(points.begin(), points.end(), circle.narrow(hash),
                             [](const auto& each, std::uint32_t p) { return each.hash < p; });
        const auto owner = expected == wide.end() ? wide.front().owner : expected->owner;
        REQUIRE((found == points.end() ? points.front() : *found).owner == owner);
      };
      for (const auto& each : wide) {
        for (const std::uint64_t hash : {each.hash - 1, each.hash, each.hash + 1}) {
          check(hash);
        }
      }
      for (int i = 0; i < 2000; ++i) {
        check(random.next());
        check(random.next() | 0xffff'fff0'0000'0000U);
      }
      check(0);
      check(~std::uint64_t{0});
    }
  }
}

TEST_CASE("envoy_ring and maglev reject invalid sizes, and warn about servers that get no keys",
          "[compat]") {
  compat::envoy_ring options;
  options.minimum = 0;
  CHECK(options.placement().validate()->text == "envoy_ring: invalid min 0: expected 1 to 8388608");
  options.minimum = 5000;
  options.maximum = 4096;
  CHECK(options.placement().validate()->text ==
        "envoy_ring: min (5000) must not exceed max (4096)");
  options.minimum = 1;
  options.maximum = 2;
  CHECK_FALSE(options.placement().validate());
  const std::vector<ring_node> nodes{{"a"}, {"b"}, {"c"}};
  CHECK(options.placement().warnings(nodes) ==
        std::vector<std::string>{"envoy_ring: \"c\" will receive no keys because it owns none of "
                                 "the 2 ring points; increase the max option (currently 2)"});

  compat::maglev table;
  CHECK_FALSE(table.placement().validate());
  table.size = 65536;
  CHECK(table.placement().validate()->text ==
        "maglev: invalid size 65536: expected a prime number, such as 65537");
  CHECK_FALSE(compat::slot(table.placement(), "key"));
  table.size = 2;
  CHECK(table.placement().warnings(nodes).size() == 1);
}

TEST_CASE("Maglev's shares are proportional to weights, to within a few slots", "[compat]") {
  const compat::maglev options;
  std::vector<ring_node> nodes = address_nodes(20);
  nodes[3].weight = weight_of(3000);
  const hash_ring ring = ring_of(options.placement(), nodes);
  const auto view = ring.view();
  for (const ring_node& node : nodes) {
    const double slots = static_cast<double>(view.share(node.name)) / 4294967296.0 * 65537;
    const double fair = 65537.0 * node.weight.thousandths() / 22'000;
    CHECK(slots > fair - 2);
    CHECK(slots < fair + 4);
  }
}

// With -Wextra, this compiles without a warning only if every field has a default initializer.
TEST_CASE("the options of a compat placement can be constructed with only one field specified",
          "[compat]") {
  CHECK(compat::envoy_ring{.maximum = 4096}.order.empty());
  CHECK(compat::maglev{.size = 257}.ids.empty());
  CHECK(compat::nginx{.ids = {}}.order.empty());
  CHECK(compat::haproxy{.ids = {}}.order.empty());
  CHECK(compat::ketama{.ids = {}}.order.empty());
  CHECK(compat::redis_slots{.order = {}}.ranges.empty());
}

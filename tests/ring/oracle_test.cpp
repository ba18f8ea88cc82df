// Owners against rows that another implementation recorded: groupcache's consistent hash with Go's
// CRC-32. Its own rule lets the node that was added later win an equal point, which no function of
// the set can do, so rows of configurations made of such points (`tie`, `label`) are compared by
// the rule that is ours: the smaller name wins.
#include <map>

#include "ring/oracle_rows.hpp"
#include "ring_support.hpp"
#include "support/catch.hpp"

using namespace ring_test;

TEST_CASE("owners are groupcache's in every row", "[ring][oracle]") {
  const auto [file, agreed, differing] =
      GENERATE(table<std::string, int, int>({{"crc32-node-hash-i.tsv", 1047, 24},
                                             {"crc32-node-dash-i.tsv", 129, 0},
                                             {"crc32-i-node-groupcache.tsv", 662, 30}}));
  std::map<bool, int> rows;  // By whether we agree.
  for (const oracle_config& config : read_oracle(file)) {
    auto options = placement_options::classic();
    options.label = config.value("scheme");
    options.vnodes = config.number("replicas");
    std::vector<ring_node> nodes;
    for (const std::string& name : split(config.value("nodes"), ',')) {
      // An empty name is an error here. The others' points are where they were.
      if (!name.empty()) nodes.push_back({unescape(name)});
    }
    const hash_ring ring = ring_of(options, std::move(nodes));
    const bool shares_points =
        config.id.find("tie") != config.id.npos || config.id.find("label") != config.id.npos;
    for (const oracle_row& row : config.rows) {
      const bool agrees = ring.owner(row.key) == row.owner;
      if (!agrees && !shares_points)
        FAIL(config.id << ": " << row.key << " is " << row.owner << "'s");
      ++rows[agrees];
    }
  }
  CHECK(rows[true] == agreed);
  CHECK(rows[false] == differing);
}

TEST_CASE("of nodes that share a point the smaller name owns it, in any order of joins",
          "[ring][oracle]") {
  // Points that the recorded sets share: crc32("cache-ncmwp8cxq-gnnjp#86") and so on.
  const std::string a = "cache-ncmwp8cxq-gnnjp";
  const std::string b = "cache-hw44slv5w-9mxr9";
  for (const auto& order : {std::vector{a, b}, std::vector{b, a}}) {
    hash_ring ring{lifering::placement_options::classic()};
    for (const std::string& name : order) {
      ring.add({name});
    }
    for (const std::uint32_t shared : {1020607140U, 1272056370U, 2892638005U, 3681359779U}) {
      CHECK(ring.view().owner_at(shared)->name == b);
    }
    // Removing the one leaves the other's point.
    ring.remove(b);
    for (const std::uint32_t shared : {1020607140U, 1272056370U, 2892638005U, 3681359779U}) {
      CHECK(ring.view().owner_at(shared)->name == a);
    }
    CHECK(ring.points() == 150);
  }
}

// Compares our owners with recorded ones of groupcache's consistent hash, which uses Go's CRC-32.
// If two nodes have an equal point, groupcache lets the later node win, but we let the smaller name
// win. So rows may differ in the configurations that have such points (`tie`, `label`).
#include <map>

#include "ring/oracle_rows.hpp"
#include "ring_support.hpp"
#include "support/assertions/catch.hpp"
#include "support/inspection/held.hpp"

using namespace ring_test;

TEST_CASE("owners match those recorded from groupcache, except where nodes share a point",
          "[ring][oracle]") {
  const auto [file, agreed, differing] =
      GENERATE(table<std::string, int, int>({{"crc32-node-hash-i.tsv", 1047, 24},
                                             {"crc32-node-dash-i.tsv", 129, 0},
                                             {"crc32-i-node-groupcache.tsv", 662, 30}}));
  std::map<bool, int> rows;  // The numbers of rows in which we agree and disagree.
  for (const oracle_config& config : read_oracle(file)) {
    auto options = placement_options::classic();
    options.label = config.value("scheme");
    options.vnodes = config.number("replicas");
    std::vector<ring_node> nodes;
    for (const std::string& name : split(config.value("nodes"), ',')) {
      // Our ring rejects an empty name. Leaving that node out moves no other point.
      if (!name.empty()) nodes.push_back({unescape(name)});
    }
    const hash_ring ring = ring_of(options, std::move(nodes));
    const bool shares_points =
        config.id.find("tie") != config.id.npos || config.id.find("label") != config.id.npos;
    for (const oracle_row& row : config.rows) {
      const bool agrees = ring.owner(row.key) == row.owner;
      if (!agrees && !shares_points)
        FAIL(config.id << ": " << row.key << ": expected owner '" << row.owner << "'");
      ++rows[agrees];
    }
  }
  CHECK(rows[true] == agreed);
  CHECK(rows[false] == differing);
}

TEST_CASE("if two nodes share a point, the smaller name owns it, regardless of the join order",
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
      CHECK(lifering_test::held(ring.view()).owner_at(shared)->name == b);
    }
    // After the winner is removed, the other node owns the shared points.
    ring.remove(b);
    for (const std::uint32_t shared : {1020607140U, 1272056370U, 2892638005U, 3681359779U}) {
      CHECK(lifering_test::held(ring.view()).owner_at(shared)->name == a);
    }
    CHECK(ring.points() == 150);
  }
}

// Metadata is gossiped, as a part of its member's record.
#include <string>

#include "support/assertions/catch.hpp"
#include "swim/support/test_cluster.hpp"

using namespace lifering;
using namespace lifering::swim;
using namespace lifering::swim::test;

namespace {

void set_metadata(test_cluster& cluster, std::size_t member_index, std::string metadata) {
  update_command change{};
  change.id = command_id{1000};
  change.metadata = std::move(metadata);
  cluster.command(member_index, change);
}

bool all_have(test_cluster& cluster, std::size_t member_index, const std::string& metadata) {
  for (std::size_t i = 0; i < cluster.size(); ++i) {
    view_entry entry;
    if (!cluster.machine(i).find_member(cluster.name(member_index), entry) ||
        entry.record->metadata() != metadata) {
      return false;
    }
  }
  return true;
}

}  // namespace

TEST_CASE(
    "metadata of the maximum size and its updates reach every member, including later joiners",
    "[swim][metadata]") {
  test_cluster cluster(6);
  cluster.form();
  const std::string first(max_metadata, 'x');
  set_metadata(cluster, 2, first);
  REQUIRE(cluster.run_until([&] { return all_have(cluster, 2, first); }, 5s));
  const auto late = cluster.add("late");
  cluster.join(late, 0);
  REQUIRE(cluster.run_until([&] { return cluster.all_see(7) && all_have(cluster, 2, first); }, 5s));
  for (const std::string& next :
       {std::string(max_metadata, 'y'), std::string("small"), std::string()}) {
    set_metadata(cluster, 2, next);
    REQUIRE(cluster.run_until([&] { return all_have(cluster, 2, next); }, 5s));
  }
}

TEST_CASE("a member's metadata reaches a peer even if the direct path between them is blocked",
          "[swim][metadata]") {
  test_cluster cluster(5);
  cluster.form();
  cluster.cut(0, 4);
  cluster.cut(4, 0);
  const std::string largest(max_metadata, 'x');
  set_metadata(cluster, 4, largest);
  REQUIRE(cluster.run_until([&] { return all_have(cluster, 4, largest); }, 5s));
}

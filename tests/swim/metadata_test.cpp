// Metadata rides in gossip, as a part of its member's record.
#include <string>

#include "support/catch.hpp"
#include "swim/support/test_cluster.hpp"

using namespace lifering;
using namespace lifering::swim;
using namespace lifering::swim::test;

namespace {

void set_metadata(test_cluster& v, std::size_t member_index, std::string metadata) {
  update_command change{};
  change.id = command_id{1000};
  change.metadata = std::move(metadata);
  v.command(member_index, change);
}

bool all_have(test_cluster& v, std::size_t member_index, const std::string& metadata) {
  for (std::size_t i = 0; i < v.size(); ++i) {
    view_row row;
    if (!v.machine(i).find_member(v.name(member_index), row) ||
        row.subject->metadata() != metadata) {
      return false;
    }
  }
  return true;
}

}  // namespace

TEST_CASE(
    "the largest metadata reaches every member, also one that joins later, and so does each change",
    "[swim][metadata]") {
  test_cluster v(6);
  v.form();
  const std::string first(metadata_max, 'x');
  set_metadata(v, 2, first);
  REQUIRE(v.run_until([&] { return all_have(v, 2, first); }, 5s));
  const auto late = v.add("late");
  v.join(late, 0);
  REQUIRE(v.run_until([&] { return v.all_see(7) && all_have(v, 2, first); }, 5s));
  for (const std::string& next :
       {std::string(metadata_max, 'y'), std::string("small"), std::string()}) {
    set_metadata(v, 2, next);
    REQUIRE(v.run_until([&] { return all_have(v, 2, next); }, 5s));
  }
}

TEST_CASE("metadata reaches a member that has no path to its owner", "[swim][metadata]") {
  test_cluster v(5);
  v.form();
  v.cut(0, 4);
  v.cut(4, 0);
  const std::string largest(metadata_max, 'x');
  set_metadata(v, 4, largest);
  REQUIRE(v.run_until([&] { return all_have(v, 4, largest); }, 5s));
}

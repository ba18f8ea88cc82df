// Members that never return: their addresses go to other processes, and members with other names
// take their places.
#include <lifering/error.hpp>
#include <set>
#include <string>

#include "support/catch.hpp"
#include "swim/support/test_cluster.hpp"

using namespace lifering;
using namespace lifering::swim;
using namespace lifering::swim::test;

namespace {

using name_set = std::set<std::string>;

/// The names that any running member counts as not replaced.
name_set unreplaced_anywhere(test_cluster& v) {
  name_set names;
  for (std::size_t i = 0; i < v.size(); ++i) {
    if (!v.at(i).running) continue;
    for (const view_row& each : v.machine(i).unreplaced())
      names.emplace(each.subject->name());
  }
  return names;
}

std::size_t add_and_join(test_cluster& v, const std::string& name, std::size_t seed = 0) {
  const std::size_t added = v.add(name);
  v.join(added, seed);
  return added;
}

}  // namespace

TEST_CASE("two installations stay apart when one gets the address of the other's dead member",
          "[swim][identity][long]") {
  // The address is reused before the member is suspected, while gossip still goes to it, or later.
  const base::duration delay = GENERATE(0ms, 1500ms, 10'000ms, 100'000ms);
  const bool has_same_name = GENERATE(false, true);
  // A process that answers to the name of a present member, at its address, is its restart.
  if (has_same_name && delay < 10s) return;
  CAPTURE(delay, has_same_name);
  test_cluster v(5, {}, GENERATE(range<std::uint64_t>(1, 3)));
  v.form();
  const std::size_t twin_seed = v.add("m1");
  add_and_join(v, "m2", twin_seed);
  v.run_for(1s);
  v.vanish(4);
  v.run_for(delay);
  const std::size_t heir = v.add(has_same_name ? "m5" : "m3", v.at(4).address.to_string());
  if (delay >= 10s) v.run_for(900ms);  // It is slow to join, and is alone for that long.
  v.join(heir, twin_seed);
  v.run_for(10ms);
  for (const char* name : {"new-1", "new-2", "new-3"}) {  // Their joins are gossiped meanwhile.
    add_and_join(v, name);
    v.run_for(1s);
  }
  v.run_for(60s);
  for (std::size_t i = 0; i < v.size(); ++i) {
    if (!v.at(i).running) continue;
    CHECK(v.machine(i).present_members() == (i >= twin_seed && i <= heir ? 3 : 7));
    CHECK(v.count(i, event_kind::superseded, "") == 0);
  }
}

TEST_CASE("members stop trying a dead member's address when somebody else answers there",
          "[swim][identity]") {
  const std::error_code difference = GENERATE(
      std::error_code(), make_error_code(errc::wrong_cluster), make_error_code(errc::wrong_key));
  const std::size_t size = GENERATE(2u, 7u);
  test_cluster v(size);
  v.form();
  v.vanish(size - 1);
  v.run_for(40s);
  const std::size_t heir = v.add("heir", v.at(size - 1).address.to_string());
  std::size_t tries = 0;  // The hook is called for each datagram and each connection.
  v.mismatch = [&](std::size_t, std::size_t to) {
    tries += to == heir;
    return to == heir ? difference : std::error_code();
  };
  v.run_for(12s);  // The longest pause between reconnects at this size.
  CHECK(tries == size - 1);
  v.run_for(60s);
  CHECK(tries == size - 1);
  CHECK(v.state(0, v.name(size - 1)) == member_state::failed);
}

TEST_CASE("a failed member that restarts without seeds is found at its address",
          "[swim][identity]") {
  test_cluster v(3);
  v.form();
  v.crash(2);
  v.run_for(60s);
  v.restart(2);
  CHECK(v.run_until([&] { return v.all_see(3) && v.same_view(); }, 10s));
}

TEST_CASE("each member with a new name replaces one that was lost", "[swim][identity]") {
  test_cluster v(5, {}, GENERATE(range<std::uint64_t>(1, 4)));
  v.form();
  v.vanish(3);
  v.crash(4);
  v.run_for(
      GENERATE(10ms, 20'000ms));  // The first replacement may join before the failure is known.
  const std::size_t first = add_and_join(v, "first");
  v.run_for(10s);
  CHECK(unreplaced_anywhere(v).size() >= 1);
  CHECK(v.machine(0).unreplaced().size() == 1);

  v.crash(2);  // Neither a restart nor a member without a weight is a replacement.
  v.restart(2);
  v.join(2, 0);
  v.first_weight = 0;
  add_and_join(v, "observer");
  v.run_for(5s);
  CHECK(v.machine(0).unreplaced().size() == 1);

  v.first_weight = 1;
  add_and_join(v, "second");
  v.run_for(1s);
  CHECK(unreplaced_anywhere(v).empty());

  v.crash(first);
  v.run_for(5s);
  CHECK(unreplaced_anywhere(v) == name_set{"first"});
}

TEST_CASE("a member that was there before a failure does not replace the failed one",
          "[swim][identity]") {
  test_cluster v(GENERATE(2u, 4u, 12u), {}, GENERATE(range<std::uint64_t>(1, 4)));
  v.form();
  add_and_join(v, "latest");
  v.run_for(50ms);
  v.crash(1);
  v.run_for(5s);
  CHECK(unreplaced_anywhere(v) == name_set{"m2"});
}

TEST_CASE("an old tombstone does not use up the replacement of a later one", "[swim][identity]") {
  test_cluster v(4);
  v.form();
  v.leave(3);
  v.run_for(100s);
  v.crash(3);
  v.crash(2);
  v.run_for(5s);
  add_and_join(v, "new");
  v.run_for(1s);
  REQUIRE(unreplaced_anywhere(v) == name_set{"m4"});
  CHECK(v.machine(0).unreplaced().front().age_seconds == 105);
}

TEST_CASE("a failed member is listed even if it owned no keys", "[swim][identity]") {
  test_cluster v(3);
  v.form();
  update_command change{};
  if (GENERATE(false, true)) {
    change.weight = 0;
  } else {
    change.phase = GENERATE(member_phase::joining, member_phase::draining);
  }
  v.command(2, change);
  v.run_for(1s);
  v.crash(2);
  REQUIRE(v.run_until([&] { return v.everywhere("m3", member_state::failed); }, 5s));
  CHECK(unreplaced_anywhere(v) == name_set{"m3"});
}

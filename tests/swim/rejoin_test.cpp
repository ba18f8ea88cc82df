// Leaving and joining again with the same machine.
#include <lifering/error.hpp>

#include "support/catch.hpp"
#include "swim/support/test_cluster.hpp"

using namespace lifering;
using namespace lifering::swim;
using namespace lifering::swim::test;

TEST_CASE("a peer that was suspect when we left isn't failed by our rejoin", "[swim]") {
  test_cluster v(5);
  v.form();
  v.freeze(3);
  REQUIRE(v.run_until([&] { return v.state(0, "m4") == member_state::suspect; }, 30s));
  v.leave(0);
  v.run_for(100ms);  // Three of the others acknowledged; we hear nothing any more.
  v.thaw(3);
  v.run_for(90s);  // Long past every suspicion.
  REQUIRE(v.state(0, "m4") == member_state::suspect);
  REQUIRE(v.state(1, "m4") == member_state::alive);
  v.join(0, 1);
  v.run_for(60s);
  CHECK(v.state(0, "m4") == member_state::alive);
  for (std::size_t member_index = 0; member_index < 5; ++member_index)
    CHECK(v.count(member_index, event_kind::failed, "m4") == 0);
}

TEST_CASE("a peer that died while we were gone is failed after our rejoin, but not at once",
          "[swim]") {
  test_cluster v(4);
  v.form();
  v.leave(0);
  v.run_for(1s);
  v.vanish(3);
  REQUIRE(v.run_until([&] { return v.state(1, "m4") == member_state::failed; }, 60s));
  v.join(0, 1);
  REQUIRE(v.run_until([&] { return v.state(0, "m4") == member_state::failed; }, 60s));
  CHECK(v.count(0, event_kind::failed, "m4") == 1);
  CHECK(v.count(0, event_kind::failed, "m2") == 0);
}

TEST_CASE("changes made after a leave are published only by the next instance", "[swim]") {
  test_cluster v(3);
  v.form();
  v.leave(0);
  v.run_for(5s);
  v.at(0).done.clear();
  update_command change{};
  change.id = command_id{77};
  change.metadata = "next";
  change.phase = member_phase::draining;
  v.command(0, change);
  REQUIRE(v.at(0).done.size() == 1);
  CHECK_FALSE(v.at(0).done.front().error);
  v.run_for(5s);
  CHECK(v.state(1, "m1") == member_state::left);
  v.join(0, 1);
  REQUIRE(v.run_until([&] { return v.all_see(3); }, 10s));
  view_row row;
  REQUIRE(v.machine(2).find_member("m1", row));
  CHECK(row.subject->metadata() == "next");
  CHECK(row.subject->phase == member_phase::draining);
}

TEST_CASE("no broadcast is lost or repeated after its sender has left and rejoined", "[swim]") {
  test_cluster v(3);
  v.form();
  for (std::uint64_t sent = 1; sent <= 5; ++sent) {
    v.command(1, send_command{command_id{100 + sent}, "", false, "hello"});
    v.run_for(30s);
    CHECK(v.at(2).messages.size() == sent);
    if (sent > 1) continue;
    v.leave(1);
    v.run_for(2s);
    v.join(1, 0);
    v.run_for(2s);
  }
}

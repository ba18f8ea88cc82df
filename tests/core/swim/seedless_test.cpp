// A member that other hosts can reach, and whose seeds may have been forgotten.
#include "support/assertions/catch.hpp"
#include "swim/support/test_cluster.hpp"

namespace lifering_test::seedless {
namespace {

using namespace lifering;
using namespace lifering::swim;
using namespace lifering::swim::test;
using namespace std::chrono_literals;

struct seedless_cluster : test_cluster {
  seedless_cluster() : test_cluster(0, needing_a_peer()) {
    initial_phase = member_phase::joining;
    add("forgetful");
    run_for(1h);
    REQUIRE_FALSE(machine(0).is_established());
    REQUIRE(machine(0).lacks_members());
    REQUIRE(machine(0).lacks_seeds());
  }

  static config needing_a_peer() {
    config settings;
    settings.needs_peer = true;
    return settings;
  }

  void join_through(std::size_t member, const endpoint& seed) {
    resolver = [seed](const std::string& name) { return seed_resolved{name, {seed}, {}}; };
    command(member, join_command{command_id{1000 + member}, {"seed"}, 10s});
    run_for(30s);
  }
};

TEST_CASE_METHOD(seedless_cluster, "a member without seeds starts when a peer joins it") {
  join_through(add("peer"), at(0).address);
  CHECK(machine(0).is_established());
  CHECK(machine(1).is_established());
}

TEST_CASE_METHOD(seedless_cluster, "a member without seeds starts when it joins a peer") {
  const std::size_t peer = add("peer");
  join_through(0, at(peer).address);
  CHECK(machine(0).is_established());
}

TEST_CASE_METHOD(seedless_cluster, "a member without seeds starts when it becomes its own seed") {
  join_through(0, at(0).address);
  CHECK(machine(0).is_established());
}

TEST_CASE_METHOD(seedless_cluster, "a member without seeds keeps waiting after a failed join") {
  join_through(0, endpoint::v4({10, 99, 0, 1}, 7946));
  CHECK_FALSE(machine(0).is_established());
}

TEST_CASE_METHOD(seedless_cluster, "a member without seeds starts when an operator says so") {
  command(0, uncordon_command{.id = command_id{1000}, .ends_wait = true});
  CHECK(machine(0).is_established());
}

}  // namespace
}  // namespace lifering_test::seedless

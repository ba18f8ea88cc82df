// What a member requires before it listens and serves where other hosts can reach it.
#include <lifering/cluster.hpp>
#include <lifering/cluster/keyring.hpp>
#include <lifering/cluster/monitor.hpp>
#include <lifering/cluster/routing.hpp>
#include <lifering/cluster/transport.hpp>
#include <lifering/testing.hpp>

#include "internal/operator_commands.hpp"
#include "support/assertions/catch.hpp"
#include "support/members/log_recorder.hpp"
#include "support/processes/scratch.hpp"

namespace lifering_test::safe_start {
namespace {

using Catch::Matchers::ContainsSubstring;
using lifering::testing::eventually;

/// The member listens on all addresses, but its traffic stays on loopback.
lifering::options exposed(const std::string& name = "a") {
  return {.name = name,
          .cluster = "safe",
          .bind = "0.0.0.0:0",
          .advertise = "127.0.0.1",
          .level = lifering::log_level::off};
}

lifering::options restricted(const std::string& name = "a") {
  lifering::options given = exposed(name);
  given.allow = {"127.0.0.0/8"};
  return given;
}

TEST_CASE("off loopback, a member without a key or an allow list refuses to start") {
  lifering::options given = exposed();
  if (GENERATE(false, true)) given.keyring = std::make_shared<lifering::keyring>();
  if (GENERATE(false, true)) given.transport = lifering::tcp_transport();
  log_recorder log;
  given.level = lifering::log_level::warning;
  given.log = log.sink();
  lifering::cluster member(given);
  CHECK_THROWS_WITH(member.start(),
                    ContainsSubstring("LIFERING_KEY_FILE") && ContainsSubstring("LIFERING_ALLOW"));
  CHECK_FALSE(lifering::monitor(member).running());
  CHECK(member.run({.handle_signals = false}) == 2);
  CHECK(log.lines().size() == 1);
}

TEST_CASE("off loopback, a member starts with a key in any mode") {
  using enum lifering::encryption_mode;
  lifering::options given = exposed();
  given.keyring = std::make_shared<lifering::keyring>();
  given.keyring->add(std::string(64, 'a'));
  given.keyring->set_mode(GENERATE(off, accept, require));
  CHECK(lifering::cluster(given).start());
}

TEST_CASE("off loopback, a member starts with an allow list, even one that admits everybody") {
  lifering::options given = exposed();
  given.allow = {GENERATE("127.0.0.1", "0.0.0.0/0,::/0")};
  CHECK(lifering::cluster(given).start());
}

TEST_CASE("off loopback, a member without seeds waits, and first suggests seeds") {
  const scratch_directory directory;
  lifering::options given = restricted();
  if (GENERATE(false, true)) given.peers_file = directory / "peers";
  lifering::cluster member(given);
  REQUIRE(member.start());
  REQUIRE(eventually([&] { return lifering::detail::lacks_members(member); }));
  CHECK_THAT(member.readiness().reason, ContainsSubstring("no seeds. Set options::seeds"));
  CHECK_FALSE(member.owner("key"));

  lifering::options joining = restricted("b");
  joining.seeds = {member.self().address.to_string()};
  lifering::cluster peer(joining);
  SECTION("until a peer joins") {
    REQUIRE(peer.start());
  }
  SECTION("until an operator uncordons it") {
    lifering::operator_commands(member).uncordon();
  }
  CHECK(eventually([&] { return member.readiness().ready; }));
}

TEST_CASE("a member serves without seeds with a quorum of 1, on loopback, and in a test network") {
  lifering::testing::network network;
  std::vector<lifering::options> cases{restricted(), exposed(), network.options("a")};
  cases[0].quorum = 1;
  cases[1].bind = "127.0.0.1:0";
  for (const lifering::options& given : cases) {
    lifering::cluster member(given);
    REQUIRE(member.start());
    CHECK(eventually([&] { return member.owns("key"); }));
  }
}

TEST_CASE("a member whose saved pins no longer fit refuses to start, and keeps the file") {
  const scratch_directory directory;
  lifering::options given = exposed();
  given.bind = "127.0.0.1:0";
  given.pins_file = directory / "pins";
  given.metadata = std::string(200, 'm');
  {
    lifering::cluster member(given);
    REQUIRE(member.start());
    for (int i = 10; i < 30; ++i)
      REQUIRE(lifering::routing(member).pin(std::to_string(i) + std::string(34, 'k'), "a"));
  }
  const std::string saved = content_of(given.pins_file);
  lifering::options longer = given;
  longer.metadata = std::string(400, 'm');
  CHECK_THROWS_WITH(
      lifering::cluster(longer).start(),
      ContainsSubstring("cannot restore the pins") && ContainsSubstring("limits.datagram is 1400"));
  CHECK(content_of(given.pins_file) == saved);

  lifering::cluster member(given);
  REQUIRE(member.start());
  CHECK(member.self().claims.pins.size() == 20);
}

}  // namespace
}  // namespace lifering_test::safe_start

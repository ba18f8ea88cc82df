// The network in memory of <lifering/testing.hpp>, as a user's test would use it.
#include <lifering/testing.hpp>

#include "cluster/facade_support.hpp"
#include "support/catch.hpp"

using namespace lifering_test;
using lifering::cluster;
using lifering::errc;
namespace testing = lifering::testing;

TEST_CASE("a partition takes a member out of the ring, and healing brings it back",
          "[testing][long]") {
  testing::network network;
  cluster a(network.options("a")), b(network.options("b")), c(network.options("c"));
  for (auto* member : {&a, &b, &c})
    member->start();
  REQUIRE(testing::eventually([&] { return a.ring().size() == 3 && c.ring().size() == 3; }));

  network.partition({"c"});
  REQUIRE(testing::eventually([&] { return a.ring().size() == 2 && b.ring().size() == 2; }));
  CHECK(a.ring().find("c") == nullptr);
  network.heal();
  CHECK(testing::eventually([&] { return a.ring().size() == 3; }));
}

TEST_CASE("lost packets are datagrams, and streams still arrive", "[testing]") {
  std::vector<std::string> received;
  testing::network network;
  cluster a(network.attach(never_failing_options("a")));
  cluster b(network.attach(never_failing_options("b")));
  messenger(a).on_message([&](const lifering::message& got) { received.push_back(got.payload); });
  a.start();
  b.start();
  REQUIRE(b.join());
  REQUIRE(monitor(a).wait_for(2, patience));
  network.lose_packets(1);
  REQUIRE(messenger(b).send("a", "datagram"));
  REQUIRE(messenger(b).send_reliably("a", "stream"));
  a.stop();
  CHECK(received == std::vector<std::string>{"stream"});
}

TEST_CASE("a name keeps its address over a restart, and the network may be destroyed first",
          "[testing]") {
  std::optional<testing::network> network(std::in_place);
  cluster a(network->options("a"));
  std::optional<cluster> b(std::in_place, network->options("b"));
  a.start();
  b->start();
  const auto address = b->self().address;
  CHECK(address.to_string() == "10.0.0.2:7946");
  b.emplace(network->options("b"));
  network.reset();
  b->start();
  CHECK(b->self().address == address);
  CHECK(monitor(*b).wait_for(2, patience));
}

TEST_CASE("an address that one member has chosen is not given to another", "[testing]") {
  testing::network network;
  cluster a(network.attach({.name = "a", .cluster = "test", .bind = "10.0.0.2:7946"}));
  cluster b(network.options("b"));
  a.start();
  b.start();
  CHECK(a.self().address.to_string() == "10.0.0.2:7946");
  CHECK(b.self().address.to_string() == "10.0.0.1:7946");
}

TEST_CASE("the network refuses invalid arguments, and eventually() can fail", "[testing]") {
  testing::network network;
  CHECK(thrown_by([&] { network.partition({"nobody"}); }) == errc::unknown_member);
  CHECK(thrown_by([&] { network.lose_packets(20); }) == errc::invalid_option);
  CHECK_FALSE(testing::eventually([] { return false; }, 5ms));
}

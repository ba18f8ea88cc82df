// What <lifering/detail/extension.hpp> promises to the libraries on a cluster.
#include <future>
#include <lifering/detail/extension.hpp>
#include <lifering/testing.hpp>

#include "cluster/facade_support.hpp"
#include "support/catch.hpp"

namespace extension_test {
namespace {

using namespace lifering_test;
using lifering::cluster;
using lifering::extension;
using lifering::listener;
using lifering::metric;

TEST_CASE("a function for commands may remove itself, register another, or throw", "[extension]") {
  int calls = 0;
  listener own;
  cluster member(member_options("a"));
  member.start();
  const extension host(member);
  own = host.on_command([&](auto) {
    ++calls;
    own.remove();
    host.on_command([](auto) {});
  });
  host.on_command([](auto) { throw std::runtime_error("from a service"); });
  CHECK(member.leave(patience));
  host.command_services(lifering::service_command::leave);
  CHECK(calls == 1);
  CHECK(stat(member, "callbacks_thrown") == 2);
}

TEST_CASE("a slow collector holds up only its own removal", "[extension]") {
  const cluster member(member_options("a"));
  const extension host(member);
  std::promise<void> entered, released;
  const listener slow = host.add_collector([&](std::vector<metric>& all) {
    entered.set_value();
    released.get_future().wait();
    all.push_back({"slow", "Slow."});
  });
  auto collected = std::async(std::launch::async, [&] { return host.service_metrics(); });
  entered.get_future().wait();
  host.add_collector([](auto&) {}).remove();
  auto removed = std::async(std::launch::async, [&] { slow.remove(); });
  CHECK(removed.wait_for(20ms) == std::future_status::timeout);
  released.set_value();
  removed.get();
  CHECK(collected.get().size() == 1);
  CHECK(host.service_metrics().empty());
}

TEST_CASE("a service may found its group only when gossip has nobody left to wait for",
          "[extension]") {
  lifering::testing::network network;
  auto options = network.attach(never_failing_options("a"));
  cluster seed(network.attach(never_failing_options("seed")));
  seed.start();

  SECTION("a seed that is silent") {
    options.seeds = seeds_of(seed);
    options.protocol.stream_timeout = 1min;
    network.partition({"seed"});
    cluster member(options);
    CHECK_FALSE(extension(member).may_found());
    member.start();
    member.update({.metadata = "the protocol's thread has run"});
    CHECK_FALSE(extension(member).may_found());
    member.stop();
    CHECK_FALSE(extension(member).may_found());
  }
  SECTION("a seed that answers") {
    options.seeds = seeds_of(seed);
    cluster member(options);
    member.start();
    REQUIRE(eventually([&] { return extension(member).may_found(); }));
    CHECK(member.members().size() == 2);
  }
  SECTION("too few members") {
    options.bootstrap_expect = 2;
    seed.stop();
    cluster member(options);
    member.start();
    member.join().or_throw();
    CHECK_FALSE(extension(member).may_found());
  }
}

}  // namespace
}  // namespace extension_test

// A node on the in-memory network of <lifering/testing.hpp>.
#include <future>
#include <lifering/testing.hpp>
#include <optional>

#include "loopback.hpp"
#include "register_store.hpp"
#include "support/assertions/catch.hpp"

namespace lifering_test {
namespace {

lifering::options with_few_segments(lifering::options given) {
  given.placement = few_segments;
  return given;
}

struct node_in_memory {
  node_in_memory(lifering::testing::network& network, std::string name,
                 lifering::cache_node_options settings)
      : member(with_few_segments(network.options(std::move(name)))) {
    member.serve();
    node.emplace(member, entries, std::move(settings));
  }

  lifering::cluster member;
  register_store entries;
  std::optional<detail::node_driver> node;
};

/// By default, each of the nodes holds every entry.
struct three_in_memory {
  explicit three_in_memory(std::chrono::milliseconds lease, unsigned replicas = 3)
      : a(network, "a", with(lease, replicas)),
        b(network, "b", with(lease, replicas)),
        c(network, "c", with(lease, replicas)) {
    REQUIRE(lifering::testing::eventually([&] { return a.member.ring().size() == 3; }, long_wait));
    REQUIRE(a.node->wait_balanced(long_wait));
    REQUIRE(b.node->wait_balanced(long_wait));
    REQUIRE(c.node->wait_balanced(long_wait));
  }

  std::string key_of(const std::string& name) {
    std::string key = "k";
    REQUIRE(lifering::testing::eventually([&] { return a.node->owner(key += 'k') == name; }));
    return key;
  }

  static lifering::cache_node_options with(std::chrono::milliseconds lease, unsigned replicas) {
    auto made = long_timeouts(replicas);
    made.lease = lease;
    return made;
  }

  lifering::testing::network network;
  node_in_memory a, b, c;
};

/// Retries a write that may fail while the owner changes.
bool write_eventually(detail::node_driver& through, const std::string& key,
                      const std::string& value) {
  return lifering::testing::eventually([&] { return !!write_key(through, key, value); }, long_wait);
}

TEST_CASE("requests succeed again after a partition that is too short for gossip to detect") {
  three_in_memory world(long_wait / 2);
  const std::string key = world.key_of("c");
  world.network.partition({"c"});
  static_cast<void>(write_key(*world.a.node, key, "swallowed", std::chrono::milliseconds{20}));
  world.network.heal();
  CHECK(write_eventually(*world.a.node, key, "after"));
}

TEST_CASE("leave() fails if the node is removed before its handoff is complete") {
  three_in_memory world(std::chrono::milliseconds{500}, 1);
  const std::string key = world.key_of("c");
  world.network.partition({"c"});
  auto left = std::async([&] { return world.c.node->leave(2 * long_wait); });
  REQUIRE(
      lifering::testing::eventually([&] { return !world.c.node->stats().balanced; }, long_wait));
  REQUIRE(write_eventually(*world.a.node, key, "without c"));
  // On a machine that stalls, it may have been removed even before it began to leave.
  const bool was_removed_before = world.c.node->stats().resets != 0;
  world.network.heal();
  CHECK((left.get().error() == lifering::errc::unreachable || was_removed_before));
}

TEST_CASE("on the in-memory network, each cache node of a member needs a separate port") {
  lifering::testing::network network;
  node_in_memory a(network, "a", {.bind = "0.0.0.0:9000"});
  CHECK(a.member.self().services["lifering.port.cache"] == "10.0.0.1:9000");
  register_store entries;
  CHECK_THROWS_WITH(
      detail::node_driver(a.member, entries, {.name = "second", .bind = "0.0.0.0:9000"}),
      Catch::Matchers::ContainsSubstring("10.0.0.1:9000 is already in use"));
  detail::node_driver second(a.member, entries, {.name = "second"});
  CHECK(write_key(second, "key", "value", long_wait));
}

}  // namespace
}  // namespace lifering_test

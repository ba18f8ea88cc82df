// The broad cases of ring_client, for the short run. client_test.cpp has all others.
#include <lifering/cluster.hpp>
#include <lifering/cluster/routing.hpp>
#include <lifering/ring_client.hpp>
#include <lifering/testing.hpp>

#include "support/assertions/catch.hpp"
#include "support/assertions/eventually.hpp"
#include "support/inspection/held.hpp"
#include "support/processes/scratch.hpp"

namespace client_basics_test {
namespace {

using namespace lifering_test;
using lifering::ring_client;

constexpr std::chrono::milliseconds patience = std::chrono::minutes(1);

struct two_members {
  lifering::options options_of(const std::string& name) {
    auto options = network.options(name);
    options.control = directory / name;
    options.protocol.tolerated_outage = patience;
    return options;
  }

  scratch_directory directory;
  lifering::testing::network network;
  lifering::cluster a{options_of("a")}, b{options_of("b")};
};

TEST_CASE_METHOD(
    two_members,
    "a client sees a join, a pin and an address change, and fails over when its member leaves") {
  const ring_client client({.members = {directory / "a", directory / "b"}});
  CHECK_FALSE(client.wait_for_table(std::chrono::milliseconds(0)));
  const auto eventually_agrees_with = [&client](const lifering::cluster& member, std::size_t size) {
    return eventually([&] {
      const auto table = client.ring();
      const auto ring = member.ring();
      if (ring.size() != size || table.fingerprint() != ring.fingerprint()) return false;
      for (int i = 0; i < 100; ++i) {
        const std::string key = std::to_string(i);
        REQUIRE(table.owner(key)->name == ring.owner(key)->name);
        REQUIRE(table.route(key, 1) == table.owner(key));
      }
      return true;
    });
  };
  a.serve();
  CHECK(client.wait_for_table(patience));
  CHECK(client.age() < patience);
  b.serve();
  REQUIRE(eventually_agrees_with(b, 2));
  const std::string other = b.ring().owns("a", "7") ? "b" : "a";
  lifering::routing(b).pin("7", other, patience).or_throw();
  CHECK(eventually([&] { return lifering_test::held(client.ring()).owner("7")->name == other; }));
  b.update({.service = "b:80"});
  CHECK(eventually(
      [&] { return lifering_test::held(client.ring()).members().back().service == "b:80"; }));
  a.leave(patience).or_throw();
  CHECK(eventually_agrees_with(b, 1));
}

TEST_CASE_METHOD(two_members, "a client without a table reports why it has none") {
  CHECK(lifering::ring_client_options().validate());
  const auto fails_with = [](lifering::ring_client_options options, lifering::errc error) {
    const ring_client client(std::move(options));
    return eventually([&] { return client.wait_for_table({}).error() == error; }) &&
           lifering_test::held(client.ring()).owner("key") == nullptr;
  };
  a.serve();
  CHECK(fails_with({.members = {directory / "b"}}, lifering::errc::unreachable));
  CHECK(fails_with({.members = {"localhost:1"}}, lifering::errc::unreachable));
  CHECK(fails_with({.members = {directory / "a"}, .cluster = "other"},
                   lifering::errc::invalid_option));
}

}  // namespace
}  // namespace client_basics_test

// No component depends on the threads of the application's listeners and callbacks.
#include <future>
#include <lifering/balancer.hpp>
#include <lifering/cache.hpp>
#include <lifering/cluster/messenger.hpp>
#include <lifering/cluster/monitor.hpp>
#include <lifering/control.hpp>
#include <lifering/ownership.hpp>
#include <lifering/ownership/testing.hpp>
#include <lifering/testing.hpp>

#include "support/assertions/catch.hpp"
#include "support/assertions/eventually.hpp"

namespace blocked_listener_test {
namespace {

using namespace std::chrono_literals;
using namespace lifering;
using lifering_test::eventually;

/// Two members. The listeners of the first are blocked, and the second has yet to start.
struct blocked_pair {
  blocked_pair() {
    a.on_event([released = release.get_future().share()](const event&) { released.wait(); });
    a.serve();
  }
  ~blocked_pair() { release.set_value(); }

  options options_of(const std::string& name) {
    options given = network.options(name);
    given.placement.segment_bits = 10;
    given.protocol.tolerated_outage = 1min;
    return given;
  }

  bool responds(const std::string& topic) {
    return eventually([&] {
      const auto replies = messenger(b).query({topic, "", {"a"}}, 1s);
      return replies && !replies->responses.empty();
    });
  }

  testing::network network;
  cluster a{options_of("a")};
  cluster b{options_of("b")};
  std::promise<void> release;
};

TEST_CASE_METHOD(blocked_pair, "a balancer responds to its peers while a listener blocks") {
  const balancer of_a(a);
  b.serve();
  CHECK(responds("lifering.balancer"));
}

TEST_CASE_METHOD(blocked_pair, "ownership responds and follows a drain while a listener blocks") {
  const auto store = std::make_shared<testing::memory_lease_store>();
  ownership of_a(a, store, {}, {.lease = 2s}), of_b(b, store, {}, {.lease = 2s});
  b.serve();
  CHECK(responds("lifering.leases.ownership"));
  REQUIRE(eventually([&] { return of_a.status().shards > 0; }));
  a.drain();
  CHECK(eventually([&] { return of_b.status().shards == 1024; }));
}

TEST_CASE_METHOD(blocked_pair, "a cache node follows a drain while a listener blocks") {
  cache_node of_a(a), of_b(b);
  b.serve();
  REQUIRE(of_a.wait_balanced(1min));
  REQUIRE(of_b.wait_balanced(1min));
  REQUIRE(eventually([&] { return of_a.stats().shards_owned > 0; }));
  a.drain();
  CHECK(eventually([&] { return of_a.stats().shards_owned == 0; }));
}

TEST_CASE_METHOD(blocked_pair, "the control API streams events while a listener blocks") {
  const control::handler routes(a);
  const control::response stream = routes({"GET", "/events"});
  b.serve();
  CHECK(eventually([&] { return stream.more(1s).contains(R"("name":"b")"); }));
}

TEST_CASE_METHOD(blocked_pair, "a long poll gets the next ring table while a listener blocks") {
  const control::handler routes(a);
  std::string tag;
  for (const char byte : routes({"GET", "/ring/table"}).body.substr(4, 8))
    tag += {"0123456789abcdef"[(byte >> 4) & 15], "0123456789abcdef"[byte & 15]};
  auto next = std::async(std::launch::async, [&] {
    return routes({"GET", "/ring/table", {{"after", tag}, {"timeout_ms", "30000"}}});
  });
  CHECK(next.wait_for(50ms) == std::future_status::timeout);
  b.serve();
  CHECK(next.get().status == 200);
}

}  // namespace
}  // namespace blocked_listener_test

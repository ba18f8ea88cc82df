// A component whose constructor throws leaves nothing behind in its member.
#include <dlfcn.h>
#include <pthread.h>

#include <cerrno>
#include <lifering/balancer.hpp>
#include <lifering/cache.hpp>
#include <lifering/cluster/monitor.hpp>
#include <lifering/control.hpp>
#include <lifering/handoff_map.hpp>
#include <lifering/http.hpp>
#include <lifering/ownership.hpp>
#include <lifering/ownership/testing.hpp>
#include <lifering/state_map.hpp>
#include <lifering/testing.hpp>
#include <map>

#include "internal/host.hpp"
#include "internal/internal_services.hpp"
#include "support/assertions/catch.hpp"
#include "support/members/own_host.hpp"

/// Unless it is 0, this thread's creation of that many further threads ends with a failure.
static thread_local int threads_until_failure = 0;

/// Clang links its sanitizers statically, so they are not behind RTLD_NEXT.
extern "C" [[gnu::weak]] decltype(pthread_create) __interceptor_pthread_create;

extern "C" int pthread_create(pthread_t* thread, const pthread_attr_t* attributes,
                              void* (*start)(void*), void* argument) noexcept {
  if (threads_until_failure > 0 && --threads_until_failure == 0) return EAGAIN;
  const auto create =
      __interceptor_pthread_create != nullptr
          ? __interceptor_pthread_create
          : reinterpret_cast<decltype(&pthread_create)>(::dlsym(RTLD_NEXT, "pthread_create"));
  return create(thread, attributes, start, argument);
}

namespace component_start_test {
namespace {

using namespace std::chrono_literals;
using namespace lifering;

struct scene {
  options options_of_member() {
    options given = network.options("a");
    given.placement.segment_bits = 10;
    given.service = lifering_test::own_host() + ":18080";
    given.control_token = "the-token-of-a-test";
    given.control = control;
    return given;
  }

  int count_components() const {
    int count = 0;
    for_each_component(member, [&count](component&) { ++count; });
    return count;
  }

  std::string control{};
  testing::network network{};
  std::shared_ptr<testing::memory_lease_store> store =
      std::make_shared<testing::memory_lease_store>();
  cluster member{options_of_member()};
};

/// Each constructs a component, and destroys it again.
const std::map<std::string, std::function<void(scene&)>> constructions{
    {"balancer", [](scene& in) { const balancer made(in.member); }},
    {"cache",
     [](scene& in) {
       cache_node node(in.member);
       const cache made(node, "values", [](const std::string& key) { return key; });
     }},
    {"control handler", [](scene& in) { const control::handler made(in.member); }},
    {"handoff map",
     [](scene& in) {
       const handoff_map<std::string> made(
           in.member, {.name = "texts"},
           {.save = [](const std::string& text) { return text; },
            .restore = [](std::string_view bytes) { return std::string(bytes); }});
     }},
    {"ownership", [](scene& in) { const ownership made(in.member, in.store, {}); }},
    {"router",
     [](scene& in) {
       const http_router made(in.member,
                              {.server = lifering_test::own_host() + ":18081", .workers = 1});
     }},
    {"state map", [](scene& in) { const state_map<int> made(in.member, {.name = "numbers"}); }},
};

/// Returns whether `step` has tried to create that many threads. It must then have thrown.
bool fails_at_thread(int number, const std::function<void()>& step) {
  threads_until_failure = number;
  std::error_code error;
  try {
    step();
  } catch (const std::system_error& thrown) {
    error = thrown.code();
  }
  const bool has_failed = std::exchange(threads_until_failure, 0) == 0;
  CHECK(static_cast<bool>(error) == has_failed);
  return has_failed;
}

TEST_CASE("a component that can't start one of its threads leaves nothing behind") {
  for (const auto& [name, construct] : constructions) {
    for (int number = 1;; ++number) {
      CAPTURE(name, number);
      scene in;
      in.member.serve();
      const bool has_failed = fails_at_thread(number, [&] { construct(in); });
      CHECK(in.count_components() == 0);
      CHECK(in.member.self().services.empty());
      CHECK(router_secret_of(in.member, "a").empty());
      CHECK(in.member.readiness());
      REQUIRE((has_failed || number > 1));
      if (!has_failed) break;
      CHECK_NOTHROW(construct(in));
      CHECK(in.member.leave(1min));
    }
  }
}

TEST_CASE("a member whose control server can't start a thread opens its port at the next call") {
  int number = 1;
  for (;; ++number) {
    CAPTURE(number);
    scene in{.control = lifering_test::own_host() + ":17947"};
    if (!fails_at_thread(number, [&] { in.member.serve(); })) break;
    CHECK(in.count_components() == 0);
    in.member.serve();
    CHECK(in.member.readiness());
  }
  CHECK(number > 2);
}

TEST_CASE("a health check that can't start its thread leaves nothing behind") {
  scene in;
  CHECK(fails_at_thread(1, [&] { in.member.run({.is_healthy = [] { return true; }}); }));
  CHECK(in.count_components() == 0);
}

}  // namespace
}  // namespace component_start_test

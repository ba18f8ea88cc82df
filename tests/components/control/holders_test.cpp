// What `lifering` reports about members that hold keys. They run in this process.
#include <fnmatch.h>

#include <atomic>
#include <lifering/ownership.hpp>
#include <lifering/ownership/testing.hpp>
#include <lifering/testing.hpp>
#include <stdexcept>

#include "internal/internal_services.hpp"
#include "support.hpp"
#include "support/assertions/sanitized.hpp"
#include "support/members/members.hpp"

namespace lifering_test {
namespace {

using namespace std::chrono_literals;

constexpr std::chrono::milliseconds patience = 60s;

struct two_members {
  lifering::options options_of(const std::string& name) {
    auto options = network.options(name);
    options.control = directory / name;
    options.protocol.tolerated_outage = 30s;
    // With a sanitizer, moving the default number of shards outlasts the commands' timeouts.
    if (is_sanitized) options.placement.segment_bits = 8;
    return options;
  }

  /// Runs `lifering` at the member "b".
  finished_program run_cli(const agent::words& words) const {
    return run_cli_at(directory / "b", words);
  }

  /// Whether `lifering` eventually fails with output that matches `pattern`. A busy machine can
  /// give it other reasons at first.
  bool fails_with_output(const std::string& pattern, const agent::words& words,
                         const std::string& at = "b") const {
    std::string output;
    const auto matches = [&] {
      const finished_program ended = run_cli_at(directory / at, words);
      output = ended.out + ended.err;
      return ended.code != 0 && ::fnmatch(('*' + pattern + '*').c_str(), output.c_str(), 0) == 0;
    };
    if (lifering::testing::eventually(matches, patience)) return true;
    UNSCOPED_INFO("Last output: " << output);
    return false;
  }

  bool becomes_healthy() const {
    return lifering::testing::eventually([&] { return run_cli({"status"}).code == 0; }, patience);
  }

  scratch_directory directory;
  lifering::testing::network network;
  lifering::cluster a{options_of("a")};
  lifering::cluster b{options_of("b")};
};

TEST_CASE_METHOD(two_members, "status, drain and rolling report a key that can't be released") {
  std::atomic<bool> is_database_down = true;
  const auto release = [&](const lifering::tenure&) {
    if (is_database_down) throw std::runtime_error("the database is down");
  };
  const lifering::ownership_handlers handlers{.release = release};
  // The lease exceeds any likely stall, after which the other member would take the key.
  const lifering::ownership_options settings{.lease = 8s};
  const auto store = std::make_shared<lifering::testing::memory_lease_store>();
  a.serve();
  b.serve();
  lifering::ownership on_a(a, store, handlers, settings);
  lifering::ownership on_b(b, store, handlers, settings);
  REQUIRE(lifering::testing::eventually(
      [&] { return on_a.status().balanced && a.ring("ownership").size() == 2; }, patience));
  std::string key = "acme";
  while (!a.ring("ownership").owns("a", key))
    key += '!';
  REQUIRE(on_a.enter(key, patience).or_throw().guard);
  const std::string named = "release handler failed for \"" + key + '"';

  REQUIRE(becomes_healthy());
  const std::string restarted = directory / "restarted";
  const agent::words rolling{"rolling", "--timeout=1", "a", "--", "touch", restarted};
  CHECK(fails_with_output(named + "*. The member was uncordoned", rolling));

  CHECK(fails_with_output(named, {"drain", "--wait", "--timeout=1"}, "a"));
  CHECK(fails_with_output(named, {"drain", "a", "--wait", "--timeout=1"}));
  CHECK(fails_with_output(named, {"status"}));
  CHECK(fails_with_output(named, rolling));  // This time it doesn't begin.
  CHECK_FALSE(std::filesystem::exists(restarted));

  // The stuck key doesn't block members that are not involved in the handoff.
  lifering::cluster c(options_of("c"));
  c.serve();
  REQUIRE(lifering::testing::eventually([&] { return b.members().size() == 3; }, patience));
  CHECK(run_cli({"drain", "c", "--wait", "--timeout=50"}).code == 0);

  is_database_down = false;
  CHECK(run_cli({"drain", "a", "--wait", "--timeout=50"}).code == 0);
  CHECK(on_a.status().released == 1);
  CHECK(on_a.status().lost == 0);
}

TEST_CASE_METHOD(two_members,
                 "status and why report the error of a member whose acquire handler always fails") {
  const auto acquire = [](const lifering::tenure&) { throw std::runtime_error("wrong password"); };
  a.serve();
  b.serve();
  lifering::ownership on_a(a, std::make_shared<lifering::testing::memory_lease_store>(),
                           {.acquire = acquire}, {.lease = 500ms});
  REQUIRE(becomes_healthy());
  CHECK(on_a.keep_active("acme"));
  CHECK(fails_with_output("failed for key \"acme\": wrong password", {"status"}));
  CHECK(fails_with_output("is unhealthy*wrong password", {"why", "a"}));
}

TEST_CASE_METHOD(
    two_members,
    "the cluster is unhealthy if an ownership group has no holder, even if the ring has owners") {
  for (lifering::cluster* each : {&a, &b})
    lifering_test::start_serving(*each).update({.services = {{"lifering.leases.tenants", "p=1"}}});
  REQUIRE(lifering::testing::eventually([&] { return b.ring().size() == 2; }, patience));
  CHECK(fails_with_output(R"("problems":\["no member holds the keys of ?"tenants?""])",
                          {"status", "--json"}));
  a.update({.services = {{"tenants", lifering::component_ring_marker}}});
  CHECK(becomes_healthy());
}

}  // namespace
}  // namespace lifering_test

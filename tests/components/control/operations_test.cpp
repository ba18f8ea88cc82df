// /status, /keys and /why on members in one process. tests/hosts has the faults of networks.

#include <filesystem>
#include <fstream>
#include <future>
#include <lifering/cluster/keyring.hpp>
#include <lifering/control.hpp>
#include <lifering/testing.hpp>
#include <map>

#include "cluster/facade_support.hpp"
#include "control/health_response.hpp"
#include "internal/host.hpp"
#include "internal/member_diagnostics.hpp"
#include "support/assertions/catch.hpp"
#include "support/members/members.hpp"
#include "support/processes/json.hpp"
#include "support/processes/scratch.hpp"

using namespace lifering_test;
using Catch::Matchers::ContainsSubstring;

namespace {

/// An encrypted member with its own key file.
struct managed_member {
  explicit managed_member(lifering::options options, char key_digit = 'a')
      : scratch(std::string(64, key_digit)), member((options.keyring = keys, options)) {
    keys->add_file(file).or_throw();
    keys->set_mode(lifering::encryption_mode::require);
    member.serve();
  }

  std::string status() { return (*routes)({"GET", "/status"}).body; }
  std::string why(const std::string& target) {
    return (*routes)({"GET", "/why", {{"target", target}}}).body;
  }
  lifering::control::response rotate() { return (*routes)({"POST", "/keys/rotate"}); }

  std::vector<std::string> ids_in_file() const {
    lifering::keyring read;
    read.add_file(file).or_throw();
    return read.ids();
  }

  const scratch_file scratch;
  const std::string file = scratch.path();
  const std::shared_ptr<lifering::keyring> keys = std::make_shared<lifering::keyring>();
  lifering::cluster member;
  std::optional<lifering::control::handler> routes{member};
};

lifering::options managed_options(std::string name) {
  auto options = never_failing_options(std::move(name));
  options.protocol.probe_interval = 1s;
  options.protocol.probe_timeout = 400ms;  // The routes' timeouts are multiples of it.
  options.placement = lifering::placement_options::classic();
  return options;
}

/// Options with which a stopped member fails well before a test gives up, even if another process
/// takes its port.
lifering::options failing_options(std::string name) {
  auto options = managed_options(std::move(name));
  options.protocol.suspicion_multiplier = 2;
  options.protocol.tolerated_outage = 20s;
  return options;
}

struct managed_trio {
  explicit managed_trio(lifering::options (*options_of)(std::string) = managed_options)
      : a(options_of("a")), b(options_of("b")), c(options_of("c")) {
    lifering::monitor(b.member).join(seeds_of(a.member)).or_throw();
    lifering::monitor(c.member).join(seeds_of(a.member)).or_throw();
    REQUIRE(lifering::monitor(b.member).wait_for(3, patience));
  }

  void check_keys(const std::vector<std::string>& ids) {
    for (const auto* each : {&a, &b, &c}) {
      CHECK(each->keys->ids() == ids);
      CHECK(each->ids_in_file() == ids);
    }
  }

  /// Runs `fault` when c receives a step of a rotation, and before it runs that step.
  void before_step(const std::string& step, const std::function<void()>& fault) {
    c.routes.reset();  // Components get a query in the order in which they were attached.
    host.emplace(c.member, store).on_query("lifering.keys", [=, this](const auto& query) {
      if (query.payload.starts_with(step) && !has_caused_fault.exchange(true)) fault();
    });
    c.routes.emplace(c.member);
  }

  std::atomic<bool> has_caused_fault = false;
  lifering::component store;  ///< A service that a case may attach to a member.
  managed_member a, b, c;
  std::optional<lifering::host> host;
  const std::vector<std::string> first_key = a.keys->ids();
};

/// "a" and "b" are partitioned from "c", "d" and "e", and keep running.
struct partitioned_five {
  partitioned_five() {
    for (const char name : std::string("abcde"))
      start(name);
    REQUIRE(eventually_contains('c', "all 5 members"));
    network.partition({"a", "b"});
    await_sizes("ab", 2);
    await_sizes("cde", 3);
  }

  /// Starts a member, or replaces its process without a leave.
  void start(char name, std::vector<std::string> seeds = {}) {
    all.erase(name);
    auto options = member_options({name});
    options.placement.segment_bits = 10;
    options.protocol.missing_time = 0s;
    options.seeds = std::move(seeds);
    all.try_emplace(name, network.attach(options));
  }

  void await_sizes(const std::string& names, std::size_t size) {
    for (const char name : names)
      REQUIRE(
          eventually([&] { return lifering_test::have_all_joined(all.at(name).member, size); }));
  }

  bool eventually_contains(char name, const std::string& substring,
                           const lifering::control::request& req = {"GET", "/status"}) {
    std::string body;
    const auto& routes = *all.at(name).routes;
    if (eventually([&] { return (body = routes(req).body).find(substring) != body.npos; }))
      return true;
    UNSCOPED_INFO(body << " lacks " << substring);
    return false;
  }

  void force_leave_and_rotate() {
    for (const char* name : {"a", "b"})
      static_cast<void>(lifering::monitor(all.at('c').member).force_leave(name));
    REQUIRE(eventually_contains('c', R"({"key":)", {"POST", "/keys/rotate", {{"force", ""}}}));
  }

  lifering::testing::network network;
  std::map<char, managed_member> all;
};

}  // namespace

TEST_CASE("a member that is alone is unhealthy, and rejects a key rotation", "[operations]") {
  managed_member alone(managed_options("alone"));
  CHECK_THAT(alone.status(),
             ContainsSubstring(R"("well":false,"problems":["this member is alone"])"));
  CHECK(alone.rotate().status == 503);
}

TEST_CASE_METHOD(managed_trio, "status is healthy immediately after a drain", "[operations]") {
  b.routes.reset();  // A member without the control library counts by its ring.
  c.member.drain();
  CHECK_THAT(a.status(),
             ContainsSubstring(R"("well":true)") && ContainsSubstring(R"("phase":"draining")"));
}

TEST_CASE_METHOD(
    managed_trio,
    "GET /status reports a peer that is unresponsive, or whose view of the cluster differs",
    "[operations][long]") {
  b.routes.reset();
  SECTION("a different view") {
    lifering::messenger(b.member).on_query(
        "lifering.view", [](const lifering::incoming_query& query) {
          query.respond(encode(lifering::control::health_response{.view_checksum = 1}, 100))
              .or_throw();
        });
    CHECK_THAT(a.status(),
               ContainsSubstring(R"("well":false)") && ContainsSubstring(R"("differing":["b"])"));
  }
  SECTION("no response") {
    lifering::messenger(b.member).on_query(
        "lifering.view",
        [held = lifering::incoming_query()](const auto& query) mutable { held = query; });
    CHECK_THAT(a.status(), ContainsSubstring(R"("well":false)") &&
                               ContainsSubstring(R"("unresponsive":["b"])"));
  }
}

TEST_CASE_METHOD(managed_trio, "after a key rotation, every member has only the new key",
                 "[operations]") {
  REQUIRE(b.rotate().status == 200);
  CHECK(a.keys->ids() != first_key);
  check_keys({a.keys->ids().front()});
  CHECK(std::filesystem::status(c.file).permissions() == std::filesystem::perms{0600});
}

TEST_CASE_METHOD(managed_trio,
                 "a member performs a key rotation step only if it is valid for its keyring",
                 "[operations]") {
  REQUIRE(eventually([this] { return a.rotate().status == 200; }));
  const std::string id = c.keys->ids().front();
  // All members can read packets under this second key, so that c may switch to it.
  for (auto* each : {&a, &b, &c})
    each->keys->add(std::string(64, 'b'));
  const std::string other = c.keys->ids().back();
  const std::string unreadable =
      "failed to parse the new encryption key; check that all members run the same version";
  const std::string wrapped(24 + 16 + lifering::key_text_size, 'x');
  struct row {
    std::string step;
    std::string problem;
    std::vector<std::string> ids;
  };
  const row rows[] = {
      {"install", unreadable, {id, other}},
      {"install " + id + " x" + wrapped, unreadable, {id, other}},
      {"install " + id + ' ' + wrapped, "failed to decrypt the new encryption key", {id, other}},
      {"use " + other, "another key rotation is in progress", {id, other}},
      {"dance " + id, R"(unknown key rotation step "dance")", {id, other}},
      {"confirm " + id, "", {id, other}},
      {"revert " + id, "", {other, id}},
      {"retire " + id, "the new encryption key is not the primary key", {other, id}},
      {"verify " + id, "", {other, id}},
      {"use " + id, "", {id, other}},
      {"retire " + id, "", {id}},
      {"revert " + id, "", {id}}};
  for (const row& each : rows) {
    INFO(each.step);
    const auto replies = messenger(a.member).query({"lifering.keys", each.step, {"c"}}, patience);
    CHECK(json::parse(replies.or_throw().responses.at("c"))["problem"].text() == each.problem);
    CHECK(c.keys->ids() == each.ids);
  }
}

TEST_CASE_METHOD(managed_trio, "GET /keys reports why a member's keys are unknown",
                 "[operations]") {
  const auto lists = [this](const std::string& problem) {
    return eventually([&] {
      return json::parse((*a.routes)({"GET", "/keys"}).body)["members"][2]["problem"].text() ==
             problem;
    });
  };
  c.routes.reset();
  CHECK(lists("key management requires a control address, but none is configured"));
  const auto garbled = messenger(c.member).on_query(
      "lifering.keys",
      [](const lifering::incoming_query& query) { query.respond("[]").or_throw(); });
  CHECK(lists("malformed response"));
  garbled.remove();
  const freezer frozen(c.member);
  CHECK(lists("no response"));
}

TEST_CASE(
    "GET /keys lists a peer's encryption mode and keys, and a full keyring blocks a key rotation") {
  managed_member a(managed_options("a")), b(managed_options("b"));
  lifering::monitor(b.member).join(seeds_of(a.member)).or_throw();
  const auto lists = [&](const std::string& substring) {
    return eventually([&] {
      return (*b.routes)({"GET", "/keys"}).body.find(substring) != substring.npos;
    });
  };
  const std::string first_id = a.keys->ids().at(0);
  CHECK(
      lists(R"({"name":"a","encryption":"require","keys":[")" + first_id + R"("],"problem":""})"));
  for (char digit = '1'; digit <= '7'; ++digit)
    a.keys->add(std::string(64, digit));
  CHECK(eventually([&] { return b.rotate().body.find("keyring is full") != std::string::npos; }));
}

TEST_CASE_METHOD(managed_trio, "a key rotation that fails on one member changes no key",
                 "[operations]") {
  const auto make_read_only = [this] { c.scratch.set_mode(0400); };
  SECTION("a read-only file") {
    make_read_only();
  }
  SECTION("a file that becomes read-only") {
    before_step("install", make_read_only);
  }
  SECTION("the encryption mode is accept") {
    c.keys->set_mode(lifering::encryption_mode::accept);
  }
  SECTION("the new key is removed before it is verified") {
    before_step("verify", [this] {
      std::ofstream(c.file) << std::string(64, 'a');
      c.keys->reload().or_throw();
    });
  }
  SECTION("a second key file") {
    c.keys->add_file(b.file).or_throw();
  }
  SECTION("no control library") {
    c.routes.reset();
  }
  CHECK_THAT(a.rotate().body, Catch::StartsWith(R"({"error":"key rotation failed on \"c\": )"));
  check_keys(first_key);
}

TEST_CASE_METHOD(managed_trio,
                 "a degraded component blocks a key rotation, but data migration doesn't",
                 "[operations]") {
  host.emplace(c.member, store, "store");
  host->report({{.available = true, .degraded = true}});
  CHECK_THAT(a.rotate().body, ContainsSubstring("has a degraded component"));
  host->report({{.available = true}});
  CHECK_THAT(a.status(), ContainsSubstring(R"("moving":["c"])"));
  CHECK(a.rotate().status == 200);
}

TEST_CASE_METHOD(managed_trio, "a key rotation that fails halfway is reverted and can be retried",
                 "[operations]") {
  before_step("use", [this] { c.scratch.set_mode(0400); });
  CHECK_THAT(a.rotate().body, ContainsSubstring("reverting to the old encryption key"));
  CHECK(b.keys->ids().front() == first_key.front());
  c.keys->reload().or_throw();  // As a restart would.
  c.scratch.set_mode(0600);
  REQUIRE(a.rotate().status == 200);
  check_keys({a.keys->ids().front()});
}

TEST_CASE_METHOD(managed_trio,
                 "a member that has left blocks a key rotation unless the rotation is forced",
                 "[operations]") {
  c.member.leave().or_throw();
  REQUIRE(eventually([this] { return !find_member(a.member, "c"); }));
  CHECK_THAT(a.rotate().body, ContainsSubstring("--force"));
  check_keys(first_key);
  CHECK((*a.routes)({"POST", "/keys/rotate", {{"force", ""}}}).status == 200);
}

TEST_CASE_METHOD(managed_trio,
                 "a member that has left and been replaced doesn't block a key rotation",
                 "[operations]") {
  c.member.leave().or_throw();
  c.member.stop();
  REQUIRE(eventually([this] { return a.rotate().body.contains(R"(absent: \"c\" (left))"); }));
  managed_member d(managed_options("d"));
  lifering::monitor(d.member).join(seeds_of(a.member)).or_throw();
  for (const auto* each : {&a, &b, &d})
    REQUIRE(eventually([each] { return have_all_joined(each->member, 3); }));
  CHECK_THAT(a.rotate().body, ContainsSubstring(R"("members":3,"left":["c"])"));
}

TEST_CASE_METHOD(
    partitioned_five,
    "members behind a partition still block a key rotation after other members join or restart",
    "[operations][long]") {
  std::string reason = R"(absent: \"a\" (failed), \"b\" (failed).)";
  SECTION("newcomers") {
    start('f');
    start('g');
    await_sizes("cdefg", 5);
  }
  SECTION("one restart after the other") {
    for (const char name : std::string("cde")) {
      start(name);
      REQUIRE(eventually_contains(name, "all 3 members"));
    }
  }
  SECTION("all restart at the same time, and so lose their tombstones") {
    for (const char name : std::string("cde"))
      all.erase(name);
    for (const char name : std::string("cde"))
      start(name);
    reason = "absent: seed 10.0.0.1:7946 (not responding), seed 10.0.0.2:7946 (not responding).";
  }
  REQUIRE(eventually_contains('c', R"("well":true)"));
  const auto first_key = all.at('c').keys->ids();
  CHECK(eventually_contains('c', reason, {"POST", "/keys/rotate"}));
  CHECK(all.at('c').keys->ids() == first_key);

  force_leave_and_rotate();
  network.heal();
  for (const char name : std::string("abcde")) {
    const std::string own_key = all.at(name).keys->ids().front();
    CHECK(eventually_contains(
        name, "split by an encryption key mismatch (this member uses key " + own_key));
  }
}

TEST_CASE_METHOD(
    partitioned_five,
    "a cluster that is split by an encryption key mismatch is unhealthy until the other side stops",
    "[operations][long]") {
  for (const char name : std::string("cde")) {  // The seeds don't reveal this split.
    start(name, {name == 'c' ? "10.0.0.4" : "10.0.0.3"});
    REQUIRE(eventually_contains(name, "all 3 members"));
  }
  force_leave_and_rotate();
  network.heal();
  CHECK(eventually_contains('c', R"(at 10.0.0.1:7946 for \"a\")"));
  CHECK(eventually_contains('c', "\nlifering_cluster_healthy 0", {"GET", "/metrics"}));
  CHECK(eventually_contains('a', "split by an encryption key mismatch"));
  force_leave_and_rotate();  // A process with a leaked key can't block the next rotation.
  all.erase('a');
  all.erase('b');
  CHECK(eventually_contains('c', R"("well":true)"));
}

TEST_CASE_METHOD(partitioned_five,
                 "a mistaken key rotation is reported on both sides until the keys are repaired",
                 "[operations][long]") {
  network.heal();
  REQUIRE(eventually_contains('a', "all 5 members"));
  const auto switch_key = [this](const std::string& names) {
    for (const char name : names) {
      std::ofstream(all.at(name).file) << std::string(64, 'b');
      all.at(name).keys->reload().or_throw();
    }
  };
  const bool is_alone =
      GENERATE(false, true);  // Then "a" is isolated, and declares no peer failed.
  CAPTURE(is_alone);
  switch_key(is_alone ? "a" : "ab");
  for (const char name : std::string("ac"))
    CHECK(eventually_contains(name, "split by an encryption key mismatch"));
  switch_key("bcde");
  for (const char name : std::string("ac"))
    CHECK(eventually_contains(name, "all 5 members"));
}

TEST_CASE_METHOD(managed_trio,
                 "a mistyped join neither makes the cluster unhealthy nor blocks a key rotation",
                 "[operations][long]") {
  managed_member stranger(managed_options("stranger"), 'b');
  CHECK_FALSE(lifering::monitor(a.member).join({own_host() + ":1"}, 1s));
  CHECK(lifering::monitor(a.member).join(seeds_of(stranger.member)).error() ==
        lifering::errc::wrong_key);
  REQUIRE(eventually(
      [this] { return lifering::member_diagnostics(a.member).failing_seeds().size() == 2; }));
  CHECK(eventually([this] { return b.status().find(R"("well":true)") != std::string::npos; }));
  CHECK(eventually([this] { return a.rotate().status == 200; }));
}

TEST_CASE("an unresponsive configured seed blocks a key rotation unless it is forced",
          "[operations][long]") {
  managed_member a(managed_options("a"));
  auto options = managed_options("b");
  options.seeds = {seeds_of(a.member)[0], own_host() + ":1"};
  managed_member b(options);
  CHECK(eventually(
      [&] { return b.rotate().body.find("absent: seed " + own_host()) != std::string::npos; }));
  CHECK(eventually([&] {
    return (*b.routes)({"POST", "/keys/rotate", {{"force", ""}}}).status == 200;
  }));
}

TEST_CASE_METHOD(managed_trio,
                 "a non-member with a different encryption key doesn't make the cluster unhealthy",
                 "[operations]") {
  managed_member stranger(managed_options("stranger"), 'b');
  CHECK(lifering::monitor(stranger.member).join(seeds_of(a.member)).error() ==
        lifering::errc::wrong_key);
  CHECK_THAT(a.why(seeds_of(stranger.member)[0]), ContainsSubstring("wrong_key"));
  CHECK(eventually([this] { return a.status().find(R"("well":true)") != std::string::npos; }));
}

TEST_CASE_METHOD(managed_trio, "an absent member that only a peer knows of blocks a key rotation",
                 "[operations]") {
  c.routes.reset();
  lifering::messenger(c.member).on_query("lifering.view", [this](const auto& query) {
    auto replies = messenger(c.member).query({"lifering.view", "", {"b"}}, patience);
    auto response = lifering::control::decode_health_response(replies->responses["b"]).value();
    response.absent_ids = {12345};
    query.respond(encode(response, query.max_response_size)).or_throw();
  });
  CHECK(eventually(
      [this] { return a.rotate().body.find("1 member known only to") != std::string::npos; }));
  c.member.stop();
}

TEST_CASE_METHOD(managed_trio, "a member whose disk hangs in a rotation can still be drained",
                 "[operations][long]") {
  std::promise<void> unblocked;
  before_step("check", [disk = unblocked.get_future().share()] { disk.wait(); });
  CHECK(eventually([this] { return a.rotate().status != 200 && has_caused_fault; }));
  (*a.routes)({"POST", "/phase", {{"name", "c"}, {"phase", "draining"}}});
  CHECK(eventually([this] { return c.member.self().phase == lifering::member_phase::draining; }));
}

TEST_CASE_METHOD(managed_trio, "two concurrent key rotations don't split the cluster",
                 "[operations]") {
  for (int round = 0; round < 5; ++round) {
    auto other = std::async(std::launch::async, [this] { b.rotate(); });
    a.rotate();
    other.get();
    REQUIRE_THAT(c.rotate().body, ContainsSubstring(R"("members":3)"));
    check_keys({a.keys->ids().front()});
  }
}

TEST_CASE_METHOD(
    managed_trio,
    "GET /why reports which setting of a non-member process differs, without joining that process",
    "[operations]") {
  const auto check = [this](const lifering::options& options, char key_digit, const char* cause) {
    managed_member other(options, key_digit);
    CHECK_THAT(a.why(seeds_of(other.member)[0]),
               ContainsSubstring(std::string(R"([{"cause":")") + cause));
    other.member.stop();  // Brings its counters up to date.
    CHECK(stat(other.member, "updates_received") == 0);
  };
  CHECK_THAT(a.why("nobody"), ContainsSubstring(R"("well":false,"findings":[{"cause":"unknown")"));
  auto options = managed_options(std::string(200, 'n'));
  check(options, 'a', "not_joined");
  check(options, 'b', "wrong_key");
  options.placement.vnodes = 7;
  check(options, 'a', "wrong_placement");
  options.cluster = "other";
  check(options, 'a', "wrong_cluster");
  CHECK_THAT(a.why("b"),
             ContainsSubstring("in both directions") && ContainsSubstring(R"("well":true)"));
}

TEST_CASE(
    "a key rotation that is blocked by absent members lists all of them, and succeeds if forced",
    "[operations][long]") {
  managed_trio trio(failing_options);
  managed_member& a = trio.a;
  std::vector<std::string> names;
  for (int i = 0; i < 11; ++i) {  // Lists of names are usually truncated after ten.
    managed_member replaced(failing_options(names.emplace_back("gone" + std::to_string(i))));
    lifering::monitor(replaced.member).join(seeds_of(a.member)).or_throw();
    REQUIRE(eventually([&] { return find_member(trio.b.member, names.back()).has_value(); }));
    replaced.member.stop();
  }
  REQUIRE(
      eventually([&] { return lifering::monitor(a.member).tombstones().size() == names.size(); }));
  std::string rejection;
  REQUIRE(
      eventually([&] { return (rejection = a.rotate().body).find("--force") != rejection.npos; }));
  for (const std::string& name : names)
    CHECK_THAT(rejection, ContainsSubstring(name + R"(\" (failed))"));
  trio.check_keys(trio.first_key);
  CHECK(eventually([&] {
    return (*a.routes)({"POST", "/keys/rotate", {{"force", ""}}}).status == 200;
  }));
  trio.check_keys({a.keys->ids().front()});
}

TEST_CASE(
    "an isolated member recommends force-leave for its peers, and rejects even a forced key "
    "rotation",
    "[operations][long]") {
  lifering::testing::network network;
  std::map<char, managed_member> all;
  for (const char name : std::string("abc")) {
    auto options = member_options({name});
    options.bind = "10.0.0." + std::to_string(name - 'a' + 1) + ":7946";
    options.seeds = {"10.0.0.1"};
    all.try_emplace(name, network.attach(options));
  }
  managed_member& a = all.at('a');
  REQUIRE(eventually([&] { return a.status().find("all 3 members") != std::string::npos; }));
  network.partition({"a"});
  const lifering::monitor monitor(a.member);
  REQUIRE(eventually([&] { return monitor.connectivity() == lifering::connectivity::isolated; }));
  for (const std::string& text : {a.status(), a.why("a"), a.why("b")}) {
    CHECK_THAT(text,
               ContainsSubstring(
                   "connect to this member and run lifering force-leave NAME for each of them"));
    CHECK_THAT(text, !ContainsSubstring("lifering join"));
  }
  CHECK((*a.routes)({"POST", "/keys/rotate", {{"force", ""}}}).status == 503);
}

// /status, /keys and /why on members in one process. tests/hosts has the faults of networks.

#include <filesystem>
#include <fstream>
#include <future>
#include <lifering/cluster/keyring.hpp>
#include <lifering/control.hpp>
#include <lifering/detail/extension.hpp>

#include "cluster/facade_support.hpp"
#include "support/catch.hpp"
#include "support/json.hpp"
#include "support/scratch.hpp"

using namespace lifering_test;
using Catch::Matchers::ContainsSubstring;

namespace {

/// An encrypted member with a key file of its own.
struct operated_member {
  explicit operated_member(lifering::options options, char key_digit = 'a')
      : scratch(std::string(64, key_digit)), member((options.keys = keys, options)) {
    keys->add_file(file).or_throw();
    keys->set_mode(lifering::encryption_mode::require);
    member.start();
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

lifering::options operated_options(std::string name) {
  auto options = never_failing_options(std::move(name));
  options.protocol.probe_interval = 1s;
  options.protocol.probe_timeout = 400ms;  // The routes' timeouts are multiples of it.
  options.placement = lifering::placement_options::classic();
  return options;
}

struct operated_trio {
  operated_trio() {
    b.member.join(seeds_of(a.member)).or_throw();
    c.member.join(seeds_of(a.member)).or_throw();
    REQUIRE(lifering::monitor(b.member).wait_for(3, patience));
  }

  void check_keys(const std::vector<std::string>& ids) {
    for (const auto* each : {&a, &b, &c}) {
      CHECK(each->keys->ids() == ids);
      CHECK(each->ids_in_file() == ids);
    }
  }

  /// Runs `fault` when c has taken a step of a rotation, and before it takes the next.
  void after_step(const std::string& step, const std::function<void()>& fault) {
    lifering::messenger(c.member).on_query(
        "lifering.keys", [=, done = false](const lifering::incoming_query& query) mutable {
          if (query.payload.starts_with(step) && !std::exchange(done, true)) fault();
        });
  }

  lifering::part store;  ///< A service that a case may attach to a member.
  operated_member a{operated_options("a")};
  operated_member b{operated_options("b")};
  operated_member c{operated_options("c")};
  const std::vector<std::string> first_key = a.keys->ids();
};

}  // namespace

TEST_CASE("a member that is alone is unhealthy, and rotates no key", "[operations]") {
  operated_member alone(operated_options("alone"));
  CHECK_THAT(alone.status(),
             ContainsSubstring(R"("well":false,"problems":["this member is alone"])"));
  CHECK(alone.rotate().status == 503);
}

TEST_CASE_METHOD(operated_trio, "status is healthy right after a change", "[operations]") {
  b.routes.reset();  // A member without the control library counts by its ring.
  c.member.drain();
  CHECK_THAT(a.status(),
             ContainsSubstring(R"("well":true)") && ContainsSubstring(R"("phase":"draining")"));
}

TEST_CASE_METHOD(operated_trio, "status names who is silent or differs", "[operations][long]") {
  b.routes.reset();
  SECTION("another view") {
    lifering::messenger(b.member).on_query(
        "lifering.view", [](const lifering::incoming_query& query) { query.respond("another"); });
    CHECK_THAT(a.status(),
               ContainsSubstring(R"("well":false)") && ContainsSubstring(R"("differing":["b"])"));
  }
  SECTION("no answer") {
    lifering::messenger(b.member).on_query(
        "lifering.view",
        [held = lifering::incoming_query()](const auto& query) mutable { held = query; });
    CHECK_THAT(a.status(),
               ContainsSubstring(R"("well":false)") && ContainsSubstring(R"("silent":["b"])"));
  }
}

TEST_CASE_METHOD(operated_trio, "a rotation leaves one new key everywhere", "[operations]") {
  REQUIRE(b.rotate().status == 200);
  CHECK(a.keys->ids() != first_key);
  check_keys({a.keys->ids().front()});
  CHECK(std::filesystem::status(c.file).permissions() == std::filesystem::perms{0600});
}

TEST_CASE_METHOD(operated_trio, "a member takes a step of a rotation only if it fits its keys",
                 "[operations]") {
  REQUIRE(eventually([this] { return a.rotate().status == 200; }));
  const std::string id = c.keys->ids().front();
  // All members can read packets under this second key, so that c may switch to it.
  for (auto* each : {&a, &b, &c})
    each->keys->add(std::string(64, 'b'));
  const std::string other = c.keys->ids().back();
  const std::string unreadable = "can't read the new key; all members need the same version";
  const std::string wrapped(24 + 16 + lifering::key_text_size, 'x');
  struct row {
    std::string step;
    std::string problem;
    std::vector<std::string> ids;
  };
  const row rows[] = {{"install", unreadable, {id, other}},
                      {"install " + id + " x" + wrapped, unreadable, {id, other}},
                      {"install " + id + ' ' + wrapped, "can't decrypt the new key", {id, other}},
                      {"use " + other, "another rotation is under way", {id, other}},
                      {"dance " + id, R"(does not know the step "dance")", {id, other}},
                      {"confirm " + id, "", {id, other}},
                      {"revert " + id, "", {other, id}},
                      {"retire " + id, "does not encrypt with the new key", {other, id}},
                      {"verify " + id, "", {other, id}},
                      {"use " + id, "", {id, other}},
                      {"retire " + id, "", {id}},
                      {"revert " + id, "", {id}}};
  for (const row& each : rows) {
    INFO(each.step);
    const auto replies = messenger(a.member).query({"lifering.keys", each.step, {"c"}}, patience);
    CHECK(json::parse(replies.or_throw().answers.at("c"))["problem"].text() == each.problem);
    CHECK(c.keys->ids() == each.ids);
  }
}

TEST_CASE_METHOD(operated_trio, "the list of keys says why a member's keys are unknown",
                 "[operations]") {
  const auto lists = [this](const std::string& problem) {
    return eventually([&] {
      return json::parse((*a.routes)({"GET", "/keys"}).body)["members"][2]["problem"].text() ==
             problem;
    });
  };
  c.routes.reset();
  CHECK(lists("no control address, without which keys are not managed"));
  const auto garbled = messenger(c.member).on_query(
      "lifering.keys", [](const lifering::incoming_query& query) { query.respond("[]"); });
  CHECK(lists("the answer is malformed"));
  garbled.remove();
  const freezer frozen(c.member);
  CHECK(lists("no answer"));
}

TEST_CASE("each member's mode and keys are listed, and a full keyring stops a rotation") {
  operated_member a(operated_options("a")), b(operated_options("b"));
  b.member.join(seeds_of(a.member)).or_throw();
  const auto lists = [&](const std::string& part) {
    return eventually([&] { return (*b.routes)({"GET", "/keys"}).body.find(part) != part.npos; });
  };
  const std::string first_id = a.keys->ids().at(0);
  CHECK(
      lists(R"({"name":"a","encryption":"require","keys":[")" + first_id + R"("],"problem":""})"));
  for (char digit = '1'; digit <= '7'; ++digit)
    a.keys->add(std::string(64, digit));
  CHECK(eventually([&] { return b.rotate().body.find("keyring is full") != std::string::npos; }));
}

TEST_CASE_METHOD(operated_trio, "a rotation that one member can't follow changes no key",
                 "[operations]") {
  const auto make_read_only = [this] { c.scratch.set_mode(0400); };
  SECTION("a read-only file") {
    make_read_only();
  }
  SECTION("a file that becomes read-only") {
    after_step("check", make_read_only);
  }
  SECTION("plain packets are accepted") {
    c.keys->set_mode(lifering::encryption_mode::accept);
  }
  SECTION("the key is taken away again") {
    after_step("install", [this] {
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
  CHECK_THAT(a.rotate().body, Catch::StartsWith(R"({"error":"\"c\": )"));
  check_keys(first_key);
}

TEST_CASE_METHOD(operated_trio, "a degraded component stops a rotation, but moving data doesn't",
                 "[operations]") {
  lifering::extension(c.member).attach(store, "store");
  lifering::extension(c.member).report(store, {{.available = true, .degraded = true}});
  CHECK_THAT(a.rotate().body, ContainsSubstring("has a degraded component"));
  lifering::extension(c.member).report(store, {{.available = true}});
  CHECK_THAT(a.status(), ContainsSubstring(R"("unsettled":["c"])"));
  CHECK(a.rotate().status == 200);
}

TEST_CASE_METHOD(operated_trio, "a rotation that stops halfway can be repeated", "[operations]") {
  after_step("verify", [this] { c.scratch.set_mode(0400); });
  CHECK_THAT(a.rotate().body, ContainsSubstring("go back to the old key"));
  CHECK(b.keys->ids().front() == first_key.front());
  c.keys->reload().or_throw();  // As a restart would.
  c.scratch.set_mode(0600);
  REQUIRE(a.rotate().status == 200);
  check_keys({a.keys->ids().front()});
}

TEST_CASE_METHOD(operated_trio, "a rotation waits for a member that has left", "[operations]") {
  c.member.leave().or_throw();
  REQUIRE(eventually([this] { return !find_member(a.member, "c"); }));
  CHECK_THAT(a.rotate().body, ContainsSubstring("--without-left"));
  check_keys(first_key);
  CHECK((*a.routes)({"POST", "/keys/rotate", {{"without_left", ""}}}).status == 200);
}

TEST_CASE_METHOD(operated_trio, "a rotation does not wait for a member that was replaced",
                 "[operations]") {
  c.member.leave().or_throw();
  c.member.stop();
  operated_member d(operated_options("d"));
  d.member.join(seeds_of(a.member)).or_throw();
  CHECK_THAT(a.rotate().body, ContainsSubstring(R"("members":3,"left":["c"])"));
}

TEST_CASE_METHOD(operated_trio, "two rotations at once don't split the cluster", "[operations]") {
  for (int round = 0; round < 5; ++round) {
    auto other = std::async(std::launch::async, [this] { b.rotate(); });
    a.rotate();
    other.get();
    REQUIRE_THAT(c.rotate().body, ContainsSubstring(R"("members":3)"));
    check_keys({a.keys->ids().front()});
  }
}

TEST_CASE_METHOD(operated_trio, "why names the setting that differs, and joins nobody",
                 "[operations]") {
  const auto check = [this](const lifering::options& options, char key_digit, const char* cause) {
    operated_member other(options, key_digit);
    CHECK_THAT(a.why(seeds_of(other.member)[0]),
               ContainsSubstring(std::string(R"([{"cause":")") + cause));
    other.member.stop();  // Brings its counters up to date.
    CHECK(stat(other.member, "updates_received") == 0);
  };
  CHECK_THAT(a.why("nobody"), ContainsSubstring(R"("well":false,"findings":[{"cause":"unknown")"));
  auto options = operated_options(std::string(200, 'n'));
  check(options, 'a', "not_joined");
  check(options, 'b', "wrong_key");
  options.placement.vnodes = 7;
  check(options, 'a', "wrong_placement");
  options.cluster = "other";
  check(options, 'a', "wrong_cluster");
  CHECK_THAT(a.why("b"),
             ContainsSubstring("in both directions") && ContainsSubstring(R"("well":true)"));
}

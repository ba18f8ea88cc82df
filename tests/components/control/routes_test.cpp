// What each route returns and changes, on members in memory. The fields are those of the guide's
// page on HTTP, on which `lifering` and the status page rely.
#include <deque>
#include <future>
#include <lifering/control.hpp>
#include <lifering/ring/hash.hpp>
#include <lifering/testing.hpp>

#include "cluster/facade_support.hpp"
#include "cluster/lifecycle/flapping_cluster.hpp"
#include "control/event_history.hpp"
#include "control/health_query.hpp"
#include "control/health_response.hpp"
#include "control/json.hpp"
#include "internal/host.hpp"
#include "support.hpp"
#include "support/inspection/held.hpp"
#include "support/members/log_recorder.hpp"
#include "support/members/members.hpp"

namespace routes_test {
namespace {

using namespace lifering_test;
using lifering::cluster;
using lifering::member_phase;
using parameters = decltype(lifering::control::request::query);
using texts = std::vector<std::string>;

texts column(const json& rows, const char* name) {
  texts all;
  for (const json& each : rows.items())
    all.push_back(each[name].text());
  return all;
}

/// "b" and "c" offer the service "db". "c" has no routes.
struct trio {
  trio() {
    for (cluster* each : {&a, &b, &c})
      each->serve();
    for (cluster* each : {&a, &b, &c})
      REQUIRE(eventually([&] { return lifering_test::have_all_joined(*each, 3); }));
    REQUIRE(a.await_agreement(patience));
  }

  lifering::options options(const std::string& name) {
    auto given = network.attach(never_failing_options(name));
    given.placement.segment_bits = 10;
    given.log = log.sink();
    given.health = {.bad_for = 0s, .good_for = 0s};
    if (name != "a") given.services = {{"db", name + ":5432"}};
    return given;
  }

  /// Sends the request to "a", and retries on status 503, which may occur if the machine stalls.
  json call_route(const std::string& method, const std::string& path,
                  const parameters& query = {}) {
    lifering::control::response got;
    eventually([&] { return (got = of_a({method, path, query})).status != 503; });
    INFO(path << ": " << got.body);
    REQUIRE(got.status == 200);
    return json::parse(got.body);
  }

  /// Whether the response of "a" eventually contains that text.
  bool eventually_contains(const lifering::control::request& req, const std::string& substring) {
    std::string body;
    if (eventually([&] { return (body = of_a(req).body).find(substring) != body.npos; }))
      return true;
    UNSCOPED_INFO(body << " lacks " << substring);
    return false;
  }

  /// Whether /why eventually lists these causes.
  bool eventually_finds(const std::string& target, const texts& causes) {
    texts found;
    const auto get_causes = [&] {
      return column(call_route("GET", "/why", {{"target", target}})["findings"], "cause");
    };
    if (eventually([&] { return (found = get_causes()) == causes; })) return true;
    UNSCOPED_INFO(target << ": " << Catch::Detail::stringify(found));
    return false;
  }

  log_recorder log;
  lifering::testing::network network;
  cluster a{options("a")}, b{options("b")}, c{options("c")};
  lifering::control::handler of_a{a}, of_b{b};
};

TEST_CASE("the ring routes list members and their shares, including members that have just left") {
  trio all;
  const auto overview = [&](const parameters& query) {
    return all.call_route("GET", "/overview", query);
  };
  CHECK(column(overview({{"ring", "db"}})["members"], "name") == texts{"b", "c"});
  CHECK(all.call_route("GET", "/ring", {{"ring", "db"}})["shares"].size() == 2);
  const json owner = all.call_route("GET", "/owner", {{"key", "k"}, {"ring", "db"}, {"n", "1"}});
  CHECK(owner["service"].text() ==
        lifering_test::held(all.a.ring("db")).owner("k")->name + ":5432");
  CHECK(owner["owners"].size() == 1);
  const json search_result = overview({{"find", "c"}});
  CHECK(search_result["matches"].number() == 1);
  CHECK(column(search_result["members"], "name") == texts{"a", "c", "b"});
  CHECK(search_result["rings"][0].text() == "db");
  for (const auto& [search, matches] : std::map<std::string, int>{
           {"10.0.0.2:", 1}, {"0.0.2:", 1}, {"C", 1}, {"Serv", 3}, {"erving", 0}}) {
    INFO(search);
    CHECK(overview({{"find", search}})["matches"].number() == matches);
  }
  CHECK(overview({{"find", ":5432"}, {"ring", "db"}})["matches"].number() == 2);
  CHECK(eventually([&] {
    const json row = all.call_route("GET", "/members")["members"][1];
    const auto is_unknown = [&](const std::string& field) { return row[field].is_null(); };
    return std::ranges::none_of(texts{"since", "heard", "rtt", "ring"}, is_unknown) &&
           row["ring"].text() == "same" && !row["missing"].boolean();
  }));

  REQUIRE(all.c.leave(patience));
  REQUIRE(eventually([&] { return monitor(all.a).tombstones().size() == 1; }));
  REQUIRE(eventually([&] { return !find_member(all.a, "c"); }));  // The list is published later.
  CHECK(column(all.call_route("GET", "/members")["members"], "state") ==
        texts{"alive", "alive", "left"});
  const json rows = overview({{"find", "c"}})["members"];
  CHECK(rows[1]["share"].number() == 0);
  CHECK(rows[1]["missing"].boolean());
  CHECK(rows[1]["full_share"].number() > 0.2);
  CHECK(rows[0]["share"].number() + rows[2]["share"].number() == 1);
}

TEST_CASE("the overview lists this member, then unhealthy members, then those that don't serve") {
  lifering::component store;
  trio all;
  const auto eventually_lists = [&](const texts& names, const texts& faults) {
    return eventually([&] {
      const json rows = all.call_route("GET", "/overview")["members"];
      return column(rows, "name") == names && column(rows, "fault") == faults;
    });
  };
  all.c.drain();
  CHECK(eventually_lists({"a", "c", "b"}, {"", "", ""}));
  const lifering::host host(all.b, store, "store");
  host.report({{.settled_in = member_phase::serving, .degraded = true}});
  CHECK(eventually_lists({"a", "b", "c"}, {"", "degraded", ""}));
  CHECK(all.call_route("GET", "/overview")["suspect"].text() == "b");
}

/// For a cluster whose first member is the seed of all others, which join one at a time.
struct seed_of_many {
  lifering::options options(const std::string& name) {
    auto given = never_failing_options(name);
    given.placement.segment_bits = 10;
    given.seeds = {"10.0.0.1"};
    given.zone = "z";
    return network.attach(given);
  }

  /// Returns a new member as soon as the seed knows it.
  std::unique_ptr<cluster> add(const cluster& seed, const std::string& name) {
    auto added = std::make_unique<cluster>(options(name));
    added->serve();
    REQUIRE(eventually([&] { return find_member(seed, name).has_value(); }));
    return added;
  }

  lifering::testing::network network;
};

TEST_CASE_METHOD(seed_of_many, "the overview has 200 rows, and counts the other members",
                 "[long]") {
  cluster a(options("a"));
  set_ring_coalescing_time(a, 0ms);
  const lifering::control::handler routes(a);
  a.serve();
  for (int number = 100; number < 305; ++number)
    add(a, "m" + std::to_string(number));  // It crashes, and stays listed.
  const auto overview = [&](const char* search) {
    return json::parse(routes({"GET", "/overview", {{"find", search}, {"wait", "0"}}}).body);
  };
  json search_result;
  const auto total = [&](const char* list, const char* field) {
    double sum = 0;
    for (const json& each : search_result[list].items())
      sum += each[field].number();
    return sum;
  };
  REQUIRE(eventually([&] {  // Members keep failing meanwhile.
    search_result = overview("m3");
    return total("others", "count") == 6 &&
           total("members", "share") + total("others", "share") == 1 &&
           total("members", "full_share") + total("others", "full_share") == 1;
  }));
  const texts names = column(search_result["members"], "name");
  REQUIRE(names.size() == 200);
  CHECK(texts(names.begin(), names.begin() + 6) ==
        texts{"a", "m300", "m301", "m302", "m303", "m304"});
  CHECK(search_result["others"][0]["zone"].text() == "z");
  CHECK(eventually([&] { return overview("m")["matches"].number() == 205; }));
  CHECK(overview("Z")["matches"].number() == 206);  // The zone.
  a.stop();
}

TEST_CASE_METHOD(
    seed_of_many,
    "the event history keeps the time of the last state change for a limited number of members") {
  auto given = options("a");
  given.limits.members = 3;
  given.limits.tombstones = 16;
  cluster a(given);
  set_ring_coalescing_time(a, 0ms);
  const lifering::control::event_history history(a);
  a.serve();
  const auto await_event = [&](const std::string& substring) {
    REQUIRE(eventually([&] {
      std::uint64_t position = 0;
      return history.read(position, 0ms).find(substring) != std::string::npos;
    }));
  };
  const auto first = add(a, "first");
  await_event(R"("name":"first")");
  const auto joined_at = history.changed_at("first");
  CHECK(joined_at);
  // Otherwise the new phase and the new metadata could arrive as one update.
  REQUIRE(eventually([&] { return lifering_test::have_all_joined(a, 2); }));
  first->update({.metadata = "new"});
  await_event(R"("changed":["meta"])");
  // On a busy machine the member may be suspected, which is a change of state.
  const auto changed_at = history.changed_at("first");
  std::uint64_t start = 0;
  if (history.read(start, 0ms).find("suspected") == std::string::npos)
    CHECK(changed_at == joined_at);
  REQUIRE(first->leave(patience));
  for (int number = 1; number <= 19; ++number) {
    if (number <= 18) CHECK(history.changed_at("first"));  // The limit is 3 + 16 members.
    const std::string name = "m" + std::to_string(number);
    REQUIRE(add(a, name)->leave(patience));
    REQUIRE(eventually([&] { return history.changed_at(name) && !find_member(a, name); }));
  }
  CHECK(!history.changed_at("first"));
}

TEST_CASE("a reserved service name is not offered as a ring") {
  trio all;
  all.a.update({.services = {{"lifering.port.db", "10.0.0.1:1"}}});
  CHECK(all.call_route("GET", "/ring")["shares"].size() == 3);
  CHECK(all.call_route("GET", "/overview")["rings"].size() == 1);
}

TEST_CASE("members and each kind of event are serialized with the expected JSON fields") {
  using namespace lifering;
  // clang-format off
  const member subject{"a", 2, 3, member_state::suspect, member_phase::draining,
                       endpoint::v4({10, 0, 0, 1}, 80), 1.5, "s", {{"db", "d"}}, "z", "m", {}, "v"};
  // clang-format on
  CHECK(control::serialize(subject) ==
        R"({"name":"a","epoch":2,"address":"10.0.0.1:80","incarnation":3,"state":"suspect",)"
        R"("weight":1.5,"zone":"z","meta":"m","service":"s","phase":"draining",)"
        R"("services":{"db":"d"},"version":"v"})");
  const std::chrono::system_clock::time_point time(1500ms);
  const std::pair<event, std::string> rows[] = {
      {member_event{event_kind::declared_failed, 7, time, 0, subject},
       R"("declared_failed","t":1.5,"member":)" + control::serialize(subject)},
      {ring_event{7, time, 1, 0xab, 3, 0.25},
       R"("ring","t":1.5,"version":1,"fingerprint":"00000000000000ab","members":3,"moved":0.25,)"
       R"("before":")" +
           fingerprint_text(ring_snapshot().fingerprint()) + '"'},
      {readiness_event{7, time, {false, "why"}},
       R"("readiness","t":1.5,"ready":false,"reason":"why")"},
      {end_event{7, time, end_cause::rejected}, R"("end","t":1.5,"cause":"rejected")"}};
  for (const auto& row : rows)
    CHECK(control::serialize(row.first) == R"({"event":)" + row.second + R"(,"number":7})");
}

TEST_CASE("the join, drain and leave routes report their results") {
  trio all;
  all.call_route("POST", "/log", {{"level", "warning"}});
  const json joined =
      all.call_route("POST", "/join", {{"seed", "10.0.0.9," + seeds_of(all.b).at(0)}});
  CHECK(joined["members"].number() > 1);
  CHECK(joined["members"].number() == 3);
  CHECK(eventually([&] { return all.log.contains("from the application: POST /join?seed="); }));
  CHECK(all.of_a({"POST", "/drain", {{"wait", "false"}}, "{}"}).body ==
        "{\"name\":\"a\",\"phase\":\"draining\"}\n");
  all.a.serve();
  REQUIRE(all.a.await_agreement(patience));

  const freezer frozen(all.c);
  CHECK(all.call_route("POST", "/leave", {{"timeout_ms", "50"}})["lagging"].items().back().text() ==
        "c");
  all.a.stop();
  CHECK(all.of_a({"POST", "/drain"}).status == 409);
  const auto stream = all.of_a({"GET", "/events", {{"last", "1"}}});
  CHECK(json::parse(stream.more(0ms).substr(6))["reason"].text() == "this member is not running");
  CHECK(stream.more(0ms).empty());
}

TEST_CASE(
    "GET /status and /why report a member that is drained by flap damping, until it is uncordoned",
    "[long]") {
  flapping_cluster all(1h);
  all.start_damping();
  const lifering::control::handler handle(all.observer());
  const lifering::control::handler damped(all.flapper());
  const std::string reason =
      R"(\"i\" is drained by flap damping because it failed repeatedly (for another )";
  for (const auto* routes : {&handle, &damped}) {
    CHECK(eventually([&] {
      return (*routes)({"GET", "/status"}).body.find(reason) != reason.npos;
    }));
    CHECK(eventually([&] {
      return (*routes)({"GET", "/why", {{"target", "i"}}}).body.find(reason) != reason.npos;
    }));
  }
  CHECK(eventually([&] {  // If the machine stalls, the query times out.
    return handle({"POST", "/phase", {{"name", "i"}, {"phase", "serving"}}}).status == 200;
  }));
  CHECK(eventually([&] { return all.is_complete(); }));
  CHECK(eventually([&] { return handle({"GET", "/status"}).body.find(reason) == reason.npos; }));
}

TEST_CASE(
    "scraping one member's /metrics detects a peer's fault, with at most 32 health queries per "
    "second",
    "[long]") {
  struct watched {
    explicit watched(const lifering::options& given) : member(given) {}
    cluster member;
    lifering::control::handler routes{member};
  };
  std::atomic<int> query_count = 0;
  lifering::component store, counter;
  lifering::testing::network network;
  std::deque<watched> all;
  std::deque<lifering::host> counters;
  for (int i = 10; i < 50; ++i) {
    auto options = network.attach(never_failing_options(std::to_string(i)));
    options.placement.segment_bits = 12;
    cluster& added = all.emplace_back(options).member;
    counters.emplace_back(added, counter)
        .on_query("lifering.view", [&](const lifering::incoming_query& incoming) {
          query_count += incoming.payload == "routine";
        });
    added.serve();
  }
  for (watched& each : all)
    REQUIRE(eventually([&] { return lifering_test::have_all_joined(each.member, all.size()); }));
  const auto began = std::chrono::steady_clock::now();
  const auto scrape_eventually_contains = [&](const std::string& line) {
    return eventually([&] {
      return all[0].routes({"GET", "/metrics"}).body.find('\n' + line) != std::string::npos;
    });
  };
  // The gauge is also 0 until the first sample has responded, which must not pass for the fault.
  REQUIRE(scrape_eventually_contains("lifering_cluster_healthy 1"));
  lifering::host last(all.back().member, store, "store");  // It is not in the first sample.
  last.report({{.settled_in = member_phase::serving, .degraded = true}});
  CHECK_THAT(all.back().routes({"GET", "/metrics"}).body,
             ContainsSubstring("\nlifering_member_healthy 0"));
  CHECK(scrape_eventually_contains("lifering_cluster_healthy 0"));
  last.stop();
  CHECK(scrape_eventually_contains("lifering_cluster_healthy 1"));
  const int queries_seen = query_count;
  CHECK(queries_seen > 32);
  CHECK(queries_seen <= 32 * (2 + (std::chrono::steady_clock::now() - began) / 1s));
}

TEST_CASE("pins and dedications are created, listed and removed") {
  trio all;
  CHECK(all.call_route("POST", "/pin", {{"key", "\xff"}, {"member", "a"}})["owner"].text() == "a");
  all.call_route("POST", "/pin", {{"key", "ø"}, {"member", "c"}});
  all.call_route("POST", "/dedicate", {{"member", "b"}});
  const json listed = all.call_route("GET", "/pins");
  CHECK(column(listed["pins"], "key") == texts{"ø", "\\xff"});
  CHECK(column(listed["pins"], "owner") == texts{"c", "a"});
  CHECK(listed["dedicated"][0].text() == "b");
  CHECK(stat(all.a, "routing_dedicated") == 1);
  CHECK(all.call_route("GET", "/owner", {{"key", "ø"}, {"ring", "db"}})["owner"].text() == "c");

  CHECK(!all.call_route("POST", "/unpin", {{"key", "other"}})["was_pinned"].boolean());
  CHECK(all.call_route("POST", "/unpin", {{"key", "ø"}})["was_pinned"].boolean());
  all.call_route("POST", "/dedicate", {{"member", "b"}, {"off", "true"}});
  CHECK(all.call_route("GET", "/pins")["pins"].size() == 1);
  CHECK(all.call_route("GET", "/pins")["dedicated"].size() == 0);

  const freezer frozen(all.c);
  const auto unconfirmed = [&] {
    return all.of_a({"POST", "/pin", {{"key", "k"}, {"member", "a"}, {"timeout_ms", "200"}}});
  };
  CHECK(unconfirmed().status == 503);
  CHECK(eventually([&] { return unconfirmed().body.find(R"(\"c\")") != std::string::npos; }));
  const auto timed_out = all.of_a({"POST", "/dedicate", {{"member", "c"}, {"timeout_ms", "20"}}});
  CHECK_THAT(timed_out.body, ContainsSubstring("timed out waiting for a response from member"));
}

TEST_CASE(
    "POST /phase drains or uncordons a peer, which rejects commands issued before its last "
    "restart") {
  trio all;
  monitor(all.b).set_log_level(lifering::log_level::warning);
  for (const member_phase phase : {member_phase::draining, member_phase::serving}) {
    all.call_route("POST", "/phase", {{"name", "b"}, {"phase", std::string(to_string(phase))}});
    CHECK(all.b.self().phase == phase);
    const std::string logged = phase == member_phase::serving ? ": uncordon" : ": drain";
    CHECK(eventually(
        [&] { return all.log.contains(R"(the member "a" at 10.0.0.1:7946)" + logged); }));
    CHECK(all.call_route("GET", "/confirmed", {{"name", "b"}})["phase"].text() == to_string(phase));
    CHECK(all.c.ring().size() == (phase == member_phase::serving ? 3 : 2));
  }
  const std::string late = "draining " + std::to_string(all.b.self().epoch - 1);
  const auto replies = messenger(all.a).query({"lifering.phase", late, {"b"}}, patience);
  CHECK(replies.or_throw().responses.at("b") == "restarted");
  CHECK(all.b.self().phase == member_phase::serving);

  const freezer frozen(all.c);
  CHECK(eventually([&] {
    return all.of_a({"POST", "/drain", {{"wait", ""}, {"timeout_ms", "200"}}})
        .body.starts_with(
            R"({"name":"a","phase":"draining","lagging":["c"],"error":"the change was applied, but )"
            R"(\"c\" did not confirm the new ring within 200 ms"})");
  }));
  all.b.drain();
  CHECK(eventually([&] {
    const auto got = all.of_a({"GET", "/confirmed", {{"name", "b"}, {"timeout_ms", "100"}}});
    return got.status == 503 && got.body.find(R"(\"c\" did not confirm)") != got.body.npos;
  }));
  CHECK(all.of_a({"POST", "/phase", {{"name", "c"}, {"phase", "draining"}}}).status == 503);
  CHECK(all.of_a({"POST", "/balancer/pause"}).status == 503);
}

TEST_CASE("reports from any member's components and balancer appear in the control routes") {
  struct holder : lifering::component {
    std::optional<lifering::held_keys> list_keys(std::size_t limit) override {
      return {{"jobs", limit + 1, {{"\xff", "releasing", 1500ms, 2, true}}}};
    }
  } jobs;
  trio all;
  const lifering::host on_a(all.a, jobs, "jobs"), on_b(all.b, jobs, "jobs");
  CHECK(all.of_a({"GET", "/held", {{"limit", "7"}}})
            .body.starts_with(
                R"({"groups":[{"name":"jobs","total":8,"keys":)"
                R"([{"key":"\\xff","stage":"releasing","age":1.5,"guards":2,"stuck":true}]}]})"));

  for (cluster* each : {&all.b, &all.c}) {
    const auto balancer = [paused = false](const lifering::incoming_query& incoming) mutable {
      if (incoming.payload != "status") paused = incoming.payload == "pause";
      incoming.respond(paused ? "is paused" : "").or_throw();
    };
    messenger(*each).on_query("lifering.balancer.operator", balancer);
  }
  CHECK(all.call_route("POST", "/balancer/pause")["members"].number() == 2);
  on_b.report({{.available = false, .waiting_for = {"c"}, .summary = "2 keys"}});
  for (const char* substring : {R"("report":"jobs: 2 keys, not serving, waiting for \"c\"")",
                                R"(The balancer of \"b\" and \"c\" is paused.)"})
    CHECK(all.eventually_contains({"GET", "/status"}, substring));
  all.call_route("POST", "/balancer/resume");
  CHECK(all.call_route("GET", "/status")["balancer"].size() == 0);
}

using lifering::control::reachability, lifering::control::health_response;

/// One member's response to a query.
std::string response_of(cluster& requester, const std::string& name, const char* topic,
                        const std::string& payload) {
  return messenger(requester)
      .query({topic, payload, {name}}, patience)
      .or_throw()
      .responses.at(name);
}

health_response health_of_b(trio& all, const std::string& depth) {
  return lifering::control::decode_health_response(response_of(all.a, "b", "lifering.view", depth))
      .value();
}

/// Makes a member without routes respond to the queries of one topic with a fixed text.
lifering::listener always_respond(cluster& member, const char* topic, const std::string& text) {
  return messenger(member).on_query(topic, [text](const lifering::incoming_query& incoming) {
    incoming.respond(text).or_throw();
  });
}

TEST_CASE(
    "a health response always has the component status, but a connectivity test only on request") {
  lifering::component jobs, store;
  trio all;
  const lifering::host of_jobs(all.b, jobs, "jobs"), of_store(all.b, store, "store");
  of_jobs.report({{.summary = "1"}});
  of_store.report({{.settled_in = member_phase::serving, .summary = "2", .degraded = true}});
  always_respond(all.b, "lifering.balancer.operator", "is paused");
  const auto eventually_responds_with = [&](const char* depth, health_response expected) {
    expected.condition = {.is_rebalancing = true,
                          .is_degraded = true,
                          .component_reports = "jobs: 1; store: 2",
                          .quorum = 0};
    return eventually([&] {
      const health_response response = health_of_b(all, depth);
      expected.view_checksum = response.view_checksum;
      return response == expected;
    });
  };
  CHECK(eventually_responds_with("any", {}));
  CHECK(eventually_responds_with("full",
                                 {.next_member = {true, true}, .balancer_status = "is paused"}));
  CHECK(eventually_responds_with("routine",
                                 {.next_member = {true, true}, .balancer_status = "is paused"}));
  REQUIRE(all.c.leave(patience));
  CHECK(eventually_responds_with("any", {.absent_ids = {lifering::crc32("c")}}));
}

TEST_CASE(
    "a member with a malformed health response is treated like one without a control handler") {
  trio all;
  always_respond(all.c, "lifering.view", "\xff");
  CHECK(all.eventually_contains({"GET", "/status"}, "Healthy: all 3 members"));
}

TEST_CASE("status reports a path that fails twice, and the protocol that is blocked on it") {
  trio all;
  const health_response without_path = health_of_b(all, "");
  always_respond(all.c, "lifering.view", encode(without_path, 100));
  const std::pair<reachability, texts> rows[] = {
      {{.tcp = true}, {R"(UDP is blocked between "c" and "a")"}},
      {{.udp = true}, {R"(TCP is blocked between "c" and "a")"}},
      {{}, {R"(all traffic is blocked between "c" and "a")"}},
      {{true, true}, {}}};
  for (const auto& row : rows) {
    CAPTURE(row.first.udp, row.first.tcp);
    const auto second_try = always_respond(all.c, "lifering.reach", encode(row.first));
    CHECK(eventually([&] {
      texts problems;
      for (const json& each : all.call_route("GET", "/status")["problems"].items())
        problems.push_back(each.text());
      return problems == row.second;
    }));
    second_try.remove();
  }
}

TEST_CASE("a blocked path of a member with the TCP transport is always reported as TCP") {
  const auto tcp_options = [](const char* name, const texts& seeds) {
    auto given = never_failing_options(name);
    given.transport = lifering::tcp_transport();
    given.placement.segment_bits = 10;
    given.seeds = seeds;
    return given;
  };
  cluster a(tcp_options("a", {}));
  a.serve();
  cluster b(tcp_options("b", seeds_of(a)));
  b.serve();
  REQUIRE(eventually([&] { return lifering_test::have_all_joined(a, 2); }));
  for (const reachability reach : {reachability{.tcp = true}, {.udp = true}, {}}) {
    CAPTURE(reach.udp, reach.tcp);
    const auto second_try = always_respond(b, "lifering.reach", encode(reach));
    std::optional<lifering::control::blocked_path> blocked;
    // If the machine stalls, the query times out, and no path is reported.
    REQUIRE(eventually([&] {
      blocked = lifering::control::confirm_blocked(a, {"b", "a"});
      return blocked.has_value();
    }));
    CHECK(blocked->protocol == "TCP");
    second_try.remove();
  }
}

TEST_CASE(
    "GET /status queries again while members disagree, and keeps the first connectivity and "
    "balancer results") {
  trio all;
  const std::string view = encode(health_of_b(all, ""), 100);
  static const std::string outdated = encode(
      health_response{
          .view_checksum = 1, .next_member = {true, true}, .balancer_status = "is paused"},
      100);
  const auto late = messenger(all.c).on_query("lifering.view", [view](const auto& incoming) {
    incoming.respond(incoming.payload.empty() ? view : outdated).or_throw();
  });
  // The path counts as blocked only if the health query has forgotten that it works.
  always_respond(all.c, "lifering.reach", encode(reachability{}));
  CHECK(eventually([&] {
    const json status = all.call_route("GET", "/status");
    return status["well"].boolean() && !status["changing"].boolean() &&
           status["balancer"].size() == 1;
  }));
  late.remove();
  messenger(all.c).on_query("lifering.view", [&all, weight = 1](const auto& incoming) mutable {
    if (incoming.payload == "full") all.c.update({.weight = ++weight});
    incoming.respond(outdated).or_throw();
  });
  CHECK(all.eventually_contains({"GET", "/status"}, "(the cluster is still changing)"));
  all.c.stop();
}

TEST_CASE(
    "an unhealthy application on any member makes the cluster unhealthy, but a drain doesn't") {
  trio all;
  all.c.drain();
  CHECK(all.eventually_contains({"GET", "/status"}, "Healthy: all 3 members"));
  for (cluster* unhealthy : {&all.a, &all.b, &all.c}) {
    INFO(unhealthy->name());
    monitor(*unhealthy).set_health(false);
    CHECK(all.eventually_contains({"GET", "/status"},
                                  R"("unhealthy":[")" + unhealthy->name() + "\"]"));
    CHECK(
        all.eventually_contains({"GET", "/overview"}, "is reported unhealthy by its application"));
    CHECK(all.eventually_contains({"GET", "/metrics"}, "\nlifering_cluster_healthy 0"));
    CHECK(all.eventually_contains({"GET", "/metrics"}, std::string("\nlifering_member_healthy ") +
                                                           (unhealthy == &all.a ? '0' : '1')));
    CHECK(all.eventually_finds(unhealthy->name(), {"unhealthy"}));
    monitor(*unhealthy).set_health(true);
    CHECK(all.eventually_contains({"GET", "/status"}, R"("well":true)"));
  }
}

TEST_CASE("the cluster is reported as unhealthy until the first health responses arrive") {
  trio all;
  std::optional<freezer> frozen(
      all.b);  // Otherwise the health query could end before the scrape does.
  CHECK_THAT(all.of_a({"GET", "/metrics"}).body, ContainsSubstring("\nlifering_cluster_healthy 0"));
  frozen.reset();
  CHECK(all.eventually_contains({"GET", "/metrics"}, "\nlifering_cluster_healthy 1"));
}

TEST_CASE("the operator's commands work on members whose listeners and callbacks hang", "[long]") {
  trio all;
  std::promise<void> unblocked;  // Its destructor lets the members continue.
  const auto hang = [disk = unblocked.get_future().share()](const auto&) { disk.wait(); };
  const bool is_listener = GENERATE(true, false);
  CAPTURE(is_listener);
  for (cluster* each : {&all.a, &all.b}) {
    if (is_listener) {
      messenger(*each).on_query("work", hang);
      continue;
    }
    const freezer frozen(*each);  // So the result comes later, on the thread of the callbacks.
    each->update({.metadata = "x"}, hang);
  }
  // This exceeds the number that a member queues for its application.
  for (cluster* requester : {&all.b, &all.c}) {
    for (int i = 0; i < 100 && is_listener; ++i)
      messenger(*requester).query({"work", "", {"a", "b"}}, 1s, [](const auto&) {});
  }
  CHECK(all.eventually_contains({"GET", "/status"}, R"("stalled":["a","b"])"));
  CHECK(all.eventually_finds("b", {"stalled"}));
  for (const std::string phase : {"draining", "serving"}) {
    all.call_route("POST", "/phase", {{"name", "b"}, {"phase", phase}});
    CHECK(all.call_route("GET", "/confirmed", {{"name", "b"}})["phase"].text() == phase);
    CHECK(all.c.ring().size() == (phase == "serving" ? 3 : 2));
  }
  CHECK(all.call_route("POST", "/pin", {{"key", "k"}, {"member", "b"}})["owner"].text() == "b");
  CHECK(all.eventually_contains({"GET", "/keys"}, R"({"name":"b","encryption":"off")"));
  CHECK(all.call_route("POST", "/drain", {{"wait", ""}})["phase"].text() == "draining");
  CHECK(all.of_b({"POST", "/leave"}).status == 200);
  CHECK(all.eventually_contains({"GET", "/status"}, R"("stalled":["a"])"));
  unblocked.set_value();
  CHECK(all.eventually_contains({"GET", "/status"}, R"("well":true)"));
}

TEST_CASE(
    "a member declines a peer's query that has an invalid timeout or an unknown target member") {
  trio all;
  const std::tuple<const char*, const char*, bool> rows[] = {
      {"lifering.confirmed", "600000", true},
      {"lifering.confirmed", "600001", false},
      {"lifering.confirmed", "soon", false},
      {"lifering.reach", "c", true},
      {"lifering.reach", "nobody", false}};
  for (const auto& [topic, payload, expects_response] : rows) {
    INFO(topic << ' ' << payload);
    const auto replies = messenger(all.a).query({topic, payload, {"b"}}, patience).or_throw();
    CHECK((expects_response ? replies.responses.size() : replies.declined.size()) == 1);
  }
}

TEST_CASE(
    "the routes report a member that has restarted, lacks an encryption key or is unresponsive") {
  trio all;
  always_respond(all.c, "lifering.phase", "restarted");
  CHECK(all.eventually_contains({"POST", "/phase", {{"name", "c"}, {"phase", "draining"}}},
                                R"(\"c\" restarted before it received the command)"));
  for (const std::string mode : {"off", "accept"}) {
    const auto keys = always_respond(all.c, "lifering.keys",
                                     R"({"ids":["k","l"],"problem":"","mode":")" + mode + "\"}");
    CHECK(all.eventually_contains(
        {"GET", "/keys"}, R"({"name":"b","encryption":"off","keys":[],"problem":")" +
                              std::string(mode == "off" ? R"(encryption key k is only on \"c\")"
                                                        : "missing encryption key k") +
                              "\"}"));
    keys.remove();
  }
  const freezer frozen(all.c);
  CHECK(all.eventually_contains(
      {"GET", "/confirmed", {{"name", "c"}, {"timeout_ms", "1"}}},
      R"(have applied the latest update from \"c\": \"c\" is not responding)"));
}

TEST_CASE("a member logs the steps of a rotation that change its keys, and no others") {
  trio all;
  monitor(all.b).set_log_level(lifering::log_level::warning);
  for (const char* step : {"list", "check", "verify k", "confirm k", "install k", "discard k",
                           "use k", "revert k", "retire k"})
    response_of(all.a, "b", "lifering.keys", step);
  REQUIRE(eventually([&] { return all.log.contains(": keys retire"); }));
  texts steps;
  for (const std::string& line : all.log.lines())
    if (line.find(": keys ") != line.npos) steps.push_back(line.substr(line.rfind(' ') + 1));
  CHECK(steps == texts{"install", "discard", "use", "revert", "retire"});
}

TEST_CASE(
    "GET /why finds a blocked TCP path by querying the target and two peers, and /status then "
    "reports it") {
  trio all;
  cluster d(all.options("d")), e(all.options("e"));
  for (cluster* each : {&d, &e})
    each->serve();
  for (cluster* each : {&all.a, &all.b, &all.c, &d, &e})
    REQUIRE(eventually([&] { return lifering_test::have_all_joined(*each, 5); }));
  struct row {
    const char* target;
    std::string blocked_paths;  ///< Each path is the names of its two members, such as "cb".
    const char* finding;
    const char* fault;
  };
  const row rows[] = {
      {"b", "cb db eb", R"(from \"c\" and \"d\" to \"b\" at 10.0.0.2:7946. Every peer that tested)",
       R"(TCP is blocked between \"c\" and \"b\")"},
      {"c", "ca", R"(TCP is blocked from \"c\" at 10.0.0.3:7946 to this member. Allow)",
       R"(TCP is blocked between \"c\" and \"a\")"}};
  for (const row& each : rows) {
    std::vector<lifering::listener> listeners;
    for (cluster* peer : {&all.c, &d, &e}) {
      const auto respond = [paths = each.blocked_paths, name = peer->name()](const auto& incoming) {
        const std::string path =
            name + (incoming.payload == name ? incoming.from : incoming.payload);
        incoming.respond(encode(reachability{.udp = true, .tcp = paths.find(path) == paths.npos}))
            .or_throw();
      };
      listeners.push_back(messenger(*peer).on_query("lifering.reach", respond));
    }
    CHECK(all.eventually_contains({"GET", "/why", {{"target", each.target}}}, each.finding));
    CHECK(all.eventually_finds(each.target, {"tcp_blocked", "blocked"}));
    CHECK(eventually([&] {
      all.of_a({"GET", "/why", {{"target", each.target}}});
      return all.of_a({"GET", "/status"}).body.find(each.fault) != std::string::npos;
    }));
    for (const auto& listener : listeners)
      listener.remove();
  }
}

TEST_CASE(
    "a member lists rejected joins up to a size limit: those of the diagnosed process first, then "
    "the newest") {
  trio all;
  const auto name_of = [](char digit) { return std::string(200, digit); };
  std::string digits;
  const bool is_ordered = eventually([&] {  // Rejections expire, so each attempt makes new ones.
    for (const char digit : std::string("123456789")) {
      auto options = all.options(name_of(digit));
      options.placement.segment_bits = 9;
      options.seeds = {"10.0.9.9"};
      const cluster stranger(options);
      if (lifering::monitor(stranger).join(seeds_of(all.b), patience)) return false;
    }
    digits.clear();
    const json rows = json::parse(response_of(all.a, "b", "lifering.rejections", name_of('2')));
    for (const json& each : rows.items())
      digits += each[2].text().front();
    return digits.starts_with("2987");
  });
  INFO(digits);
  CHECK(is_ordered);
  CHECK(digits.size() < 9);
}

TEST_CASE(
    "GET /why reports that a process was rejected earlier, even if its address no longer "
    "responds") {
  trio all;
  using enum lifering::errc;
  const auto row = [](lifering::errc reason, const char* address, const char* name) {
    return lifering::control::json::array({static_cast<int>(reason), address, name, 1});
  };
  const auto rows = lifering::control::json::array({row(name_in_use, "10.0.0.8:7946", "x"),
                                                    row(wrong_placement, "10.0.0.9:0", "y"),
                                                    row(wrong_key, "10.0.0.2:7946", "")});
  always_respond(all.c, "lifering.rejections", rows.dump());
  CHECK(all.eventually_finds("10.0.0.8", {"name_in_use", "process_gone"}));
  CHECK(all.eventually_finds("10.0.0.8:1", {"process_gone"}));
  CHECK(all.eventually_finds("10.0.0.9:1", {"wrong_placement", "process_gone"}));
  CHECK(all.eventually_finds("10.0.0.2", {"none"}));
}

TEST_CASE("members that failed long ago stay listed, and block a key rotation", "[long]") {
  lifering::testing::network network;
  std::map<char, cluster> all;
  for (const char name : std::string("abcdefg")) {
    auto options = network.options({name});
    options.placement.segment_bits = 10;
    options.protocol.missing_time = 1s;
    options.protocol.tolerated_outage = 1min;
    all.try_emplace(name, options).first->second.serve();
  }
  cluster& a = all.at('a');
  const lifering::control::handler routes(a);
  REQUIRE(eventually([&] { return a.ring().size() == 7; }));
  REQUIRE(a.await_agreement(patience));  // So that no member seems to replace another.
  for (const char name : std::string("efg"))
    all.erase(name);
  REQUIRE(eventually([&] { return a.members().size() == 4; }));
  network.partition({"e", "f", "g"});  // Their hosts no longer report the closed ports.
  const std::pair<lifering::control::request, const char*> rows[] = {
      {{"GET", "/status"}, "All 4 members agree. 3 are missing."},
      {{"GET", "/status"}, R"( Failed and not replaced: \"e\", \"f\" and \"g\".)"},
      {{"GET", "/members"}, R"("state":"failed")"},
      {{"GET", "/keys"}, R"({"name":"g","encryption":"","keys":[],"problem":"failed"})"},
      {{"GET", "/why", {{"target", "e"}}}, "Because 2 other members have also failed"},
      {{"POST", "/keys/rotate"},
       R"(absent: \"e\" (failed), \"f\" (failed), \"g\" (failed). Nothing was changed)"},
      {{"POST", "/keys/rotate"}, "retry with --force"}};
  for (const auto& row : rows) {
    std::string body;
    eventually([&] { return (body = routes(row.first).body).find(row.second) != body.npos; });
    CHECK_THAT(body, ContainsSubstring(row.second));
  }
}

TEST_CASE(
    "GET /why lists the processes that a peer rejected: those with a known port first, then the "
    "newest") {
  trio all;
  // Multicast addresses are not inspected, so the findings come from the rejections alone.
  const auto rejection = [](lifering::errc reason, const char* address, const char* name, int age) {
    return lifering::control::json::array({static_cast<int>(reason), address, name, age});
  };
  using enum lifering::errc;
  auto rows = lifering::control::json::array(
      {rejection(wrong_key, "224.0.0.1:0", "", 1), rejection(wrong_cluster, "224.0.0.2:1", "", 4),
       rejection(wrong_key, "224.0.0.2:1", "", 5), rejection(wrong_version, "224.0.0.3:1", "", 3),
       rejection(wrong_key, "10.0.0.3:7946", "", 1), rejection(wrong_key, "nowhere", "", 1),
       rejection(busy, "224.0.0.4:1", "", 9), rejection(wrong_key, "224.0.0.5:0", "", 2),
       rejection(too_many_members, "224.0.0.6:0", "x", 7),
       rejection(wrong_placement, "224.0.0.7:1", "b", 1),
       rejection(name_in_use, "224.0.0.8:1", "b", 2),
       rejection(name_in_use, "10.0.0.3:7946", "a", 1)});
  rows.push_back("malformed");
  always_respond(all.c, "lifering.rejections", rows.dump());
  const auto why = [&](const char* target) {
    return all.call_route("GET", "/why", {{"target", target}})["findings"];
  };
  const std::pair<const char*, texts> expected[] = {
      {"nobody", {"unknown", "wrong_version", "wrong_cluster", "rejected", "wrong_key"}},
      {"x", {"cluster_full"}},
      {"b", {"name_in_use", "none"}},
      {"a", {"none"}},
      {"10.0.0.2", {"none"}}};
  for (const auto& each : expected)
    CHECK(all.eventually_finds(each.first, each.second));
  const auto explanation_starts_with = [&](const char* target, const std::string& start) {
    return eventually([&] { return column(why(target), "explanation").back().starts_with(start); });
  };
  CHECK(explanation_starts_with(
      "x",
      R"("x" at 224.0.0.6 cannot join because the cluster has reached its member limit ("c" rejected it 7 s ago). )"));
  CHECK(explanation_starts_with(
      "b:no-port",
      R"(The process at 224.0.0.1 uses a different encryption key or mode ("c" rejected it 1 s )"
      R"(ago). Restart the process with the key file and encryption mode of an existing member. )"
      R"(The name of this process could not be decoded. )"
      R"(The process is listed because it may be "b:no-port".)"));
}

TEST_CASE("status and overview have the fields that `lifering` and the status page read") {
  trio all;
  const auto whole = [&](const char* path) {
    lifering::control::json response;
    eventually([&] {
      return (response = lifering::control::parse_response(all.of_a({"GET", path}).body))
                 .value("headline", "") == "All 3 members agree.";
    });
    for (const char* varying : {"summary", "now", "changing", "newest_event"})
      response.erase(varying);
    response["members"] = response["members"].size();
    response["fingerprint"] =
        response["fingerprint"] == lifering::fingerprint_text(all.a.ring().fingerprint());
    return response.dump();
  };
  REQUIRE(
      eventually([&] { return monitor(all.a).connectivity() == lifering::connectivity::joined; }));
  const std::string cluster_id = monitor(all.a).settings().cluster;
  const std::string health_fields =
      R"("well":true,"problems":[],"warnings":[],"headline":"All 3 members agree.","suspect":null,)";
  const std::string self =
      R"("cluster":")" + cluster_id + R"(","self":"a","connectivity":"joined",)";
  CHECK(
      whole("/status") ==
      '{' + health_fields + self +
          R"("fingerprint":true,"balancer":[],"advice":[],"services":[],"failed":[],"absent":[],"flap_damped":[],)"
          R"("unresponsive":[],"differing":[],"rebalancing":[],"degraded":[],"exhausted":[],"blocked":[],)"
          R"("unhealthy":[],"stalled":[],"split":[],"unheard":[],"lost":[],"below_quorum":[],"moving":[],"lacking_room":[],"indispensable":[],"members":3})");
  CHECK(whole("/overview") ==
        '{' + self + R"("running":true,"members":3,)" + health_fields +
            R"("ring":"","fingerprint":true,"rings":["db"],"matches":0,"others":[]})");
  CHECK_THAT(all.of_a({"GET", "/metrics"}).body,
             ContainsSubstring("\nlifering_ring_info{fingerprint=\"" +
                               lifering::fingerprint_text(all.a.ring().fingerprint()) + "\"} 1\n"));
}

TEST_CASE("routes accept the maximum value of each parameter, and 0 or 1 for a boolean") {
  trio all;
  const lifering::control::request rows[] = {
      {"GET", "/owner", {{"key", "k"}, {"n", "1024"}}},
      {"GET", "/events", {{"last", "1024"}}},
      {"GET", "/held", {{"limit", "1000000"}}},
      {"GET", "/why", {{"target", std::string(255, 'n')}}},
      {"GET", "/confirmed", {{"name", "b"}, {"timeout_ms", "600000"}}},
      {"HEAD", "/members", {{"all", "0"}}},
      {"GET", "/members", {{"all", "1"}}}};
  for (const auto& row : rows) {
    INFO(row.path);
    CHECK(eventually([&] { return all.of_a(row).status == 200; }));
  }
}

TEST_CASE("every route that changes state or queries other members rejects unknown parameters") {
  trio all;
  for (const std::string route :
       {"POST /uncordon", "POST /leave", "POST /join", "POST /force-leave", "POST /log",
        "GET /status", "GET /confirmed", "GET /why", "GET /keys", "POST /keys/rotate",
        "POST /phase", "POST /pin", "POST /dedicate", "POST /balancer/resume"}) {
    const auto space = route.find(' ');
    CHECK_THAT(all.of_a({route.substr(0, space), route.substr(space + 1), {{"x", ""}}}).body,
               ContainsSubstring(R"(unknown parameter \"x\" for )" + route.substr(space + 1)));
  }
}

TEST_CASE("the event history keeps only the latest 1024 events, oldest first") {
  lifering::testing::network network;
  auto options = network.options("a");
  options.placement.segment_bits = 10;
  cluster member(options);
  set_ring_coalescing_time(member, 0ms);
  const lifering::control::event_history history(member);
  member.serve();
  for (int i = 0; history.newest() < 1100; ++i) {
    std::uint64_t position = history.newest();
    member.update({.metadata = std::to_string(i)});
    REQUIRE(!history.read(position, patience).empty());
  }
  member.stop();
  std::uint64_t position = 0;
  const std::string text = history.read(position, 0ms);
  CHECK(std::ranges::count(text, '\n') == 2 * 1024);
  CHECK(json::parse(text.substr(6, text.find('\n') - 6))["number"].number() ==
        static_cast<double>(position - 1023));
  CHECK(history.changed_at("nobody") == std::nullopt);
}

TEST_CASE("a drain with `wait` ends when the components have moved their data") {
  lifering::component jobs;
  trio all;
  const lifering::host host(all.a, jobs, "jobs");
  host.report({{.settled_in = member_phase::serving, .summary = "2 keys"}});
  const auto drain = [](const char* timeout) {
    return lifering::control::request{"POST", "/drain", {{"wait", ""}, {"timeout_ms", timeout}}};
  };
  auto pending_drain = std::async(std::launch::async, [&] { return all.of_a(drain("600000")); });
  CHECK(all.eventually_contains(drain("300"),
                                "this member's data migration has not finished (jobs: 2 keys)"));
  CHECK(pending_drain.wait_for(0s) == std::future_status::timeout);
  const bool stops = GENERATE(false, true);
  stops ? all.a.stop() : host.report({{.settled_in = member_phase::draining}});
  CHECK((pending_drain.get().status == 200) == !stops);
}

TEST_CASE("a route responds with status 500 if a component throws") {
  struct broken : lifering::component {
    std::optional<lifering::held_keys> list_keys(std::size_t limit) override {
      if (limit == 1) throw std::runtime_error("no keys");
      throw std::system_error(std::make_error_code(std::errc::io_error), "no keys");
    }
  } jobs;
  trio all;
  const lifering::host host(all.a, jobs, "jobs");
  for (const char* limit : {"1", "2"}) {
    const auto got = all.of_a({"GET", "/held", {{"limit", limit}}});
    CHECK(got.status == 500);
    CHECK_THAT(got.body, ContainsSubstring("no keys"));
  }
}

TEST_CASE("POST /leave fails with status 409 if keys were lost") {
  lifering::component jobs;
  trio all;
  const lifering::host host(all.a, jobs, "jobs");
  host.report(
      {{.settled_in = member_phase::draining,
        .handoff_result = lifering::failure(lifering::errc::keys_lost, "2 keys are lost")}});
  const auto got = all.of_a({"POST", "/leave"});
  CHECK(got.status == 409);
  CHECK_THAT(got.body, ContainsSubstring("2 keys are lost"));
}

TEST_CASE("an invalid request gets a specific status and error message, and changes nothing") {
  trio all;
  const std::tuple<lifering::control::request, int, const char*> rows[] = {
      {{"GET", "/nothing"}, 404, "available routes: GET /, GET /members"},
      {{"GET", "/drain"}, 405, "expected POST"},
      {{"GET", "/owner"}, 400, "expected /owner?key="},
      {{"GET", "/owner", {{"key", "k"}, {"n", "1025"}}}, 400, "from 0 to 1024"},
      {{"GET", "/ring", {{"ring", "web"}}}, 404, R"(Available service rings: \"db\")"},
      {{"POST", "/drain", {{"wait", "maybe"}}}, 400, "true or false"},
      {{"POST", "/drain", {{"name", "b"}}}, 400, "unknown parameter"},
      {{"POST", "/drain", {}, R"({"name":"b"})"}, 400, "does not accept a request body"},
      {{"POST", "/leave", {{"timeout_ms", "600001"}}}, 400, "from 0 to 600000"},
      {{"POST", "/log", {{"level", "loud"}}}, 400, "debug, info"},
      {{"GET", "/ring/table", {{"timeout_ms", "30001"}}}, 400, "from 0 to 30000"},
      {{"GET", "/events", {{"last", "1025"}}}, 400, "from 0 to 1024"},
      {{"GET", "/why", {{"target", ""}}}, 400, "expected a member name"},
      {{"GET", "/why", {{"target", std::string(256, 'n')}}}, 400, "expected a member name"},
      {{"GET", "/ring/table", {{"after", "123456789abcdefg"}}}, 400, "16 hexadecimal digits"},
      {{"POST", "/drain", {}, "x"},
       400,
       "request body; supported query parameters: wait, timeout_ms"},
      {{"POST", "/join", {{"seed", "a:1, b:x"}}}, 400, R"(seed \"b:x)"},
      {{"POST", "/join", {{"seed", ","}, {"timeout_ms", "1s"}}}, 400, "the list is empty"},
      {{"POST", "/keys/rotate"}, 409, "mode is off"},
      {{"POST", "/unpin", {{"key", "k"}, {"member", "a"}}}, 400, "unknown parameter"},
      {{"POST", "/pin", {{"key", std::string(256, 'k')}, {"member", "a"}}}, 400, "256"},
      {{"POST", "/pin", {{"key", ""}, {"member", "a"}}}, 400, "empty"},
      {{"POST", "/pin", {{"key", "k"}, {"member", "z"}}}, 404, "z"},
      {{"POST", "/force-leave", {{"name", "z"}}}, 404, "members --all"},
      {{"POST", "/force-leave", {{"name", "a"}}}, 404, "listed as alive"},
      {{"POST", "/force-leave", {{"name", "b"}}}, 404, "listed as alive"},
      {{"POST", "/phase", {{"name", "b"}, {"phase", "joining"}}}, 400, "draining or serving"},
      {{"POST", "/phase", {{"name", "z"}, {"phase", "draining"}}}, 404, "no active member"},
      {{"POST", "/phase", {{"name", "c"}, {"phase", "draining"}}}, 409, "no control address"},
      {{"POST", "/balancer/pause"}, 409, "no member is running"}};
  for (const auto& row : rows) {
    lifering::control::response got;
    eventually([&] { return (got = all.of_a(std::get<0>(row))).status != 503; });
    CHECK_THAT(got.body, ContainsSubstring(std::get<2>(row)));
    CHECK(got.status == std::get<1>(row));
  }
  CHECK(all.a.ring().size() == 3);
}

TEST_CASE("force-leave refuses a suspect while another peer responds, and says to retry") {
  // A stalled "a" may suspect both peers, and rightly accept the command. We then start over.
  CHECK(eventually([] {
    trio all;
    all.network.partition({"c"});
    lifering::control::response got;
    eventually([&] {
      got = all.of_a({"POST", "/force-leave", {{"name", "c"}}});
      return !got.body.contains("listed as alive");
    });
    return got.status == 404 && got.body.contains("only suspected so far; retry");
  }));
}

}  // namespace
}  // namespace routes_test

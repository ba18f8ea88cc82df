// Agents as separate processes on real sockets, as an operator sees them.
#include <signal.h>

#include <map>

#include "support/assertions/catch.hpp"
#include "support/processes/event_checks.hpp"

using namespace lifering_test;

namespace {

constexpr int key_count = 500;

std::map<std::string, std::string> owners_of_all(agent& by) {
  std::map<std::string, std::string> result;
  for (int i = 0; i < key_count; ++i) {
    const std::string key = "key-" + std::to_string(i);
    result[key] = by.owner(key);
  }
  return result;
}

/// The event of the ring that the agent has now. It may be printed later than a response that shows
/// its effect.
json await_current_ring(agent& of) {
  const auto is_its_event = [fingerprint = of.fingerprint()](const std::string& line) {
    return line.starts_with("{\"event\":\"ring\"") &&
           json::parse(line)["fingerprint"].text() == fingerprint;
  };
  const auto line = of.child().wait_for_line(is_its_event, agent_patience);
  REQUIRE(line);
  return json::parse(*line);
}

}  // namespace

TEST_CASE("when an agent is killed only its keys move, and they move back when it restarts",
          "[agent]") {
  auto all = form_cluster(5);
  const auto before = owners_of_all(*all[0]);
  CHECK(owners_of_all(*all[4]) == before);
  std::string of_victim = "k";
  while (all[0]->owner(of_victim) != "n2")
    of_victim += 'k';
  const auto replicas = all[0]->run_command("owners " + of_victim + " 2")["owners"];
  const auto fingerprint = all[0]->fingerprint();

  const auto address = GENERATE(true, false) ? all[2]->address() : any_port();
  all[2]->kill();
  all.erase(all.begin() + 2);
  for (auto& survivor : all)
    survivor->wait_for_event("failed", "n2");
  await_agreement(all, 4);
  for (const auto& [key, owner] : owners_of_all(*all[0])) {
    if (before.at(key) != "n2") CHECK(owner == before.at(key));
    CHECK(owner != "n2");
  }
  CHECK(all[0]->owner(of_victim) == replicas[1].text());

  all.push_back(
      std::make_unique<agent>("n2", agent::words{all[0]->address()}, agent::words{}, address));
  await_agreement(all, 5);
  check_events(all, "n2", {"joined", "failed", "joined"});
  check_only_joins(all, {"n2"});
  CHECK(all[0]->fingerprint() == fingerprint);
  CHECK(owners_of_all(*all[4]) == before);
}

TEST_CASE("an agent that leaves is reported as left and never as failed", "[agent]") {
  auto all = form_cluster(4);
  const auto word = GENERATE(as<std::string>{}, "leave", "SIGTERM", "SIGINT");
  auto gone = std::move(all.back());
  all.pop_back();
  if (word == "leave") {
    gone->child().write("leave\n");
  } else {
    gone->child().signal(word == "SIGTERM" ? SIGTERM : SIGINT);
  }
  CHECK(gone->exit_code() == 0);
  const auto last = json::parse(gone->child().lines().back());
  const auto& response =
      last.has("left") ? last
                       : json::parse(*gone->child().wait_for_line(
                             [](const std::string& line) { return line.starts_with("{\"left\""); },
                             agent_patience));
  CHECK(response["left"].boolean());
  CHECK(response["acknowledged"].number() >= 1);
  for (auto& each : all)
    each->wait_for_event("left", "n3");
  await_agreement(all, 3);
  check_events(all, "n3", {"joined", "updated", "left"});
  check_only_joins(all, {"n3"});
}

TEST_CASE("a paused process is reported as failed, and rejoins when it resumes", "[agent]") {
  auto all = form_cluster(4);
  const auto fingerprint = all[0]->fingerprint();
  auto& stopped = *all[1];
  stopped.child().signal(SIGSTOP);
  for (auto& each : all) {
    if (each.get() != &stopped) each->wait_for_event("failed", "n1");
  }
  stopped.child().signal(SIGCONT);
  await_agreement(all, 4);
  CHECK(all[0]->fingerprint() == fingerprint);
  check_events(all, "n1", {"joined", "failed", "joined"});
  check_only_joins(all, {"n1"});  // The agent suspected no peer when it woke.
}

TEST_CASE("metadata and weight changes at run time reach other members", "[agent]") {
  auto all = form_cluster(3, {"--metadata", "before", "--zone", "z1"});
  CHECK(all[1]->run_command("set-meta after all")["ok"].boolean());
  const auto updated = all[0]->wait_for_event("updated", "n1");
  CHECK(updated["member"]["meta"].text() == "after all");
  CHECK(updated["member"]["zone"].text() == "z1");
  const auto since = all[0]->line_count();
  CHECK(all[1]->run_command("set-weight 0")["ok"].boolean());
  CHECK(all[0]->wait_for_event("updated", "n1", since)["member"]["weight"].number() == 0);
  await_agreement(all, 3);
  for (const auto& [key, owner] : owners_of_all(*all[0]))
    CHECK(owner != "n1");
  CHECK(all[1]->run_command("set-weight 0.005").has("error"));
  CHECK(all[1]->run_command("set-meta " + std::string(16385, 'x')).has("error"));
}

TEST_CASE("direct, reliable and broadcast messages are printed as events by their receivers",
          "[agent]") {
  auto all = form_cluster(3);
  const auto await_message = [&](std::size_t by, const std::string& text) {
    const auto line = all[by]->child().wait_for_line(
        [&](const std::string& each) {
          return each.starts_with("{\"event\":\"message\"") &&
                 json::parse(each)["text"].text() == text;
        },
        agent_patience);
    if (!line) throw std::runtime_error("never received: " + text);
    return json::parse(*line);
  };
  CHECK(all[1]->run_command("send n0 by datagram, \xff\xe2\x82\xac")["ok"].boolean());
  const auto direct = await_message(0, "by datagram, \uFFFD\u20AC");
  CHECK(direct["from"].text() == "n1");
  CHECK(direct["kind"].text() == "direct");
  CHECK(direct["t"].number() > 1.6e9);
  const std::string large(200'000, 'x');
  CHECK(all[2]->run_command("send-reliably n0 " + large)["ok"].boolean());
  CHECK(await_message(0, large)["kind"].text() == "reliable");
  for (const auto* words : {"send", "send-reliably", "send  text"}) {
    const std::string error = all[0]->run_command(words)["error"].text();
    CHECK(error == "missing recipient: expected a member name followed by the message text");
  }
  CHECK(all[0]->run_command("broadcast to all of you")["ok"].boolean());
  for (const std::size_t each : {std::size_t{1}, std::size_t{2}}) {
    CHECK(await_message(each, "to all of you")["kind"].text() == "broadcast");
    CHECK(await_message(each, "to all of you")["from"].text() == "n0");
  }
}

TEST_CASE("an agent that is unready, draining or unhealthy owns no keys but remains a member",
          "[agent]") {
  agent first("n0");
  agent second("n1", {first.address()}, {"--not-ready"});
  const auto phase = [&] {
    const json members = first.run_command("members")["members"];
    return members.size() < 2 ? std::string() : members[1]["phase"].text();
  };
  const auto reaches = [&](const std::string& wanted) {
    return eventually([&] { return phase() == wanted; });
  };
  const auto owns_keys = [&] {
    for (int i = 0; i < 100; ++i) {
      if (first.owner("key-" + std::to_string(i)) == "n1") return true;
    }
    return false;
  };
  REQUIRE(reaches("joining"));
  CHECK_FALSE(owns_keys());
  CHECK(second.run_command("uncordon")["ok"].boolean());
  REQUIRE(reaches("serving"));
  CHECK(owns_keys());
  CHECK(second.run_command("drain")["ok"].boolean());
  REQUIRE(reaches("draining"));
  CHECK_FALSE(owns_keys());
  CHECK(second.run_command("uncordon")["ok"].boolean());
  REQUIRE(reaches("serving"));
  CHECK(second.run_command("health bad")["ok"].boolean());
  REQUIRE(reaches("draining"));
  CHECK_FALSE(owns_keys());
  CHECK(second.run_command("set-service 10.0.0.9:80")["ok"].boolean());
  first.wait_for_event("updated", "n1");
  CHECK(first.count_events("failed", "n1") == 0);
  CHECK(first.count_events("left", "n1") == 0);
}

TEST_CASE(
    "the agreement command counts agreeing peers, and the tombstones command lists departures",
    "[agent]") {
  auto all = form_cluster(3);
  const auto agreement = [&] { return all[0]->run_command("agreement")["agreement"]; };
  CHECK(eventually([&] { return agreement()["agreeing"].number() == 2; }));
  CHECK(agreement()["unheard"].number() == 0);
  CHECK(agreement()["fingerprint"].text() == all[0]->fingerprint());
  CHECK(agreement()["agreed_ms"].number() >= 0);
  all[2]->kill();
  all[0]->wait_for_event("failed", "n2");
  const auto tombstone = [&] { return all[0]->run_command("tombstones")["tombstones"]; };
  REQUIRE(eventually([&] { return tombstone().size() == 1; }));
  CHECK(tombstone()[0]["name"].text() == "n2");
  CHECK(tombstone()[0]["state"].text() == "failed");
  CHECK(all[0]->run_command("force-leave n2")["ok"].boolean());
  CHECK(eventually([&] { return tombstone()[0]["state"].text() == "left"; }));
}

TEST_CASE("member events carry the member's fields, and ring events the ring's checksum",
          "[agent]") {
  auto all = form_cluster(2, {"--service", "10.9.8.7:80", "--weight", "2.5"});
  const auto joined = all[0]->wait_for_event("joined", "n1");
  CHECK(joined["t"].number() > 1.6e9);
  const auto& member = joined["member"];
  CHECK(member["address"].text() == all[1]->address());
  CHECK(member["service"].text() == "10.9.8.7:80");
  CHECK(member["weight"].number() == 2.5);
  CHECK(member["epoch"].number() > 0);
  CHECK(member["incarnation"].number() >= 1);
  CHECK(member["state"].text() == "alive");
  const auto ring = await_current_ring(*all[0]);
  CHECK(ring["fingerprint"].text().size() == 16);
  CHECK(ring["members"].number() == 2);
  CHECK(ring["moved"].number() > 0.3);
  CHECK(ring["moved"].number() < 0.7);
}

TEST_CASE("invalid UTF-8 in names and keys is printed as U+FFFD", "[agent]") {
  const std::string odd = "n\xff\x80\xc3(\"\\\x01\xe2\x82\xac";
  const std::string printed = "n\uFFFD\uFFFD\uFFFD(\"\\\x01\u20AC";
  agent first("n0");
  agent second(odd, {first.address()});
  first.wait_for_event("joined", printed);
  const auto response = first.run_command("owner \xfe \xc0\xaf");
  CHECK(response["key"].text() == "\uFFFD \uFFFD\uFFFD");
  CHECK(first.run_command("@\xff fingerprint")["id"].text() == "\uFFFD");
  bool found = false;
  const auto members = first.run_command("members")["members"];
  for (const auto& each : members.items())
    found = found || each["name"].text() == printed;
  CHECK(found);
}

TEST_CASE("an agent whose stdout is not read stays a member, and leaves on SIGTERM", "[agent]") {
  auto all = form_cluster(3);
  auto& stuck = *all[2];
  std::string many;
  for (int i = 0; i < 4000; ++i)
    many += "members\n";  // Far more responses than a pipe holds.
  stuck.child().write(many);
  agent late("late", {all[0]->address()});
  all[0]->wait_for_event("joined", "late");
  all[1]->wait_for_event("joined", "late");
  CHECK(all[0]->count_events("failed", "n2") == 0);
  stuck.child().signal(SIGTERM);
  // We don't call exit_code(), which would drain the pipe and so unblock the agent.
  all[0]->wait_for_event("left", "n2");
}

namespace {

struct name_collision {
  agent::words placement;
  std::string first, second;  ///< Two names that the placement can't tell apart.
  std::string explanation;    ///< The text of the warning about them.
};

std::vector<name_collision> name_collisions() {
  std::vector<name_collision> all{{{"--placement=classic", "--label={node}{i}"},
                                   "a",
                                   "a1",
                                   "\"a1\" and \"a\" can have identical virtual node labels"}};
#if defined(LIFERING_COMPAT)
  all.push_back(
      {{"--placement=haproxy:key=addr"},
       "10.0.0.1:1",
       "10.0.0.1:2",
       "\"10.0.0.1:1\" and \"10.0.0.1:2\" both map to server identity \"10.0.0.1:0\", so"});
#endif
  return all;
}

/// How often the agent has logged the warning, once that is `wanted` times or the wait is over.
std::size_t await_warning_count(agent& of, const std::string& explanation, std::size_t wanted) {
  const auto end = process::clock::now() + agent_patience;
  for (;;) {
    of.run_command("fingerprint");
    const std::string& log = of.child().errors();
    std::size_t times = 0;
    for (auto at = log.find(explanation); at != log.npos; at = log.find(explanation, at + 1))
      ++times;
    if (times >= wanted || process::clock::now() > end) return times;
  }
}

}  // namespace

TEST_CASE(
    "if two member names collide in the placement, the agent warns once, and again if the "
    "collision recurs",
    "[agent]") {
  for (const auto& [placement, first, second, explanation] : name_collisions()) {
    CAPTURE(first);
    agent one(first, {}, placement);
    agent other("10.0.0.2:1", {one.address()}, placement);
    one.wait_for_event("joined", other.name());
    // A new weight would be no event of its own if it came with the end of the phase `joining`.
    REQUIRE(eventually([&] { return one.stat("ring_nodes") == 2; }));
    auto words = placement;
    words.push_back("--log=error");
    agent duplicate(second, {one.address()}, words);
    CHECK(await_warning_count(one, explanation, 1) == 1);
    CHECK(one.child().errors().find("Z warning ") != std::string::npos);

    // Later rings don't repeat the warning; a ring without the duplicate resets it.
    const auto since = one.line_count();
    CHECK(other.run_command("set-weight 2")["ok"].boolean());
    one.wait_for_event("updated", other.name(), since);
    CHECK(duplicate.run_command("drain")["ok"].boolean());
    one.wait_for_event("updated", duplicate.name(), since);
    CHECK(await_warning_count(one, explanation, 1) == 1);
    CHECK(duplicate.run_command("uncordon")["ok"].boolean());
    CHECK(await_warning_count(one, explanation, 2) == 2);
    CHECK(await_warning_count(duplicate, explanation, 0) == 0);  // Its log has no warnings.
  }
}

#if defined(LIFERING_COMPAT)
TEST_CASE("an agent that has left logs no warning about unowned keys", "[agent]") {
  agent one("one", {}, {"--placement=redis_slots"});
  one.child().write("leave\n");
  CHECK(one.exit_code() == 0);
  CHECK(one.child().errors().empty());
}
#endif

TEST_CASE("after SIGTERM an agent exits only when all members have removed it from their rings",
          "[agent]") {
  auto all = form_cluster(4);
  const auto without = all[0]->fingerprint();
  agent last("last", {all[0]->address()}, {"--named-service", "http=h:80"});
  REQUIRE(eventually([&] {
    return last.run_command("connectivity")["connectivity"].text() == "joined" &&
           last.member_count() == 5;
  }));
  CHECK(last.run_command("await-agreement 60000")["lagging"].size() == 0);
  CHECK(last.run_command("agreement")["agreement"]["peers"][3]["fingerprint"].text() ==
        last.fingerprint());
  CHECK(all[3]->run_command("members")["members"][0]["services"]["http"].text() == "h:80");
  CHECK(all[3]->fingerprint() != without);
  last.child().signal(SIGTERM);
  CHECK(last.exit_code() == 0);
  for (auto& each : all)
    CHECK(each->fingerprint() == without);
}

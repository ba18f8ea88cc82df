// Agents as separate processes on real sockets, as an operator sees them.
#include <signal.h>

#include <map>

#include "support/catch.hpp"
#include "support/stories.hpp"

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

/// The event of the ring that the agent has now. It may be printed later than an answer that shows
/// its effect.
json await_current_ring(agent& of) {
  const auto is_its_event = [fingerprint = of.fingerprint()](const std::string& line) {
    return line.starts_with("{\"event\":\"ring\"") &&
           json::parse(line)["fingerprint"].text() == fingerprint;
  };
  const auto line = of.own().wait_for_line(is_its_event, agent_patience);
  REQUIRE(line);
  return json::parse(*line);
}

}  // namespace

TEST_CASE("a killed agent's keys alone move, and come back with it", "[agent]") {
  auto all = form_cluster(5);
  const auto before = owners_of_all(*all[0]);
  CHECK(owners_of_all(*all[4]) == before);
  std::string of_victim = "k";
  while (all[0]->owner(of_victim) != "n2")
    of_victim += 'k';
  const auto replicas = all[0]->ask("owners " + of_victim + " 2")["owners"];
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
  check_stories(all, "n2", {"joined", "failed", "joined"});
  check_nothing_else(all, {"n2"});
  CHECK(all[0]->fingerprint() == fingerprint);
  CHECK(owners_of_all(*all[4]) == before);
}

TEST_CASE("an agent that leaves is reported as left and never as failed", "[agent]") {
  auto all = form_cluster(4);
  const auto word = GENERATE(as<std::string>{}, "leave", "SIGTERM", "SIGINT");
  auto gone = std::move(all.back());
  all.pop_back();
  if (word == "leave") {
    gone->own().write("leave\n");
  } else {
    gone->own().signal(word == "SIGTERM" ? SIGTERM : SIGINT);
  }
  CHECK(gone->exit_code() == 0);
  const auto last = json::parse(gone->own().lines().back());
  const auto& answer =
      last.has("left") ? last
                       : json::parse(*gone->own().wait_for_line(
                             [](const std::string& line) { return line.starts_with("{\"left\""); },
                             agent_patience));
  CHECK(answer["left"].boolean());
  CHECK(answer["acknowledged"].number() >= 1);
  for (auto& each : all)
    each->wait_for_event("left", "n3");
  await_agreement(all, 3);
  check_stories(all, "n3", {"joined", "updated", "left"});
  check_nothing_else(all, {"n3"});
}

TEST_CASE("a stopped process is reported as failed, and comes back when it goes on", "[agent]") {
  auto all = form_cluster(4);
  const auto fingerprint = all[0]->fingerprint();
  auto& stopped = *all[1];
  stopped.own().signal(SIGSTOP);
  for (auto& each : all) {
    if (each.get() != &stopped) each->wait_for_event("failed", "n1");
  }
  stopped.own().signal(SIGCONT);
  await_agreement(all, 4);
  CHECK(all[0]->fingerprint() == fingerprint);
  check_stories(all, "n1", {"joined", "failed", "joined"});
  check_nothing_else(all, {"n1"});  // The agent suspected no peer when it woke.
}

TEST_CASE("metadata and weight are changed at run time and seen by all", "[agent]") {
  auto all = form_cluster(3, {"--meta", "before", "--zone", "z1"});
  CHECK(all[1]->ask("set-meta after all")["ok"].boolean());
  const auto updated = all[0]->wait_for_event("updated", "n1");
  CHECK(updated["member"]["meta"].text() == "after all");
  CHECK(updated["member"]["zone"].text() == "z1");
  const auto since = all[0]->line_count();
  CHECK(all[1]->ask("set-weight 0")["ok"].boolean());
  CHECK(all[0]->wait_for_event("updated", "n1", since)["member"]["weight"].number() == 0);
  await_agreement(all, 3);
  for (const auto& [key, owner] : owners_of_all(*all[0]))
    CHECK(owner != "n1");
  CHECK(all[1]->ask("set-weight 0.005").has("error"));
  CHECK(all[1]->ask("set-meta " + std::string(16385, 'x')).has("error"));
}

TEST_CASE("messages of each kind are events at their receivers", "[agent]") {
  auto all = form_cluster(3);
  const auto heard = [&](std::size_t by, const std::string& text) {
    const auto line = all[by]->own().wait_for_line(
        [&](const std::string& each) {
          return each.starts_with("{\"event\":\"message\"") &&
                 json::parse(each)["text"].text() == text;
        },
        agent_patience);
    if (!line) throw std::runtime_error("never heard: " + text);
    return json::parse(*line);
  };
  CHECK(all[1]->ask("send n0 by datagram, \xff\xe2\x82\xac")["ok"].boolean());
  const auto direct = heard(0, "by datagram, \uFFFD\u20AC");
  CHECK(direct["from"].text() == "n1");
  CHECK(direct["kind"].text() == "direct");
  CHECK(direct["t"].number() > 1.6e9);
  const std::string large(200'000, 'x');
  CHECK(all[2]->ask("send-reliably n0 " + large)["ok"].boolean());
  CHECK(heard(0, large)["kind"].text() == "reliable");
  for (const auto* words : {"send", "send-reliably", "send  text"}) {
    const std::string error = all[0]->ask(words)["error"].text();
    CHECK(error == "missing recipient: expected a member name followed by the message text");
  }
  CHECK(all[0]->ask("broadcast to all of you")["ok"].boolean());
  for (const std::size_t each : {std::size_t{1}, std::size_t{2}}) {
    CHECK(heard(each, "to all of you")["kind"].text() == "broadcast");
    CHECK(heard(each, "to all of you")["from"].text() == "n0");
  }
}

TEST_CASE("an agent that isn't ready, drains or is unhealthy owns nothing and stays a member",
          "[agent]") {
  agent first("n0");
  agent second("n1", {first.address()}, {"--not-ready"});
  const auto phase = [&] {
    const json members = first.ask("members")["members"];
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
  CHECK(second.ask("uncordon")["ok"].boolean());
  REQUIRE(reaches("serving"));
  CHECK(owns_keys());
  CHECK(second.ask("drain")["ok"].boolean());
  REQUIRE(reaches("draining"));
  CHECK_FALSE(owns_keys());
  CHECK(second.ask("uncordon")["ok"].boolean());
  REQUIRE(reaches("serving"));
  CHECK(second.ask("health bad")["ok"].boolean());
  REQUIRE(reaches("draining"));
  CHECK_FALSE(owns_keys());
  CHECK(second.ask("set-service 10.0.0.9:80")["ok"].boolean());
  first.wait_for_event("updated", "n1");
  CHECK(first.count_events("failed", "n1") == 0);
  CHECK(first.count_events("left", "n1") == 0);
}

TEST_CASE("agreement and tombstones tell what the others hold and who is gone", "[agent]") {
  auto all = form_cluster(3);
  const auto agreement = [&] { return all[0]->ask("agreement")["agreement"]; };
  CHECK(eventually([&] { return agreement()["agreeing"].number() == 2; }));
  CHECK(agreement()["unheard"].number() == 0);
  CHECK(agreement()["fingerprint"].text() == all[0]->fingerprint());
  CHECK(agreement()["agreed_ms"].number() >= 0);
  all[2]->kill();
  all[0]->wait_for_event("failed", "n2");
  const auto tombstone = [&] { return all[0]->ask("tombstones")["tombstones"]; };
  REQUIRE(eventually([&] { return tombstone().size() == 1; }));
  CHECK(tombstone()[0]["name"].text() == "n2");
  CHECK(tombstone()[0]["state"].text() == "failed");
  CHECK(all[0]->ask("force-leave n2")["ok"].boolean());
  CHECK(eventually([&] { return tombstone()[0]["state"].text() == "left"; }));
}

TEST_CASE("events carry what they are about, and rings their fingerprint", "[agent]") {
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

TEST_CASE("bytes of names and keys that are no UTF-8 are printed as U+FFFD", "[agent]") {
  const std::string odd = "n\xff\x80\xc3(\"\\\x01\xe2\x82\xac";
  const std::string printed = "n\uFFFD\uFFFD\uFFFD(\"\\\x01\u20AC";
  agent first("n0");
  agent second(odd, {first.address()});
  first.wait_for_event("joined", printed);
  const auto answer = first.ask("owner \xfe \xc0\xaf");
  CHECK(answer["key"].text() == "\uFFFD \uFFFD\uFFFD");
  CHECK(first.ask("@\xff fingerprint")["id"].text() == "\uFFFD");
  bool found = false;
  const auto members = first.ask("members")["members"];
  for (const auto& each : members.items())
    found = found || each["name"].text() == printed;
  CHECK(found);
}

TEST_CASE("an agent whose reader is stuck stays a member, and ends when told to", "[agent]") {
  auto all = form_cluster(3);
  auto& stuck = *all[2];
  std::string many;
  for (int i = 0; i < 4000; ++i)
    many += "members\n";  // Far more answers than a pipe holds.
  stuck.own().write(many);
  agent late("late", {all[0]->address()});
  all[0]->wait_for_event("joined", "late");
  all[1]->wait_for_event("joined", "late");
  CHECK(all[0]->count_events("failed", "n2") == 0);
  stuck.own().signal(SIGTERM);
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
    of.ask("fingerprint");
    const std::string& log = of.own().errors();
    std::size_t times = 0;
    for (auto at = log.find(explanation); at != log.npos; at = log.find(explanation, at + 1))
      ++times;
    if (times >= wanted || process::clock::now() > end) return times;
  }
}

}  // namespace

TEST_CASE("members that the placement can't tell apart are warned of, once each time", "[agent]") {
  for (const auto& [placement, first, second, explanation] : name_collisions()) {
    CAPTURE(first);
    agent one(first, {}, placement);
    agent other("10.0.0.2:1", {one.address()}, placement);
    one.wait_for_event("joined", other.name());
    auto words = placement;
    words.push_back("--log=error");
    agent duplicate(second, {one.address()}, words);
    CHECK(await_warning_count(one, explanation, 1) == 1);
    CHECK(one.own().errors().find("Z warning ") != std::string::npos);

    // Later rings don't repeat the warning; a ring without the duplicate resets it.
    const auto since = one.line_count();
    CHECK(other.ask("set-weight 2")["ok"].boolean());
    one.wait_for_event("updated", other.name(), since);
    CHECK(duplicate.ask("drain")["ok"].boolean());
    one.wait_for_event("updated", duplicate.name(), since);
    CHECK(await_warning_count(one, explanation, 1) == 1);
    CHECK(duplicate.ask("uncordon")["ok"].boolean());
    CHECK(await_warning_count(one, explanation, 2) == 2);
    CHECK(await_warning_count(duplicate, explanation, 0) == 0);  // Its log has no warnings.
  }
}

#if defined(LIFERING_COMPAT)
TEST_CASE("an agent that has left is not warned of the keys that nobody owns then", "[agent]") {
  agent one("one", {}, {"--placement=redis_slots"});
  one.own().write("leave\n");
  CHECK(one.exit_code() == 0);
  CHECK(one.own().errors().empty());
}
#endif

TEST_CASE("after SIGTERM an agent exits only when no ring has it any more", "[agent]") {
  auto all = form_cluster(4);
  const auto without = all[0]->fingerprint();
  agent last("last", {all[0]->address()}, {"--no-serve-alone", "--named-service", "http=h:80"});
  REQUIRE(eventually([&] {
    return last.ask("connectivity")["connectivity"].text() == "joined" && last.member_count() == 5;
  }));
  CHECK(last.ask("await-agreement 60000")["lagging"].size() == 0);
  CHECK(last.ask("agreement")["agreement"]["peers"][3]["fingerprint"].text() == last.fingerprint());
  CHECK(all[3]->ask("members")["members"][0]["services"]["http"].text() == "h:80");
  CHECK(all[3]->fingerprint() != without);
  last.own().signal(SIGTERM);
  CHECK(last.exit_code() == 0);
  for (auto& each : all)
    CHECK(each->fingerprint() == without);
}

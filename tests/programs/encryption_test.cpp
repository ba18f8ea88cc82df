// The agent's flags and commands for keys. tests/core/net has rollouts and rotations under load.
#include "support/assertions/catch.hpp"
#include "support/processes/agent.hpp"
#include "support/processes/key_file.hpp"

using namespace lifering_test;

namespace {

void require_ok(agent& who, const std::string& command) {
  const auto response = who.run_command(command);
  INFO(who.name() << ": " << (response.has("error") ? response["error"].text() : ""));
  REQUIRE(response.has("ok"));
}

}  // namespace

TEST_CASE(
    "in every encryption mode, an agent logs a message if peers can't reach its advertised address",
    "[agent][encryption][long]") {
  // Encryption is rolled out member by member, so the newcomer's mode may be a step ahead.
  const auto modes = GENERATE(table<std::string, std::string>({{"plain", "plain"},
                                                               {"off", "off"},
                                                               {"off", "accept"},
                                                               {"accept", "off"},
                                                               {"require", "require"}}));
  const auto& [mode, newcomer_mode] = modes;
  const std::string where = GENERATE("a closed port", "no way to", "another's address");
  const key_file file(new_key());
  const auto encrypted = [&](const std::string& how, agent::words more) {
    if (how == "plain") return more;
    more.insert(more.end(), {"--key-file", file.path(), "--encryption", how});
    return more;
  };
  CAPTURE(std::get<0>(modes), std::get<1>(modes), where);
  const auto all = form_cluster(2, encrypted(mode, {}));
  // A documentation address. The agent is bound to loopback, so nothing is sent there.
  std::string address = "192.0.2.1:7946";
  if (where == "another's address") address = all[1]->address();
  if (where == "a closed port") {
    agent brief("brief");
    address = brief.address();
  }
  agent lost("lost", {all[0]->address()}, encrypted(newcomer_mode, {"--advertise", address}));
  const auto log = [&] { return lost.child().errors(); };
  eventually([&] { return log().find("the advertised address ") != std::string::npos; });
  CHECK_THAT(log(), Catch::Matchers::ContainsSubstring("the advertised address " + address + ' '));
  CHECK_THAT(log(), Catch::Matchers::ContainsSubstring(
                        "Advertise an address that other members can reach"));
  CHECK(lost.member_count() == 1);
  agent right("right", {all[1]->address()}, encrypted(newcomer_mode, {}));
  for (const auto& each : all) {
    right.wait_for_event("joined", each->name());
    each->wait_for_event("joined", "right");
    CHECK(each->member_count() == 3);
    CHECK(each->count_events("joined", "lost") == 0);
  }
  CHECK(right.count_events("joined", "lost") == 0);
}

TEST_CASE("no response, log line or error message contains an encryption key",
          "[agent][encryption]") {
  const std::string key = new_key();
  const std::string other = new_key();
  const key_file file(key);
  agent one("n0", {}, {"--key-file", file.path(), "--encryption", "require", "--log", "debug"});
  require_ok(one, "key add " + other);
  const std::vector<std::string> commands{"key add " + other,
                                          "key add " + key,
                                          "key add " + other.substr(0, 43),
                                          "key use " + other,
                                          "key remove " + key,
                                          "key " + key,
                                          "keys",
                                          key,
                                          "encryption " + key,
                                          "key add"};
  for (const auto& command : commands)
    one.run_command(command);
  for (const auto& line : one.child().lines()) {
    CHECK(line.find(key.substr(0, 40)) == std::string::npos);
    CHECK(line.find(other.substr(0, 40)) == std::string::npos);
  }
  CHECK(one.child().errors().find(key.substr(0, 40)) == std::string::npos);
  CHECK(one.child().errors().find(other.substr(0, 40)) == std::string::npos);
}

TEST_CASE("the agent rejects a world-readable key file, and --encryption require without a key",
          "[agent][encryption]") {
  const key_file file(new_key());
  file.set_mode(0604);
  const std::vector<std::string> words{LIFERING_AGENT, "--name",       "n",
                                       "--bind",       "127.0.0.1:0",  "--cluster",
                                       "test",         "--encryption", "require"};
  process without(words);
  CHECK(without.wait(agent_patience) == 2);
  CHECK(without.errors().find("--encryption require") != std::string::npos);
  auto with_file = words;
  with_file.insert(with_file.end(), {"--key-file", file.path()});
  process open_to_others(with_file);
  CHECK(open_to_others.wait(agent_patience) == 2);
  CHECK(open_to_others.errors().find(file.path()) != std::string::npos);
}

TEST_CASE("--key-file enables encryption by default, but adding a key at run time doesn't",
          "[agent][encryption]") {
  const key_file file(new_key());
  const auto mode_with = [](const agent::words& more) {
    return agent("n0", {}, more).run_command("keys")["encryption"].text();
  };
  CHECK(mode_with({"--key-file", file.path()}) == "require");
  CHECK(mode_with({"--key-file", file.path(), "--encryption", "off"}) == "off");
  agent without("n0");
  without.run_command("key add " + file.path());
  CHECK(without.run_command("keys")["keys"].size() == 1);
  CHECK(without.run_command("keys")["encryption"].text() == "off");
  for (const std::string mode : {"accept", "require", "off"}) {
    require_ok(without, "encryption " + mode);
    CHECK(without.run_command("keys")["encryption"].text() == mode);
  }
  require_ok(without, "key add " + new_key());
  const json ids = without.run_command("keys")["keys"];
  require_ok(without, "key use " + ids[1].text());
  require_ok(without, "key remove " + ids[0].text());
  CHECK(without.run_command("keys")["keys"].size() == 1);
  CHECK(without.run_command("keys")["keys"][0].text() == ids[1].text());
}

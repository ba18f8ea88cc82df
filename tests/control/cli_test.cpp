// The `lifering` program against agents.
#include <csignal>

#include "support.hpp"

using namespace lifering_test;

TEST_CASE("lifering steers an agent from its join to its leave") {
  const scratch_folder folder;
  const auto at = folder / "a.sock";
  agent first("a", {}, {"--control", at, "--tolerated-outage", "60000"});
  agent second("b\x1b[2J");
  process watch({LIFERING_CLI, "watch", "--at", at});
  int changes = 0;
  REQUIRE(eventually([&] {  // Until `watch` has connected.
    first.ask("set-meta " + std::to_string(++changes));
    return !watch.lines().empty();
  }));
  first.own().close_input();
  CHECK(ask_at(at, {"join", second.address()}).code == 0);
  CHECK_THAT(ask_at(at, {"members"}).out, Contains("\nb\\x1b[2J  "));
  CHECK(ask_at(at, {"owner", "--json", "--", "--k &+%"}).answer()["key"].text() == "--k &+%");

  CHECK(ask_at(at, {"log", "info"}).code == 0);
  CHECK(ask_at(at, {"drain", "--wait"}).code == 0);
  for (const char* key : {"1", "2", "3", "4", "5", "6", "7", "8"})
    CHECK(second.owner(key) == second.name());
  CHECK(eventually_logs(first, ": draining."));

  second.own().signal(SIGSTOP);
  const auto unconfirmed = ask_at(at, {"ready", "--wait", "--timeout=0.1", "--json"});
  CHECK(unconfirmed.code == 75);
  CHECK(unconfirmed.answer()["lagging"][0].text() == second.name());

  second.kill();
  const auto says_failed = [](const std::string& line) {
    return line.find("Z  failed") != line.npos;
  };
  REQUIRE(watch.wait_for_line(says_failed, agent_patience));
  CHECK(ask_at(at, {"forget", second.name()}).code == 0);
  CHECK(ask_at(at, {"forget", "nobody"}).code == 1);
  CHECK(ask_at(at, {"leave", "b"}).code == 2);
  CHECK(ask_at(at, {"leave"}).out == "a has left.\n");
  CHECK(first.exit_code() == 0);
  CHECK(watch.wait(agent_patience) == 75);
  CHECK(ask_at(at, {"members"}).code == 75);
}

TEST_CASE("lifering finds the only socket, and never guesses among several") {
  const scratch_folder folder;
  const auto owner = [&](const std::string& chosen) {
    return run_to_end({"/usr/bin/env", "XDG_RUNTIME_DIR=" + folder.path,
                       "LIFERING_CONTROL=" + chosen, LIFERING_CLI, "owner", "key"});
  };
  agent("crashed", {}, {"--control", folder / "lifering/a.sock"}).kill();
  agent("gone", {}, {"--control", folder / "lifering/gone.sock"}).kill();
  agent first("a", {}, {"--control", folder / "lifering/a.sock"});
  if (!std::filesystem::exists("/run/lifering")) CHECK(owner("").out == "a\n");
  agent second("b", {}, {"--control", folder / "lifering/b.sock"});
  CHECK_THAT(owner("").err, Contains("a.sock") && Contains("b.sock"));
  CHECK(owner(folder / "lifering/b.sock").out == "b\n");
}

TEST_CASE("the agent and its control address print a member in the same form") {
  const scratch_folder folder;
  agent only("a", {}, {"--control", folder / "a.sock", "--named-service", "http=h:80"});
  only.ask("members");
  const std::string start = R"({"members":[)";
  const auto line = only.own().wait_for_line(
      [&](const std::string& each) { return each.starts_with(start); }, agent_patience);
  // The control address adds fields of its own, so the member's closing brace is left off.
  const auto fields = line.value().substr(start.size(), line->rfind("}]}") - start.size());
  CHECK_THAT(fields, Contains(R"("weight":1,)") && Contains(R"("services":{"http":"h:80"})"));
  CHECK_THAT(ask_at(folder / "a.sock", {"members", "--json"}).out, Contains(fields));
}

TEST_CASE("lifering ring diff needs no member") {
  CHECK(run_to_end({LIFERING_CLI, "ring", "diff", "--from", "a,b", "--to", "a,b,c"}).out ==
        "0.166512\ta\tc\n0.166969\tb\tc\n0.333481\ttotal\n");
}

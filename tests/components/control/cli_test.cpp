// The `lifering` program against agents.
#include <sys/resource.h>
#include <unistd.h>

#include <algorithm>
#include <csignal>

#include "base/system/descriptor.hpp"
#include "control/json.hpp"
#include "control/server/listening_socket.hpp"
#include "support.hpp"
#include "support/assertions/sanitized.hpp"
#include "support/assertions/skipped.hpp"
#include "support/members/own_host.hpp"
#include "support/processes/key_file.hpp"

using namespace lifering_test;

TEST_CASE("the CLI can make an agent join a cluster, drain, force-leave a failed peer and leave") {
  const scratch_directory directory;
  const auto at = directory / "a.sock";
  agent first("a", {}, {"--control", at, "--tolerated-outage", "60000"});
  agent second("b\x1b[2J");
  process watch({LIFERING_CLI, "watch", "--at", at});
  int changes = 0;
  REQUIRE(eventually([&] {  // Until `watch` has connected.
    first.run_command("set-meta " + std::to_string(++changes));
    return !watch.lines().empty();
  }));
  first.child().close_input();
  CHECK(run_cli_at(at, {"join", second.address()}).code == 0);
  CHECK_THAT(run_cli_at(at, {"members"}).out, ContainsSubstring("\nb\\x1b[2J  "));
  CHECK(run_cli_at(at, {"owner", "--json", "--", "--k &+%"}).json_output()["key"].text() ==
        "--k &+%");

  CHECK(run_cli_at(at, {"log", "info"}).code == 0);
  CHECK(run_cli_at(at, {"drain", "--wait"}).code == 0);
  for (const char* key : {"1", "2", "3", "4", "5", "6", "7", "8"})
    CHECK(second.owner(key) == second.name());
  CHECK(eventually_logs(first, ": draining."));
  CHECK(eventually_logs(first, "Control request from user " + std::to_string(::getuid())));

  second.child().signal(SIGSTOP);
  const auto unconfirmed = run_cli_at(at, {"uncordon", "--wait", "--timeout=0.1", "--json"});
  CHECK(unconfirmed.code == 75);
  CHECK(unconfirmed.json_output()["lagging"][0].text() == second.name());

  second.kill();
  const auto is_failed_event = [](const std::string& line) {
    return line.find("Z  failed") != line.npos;
  };
  REQUIRE(watch.wait_for_line(is_failed_event, agent_patience));
  CHECK(run_cli_at(at, {"force-leave", second.name()}).code == 0);
  CHECK(run_cli_at(at, {"force-leave", "nobody"}).code == 1);
  CHECK(run_cli_at(at, {"leave", "b"}).code == 2);
  CHECK(run_cli_at(at, {"leave"}).out == "a has left.\n");
  CHECK(first.exit_code() == 0);
  CHECK(watch.wait(agent_patience) == 75);
  CHECK(run_cli_at(at, {"members"}).code == 75);
}

TEST_CASE("lifering pins keys to another member, and looks up owners on a service ring") {
  const scratch_directory directory;
  const auto at = directory / "a.sock";
  agent first("a", {}, {"--control", at, "--tolerated-outage", "60000", "--pin", "acme"});
  agent second("b", {}, {"--named-service", "history=b:1", "--tolerated-outage", "60000"});
  REQUIRE(run_cli_at(at, {"join", second.address(), "--timeout=60"}).code == 0);
  CHECK_THAT(run_cli_at(at, {"pins"}).out, ContainsSubstring("\nacme  a "));

  CHECK(run_cli_at(at, {"pin", "acme", "b", "--timeout=60"}).code == 0);
  CHECK(second.owner("acme") == "b");
  CHECK(run_cli_at(at, {"dedicate", "b", "--timeout=60"}).code == 0);
  for (const char* key : {"1", "2", "3", "4", "5", "6", "7", "8"})
    CHECK(second.owner(key) == "a");
  CHECK(run_cli_at(at, {"owner", "1", "--ring", "history"}).out == "b\n");
  CHECK_THAT(run_cli_at(at, {"pins"}).out, ContainsSubstring("Dedicated members: b"));

  CHECK(run_cli_at(at, {"owner", "1", "--ring", "nothing"}).code == 1);
  CHECK(run_cli_at(at, {"pin", "1", "a", "--ring", "history"}).code == 2);
  const auto needless = run_cli_at(at, {"unpin", "1", "--timeout=60"});
  CHECK(needless.code == 0);
  CHECK_THAT(needless.out, ContainsSubstring("1 was not pinned"));
  CHECK(run_cli_at(at, {"pin", "\xfe", "b", "--timeout=60"}).code == 0);
  CHECK_THAT(run_cli_at(at, {"pins", "--json"}).out,
             ContainsSubstring(R"("\\xfe")", Catch::CaseSensitive::No));
  CHECK(run_cli_at(at, {"drain", "--ring", "history"}).code == 2);
  CHECK(run_cli_at(at, {"unpin", "acme", "--timeout=60"}).code == 0);
  CHECK(second.owner("acme") == "a");
}

TEST_CASE("a pin survives the crash of an agent that has a pins file") {
  const scratch_directory directory;
  const auto at = directory / "a.sock";
  const agent::words flags{"--control", at, "--pins-file", directory / "pins"};
  {
    agent crashing("a", {}, flags);
    REQUIRE(run_cli_at(at, {"pin", "acme", "a", "--timeout=60"}).code == 0);
    crashing.child().signal(SIGKILL);
    REQUIRE(crashing.child().wait(agent_patience));
  }
  const agent restarted("a", {}, flags);
  CHECK_THAT(run_cli_at(at, {"pins"}).out, ContainsSubstring("\nacme  a "));
}

TEST_CASE("lifering uses the only live control socket, and fails if there are several") {
  const scratch_directory directory;
  const auto owner = [&](const std::string& chosen) {
    return run_to_end({"/usr/bin/env", "XDG_RUNTIME_DIR=" + directory.path,
                       "LIFERING_CONTROL=" + chosen, LIFERING_CLI, "owner", "key"});
  };
  agent("crashed", {}, {"--control", directory / "lifering/a.sock"}).kill();
  agent("gone", {}, {"--control", directory / "lifering/gone.sock"}).kill();
  agent first("a", {}, {"--control", directory / "lifering/a.sock"});
  if (!std::filesystem::exists("/run/lifering")) CHECK(owner("").out == "a\n");
  agent second("b", {}, {"--control", directory / "lifering/b.sock"});
  CHECK_THAT(owner("").err, ContainsSubstring("a.sock") && ContainsSubstring("b.sock"));
  CHECK(owner(directory / "lifering/b.sock").out == "b\n");
}

TEST_CASE("the agent and its control address print a member in the same form") {
  const scratch_directory directory;
  agent only("a", {}, {"--control", directory / "a.sock", "--named-service", "http=h:80"});
  // The incarnation increases just after the member has begun to serve.
  REQUIRE(eventually(
      [&] { return only.run_command("members")["members"][0]["incarnation"].number() == 2; }));
  const std::string start = R"({"members":[)";
  const auto line = only.child().wait_for_line(
      [&](const std::string& each) {
        return each.starts_with(start) && each.find(R"("incarnation":2)") != std::string::npos;
      },
      agent_patience);
  // The control address appends more fields, so the member's closing brace is omitted.
  const auto fields = line.value().substr(start.size(), line->rfind("}]}") - start.size());
  CHECK_THAT(fields, ContainsSubstring(R"("weight":1,)") &&
                         ContainsSubstring(R"("services":{"http":"h:80"})"));
  CHECK_THAT(run_cli_at(directory / "a.sock", {"members", "--json"}).out,
             ContainsSubstring(fields));

  const std::string output = run_to_end({LIFERING_AGENT, "--version"}).out;
  const std::string version = output.substr(output.find(' ') + 1);  // With the end of the line.
  CHECK_THAT(run_cli_at(directory / "a.sock", {"members"}).out,
             ContainsSubstring("  VERSION\n") && ContainsSubstring("  " + version));
}

TEST_CASE(
    "`lifering ring diff` prints the share of keys that would move, without a running cluster") {
  CHECK(run_to_end({LIFERING_CLI, "ring", "diff", "--from", "a,b", "--to", "a,b,c"}).out ==
        "0.171570\ta\tc\n0.166870\tb\tc\n0.338440\ttotal\n");
}

TEST_CASE("the CLI can read with the read-only token, but changes require the control token") {
  const key_file control_token(new_key());
  const key_file read_token(new_key());
  const auto at = any_port().substr(0, any_port().find(':')) + ":17947";
  agent first("a", {},
              {"--control", at, "--control-token-file", control_token.path(),
               "--control-read-token-file", read_token.path()});
  CHECK_THAT(run_cli_at(at, {"members"}).err, ContainsSubstring("requires a bearer token"));
  CHECK(run_cli_at(at, {"owner", "key", "--control-token-file", read_token.path()}).out == "a\n");
  CHECK_THAT(run_cli_at(at, {"drain", "--control-token-file", read_token.path()}).err,
             ContainsSubstring("is read-only"));
  CHECK(run_cli_at(at, {"drain", "--control-token-file", control_token.path()}).code == 0);
}

TEST_CASE("a suggested command quotes the member's name safely for a shell") {
  const std::string name = GENERATE("-a b;echo $(echo x)'*", "a'\\\n\x1b`echo x`");
  const scratch_directory directory;
  agent first("a", {}, {"--control", directory / "a.sock"});
  agent second("b", {first.address()}, {"--name=" + name});
  REQUIRE(eventually([&] { return run_cli_at(directory / "a.sock", {"status"}).code == 0; }));
  // The failure of a member that has not served yet is no fault.
  REQUIRE(eventually(
      [&] { return !run_cli_at(directory / "a.sock", {"members"}).out.contains("joining"); }));
  second.kill();
  first.wait_for_event("failed", name);
  const auto output = run_cli_at(directory / "a.sock", {"status"}).out;
  REQUIRE_THAT(output, ContainsSubstring("For details, run: "));
  const std::string show_words = R"(lifering() { printf '<%s>' "$@"; echo; }; )";
  CHECK(run_to_end({"/bin/bash", "-c", show_words + output.substr(output.find("run: ") + 5)}).out ==
        (name.starts_with('-') ? "<why><--><" : "<why><") + name + ">\n");
}

TEST_CASE(
    "a rolling restart is rejected if a member name is unsafe in a shell, or no peer can take over "
    "the keys") {
  const scratch_directory directory;
  const auto at = directory / "a.sock";
  agent first("a", {}, {"--control", at});
  agent second("b;reboot", {first.address()});
  const auto is_rejected = [&](const agent::words& words, const char* reason) {
    return eventually([&] { return run_cli_at(at, words).err.find(reason) != std::string::npos; });
  };
  CHECK(is_rejected({"rolling", "--", "ssh", "{name}"}, "cannot be safely substituted"));
  second.run_command("drain");
  CHECK(is_rejected({"rolling", "--", "false"}, "b;reboot is draining"));
  CHECK(
      is_rejected({"rolling", "a", "--", "false"}, "no other member can take over the keys of a"));
  CHECK(first.count_events("updated", "a") == 0);
}

TEST_CASE("every JSON parser rejects deeply nested input") {
  const auto nested = [](std::size_t depth) {
    return R"({"a":)" + std::string(depth, '[') + std::string(depth, ']') + R"(,"b":1,"c":2})";
  };
  CHECK(lifering::control::parse_response(nested(4)).size() == 3);
  CHECK_THROWS(lifering::control::parse_response(nested(30'000)));

  const auto at = any_port().substr(0, any_port().find(':')) + ":17947";
  std::vector<agent::words> readers{{LIFERING_CLI, "--at", at, "--json", "members"}};
#if defined(LIFERING_RING_FROM_CONSUL)
  readers.push_back({LIFERING_RING_FROM_CONSUL, "cache", "http://" + at});
#endif
  for (const auto& words : readers) {
    const lifering::control::listening_socket server(at);
    process reader(words);
    int accepted = -1;
    REQUIRE(
        eventually([&] { return (accepted = ::accept(server.socket(), nullptr, nullptr)) >= 0; }));
    const lifering::base::descriptor connection(accepted);
    const auto body = nested(500'000);
    const auto response =
        "HTTP/1.1 200 OK\r\nContent-Length: " + std::to_string(body.size()) + "\r\n\r\n" + body;
    ::send(connection.get(), response.data(), response.size(), MSG_NOSIGNAL);
    CHECK(eventually([&] { return reader.errors().find("nested too deeply") != response.npos; }));
  }
}

TEST_CASE("status reports a member that is out of file descriptors, and not a blocked path") {
  // UndefinedBehaviorSanitizer opens a pipe to check a type, and aborts the process if it can't.
  if (is_sanitized) return note_skipped("the sanitizer needs file descriptors");
  const scratch_directory directory;
  const auto at = directory / "a.sock";
  agent first("a", {}, {"--control", at, "--tolerated-outage", "60000"});
  agent second("b", {first.address()},
               {"--control", directory / "b.sock", "--tolerated-outage", "60000"});
  const auto is_healthy = [&] { return run_cli_at(at, {"status"}).code == 0; };
  REQUIRE(eventually(is_healthy));

  rlimit usual{};
  REQUIRE(::prlimit(second.child().pid(), RLIMIT_NOFILE, nullptr, &usual) == 0);
  const rlimit none{3, usual.rlim_max};
  REQUIRE(::prlimit(second.child().pid(), RLIMIT_NOFILE, &none, nullptr) == 0);
  CHECK(eventually([&] {
    return run_cli_at(at, {"status"})
        .out.starts_with(
            "Unhealthy (2 members present): \"b\" is out of file descriptors (increase the limit "
            "or restart it). For details, run: lifering why b\n");
  }));

  REQUIRE(::prlimit(second.child().pid(), RLIMIT_NOFILE, &usual, nullptr) == 0);
  CHECK(eventually(is_healthy));
}

TEST_CASE("every member reports a failed member as a fault until it is replaced", "[long]") {
  const scratch_directory directory;
  const auto start = [&](const std::string& name, const agent::words& seeds) {
    return std::make_unique<agent>(name, seeds,
                                   agent::words{"--control", directory / name + ".sock"});
  };
  const auto status_at = [&](const std::string& name) {
    return run_cli_at(directory / name + ".sock", {"status"});
  };
  // A member that responds late is a fault too, so on a busy machine we may have to retry.
  const auto becomes_healthy = [&](const std::string& name) {
    return eventually([&] { return status_at(name).code == 0; });
  };
  agents all;
  all.push_back(start("a", {}));
  const agent::words seeds{all[0]->address()};
  all.push_back(start("b", seeds));
  all.push_back(start("c", seeds));
  await_agreement(all, 3);
  REQUIRE(becomes_healthy("a"));
  all.pop_back();
  await_agreement(all, 2);
  all[1].reset();
  all[1] = start("b", seeds);  // It has never received a packet from c, and does not replace it.
  await_agreement(all, 2);
  for (const char* name : {"a", "b"})
    CHECK(eventually(
        [&] { return ContainsSubstring("\"c\" has failed").match(status_at(name).out); }));
  CHECK(eventually([&] { return all[0]->stat("members_unreplaced") == 1; }));

  all.push_back(start("d", seeds));
  await_agreement(all, 3);
  for (const char* name : {"a", "b", "d"})
    CHECK(becomes_healthy(name));
  CHECK(eventually([&] { return all[0]->stat("members_unreplaced") == 0; }));
}

TEST_CASE("status names a mistyped seed, and uncordon starts the cluster without it", "[long]") {
  const scratch_directory directory;
  const auto at = directory / "a.sock";
  const std::string seed = own_host() + ":1";
  agent first("a", {seed}, {"--control", at});
  const std::string cause = "these seeds don't respond: " + seed + " (connection refused). Start";
  const auto ready = [&] {
    return run_to_end({"/usr/bin/env", "curl", "-s", "--unix-socket", at, "localhost/ready"}).out;
  };
  REQUIRE(eventually([&] { return ready().find(cause) != std::string::npos; }));
  CHECK_THAT(run_cli_at(at, {"status"}).out, ContainsSubstring(cause));
  CHECK(run_cli_at(at, {"uncordon"}).code == 0);
  CHECK_THAT(ready(), ContainsSubstring(R"("ready":true)"));
}

TEST_CASE("uncordon overrides the quorum only until it is next met", "[long]") {
  const scratch_directory directory;
  const auto at = directory / "a.sock";
  agent first("a", {}, {"--control", at, "--quorum", "2"});
  const auto lacks_quorum = [&] {
    return run_cli_at(at, {"status"}).out.contains("in contact with fewer than 2 members");
  };
  const auto owns_key = [&] { return !first.run_command("owner key")["owner"].is_null(); };
  for (const agent::words& uncordon : {agent::words{"uncordon"}, {"uncordon", "a", "--wait"}}) {
    agent second("b", {first.address()});
    REQUIRE(eventually([&] { return run_cli_at(at, {"status"}).code == 0; }));
    // Until it has served, it would instead report that it waits to start a cluster.
    REQUIRE(eventually([&] { return !run_cli_at(at, {"members"}).out.contains("joining"); }));
    second.kill();
    REQUIRE(eventually(lacks_quorum));
    CHECK_FALSE(owns_key());
    CHECK(run_cli_at(at, uncordon).code == 0);
    CHECK(owns_key());
  }
}

TEST_CASE("a rolling restart neither waits for an observer nor restarts it unless it is named",
          "[long]") {
  const scratch_directory directory;
  const auto at = directory / "a.sock";
  agents all;
  all.push_back(std::make_unique<agent>("a", agent::words{}, agent::words{"--control", at}));
  const agent::words seeds{all[0]->address()};
  for (const std::string name : {"b", "a-front-end", "killed"}) {
    all.push_back(std::make_unique<agent>(name, seeds,
                                          agent::words{"--control", directory / name + ".sock",
                                                       "--weight", name == "b" ? "1" : "0"}));
  }
  await_agreement(all, 4);
  all.pop_back();
  await_agreement(all, 3);
  // The command fails, so the response lists the whole plan as still to do.
  const auto eventually_prints = [&](const agent::words& words, const char* substring) {
    return eventually(
        [&] { return run_cli_at(at, words).out.find(substring) != std::string::npos; });
  };
  CHECK(eventually_prints({"rolling", "--json", "--", "false"}, R"("remaining":["b","a"])"));
  CHECK(eventually_prints({"rolling", "--json", "a-front-end", "--", "false"},
                          "stopped at a-front-end: false exited with status 1"));
}

TEST_CASE("drains, pins and a rolling restart make progress while the ring keeps changing",
          "[long]") {
  const scratch_directory directory;
  agents all;
  for (const std::string name : {"a", "b", "restless"}) {
    // The rings are small, so that a member can rebuild its ring as often as the weight changes.
    all.push_back(std::make_unique<agent>(
        name, all.empty() ? agent::words{} : agent::words{all[0]->address()},
        agent::words{"--control", directory / name + ".sock", "--segment-bits=10",
                     "--tolerated-outage", "60000"}));
  }
  await_agreement(all, 3);
  int weight = 0;
  const auto output_among_changes = [&](agent::words words) {
    words.insert(words.begin(), {LIFERING_CLI, "--at", directory / "a.sock"});
    process command(words);
    while (!command.wait(std::chrono::milliseconds(10))) {
      all[2]->run_command("set-weight 1." + std::to_string(100 + ++weight % 900));
      for (const auto& each : all)
        each->child().take_lines();  // An agent whose output isn't read stops responding.
    }
    return (command.lines().empty() ? "" : command.lines().back()) + command.errors();
  };
  const std::pair<agent::words, const char*> steps[] = {
      {{"drain", "b", "--wait"}, "All members have updated their hash ring"},
      {{"uncordon", "b", "--wait"}, "All members have updated their hash ring"},
      {{"uncordon", "--wait"}, "All members have updated their hash ring"},
      {{"dedicate", "b"}, "owns only the keys"},
      {{"pin", "acme", "b"}, "The pin survives"},
      {{"unpin", "acme"}, "The key is now owned by"},
      {{"rolling", "b", "--", "false"}, "stopped at b: false exited with status 1"}};
  for (const auto& step : steps) {
    // A member waits only two seconds for a peer's response, whatever --timeout says. On a busy
    // machine a command may therefore fail with "try again".
    std::string output;
    eventually([&] {
      output = output_among_changes(step.first);
      return output.find(step.second) != output.npos;
    });
    REQUIRE_THAT(output, ContainsSubstring(step.second));
  }
}

TEST_CASE(
    "`drain --wait` fails if the member is uncordoned before all peers have confirmed the drain",
    "[long]") {
  const scratch_directory directory;
  const auto at = directory / "a.sock";
  agents all;
  for (const std::string name : {"a", "b", "slow"}) {
    all.push_back(std::make_unique<agent>(
        name, all.empty() ? agent::words{} : agent::words{all[0]->address()},
        agent::words{"--control", directory / name + ".sock", "--tolerated-outage", "60000"}));
  }
  await_agreement(all, 3);
  all[2]->child().signal(SIGSTOP);
  process drain({LIFERING_CLI, "--at", at, "drain", "b", "--wait", "--timeout=8"});
  const auto a_eventually_sees_b = [&](const std::string& phase) {
    return eventually([&] {
      const auto members = all[0]->run_command("members")["members"].items();
      return std::ranges::any_of(members, [&](const json& each) {
        return each["name"].text() == "b" && each["phase"].text() == phase;
      });
    });
  };
  REQUIRE(a_eventually_sees_b("draining"));
  // This gives the command time to begin its wait for the confirmation. It fails in either case.
  CHECK_FALSE(drain.wait(std::chrono::seconds(4)) == 0);
  REQUIRE(run_cli_at(directory / "b.sock", {"uncordon"}).code == 0);
  REQUIRE(a_eventually_sees_b("serving"));
  all[2]->child().signal(SIGCONT);
  CHECK(drain.wait(agent_patience) == 75);
}

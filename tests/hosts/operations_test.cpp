// The commands and alerts of examples/deploy, on agents that have real faults.
#include <csignal>
#include <deque>
#include <filesystem>
#include <fstream>
#include <iostream>

#include "hosts/network.hpp"
#include "support/assertions/catch.hpp"
#include "support/processes/key_file.hpp"

using namespace lifering_test;

namespace {

agent::words concatenated(agent::words first, const agent::words& second) {
  first.insert(first.end(), second.begin(), second.end());
  return first;
}

/// An encrypted cluster on the first hosts of a network. The operator works on host 0.
struct site {
  site(std::size_t members, std::size_t hosts) : net(hosts) {
    const auto key = new_key();
    for (std::size_t host = 0; host < hosts; ++host)
      keys.emplace_back(key);
    for (std::size_t host = 0; host < members; ++host)
      all.push_back(start(host));
    await_agreement(all, members);
  }

  /// Host 1 is the seed of all others, so host 0 learns of rejected joins only by a query.
  std::unique_ptr<agent> start(std::size_t host, const agent::words& more = {}) {
    return start_with({net.address(host == 1 ? 0 : 1)}, host, more);
  }
  std::unique_ptr<agent> start_with(const agent::words& seeds, std::size_t host,
                                    const agent::words& more = {}) {
    const auto usual = concatenated(keys[host].required(), {"--control", "127.0.0.1:7947"});
    return start_on(net, host, 'n' + std::to_string(host), seeds, concatenated(usual, more));
  }

  agent::words command(const agent::words& words) const {
    return concatenated(concatenated(net.at(0), {LIFERING_CLI, "--at", "127.0.0.1:7947", "--json"}),
                        words);
  }

  /// The last line that `lifering` prints.
  json run_cli(const agent::words& words, std::optional<int> exit_code = {}) const {
    process cli(command(words));
    const auto ended = cli.wait(agent_patience);
    CAPTURE(words, cli.lines(), cli.errors());
    if (exit_code) CHECK(ended == exit_code);
    REQUIRE_FALSE(cli.lines().empty());
    return json::parse(cli.lines().back());
  }

  /// Retries the `why` command, since the new process must have been rejected first.
  void check_why(const std::string& target, const std::string& cause,
                 const std::string& side = "there") const {
    json first;
    const bool found = eventually([&] {
      first = run_cli({"why", target})["findings"][0];
      return first["cause"].text() == cause && first["side"].text() == side;
    });
    CAPTURE(target, cause, side, first["explanation"].text());
    REQUIRE(found);
  }

  network net;
  std::deque<key_file> keys;
  agents all;
};

/// The metrics of the first hosts, with the labels that Prometheus adds.
std::map<std::string, double> scrape(const site& at, std::size_t hosts) {
  std::map<std::string, double> series;
  for (std::size_t host = 0; host < hosts; ++host) {
    const auto labels = "job=\"test\",instance=\"" + at.net.ip(host) + "\"}";
    const auto curl =
        concatenated(at.net.at(host), {"curl", "-sf", "--noproxy", "*", "127.0.0.1:7947/metrics"});
    for (const auto& line : run(concatenated({"env"}, curl))) {
      if (line.starts_with('#')) continue;
      const auto name = line.substr(0, line.find_first_of("} "));
      series[name + (name.ends_with('"') ? ',' : '{') + labels] =
          std::stod(line.substr(line.rfind(' ')));
    }
  }
  return series;
}

/// Has promtool check that exactly this alert fires, or none, if gauges stay as they are after
/// `fault` and counters continue at the rate that they had during it.
void check_alert(
    const site& at, std::size_t hosts, const std::string& alert,
    const std::function<void()>& fault = [] {}) {
  const auto before = scrape(at, hosts);
  const auto begin = process::clock::now();
  fault();
  await_probes(at.all, 3);
  const std::chrono::duration<double, std::ratio<60>> minutes = process::clock::now() - begin;
  std::string test = "rule_files: [" LIFERING_ALERTS "]\ntests:\n- interval: 1m\n  input_series:\n";
  for (const auto& [name, value] : scrape(at, hosts)) {
    const bool is_counter = name.find("_total{") != name.npos;
    const double growth = is_counter ? value - before.at(name) : 0;
    // A busy machine delays a few acks, which must not be extrapolated as a rate.
    const bool is_stray = name.find("_blocked") != name.npos && growth < 5;
    const double step = is_stray ? 0 : growth / minutes.count();
    test += "  - {series: '" + name + "', values: " + std::to_string(value) + '+' +
            std::to_string(step) + "x15}\n";
  }
  test +=
      "  promql_expr_test:\n  - expr: group by (alertname) (ALERTS{alertstate=\"firing\"})\n    "
      "eval_time: 15m\n";
  if (!alert.empty())
    test += "    exp_samples: [{labels: '{alertname=\"" + alert + "\"}', value: 1}]\n";
  CAPTURE(alert);
  const key_file file(test);
  CHECK_NOTHROW(run({"env", LIFERING_PROMTOOL, "test", "rules", file.path()}));
}

}  // namespace

TEST_CASE("the why command diagnoses each misconfiguration, by member name and by address",
          "[hosts][why-settings]") {
  if (!can_make_hosts()) return;
  site at(3, 8);
  const auto check = [&](std::size_t host, const agent::words& setting, const std::string& cause) {
    const auto newcomer = at.start(host, setting);
    at.check_why(newcomer->name(), cause);
    at.check_why(at.net.address(host), cause);
  };
  at.check_why("n2", "none", "");
  at.check_why("n3", "unknown", "unknown");
  std::ofstream(at.keys[3].path()) << new_key();
  check(3, {}, "wrong_key");
  check(4, {"--cluster", "other"}, "wrong_cluster");
  check(5, {"--placement", "classic"}, "wrong_placement");
  check(6, {"--advertise", "10.77.0.99"}, "wrong_address");
  const auto duplicate = at.start(7, {"--name", "n2"});
  duplicate->child().wait_for_line(
      [](const std::string& line) { return line.find("waiting for its name") != line.npos; },
      agent_patience);
  at.check_why("n2", "name_in_use");
  at.check_why(at.net.address(7), "name_in_use");
}

TEST_CASE("the why command identifies a blocked protocol, and the host that blocks it",
          "[hosts][why-firewall]") {
  if (!can_make_hosts()) return;
  site at(4, 4);
  for (const std::string protocol : {"udp", "tcp"}) {
    for (const std::size_t host : {3u, 0u}) {
      at.net.filter_input(host, protocol + " dport 7946 drop");
      at.check_why("n3", protocol + "_blocked", host == 0 ? "here" : "there");
      at.net.filter_input(host, "");
    }
  }
  at.net.filter_input(1, "udp dport 7946 drop");  // A witness.
  at.check_why("n3", "none", "");

  // A health query tests only the paths between neighbours, and the path that `why` found blocked.
  at.net.filter_input(1, "");
  at.net.filter_input(2, "ip saddr " + at.net.ip(0) + " tcp dport 7946 drop");
  at.check_why("n2", "tcp_blocked", "between");
  CHECK(eventually([&] {
    at.run_cli({"why", "n2"});
    return at.run_cli({"status"})["blocked"].size() == 2;
  }));
}

TEST_CASE("the status command reports unhealthy while a member's UDP or TCP is blocked",
          "[hosts][status-firewall]") {
  if (!can_make_hosts()) return;
  site at(4, 4);
  for (const std::string protocol : {"udp", "tcp"}) {
    for (const auto& [host, hook] : {std::pair{2u, "input"}, {2u, "output"}, {0u, "input"}}) {
      CAPTURE(protocol, host, hook);
      at.net.rules(host, "table inet f {\n chain c {\n type filter hook " + std::string(hook) +
                             " priority 0\n" + protocol + " dport 7946 drop\n }\n}\n");
      const std::string clause = protocol == "udp" ? "UDP is blocked" : "TCP is blocked";
      json problems;  // On a busy machine a member may be too slow, and be reported for that.
      CHECK(eventually([&] {
        problems = at.run_cli({"status"}, 75)["problems"];
        return problems.size() == 1 && problems[0].text().starts_with(clause);
      }));
      CHECK_THAT(problems[0].text(),
                 Catch::Matchers::ContainsSubstring("\"n" + std::to_string(host) + '"'));
      at.net.rules(host, "flush ruleset");
      CHECK(eventually([&] { return at.run_cli({"status"})["problems"].size() == 0; }));
    }
  }
  at.net.filter(network::cut({1}, {2}));
  CHECK(eventually([&] {
    const json problems = at.run_cli({"status"})["problems"];
    return problems.size() == 1 && problems[0].text().starts_with("all traffic is blocked");
  }));
}

TEST_CASE("the why command distinguishes a paused process, a dead process and an unreachable host",
          "[hosts][why-gone]") {
  if (!can_make_hosts()) return;
  site at(4, 4);
  at.all[3]->child().signal(SIGSTOP);
  at.run_cli({"status"}, 75);
  at.check_why("n3", "process_hangs");
  at.all[3]->kill();
  at.check_why("n3", "process_gone");
  at.net.set(3, "link set eth0 down");
  at.check_why("n3", "host_gone");
}

TEST_CASE("a key rotation causes no failure, and each member rejoins with the new key after a kill",
          "[hosts][rotate]") {
  if (!can_make_hosts()) return;
  site at(4, 4);
  const auto mounted = at.keys[2].path();
  run({"mount", "--bind", mounted, mounted});
  CHECK_THAT(at.run_cli({"keys", "rotate"}, 1)["error"].text(),
             Catch::StartsWith("key rotation failed on \"n2\": the key file"));
  run({"umount", mounted});

  const auto key = at.run_cli({"keys", "rotate"}, 0)["key"].text();
  await_probes(at.all, 4);
  check_only_joins_and_updates(at.all);
  process rolling(at.command({"rolling", "--", "true"}));
  for (const std::size_t host : {1u, 2u, 3u, 0u}) {
    const auto drained = R"({"name":"n)" + std::to_string(host) + R"(","step":"drained"})";
    REQUIRE(
        rolling.wait_for_line([&](const auto& line) { return line == drained; }, agent_patience));
    for (const auto& each : at.all)
      CHECK(each->stat("ring_nodes") == 3);
    at.all[host].reset();
    at.all[host] = at.start(host);
    CHECK(at.all[host]->run_command("keys")["keys"][0].text() == key);
  }
  CHECK(rolling.wait(agent_patience) == 0);
}

TEST_CASE("a rolling restart stops at the first fault", "[hosts][rolling-stops]") {
  if (!can_make_hosts()) return;
  site at(3, 4);
  const auto check_stops = [&](const agent::words& words, int code, const std::string& reason) {
    CHECK_THAT(at.run_cli(concatenated({"rolling"}, words), code)["error"].text(),
               Catch::Matchers::ContainsSubstring(reason));
    await_agreement(at.all, 3);
    CHECK(at.all[0]->stat("ring_nodes") == 3);
  };
  check_stops({"--", "test", "{name}@{host}", "!=", "n1@" + at.net.ip(1)}, 1,
              "exited with status 1");
  check_stops({"--timeout", "3", "n2", "--", "true"}, 1, "stopped at n2: timed out");
  check_stops({"--timeout", "3", "--", "sleep", "100"}, 1, "--timeout");
  at.all.push_back(at.start(3, {"--name", "x;reboot"}));
  await_agreement(at.all, 4);
  CHECK_THAT(at.run_cli({"rolling", "--", "echo", "{name}"}, 1)["error"].text(),
             Catch::Matchers::ContainsSubstring("cannot be safely substituted"));
  at.all.pop_back();
  await_agreement(at.all, 3);
  check_stops({"--", "true"}, 75, "no members were restarted");
}

TEST_CASE("each fault fires its alert and no other", "[hosts][alerts]") {
  if (!can_make_hosts()) return;
  if (!std::filesystem::exists(LIFERING_PROMTOOL)) {
    std::cout << "SKIPPED: promtool is not installed\n";
    return;
  }
  site at(3, 5);
  check_alert(at, 3, "");

  agents others;
  others.push_back(at.start_with({}, 3));
  check_alert(at, 4, "LiferingMemberAlone");
  others.push_back(at.start_with({at.net.address(3)}, 4));
  await_agreement(others, 2);
  check_alert(at, 5, "LiferingViewsDiffer");
  others.clear();

  check_alert(at, 3, "LiferingReceiveErrors", [&] {
    const auto outsider = at.start(3, {"--cluster", "other"});
    check_logged(*outsider, {"cluster id mismatch"});
  });

  check_alert(at, 3, "LiferingProtocolBlocked", [&] {
    at.net.filter_input(2, "udp dport 7946 drop");
    REQUIRE(eventually([&] { return at.all[0]->stat("udp_blocked") >= 8; }));
  });
  at.all.pop_back();
  await_agreement(at.all, 2);
  check_alert(at, 2, "LiferingMembersMissing");
}

TEST_CASE("an agent keeps running after the cluster rejects it for having a loopback address",
          "[hosts][stays]") {
  if (!can_make_hosts()) return;
  network net(2);
  const auto seed = start_unbound(net, 0, "seed", {});
  agent local("local", {"127.0.0.1:7946"}, {"--control", "127.0.0.1:7948"}, "127.0.0.1:7947",
              net.at(0));
  local.wait_for_event("joined", "seed");
  const auto remote = start_unbound(net, 1, "remote", {net.address(0)});
  local.wait_for_event("failed", "local");  // Loopback is rejected, now that there are two hosts.
  CHECK_FALSE(local.child().wait(std::chrono::seconds(2)));
}

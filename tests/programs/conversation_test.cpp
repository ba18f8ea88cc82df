// One agent's command line and its commands on stdin: the responses, and the error messages for
// invalid input.
#include <signal.h>
#include <sys/resource.h>

#include <filesystem>
#include <fstream>

#include "support/assertions/catch.hpp"
#include "support/processes/agent.hpp"
#include "support/processes/scratch.hpp"

using namespace lifering_test;

namespace {

struct outcome {
  int code = -1;
  std::vector<std::string> out;
  std::string err;
};

outcome run(std::vector<std::string> words) {
  words.insert(words.begin(), LIFERING_AGENT);
  process made(words);
  outcome result;
  result.code = made.wait(agent_patience).value_or(-1);
  result.out = made.lines();
  result.err = made.errors();
  return result;
}

/// The required arguments, followed by further ones.
std::vector<std::string> with(std::vector<std::string> more) {
  more.insert(more.begin(), {"--name", "a", "--bind", "127.0.0.1:0", "--cluster", "test"});
  return more;
}

std::vector<json> responses_of(agent& one) {
  std::vector<json> result;
  for (const auto& line : one.child().lines()) {
    auto parsed = json::parse(line);
    if (!parsed.has("event")) result.push_back(std::move(parsed));
  }
  return result;
}

}  // namespace

TEST_CASE("help and version are printed and exit with 0", "[conversation]") {
  const auto help = run({"--help"});
  CHECK(help.code == 0);
  CHECK(help.out.size() > 20);
  CHECK(help.err.empty());
  const auto version = run({"--version"});
  CHECK(version.code == 0);
  REQUIRE(version.out.size() == 1);
  CHECK_THAT(version.out[0], Catch::Matchers::Matches("lifering-agent 0[.]2[.]0[+][0-9a-f]{8}"));
}

TEST_CASE(
    "for an invalid command line, the agent prints one error that identifies the problem, and "
    "exits with 2",
    "[conversation]") {
  const std::string long_name(256, 'n');
  const std::vector<std::pair<std::vector<std::string>, std::string>> rows{
      {{}, "--name is required"},
      {{"--name", "a", "--bind", "127.0.0.1:0"}, "--cluster is required"},
      {with({"--name", ""}), "the name is empty"},
      {with({"--name", long_name}), "256 bytes"},
      {with({"--cluster", ""}), "the cluster id is empty"},
      {with({"--cluster", std::string(65, 'c')}), "65 bytes"},
      {with({"--bind", "localhost"}), "\"localhost\""},
      {with({"--bind", "1.2.3.4:99999"}), "\"1.2.3.4:99999\""},
      {with({"--advertise", "0.0.0.0:1"}), "\"0.0.0.0:1\""},
      {with({"--seeds", "host:port"}), "\"host:port\""},
      {with({"--seeds", ""}), "--seeds is empty"},
      {with({"--seeds", "a, b: 1"}), "\"b:\""},
      {with({"--seeds", "[::1"}), "\"[::1\""},
      {with({"--weight", "-1"}), "\"-1\""},
      {with({"--weight", "0.001"}), "\"0.001\""},
      {with({"--weight", "heavy"}), "\"heavy\""},
      {with({"--weight", "1000001"}), "\"1000001\""},
      {with({"--zone", std::string(65, 'z')}), "65 bytes"},
      {with({"--metadata", std::string(16385, 'm')}), "16385 bytes"},
      {with({"--service", std::string(256, 's')}), "256 bytes"},
      {with({"--placement", "random"}), "\"random\""},
      {with({"--placement", "haproxy:hash=md5"}), "md5\""},
      {with({"--vnodes", "many"}), "\"many\""},
      {with({"--vnodes", "-3"}), "\"-3\""},
      {with({"--placement", "classic", "--vnodes", "70000"}), "70000"},
      {with({"--placement", "classic", "--label", "no place"}), "no place"},
      {with({"--segment-bits", "23"}), "23"},
      {with({"--profile", "moon"}), "\"moon\""},
      {with({"--log", "loud"}), "\"loud\""},
      {with({"--no-such-flag", "x"}), "\"--no-such-flag\""},
      {with({"--no-such-flag"}), "unknown option \"--no-such-flag\""},
      {with({"word"}), "\"word\""},
      {with({"--weight"}), "--weight requires a value"},
      {with({"--zone", "--quit-on-eof"}), "--zone requires a value"},
      {with({"--zone", "--weight=1"}), "--zone=--weight=1"},
      {with({"--weight", "1\n2"}), "\"1\\x0a2\""},
      {with({"--vnodes", "4294967296"}), "from 0 to 4294967295"},
      {with({"--vnodes", "5"}),
       "the slots placement does not support the vnodes option (set to 5)"},
      {with({"--placement", "classic", "--segment-bits", "12"}),
       "the classic placement does not support the segment_bits option (set to 12)"},
      {with({"--bind", "255.255.255.255:0"}), "\"255.255.255.255:0\""},
      {with({"--bind", "::1:7000"}), "\"::1:7000\""},
      {with({"--seeds", "a..b"}), "\"a..b\""},
      {with({"--quit-on-eof=yes"}), "does not accept a value"},
  };
  for (const auto& [words, named] : rows) {
    INFO(named);
    const auto result = run(words);
    INFO(result.err);
    CHECK(result.code == 2);
    CHECK(result.out.empty());
    CHECK(result.err.starts_with("lifering-agent: "));
    CHECK(result.err.find(named) != std::string::npos);
    CHECK(result.err.find('\n') == result.err.size() - 1);
  }
}

TEST_CASE(
    "if its address is in use or unresolvable, the agent prints one error with the address, and "
    "exits with 75",
    "[conversation]") {
  agent holder("holder");
  const std::string option = GENERATE("--bind", "--advertise");
  const std::string address = option == "--bind" ? holder.address() : "no-such-host.invalid";
  const auto result = run(with({option, address}));
  CHECK(result.code == 75);
  CHECK(result.out.empty());
  CHECK(result.err.find(address) != std::string::npos);
  CHECK(result.err.find('\n') == result.err.size() - 1);
}

TEST_CASE("each command gets one response line, in order", "[conversation]") {
  agent one("a");
  one.child().write("members\nowner x y\nowners x y 3\nfingerprint\nnonsense\n\nstats\n");
  const auto line = one.child().wait_for_line(
      [](const std::string& each) { return each.starts_with("{\"stats\""); }, agent_patience);
  REQUIRE(line.has_value());
  const auto responses = responses_of(one);
  REQUIRE(responses.size() == 7);
  CHECK(responses[0]["members"][0]["name"].text() == "a");
  CHECK(responses[1]["key"].text() == "x y");
  CHECK(responses[1]["owner"].text() == "a");
  CHECK(responses[2]["key"].text() == "x y");
  CHECK(responses[2]["owners"][0].text() == "a");
  CHECK(responses[3]["fingerprint"].text().size() == 16);
  CHECK(responses[4].has("error"));
  CHECK(responses[5].has("error"));
  CHECK(responses[6]["stats"]["members_alive"].number() == 1);
}

TEST_CASE("a malformed command returns an error, and later commands still work", "[conversation]") {
  agent one("a");
  CHECK(one.run_command("owners key").has("error"));
  CHECK(one.run_command("owners key many").has("error"));
  CHECK(one.run_command("owners key -1").has("error"));
  CHECK(one.run_command("owners key 18446744073709551615")["owners"].size() == 1);
  CHECK(one.run_command("owner ")["owner"].is_null());
  CHECK(one.run_command("owner")["owner"].is_null());
  CHECK(one.run_command("force-leave nobody").has("error"));
  CHECK(one.run_command("health").has("error"));
  CHECK(one.run_command("health so-so")["error"].text().find("\"so-so\"") != std::string::npos);
  CHECK(one.run_command("encryption on")["error"].text() ==
        "encryption: expected off, accept or require, got \"on\"");
  CHECK(one.run_command("key drop x")["error"].text().ends_with(", got \"drop\""));
  CHECK(one.run_command("send").has("error"));
  CHECK(one.run_command("send nobody text")["error"].text().find("\"nobody\"") !=
        std::string::npos);
  CHECK(one.run_command("send a text").has("error"));
  CHECK(one.run_command("send-reliably nobody text").has("error"));
  CHECK(one.run_command("broadcast " + std::string(2000, 'b')).has("error"));
  CHECK(one.run_command("broadcast to nobody")["ok"].boolean());
  CHECK(one.run_command("set-service " + std::string(256, 's')).has("error"));
  CHECK(one.run_command("tombstones")["tombstones"].size() == 0);
  CHECK(one.run_command("agreement")["agreement"]["agreeing"].number() == 0);
  CHECK(one.run_command(std::string("mem\0bers", 8)).has("error"));
  CHECK(one.run_command("owner " + std::string(100'000, 'k'))["owner"].text() == "a");
  CHECK(one.run_command("owner " + std::string(3 << 20, 'k'))["error"].text() ==
        "the command line is too long");
  CHECK(one.run_command("members\r")["members"].size() == 1);
  CHECK(one.run_command("  members  ")["members"].size() == 1);
  CHECK(one.run_command(" owner  key ")["key"].text() == " key ");
  CHECK(one.run_command("")["error"].text().starts_with("missing command"));
  CHECK(one.run_command("set-weight " + std::string(1000, '9'))["error"].text().size() < 150);
  CHECK(one.run_command("force-leave a")["error"].text().find("\"a\"") != std::string::npos);
}

TEST_CASE("a command that takes no arguments is rejected if it has any", "[conversation]") {
  agent one("a");
  for (const auto* command : {"leave", "quit", "members", "fingerprint", "stats", "tombstones",
                              "agreement", "uncordon", "drain", "keys"}) {
    INFO(command);
    CHECK(one.run_command(command + std::string(" shop-2"))["error"].text() ==
          command + std::string(" does not accept arguments"));
  }
  CHECK(one.run_command("members")["members"][0]["phase"].text() == "serving");
}

TEST_CASE("an agent without peers reports its connectivity as alone", "[conversation]") {
  agent one("a");
  CHECK(one.run_command("connectivity")["connectivity"].text() == "alone");
  CHECK(one.stat("connectivity_alone") == 1);
}

TEST_CASE("quit exits immediately with code 0", "[conversation]") {
  agent one("a");
  one.child().write("quit\nmembers\n");
  CHECK(one.exit_code() == 0);
  CHECK(responses_of(one).size() == 1);
  CHECK(responses_of(one)[0]["quit"].boolean());
}

TEST_CASE("closing stdin stops the agent only with --quit-on-eof", "[conversation]") {
  agent stays("a");
  stays.child().close_input();
  agent ends("b", {stays.address()}, {"--quit-on-eof"});
  stays.wait_for_event("joined", "b");
  ends.child().write("fingerprint");  // The last line has no newline.
  ends.child().close_input();
  CHECK(ends.exit_code() == 0);
  CHECK(responses_of(ends).at(0).has("fingerprint"));
  stays.wait_for_event("failed", "b");  // It did not leave.
  stays.child().signal(SIGTERM);
  CHECK(stays.exit_code() == 0);
}

TEST_CASE("keygen exits with 1 if it can't write to stdout", "[conversation]") {
  for (const std::string closed : {">/dev/full", ">&-"}) {
    process made({"/bin/sh", "-c", "exec \"$0\" keygen " + closed, LIFERING_AGENT});
    CHECK(made.wait(agent_patience) == 1);
    CHECK(made.errors().find("failed to write to stdout") != std::string::npos);
  }
}

TEST_CASE("on a full disk output is dropped with one warning, and later lines are intact",
          "[conversation]") {
  const scratch_directory directory;
  const std::string file = directory / "output";
  const auto last_line = [&] {
    std::ifstream in(file);
    std::string last;
    for (std::string line; std::getline(in, line);)
      last = line;
    return last;
  };
  std::vector<std::string> words{"/usr/bin/env",
                                 "--ignore-signal=XFSZ",
                                 "/bin/sh",
                                 "-c",
                                 "out=$1; shift; exec \"$@\" >\"$out\"",
                                 "sh",
                                 file,
                                 LIFERING_AGENT};
  for (const auto& word : with({}))
    words.push_back(word);
  process made(words);
  REQUIRE(eventually([&] { return last_line().starts_with("{\"event\":\"readiness\""); }));
  // A file size limit simulates a full disk.
  rlimit none{};
  ::prlimit(made.pid(), RLIMIT_FSIZE, nullptr, &none);
  const rlimit full{std::filesystem::file_size(file) + 10, none.rlim_max};
  ::prlimit(made.pid(), RLIMIT_FSIZE, &full, nullptr);
  made.write("fingerprint\nfingerprint\n");
  made.write("fingerprint\n");
  REQUIRE(eventually([&] { return made.errors().find("File too large") != std::string::npos; }));
  ::prlimit(made.pid(), RLIMIT_FSIZE, &none, nullptr);
  made.write("members\n");
  CHECK(eventually([&] { return last_line().starts_with("{\"members\":"); }));
  made.write("quit\n");
  CHECK(made.wait(agent_patience) == 0);
  const auto& errors = made.errors();
  CHECK(errors.find("failed to write") == errors.rfind("failed to write"));
}

TEST_CASE("send accepts a quoted member name that contains a space", "[conversation]") {
  agent one("a");
  agent other("node \"b\"", {one.address()});
  one.wait_for_event("joined", other.name());
  other.wait_for_event("joined", one.name());  // It listens to members only.
  one.run_command(R"(send "node \"b\"" hello  you)");
  const auto line = other.child().wait_for_line(
      [](const auto& each) { return each.starts_with("{\"event\":\"message\""); }, agent_patience);
  REQUIRE(line);
  CHECK(json::parse(*line)["text"].text() == "hello  you");
}

TEST_CASE("a seed that can't be found is reported once, and the agent still forms a cluster",
          "[conversation]") {
  agent one("a", {"no-such-host.invalid:7946"});
  agent other("b", {one.address()});
  one.wait_for_event("joined", "b");
  CHECK(eventually([&] { return !one.run_command("owner key")["owner"].is_null(); }));
  const auto warning_count = [&] {
    const auto& text = one.child().errors();
    std::size_t count = 0;
    for (auto at = text.find("resolve seed no-such-host"); at != std::string::npos;
         at = text.find("resolve seed no-such-host", at + 1)) {
      ++count;
    }
    return count;
  };
  while (warning_count() == 0)
    one.run_command("members");
  // Long enough for further tries: four probe intervals of 200 ms and their jitter, twice.
  one.child().wait_for_line([](const std::string&) { return false; }, std::chrono::seconds(4),
                            one.line_count());
  INFO(one.child().errors());
  CHECK(warning_count() == 1);
}

TEST_CASE(
    "a seed with a different cluster id or placement rejects the join, and the reason is logged",
    "[conversation]") {
  agent seed("a");
  agent foreign("b", {seed.address()}, {"--cluster", "another"});
  agent differing("c", {seed.address()}, {"--placement", "classic"});
  for (auto* rejected : {&foreign, &differing}) {
    while (rejected->child().errors().find("Could not join") == std::string::npos) {
      rejected->run_command("members");
    }
    CHECK(rejected->member_count() == 1);
  }
  CHECK(differing.run_command("members")["members"].items().at(0)["phase"].text() == "joining");
  CHECK(foreign.child().errors().find("cluster") != std::string::npos);
  CHECK(differing.child().errors().find("placement") != std::string::npos);
  CHECK(seed.member_count() == 1);
}

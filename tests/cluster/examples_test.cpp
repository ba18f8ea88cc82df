// The example programs do what their first lines say.
#include <signal.h>

#include <memory>

#include "cluster/agent.hpp"
#include "support/catch.hpp"

using namespace lifering_test;

namespace {

using words = std::vector<std::string>;
constexpr std::chrono::seconds patience{60};

/// Ports from which the system gives none away by itself, apart for each run of the tests.
std::string next_address() {
  static int next = 20000 + static_cast<int>(getpid() % 300) * 40;
  return "127.0.0.1:" + std::to_string(next++);
}

std::unique_ptr<process> start(const words& command) {
  auto made = std::make_unique<process>(command);
  REQUIRE(made->wait_for_line([](const std::string& line) { return line == "ready"; }, patience));
  return made;
}

/// Writes a line and reads the next.
std::string ask(process& of, const std::string& line) {
  const std::size_t before = of.lines().size();
  of.write(line + '\n');
  return of.wait_for_line([](const std::string&) { return true; }, patience, before).value_or("");
}

/// One request to a service, through the program that everybody has.
std::string request(const std::string& service, const std::string& line) {
  const auto colon = service.find(':');
  process shell({"/bin/bash", "-c",
                 "exec 3<>/dev/tcp/" + service.substr(0, colon) + '/' + service.substr(colon + 1) +
                     "; cat >&3; head -n 1 <&3"});
  shell.write(line + '\n');
  shell.close_input();
  shell.wait(patience);
  return shell.lines().empty() ? "" : shell.lines().front();
}

}  // namespace

TEST_CASE("hello_cluster names the owner of a key as members join and leave", "[examples]") {
  const auto first_address = next_address();
  process first({HELLO_CLUSTER, "one", first_address});
  CHECK(ask(first, "key") == "one");
  process second({HELLO_CLUSTER, "two", next_address(), first_address});
  std::string key = "k";
  while (ask(second, key) == "one" && key.size() < 64)
    key += 'k';
  CHECK(ask(second, key) == "two");
  CHECK(eventually([&] { return ask(first, key) == "two"; }));
  second.close_input();
  CHECK(second.wait(patience) == 0);
  CHECK(ask(first, key) == "one");
  first.close_input();
  CHECK(first.wait(patience) == 0);
  CHECK(process({HELLO_CLUSTER}).wait(patience) == 2);
}

TEST_CASE("an example that is given something wrong says so in one sentence and ends with 2",
          "[examples]") {
  const std::vector<std::pair<words, std::string>> rows{
      {{HELLO_CLUSTER, "a", "nonsense"}, "cannot listen on \"nonsense\""},
      {{HELLO_CLUSTER, "", "127.0.0.1:0"}, "the name is empty"},
      {{HELLO_CLUSTER, "a", "127.0.0.1:0", "no seed"}, "\"no seed\" is no seed"},
      {{SHARD_CACHE, "a", "nonsense", "127.0.0.1:0"}, "cannot listen on \"nonsense\""},
      {{SHARD_CACHE, "a", "127.0.0.1:0", "nonsense"}, "nonsense is no IP:PORT"},
      {{SHARD_CACHE, "a", "127.0.0.1:0", "127.0.0.1:0", "a:b"}, "\"a:b\" is no seed"},
      {{SHARD_CACHE, "a", "127.0.0.1:0", "127.0.0.1"}, "127.0.0.1 is no IP:PORT"},
      {{SHARD_CACHE, "a", "127.0.0.1:0", "192.0.2.1:80"}, "can't listen on 192.0.2.1:80"},
  };
  for (const auto& [command, sentence] : rows) {
    process wrong(command);
    wrong.close_input();
    CHECK(wrong.wait(patience) == 2);
    // The log of a member that was open for a moment comes before.
    const auto last = wrong.errors().substr(0, wrong.errors().find_last_not_of('\n') + 1);
    const auto line = last.substr(last.rfind('\n') + 1);
    INFO(wrong.errors());
    CHECK(line.find(": " + sentence) != std::string::npos);
  }
}

TEST_CASE("an example that starts before its seed serves alone and finds it later", "[examples]") {
  const auto seed = next_address();
  const auto service = next_address();
  const auto early = start({SHARD_CACHE, "early", "127.0.0.1:0", service, seed});
  CHECK(request(service, "PUT key value") == "early stored");
  const auto late = start({SHARD_CACHE, "late", seed, next_address()});
  int key = 0;
  CHECK(eventually([&] {
    return request(service, "PUT " + std::to_string(++key) + " value") == "late stored";
  }));
}

TEST_CASE("shard_cache returns no value that was overwritten at another instance", "[examples]") {
  const auto seed = next_address();
  const auto at_a = next_address();
  const auto at_b = next_address();
  const auto a = start({SHARD_CACHE, "a", seed, at_a});
  const words keys{"k0", "k1", "k2", "k3", "k4", "k5", "k6", "k7"};
  for (const auto& key : keys)
    REQUIRE(request(at_a, "PUT " + key + " old") == "a stored");
  const auto b = start({SHARD_CACHE, "b", "127.0.0.1:0", at_b, seed});
  words moved;
  for (const auto& key : keys) {
    if (request(at_b, "PUT " + key + " new") == "b stored") moved.push_back(key);
  }
  REQUIRE_FALSE(moved.empty());
  b->close_input();
  REQUIRE(b->wait(patience) == 0);
  for (const auto& key : moved)
    CHECK(request(at_a, "GET " + key) == "a has nothing");
}

TEST_CASE("shard_cache keeps a value at its key's owner and finds it from everywhere",
          "[examples]") {
  const auto seed = next_address();
  std::vector<std::string> services;
  std::vector<std::unique_ptr<process>> all;
  for (int i = 0; i < 3; ++i) {
    services.push_back(next_address());
    all.push_back(start({SHARD_CACHE, "cache-" + std::to_string(i), i == 0 ? seed : next_address(),
                         services.back(), seed}));
  }
  // A join returns when the seed knows; the third learns of the second by gossip.
  CHECK(eventually([&] {
    std::string keepers;
    for (const auto& service : services) {
      const auto stored = request(service, "PUT fruit apple pie");
      if (!stored.ends_with(" stored")) return false;
      if (keepers.empty()) keepers = stored;
      if (stored != keepers) return false;
    }
    const auto keeper = keepers.substr(0, keepers.find(' '));
    for (const auto& service : services) {
      if (request(service, "GET fruit") != keeper + " apple pie") return false;
    }
    return true;
  }));
  CHECK(request(services[0], "GET nothing-here").ends_with(" has nothing"));
  CHECK(request(services[0], "GET") == "no key or no owner");
  for (auto& each : all) {
    each->close_input();
    CHECK(each->wait(patience) == 0);
  }
}

// The example programs do what their first lines say.
#include <signal.h>

#include "support/agent.hpp"
#include "support/catch.hpp"
#include "support/key_file.hpp"
#include "support/own_host.hpp"

using namespace lifering_test;

namespace {

using words = std::vector<std::string>;
constexpr std::chrono::seconds patience{60};

/// Returns a free address: a port below the ephemeral range, on an IP address that no other test
/// uses.
std::string next_address() {
  static int next = 20000;
  return own_host() + ':' + std::to_string(next++);
}

/// Writes a line and reads the next.
std::string exchange_line(process& of, const std::string& line) {
  const std::size_t before = of.lines().size();
  of.write(line + '\n');
  return of.wait_for_line([](const std::string&) { return true; }, patience, before).value_or("");
}

}  // namespace

TEST_CASE("hello_cluster prints the owner of a key as members join and leave", "[examples]") {
  const auto first_address = next_address();
  process first({HELLO_CLUSTER, "one", first_address});
  CHECK(exchange_line(first, "key") == "one");
  process second({HELLO_CLUSTER, "two", next_address(), first_address});
  std::string key = "k";
  while (exchange_line(second, key) == "one" && key.size() < 64)
    key += 'k';
  CHECK(exchange_line(second, key) == "two");
  CHECK(eventually([&] { return exchange_line(first, key) == "two"; }));
  second.close_input();
  CHECK(second.wait(patience) == 0);
  CHECK(exchange_line(first, key) == "one");
  first.close_input();
  CHECK(first.wait(patience) == 0);
  CHECK(process({HELLO_CLUSTER}).wait(patience) == 2);
}

TEST_CASE("hello_cluster with an encryption key admits only members that have that key",
          "[examples]") {
  const key_file key;
  const std::string with_key = "LIFERING_KEY_FILE=" + key.path();
  const auto seed = next_address();
  process first({"/usr/bin/env", with_key, HELLO_CLUSTER, "one", seed});
  CHECK(exchange_line(first, "key") == "one");
  process outsider({HELLO_CLUSTER, "outsider", next_address(), seed});
  outsider.close_input();
  CHECK(outsider.wait(patience) == 2);
  process second({"/usr/bin/env", with_key, HELLO_CLUSTER, "two", next_address(), seed});
  second.close_input();
  CHECK(second.wait(patience) == 0);
}

TEST_CASE("hello_cluster reports an invalid argument in one message, and exits with 2",
          "[examples]") {
  const std::vector<std::pair<words, std::string>> rows{
      {{HELLO_CLUSTER, "a", "nonsense"}, "invalid bind address \"nonsense\""},
      {{HELLO_CLUSTER, "", "127.0.0.1:0"}, "the name is empty"},
      {{HELLO_CLUSTER, "a", "127.0.0.1:0", "no seed"}, "invalid seed \"no seed\""},
  };
  for (const auto& [command, explanation] : rows) {
    process wrong(command);
    wrong.close_input();
    CHECK(wrong.wait(patience) == 2);
    // The error is the last line. Log lines of the short-lived member may precede it.
    const auto last = wrong.errors().substr(0, wrong.errors().find_last_not_of('\n') + 1);
    const auto line = last.substr(last.rfind('\n') + 1);
    INFO(wrong.errors());
    CHECK(line.find(": " + explanation) != std::string::npos);
  }
}

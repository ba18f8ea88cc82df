// Helpers for the tests of the control address.
#pragma once

#include <string>

#include "support/assertions/catch.hpp"
#include "support/processes/agent.hpp"
#include "support/processes/scratch.hpp"

namespace lifering_test {

using Catch::Matchers::ContainsSubstring;

struct finished_program {
  int code;
  std::string out;
  std::string err;

  json json_output() const { return json::parse(out.substr(0, out.find('\n'))); }
};

inline finished_program run_to_end(const agent::words& words) {
  process child(words);
  finished_program result{child.wait(agent_patience).value_or(-1), "", child.errors()};
  for (const auto& line : child.lines())
    result.out += line + '\n';
  return result;
}

/// Runs `lifering --at ADDRESS WORD...`.
inline finished_program run_cli_at(const std::string& address, agent::words words) {
  words.insert(words.begin(), {LIFERING_CLI, "--at", address});
  return run_to_end(words);
}

inline bool eventually_logs(agent& who, const std::string& substring) {
  return eventually([&] { return who.child().errors().find(substring) != std::string::npos; });
}

}  // namespace lifering_test

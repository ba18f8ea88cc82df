// Keys for agents as separate processes.
#pragma once

#include <string>

#include "support/assertions/catch.hpp"
#include "support/processes/agent.hpp"
#include "support/processes/scratch.hpp"

namespace lifering_test {

/// A key as `lifering-agent keygen` prints it.
inline std::string new_key() {
  process keygen({LIFERING_AGENT, "keygen"});
  const auto line = keygen.wait_for_line([](const std::string&) { return true; }, agent_patience);
  REQUIRE(line);
  CHECK(keygen.wait(agent_patience) == 0);
  CHECK(line->size() == 44);
  return *line;
}

struct key_file : scratch_file {
  explicit key_file(const std::string& key = new_key()) : scratch_file(key + '\n') {}

  /// The arguments for an agent that uses this key and requires encryption.
  agent::words required() const { return {"--key-file", path(), "--encryption", "require"}; }
};

}  // namespace lifering_test

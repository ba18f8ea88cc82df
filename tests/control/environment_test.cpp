// options_from_environment(). The tests of the programs cover each row of the table.
#include <cstdlib>
#include <lifering/cluster/options.hpp>
#include <map>

#include "support/catch.hpp"

namespace environment_test {
namespace {

using Catch::Matchers::ContainsSubstring;
using lifering::options;
using variables = std::map<std::string, std::string>;

options read_with(const variables& given, options defaults = {.name = "a", .cluster = "c"}) {
  struct scope {
    ~scope() {
      for (const auto& each : set)
        ::unsetenv(("LIFERING_" + each.first).c_str());
    }
    const variables& set;
  } const guard{given};
  for (const auto& [name, value] : given)
    ::setenv(("LIFERING_" + name).c_str(), value.c_str(), 1);
  return lifering::options_from_environment(std::move(defaults));
}

TEST_CASE("variables replace the defaults, and leave the others alone", "[environment]") {
  const options defaults{.name = "a",
                         .cluster = "c",
                         .seeds = {"old"},
                         .allow = {"10.0.0.0/8"},
                         .zone = "z",
                         .control_token = "the-default-control-token"};
  const options read = read_with({{"NAME", "b"},
                                  {"ZONE", ""},
                                  {"PROFILE", "wan"},
                                  {"JOIN", "one,two:7000"},
                                  {"ALLOW", "127.0.0.1"},
                                  {"NO_SERVE_ALONE", "true"},
                                  {"CONTROL_TOKEN", "the-given-control-token"},
                                  {"READ_TOKEN", "the-given-read-token"},
                                  {"PORT", "tcp://set.by.kubernetes"}},
                                 defaults);
  CHECK(read.name == "b");
  CHECK(read.cluster == "c");
  CHECK(read.zone == "z");
  CHECK(read.protocol == options::wan().protocol);
  CHECK(read.seeds == std::vector<std::string>{"one", "two:7000"});
  CHECK(read.allow == std::vector<std::string>{"127.0.0.1"});
  CHECK_FALSE(read.serve_alone);
  CHECK(read.control_token == "the-given-control-token");
  CHECK(read.control_read_token == "the-given-read-token");
  CHECK(read.phase == lifering::member_phase::joining);
  CHECK(read_with({}, defaults).seeds == defaults.seeds);
  CHECK(read_with({}, defaults).allow == defaults.allow);
  CHECK(read_with({{"CONTROL", "127.0.0.1:7947"}}).control.text() == "127.0.0.1:7947");
}

TEST_CASE("a wrong variable is thrown with its name and its value", "[environment]") {
  CHECK_THROWS_AS(read_with({}, {}), std::system_error);
  CHECK_THROWS_WITH(read_with({}, {}), ContainsSubstring("LIFERING_NAME is required"));
  CHECK_THROWS_WITH(read_with({{"NAME", "a"}}, {}), ContainsSubstring("LIFERING_CLUSTER is"));
  CHECK_THROWS_WITH(read_with({{"LOG_FORMAT", "xml"}}),
                    R"(LIFERING_LOG_FORMAT takes text or json, not "xml")");
  CHECK_THROWS_WITH(read_with({{"BIND", "nowhere"}}), ContainsSubstring(R"(on "nowhere")"));
  // Going on without encryption would be worse than not starting.
  CHECK_THROWS_WITH(read_with({{"KEY_FILE", "/no/such/file"}}),
                    ContainsSubstring(R"("/no/such/file" is missing or empty)"));
}

}  // namespace
}  // namespace environment_test

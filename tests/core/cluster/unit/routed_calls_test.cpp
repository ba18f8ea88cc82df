// When the fault of an unreachable peer begins and ends, in virtual time.
#include "cluster/monitor/routed_calls.hpp"

#include "support/assertions/catch.hpp"

namespace routed_calls_test {
namespace {

using namespace std::chrono_literals;
using namespace lifering;

TEST_CASE("an unreachable peer is logged once, and reported until its fault ends") {
  std::vector<std::string> lines;
  const base::logger log([&](log_level, std::string_view line) { lines.emplace_back(line); },
                         log_level::info);
  swim::record_fields peer;
  peer.name = "b";
  cluster_detail::record_list members{swim::make_record(peer)};
  cluster_detail::routed_calls calls;
  base::time_point now{1h};
  for (int i = 0; i < 3; ++i) {
    calls.on_unreachable(*members[0], "connection refused", now);
    calls.on_response("c");
    calls.advance(members, now += 59s, log);
    CHECK(calls.describe_faults() == R"(forwarding: cannot reach "b": connection refused)");
  }

  SECTION("the peer responds") {
    calls.on_response("b");
  }
  SECTION("the peer is gone") {
    members.clear();
  }
  SECTION("no call fails for a minute") {
    now += 1s;
  }
  SECTION("the peer restarts") {
    ++peer.epoch;
    members = {swim::make_record(peer)};
  }
  calls.advance(members, now, log);
  CHECK(calls.describe_faults().empty());
  CHECK(lines ==
        std::vector<std::string>{R"(Failed to forward calls to member "b": connection refused.)",
                                 R"(Calls to member "b" have not failed recently.)"});
}

}  // namespace
}  // namespace routed_calls_test

// The log lines about lasting faults: their words and their times.
#include "cluster/monitor/status_log.hpp"

#include "net/rejection_log.hpp"
#include "support/catch.hpp"
#include "support/log_memory.hpp"

using namespace std::chrono_literals;
using lifering::connectivity;

namespace {

struct logged_status {
  lifering_test::log_memory log;
  lifering::cluster_detail::status_log status{{log.sink(), lifering::log_level::info}};
  const lifering::endpoint self = lifering::endpoint::v4({10, 0, 0, 1}, 7946);
  const lifering::endpoint peer = lifering::endpoint::v4({10, 0, 0, 2}, 7000);
  const lifering::base::time_point start{1h};
};

}  // namespace

TEST_CASE("a member that stays alone logs each seed's error once a minute", "[status_log]") {
  logged_status test;
  const std::vector<lifering::swim::seed_report> seeds{{"one", "no address"}, {"two", "refused"}};
  const auto lines_after = [&](connectivity current, std::chrono::seconds time) {
    test.status.connectivity(current, test.self, seeds, test.start + time);
    return test.log.lines().size();
  };
  CHECK(lines_after(connectivity::alone, 0s) == 0);
  CHECK(lines_after(connectivity::alone, 59s) == 0);
  CHECK(lines_after(connectivity::alone, 60s) == 1);
  CHECK(test.log.says("still alone; seed one: no address; seed two: refused."));
  CHECK(lines_after(connectivity::alone, 119s) == 1);
  CHECK(lines_after(connectivity::alone, 120s) == 2);
  CHECK(lines_after(connectivity::joined, 200s) == 2);
  CHECK(lines_after(connectivity::refused, 201s) == 3);
  CHECK(test.log.says("owns no keys; it advertises 10.0.0.1:7946"));
}

TEST_CASE("a blocked protocol is logged at once, and each minute while it lasts", "[status_log]") {
  logged_status test;
  lifering::swim::record_fields peer;
  peer.name = "b";
  peer.address = test.peer;
  lifering::swim::blocked_path path{make_record(peer), lifering::swim::transport_protocol::udp,
                                    test.start, false};
  const auto lines_after = [&](std::chrono::seconds seen, std::chrono::seconds now) {
    path.seen = test.start + seen;
    test.status.blocked_paths({&path, 1}, test.self, test.start + now);
    return test.log.lines().size();
  };
  CHECK(lines_after(0s, 0s) == 0);
  path.is_certain = true;
  CHECK(lines_after(1s, 1s) == 1);
  CHECK(test.log.says("\"b\" at 10.0.0.2:7000 answers over TCP but not over UDP"));
  CHECK(test.log.says("UDP port 7000 there and 7946 here"));
  CHECK(lines_after(60s, 60s) == 1);
  CHECK(lines_after(60s, 61s) == 2);
  CHECK(lines_after(70s, 121s) == 2);
}

TEST_CASE("a flood of refused joins is one line with the cause", "[status_log]") {
  logged_status test;
  for (int i = 0; i < 100; ++i)
    test.status.join_refused({"b", test.peer, "the cause"}, test.start);
  CHECK(test.log.lines() ==
        std::vector<std::string>{"Refused to admit \"b\" at 10.0.0.2:7000: the cause."});
}

TEST_CASE("the end of a join is logged with what the member does next", "[status_log]") {
  using lifering::errc;
  logged_status test;
  test.status.connectivity(connectivity::alone, test.self, {}, test.start);
  for (const errc code : {errc::canceled, errc::busy, errc::wrong_key, errc::name_in_use})
    test.status.join_ended({code, "why"}, true, false);
  test.status.join_ended({}, false, false);
  CHECK(test.log.lines() ==
        std::vector<std::string>{"Could not join: why. Owning no keys and retrying.",
                                 "Could not join: why.",
                                 "No seed was given. Waiting for the expected members."});
}

TEST_CASE("the last 32 rejected senders are kept, each once", "[status_log]") {
  lifering::net::rejection_log rejected;
  const auto sender = lifering::endpoint::v4({10, 0, 0, 1}, 7946);
  for (int i = 0; i < 40; ++i)
    rejected.add(lifering::errc::wrong_key, sender, true, std::to_string(i));
  rejected.add(lifering::errc::wrong_key, sender, true, "20");
  REQUIRE(rejected.entries().size() == 32);
  CHECK(rejected.entries().front().name == "8");
  rejected.add(lifering::errc::wrong_key, sender,
               false);  // A stream's source port is not recorded.
  CHECK(rejected.entries().back().address.port == 0);
}

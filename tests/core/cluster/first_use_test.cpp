// The code that a new user writes first must compile, and behave as expected.
#include <cmath>
#include <sstream>

#include "cluster/facade_support.hpp"
#include "support/assertions/catch.hpp"

using namespace lifering_test;
using lifering::cluster;
using lifering::errc;

namespace {

std::string printed(const auto& value) {
  std::ostringstream out;
  out << value;
  return out.str();
}

template <class... Values>
bool all_print_something() {
  return (!printed(Values{}).empty() && ...);
}

}  // namespace

TEST_CASE("a weight can be assigned from a number, and an invalid number throws", "[first use]") {
  lifering::options options;
  options.weight = 0;
  CHECK(options.weight.owns_nothing());
  options.weight = 2.5;
  CHECK(options.weight.thousandths() == 2500);
  options.weight = 0.01F;
  CHECK(options.weight.thousandths() == 10);
  for (const double wrong : {-1.0, 0.001, 1000001.0, std::nan("")})
    CHECK(thrown_by([&] { options.weight = wrong; }) == errc::invalid_weight);
  CHECK_THROWS_WITH(options.weight = -2, Catch::Matchers::ContainsSubstring("invalid weight -2"));
}

TEST_CASE("start() joins options.seeds, and join() waits for that", "[first use]") {
  cluster first(member_options("a"));
  first.serve();
  auto options = member_options("b");
  options.seeds = seeds_of(first);
  cluster second(options);
  second.serve();
  SECTION("in the background") {
    CHECK(monitor(second).wait_for(2, patience));
  }
  SECTION("an immediate join() doesn't fail with busy") {
    CHECK(monitor(second).join());
    CHECK(second.members().size() == 2);
  }
  SECTION("an immediate leave() is not undone by the join") {
    static_cast<void>(second.leave());  // The seed may not have admitted us, and then doesn't ack.
    CHECK(second.self().state == lifering::member_state::left);
    CHECK_FALSE(second.owns("key"));
  }
  options.seeds = {"not a seed"};
  CHECK(thrown_by([&] { cluster{options}; }) == errc::invalid_seed);
}

TEST_CASE("a listener receives only the event type of its parameter, until it is removed",
          "[first use]") {
  std::vector<std::string> seen;
  lifering::listener outliving;
  {
    cluster member(member_options("a"));
    member.on_event([&](const lifering::ring_event&) { seen.emplace_back("ring"); });
    member.on_event(
        [&](const lifering::member_event& event) { seen.emplace_back(to_string(event.kind)); });
    outliving = member.on_event(
        [&](lifering::connectivity_event event) { seen.push_back(printed(event.connectivity)); });
    member.on_event([&](const auto&) { seen.emplace_back("removed"); }).remove();
    member.on_event(std::function<void(const lifering::ring_event&)>());
    member.serve();
    member.update({.metadata = "new"});
    member.stop();
    CHECK(stat(member, "callbacks_thrown") == 0);
  }
  outliving.remove();
  CHECK(seen == std::vector<std::string>{"alone", "updated", "ring", "updated"});
}

TEST_CASE("every value can be written to a stream", "[first use]") {
  using namespace lifering;
  CHECK(printed(endpoint::v4({10, 0, 0, 1}, 80)) == "10.0.0.1:80");
  CHECK(printed(control_address()).empty());
  CHECK(printed(weight(2.5)) == "2.5");
  CHECK(printed(member_phase::draining) == "draining");
  CHECK(printed(result<int>(failure(errc::busy, "try again"))) == "try again");
  CHECK(printed(event(connectivity_event{})) == "{connectivity: alone}");
  CHECK(printed(options{.control_token = "secret"}).find("secret") == std::string::npos);
  CHECK(all_print_something<member, member_list, member_state, member_update, connectivity,
                            event_kind, member_event, ring_event, lifering::message, message_kind,
                            question, incoming_query, query_result, component_report, metric,
                            peer_status, ring_agreement, log_level, protocol_options, limit_options,
                            health_options, errc, result<>, std::optional<member>,
                            std::vector<member>>());
}

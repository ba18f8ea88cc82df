// Updates about third parties are trusted from members, but not from unknown senders.
#include <algorithm>

#include "support/catch.hpp"
#include "swim/support/fixture.hpp"
#include "swim/support/newcomer.hpp"

using namespace lifering;
using namespace lifering::swim;
using namespace lifering::swim::test;

TEST_CASE(
    "an instance reported by an unknown sender must answer a ping; one reported by a member "
    "needn't",
    "[swim]") {
  quiet_fixture s;
  const record_fields other = newcomer("other", "10.0.0.78:7946");
  const update item = update_of(other);
  packet said = said_by(s, newcomer());
  said.updates = {item};
  s.datagrams.clear();
  s.give(packet_received{newcomer().address, said});
  CHECK(s.events.empty());
  CHECK(pings_for(s, other).size() == 1);
  const bool by_member = GENERATE(true, false);
  if (by_member) {
    s.hear(2, item);
  } else {  // Or it shows that it holds a key.
    s.give(packet_received{newcomer().address, said, true});
  }
  CHECK(s.count(event_kind::joined, "other") == 1);
}

TEST_CASE("a member's next instance is an unknown sender until it is admitted", "[swim]") {
  quiet_fixture s;
  record_fields next = newcomer();
  next.name = s.part(2)->name();
  next.epoch = make_epoch(2, 1);
  const record_fields other = newcomer("other", "10.0.0.78:7946");
  packet said = said_by(s, next);
  said.updates.push_back(update_of(other));
  s.give(packet_received{next.address, said});
  CHECK(s.events.empty());
}

TEST_CASE("an unknown sender that invents members causes few pings and no admission", "[swim]") {
  quiet_fixture s;
  s.datagrams.clear();
  std::size_t asked = 0;
  for (int i = 0; i < 1000; ++i) {
    const record_fields made = newcomer("ghost-" + std::to_string(i), "10.0.0.78:7946");
    packet said = said_by(s, newcomer());
    said.updates.push_back(update_of(made));
    s.give(packet_received{newcomer().address, said});
    asked += pings_for(s, made).size();
  }
  CHECK(asked == 64);
  CHECK(s.machine.stats().dropped_bad_sender == 1000 - 64);
  CHECK(s.events.empty());
}

TEST_CASE(
    "an instance reported by an unknown sender isn't pinged if it is invalid or already a "
    "candidate",
    "[swim]") {
  quiet_fixture s;
  record_fields other = newcomer("other", "10.0.0.78:7946");
  const bool is_asked = GENERATE(false, true);
  if (is_asked) {
    request_by_stream(s, other);
    REQUIRE(pings_for(s, other).size() == 1);
  } else {
    other.address = endpoint::v4({224, 0, 0, 1}, 7946);  // A multicast address.
  }
  packet said = said_by(s, newcomer());
  said.updates.push_back(update_of(other));
  s.datagrams.clear();
  s.give(packet_received{newcomer().address, said});
  CHECK(pings_for(s, other).empty());
  CHECK(s.machine.stats().dropped_bad_record == (is_asked ? 0 : 1));
}

TEST_CASE("an unknown sender's gossip on a stream admits no member either", "[swim]") {
  quiet_fixture s;
  const record_fields other = newcomer("other", "10.0.0.78:7946");
  request_by_stream(s, newcomer());
  s.datagrams.clear();
  packet said = said_by(s, newcomer());
  said.updates.push_back(update_of(other));
  s.give(stream_received{accepted_stream, said});
  CHECK(s.events.empty());
  CHECK(pings_for(s, other).size() == 1);
}

TEST_CASE("a peer that answers our join request is admitted, and its updates are trusted at once",
          "[swim]") {
  quiet_fixture s;
  s.silence();
  const record_fields seed = newcomer("seed", "10.0.0.78:7946");
  const record_fields other = newcomer("other", "10.0.0.79:7946");
  s.give(join_command{command_id{1}, {"seed"}, 60s});
  s.give(seed_resolved{"seed", {seed.address}, {}});
  const auto has_requested = [&] {
    const auto join_requests = s.with<view_compare>();
    return std::any_of(join_requests.begin(), join_requests.end(),
                       [&](const auto& each) { return each.to == seed.address; });
  };
  REQUIRE(s.run_until(has_requested, 20s));
  packet told = said_by(s, seed);
  told.body = view_summary{};
  told.updates = {update_of(seed), update_of(other)};
  s.give(packet_received{seed.address, told});
  CHECK(s.count(event_kind::joined, "seed") == 1);
  CHECK(s.count(event_kind::joined, "other") == 1);
}

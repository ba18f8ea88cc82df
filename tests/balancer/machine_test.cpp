// The counter, and what one machine does with hostile keys and messages.
#include "balancer/machine.hpp"

#include <algorithm>
#include <atomic>
#include <cmath>
#include <memory>
#include <thread>

#include "balancer/counter.hpp"
#include "balancer/messages.hpp"
#include "support/catch.hpp"
#include "support/hex.hpp"

namespace machine_test {

using namespace lifering;
using namespace lifering::balancer_detail;

/// The machine of member "a", which has had a load of 1000 for some rounds.
struct measured_member {
  measured_member() {
    ring.assign({{"a"}, {"b"}, {"c"}});
    own_segment = segment_of("a");
    for (int round = 0; round < 3; ++round)
      run_round({});
  }
  /// Counts these loads besides our own, and hears that both peers have 1000 and moves are cheap.
  std::optional<question> run_round(std::vector<segment_load> loads) {
    loads.push_back({own_segment, 1000});
    own.begin_round(ring.view(), loads);
    const std::string peer = encode(
        reply_message{.load = 1000, .is_typical = true, .takes_offers = false, .cost = {1, 1}});
    return own.resume(ring.view(), {{{"b", peer}, {"c", peer}}, {}, {}});
  }
  /// Takes the segment from "b", and shows our claim in the ring.
  bool takes_load(std::uint32_t segment, double load) {
    const bool is_taken = takes("b", encode(offer_message{segment, 1, load, 2000}));
    ring.assign({{.name = "a", .claims = {.segments = own.claims().segments}}, {"b"}, {"c"}});
    return is_taken;
  }
  std::uint32_t segment_of(const std::string& name, std::uint32_t first = 0) const {
    const auto view = ring.view();
    while (view.owner_at(first << 14)->name != name)
      ++first;
    return first;
  }
  bool takes(const std::string& from, const std::string& payload) {
    const auto reply = own.answer(ring.view(), from, payload);
    return reply && decode_reply(*reply).value().has_taken;
  }

  hash_ring ring{placement_options::slots()};
  std::uint32_t own_segment = 0;
  machine own{"a", {.max_width = 2}, base::rng(1)};
};

// Members of different versions read each other's messages, so these recordings are never changed.
TEST_CASE("recorded messages keep their meaning, also with the words of a later version",
          "[balancer]") {
  const std::string later = GENERATE("", "a word..and more");
  const std::string offer = lifering_test::bytes_from_hex(
      "7011010000000000 0200000000000000 dc05000000000000 2823000000000000");
  CHECK(encode(offer_message{.segment = 70000, .width = 2, .load = 1.5, .limit = 9}) == offer);
  CHECK(encode(decode_offer(offer + later).value()) == offer);

  const std::string reply = lifering_test::bytes_from_hex(
      "c409000000000000 0100000000000000 0000000000000000 0100000000000000 f401000000000000 "
      "0300000000000000 0100000000000000 0400000000000000 7017000000000000 0100000000000000");
  CHECK(encode(reply_message{.load = 2.5,
                             .is_typical = true,
                             .takes_offers = false,
                             .has_taken = true,
                             .large_load = 0.5,
                             .order = {3, true},
                             .cost = {4, 6},
                             .is_warming_up = true}) == reply);
  CHECK(encode(decode_reply(reply + later).value()) == reply);
}

TEST_CASE("an offer is taken only if it is valid, fits, and comes from a holder", "[balancer]") {
  measured_member a;
  const std::uint32_t segment = a.segment_of("b");
  const std::string good = encode(offer_message{segment, 1, 100, 1150});
  for (std::size_t size = 1; size < good.size(); ++size)
    CHECK_FALSE(a.takes("b", good.substr(0, size)));
  CHECK_FALSE(a.takes("c", good));
  CHECK_FALSE(a.takes("nobody", good));
  CHECK_FALSE(a.takes("b", encode(offer_message{segment + (1 << 18), 1, 100, 1150})));
  CHECK_FALSE(a.takes("b", encode_words({segment + (std::uint64_t{1} << 32), 1, 1, UINT64_MAX})));
  CHECK_FALSE(a.takes("b", encode(offer_message{segment, 0, 100, 1150})));
  CHECK_FALSE(a.takes("b", encode(offer_message{segment, 3, 100, 1150})));
  CHECK_FALSE(a.takes("b", encode(offer_message{segment, 1, 200, 1150})));
  CHECK(a.own.claims().segments.empty());

  CHECK(a.takes("b", good));
  CHECK_FALSE(a.takes("b", good));
  CHECK_FALSE(a.takes("b", encode(offer_message{a.segment_of("b", segment + 1), 1, 100, 1150})));
  CHECK(a.own.claims().segments == std::vector{segment});
}

TEST_CASE("a member claims its segment before it recruits a second holder", "[balancer]") {
  measured_member a;
  const std::uint32_t segment = a.segment_of("a");
  a.own.begin_round(a.ring.view(), std::vector{segment_load{segment, 1000}});
  const std::string idle =
      encode(reply_message{.load = 0, .is_typical = true, .takes_offers = true, .cost = {1, 1}});
  const auto asked = a.own.resume(a.ring.view(), {{{"b", idle}, {"c", idle}}, {}, {}});
  CHECK(decode_offer(asked.value().payload).value().width == 2);
  CHECK(a.own.claims().segments == std::vector{segment});
}

TEST_CASE("load that is a round late is kept, and load that never comes is given back",
          "[balancer]") {
  measured_member a;
  const std::uint32_t segment = a.segment_of("b");
  const bool arrives = GENERATE(false, true);
  REQUIRE(a.takes_load(segment, 100));
  a.run_round({});  // The round of the move.
  a.run_round({});
  CHECK(a.own.claims().segments == std::vector{segment});
  a.run_round({{segment, arrives ? 90.0 : 5.0}});
  CHECK(a.own.claims().segments.empty() != arrives);
  CHECK(a.takes_load(a.segment_of("b", segment + 1), 10) == arrives);
}

TEST_CASE("a member whose load never arrives waits longer each time, and recovers", "[balancer]") {
  measured_member a;
  std::uint32_t segment = 0;
  std::vector<unsigned> bars;
  for (int round = 0; round < 150; ++round) {
    const bool was_barred = a.own.own_trust().barred_rounds() > 0;
    a.takes_load(segment = a.segment_of("b", segment + 1), 50);
    a.run_round({});
    if (!was_barred && a.own.own_trust().barred_rounds() > 0)
      bars.push_back(a.own.own_trust().barred_rounds());
  }
  CHECK(bars == std::vector<unsigned>{6, 12, 24, 48, 96});
  for (int round = 0; round < 150; ++round)
    a.run_round({});
  CHECK_FALSE(a.own.own_trust().is_impaired());
}

TEST_CASE("a segment that is costly after its move stays, and its taker takes no more",
          "[balancer]") {
  measured_member a;
  const std::uint32_t segment = a.segment_of("b");
  REQUIRE(a.takes_load(segment, 100));
  for (int round = 0; round < 20; ++round)
    a.run_round({{segment, 1000}});
  CHECK(a.own.load() == 1100);
  CHECK(a.own.move_cost_factor() == 10);
  CHECK_FALSE(a.takes_load(a.segment_of("b", segment + 1), 10));
  for (int round = 0; round < 40; ++round)
    a.run_round({{segment, 1000}});
  CHECK(a.own.load() == 2000);  // It was no cold cache after all.
}

TEST_CASE("a member that is offered only a giant also waits longer each time", "[balancer]") {
  trust blocked;
  for (const unsigned expected : {6U, 12U, 24U}) {
    blocked.end_round(0, 1.5);
    CHECK(blocked.barred_rounds() == expected);
    while (!blocked.allows(1.5))
      blocked.end_round(0, 0);
  }
  blocked.end_round(1.5, 0);
  for (int round = 0; round < 10; ++round)
    blocked.end_round(0, 0);
  blocked.end_round(0, 1.5);
  CHECK(blocked.barred_rounds() == 6);
}

TEST_CASE("the wait for a cold cache doubles, and is short again after a calm", "[balancer]") {
  measured_member a;
  const int calm_rounds = GENERATE(10, 800);
  const std::uint32_t first = a.segment_of("b"), second = a.segment_of("b", first + 1);
  REQUIRE(a.takes_load(first, 100));
  for (int round = 0; round < 60 + calm_rounds; ++round)
    a.run_round({{first, 300}});
  REQUIRE(a.takes_load(second, 100));
  for (int round = 0; round < 70; ++round)
    a.run_round({{first, 300}, {second, 300}});
  CHECK(std::round(a.own.load()) == (calm_rounds == 800 ? 1600 : 1400));
}

TEST_CASE("a cost of moves that forbids every move doesn't last", "[balancer]") {
  measured_member a;
  // One segment is enough to be overloaded, but too large to be shared at this cost.
  const std::vector<segment_load> loads{{a.own_segment, 3000}};
  const std::string peer = encode(
      reply_message{.load = 1000, .is_typical = true, .takes_offers = true, .cost = {100, 20}});
  int rounds = 0;
  for (; rounds < 1000; ++rounds) {
    a.own.begin_round(a.ring.view(), loads);
    if (a.own.resume(a.ring.view(), {{{"b", peer}, {"c", peer}}, {}, {}})) break;
  }
  CHECK(rounds > 90);
  CHECK(rounds < 400);
}

TEST_CASE("claims are limited, and those that never reach the ring are forgotten", "[balancer]") {
  measured_member a;
  for (std::uint32_t i = 0, segment = 0; i < 100; ++i) {
    segment = a.segment_of("b", segment + 1);
    CHECK(a.takes("b", encode(offer_message{segment, 1, 1, 1e9})) == (i < claimed_segments_max));
  }
  for (int round = 0; round < 3; ++round)
    a.own.begin_round(a.ring.view(), {});
  CHECK(a.own.claims().segments.empty());
}

TEST_CASE("random replies and ever new keys leave the machine bounded", "[balancer]") {
  measured_member a;
  base::rng random(2);
  const auto junk = [&] {
    const auto word = [&] { return random.next() >> random.below(64); };
    return encode_words({word(), random.below(3), random.below(3), random.below(3), word(), word(),
                         0, word(), word(), word()})
        .substr(0, 38 + random.below(60));
  };
  int offers = 0;
  for (std::uint32_t round = 0; round < 60; ++round) {
    std::vector<segment_load> loads{{a.segment_of("a"), 100}};
    for (std::uint32_t i = 0; i < 800; ++i)
      loads.push_back({1000 + round * 800 + i, 10});
    int questions = 0;
    for (auto asked = a.own.begin_round(a.ring.view(), loads); asked; ++questions) {
      REQUIRE(questions <= 32);
      offers += asked->payload.empty() ? 0 : 1;
      asked = a.own.resume(a.ring.view(), {{{"b", junk()}, {"c", junk()}, {"x", junk()}}, {}, {}});
    }
    REQUIRE(a.own.tracked_segments() < 3000);
    REQUIRE(a.own.peer_loads().size() <= 2);
  }
  CAPTURE(offers);
  CHECK(a.own.claims().segments.size() <= claimed_segments_max);
}

namespace {

const placement_options few_segments = placement_options::slots(12);
const ring_snapshot empty_ring = hash_ring(few_segments).snapshot();

/// Another key whose segment has the same slot for its name.
std::string colliding_with(std::string_view key) {
  for (int i = 0;; ++i) {
    if ((empty_ring.segment(std::to_string(i)) ^ empty_ring.segment(key)) == 1024)
      return std::to_string(i);
  }
}

double load_of(const counter::harvest& counted, std::string_view key) {
  const auto found =
      std::ranges::find(counted.loads, empty_ring.segment(key), &segment_load::segment);
  return found != counted.loads.end() ? found->load : 0;
}

}  // namespace

TEST_CASE("the counter is exact for a round's first requests, and names segments", "[balancer]") {
  const auto costs = std::make_unique<counter>(few_segments);
  const std::string first(500, 'x'), second = colliding_with(first);
  for (const std::uint32_t cost : {UINT32_MAX, 1U, 3U}) {
    for (int i = 0; i < 2000; ++i) {
      costs->add(first, cost);
      costs->add(second, cost);
    }
    const auto counted = costs->collect(2000);
    CHECK(counted.loads.size() == 2);
    CHECK(load_of(counted, first) == cost);
    CHECK(load_of(counted, second) == cost);
    CHECK(counted.names ==
          decltype(counted.names){{empty_ring.segment(first), first.substr(0, 100)}});
  }
  CHECK(costs->collect(1).loads.empty());
}

TEST_CASE("the sample of a busy round is small, and true for any mix of costs", "[balancer]") {
  const auto costs = std::make_unique<counter>(few_segments);
  // The three tenants cost the same. They come in a fixed order, which the sample must not follow.
  constexpr int passes = 500, each_total = passes * 1024;
  for (int pass = 0; pass < passes; ++pass) {
    costs->add("rare", 1024);
    for (int i = 0; i < 1024; ++i) {
      costs->add("frequent", 1);
      if (i % 8 == 0) costs->add("middle", 8);
      if (i % 8 == 0) costs->add("free", 0);
    }
  }
  for (int i = 0; i < 1000; ++i)
    costs->add("late-" + std::to_string(i), 1);
  const auto counted = costs->collect(each_total);
  for (const char* key : {"rare", "frequent", "middle"})
    CHECK(std::abs(load_of(counted, key) - 1) < 0.08);
  CHECK(load_of(counted, "free") == 0);
  CHECK(counted.loads.size() < 50);  // Most of the late keys were skipped.
}

TEST_CASE("the counter loses nothing and tears no name while threads count", "[balancer]") {
  const auto costs = std::make_unique<counter>(few_segments);
  const std::string keys[] = {"aaaaaaaa", colliding_with("aaaaaaaa")};
  double total = 0;
  const auto collect = [&] {
    const auto counted = costs->collect(1);
    for (const segment_load& each : counted.loads)
      total += each.load;
    for (const auto& [segment, name] : counted.names)
      CHECK(name == keys[segment == empty_ring.segment(keys[0]) ? 0 : 1]);
  };
  std::atomic<int> running = 3;
  std::vector<std::jthread> threads;
  for (int thread = 0; thread < 3; ++thread) {
    threads.emplace_back([&] {
      for (int i = 0; i < 1500; ++i) {  // So few that none is skipped.
        for (const std::string& key : keys)
          costs->add(key, 1);
        if (i % 50 == 0) std::this_thread::yield();
      }
      --running;
    });
  }
  while (running > 0)
    collect();
  collect();
  CHECK(total == 9000);
}

}  // namespace machine_test

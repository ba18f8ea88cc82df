// The load counter, and the state machine of a single member, also with hostile keys and messages.
#include "balancer/machine.hpp"

#include <algorithm>
#include <atomic>
#include <cmath>
#include <memory>
#include <thread>

#include "balancer/counter.hpp"
#include "balancer/messages.hpp"
#include "support/assertions/catch.hpp"
#include "support/inspection/held.hpp"
#include "support/inspection/hex.hpp"

namespace machine_test {

using namespace lifering;
using namespace lifering::balancer_detail;

/// The state machine of member "a", which has had a load of 1000 for some rounds.
struct measured_member {
  measured_member() {
    ring.assign({{"a"}, {"b"}, {"c"}});
    own_segment = segment_of("a");
    for (int round = 0; round < 3; ++round)
      run_round({});
  }
  /// Runs a round with these loads besides our own 1000. Both peers report a load of 1000
  /// and no extra cost for moves.
  std::optional<question> run_round(std::vector<segment_load> loads) {
    loads.push_back({own_segment, 1000});
    balancer.begin_round(ring.view(), loads);
    const std::string peer = encode(reply_message{
        .load = 1000, .is_representative = true, .accepts_offers = false, .cost = {1, 1}});
    return balancer.resume(ring.view(), {{{"b", peer}, {"c", peer}}, {}, {}});
  }
  /// Lets "b" offer the segment, puts our claims into the ring, and returns whether we accepted.
  bool accepts_load(std::uint32_t segment, double load) {
    const bool has_accepted = accepts("b", encode(offer_message{segment, 1, load, 2000}));
    ring.assign({{.name = "a", .claims = {.segments = balancer.claims().segments}}, {"b"}, {"c"}});
    return has_accepted;
  }
  std::uint32_t segment_of(const std::string& name, std::uint32_t first = 0) const {
    const auto view = ring.view();
    while (view.owner_at(first << (32 - view.placement().segment_bits))->name != name)
      ++first;
    return first;
  }
  bool accepts(const std::string& from, const std::string& payload) {
    const auto reply = balancer.handle_query(ring.view(), from, payload);
    return reply && decode_reply(*reply).value().has_accepted;
  }

  hash_ring ring{placement_options::slots()};
  std::uint32_t own_segment = 0;
  machine balancer{"a", {.max_width = 2}, base::rng(1)};
};

TEST_CASE("a move prefers a peer in its own zone to a less busy one", "[balancer]") {
  const auto [zone, expected] =
      GENERATE(table<std::string, std::string>({{"east", "b"}, {"north", "c"}}));
  hash_ring ring(placement_options::slots(10));
  ring.assign(
      {{.name = "a", .zone = zone}, {.name = "b", .zone = "east"}, {.name = "c", .zone = "west"}});
  std::vector<segment_load> loads;
  for (std::uint32_t segment = 0; loads.size() < 20; ++segment)
    if (lifering_test::held(ring.view()).owner_at(segment << 22)->name == "a")
      loads.push_back({segment, 80});
  const auto reply = [](double load) {
    return encode(reply_message{
        .load = load, .is_representative = true, .accepts_offers = true, .cost = {1, 1}});
  };

  machine balancer("a", {}, base::rng(1));
  std::optional<question> offer;
  for (int round = 0; round < 10 && !offer; ++round) {
    balancer.begin_round(ring.view(), loads);
    offer = balancer.resume(ring.view(), {{{"b", reply(800)}, {"c", reply(600)}}, {}, {}});
  }
  REQUIRE(offer);
  CHECK(offer->to == std::vector{expected});
}

TEST_CASE("an evacuation ends when the load has fallen, even if no peer accepts offers",
          "[balancer]") {
  hash_ring ring(placement_options::slots(10));
  ring.assign({{"a"}, {"b"}, {"c"}});
  std::vector<segment_load> loads;
  for (std::uint32_t segment = 0; segment < 1024; ++segment) {
    if (lifering_test::held(ring.view()).owner_at(segment << 22)->name == "b")
      loads.push_back({segment, loads.empty() ? 3000.0 : 2.0});
  }
  machine balancer("b", {}, base::rng(1));
  const auto run_rounds = [&](bool accepts_offers) {
    const std::string peer = encode(reply_message{
        .load = 1000, .is_representative = true, .accepts_offers = accepts_offers, .cost = {1, 1}});
    for (int round = 0; round < 25; ++round) {
      balancer.begin_round(ring.view(), loads);
      balancer.resume(ring.view(), {{{"a", peer}, {"c", peer}}, {}, {}});
    }
  };
  run_rounds(true);
  REQUIRE(balancer.claims().claims_only);
  loads = {{loads.front().segment, 1.0}};
  run_rounds(false);
  CHECK_FALSE(balancer.claims().claims_only);
}

// Members of different versions read each other's messages, so these recordings are never changed.
TEST_CASE("recorded balancer messages still decode, even with extra fields from a later version",
          "[balancer]") {
  const std::string later = GENERATE("", "\x7a\4more");
  const std::string offer = lifering_test::bytes_from_hex("08f0a204 1002 18dc0b 20a846");
  CHECK(encode(offer_message{.segment = 70000, .fan_out = 2, .load = 1.5, .limit = 9}) == offer);
  CHECK(encode(decode_offer(offer + later).value()) == offer);

  const std::string reply =
      lifering_test::bytes_from_hex("08c413 1001 1801 2001 28f403 3003 3801 4004 48f02e 5001");
  CHECK(encode(reply_message{.load = 2.5,
                             .is_representative = true,
                             .accepts_offers = true,
                             .has_accepted = true,
                             .large_load = 0.5,
                             .pause = {3, true},
                             .cost = {4, 6},
                             .is_warming_up = true}) == reply);
  CHECK(encode(decode_reply(reply + later).value()) == reply);
  CHECK_FALSE(decode_offer(later));
  CHECK_FALSE(decode_reply(later));
}

TEST_CASE(
    "a balancer accepts a segment only if the offer is valid, within its load limit, and from the "
    "owner",
    "[balancer]") {
  measured_member a;
  const std::uint32_t segment = a.segment_of("b");
  const std::string good = encode(offer_message{segment, 1, 100, 1150});
  for (std::size_t size = 1; size < good.size(); ++size)
    CHECK_FALSE(a.accepts("b", good.substr(0, size)));
  CHECK_FALSE(a.accepts("c", good));
  CHECK_FALSE(a.accepts("nobody", good));
  CHECK_FALSE(a.accepts("b", encode(offer_message{segment + (1 << 18), 1, 100, 1150})));
  CHECK_FALSE(a.accepts("b", encode(offer_message{segment, 0, 100, 1150})));
  CHECK_FALSE(a.accepts("b", encode(offer_message{segment, 3, 100, 1150})));
  CHECK_FALSE(a.accepts("b", encode(offer_message{segment, 1, 200, 1150})));
  CHECK(a.balancer.claims().segments.empty());

  CHECK(a.accepts("b", good));
  CHECK_FALSE(a.accepts("b", good));
  CHECK_FALSE(a.accepts("b", encode(offer_message{a.segment_of("b", segment + 1), 1, 100, 1150})));
  CHECK(a.balancer.claims().segments == std::vector{segment});
}

TEST_CASE(
    "a balancer claims its own hot segment before it asks a peer to share that segment's load",
    "[balancer]") {
  measured_member a;
  const std::uint32_t segment = a.segment_of("a");
  a.balancer.begin_round(a.ring.view(), std::vector{segment_load{segment, 1000}});
  const std::string idle = encode(
      reply_message{.load = 0, .is_representative = true, .accepts_offers = true, .cost = {1, 1}});
  const auto req = a.balancer.resume(a.ring.view(), {{{"b", idle}, {"c", idle}}, {}, {}});
  CHECK(decode_offer(req.value().payload).value().fan_out == 2);
  CHECK(a.balancer.claims().segments == std::vector{segment});
}

TEST_CASE(
    "a balancer keeps an accepted segment if its load is one round late, but not if the load never "
    "arrives",
    "[balancer]") {
  measured_member a;
  const std::uint32_t segment = a.segment_of("b");
  const bool arrives = GENERATE(false, true);
  REQUIRE(a.accepts_load(segment, 100));
  a.run_round({});  // The round of the move.
  a.run_round({});
  CHECK(a.balancer.claims().segments == std::vector{segment});
  a.run_round({{segment, arrives ? 90.0 : 5.0}});
  CHECK(a.balancer.claims().segments.empty() != arrives);
  CHECK(a.accepts_load(a.segment_of("b", segment + 1), 10) == arrives);
}

TEST_CASE(
    "a balancer's backoff doubles each time that it accepts segments whose load never arrives",
    "[balancer]") {
  measured_member a;
  std::uint32_t segment = 0;
  std::vector<unsigned> backoff_lengths;
  for (int round = 0; round < 150; ++round) {
    const bool was_rejecting = a.balancer.backoff().rejecting_rounds() > 0;
    a.accepts_load(segment = a.segment_of("b", segment + 1), 50);
    a.run_round({});
    if (!was_rejecting && a.balancer.backoff().rejecting_rounds() > 0)
      backoff_lengths.push_back(a.balancer.backoff().rejecting_rounds());
  }
  CHECK(backoff_lengths == std::vector<unsigned>{6, 12, 24, 48, 96});
  for (int round = 0; round < 150; ++round)
    a.run_round({});
  CHECK_FALSE(a.balancer.backoff().is_limited());
}

TEST_CASE(
    "if a segment's load spikes after a move, the new owner assumes a cold cache and accepts no "
    "more segments",
    "[balancer]") {
  measured_member a;
  const std::uint32_t segment = a.segment_of("b");
  REQUIRE(a.accepts_load(segment, 100));
  for (int round = 0; round < 20; ++round)
    a.run_round({{segment, 1000}});
  CHECK(a.balancer.load() == 1100);
  CHECK(a.balancer.move_cost_factor() == 10);
  CHECK_FALSE(a.accepts_load(a.segment_of("b", segment + 1), 10));
  for (int round = 0; round < 40; ++round)
    a.run_round({{segment, 1000}});
  CHECK(a.balancer.load() == 2000);  // The high load has lasted too long to be a cold cache.
}

TEST_CASE(
    "a balancer's backoff doubles while one hot tenant's load fails to arrive, and is reset when "
    "it arrives",
    "[balancer]") {
  offer_backoff blocked;
  for (const unsigned expected : {6U, 12U, 24U}) {
    blocked.end_round(0, 1.5);
    CHECK(blocked.rejecting_rounds() == expected);
    while (!blocked.allows(1.5))
      blocked.end_round(0, 0);
  }
  blocked.end_round(1.5, 0);
  for (int round = 0; round < 10; ++round)
    blocked.end_round(0, 0);
  blocked.end_round(0, 1.5);
  CHECK(blocked.rejecting_rounds() == 6);
}

TEST_CASE(
    "if a moved segment's load stayed high, the balancer temporarily allows more time for cache "
    "warm-up",
    "[balancer]") {
  measured_member a;
  const int calm_rounds = GENERATE(10, 800);
  const std::uint32_t first = a.segment_of("b"), second = a.segment_of("b", first + 1);
  REQUIRE(a.accepts_load(first, 100));
  for (int round = 0; round < 60 + calm_rounds; ++round)
    a.run_round({{first, 300}});
  REQUIRE(a.accepts_load(second, 100));
  for (int round = 0; round < 70; ++round)
    a.run_round({{first, 300}, {second, 300}});
  CHECK(std::round(a.balancer.load()) == (calm_rounds == 800 ? 1600 : 1400));
}

TEST_CASE(
    "an overloaded balancer eventually offers a segment to a peer, even if moves seem too costly "
    "at first",
    "[balancer]") {
  measured_member a;
  // One segment is enough to be overloaded, but too large to be shared at this cost.
  const std::vector<segment_load> loads{{a.own_segment, 3000}};
  const std::string peer = encode(reply_message{
      .load = 1000, .is_representative = true, .accepts_offers = true, .cost = {100, 20}});
  int rounds = 0;
  for (; rounds < 1000; ++rounds) {
    a.balancer.begin_round(a.ring.view(), loads);
    if (a.balancer.resume(a.ring.view(), {{{"b", peer}, {"c", peer}}, {}, {}})) break;
  }
  CHECK(rounds > 90);
  CHECK(rounds < 400);
}

TEST_CASE("the number of claims is limited, and claims that never appear in the ring are dropped",
          "[balancer]") {
  measured_member a;
  for (std::uint32_t i = 0, segment = 0; i < 100; ++i) {
    segment = a.segment_of("b", segment + 1);
    CHECK(a.accepts("b", encode(offer_message{segment, 1, 1, 1e9})) == (i < max_claimed_segments));
  }
  for (int round = 0; round < 3; ++round)
    a.balancer.begin_round(a.ring.view(), {});
  CHECK(a.balancer.claims().segments.empty());
}

TEST_CASE(
    "a new balancer asks eight random peers whether balancing is paused, and adopts the newest "
    "command",
    "[balancer]") {
  machine balancer("a", {}, base::rng(1));
  std::vector<std::string> peers;
  for (char name = 'b'; name <= 'z'; ++name)
    peers.emplace_back(1, name);
  const std::vector<std::string> recipients = balancer.make_pause_query(peers).to;
  CHECK(recipients.size() == 8);
  CHECK_FALSE(std::ranges::is_sorted(recipients));

  const auto reply = [](pause_command pause) {
    return encode(reply_message{
        .load = 0, .is_representative = true, .accepts_offers = true, .pause = pause});
  };
  CHECK_FALSE(balancer.learn_pause_command({{{"b", "junk"}}, {}, {}}));
  CHECK(
      balancer.learn_pause_command({{{"b", reply({3, true})}, {"c", reply({2, false})}}, {}, {}}));
  CHECK(balancer.is_cluster_paused());
}

TEST_CASE(
    "if two members shed their small tenants concurrently, the one whose name sorts later stops "
    "shedding",
    "[balancer]") {
  const std::string other = GENERATE("a", "c");
  hash_ring ring(placement_options::slots(10));
  ring.assign({{"a"}, {"b"}, {"c"}});
  std::vector<segment_load> loads;  // One hot segment, and hundreds of tiny ones.
  for (std::uint32_t segment = 0; segment < 1024; ++segment) {
    if (lifering_test::held(ring.view()).owner_at(segment << 22)->name == "b")
      loads.push_back({segment, loads.empty() ? 3000.0 : 2.0});
  }
  machine balancer("b", {}, base::rng(1));
  const std::string peer = encode(reply_message{
      .load = 1000, .is_representative = true, .accepts_offers = true, .cost = {1, 1}});
  const auto run_round = [&] {
    balancer.begin_round(ring.view(), loads);
    balancer.resume(ring.view(), {{{"a", peer}, {"c", peer}}, {}, {}});
  };
  for (int round = 0; round < 24; ++round)
    run_round();
  CHECK_FALSE(balancer.claims().claims_only);
  run_round();
  REQUIRE(balancer.claims() == wanted_claims{{loads[0].segment}, true});

  loads.resize(1);
  ring.remove(other);
  ring.add({.name = other, .claims = {.claims_only = true}});
  run_round();
  CHECK(balancer.claims().claims_only == (other == "c"));
}

TEST_CASE("a balancer's memory use stays bounded under random replies and constantly changing keys",
          "[balancer]") {
  measured_member a;
  base::rng random(2);
  const auto junk = [&] {
    const auto word = [&] { return random.next() >> random.below(64); };
    const auto number = [&] { return static_cast<double>(word()) / 1000; };
    const auto flag = [&] { return random.below(2) == 0; };
    return encode(reply_message{number(),
                                flag(),
                                flag(),
                                flag(),
                                number(),
                                {word(), false},
                                {word(), number()},
                                flag()})
        .substr(0, 10 + random.below(60));
  };
  int offers = 0;
  for (std::uint32_t round = 0; round < 60; ++round) {
    std::vector<segment_load> loads{{a.segment_of("a"), 100}};
    for (std::uint32_t i = 0; i < 800; ++i)
      loads.push_back({1000 + (round * 800 + i) % 15000, 10});
    int queries = 0;
    for (auto req = a.balancer.begin_round(a.ring.view(), loads); req; ++queries) {
      REQUIRE(queries <= 32);
      offers += req->payload.empty() ? 0 : 1;
      req =
          a.balancer.resume(a.ring.view(), {{{"b", junk()}, {"c", junk()}, {"x", junk()}}, {}, {}});
    }
    REQUIRE(a.balancer.tracked_segments() < 3000);
    REQUIRE(a.balancer.peer_loads().size() <= 2);
  }
  CAPTURE(offers);
  CHECK(a.balancer.claims().segments.size() <= max_claimed_segments);
}

namespace {

const placement_options few_segments = placement_options::slots(12);
const ring_snapshot empty_ring = hash_ring(few_segments).snapshot();

/// Returns a key of another segment that uses the same name slot in the counter.
std::string colliding_with(std::string_view key) {
  for (int i = 0;; ++i) {
    if ((empty_ring.segment(std::to_string(i)) ^ empty_ring.segment(key)) == 1024)
      return std::to_string(i);
  }
}

double load_of(const counter::round_totals& counted, std::string_view key) {
  const auto found =
      std::ranges::find(counted.loads, empty_ring.segment(key), &segment_load::segment);
  return found != counted.loads.end() ? found->load : 0;
}

}  // namespace

TEST_CASE(
    "the load counter is exact for a round's first requests, and labels a segment with one of its "
    "keys",
    "[balancer]") {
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

TEST_CASE(
    "in a busy round, the load counter samples few requests but stays accurate for any mix of "
    "costs",
    "[balancer]") {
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

TEST_CASE(
    "the load counter loses no cost and corrupts no key when several threads count concurrently",
    "[balancer]") {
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
      for (int i = 0; i < 1500; ++i) {  // The counter doesn't sample so few requests.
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

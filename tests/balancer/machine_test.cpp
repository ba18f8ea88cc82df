// The counter, and what one machine does with hostile keys and messages.
#include "balancer/machine.hpp"

#include <atomic>
#include <map>
#include <memory>
#include <thread>

#include "balancer/counter.hpp"
#include "balancer/messages.hpp"
#include "support/catch.hpp"

namespace machine_test {

using namespace lifering;
using namespace lifering::balancer_detail;

/// The machine of member "a", which has had a load of 1000 for some rounds.
struct measured_member {
  measured_member() {
    ring.assign({{"a"}, {"b"}, {"c"}});
    for (int round = 0; round < 3; ++round)
      own.begin_round(ring.view(), std::vector{segment_load{segment_of("a"), 1000}});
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
  machine own{"a", {.max_width = 2}, base::rng(1)};
};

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
    return encode_words({word(), random.below(3), random.below(3), random.below(3)})
        .substr(0, 30 + random.below(20));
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

TEST_CASE("the counter adds up exactly by segment, and names the segments", "[balancer]") {
  const auto costs = std::make_unique<counter>(4096);
  for (int i = 0; i < 3; ++i) {
    costs->add(7, std::string(500, 'x'), UINT32_MAX);
    costs->add(7 + 1024, "same slot", 2);
  }
  const auto first = costs->collect(3);
  REQUIRE(first.loads.size() == 2);
  CHECK(first.loads[0].load == UINT32_MAX);
  CHECK(first.loads[1].segment == 7 + 1024);
  CHECK(first.loads[1].load == 2);
  CHECK(first.names == decltype(first.names){{7, std::string(100, 'x')}});
  CHECK(costs->collect(1).loads.empty());
}

TEST_CASE("the counter loses nothing and tears no name while threads count", "[balancer]") {
  const auto costs = std::make_unique<counter>(2048);
  const std::map<std::uint32_t, std::string> keys{{5, "aaaaaaaa"}, {1029, "bbb"}};
  double total = 0;
  const auto collect = [&] {
    const auto counted = costs->collect(1);
    for (const segment_load& each : counted.loads)
      total += each.load;
    for (const auto& [segment, name] : counted.names)
      CHECK(name == keys.at(segment));
  };
  std::atomic<int> running = 3;
  std::vector<std::jthread> threads;
  for (int thread = 0; thread < 3; ++thread) {
    threads.emplace_back([&] {
      for (int i = 0; i < 20'000; ++i) {
        for (const auto& [segment, key] : keys)
          costs->add(segment, key, 1);
      }
      --running;
    });
  }
  while (running > 0)
    collect();
  costs->add(5, keys.at(5), 0);  // A cost that overlapped collect() waits for the next occupant.
  collect();
  CHECK(total == 120'000);
}

}  // namespace machine_test

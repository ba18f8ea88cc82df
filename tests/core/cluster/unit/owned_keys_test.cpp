// owned_keys against the ring's own lookups, through random changes.
#include "cluster/lifecycle/owned_keys.hpp"

#include <map>
#include <random>
#include <set>

#include "support/assertions/catch.hpp"

namespace owned_keys_test {
namespace {

using namespace lifering;
using namespace std::chrono_literals;

TEST_CASE("a key's token is new after an acquisition or interruption, and once more 3 s later") {
  const auto placement = GENERATE(placement_options::slots(3), placement_options::slots(12),
                                  placement_options::classic());
  const bool has_segments = placement.kind == placement_kind::slots;
  struct history {
    std::optional<std::uint64_t> last;
    std::set<std::uint64_t> all;
    base::time_point settles_at = base::never;
  };
  std::map<std::string, history> tokens{{"", {}}};
  for (int key = 0; key < 100; ++key)
    tokens[std::to_string(key)];

  std::mt19937 random(1);
  auto ring = ring_detail::snapshot::make_empty(placement);
  cluster_detail::owned_keys keys;
  cluster_detail::settler settler(cluster_detail::settling_time({}));
  cluster_detail::revision revision = 0;
  base::time_point now{};
  for (int step = 0; step < 600; ++step) {
    now += 700ms;
    std::vector<ring_node> nodes;
    for (const char* name : {"a", "b", "self", "z"}) {
      if (random() % 4 == 0) continue;
      nodes.push_back({name});
      if (has_segments) nodes.back().claims.pins[std::to_string(random() % 100)] = 1;
    }
    const bool is_interrupted = random() % 15 == 0;
    const bool has_new_ring = random() % 3 == 0;
    if (is_interrupted) settler.on_interruption(++revision);
    if (has_new_ring) {
      ring = ring->successor(nodes, 0);
      keys = {keys, ring, "self", ++revision};
    }
    settler.on_published(revision, now);
    const auto changed = settler.advance(now);
    const bool has_event = has_new_ring || (changed && keys.has_acquired_since(*changed));
    for (auto& [key, earlier] : tokens) {
      CAPTURE(step, key);
      const auto token = keys.since(key, settler.state());
      REQUIRE(token.has_value() == ring->keep().owns("self", key));
      const bool begins = !earlier.last || is_interrupted || (has_new_ring && !has_segments);
      const bool settles = now >= earlier.settles_at;
      if (token)
        REQUIRE((begins || settles ? earlier.all.insert(*token).second : token == earlier.last));
      if (begins || settles) earlier.settles_at = begins ? now + 3s : base::never;
      if (std::exchange(earlier.last, token) != token) REQUIRE(has_event);
    }
  }
}

TEST_CASE("under constant changes, each settles after 3 to 3.1 s, with ten events per second") {
  cluster_detail::settler settler(cluster_detail::settling_time({}));
  int events = 0;
  for (std::uint32_t millisecond = 1; millisecond <= 13'000; ++millisecond) {
    const auto now = base::time_point{} + 1ms * millisecond;
    settler.on_published(millisecond, now);
    if (settler.advance(now)) ++events;
    const auto age = millisecond - settler.state().settled;
    if (events > 0) REQUIRE((age >= 3000 && age <= 3100));
  }
  CHECK((events > 0 && events <= 100));
}

}  // namespace
}  // namespace owned_keys_test

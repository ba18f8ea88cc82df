// Readers of a ring with a foreign placement see only consistent states while a writer changes it.
#include <atomic>
#include <lifering/compat.hpp>
#include <thread>

#include "ring/ring_support.hpp"
#include "support/assertions/catch.hpp"
#include "support/inspection/held.hpp"

using namespace ring_test;
namespace compat = lifering::compat;

TEST_CASE(
    "a reader sees only consistent states while a ring with a third-party placement, such as "
    "nginx, changes",
    "[stress][compat]") {
  for (const char* text : {"nginx", "haproxy:number=name", "envoy_ring:min=64,max=64",
                           "maglev:size=101", "redis_slots"}) {
    hash_ring ring = ring_of(compat::parse(text), address_nodes(5));
    std::atomic<bool> is_done{false};
    std::atomic<std::uint64_t> faults{0};
    std::atomic<std::uint64_t> lookups{0};
    std::thread reader{[&] {
      const auto keys = some_keys(64);
      for (std::size_t i = 0; !is_done; ++i) {
        const std::string& key = keys[i % keys.size()];
        const auto view = ring.view();
        const ring_node* owner = view.owner(key);
        const bool whole = owner != nullptr && view.owner_at(view.token(key)) == owner &&
                           view.find(owner->name) == owner && view.owners(key, 2)[0] == owner;
        faults += whole ? 0U : 1U;
        ++lookups;
      }
    }};
    std::uint64_t changes = 0;
    while (changes < 200 || lookups < 200) {
      const std::string name = "10.1.0." + std::to_string(changes % 7) + ":80";
      if (lifering_test::held(ring.snapshot()).find(name) == nullptr) {
        ring.add({name});
      } else {
        ring.remove(name);
      }
      ++changes;
    }
    is_done = true;
    reader.join();
    CHECK(faults == 0);
  }
}

// Rings without a cluster.
#include <array>
#include <lifering/compat.hpp>
#include <lifering/ring.hpp>
#include <memory>

#include "timing.hpp"

namespace survey {
namespace {

using lifering::placement_options;
using lifering::ring_node;
using lifering::ring_snapshot;

std::vector<ring_node> nodes(std::size_t count, std::size_t zones = 0) {
  std::vector<ring_node> all(count);
  for (std::size_t i = 0; i < count; ++i) {
    all[i].name = "10.0." + std::to_string(i / 250) + '.' + std::to_string(i % 250 + 1) + ":11211";
    if (zones > 0) all[i].zone = "zone-" + std::to_string(i % zones);
  }
  return all;
}

ring_snapshot ring_of(std::vector<ring_node> all, const placement_options& placement = {}) {
  lifering::hash_ring ring(placement);
  ring.assign(std::move(all));
  return ring.snapshot();
}

/// The usual ring: 160 points for each node, a binary search, and a walk to the next nodes.
job sorted_ring(std::size_t size, std::size_t wanted) {
  std::vector<std::pair<std::uint32_t, std::uint32_t>> points;
  const auto hash = [](const std::string& text) {
    return static_cast<std::uint32_t>(std::hash<std::string>()(text));
  };
  for (std::uint32_t i = 0; i < 160 * size; ++i)
    points.emplace_back(hash(std::to_string(i)), i / 160);
  std::ranges::sort(points);
  return {"a sorted ring", key_count, [=](std::size_t i) {
            std::array<std::uint32_t, 3> found{};
            auto at = std::ranges::lower_bound(points, std::pair(hash(key(i)), 0U));
            for (std::size_t count = 0; count < wanted; ++at) {
              if (at == points.end()) at = points.begin();
              if (std::count(found.data(), found.data() + count, at->second) == 0)
                found[count++] = at->second;
            }
            use(found);
          }};
}

job owner(const std::string& name, const ring_snapshot& ring) {
  return {name, key_count, [ring](std::size_t i) { use(ring.owner(key(i))); }};
}

job three_owners(const std::string& name, std::size_t calls, const ring_snapshot& ring,
                 auto... skip) {
  return {name, calls, [=](std::size_t i) {
            std::array<const ring_node*, 3> out{};
            use(ring.owners(key(i), out, skip...));
          }};
}

void lookups(std::size_t size) {
  const std::string of = with(size, "nodes");
  const ring_snapshot plain = ring_of(nodes(size));
  const ring_snapshot zoned = ring_of(nodes(size, 3));
  const job walk = sorted_ring(size, 3);
  const auto second_of = [](const ring_snapshot& ring) {
    return [second = ring.nodes()[1]](const ring_node& node) { return &node == second; };
  };
  row(owner("owner()" + of, plain), sorted_ring(size, 1));
  row(three_owners("owners(3)" + of, key_count, plain), walk);
  row(three_owners("owners(3) in three zones" + of, key_count, zoned), walk);
  row(three_owners("owners(3) with a filter" + of, key_count, plain, second_of(plain)), walk);
  row(three_owners("owners(3) with a filter in three zones" + of, key_count, zoned,
                   second_of(zoned)),
      walk);
  row(three_owners("owners(3) without one of three zones" + of, key_count, zoned,
                   [](const ring_node& node) { return node.zone == "zone-1"; }),
      walk);
  row({"pick() past a full owner" + of, key_count,
       [&](std::size_t i) {
         const ring_node* const full = plain.owner(key(i));
         const auto load = [&](const ring_node& node) { return &node == full ? 1000U : 0U; };
         use(plain.pick(key(i), load, 1000, 1250));
       }},
      walk);
}

/// Few calls on many segments, so that nearly all are the first for their segment.
void first_lookups(std::size_t size) {
  const std::string of = with(size, "nodes");
  std::vector<ring_node> lopsided = nodes(size, 2);
  lopsided[0].zone = "new";
  row(three_owners("first owners(3)" + of, 200, ring_of(nodes(size))), sorted_ring(size, 3));
  row(three_owners("first owners(3) with a zone of one" + of, 200, ring_of(lopsided)),
      three_owners("the same with equal zones", 200, ring_of(nodes(size, 3))));
}

void large_tables(unsigned bits) {
  const std::string of = with(1000, "nodes") + with(bits, "bits");
  lifering::hash_ring ring(placement_options::slots(bits));
  ring.assign(nodes(1000, 3));
  const ring_snapshot before = ring.snapshot();
  const ring_snapshot after = before.with({"new"});
  row(three_owners("owners(3)" + of, key_count, before),
      three_owners("the placement classic", key_count,
                   ring_of(nodes(1000), placement_options::classic())));
  const std::vector<char> table(std::size_t{2} << bits, 1);
  std::vector<char> copy = table;
  const job copying{"copying the table", 2, [&](std::size_t) { use(copy = table); }};
  row({"add() and remove()" + of, 2, [&](std::size_t) { ring.add({"new"}), ring.remove("new"); }},
      copying);
  row({"diff()" + of, 1, [&](std::size_t) { use(diff(before, after)); }}, copying);
  row({"diff_replicas()" + of, 1, [&](std::size_t) { use(diff_replicas(before, after, 3)); }},
      copying);
}

}  // namespace

void rings() {
  for (const std::size_t size : {24U, 300U, 3000U})
    lookups(size);
  for (const std::size_t size : {100U, 1000U})
    first_lookups(size);
  for (const unsigned bits : {14U, 21U})
    large_tables(bits);
  for (const std::string name : {"nginx", "haproxy", "ketama", "envoy_ring", "maglev"}) {
    row(owner("owner() as " + name + with(100, "nodes"),
              ring_of(nodes(100), lifering::compat::parse(name))),
        sorted_ring(100, 1));
  }
}

}  // namespace survey

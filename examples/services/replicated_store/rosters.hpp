// Where a key's replicas belong. A *roster* is a ring of configured names, in which a member keeps
// its place while it is down.
#pragma once

#include <algorithm>
#include <lifering/ring.hpp>
#include <set>
#include <sstream>
#include <stdexcept>
#include <string>
#include <vector>

// The text before the last dash, as with one StatefulSet for each zone.
inline std::string zone_of(const std::string& name) {
  return name.substr(0, name.rfind('-'));
}

// The names are separated by spaces, line ends or commas.
inline lifering::ring_snapshot parse_roster(std::string names) {
  std::ranges::replace(names, ',', ' ');
  std::vector<lifering::ring_node> nodes;
  std::set<std::string> zones;
  std::istringstream words(names);
  for (std::string name; words >> name; zones.insert(zone_of(name))) {
    if (zone_of(name) == name || name.find_first_of("[]()'\"") != name.npos)
      throw std::invalid_argument(name + " is not of the form ZONE-NUMBER");
    nodes.push_back({.name = name, .zone = zone_of(name)});
  }
  if (zones.size() < 3) throw std::invalid_argument("a roster requires at least three zones");
  lifering::hash_ring ring;
  ring.assign(nodes);
  return ring.snapshot();
}

inline std::string id_of(const lifering::ring_table& roster) {
  return '(' + std::to_string(roster.fingerprint()) + ')';
}

// Whether a member with these rosters::ids() uses the roster `id`.
inline bool uses(const std::string& ids, const std::string& id) {
  return ids.find(id) != std::string::npos;
}

// The rosters of one member. They are equal, except during a change.
struct rosters {
  lifering::ring_snapshot current;
  lifering::ring_snapshot next;

  bool are_changing() const { return id_of(current) != id_of(next); }
  std::string ids() const { return id_of(current) + id_of(next); }

  bool overlap(const std::string& other_ids) const {
    return uses(other_ids, id_of(current)) || uses(other_ids, id_of(next));
  }

  std::set<std::string> names() const {
    std::set<std::string> all;
    for (const auto* roster : {&current, &next}) {
      for (const lifering::ring_node* node : roster->nodes())
        all.insert(node->name);
    }
    return all;
  }

  bool is_replica(const std::string& name, const std::string& key) const {
    const auto has_name = [&](const lifering::ring_node* node) { return node->name == name; };
    return std::ranges::any_of(current.owners(key, 3), has_name) ||
           std::ranges::any_of(next.owners(key, 3), has_name);
  }
};

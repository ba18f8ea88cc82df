// lifering ring report: how even a placement is, and how many keys a change moves. The figures are
// exact: they come from the ranges of hashes that each node owns, and not from sample keys.
#include <algorithm>
#include <chrono>
#include <cmath>
#include <iostream>
#include <map>

#include "arguments.hpp"
#include "common/json.hpp"
#include "names.hpp"
#include "nodes.hpp"
#include "plot.hpp"

namespace ring_tool {

namespace {

using clock = std::chrono::steady_clock;

constexpr double circle = 4294967296.0;

std::vector<lifering::ring_node> as_nodes(std::vector<std::string> names) {
  std::sort(names.begin(), names.end());
  std::vector<lifering::ring_node> nodes;
  for (std::string& name : names) {
    nodes.push_back({std::move(name)});
  }
  return nodes;
}

// Milliseconds to build the ring of all nodes in one batch, the best of three.
double build_time(const lifering::placement_options& placement,
                  const std::vector<lifering::ring_node>& nodes) {
  double best = 0;
  for (int i = 0; i < 3; ++i) {
    lifering::hash_ring ring{placement};
    auto batch = nodes;
    const auto start = clock::now();
    ring.assign(std::move(batch));
    const std::chrono::duration<double, std::milli> taken = clock::now() - start;
    best = i == 0 ? taken.count() : std::min(best, taken.count());
  }
  return best;
}

// The standard deviation of a share over the fair one, for random points (papers of Karger and of
// Lamping and Veach) and for the ranks of `slots`: the variance of the number of segments is
// S (N - 1) / (N (2 N - 1)). Another system's ring is compared with the same number of random
// points.
double theory(const lifering::placement_options& placement, double nodes, double ring_points) {
  if (placement.kind == lifering::placement_kind::slots) {
    return std::sqrt(nodes * (nodes - 1) / (2 * nodes - 1) / std::exp2(placement.segments));
  }
  double points = placement.vnodes == 0 ? 150 : placement.vnodes;
  if (placement.foreign) {
    points = ring_points / nodes;
  }
  return std::sqrt((nodes - 1) / (nodes * points + 1));
}

// Fractions of all keys that get another owner, except for top_heir.
struct movement {
  double on_add = 0;
  double on_remove = 0;
  double of_others = 0;  ///< The part of on_remove that the removed node didn't own.
  double top_heir = 0;   ///< The largest part of the removed node's keys that one other node got.
};

// Adds one node; removes up to twenty, one at a time, and takes the mean.
movement measure_movement(lifering::hash_ring& ring, const std::vector<std::string>& names,
                          const std::string& newcomer) {
  movement result;
  result.on_add = ring.add({newcomer}).moved_share();
  ring.remove(newcomer);
  const std::size_t step = std::max<std::size_t>(1, names.size() / 20);
  int removals = 0;
  for (std::size_t i = 0; i < names.size(); i += step, ++removals) {
    const auto before = ring.snapshot();
    result.on_remove += ring.remove(names[i]).moved_share();
    std::map<std::string, double> heirs;
    double all = 0;
    const auto moves = diff(before, ring.snapshot());
    for (const auto& range : moves.moved_from(names[i])) {
      if (range.new_owner != nullptr) {
        heirs[range.new_owner->name] += static_cast<double>(range.size());
      }
      all += static_cast<double>(range.size());
    }
    double top = 0;
    for (const auto& [name, gained] : heirs) {
      top = std::max(top, gained);
    }
    result.of_others += static_cast<double>(moves.moved()) / circle - all / circle;
    result.top_heir += all > 0 ? top / all : 0;
    ring.add({names[i]});
  }
  result.on_remove /= removals;
  result.of_others /= removals;
  result.top_heir /= removals;
  return result;
}

}  // namespace

int run_report(arguments args) {
  lifering::placement_options placement;
  name_family family = name_family::ip;
  std::uint32_t count = 0;
  std::uint32_t set = 0;
  std::string plot_file;
  const std::vector<flag> flags{
      {"nodes", "N", "", [&](const flag_value& given) { count = given.number(1, 100'000); }},
      {"names", "FAMILY", "", [&](const flag_value& given) { family = read_family(given); }},
      {"set", "S", "", [&](const flag_value& given) { set = given.number(); }},
      {"plot", "FILE", "", programs::store(plot_file)},
  };
  if (!read_arguments(args, flags, placement)) return 0;
  if (count == 0) throw usage_error("the number of nodes is missing; use --nodes N, 1 to 100000");

  // One more name is made for the node that joins.
  std::vector<std::string> names = make_names(family, count + 1, set);
  const std::string newcomer = names.back();
  names.pop_back();
  const auto nodes = as_nodes(names);

  lifering::hash_ring ring = make_ring(placement, nodes);
  const auto full = ring.snapshot();
  const auto points = static_cast<double>(full.points());
  summary s{placement.text(), count, {}, 0, theory(placement, count, points)};
  for (const std::uint64_t tokens : full.shares()) {
    const double share = static_cast<double>(tokens) / circle * count;
    s.shares.push_back(share);
    s.deviation += (share - 1) * (share - 1);
  }
  std::sort(s.shares.begin(), s.shares.end(), std::greater{});
  s.deviation = std::sqrt(s.deviation / count);
  if (!plot_file.empty()) {
    plot(plot_file, s, full);
  }

  const movement m = measure_movement(ring, names, newcomer);
  std::cout << programs::json_line({{"placement", s.placement},
                                    {"nodes", count},
                                    {"share_max", s.shares.front()},
                                    {"share_min", s.shares.back()},
                                    {"share_sd", s.deviation},
                                    {"share_sd_theory", s.theory},
                                    {"moved_on_add", m.on_add},
                                    {"moved_on_remove", m.on_remove},
                                    {"moved_others", m.of_others},
                                    {"ideal_move", 1.0 / (count + 1)},
                                    {"top_heir", m.top_heir},
                                    {"build_ms", build_time(placement, nodes)},
                                    {"bytes", full.bytes()}});
  return 0;
}

}  // namespace ring_tool

// Real members with a handoff_map of texts.
#pragma once

#include <lifering/cluster/monitor.hpp>
#include <lifering/handoff_map.hpp>
#include <lifering/testing.hpp>
#include <list>
#include <thread>

#include "support/assertions/catch.hpp"
#include "support/assertions/eventually.hpp"
#include "support/assertions/sanitized.hpp"
#include "support/members/log_recorder.hpp"

namespace lifering_test::handoff::real_members {

using namespace std::chrono_literals;
using Catch::Matchers::ContainsSubstring;
using lifering::errc;
using lifering::handoff_map_options;
using std::chrono::steady_clock;
using text_map = lifering::handoff_map<std::string>;
using text_lock = lifering::handoff_lock<std::string>;

inline constexpr auto patience = 60s;

inline const lifering::handoff_functions<std::string> as_text{
    .save =
        [](const std::string& object) {
          return object == "unsavable" ? throw std::runtime_error("save failed") : object;
        },
    .restore =
        [](std::string_view bytes) {
          return bytes == "unrestorable" ? throw std::runtime_error("restore failed")
                                         : std::string(bytes);
        }};

inline std::string key_of(int number) {
  return "key-" + std::to_string(number);
}

struct node {
  node(lifering::options options, const handoff_map_options& settings,
       const lifering::handoff_functions<std::string>& functions)
      : cluster(std::move(options)) {
    if (!settings.name.empty()) map.emplace(cluster, settings, functions);
    cluster.start().or_throw();
  }

  double metric(std::string_view name) const {
    const auto all = lifering::monitor(cluster).stats();
    return std::ranges::find(all, name, &lifering::metric::name)->value;
  }

  std::string own_key(int first = 0) const {
    while (!cluster.owns(key_of(first)))
      ++first;
    return key_of(first);
  }

  lifering::cluster cluster;
  std::optional<text_map> map;
};

struct members {
  lifering::options options_of(const std::string& name) {
    lifering::options options = network.options(name);
    options.protocol.tolerated_outage = tolerated_outage;
    // An isolated member sends 20 rounds of pings in each interval, for which sanitized code is
    // slow.
    if (is_sanitized) options.protocol.probe_interval = 600ms;
    options.placement.segment_bits = segment_bits;
    options.level = lifering::log_level::warning;
    options.log = log.sink();
    adjust(options);
    return options;
  }

  node& add(const std::string& name, const handoff_map_options& settings = {.name = "texts"}) {
    lifering::options options = options_of(name);
    if (!settings.service.empty()) options.services = {{settings.service, "address"}};
    return nodes.emplace_back(std::move(options), settings, functions);
  }

  void await_ring(std::initializer_list<node*> group) const {
    for (node* each : group)
      REQUIRE(eventually([&] { return each->cluster.ring().size() == group.size(); }));
  }

  /// Locks the key on whichever of these members has it. A busy machine can isolate one briefly.
  static text_lock lock(const std::vector<node*>& group, const std::string& key) {
    for (const auto end = steady_clock::now() + patience; steady_clock::now() < end;) {
      for (node* each : group) {
        auto held = each->map->lock(key, patience);
        if (held.error() != errc::not_owner && held.error() != errc::unreachable)
          return std::move(held).or_throw();
      }
      std::this_thread::sleep_for(1ms);
    }
    throw std::runtime_error("no member has " + key);
  }

  /// Waits until the map of a pair's first member has the ring. Until then, it finds no backup.
  static void await_segment_at(node& second) { lock({&second}, second.own_key()).unlock(); }

  static void fill(const std::vector<node*>& group, int keys, const std::string& value) {
    for (int i = 0; i < keys; ++i)
      lock(group, key_of(i)).emplace(value);
  }

  static int count(const std::vector<node*>& group, int keys, const std::string& value) {
    int found = 0;
    for (int i = 0; i < keys; ++i) {
      const text_lock held = lock(group, key_of(i));
      found += held.has_value() && *held == value ? 1 : 0;
    }
    return found;
  }

  /// Waits until each of the objects has one backup.
  static void await_backups(const std::vector<node*>& group, double objects) {
    const auto sum = [&group](std::string_view name) {
      double total = 0;
      for (node* each : group)
        total += each->metric(name);
      return total;
    };
    const bool are_complete = eventually([&] {
      return sum("handoff_segments_unprotected") == 0 && sum("handoff_backups") == objects;
    });
    for (node* each : group) {
      UNSCOPED_INFO(each->cluster.ring().size()
                    << " in the ring, " << each->metric("handoff_entries") << " objects, "
                    << each->metric("handoff_backups") << " backups, "
                    << each->metric("handoff_segments_unprotected") << " unprotected segments");
    }
    REQUIRE(are_complete);
  }

  std::chrono::milliseconds tolerated_outage = 1min;  ///< A busy machine must not cause a failure.
  unsigned segment_bits = 8;
  lifering::handoff_functions<std::string> functions = as_text;
  std::function<void(lifering::options&)> adjust = [](auto&) {};
  log_recorder log;
  lifering::testing::network network;
  std::list<node> nodes;
};

}  // namespace lifering_test::handoff::real_members

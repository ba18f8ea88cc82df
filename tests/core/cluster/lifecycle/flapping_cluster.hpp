// A cluster in memory, one of whose members a test can make fail repeatedly.
#pragma once

#include <chrono>
#include <lifering/testing.hpp>
#include <map>
#include <optional>
#include <string_view>

#include "cluster/facade_support.hpp"
#include "internal/member_diagnostics.hpp"
#include "support/assertions/catch.hpp"
#include "support/members/log_recorder.hpp"

namespace lifering_test {

/// Nine running members, "a" to "i". Member "i" is the one that fails.
struct flapping_cluster {
  explicit flapping_cluster(std::chrono::milliseconds flap_damping_time) {
    for (const char name : std::string_view("abcdefghi")) {
      auto options = network.attach(member_options({name}));
      options.placement.segment_bits = 10;
      options.protocol.flap_damping_time = flap_damping_time;
      if (name == 'i') options.log = log.sink(), options.level = lifering::log_level::info;
      members.try_emplace(name, options).first->second.serve();
    }
  }

  lifering::cluster& observer() { return members.at('a'); }
  lifering::cluster& flapper() { return members.at('i'); }

  /// Whether the rings of "a" and "i" both contain all members.
  bool is_complete() {
    return observer().ring().size() == members.size() && flapper().ring().size() == members.size();
  }

  /// For how much longer "i" reports that it is under flap damping, or nothing if it is not.
  std::optional<std::chrono::seconds> damping_left() {
    return lifering::member_diagnostics(flapper()).condition().flap_damping_left;
  }

  /// Isolates "i" until it has failed, and leaves it isolated. A failure counts towards flap
  /// damping only if "i" has noticed it, so this also waits for one of its probes to fail.
  void fail() {
    REQUIRE(eventually([&] { return damping_left() || is_complete(); }));
    const auto before = stat(flapper(), "probes_failed");
    network.partition({"i"});
    REQUIRE(eventually([&] { return !find_member(observer(), "i"); }));
    REQUIRE(
        eventually([&] { return damping_left() || stat(flapper(), "probes_failed") > before; }));
  }

  /// Makes "i" fail and recover until it is under flap damping. That can take more than two
  /// failures, because on a busy machine a failure may not count.
  void start_damping() {
    for (int failures = 0; failures < 8 && !damping_left(); ++failures) {
      fail();
      network.heal();
    }
    REQUIRE(eventually([&] { return damping_left().has_value(); }));
  }

  log_recorder log;  ///< The log of "i".
  lifering::testing::network network;
  std::map<char, lifering::cluster> members;
};

}  // namespace lifering_test

// A scenario: what a simulated cluster goes through, and what is expected of it. tests/README.md
// has the language.
#pragma once

#include <cstdint>
#include <optional>
#include <stdexcept>
#include <string>
#include <string_view>
#include <vector>

#include "sim/language/member_set.hpp"
#include "sim/language/misconfiguration.hpp"
#include "sim/language/profile.hpp"
#include "sim/language/quantity.hpp"
#include "sim/world/network.hpp"

namespace lifering::sim {

/// A fault or a command in a scenario.
struct scenario_action {
  enum class kind : std::uint8_t {
    crash,
    power_off,
    cut,      ///< One way or, with `flag`, both.
    refuse,   ///< Like `cut`, but to the sender the port appears closed.
    unroute,  ///< Like `cut`, but the sender gets an error.
    loss_out,
    loss_in,
    pause,
    stutter,   ///< Paused repeatedly: awake for `awake`, asleep for `asleep`.
    throttle,  ///< Runs for at most `awake` in each period of `awake` + `asleep`.
    link,      ///< Puts `link` between `targets` and `other`.
    block,
    heal,
    start,        ///< Starts members that were absent.
    restart,      ///< `flag`: at a new address.
    readdress,    ///< While running; `flag`: unnoticed by the member.
    stale_flows,  ///< See network::make_flows_stale().
    reset,        ///< The members' open connections are reset.
    close,        ///< They are closed in order.
    leave,
    set_weight,
    metadata,
    uncordon,
    drain,
    health,  ///< `flag`: the report is good.
    broadcast,
    force_leave,  ///< `other` force-leaves `targets`.
  };

  kind what{};
  base::duration at{};
  member_set targets;
  member_set other;
  std::optional<base::duration> length;
  base::duration awake{};
  base::duration asleep{};
  link_options link{};
  ppm loss = 0;
  sim::protocol protocol{};  ///< The protocol that a cut blocks.
  bool flag = false;
  misconfiguration misconfig{};  ///< For `start` and `restart`.
  lifering::weight weight{};
  std::string text;

  /// Whether the members' views or the network are different from then on.
  bool disturbs() const noexcept { return what != kind::broadcast; }

  friend bool operator==(const scenario_action&, const scenario_action&) = default;
};

struct expectation {
  enum class kind : std::uint8_t {
    agree,
    no_false_failures,
    no_suspicions,
    no_failures_of,
    failed_everywhere,
    left_everywhere,
    joined_everywhere,
    drained_everywhere,  ///< Present, but without keys.
    serving_everywhere,
    known_everywhere,  ///< Every member has the newest record.
    delivered_everywhere,
    one_event_everywhere,
    changes_at_most,
    ring_versions_at_most,
    disagreement_at_most,
    entries_at_most,
    packets_at_most,
    bytes_at_most,
    link_packets_at_most,
    tcp_probes_at_most,  ///< In per cent of all probes.
    health_at_most,
    dampings_at_most,
    isolated,
    ready,
  };

  kind what{};
  int line = 0;
  member_set targets;
  base::duration within{};
  base::duration moment{};  ///< `of T` or `after T`.
  std::uint64_t limit = 0;
  std::string text;

  friend bool operator==(const expectation& a, const expectation& b) {
    return a.what == b.what && a.targets == b.targets && a.within == b.within &&
           a.moment == b.moment && a.limit == b.limit && a.text == b.text;
  }
};

/// `random 2..40 for 60s`: sizes and faults are drawn from the seed.
struct random_options {
  member_id min_members = 2;
  member_id max_members = 40;
  base::duration length{};
  std::vector<std::string> masked;  ///< Faults that are drawn, but don't happen.
  friend bool operator==(const random_options&, const random_options&) = default;
};

struct scenario {
  std::string name;
  member_id member_count = 0;
  bool formed = false;
  base::duration start_apart{};
  member_set absent;  ///< These members don't start automatically.
  /// After each start, these members own nothing until they get the command `uncordon`.
  member_set joining;
  /// These members start in the phase `joining`, and call serve_when_joined().
  member_set serving_when_joined;
  member_set proxied;  ///< The connections of these members lead through a proxy.
  member_set seeds{1};
  bool is_encrypted = false;
  std::string profile_name = "lan";
  sim::profile profile{};
  std::vector<std::string> adjustments;  ///< The `set` lines, as written.
  unsigned zones = 0;                    ///< Members are spread over this many.
  base::duration until{};
  bool ends_when_settled = false;  ///< The run may end earlier; see guarantees::is_settled().
  std::optional<random_options> random;
  /// The faults that were masked when the scenario was drawn, for the replay command.
  std::vector<std::string> masked;
  std::vector<scenario_action> actions;
  std::vector<expectation> expectations;
};

/// What is wrong with a scenario, fit for one line: "quick.scenario:3: ...".
class scenario_error : public std::runtime_error {
 public:
  /// `line` is 0 for the whole file.
  scenario_error(std::string_view name, int line, std::string_view text);
};

/// Reads a scenario. Throws scenario_error.
scenario parse_scenario(std::string_view text, std::string_view name);

/// Reads a scenario from a file. Throws scenario_error, also if it can't be read.
scenario load_scenario(const std::string& path);

/// A scenario as text that parse_scenario() reads back: how a random one is seen and shrunk.
std::string to_text(const scenario& from);
std::string to_text(const scenario_action& from);
std::string to_text(const expectation& from);

}  // namespace lifering::sim

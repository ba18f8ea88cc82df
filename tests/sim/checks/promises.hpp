// The promises that examples/guide/choosing.md makes for the core, checked in every run. Each has a
// function of the same name here, which first tests the promise's condition against the faults that
// have really happened, and then judges what the members show to their applications.
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "sim/checks/tally.hpp"
#include "sim/checks/views.hpp"
#include "sim/world/cluster.hpp"

namespace lifering::sim {

enum class promise : std::uint8_t {
  one_ring,
  keys_move,
  no_takeover,
  healthy_members_stay,
  damping_yields,
  no_request_lost,
  refused_means_unready,
};

/// The promises' names on the page, in the order of `promise`.
inline constexpr std::array<std::string_view, 7> promise_names{
    "One ring",       "Keys move",       "No takeover",          "Healthy members stay",
    "Damping yields", "No request lost", "Refused means unready"};

/// The name of the counter of the times that a promise's condition has held.
std::string counter_of(promise which);

/// The times that the page states, for the default options and up to 100 members.
namespace promised {
inline constexpr std::chrono::seconds one_ring{60};
inline constexpr std::chrono::seconds crash{3};
inline constexpr std::chrono::seconds vanished_host{5};
inline constexpr std::chrono::seconds several_changes{20};
inline constexpr std::chrono::seconds unready_when_cut_off{15};
inline constexpr std::chrono::seconds damping_yields{2};
inline constexpr std::chrono::seconds unready_when_refused{20};
}  // namespace promised

/// A stated time, stretched for slower options and larger clusters.
duration stretched(duration stated, const swim::config& machine, member_id member_count);

class promises final : public observer {
 public:
  promises(cluster& of, const views& from_events, tally& counts);

  /// The scenario has given a member a command, such as a drain.
  void on_command();
  /// A path may be open again, if only for a moment.
  void on_cut_ended();

  /// For how long the cluster has been as "One ring" promises, with no other promise still open.
  duration settled_for() const;

  void on_started(member_id which) override;
  void on_stopping(member_id which) override;
  void on_stopped(member_id which) override;
  void on_event(member_id at, const swim::member_changed& what) override;
  void on_published(member_id at) override;

 private:
  /// What is known of a member's current process.
  struct process {
    time_point started{};
    bool was_first = false;  ///< It is a seed, and no other seemed to run when it started.
    bool has_been_ready = false;
    bool has_had_peers = false;
    time_point unanswered_since = base::never;
    bool had_two_peers = false;  ///< When they fell silent.
    time_point last_accused{};   ///< By a member that is answered.
    bool has_failed = false;     ///< In the view of some member, at any time.
    time_point without_ring_since = base::never;
    /// The seed that refuses it, and from when it must therefore be unready.
    member_id refused_by = 0;
    time_point unready_from = base::never;
  };

  /// Members have crashed or vanished in a cluster that had one ring, and their keys must move.
  struct outage {
    time_point began;
    time_point last_stop;
    std::vector<swim::record_ptr> stopped{};
    bool has_vanished = false;
    bool has_planned_changes = false;
  };

  // The promises.
  void one_ring();
  void keys_move();
  void no_takeover(member_id at);
  void no_takeover(member_id at, member_id failed);
  void healthy_members_stay(member_id at, member_id failed);
  void damping_yields(member_id at);
  void no_request_lost(member_id at);
  void refused_means_unready(member_id at);

  void look_regularly();
  void applies(promise which) { counts_.add(counter_of(which)); }
  void broken(promise which, member_id at, const std::string& how);

  time_point now() const noexcept { return cluster_.world.now(); }
  duration time(duration stated) const;
  /// Whether the network as a whole has room, and loses at most this share of the packets.
  bool is_network_good(ppm loss_max) const;
  /// Whether the process that has this record is running.
  bool runs(const swim::record& subject) const;
  bool has_one_ring() const;
  /// Whether `to` or its host can answer `from` in any way, if only with a closed port.
  bool can_answer(member_id to, member_id from) const;
  /// Why `subject` must stay in the ring of `at`, as the end of a sentence. Empty if it need not.
  std::string why_healthy(member_id at, member_id subject) const;
  /// Whether this seed is refusing the member, and can tell it so.
  bool is_refusing(member_id seed, member_id at) const;

  cluster& cluster_;
  const views& from_events_;
  tally& counts_;
  std::vector<process> members_;  // By member_id.
  const std::vector<member_id> seeds_;
  time_point last_change_ = world_begin;  ///< The last start, stop or command.
  time_point had_one_ring_ = world_begin;
  time_point settled_since_ = base::never;
  /// Since when all changes have been planned ones; `never` until the last fault has been overcome.
  time_point planned_since_ = world_begin;
  std::optional<outage> outage_;
  bool has_vanished_ = false;  ///< Some host has, at any time.
};

}  // namespace lifering::sim

// The history of a run, for reports and expectations: true and false failures, dissemination times,
// and periods of agreement.
#pragma once

#include <array>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "sim/checks/views.hpp"
#include "sim/world/cluster.hpp"
#include "sim/world/observer.hpp"

namespace lifering::sim {

/// One crash or power-off, and when it was detected. Times are from the crash.
struct crash_record {
  member_id member = 0;
  time_point at{};
  std::uint64_t epoch = 0;
  std::optional<duration> first;  ///< The first `failed` event anywhere.
  std::optional<duration> last;   ///< The latest `failed` event so far.
  bool complete = false;          ///< In the end no running member lists that epoch as present.
  bool closed = false;  ///< The member started again; what comes later is about another epoch.
};

struct false_failure {
  time_point at;
  member_id observer;
  member_id target;
};

/// An event that one of the expectations wants to count later.
struct noted_event {
  time_point at;
  member_id observer;
  member_id target;
  event_kind kind;
};

class run_history final : public observer {
 public:
  run_history(cluster& of, const views& from_events);

  // Called by the scenario.

  void crashed(member_id which, std::uint64_t epoch);
  /// Keep the events about this member, one by one.
  void note_events_about(member_id target) { noted_targets_[target] = true; }

  // Read by reports and expectations.

  const std::vector<crash_record>& crashes();
  const std::vector<false_failure>& false_failures() const noexcept { return false_failures_; }
  const std::vector<noted_event>& noted() const noexcept { return noted_; }
  std::uint64_t events(event_kind kind) const noexcept {
    return events_[static_cast<std::size_t>(kind)];
  }
  const std::vector<time_point>& suspicions() const noexcept { return suspicions_; }

  /// A moment at which the members began or ceased to agree. A run starts without agreement.
  struct agreement_change {
    time_point at;
    bool agreed;
  };
  const std::vector<agreement_change>& agreement_changes() const noexcept {
    return agreement_changes_;
  }
  bool agreed_at(time_point when) const;
  /// Agreed without a break in [from, to).
  bool agreed_throughout(time_point from, time_point to) const;
  /// The end of the last time without agreement.
  std::optional<time_point> agreed_since() const;

  std::size_t max_distinct_rings() const noexcept { return max_rings_; }
  std::size_t max_entries() const noexcept { return max_entries_; }

  /// How often each member received a broadcast, by payload.
  const std::map<std::string, std::vector<std::uint32_t>>& deliveries() const noexcept {
    return deliveries_;
  }
  std::optional<time_point> isolated_at(member_id which) const { return isolated_[which]; }

  void on_started(member_id which) override;
  void on_stopped(member_id which) override;
  void on_event(member_id at, const swim::member_changed& what) override;
  void on_step(member_id at, const swim::packet* received) override;
  void on_published(member_id) override { update_agreement(); }
  void on_user_message(member_id at, const swim::user_received& what) override;

 private:
  void failed(member_id at, member_id target, std::uint64_t epoch);
  void settle(crash_record& history) const;
  void update_agreement();

  cluster& cluster_;
  const views& from_events_;
  std::vector<crash_record> crashes_;
  std::vector<false_failure> false_failures_;
  std::array<std::uint64_t, static_cast<std::size_t>(event_kind::declared_failed) + 1> events_{};
  std::vector<time_point> suspicions_;
  std::vector<bool> noted_targets_;
  std::vector<noted_event> noted_;
  std::vector<agreement_change> agreement_changes_;
  std::map<std::string, std::vector<std::uint32_t>> deliveries_;
  std::vector<std::optional<time_point>> isolated_;
  std::size_t max_rings_ = 0;
  std::size_t max_entries_ = 0;
};

}  // namespace lifering::sim

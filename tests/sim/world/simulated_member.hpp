// One simulated member: the real protocol and the real lifecycle, with a driver that only carries
// out their effects. It publishes member lists as cluster_driver does, but builds no rings from
// them.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <vector>

#include "cluster/lifecycle/coalescing.hpp"
#include "cluster/lifecycle/lifecycle.hpp"
#include "sim/language/member_set.hpp"
#include "sim/world/member_wire.hpp"
#include "sim/world/world.hpp"
#include "swim/protocol.hpp"

namespace lifering::sim {

class cluster;
using cluster_detail::lifecycle_stage;
using cluster_detail::record_list;
using shared_records = cluster_detail::present_members::list;

/// What a member shows to its application.
struct published_view {
  shared_records members = std::make_shared<const record_list>();
  shared_records ring_members = members;  ///< Those from which the ring is built.
  std::uint64_t ring = 0;                 ///< The sum of share_of() over `ring_members`.
  std::uint64_t versions = 0;             ///< How many rings the member has had.
  cluster_detail::revision revision = 0;
  cluster_detail::token_state tokens;
  lifering::connectivity connectivity = connectivity::alone;
  time_point ready_since = base::never;  ///< `never` while the member isn't ready.

  bool is_ready() const noexcept { return ready_since != base::never; }
};

class simulated_member {
 public:
  simulated_member(cluster& around, member_id id) : cluster_(around), id_(id) {}

  member_id id() const noexcept { return id_; }
  bool running() const noexcept { return process_ != nullptr; }

  // The parts of the member's process, which must be running.
  swim::protocol& machine() noexcept { return *process_->machine; }
  const swim::protocol& machine() const noexcept { return *process_->machine; }
  const cluster_detail::lifecycle& lifecycle() const noexcept { return process_->lifecycle; }
  const lifering::options& options() const noexcept { return process_->options; }
  const published_view& published() const noexcept { return process_->published; }
  member_wire& wire() noexcept { return process_->wire; }

  /// Makes a process, which does nothing before attach(). An `epoch` of 0 lets it choose one.
  void start(lifering::options config, swim::config settings, std::uint64_t epoch,
             member_phase phase, base::rng random);
  /// Publishes the first ring. With `formed`, the member has these peers without a join.
  void attach(const shared_records& formed = nullptr);
  void stop() noexcept { process_.reset(); }

  /// Passes one input to the protocol and carries out its effects. `received` is the input's
  /// packet.
  void handle(const swim::any_input& input, const swim::packet* received = nullptr);

  /// Makes a call of the application: `function(lifecycle, now)`.
  template <class Function>
  void call(const Function& function) {
    function(process_->lifecycle, clock());
    process_->must_advance = true;
    settle();
  }

  /// Time has passed: advances the machines that have something due.
  void wake();

  /// Makes sure that a wake-up is due when a machine wants one.
  void schedule_wake();

  /// Calls and commands are numbered by the member. This gives the next number.
  swim::command_id next_command() noexcept { return swim::command_id{++commands_}; }

  /// Whether the member is announcing its leave, after which its process exits.
  bool stopping() const noexcept { return lifecycle().stage() >= lifecycle_stage::announcing; }

 private:
  struct process {
    process(cluster& around, member_id id, lifering::options config);

    const lifering::options options;
    member_wire wire;
    std::optional<swim::protocol> machine;
    cluster_detail::lifecycle lifecycle{options};
    bool must_advance = false;  ///< The lifecycle has had an input.
    time_point next_tick{};

    cluster_detail::coalescer coalescer;
    /// What is not published yet.
    struct {
      std::size_t ring_changes = 0;
      std::uint64_t number = 0;  ///< Of a lifecycle_effects::publish, or 0.
      lifering::connectivity connectivity = connectivity::alone;
    } pending;
    published_view published;
  };

  time_point clock() const noexcept;
  time_point next_deadline() const noexcept;
  void apply_effects(const swim::packet* received);
  void carry_out(const swim::effect& effect);
  /// Advances the lifecycle until it is at rest. Then ends the process, or plans its next wake-up.
  void settle();
  /// Advances the lifecycle once, and returns its commands to the protocol.
  std::vector<swim::any_input> advance_lifecycle();
  /// Returns whether anything was published.
  bool publish_if_due();
  bool update_readiness();

  cluster& cluster_;
  member_id id_;
  std::unique_ptr<process> process_;
  std::uint64_t commands_ = 0;
  time_point wake_at_ = base::never;
  time_point last_wake_{};
  unsigned wakes_without_progress_ = 0;
};

}  // namespace lifering::sim

// Thousands of protocol state machines in the simulator's world. The checkers of a scenario are
// left out, so that 10,000 members fit into 8 GiB.
//
// A crowd stands in for each member's engine: rings are published some time after the view has
// changed, and a member leaves as cluster::leave() does. It drains, waits for its peers to confirm
// that, and only then says goodbye.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <vector>

#include "sim/world/cluster.hpp"

namespace lifering::sim {

class crowd final : observer {
 public:
  /// Begins with a formed cluster. A member publishes its rings at most once in `ring_gather`.
  crowd(member_id size, std::uint64_t seed, duration ring_gather = std::chrono::milliseconds(300));

  sim::cluster all;

  struct counts {
    std::vector<duration> leaves;  ///< How long each leave has waited for its peers.
    std::size_t leaves_timed_out = 0;
    /// How often a leave has ended while a peer of the leaver had it in a ring, or was about to.
    std::size_t leaves_too_early = 0;
    std::size_t false_failures = 0;
    std::size_t whole_views = 0;  ///< Exchanges of whole views, without those of joins.
    std::size_t bytes = 0;
  } counted;

  void run(duration time) { all.world.run_until(all.world.now() + time); }

  /// How long it took until the condition held, or nothing if a minute wasn't enough.
  std::optional<duration> run_until(const std::function<bool()>& condition);

  /// A member that `restarts` comes back two seconds after its end, at another address.
  void leave(member_id which, bool restarts);

  /// Has members leave and restart at random moments, that many in a second on average, and waits
  /// for the last leave. With `crash_every` = n, every nth of them crashes instead of leaving.
  void roll(double rate, duration time, unsigned crash_every = 0);

  /// Whether all running members have the same view, which lists exactly the running members.
  bool views_agree() const;
  /// Whether all running members have published the same ring as well.
  bool rings_agree() const;
  std::size_t leaving() const noexcept { return leaving_; }

 private:
  struct engine {
    /// The published records, where they differ from `formed_`. A record is null if it is absent.
    std::map<member_id, swim::record_ptr> published;
    std::map<member_id, swim::record_ptr> unpublished;
    bool is_newcomer = false;  ///< It has published nothing of `formed_`.
    std::uint64_t fingerprint = 0;
    time_point may_publish{};
    bool is_due = false;
    bool restarts = false;
    std::optional<swim::command_id> leave;
    time_point leave_began{};
  };

  cluster_options options_for(member_id size, std::uint64_t seed);
  swim::record_ptr published(member_id at, member_id subject) const;
  swim::record_ptr in_view(member_id at, member_id subject) const;
  void publish(member_id at);

  void on_started(member_id which) override;
  void on_stopped(member_id which) override;
  void on_event(member_id at, const swim::member_changed& what) override;
  void on_step(member_id at, const swim::packet* heard) override;
  void on_completed(member_id at, const swim::completed& what) override;
  void on_sent(member_id from, const swim::packet& what, std::size_t bytes, bool stream) override;

  const duration ring_gather_;
  base::rng random_;
  std::vector<engine> engines_;           // By member_id.
  std::vector<swim::record_ptr> formed_;  // The records at the start of the run, by member_id.
  std::size_t leaving_ = 0;
  member_id last_rolled_ = 1;  ///< The first member is the seed, and stays.
};

}  // namespace lifering::sim

// Thousands of members in the simulator's world, and a rollout among them. The checkers of a
// scenario are left out, so that 10,000 members fit into memory.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <vector>

#include "sim/world/cluster.hpp"

namespace lifering::sim {

class crowd final : observer {
 public:
  /// Begins with a formed cluster. A member publishes its rings at most once in
  /// `ring_coalescing_time`.
  crowd(member_id size, std::uint64_t seed,
        duration ring_coalescing_time = default_coalescing_time);

  sim::cluster all;

  struct counts {
    std::vector<duration> leaves;  ///< How long each leave has taken.
    std::size_t leaves_timed_out = 0;
    /// How often a leave has ended while a peer of the leaver had it in its ring.
    std::size_t leaves_too_early = 0;
    std::size_t false_failures = 0;
    std::size_t whole_views = 0;  ///< Exchanges of whole views, without those of joins.
    std::size_t bytes = 0;
  } counted;

  void run(duration time) { all.world.run_until(all.world.now() + time); }

  /// How long it took until the condition held, or nothing if a minute wasn't enough.
  std::optional<duration> run_until(const std::function<bool()>& condition);

  /// A member that `restarts` comes back two seconds after it exits, at another address.
  void leave(member_id which, bool restarts);

  /// Has members leave and restart at random moments, that many in a second on average, and waits
  /// for the last leave. With `crash_every` = n, every nth of them crashes instead of leaving.
  void roll(double rate, duration time, unsigned crash_every = 0);

  /// Whether all running members have the same view, which lists exactly the running members.
  bool views_agree() const;
  /// Whether all running members have published the ring of that view as well.
  bool rings_agree() const;
  std::size_t leaving() const noexcept { return leaving_since_.size(); }

 private:
  void on_stopped(member_id which) override;
  void on_event(member_id at, const swim::member_changed& what) override;
  void on_left(member_id which, const cluster_detail::outcome& result) override;
  void on_sent(member_id from, const swim::packet& what, std::size_t bytes, bool stream) override;

  base::rng random_;
  std::map<member_id, time_point> leaving_since_;
  std::set<member_id> restarting_;
  member_id last_rolled_ = 1;  ///< The first member is the seed, and stays.
};

}  // namespace lifering::sim

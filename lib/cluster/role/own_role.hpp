// Decides the phase and the weight that this member announces, and so which keys it owns.
#pragma once

#include <atomic>
#include <lifering/cluster/options.hpp>
#include <optional>
#include <string>

#include "base/time.hpp"
#include "cluster/role/health.hpp"
#include "cluster/role/warm_up.hpp"
#include "swim/values/record.hpp"

namespace lifering::cluster_detail {

/// A member's phase (joining, serving or draining) and weight, which together decide how many keys
/// it owns.
struct role {
  member_phase phase;
  lifering::weight weight;

  static role of(const swim::record& subject) { return {subject.phase, subject.weight}; }
  friend bool operator==(const role&, const role&) = default;
};

/// Computes this member's role. It is the role that the application has requested, with three
/// exceptions. The member drains while it is leaving or unhealthy. Its weight is lower during a
/// slow start. And if it must not serve alone, it stays `joining` until it has joined or
/// bootstrapped a cluster.
///
/// The inputs take effect at the next advance(). The caller passes the time. Only the last five
/// public functions are thread-safe.
class own_role {
 public:
  /// How long after its start a member waits for its seeds before it counts as ready without them.
  static constexpr base::duration seed_wait_max = std::chrono::seconds(10);

  explicit own_role(const options& config);

  void request(member_phase phase) { requested_.phase = phase; }
  void request(lifering::weight weight) { requested_.weight = weight; }
  void report_health(bool good, base::time_point now) { health_.report(good, now); }

  /// Call this when the member starts. `has_seeds` says that a join will follow.
  void start(bool has_seeds, base::time_point now);
  /// Call this once the join of `options::seeds` has begun, or at the start if there are no seeds.
  void note_seeds_asked() { has_asked_seeds_ = true; }
  /// Call this when a join begins. Only the first join delays readiness: a member that has been
  /// serving must not become unready because an operator or the application tries another seed.
  void begin_join() { awaits_seeds_ = seed_wait_end_.has_value(); }
  /// Call this when a join has ended and the members that it has found are published.
  void end_join();
  /// Records the error with which a seed has recently refused this member, which makes the member
  /// unready. An empty error clears it. A refusal counts only if it comes during the first join, or
  /// if the refusals have continued since, so that a later one can't make a serving member unready.
  void note_refusal(std::error_code error) {
    if (awaits_seeds_ || refusal_ != 0) refusal_ = error.value();
  }
  /// Call this when the member has joined or bootstrapped a cluster.
  void set_joined() { has_joined_ = true; }
  void begin_leave() { is_leaving_ = true; }

  /// What a call of advance() has changed.
  struct changes {
    bool role = false;    ///< current() has changed.
    bool health = false;  ///< is_unhealthy() has changed.
  };
  /// Recomputes current() and is_unhealthy() from the latest inputs and the time.
  changes advance(base::time_point now);

  /// When advance() must be called next because a timer expires: that of the health reports, of the
  /// warm-up, or of the wait for seeds.
  base::time_point next_deadline() const noexcept;

  role current() const noexcept { return current_; }
  bool is_unhealthy() const noexcept { return health_.unhealthy(); }
  bool may_own_keys() const noexcept { return has_joined_ || may_serve_alone_; }

  /// If `record` describes this member, returns a copy with the phase and weight of current(),
  /// which can be newer than what the protocol gossips. Returns any other member's record
  /// unchanged.
  swim::record_ptr applied_to(swim::record_ptr record) const;

  /// Recomputes may_bootstrap(), which tells components whether they may create the state of a new
  /// cluster. A change to false takes effect at once.
  ///
  /// A change to true is deferred, and this function returns true. The caller must then publish the
  /// members that the join has found, and call confirm_bootstrap(). Otherwise a component could see
  /// an empty member list and found a second cluster.
  bool evaluate_bootstrap(bool protocol_awaits_seed);
  /// Lets may_bootstrap() become true, if evaluate_bootstrap() has deferred that. Call it once the
  /// members that the join has found are visible to the components.
  void confirm_bootstrap() { may_bootstrap_ = may_bootstrap_once_published_; }
  /// Call this when the member stops. may_bootstrap() is false from then on.
  void stop() { may_bootstrap_ = may_bootstrap_once_published_ = false; }

  /// Whether the join has ended, so that a component that sees no peers may assume a new cluster.
  /// See extension::may_bootstrap().
  bool may_bootstrap() const noexcept { return may_bootstrap_; }
  bool is_leaving() const noexcept { return is_leaving_; }
  bool is_warming_up() const noexcept { return is_warming_up_; }
  /// Whether the first join is still waiting for a seed's answer, which delays readiness.
  bool awaits_seeds() const noexcept { return awaits_seeds_; }
  /// The error with which the seeds are refusing to let this member join, if they are.
  std::error_code refusal() const noexcept { return {refusal_, error_category()}; }

 private:
  /// The phase and weight that follow from the current inputs. advance() copies them to `current_`.
  role wanted() const;

  const std::string name_;  ///< This member's name.
  /// Whether this member may own keys before it has joined a cluster.
  const bool may_serve_alone_;
  health_rule health_;    ///< Decides from the application's reports whether we are unhealthy.
  warm_up_rule warm_up_;  ///< Raises our weight gradually after we begin to serve.
  role requested_;        ///< The phase and weight that the application has asked for.
  bool has_joined_ = false;
  /// Whether the join of `options::seeds` has begun, or there are no seeds to join.
  bool has_asked_seeds_ = false;
  /// The new value for `may_bootstrap_`. confirm_bootstrap() applies it once the members that the
  /// join has found are visible to the components.
  bool may_bootstrap_once_published_ = false;
  /// The time until which the first join may delay readiness. Empty once that wait is over.
  std::optional<base::time_point> seed_wait_end_;

  std::atomic<bool> is_leaving_{false};
  /// Whether a component that sees no peers may create the state of a new cluster.
  std::atomic<bool> may_bootstrap_{false};
  /// Whether our weight is still reduced by the slow start.
  std::atomic<bool> is_warming_up_{false};
  std::atomic<bool> awaits_seeds_{false};  ///< Whether the first join still lacks a seed's answer.
  /// The `errc` with which the seeds are refusing this member's join, or 0.
  std::atomic<int> refusal_{0};

  role current_ = wanted();  ///< Must be declared last, since wanted() reads the other fields.
};

}  // namespace lifering::cluster_detail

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

/// The changeable part of our record that decides which keys we own.
struct role {
  member_phase phase;
  lifering::weight weight;

  static role of(const swim::record& subject) { return {subject.phase, subject.weight}; }
  friend bool operator==(const role&, const role&) = default;
};

/// Our role is the one that the application has asked for, with these exceptions. We drain while we
/// are leaving or unhealthy. Our weight is lower while we warm up. And we stay `joining` until we
/// have joined or founded a cluster, if we must not serve alone.
///
/// The inputs take effect at the next advance(). The time is passed in. Only the last five
/// functions are thread-safe.
class own_role {
 public:
  /// How long after its start a member waits for its seeds before it counts as ready without them.
  static constexpr base::duration seed_wait_max = std::chrono::seconds(10);

  explicit own_role(const options& given);

  void request(member_phase phase) { requested_.phase = phase; }
  void request(lifering::weight weight) { requested_.weight = weight; }
  void report_health(bool good, base::time_point now) { health_.report(good, now); }

  /// `has_seeds` says that a join is known to follow.
  void start(bool has_seeds, base::time_point now);
  /// The join that start() makes, if any, has begun.
  void seeds_were_asked() { has_asked_seeds_ = true; }
  void begin_join();
  /// A join has ended, and what it has found is published.
  void end_join();
  /// The error with which a seed has lately turned us away while we are alone, or none. As for
  /// begin_join(), it counts only if the refusals have gone on since our first join.
  void note_refusal(std::error_code error) {
    if (awaits_seeds_ || refusal_ != 0) refusal_ = error.value();
  }
  /// This instance has joined or founded a cluster.
  void set_joined() { has_joined_ = true; }
  void begin_leave() { is_leaving_ = true; }

  struct changes {
    bool role = false;    ///< Of current().
    bool health = false;  ///< Of is_unhealthy().
  };
  changes advance(base::time_point now);

  /// When advance() will change something without another input.
  base::time_point next_deadline() const noexcept;

  role current() const noexcept { return current_; }
  bool is_unhealthy() const noexcept { return health_.unhealthy(); }
  bool may_own_keys() const noexcept { return has_joined_ || may_serve_alone_; }

  /// If the record is our own, returns it with current(), which the protocol may not have been told
  /// yet.
  swim::record_ptr applied_to(swim::record_ptr record) const;

  /// A service may found its group only after it can see the members that the seeds have named. So
  /// a no applies at once, while for a new yes this returns true, and the caller must then call
  /// confirm_founding() when those members are published.
  bool consider_founding(bool protocol_awaits_seed);
  void confirm_founding() { may_found_ = would_found_; }
  void stop() { may_found_ = would_found_ = false; }

  bool may_found() const noexcept { return may_found_; }  ///< See extension::may_found().
  bool is_leaving() const noexcept { return is_leaving_; }
  bool is_warming_up() const noexcept { return is_warming_up_; }
  /// Whether no seed has answered or refused since we have started, and one still may.
  bool awaits_seeds() const noexcept { return awaits_seeds_; }
  std::error_code refusal() const noexcept { return {refusal_, error_category()}; }

 private:
  role wanted() const;

  const std::string name_;
  const bool may_serve_alone_;
  health_rule health_;
  warm_up_rule warm_up_;
  role requested_;
  bool has_joined_ = false;
  bool has_asked_seeds_ = false;
  bool would_found_ = false;
  /// The end of the time in which our first join holds up readiness, until that time has passed.
  std::optional<base::time_point> seed_wait_end_;

  std::atomic<bool> is_leaving_{false};
  std::atomic<bool> may_found_{false};
  std::atomic<bool> is_warming_up_{false};
  std::atomic<bool> awaits_seeds_{false};
  std::atomic<int> refusal_{0};  ///< An `errc`, or 0.

  role current_ = wanted();  ///< The last field, since wanted() reads the others.
};

}  // namespace lifering::cluster_detail

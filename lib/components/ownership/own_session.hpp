// Our own record in the store, the writes to it, and the lease that they give us. This is rule 1 of
// leases.hpp.
//
// The lease gets longer while the store is slow, and each write states its duration. Other members
// go by the duration in the stored record, which may come from a write whose reply we never got. So
// no write may state a lease that ends before the one that we rely on. To ensure that,
// wanted_lease() falls only when a write is acknowledged, and we then rely on no more than
// wanted_lease().
#pragma once

#include <cstdint>
#include <lifering/ownership/lease_store.hpp>
#include <string>

#include "base/rng.hpp"
#include "ownership/session_table.hpp"

namespace lifering::ownership_detail {

/// This member's record in the lease store, and the lease that results from writing it.
class own_session {
 public:
  /// `lease` is the configured lease duration. A slow store can lengthen it, but nothing shortens
  /// it.
  own_session(std::string member, std::uint64_t process, milliseconds lease, unsigned shard_bits);

  /// Returns the next write, which must be sent now. If there is no session, the write begins one.
  /// With `abbreviates`, the record states only the hash of `requested`.
  lease_record write(offer offered, shard_set requested, bool abbreviates,
                     std::uint64_t reached_count, time_point now, wall_time wall,
                     base::rng& random);
  /// Reports that the write sent at `sent` has succeeded, which extends our lease. It also forgets
  /// how slow earlier failed calls were, unless `lists_fail` indicates that listings of the store
  /// still fail, since they may need the longer timeout.
  void acknowledge(const std::string& version, time_point sent, time_point now, bool lists_fail);
  /// Reports that the write was rejected. Returns whether the write before it was rejected too.
  bool note_rejection();
  /// Records how long a request of any kind took, and whether it ended without an error.
  void note_request(duration took, bool got_response);
  /// Reports a failed request of any kind. Returns whether may_be_revoked() has just become true.
  bool note_failure(time_point now);
  /// While this is set, our record may have a version that we don't know, so it must be read.
  void set_version_unknown(bool is_unknown) { is_version_unknown_ = is_unknown; }
  /// Sets our record's version to the one just read from the store. It differs from the version
  /// that we knew if a write has taken effect without our getting its reply.
  void adopt(const std::string& version);
  /// Reports that our record no longer exists in the store.
  void end();

  bool exists() const { return !version_.empty(); }
  const std::string& key() const { return key_; }
  const std::string& version() const { return version_; }
  bool is_version_unknown() const { return is_version_unknown_; }
  /// The last write that has succeeded, and the last that was sent.
  const session_record& acknowledged() const { return acknowledged_; }
  const session_record& sent() const { return sent_; }
  /// Whether our last write was acknowledged, so that no earlier write can still take effect.
  bool is_acknowledged() const { return is_acknowledged_; }
  /// Whether others may have revoked our lease: our store calls have failed until well after its
  /// end.
  bool may_be_revoked() const { return may_be_revoked_; }

  /// For how long our record has existed.
  duration age(time_point now) const { return now - began_at_; }
  /// When our last write was acknowledged.
  time_point written_at() const { return written_at_; }
  /// When the next renewal of our lease is due.
  time_point renew_at() const;
  /// The lease duration that our next write will put into our record.
  milliseconds wanted_lease() const;
  /// The lease duration that we rely on. It may be shorter than the one in our stored record.
  milliseconds used_lease() const { return used_lease_; }
  /// For how long a request may take at present.
  milliseconds timeout() const;
  /// When our lease ends. That is in the past if there is no session.
  time_point lease_end() const { return lease_end_; }

 private:
  const milliseconds base_lease_;  ///< The configured lease duration, before any lengthening.
  std::string key_;                ///< The name of our record in the store.
  std::string version_;  ///< Our record's version in the store, or empty if we have no record.
  session_record acknowledged_;  ///< Our record as of the last successful write.
  session_record sent_;          ///< Our record as of the last write that was sent.
  bool is_acknowledged_ = false;
  bool was_rejected_ = false;  ///< The store has rejected a write since the last successful one.
  bool is_version_unknown_ = false;
  bool may_be_revoked_ = false;
  time_point began_at_{};  ///< When we sent the write that created our record.
  time_point written_at_{};
  time_point renew_at_{};
  time_point lease_end_{};
  milliseconds used_lease_{};
  /// The slowest successful request. It decays with each acknowledged write.
  duration slowest_success_{};
  /// The time of the slowest failed store call. It lengthens the lease, but only until the next
  /// successful write, so that the lease is soon back to normal after an outage.
  duration slowest_failure_{};
};

}  // namespace lifering::ownership_detail

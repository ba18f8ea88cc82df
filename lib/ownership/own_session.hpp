// Our own record in the store, the writes to it, and the lease that they give us. This is rule 1 of
// leases.hpp.
//
// The lease follows the store: each write names a lease with room for the slowest recent requests.
// The others revoke by the lease in the version that they erase, and any write may land late or
// without an answer. Hence the invariant: no write names a lease that ends before the one in use.
// It holds because wanted_lease() falls only when a write is acknowledged, and because from then on
// we use no more than that.
#pragma once

#include <cstdint>
#include <lifering/ownership/lease_store.hpp>
#include <string>

#include "base/rng.hpp"
#include "ownership/session_table.hpp"

namespace lifering::ownership_detail {

class own_session {
 public:
  /// `lease` is the least that a write names.
  own_session(std::string member, std::uint64_t process, milliseconds lease, unsigned shard_bits);

  /// Makes the next write, which is sent now. If there is no session, the write begins one.
  lease_record write(offer offered, shard_set claims, std::uint64_t reach, time_point now,
                     wall_time wall, base::rng& random);
  /// That write, which was sent at `sent`, has succeeded. Unless `lists_fail`, so that they may
  /// need more time, the requests that have failed no longer lengthen the lease.
  void acknowledge(const std::string& version, time_point sent, time_point now, bool lists_fail);
  /// That write was refused. Returns whether the one before it was refused too.
  bool refuse();
  /// Any request has ended after this time, with an answer or with an error.
  void note_request(duration took, bool was_answered);
  /// Any request has failed. Returns whether may_be_revoked() has just become true.
  bool note_failure(time_point now);
  /// Our record may have another version than we think, until we have read it.
  void set_version_unknown(bool is_unknown) { is_version_unknown_ = is_unknown; }
  /// We have read our record, whose version may be one that no answer has told us.
  void adopt(const std::string& version);
  /// The record is gone.
  void end();

  bool exists() const { return !version_.empty(); }
  const std::string& key() const { return key_; }
  const std::string& version() const { return version_; }
  bool is_version_unknown() const { return is_version_unknown_; }
  /// The last write that has succeeded, and the last that was sent.
  const session_record& acknowledged() const { return acknowledged_; }
  const session_record& sent() const { return sent_; }
  /// Whether our last write was acknowledged, so that no earlier one can still land.
  bool is_sure() const { return is_sure_; }
  /// Whether the store has failed us until well after our lease.
  bool may_be_revoked() const { return may_be_revoked_; }

  duration age(time_point now) const { return now - began_at_; }
  /// When our last write was acknowledged.
  time_point written_at() const { return written_at_; }
  time_point renew_at() const;
  /// The lease that our next write names.
  milliseconds wanted_lease() const;
  /// How much of the last acknowledged write's lease we rely on.
  milliseconds used_lease() const { return used_lease_; }
  /// For how long a request may take at present.
  milliseconds timeout() const;
  /// It lies in the past if there is no session.
  time_point lease_end() const { return lease_end_; }

 private:
  const milliseconds least_lease_;
  std::string key_;
  std::string version_;
  session_record acknowledged_;
  session_record sent_;
  bool is_sure_ = false;
  bool was_refused_ = false;
  bool is_version_unknown_ = false;
  bool may_be_revoked_ = false;
  time_point began_at_{};
  time_point written_at_{};
  time_point renew_at_{};
  time_point lease_end_{};
  milliseconds used_lease_{};
  duration slowest_answer_{};   ///< It fades with each acknowledged write.
  duration slowest_failure_{};  ///< It is forgotten then, so an outage leaves no long lease behind.
};

}  // namespace lifering::ownership_detail

// Our copy of the group record, which is the one record that all members write, and our next write
// to it. Every write increases its term, the counter in fencing tokens (rule 3 in leases.hpp).
#pragma once

#include <cstdint>
#include <lifering/ownership/lease_store.hpp>
#include <optional>
#include <string>
#include <vector>

#include "base/rng.hpp"
#include "ownership/session_table.hpp"

namespace lifering::ownership_detail {

/// Our copy of the record that all members share, and the write to it that we plan.
class group_state {
 public:
  /// The store call that the group record needs next. `read` follows a write that was rejected
  /// because another member wrote first.
  enum class need : std::uint8_t { nothing, write, read };

  /// Takes the group record from the reply to a `list` or a `get`. If that shows that the store has
  /// lost writes, returns the evidence as a text, and otherwise null.
  const char* read(const std::vector<lease_record>& records);
  /// Counts each revoked lease as a crash of its member, in our copy of the group record. Call it
  /// after each listing of the store. We keep the crashes until a write has stored them, since no
  /// other member may have seen them.
  void note_crashes(const std::vector<session>& revoked, wall_time now);
  /// Called after a listing. Decides whether the record must be written.
  void plan(const session_table& sessions, bool needs_new_term, base::rng& random);
  /// Drops the planned write or read.
  void cancel() { need_ = need::nothing; }

  /// Returns the write that plan() has prepared.
  lease_record write(wall_time now);
  /// Reports that the write has succeeded, or that it was rejected if `version` is empty.
  void written(const std::string& version);
  /// Reports that the write has ended with an error.
  void fail() { is_failing_ = true; }

  need needs() const { return need_; }
  /// The record as last read, plus the crashes seen since. Empty if it is absent or unreadable.
  const std::optional<group_record>& record() const { return record_; }
  bool is_unreadable() const { return !record_ && !version_.empty(); }
  /// Whether `sessions` is up to date, according to the hash of all lease records in the group
  /// record.
  bool matches(const session_table& sessions) const {
    return record_ && record_->digest == sessions.digest();
  }
  /// Whether our last write has failed, and is still needed.
  bool is_failing() const { return is_failing_; }
  /// The highest value of group_record::term that we have ever read or written.
  std::uint64_t highest_term() const { return highest_term_; }

 private:
  bool add_crash(const session& revoked, wall_time now);

  std::optional<group_record> record_;
  std::string version_;  ///< The group record's version in the store, or empty if it is absent.
  group_record planned_record_;  ///< The value for our next write of the group record.
  /// The revoked lease records that we have counted as crashes, but not yet written to the store.
  std::vector<session> unwritten_crashes_;
  need need_ = need::nothing;
  /// Our last write of the group record has failed, and is still needed.
  bool is_failing_ = false;
  std::uint64_t highest_term_ = 0;
};

}  // namespace lifering::ownership_detail

// The one record that all members write: what we have last read of it, and our next write. Every
// write raises the epoch, which is rule 3 of leases.hpp.
#pragma once

#include <cstdint>
#include <lifering/ownership/lease_store.hpp>
#include <optional>
#include <string>
#include <vector>

#include "base/rng.hpp"
#include "ownership/session_table.hpp"

namespace lifering::ownership_detail {

class group_head {
 public:
  /// The request that the head needs next. It is read after a write that another member has beaten.
  enum class need : std::uint8_t { nothing, write, read };

  /// Takes the head from the answer to a list or a get. Returns the evidence that the store has
  /// gone back, or null.
  const char* read(const std::vector<lease_record>& records);
  /// Follows a list. Adds the sessions that had to be revoked to the histories of their members,
  /// and also those of earlier calls that the store still lacks, since we may be the only witness.
  void note_crashes(const std::vector<session>& revoked, wall_time now);
  /// Follows a list, and decides whether the head must be written.
  void plan(const session_table& sessions, bool needs_new_epoch, base::rng& random);
  /// Forgets what was planned.
  void cancel() { need_ = need::nothing; }

  /// Makes the write that was planned.
  lease_record write(wall_time now);
  /// That write has succeeded, or was refused if `version` is empty.
  void written(const std::string& version);
  /// That write has ended with an error.
  void fail() { is_failing_ = true; }

  need needs() const { return need_; }
  /// As last read, with the crashes that we have seen since. Empty if it is absent or unreadable.
  const std::optional<head_record>& record() const { return record_; }
  bool is_unreadable() const { return !record_ && !version_.empty(); }
  /// Whether we have read the head, and it has the digest of these sessions.
  bool matches(const session_table& sessions) const;
  /// Whether our last write has failed, and is still needed.
  bool is_failing() const { return is_failing_; }
  /// The highest that we have ever read or written.
  std::uint64_t highest_epoch() const { return highest_epoch_; }

 private:
  bool add_crash(const session& revoked, wall_time now);

  std::optional<head_record> record_;
  std::string version_;
  head_record proposed_;
  std::vector<session> unwritten_crashes_;
  need need_ = need::nothing;
  bool is_failing_ = false;
  std::uint64_t highest_epoch_ = 0;
};

}  // namespace lifering::ownership_detail

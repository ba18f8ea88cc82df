// All known members: one row each, found by name, with the probe order, the tombstones by age, and
// a digest over the present members. The table stores; membership.hpp decides what changes.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <span>
#include <string_view>
#include <vector>

#include "base/containers/slot_index.hpp"
#include "base/rng.hpp"
#include "base/time.hpp"
#include "swim/values/evidence.hpp"
#include "swim/values/message.hpp"
#include "swim/values/record.hpp"

namespace lifering::swim {

/// Names a row; stable until the row is erased, then reused.
using row_id = std::uint32_t;
inline constexpr row_id no_row = base::slot_index::none;

struct row {
  record_ptr subject;                  ///< Null in an erased row.
  std::uint64_t incarnation = 0;       ///< Recorded; at least the record's own, never goes down.
  base::time_point since{};            ///< When the member entered its state.
  base::time_point heard{};            ///< When this instance's last packet arrived.
  base::time_point failed_at{};        ///< When it was last declared failed, if `failures`.
  std::uint64_t fingerprint = 0;       ///< Of its ring, as of its last packet.
  std::uint32_t round_trip = 0;        ///< The last one measured, in microseconds; 0 if none.
  std::uint32_t order_index = no_row;  ///< In the probe order; none for ourselves and tombstones.
  member_state state = member_state::alive;
  bool probed = false;        ///< Belongs into the probe order while present.
  bool ever_heard = false;    ///< `heard` is valid.
  bool denies_us = false;     ///< Its last ack said that we are not a member.
  std::uint8_t failures = 0;  ///< Recent failures of this instance (hold_down.hpp).

  bool present() const noexcept {
    return subject && (state == member_state::alive || state == member_state::suspect);
  }
  bool alive() const noexcept { return subject && state == member_state::alive; }
  swim::evidence evidence() const noexcept { return {subject->epoch, incarnation, state}; }
};
static_assert(sizeof(row) <= 64, "10,000 full views of 10,000 members must fit into memory");

class member_table {
 public:
  /// Finds a row by name. O(1).
  row_id find(std::string_view name) const noexcept;

  const row& at(row_id id) const noexcept { return rows_[id]; }

  /// All row ids are below this; erased rows among them have a null subject.
  std::size_t id_limit() const noexcept { return rows_.size(); }

  /// Adds a member whose name is not known yet. `probed` puts it into the probe order at a random
  /// position (SWIM 4.3); it is false for our own row. `since` is when it entered that state.
  row_id insert(record_ptr subject, std::uint64_t incarnation, member_state state, bool probed,
                base::time_point since, base::rng& random);

  /// Replaces what is known of a member. A null record keeps the stored one.
  void change(row_id id, record_ptr subject, std::uint64_t incarnation, member_state state,
              base::time_point now, base::rng& random);

  /// Forgets a member altogether.
  void erase(row_id id);

  void mark_failures(row_id id, std::uint32_t failures, base::time_point when) noexcept;

  void mark_heard(row_id id, base::time_point now, std::uint64_t fingerprint) noexcept;
  void mark_denial(row_id id, bool denies_us) noexcept { rows_[id].denies_us = denies_us; }
  void mark_round_trip(row_id id, base::duration measured) noexcept;

  std::size_t present() const noexcept { return present_; }
  std::size_t tombstones() const noexcept { return rows_.size() - free_.size() - present_; }
  std::uint64_t digest() const noexcept { return digest_; }

  /// The digest of one bucket of `count` (a power of two up to view_buckets_max): the members whose
  /// name's hash is `bucket` modulo `count`.
  std::uint64_t bucket_digest(std::size_t bucket, std::size_t count) const noexcept;

  /// Finds a row by the hash of its name; any of them if several have it.
  row_id find_hash(std::uint64_t name_hash) const noexcept;

  /// The other present member at that address, or no_row. O(members).
  row_id find_address(const endpoint& address) const noexcept;

  /// The present members but ourselves, in probe order.
  std::span<const row_id> others() const noexcept { return order_; }

  /// The next member to probe: a shuffled round robin, reshuffled each round, so that no member
  /// waits longer than 2n - 1 probes for its turn (SWIM 4.3). no_row if there is none.
  row_id next_in_round(base::rng& random);

  /// A present member but ourselves, uniformly. no_row if there is none.
  row_id random_other(base::rng& random) const;

  /// The oldest tombstone, no_row if there is none.
  row_id oldest_tombstone();

  /// A failed (not left) member's tombstone, uniformly among the newest `within`. no_row if none.
  row_id random_failed(base::rng& random, std::size_t within);

 private:
  std::uint64_t hash_of(row_id id) const noexcept { return hash_bytes(rows_[id].subject->name()); }
  void add_tombstone(row_id id, base::time_point since);
  void enter_order(row_id id, base::rng& random);
  void leave_order(row_id id);
  void count(const row& value, bool add) noexcept;

  std::deque<row> rows_;  ///< Not a vector, which wastes a quarter of its memory on average.
  std::vector<row_id> free_;
  base::slot_index index_;  ///< By the hash of the name.
  std::vector<row_id> order_;
  std::size_t cursor_ = 0;
  struct tombstone {
    row_id id;
    base::time_point since;
  };
  std::deque<tombstone> tombstones_;  ///< By time; stale entries are skipped.
  std::size_t present_ = 0;
  std::uint64_t digest_ = 0;
  std::array<std::uint64_t, view_buckets_max> buckets_{};
};

}  // namespace lifering::swim

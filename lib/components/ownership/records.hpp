// The records that a member writes to the lease store and to gossip, and their encoding.
//
// Each is a line of `name=value` fields, which an operator can read with psql or kubectl. A reader
// skips unknown fields, and records that are neither the group record nor a session, so a later
// version may add both. lib/protocols.md has the rules for that.
#pragma once

#include <chrono>
#include <cstdint>
#include <lifering/ring/claims.hpp>
#include <lifering/ring/weight.hpp>
#include <map>
#include <optional>
#include <string>
#include <string_view>

#include "ownership/shard_set.hpp"

namespace lifering::ownership_detail {

using std::chrono::milliseconds;

/// Milliseconds since 1970 by this host's wall clock. No lease depends on it.
using wall_time = std::uint64_t;

/// The longest lease that a record may state.
inline constexpr milliseconds max_lease = std::chrono::minutes{1};
/// The name in the store of the one record that all members share.
inline const std::string group_record_name = "head";
/// A record whose name begins with this is a member's lease record (its session), even if we can't
/// decode it.
inline constexpr char session_name_prefix = 's';

/// The share of the ring that a member offers to hold. With a weight of 0 it gets no shards.
struct offer {
  lifering::weight weight{0};
  /// The member's pinned keys, and the ring segments that the balancer has given it.
  ring_claims claims{};
  /// The member reaches only a minority by gossip, or can't list the store. It then gets no shards,
  /// unless the same is true of all members.
  bool is_partitioned = false;
  /// The member has crashed repeatedly, so it gets no shards until it has run for a while, unless
  /// the same is true of most members.
  bool is_on_probation = false;

  friend bool operator==(const offer&, const offer&) = default;
};

/// A *session* is a process's own record in the lease store, which carries its lease. Only that
/// process writes it, and other members can only erase it.
struct session_record {
  std::string member;
  std::uint64_t process = 0;  ///< A random id of the process, which it also announces by gossip.
  milliseconds lease{};
  std::uint64_t write_count = 0;  ///< Increases with every write.
  milliseconds age{};             ///< For how long the session had existed at that write.
  unsigned shard_bits = 0;
  /// Normally 0. If gossip connects the member to only a minority of the group, this is the size of
  /// that minority.
  std::uint64_t reached_count = 0;
  offer offered{};        ///< The share of the ring that the member offers to hold.
  shard_set requested{};  ///< The shards that the member holds, and those that it waits for.
  /// If this is set, the record is *abbreviated*: it states only the hash of its shards. Decoding
  /// such a record puts all shards into `requested`, because it may request any of them.
  std::optional<std::uint64_t> requested_hash{};
};

/// The hash in an abbreviated record. A collision could give a shard two holders, so unlike
/// group_record::digest it is not a CRC.
std::uint64_t hash_of(const shard_set& shards);

/// What the group remembers of a member whose sessions had to be revoked.
struct crash_history {
  /// A crash is forgotten after a quarter of an hour.
  bool is_recent(wall_time now) const { return now < last_at + 15 * 60 * 1000; }

  std::uint64_t count = 0;        ///< The number of its recent crashes.
  milliseconds longest_uptime{};  ///< The longest time for which it ran between two crashes.
  wall_time last_at = 0;          ///< When its last crash was noticed.
  /// The name of the last lease record that was counted as a crash, so that it isn't counted twice.
  std::string last_session;
};

/// The one record of an ownership group that all its members write.
struct group_record {
  std::uint64_t store_id = 0;  ///< Chosen at random by the member that creates this record.
  unsigned shard_bits = 0;
  std::uint64_t term =
      0;  ///< Increases with every write. It forms the high bits of fencing tokens.
  /// A hash of the member list and of each member's share of the ring. By reading just this record,
  /// a member can tell whether the ring has changed.
  std::uint64_t digest = 0;
  std::map<std::string, crash_history> crashes{};  ///< By the member's name.
};

/// What a member announces to its peers by gossip.
struct announcement {
  std::uint64_t process = 0;   ///< The same random id as in session_record::process.
  wall_time since = 0;         ///< When its `ownership` object was constructed.
  std::uint64_t store_id = 0;  ///< 0 until the member has read the group record.
  /// It is a full member: its initial wait is over, and it agrees with the group about the store.
  bool is_established = false;
  bool has_no_lease = false;  ///< It is a full member, but its lease has expired.
  bool holds_shards = false;  ///< It holds at least one shard, and has a lease.

  friend bool operator==(const announcement&, const announcement&) = default;
};

std::string encode(const session_record& record);
std::string encode(const group_record& record);
std::string encode(const announcement& record);

/// These return nothing for a text that is malformed, out of range, or of another format.
std::optional<session_record> decode_session(std::string_view text);
std::optional<group_record> decode_group_record(std::string_view text);
std::optional<announcement> decode_announcement(std::string_view text);

/// The fields of a session's record that the ring is computed from.
std::string encode(const offer& offered);

/// The name under which the store keeps the records of a group.
std::string store_group(std::string_view cluster, std::string_view name);

/// The record name for a new session. Names sort by age, as far as the members' wall clocks agree.
std::string session_name(wall_time now, std::uint64_t random);

}  // namespace lifering::ownership_detail

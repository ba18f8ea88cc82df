// The store of the embedded cache, with the requests that read and change a key's record at its
// owner.
//
// Invariant: a load's outcome enters a record only while the record has that load's lock. set() and
// remove() replace the whole record, including its load lock and its stale value. So a load that
// began before them leaves no trace afterwards.
#pragma once

#include <string>
#include <string_view>

#include "cache/loading/record.hpp"
#include "cache/store/key_hash.hpp"
#include "cache/store/read_gate.hpp"

namespace lifering::cache_detail {

/// A response is the key's record, whose times count from the moment of the response.
class cache_store final : public memory_store {
 public:
  // These functions make the bodies of requests. `known_version` is the version whose value the
  // sender already has, or 0.

  static std::string lookup(load_id known_version);
  /// Takes the load lock, unless the record needs no load or has an unexpired lock other than
  /// `replaced`.
  static std::string acquire(load_id known_version, load_id replaced, const load_lock& lock);
  /// Releases the load lock, and stores the answer or the failure in `outcome`, if there is one.
  /// The response is empty if the record no longer has that lock. It has the stored value only
  /// after a failure.
  static std::string fill(load_id lock_id, const record& outcome);
  /// Replaces the record. If `next` can't be served, the key is erased.
  static std::string set(const record& next);

  cache_store(std::size_t bytes_max, unsigned shard_bits)
      : memory_store(bytes_max, std::size_t{1} << shard_bits) {}

  std::string read(shard_id shard, std::string_view key, std::string_view request) override;
  std::string write(shard_id shard, std::string_view key, std::string_view request) override;

  /// The store's clock, by which the times in its records count.
  instant time() const { return instant_of(now()); }
  /// Returns the key's record, which is valid until the store is next changed.
  record find_record(shard_id shard, std::string_view key);
  /// Returns false if the record is too large.
  bool put_record(shard_id shard, std::string_view key, const record& next, instant expires);

  /// Looks for a hit without the mutex, on any thread. If it returns false, ask again under the
  /// mutex. `read_clock` must be the clock by which the gate was opened.
  bool try_hit(shard_id shard, const hashed_key& key, instant (*read_clock)(),
               result<std::string>& outcome);

 private:
  static instant instant_of(clock::time_point time);
  void store_lock(shard_id shard, std::string_view key, record next, const load_lock& lock,
                  instant now);
  void store_outcome(shard_id shard, std::string_view key, record next, const record& outcome,
                     instant now);
};

}  // namespace lifering::cache_detail

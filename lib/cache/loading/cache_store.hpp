// The records of the caches, and the requests that change them at a key's owner.
//
// Invariant: a load's outcome enters a record only while that load's token is in it. set() and
// remove() replace the whole record, with its token and its stale value. So a load that began
// before them leaves no trace afterwards.
#pragma once

#include <string>
#include <string_view>

#include "cache/loading/record.hpp"
#include "cache/store/key_hash.hpp"
#include "cache/store/read_gate.hpp"

namespace lifering::cache_detail {

/// A response is the key's record, with times from 0 on.
class cache_store final : public memory_store {
 public:
  // The bodies of requests. `held` is the version whose value the sender has, or 0.

  static std::string look_up(load_id held);
  /// Stores the token, unless the record needs no load or has a live token other than `replaced`.
  static std::string acquire(load_id held, load_id replaced, const load_token& token);
  /// Takes the token out, and stores the answer or the failure of `outcome` if it has one. If the
  /// token is not there, the response is empty. Only after a failure does it have the value.
  static std::string fill(load_id token, const record& outcome);
  /// Replaces the record. One that can't be served erases it.
  static std::string set(const record& next);

  cache_store(std::size_t bytes_max, unsigned shard_bits)
      : memory_store(bytes_max, std::size_t{1} << shard_bits) {}

  std::string read(shard_id shard, std::string_view key, std::string_view request) override;
  std::string write(shard_id shard, std::string_view key, std::string_view request) override;

  /// The store's clock, by which the times in its records count.
  instant time() const { return instant_of(now()); }
  /// Valid until the store is next changed.
  record find_record(shard_id shard, std::string_view key);
  /// Returns false if the record is too large.
  bool put_record(shard_id shard, std::string_view key, const record& next, instant expires);

  /// Looks for a hit without a lock, on any thread. After false, ask again under the lock.
  /// `read_clock` is the clock of the gate.
  bool try_hit(shard_id shard, const hashed_key& key, instant (*read_clock)(),
               result<std::string>& outcome);

 private:
  static instant instant_of(clock::time_point time);
  void store_token(shard_id shard, std::string_view key, record next, const load_token& token,
                   instant now);
  void store_outcome(shard_id shard, std::string_view key, record next, const record& outcome,
                     instant now);
};

}  // namespace lifering::cache_detail

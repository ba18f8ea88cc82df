// The store of the embedded cache, with the requests that read and change a key's record at its
// owner.
//
// Invariant: a load's outcome enters a record only while the record has that load's lock. set() and
// remove() replace the whole record, including its load lock and its stale value. So a load that
// began before them leaves no trace afterwards.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "cache/loading/record.hpp"
#include "cache/store/key_hash.hpp"
#include "cache/store/read_gate.hpp"

namespace lifering::cache_detail {

/// What a lookup without the mutex has found, if anything. Writes to the key's shard wait until
/// take() is called or this object is destroyed.
struct local_hit {
  explicit operator bool() const noexcept { return pass != nullptr; }
  /// Copies the value out of the store. Requires a hit, and may be called only once.
  result<std::string> take() {
    const read_gate::pass until_copied = std::move(pass);
    if (!value) return failure(errc::not_found);
    return std::string(*value);
  }

  read_gate::pass pass{};
  std::optional<std::string_view> value{};  ///< Absent for a cached "not found".
};

/// Holds a `record` for each key. read() and write() execute the requests that the static functions
/// below make, and respond with the key's encoded record. The times in a response are relative to
/// the moment at which it was made.
class cache_store final : public memory_store {
 public:
  // These functions encode the bodies of requests to a key's owner. `known_version` is the version
  // of the value that the sender already has, or 0. The owner need not send that value again.

  /// Makes a request that reads the key's record.
  static std::string lookup(load_id known_version);
  /// Makes a request that takes the load lock: the exclusive right to load the key. The owner
  /// rejects it if the key's value is fresh, or if another load has an unexpired lock. To take over
  /// such a lock, pass its id as `replaced`.
  static std::string acquire(load_id known_version, load_id replaced, const load_lock& lock);
  /// Makes a request that releases the load lock `lock_id`, and stores the result or the failure in
  /// `outcome`, if it has one.
  ///
  /// If the key no longer has that lock, nothing is stored and the response is empty. If a failure
  /// is stored, the response has the key's old value, which callers may get instead of the error.
  static std::string fill(load_id lock_id, const record& outcome);
  /// Makes a request that replaces the key's record. If `next` has already expired, the request
  /// only erases the key.
  static std::string set(const record& next);

  cache_store(std::size_t max_bytes, unsigned shard_bits)
      : memory_store(max_bytes, std::size_t{1} << shard_bits, key_format::named) {}

  std::string read(shard_id shard, std::string_view key, std::string_view request) override;
  std::string write(shard_id shard, std::string_view key, std::string_view request) override;

  /// The store's clock, by which the times in its records count.
  instant time() const { return instant_of(now()); }
  /// Returns the key's record, which is valid until the store is next changed.
  record find_record(shard_id shard, std::string_view key);
  /// Returns false if the record could not be stored, as put() does.
  bool put_record(shard_id shard, std::string_view key, const record& next, instant expires,
                  const retention& kept = {.is_loaded = true});

  /// Looks up a key without the mutex, on any thread. Returns a hit if it finds a result that needs
  /// no refresh. Otherwise the caller must look again under the mutex.
  ///
  /// Reads without the mutex are allowed only until a deadline (see read_gate.hpp). `read_clock`
  /// returns the current time, which is compared with that deadline.
  local_hit try_hit(shard_id shard, const hashed_key& key, instant (*read_clock)());

 private:
  static instant instant_of(clock::time_point time);
  static record record_of(const std::optional<entry>& found);
  /// Like find_record(), but for the steps of a load, which must not count as reads of the entry.
  record peek_record(shard_id shard, std::string_view key) { return record_of(peek(shard, key)); }
  /// Stores the record `next` with a new load lock, which gives one member the right to load the
  /// key.
  void store_lock(shard_id shard, std::string_view key, record next, const load_lock& lock,
                  instant now);
  /// Stores `next` without its load lock, and with the result or the failure in `outcome`.
  void store_outcome(shard_id shard, std::string_view key, record next, const record& outcome,
                     instant now);
};

}  // namespace lifering::cache_detail

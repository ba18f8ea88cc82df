// The entries of the caches, and the requests that change them at a key's owner.
#pragma once

#include <lifering/store.hpp>
#include <string>
#include <string_view>

#include "shards/store/key_hash.hpp"
#include "shards/store/read_gate.hpp"

namespace lifering::shards::detail {

/// An entry is one byte for its kind, and then what the comments say.
struct cache_entry {
  static constexpr char value = 'v';      ///< The value.
  static constexpr char not_found = 'n';  ///< Nothing.
  static constexpr char leased = 'l';     ///< A lease, and the key's latest failure if any.
  static constexpr char failed = 'f';     ///< The key's latest failure if any.

  /// Whether the entry answers a get.
  static bool is_hit(std::string_view entry) {
    return entry.starts_with(value) || entry.starts_with(not_found);
  }
  /// The entry for the outcome of the load that had this lease.
  static std::string of(const result<std::string>& outcome, std::uint64_t lease_id);
  /// The opposite of of().
  static result<std::string> outcome_of(std::string_view entry);
  /// An entry of the kind `failed` with the latest failure that `entry` holds.
  static std::string failure_in(std::string_view entry);
};

/// The right of one member to load a key.
struct load_lease {
  std::uint64_t id = 0;  ///< Random. 0 means that there is no lease.
  std::uint64_t epoch = 0;
  std::string_view member{};

  std::string to_entry() const;
  /// Removes the lease from the front of an entry, if that has one.
  static load_lease take(std::string_view& entry);
  static load_lease in(std::string_view entry) { return take(entry); }
};

/// A read returns the key's entry, or an empty string.
class cache_store final : public memory_store {
 public:
  enum class verb : char {
    /// Stores a lease, unless there is a hit or another lease than the given one. Returns the
    /// key's entry.
    acquire = 'a',
    fill = 'f',  ///< Like `set`, but only while the given lease is there. Else returns nothing.
    set = 's'    ///< Replaces the entry. An empty entry erases it.
  };
  /// A lifetime of 0 has no end.
  static std::string request(verb what, std::chrono::milliseconds lifetime, std::uint64_t lease_id,
                             std::string_view entry);

  cache_store(std::size_t bytes_max, const options& settings);

  std::string read(shard_id shard, std::string_view key, std::string_view) override;
  std::string write(shard_id shard, std::string_view key, std::string_view request) override;

  /// Looks for a hit without a lock, on any thread. After false, ask again under the lock.
  /// `read_clock` is clock_now() or clock_bound().
  bool try_hit(shard_id shard, const hashed_key& key, instant (*read_clock)(),
               result<std::string>& outcome);
  read_gate& gate() { return gate_; }

 private:
  read_gate gate_;
};

}  // namespace lifering::shards::detail

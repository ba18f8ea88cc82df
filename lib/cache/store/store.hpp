// The types that an application supplies to <lifering/shards.hpp>: a store that holds its entries,
// and the options of a node.
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <lifering/cluster/options.hpp>
#include <lifering/detail/config.hpp>
#include <lifering/error.hpp>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace lifering::shards {

namespace detail {
class gated_store;
}  // namespace detail

/// The number of a shard. Keys are hashed into 2^`options::shard_bits` shards, and all keys of a
/// shard move between members together.
using shard_id = std::uint32_t;

/// The largest key, in bytes.
inline constexpr std::size_t key_size_max = 65535;
/// The limit for a request and for a response, in bytes.
inline constexpr std::size_t value_size_max = std::size_t{16} << 20;
/// The limit for what store::save() returns, in bytes: the largest request, plus room for the
/// store's own data.
inline constexpr std::size_t saved_size_max = value_size_max + 4096;

/// Implement this class to hold one member's entries and to execute requests on them. Each key has
/// at most one entry. Requests, responses and saved entries are bytes whose format you choose.
///
/// The node calls only one of these functions at a time, so a store needs no lock of its own. The
/// calls are made while the node's lock is held, on the node's thread or on the thread that made a
/// request. They must therefore neither block nor call the node.
///
/// If read() or write() throws, the request fails with std::errc::io_error. The other functions
/// must not throw. A store may drop entries on its own, as a cache does.
class LIFERING_API store {
 public:
  virtual ~store() = default;

  /// Answers a request without changing the key's entry. It may be called on a backup instead of
  /// the owner, and more than once for the same request.
  virtual std::string read(shard_id shard, std::string_view key, std::string_view request) = 0;

  /// Answers a request, and may create, change or erase the entry of this key, but of no other key.
  /// It is called at most once for each request, and only on the owner. The node then copies the
  /// entry to the backups with save() and restore().
  virtual std::string write(shard_id shard, std::string_view key, std::string_view request) = 0;

  /// Serializes the key's entry, so that restore() can recreate it on another member. Returns
  /// nothing if the key has no entry. An entry whose serialized form exceeds `saved_size_max` would
  /// be lost, so write() must not create one.
  virtual std::optional<std::string> save(shard_id shard, std::string_view key) = 0;

  /// Replaces the key's entry with one that save() has serialized. If `saved` holds nothing, erases
  /// the entry.
  virtual void restore(shard_id shard, std::string_view key,
                       std::optional<std::string_view> saved) = 0;

  /// Returns all keys of a shard, in any order. Group your entries by shard, so that this function
  /// and clear() are fast.
  virtual std::vector<std::string> keys(shard_id shard) = 0;

  /// Erases all entries of a shard.
  virtual void clear(shard_id shard) = 0;

  /// Only for stores that evict entries by their use. Backups see no reads, so they would evict
  /// entries that are read often but seldom written. Returns such keys, with their shards, and the
  /// node copies their entries to the backups again. If the group keeps backups, it is
  /// called often, and at least four times in each `options::lease`.
  virtual std::vector<std::pair<shard_id, std::string>> keys_to_refresh() { return {}; }
};

/// A base class for stores that keep byte strings in memory. Entries can expire. At the memory
/// limit expired entries make room first, and then the least recently used ones. Derive from it,
/// and implement read() and write() with find(), put() and erase(), which take logarithmic time at
/// most.
///
/// An entry is sent to other members with its remaining lifetime and the time since its last use,
/// so their clocks need not agree. Entries that are being read are sent to the backups again before
/// those would evict them.
class LIFERING_API memory_store : public store {
 public:
  /// The clock of expiry times.
  using clock = std::chrono::steady_clock;
  /// The expiry time of an entry that does not expire.
  static constexpr clock::time_point never = clock::time_point::max();

  /// A stored value, with the time at which it expires.
  struct entry {
    std::string_view value;             ///< Valid until the store is next changed.
    clock::time_point expires = never;  ///< When the entry expires.
    clock::time_point last_used{};      ///< When it was last put or found, before this call.
    bool was_found = false;  ///< Whether find() had returned it since it was stored on this member.
  };

  /// How full the store is.
  struct usage {
    std::size_t entries = 0;      ///< The number of stored entries.
    std::size_t bytes = 0;        ///< Keys, values and 80 bytes for each entry.
    std::uint64_t evictions = 0;  ///< Entries that were removed to make room.
    std::size_t key_bytes = 0;    ///< The keys alone. A shard's keys are copied while it moves.
  };

  /// `bytes_max` is the limit for `usage::bytes`.
  explicit memory_store(std::size_t bytes_max = SIZE_MAX);
  ~memory_store() override;

  /// Changes the limit for `usage::bytes`, and evicts the entries that no longer fit.
  void set_limit(std::size_t bytes_max);

  /// Returns the key's entry, unless there is none or it has expired. Marks the entry as recently
  /// used.
  std::optional<entry> find(shard_id shard, std::string_view key);
  /// Like find(), but doesn't count as a use of the entry.
  std::optional<entry> peek(shard_id shard, std::string_view key);
  /// Sets the key's entry and returns true. If the value is too large for the memory limit or for
  /// save(), erases the key's entry instead and returns false.
  bool put(shard_id shard, std::string_view key, std::string_view value,
           clock::time_point expires = never);
  void erase(shard_id shard, std::string_view key);

  /// The current number and size of the entries. Unlike the other functions, this one may be called
  /// from any thread.
  usage used() const noexcept;

  std::optional<std::string> save(shard_id shard, std::string_view key) override;
  void restore(shard_id shard, std::string_view key,
               std::optional<std::string_view> saved) override;
  std::vector<std::string> keys(shard_id shard) override;
  void clear(shard_id shard) override;
  std::vector<std::pair<shard_id, std::string>> keys_to_refresh() override;

 private:
  friend class detail::gated_store;
  struct table;
  std::unique_ptr<table> table_;
};

/// The options of a node. All nodes of a service must have the same `name` and `shard_bits`. The
/// other options may differ between nodes, so a rolling restart can change them.
struct LIFERING_API options {
  /// The name of the service, 1 to 64 bytes. The node publishes its address under this name in
  /// member::services, which is how the nodes find each other. Several services with different
  /// names can run on one cluster.
  std::string name = "shards";

  /// The `IP:PORT` on which the node listens for TCP connections from other nodes. With port 0 the
  /// system chooses a port. The cluster's `allow` list also applies to these connections.
  ///
  /// Empty means the cluster's IP address and its port plus 1000, so 8946 by default; a second node
  /// of the same member needs another port. If the cluster's port is 0 or above 64535, the system
  /// chooses. If the cluster runs on a `transport`, such as testing::network, so does the node; see
  /// transport::another_port().
  std::string bind{};

  /// The `IP:PORT` at which other nodes can reach this one. Empty means the address in `bind`; if
  /// that is 0.0.0.0 or [::], the IP address that the cluster advertises is used.
  std::string advertise{};

  /// How many members hold each entry, the owner included; 1 to 8. A write waits for all of them.
  /// While nodes differ in this option, the greatest value applies.
  unsigned replicas = 1;

  /// The base-2 logarithm of the number of shards, 1 to 16. Allow at least 50 shards for each
  /// member. A node that differs from the running ones stays outside until they are gone: its
  /// requests fail, and its log and `lifering status` say why.
  unsigned shard_bits = 10;

  /// The timeout of requests that don't specify their own. 1 ms to 1 h.
  std::chrono::milliseconds request_timeout{5000};

  /// If another node has not answered a ping for this long, reads stop waiting for it: they go to a
  /// backup, or fail at once. They also fail at once when this node has been without a group or a
  /// lease for this long. Writes wait until their own timeout. 10 ms to 1 h.
  std::chrono::milliseconds peer_timeout{500};

  /// A node may serve requests for this long after a majority of the nodes last answered its pings.
  /// The others wait equally long before they take over from it while it may still be running, so
  /// that a shard never has two owners. A lease is renewed four times in this period; with more
  /// than five nodes, only while it is needed. 100 ms to 1 min, and at least four round-trip times.
  std::chrono::milliseconds lease{1000};

  /// How long nodes that can't reach a majority refuse requests. Afterwards they serve again, as a
  /// group of their own whose data diverges from that of the others. From twice `lease` to ten
  /// years.
  std::chrono::milliseconds partition_timeout{30000};

  /// Rate limits for copying shards to new holders. They apply to the whole cluster, and so also to
  /// any single new owner. The previous owner serves a shard until its copy is complete. 1 to
  /// 10^12, or 0 for no limit.
  std::uint64_t move_keys_per_second = 0;
  std::uint64_t move_bytes_per_second = 256 << 20;

  /// The limit for this node's own unanswered requests, and separately for the requests of other
  /// nodes that wait here. Further requests fail with errc::busy. 1 to 10,000,000.
  std::size_t requests_max = 65536;

  /// The same two limits for the size of those requests together, in bytes; at least 1. The last
  /// request that is accepted may exceed it.
  std::size_t request_bytes_max = std::size_t{256} << 20;

  /// The first option that is out of range, if any.
  std::optional<problem> validate() const;
};

/// A node's state, and its counters since it was constructed.
struct status {
  bool serving = false;          ///< It has a lease, or is idle and expects to get one at once.
  bool balanced = false;         ///< All nodes agree on the set of nodes, and `shards_moving` is 0.
  std::size_t nodes = 0;         ///< The number of nodes of the service, including this one.
  std::size_t shards_owned = 0;  ///< The number of shards that this node owns.
  std::size_t shards_held = 0;   ///< Shards of which it is the owner or a backup.
  std::size_t shards_moving = 0;  ///< Shards that still have to move to this node or away from it.

  std::uint64_t entries_sent = 0;      ///< Entries sent while copying shards.
  std::uint64_t entries_received = 0;  ///< Entries received in copies or as a backup.
  std::uint64_t shards_lost = 0;   ///< Shards started empty because all their holders were gone.
  std::uint64_t forwarded = 0;     ///< Requests sent to another node.
  std::uint64_t redirected = 0;    ///< Requests sent again because their shard had moved.
  std::uint64_t shared_reads = 0;  ///< Reads that shared the response to an identical read.
  std::uint64_t backup_reads = 0;  ///< Reads answered here because the owner was silent.
  std::uint64_t failed = 0;        ///< Requests that ended with an error.
  std::uint64_t resets = 0;        ///< How often it had to drop its entries and join again.
};

/// Short descriptions for logs and test reports. `std::cout << value` prints the same text.
LIFERING_API std::string to_string(const options& settings);
LIFERING_API std::string to_string(const status& state);
LIFERING_API std::string to_string(const memory_store::usage& used);
LIFERING_API std::string to_string(const memory_store::entry& found);
using lifering::operator<<;

}  // namespace lifering::shards

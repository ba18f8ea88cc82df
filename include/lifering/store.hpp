// What an application brings to <lifering/shards.hpp>: a store for its entries, and options.
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <lifering/config.hpp>
#include <lifering/error.hpp>
#include <lifering/options.hpp>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace lifering::shards {

/// Keys are hashed into 2^`options::shard_bits` shards. A shard moves as a whole.
using shard_id = std::uint32_t;

inline constexpr std::size_t key_size_max = 65535;
/// The limit for a request and for a response, in bytes.
inline constexpr std::size_t value_size_max = std::size_t{16} << 20;
/// The limit for a saved entry: the largest request, and room for what a store adds.
inline constexpr std::size_t saved_size_max = value_size_max + 4096;

/// The entries that one member holds, and the meaning of requests. Each key has at most one entry.
///
/// The node calls one function at a time, under its lock, on its own thread or on the thread that
/// made a request. So a store needs no lock, but must neither block nor call the node. If read() or
/// write() throws, the request fails with std::errc::io_error. The other functions must not throw.
/// A store may drop entries by itself, as a cache does.
class LIFERING_API store {
 public:
  virtual ~store() = default;

  /// Answers a request without changing the key's entry. May be called on a backup, and repeated.
  virtual std::string read(shard_id shard, std::string_view key, std::string_view request) = 0;

  /// Answers a request that may create, change or erase the key's entry, but no other. Called at
  /// most once for a request, on the owner. Backups get the result through save() and restore().
  virtual std::string write(shard_id shard, std::string_view key, std::string_view request) = 0;

  /// The key's entry as bytes for restore() on another member, or nothing if there is none. An
  /// entry over `saved_size_max` would be lost, so write() must not make one.
  virtual std::optional<std::string> save(shard_id shard, std::string_view key) = 0;

  /// Replaces the key's entry with a saved one, or erases it.
  virtual void restore(shard_id shard, std::string_view key,
                       std::optional<std::string_view> saved) = 0;

  /// The keys of a shard, in any order. Keep entries by shard, so that this and clear() are quick.
  virtual std::vector<std::string> keys(shard_id shard) = 0;

  /// Erases all entries of a shard.
  virtual void clear(shard_id shard) = 0;
};

/// A store of byte strings with expiry, which evicts the least recently used at a memory limit.
/// Derive from it, and implement read() and write() with find(), put() and erase(), which take
/// constant time. An entry moves with its remaining lifetime, so hosts' clocks need not agree.
/// Recency is local: a backup sees only writes, and an entry that has just moved counts as used.
class LIFERING_API memory_store : public store {
 public:
  using clock = std::chrono::steady_clock;
  static constexpr clock::time_point never = clock::time_point::max();

  struct entry {
    std::string_view value;  ///< Valid until the store is next changed.
    clock::time_point expires = never;
  };

  struct usage {
    std::size_t entries = 0;
    std::size_t bytes = 0;  ///< Keys, values and 80 bytes for each entry.
    std::uint64_t evictions = 0;
  };

  explicit memory_store(std::size_t bytes_max = SIZE_MAX);
  ~memory_store() override;

  /// The key's entry unless it has expired. Counts as a use.
  std::optional<entry> find(shard_id shard, std::string_view key);
  /// Sets the key's entry. If it is too large to hold or to save, erases it instead and returns
  /// false.
  bool put(shard_id shard, std::string_view key, std::string_view value,
           clock::time_point expires = never);
  void erase(shard_id shard, std::string_view key);

  /// Unlike the other functions, safe from any thread.
  usage used() const noexcept;

  std::optional<std::string> save(shard_id shard, std::string_view key) override;
  void restore(shard_id shard, std::string_view key,
               std::optional<std::string_view> saved) override;
  std::vector<std::string> keys(shard_id shard) override;
  void clear(shard_id shard) override;

 private:
  struct table;
  std::unique_ptr<table> table_;
};

/// Nodes that differ in `name`, `shard_bits`, `replicas` or `lease` refuse each other, and log it.
struct LIFERING_API options {
  /// The entry of member::services by which nodes find each other, 1 to 64 bytes. Nodes with
  /// different names can share a cluster.
  std::string name = "shards";

  /// `IP:PORT` for TCP connections from other nodes. Port 0 lets the system choose. Empty: the IP
  /// address that the cluster is bound to, and port 0. The cluster's `allow` applies to it.
  std::string bind{};

  /// `IP:PORT` at which other nodes reach us. Empty: the bound address, or for 0.0.0.0 and [::] the
  /// IP address that the cluster advertises.
  std::string advertise{};

  /// How many members hold each entry, the owner included; 1 to 8. A write waits for all of them.
  unsigned replicas = 1;

  /// log2 of the number of shards, 1 to 16. Allow 50 shards or more for each member.
  unsigned shard_bits = 10;

  /// The deadline of a request that names none. 1 ms to 1 h.
  std::chrono::milliseconds request_timeout{5000};

  /// After a peer has left a ping unanswered for this long, requests stop waiting for it: reads go
  /// to a backup, and other requests that need it fail at once. 10 ms to 1 h.
  std::chrono::milliseconds peer_timeout{500};

  /// A node serves for this long after a majority last answered it, and the others wait this long
  /// before they take over from one that may still run. Each node pings every other four times in
  /// this period. 100 ms to 1 min, and at least four round trips.
  std::chrono::milliseconds lease{1000};

  /// How long nodes without a majority refuse requests before they carry on by themselves, which
  /// gives up consistency with the other side. From twice `lease` to ten years.
  std::chrono::milliseconds partition_timeout{30000};

  /// Limits for copying shards, in the whole cluster and thus for any one new owner. The previous
  /// owner serves a shard until it has been copied. 1 to 10^12, or 0 for no limit.
  std::uint64_t move_keys_per_second = 0;
  std::uint64_t move_bytes_per_second = 256 << 20;

  /// Unanswered requests of this node, and likewise those of peers that wait here. Further ones
  /// fail with errc::busy, as do those beyond 256 MiB in all. 1 to 10,000,000.
  std::size_t requests_max = 65536;

  /// Receives the node's warnings, on its thread. Default: the cluster's log.
  log_sink log{};

  /// The first option that is out of range, if any.
  std::optional<problem> validate() const;
};

/// A node's state, and its counters since it was constructed.
struct status {
  bool serving = false;   ///< It holds a lease from a majority.
  bool balanced = false;  ///< All nodes agree on who takes part, and `shards_moving` is 0.
  std::size_t nodes = 0;  ///< Itself included.
  std::size_t shards_owned = 0;
  std::size_t shards_held = 0;    ///< As owner or backup.
  std::size_t shards_moving = 0;  ///< Held or wanted here, and not yet where they belong.

  std::uint64_t entries_sent = 0;      ///< While copying shards.
  std::uint64_t entries_received = 0;  ///< Copied or replicated.
  std::uint64_t shards_lost = 0;       ///< Taken over empty, because all their holders were gone.
  std::uint64_t forwarded = 0;         ///< Requests sent to another node.
  std::uint64_t redirected = 0;        ///< Requests that found their shard moved.
  std::uint64_t shared_reads = 0;      ///< Reads answered by the request of another.
  std::uint64_t backup_reads = 0;      ///< Reads answered here in place of the owner.
  std::uint64_t failed = 0;            ///< Requests that ended with an error.
  std::uint64_t resets = 0;            ///< Times that it had to drop its entries and join anew.
};

}  // namespace lifering::shards

// The store in which lifering::ownership keeps its leases. lifering comes with five:
//
//   postgres_lease_store()        <lifering/ownership/postgres.hpp>     link lifering::postgres
//   kubernetes_lease_store()      <lifering/ownership/kubernetes.hpp>   link lifering::kubernetes
//   etcd_lease_store()            <lifering/ownership/etcd.hpp>         link lifering::etcd
//   file_lease_store()            <lifering/ownership.hpp>              for members on one host
//   testing::memory_lease_store   <lifering/ownership/testing.hpp>      for tests, with outages
//
// Any database with a conditional write can be a store. Implement `lease_store`, and test it with
// testing::check_lease_store().
#pragma once

#include <chrono>
#include <lifering/detail/config.hpp>
#include <lifering/error.hpp>
#include <optional>
#include <string>
#include <vector>

namespace lifering {

/// One record of a lease store.
struct lease_record {
  /// The record's name within its group: 1 to 63 of the characters a-z, 0-9 and '-', with no '-' at
  /// either end.
  std::string key;

  /// Any text that the store chooses; empty means "no such record". A record name must never get
  /// the same version twice, even after an erase or a restore. A random 64-bit number is
  /// sufficient.
  std::string version;

  /// 1 to 65,536 printable ASCII characters, usually below 4,500. Every write changes it.
  std::string value;

  /// Compares all fields.
  friend bool operator==(const lease_record&, const lease_record&) = default;
};

/// Keeps small records, and changes them by compare-and-swap. It needs no clock, expiry or
/// notifications. Each group has separate records, and a group's name has the syntax of a record
/// name.
///
///   - **Every call must be linearizable.** Don't read from a cache or a lagging replica, and don't
///     acknowledge a write that a restart or failover could undo.
///   - Report an error with `failure(code, message)` or an exception. The message is logged, so
///     keep passwords out. A failed write or erase may still take effect later. Don't retry it.
///   - A call may block, and should return within `timeout`, which is at least a second.
///   - An `ownership` object makes one call at a time. A store that several objects share must be
///     thread-safe.
class LIFERING_API lease_store {
 public:
  /// Closes the store's connection.
  virtual ~lease_store() = default;

  /// Returns all records of the group as they were at one moment, in any order. While shards move,
  /// a member calls this up to 100 times a second.
  virtual result<std::vector<lease_record>> list(const std::string& group,
                                                 std::chrono::milliseconds timeout) = 0;

  /// Returns the records named in `keys` (one or two), in any order, and omits any that doesn't
  /// exist. They need not be read atomically.
  virtual result<std::vector<lease_record>> get(const std::string& group,
                                                const std::vector<std::string>& keys,
                                                std::chrono::milliseconds timeout) = 0;

  /// Compare-and-swap: stores `record.value` if the stored version equals `record.version`, and
  /// returns the new version. An empty `record.version` means "create the record if it doesn't
  /// exist". With any other version, never create a record. If the condition fails, returns an
  /// empty optional, which is not an error.
  virtual result<std::optional<std::string>> write(const std::string& group,
                                                   const lease_record& record,
                                                   std::chrono::milliseconds timeout) = 0;

  /// Erases the record if it has that version, which is never empty. Returns whether it has done
  /// so. A version mismatch or a missing record is not an error.
  virtual result<bool> erase(const std::string& group, const std::string& key,
                             const std::string& version, std::chrono::milliseconds timeout) = 0;
};

/// A description for logs.
inline std::string to_string(const lease_record& record) {
  return record.key + " at version " + record.version + ": " + record.value;
}

}  // namespace lifering

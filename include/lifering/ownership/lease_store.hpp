// The store in which lifering::ownership keeps its leases. lifering comes with five:
//
//   postgres_lease_store()        <lifering/ownership/postgres.hpp>     link lifering::postgres
//   kubernetes_lease_store()      <lifering/ownership/kubernetes.hpp>   link lifering::kubernetes
//   etcd_lease_store()            <lifering/ownership/etcd.hpp>         link lifering::etcd
//   file_lease_store()            <lifering/ownership.hpp>              for members on one host
//   testing::memory_lease_store   <lifering/testing.hpp>                for tests, with outages
//
// The first three keep one connection for each call that is under way. No call outlasts its
// timeout, not even for DNS. After any failure they look up the names, connect and log in anew.
//
// Any database that has a conditional write can be a store. Implement the four functions below, and
// check the result with testing::check_lease_store() of <lifering/testing.hpp>.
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
  /// Names the record within its group. 1 to 63 of the characters a-z, 0-9 and '-', and neither the
  /// first nor the last is a '-'.
  std::string key;

  /// Any text that the store chooses, except the empty one, which stands for "no such record". A
  /// key must never get a version that it has had before: not after it was erased, and not after
  /// the store was restored from a backup. A random number of 64 bits or more will do.
  std::string version;

  /// 1 to 65,536 printable ASCII characters, usually about 400. The store doesn't interpret them.
  /// lifering never writes the value that a record already has.
  std::string value;

  /// Compares all fields.
  friend bool operator==(const lease_record&, const lease_record&) = default;
};

/// Keeps small records, and changes one only if it still has the version that the caller has seen.
/// It needs no clock, expires nothing, and notifies nobody.
///
/// Groups. Every call names a group, which has the same characters and length as a key. Records of
/// different groups have nothing to do with each other. A group exists as soon as it is named. It
/// has one record for each member, and one called "head", which stays when all members have left.
/// That may then be deleted. The name of a group is made from the cluster's id,
/// `ownership_options::name` and a checksum.
///
/// Consistency. Each call must take effect at one moment between its start and its return, as seen
/// by all clients: it must be *linearizable*. So don't read from a cache or from a replica that may
/// lag, and don't acknowledge a write that a restart or a failover of the store could undo.
///
/// Errors. Write `return {{}, value};` for a success, and `return {{code, message}, {}};` for an
/// error. If the store can't be reached or doesn't answer, return any error code, with a message
/// that says what is closed and where. It is logged, so keep passwords out of it. An exception
/// counts as such an error. A write or erase that has failed may still take effect, at any later
/// time, provided that its condition holds at that time. Don't repeat it; lifering does that.
///
/// Time. A call may block, and should return within `timeout`. That is half a lease, but at least a
/// second, and it grows after slow calls, by default up to 6.7 s. While a call hangs the member
/// can't renew its lease, but it still stops in time. At rest a member calls write() and get()
/// three times each for every lease. It calls list() when members come or go, up to 100 times a
/// second while shards are moving.
///
/// Threads. One `ownership` object makes one call at a time, on a thread of its own. A store that
/// is given to several objects must be thread-safe, as those that come with lifering are.
class LIFERING_API lease_store {
 public:
  /// Closes the store's connection.
  virtual ~lease_store() = default;

  /// Returns all records of the group as they were at one moment, in any order.
  virtual result<std::vector<lease_record>> list(const std::string& group,
                                                 std::chrono::milliseconds timeout) = 0;

  /// Returns the records of these keys, in any order, and leaves out those that don't exist. There
  /// are one or two keys, and they differ. Each may be read at a moment of its own.
  virtual result<std::vector<lease_record>> get(const std::string& group,
                                                const std::vector<std::string>& keys,
                                                std::chrono::milliseconds timeout) = 0;

  /// Gives `record.key` the value `record.value`, if its version is `record.version`, and returns
  /// the new version. An empty `record.version` creates the record, if it doesn't exist. If the
  /// condition doesn't hold, it changes nothing and returns an empty optional, which is no error.
  /// In particular, a write with a version must never create a record that has been erased.
  virtual result<std::optional<std::string>> write(const std::string& group,
                                                   const lease_record& record,
                                                   std::chrono::milliseconds timeout) = 0;

  /// Erases the record if it has that version, which is never empty. Returns whether it has done
  /// so. Another version, or a record that doesn't exist, is no error.
  virtual result<bool> erase(const std::string& group, const std::string& key,
                             const std::string& version, std::chrono::milliseconds timeout) = 0;
};

/// A short description for logs and test reports.
inline std::string to_string(const lease_record& record) {
  return record.key + " at version " + record.version + ": " + record.value;
}

}  // namespace lifering

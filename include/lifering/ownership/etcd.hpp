// etcd as the lease store of lifering::ownership. Link lifering::etcd, which needs libcurl.
//
//     const auto store = lifering::etcd_lease_store(
//         {.endpoints = {"http://etcd-1:2379", "http://etcd-2:2379", "http://etcd-3:2379"}});
//     lifering::ownership tenants(cluster, store, handlers);
//
// The servers must be etcd 3.4 or later, and need these settings:
//
//   - `auto-compaction-retention: 1h`, unless somebody else compacts. By default etcd keeps every
//     old value. With the default lease each idle member adds 30 MB a day, so ten members fill the
//     default quota of 2 GiB in seven days, and then no key is served.
//   - `enable-grpc-gateway: true`. That is the default, except in a configuration file.
//   - `pre-vote: true`. That is the default from 3.5 on. Without it, a server that returns from a
//     partition causes elections that can outlast the lease.
#pragma once

#include <lifering/detail/config.hpp>
#include <lifering/ownership/lease_store.hpp>
#include <memory>
#include <string>
#include <vector>

namespace lifering {

/// Where etcd is, and who we are. All files are read again after an error, so they can be replaced
/// while the service runs.
struct etcd_options {
  /// The servers of one etcd cluster, each as `http://HOST:PORT` or `https://HOST:PORT`. Name every
  /// server, since a load balancer may keep leading to a dead one. No HTTP proxy is used.
  std::vector<std::string> endpoints{"http://127.0.0.1:2379"};

  /// What our keys begin with. A record has the key `PREFIXGROUP/KEY`. It must not be empty.
  std::string prefix = "/lifering/";

  /// A PEM file with the authorities that may sign the servers' certificates. If empty, those of
  /// the system apply. This file and the next two need endpoints with `https`.
  std::string ca_file{};

  /// A PEM file with our certificate, for servers with `client-cert-auth`. If etcd also has users,
  /// the certificate must have no common name (CN): the gateway refuses it, and wants a password.
  std::string certificate_file{};

  /// A PEM file with the unencrypted key of that certificate. If empty, it is in the same file.
  std::string key_file{};

  /// The user, if etcd's authentication is enabled or is going to be. It needs this permission:
  ///
  ///     etcdctl role grant-permission ROLE --prefix readwrite /lifering/
  std::string user{};

  /// The password of `user`. Set either this or `password_file`.
  std::string password{};

  /// A file whose first line is the password of `user`, which can then be rotated without a
  /// restart.
  std::string password_file{};
};

/// Makes a store that keeps each record in one key of etcd, through etcd's JSON gateway. Every call
/// is one linearizable transaction. etcd's own leases and watches are not used. It is thread-safe.
///
/// To connect, the store asks all addresses of all endpoints at once, and takes the first that can
/// reach a majority. So a server that is dead, silent or cut off from the others costs one failed
/// call. An election takes 1 to 2 s with etcd's default timing, which the default lease outlasts.
///
/// Restoring a snapshot of etcd undoes acknowledged writes. <lifering/ownership.hpp> says what that
/// can cost.
///
/// Throws std::system_error with errc::invalid_option if the options break a rule above. A file
/// that can't be read or a wrong password is reported later, in the log and by `lifering status`.
LIFERING_API std::shared_ptr<lease_store> etcd_lease_store(etcd_options settings = {});

}  // namespace lifering

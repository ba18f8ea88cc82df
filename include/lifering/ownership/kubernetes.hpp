// Kubernetes as the lease store of lifering::ownership, so that a service in a pod has nothing more
// to run. Link lifering::kubernetes, which needs libcurl.
//
//     lifering::ownership tenants(cluster, lifering::kubernetes_lease_store(), handlers);
//
// Bind the pod's service account to a Role with this rule:
//
//     - apiGroups: [coordination.k8s.io]
//       resources: [leases]
//       verbs: [get, list, create, update, delete]
#pragma once

#include <lifering/detail/config.hpp>
#include <lifering/ownership/lease_store.hpp>
#include <memory>
#include <string>

namespace lifering {

/// Where the API server is, and who we are. The defaults are right inside a pod.
struct kubernetes_options {
  /// The API server, as `https://HOST:PORT`. If empty, it is taken from the environment variables
  /// KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT. No HTTP proxy is used.
  std::string server{};

  /// The folder with the service account's files `token`, `ca.crt` and `namespace`. The token is
  /// read again for every request, because Kubernetes replaces it from time to time. `ca.crt` is
  /// read again after an error, so the cluster's certificate authority can be rotated too.
  std::string account_folder = "/var/run/secrets/kubernetes.io/serviceaccount";

  /// The namespace of the Lease objects. If empty, it is that of the service account.
  std::string lease_namespace{};
};

/// Makes a store that keeps each record in an annotation of a Lease object. The objects are named
/// `lifering-GROUP.KEY`, and `kubectl get leases -l lifering/group` lists them. It is thread-safe.
///
/// At rest each member makes nine requests for every lease. With the default lease, a hundred
/// members make 225 a second, which a small control plane notices; give them a longer lease.
///
/// After status 429 the store sends nothing for as long as `Retry-After` says, within 1 to 32 s,
/// and leases may end meanwhile. On a busy control plane, add a FlowSchema that gives these
/// requests the priority level `leader-election`.
///
/// Throws std::system_error with errc::invalid_option if no server or no namespace is known, as
/// outside a pod. A missing permission is reported in the log and by `lifering status` when it is
/// first needed. A missing `delete` can go unnoticed until a member crashes, whose keys then wait.
LIFERING_API std::shared_ptr<lease_store> kubernetes_lease_store(kubernetes_options settings = {});

}  // namespace lifering

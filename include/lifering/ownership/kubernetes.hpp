// Kubernetes as the lease store of lifering::ownership. Link lifering::kubernetes, which needs
// libcurl.
//
//     lifering::ownership keys(cluster, lifering::kubernetes_lease_store(), handlers);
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

/// The API server's address and credentials. The defaults work inside a pod.
struct kubernetes_options {
  /// The API server, as `https://HOST:PORT`. If empty, it is read from KUBERNETES_SERVICE_HOST and
  /// KUBERNETES_SERVICE_PORT. No HTTP proxy is used.
  std::string server{};

  /// The directory that contains the service account's files `token`, `ca.crt` and `namespace`. The
  /// first two may be rotated at run time.
  std::string service_account_dir = "/var/run/secrets/kubernetes.io/serviceaccount";

  /// The namespace of the Lease objects. If empty, it is that of the service account.
  std::string lease_namespace{};
};

/// Creates a thread-safe store that keeps each record in a Lease object. To list these objects, run
/// `kubectl get leases -l lifering/group`. Throws errc::invalid_option if no server or namespace is
/// known.
///
/// An idle member makes nine requests per lease duration, so give large clusters a longer lease. On
/// a busy control plane, add a FlowSchema with the priority level `leader-election`, or throttling
/// can make leases expire.
LIFERING_API std::shared_ptr<lease_store> kubernetes_lease_store(kubernetes_options settings = {});

}  // namespace lifering

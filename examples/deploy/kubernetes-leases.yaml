# The permissions of a service that uses lifering::kubernetes_lease_store(). Apply this file, and put these lines into the pod's spec:
#
#   serviceAccountName: lifering-leases
#   automountServiceAccountToken: true
#
# The role covers all Lease objects of the namespace, because their names aren't known beforehand.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: lifering-leases
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: lifering-leases
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [get, list, create, update, delete]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: lifering-leases
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: lifering-leases}
subjects:
  - {kind: ServiceAccount, name: lifering-leases}

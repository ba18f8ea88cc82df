# Three members of tenant_service, at tenant-service:9000. Use it as a template for a service that uses ownership. Build the
# image with ../services/tenant_service/Containerfile, set the image name below, load ../services/tenant_service/schema.sql
# into a PostgreSQL database, and then:
#
#   lifering-agent keygen | kubectl create secret generic tenant-service --from-file=cluster.key=/dev/stdin \
#     --from-file=control-token=<(openssl rand -hex 16) --from-file=read-token=<(openssl rand -hex 16)
#   kubectl create secret generic tenant-service-database --from-env-file=database.env
#   kubectl apply -f kubernetes-tenant-service.yaml
#   kubectl exec tenant-service-0 -- lifering status
#
# database.env sets PGHOST, PGDATABASE, PGUSER and PGPASSWORD. Label client pods with tenant-service-client: "true".
# The leases are in that database. A service that keeps them in Kubernetes instead needs kubernetes-leases.yaml too.
# The Service for clients. Any member accepts requests for any key.
apiVersion: v1
kind: Service
metadata:
  name: tenant-service
spec:
  selector: {app: tenant-service}
  ports:
    - {name: grpc, port: 9000}
---
# The seed: this name resolves to the addresses of all pods.
apiVersion: v1
kind: Service
metadata:
  name: tenant-service-peers
spec:
  clusterIP: None
  # Pods become ready by joining, so they must be able to discover each other before they are ready.
  publishNotReadyAddresses: true
  selector: {app: tenant-service}
  ports:
    - {name: gossip-udp, port: 7946, protocol: UDP}
    - {name: gossip-tcp, port: 7946, protocol: TCP}
    - {name: control, port: 7947}
    - {name: grpc, port: 9000}
---
# A StatefulSet pod keeps its name when it is replaced, so it owns the same keys afterwards.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: tenant-service
spec:
  serviceName: tenant-service-peers
  replicas: 3
  # Pods start in parallel and are updated one at a time.
  podManagementPolicy: Parallel
  minReadySeconds: 5
  selector:
    matchLabels: {app: tenant-service}
  template:
    metadata:
      labels: {app: tenant-service, app.kubernetes.io/part-of: lifering}
      # These annotations let traffic between members bypass the sidecar, which may exit before the handoff is complete.
      # With lifering::tenants, add its port 9946 here, in the headless Service and in the NetworkPolicy.
      annotations:
        traffic.sidecar.istio.io/excludeInboundPorts: "7946"
        traffic.sidecar.istio.io/excludeOutboundPorts: "7946"
        config.linkerd.io/skip-inbound-ports: "7946"
        config.linkerd.io/skip-outbound-ports: "7946"
    spec:
      # 5 s for preStop, up to 25 s in which leave() stores the tenants, and 2 s for the last calls.
      terminationGracePeriodSeconds: 40
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 7946
        runAsGroup: 7946
        fsGroup: 7946
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: {matchLabels: {app: tenant-service}}
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: {matchLabels: {app: tenant-service}}
      containers:
        - name: tenant-service
          image: tenant-service
          command: [tenant_service]
          args:
            - $(POD_NAME)
            # Gossip and gRPC. [::] covers IPv4 too.
            - "[::]:7946"
            - "[::]:9000"
            # libpq reads the other settings from the secret's environment variables, so the password isn't on the command line.
            - dbname=$(PGDATABASE)
            - tenant-service-peers
            # Pod addresses are reused, so installations that share a network need different ids.
            - --cluster
            - $(POD_NAMESPACE)-tenants
            - --advertise
            - $(POD_IP)
            - --control
            - "[::]:7947"
          envFrom:
            - secretRef: {name: tenant-service-database}
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: LIFERING_KEY_FILE, value: /etc/lifering/cluster.key}
            # Behind a sidecar, all clients connect from loopback, so tokens are required. `lifering` reads the first file too.
            - {name: LIFERING_CONTROL_TOKEN_FILE, value: /etc/lifering/control-token}
            - {name: LIFERING_CONTROL_READ_TOKEN_FILE, value: /etc/lifering/read-token}
            - {name: LIFERING_CONTROL, value: "127.0.0.1:7947"}
          ports:
            - {name: gossip-udp, containerPort: 7946, protocol: UDP}
            - {name: gossip-tcp, containerPort: 7946, protocol: TCP}
            - {name: control, containerPort: 7947}
            - {name: grpc, containerPort: 9000}
          # No liveness probe on /ready: restarting a pod does not fix a network partition.
          readinessProbe:
            httpGet: {path: /ready, port: control}
            periodSeconds: 2
          # The member keeps serving until the Service has stopped sending it new connections.
          lifecycle:
            preStop: {exec: {command: [sleep, "5"]}}
          # No CPU limit: a throttled member misses probes, and loses its lease.
          resources:
            requests: {cpu: 250m, memory: 128Mi}
            limits: {memory: 512Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: key, mountPath: /etc/lifering, readOnly: true}
      volumes:
        - name: key
          secret: {secretName: tenant-service, defaultMode: 0440}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: tenant-service
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {app: tenant-service}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: tenant-service
spec:
  podSelector:
    matchLabels: {app: tenant-service}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector: {matchLabels: {app: tenant-service}}
      ports:
        - {port: 7946, protocol: UDP}
        - {port: 7946, protocol: TCP}
        - {port: 9000}  # A member forwards calls to their holders.
    # Clients are not authenticated, so this label is the only access control.
    - from:
        - podSelector: {matchLabels: {tenant-service-client: "true"}}
      ports:
        - {port: 9000}
    # Set this to your Prometheus namespace. The kubelet's probes need no rule.
    - from:
        - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}
      ports:
        - {port: 7947}

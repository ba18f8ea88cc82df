# Three members of lifering-cache, which act as one memcached at lifering-cache:11211. Build the image with the Containerfile beside
# this file, put its name below, and then:
#
#   lifering-agent keygen | kubectl create secret generic lifering-cache --from-file=cluster.key=/dev/stdin
#   kubectl apply -f kubernetes-cache.yaml
#   kubectl exec lifering-cache-0 -- lifering status
#
# Give the pods of its clients the label lifering-cache-client: "true".
# What clients connect to. Any member answers for any key.
apiVersion: v1
kind: Service
metadata:
  name: lifering-cache
spec:
  selector: {app: lifering-cache}
  ports:
    - {name: memcached, port: 11211}
---
# The seed: this name resolves to the addresses of all pods.
apiVersion: v1
kind: Service
metadata:
  name: lifering-cache-peers
spec:
  clusterIP: None
  # Pods become ready by joining, so they must find each other before that.
  publishNotReadyAddresses: true
  selector: {app: lifering-cache}
  ports:
    - {name: gossip-udp, port: 7946, protocol: UDP}
    - {name: gossip-tcp, port: 7946, protocol: TCP}
    - {name: control, port: 7947}
    - {name: peers, port: 8946}
---
# A pod of a StatefulSet keeps its name when it is replaced, and so its keys.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: lifering-cache
spec:
  serviceName: lifering-cache-peers
  replicas: 3
  # Pods start together, and updates go one by one.
  podManagementPolicy: Parallel
  minReadySeconds: 5
  selector:
    matchLabels: {app: lifering-cache}
  template:
    metadata:
      labels: {app: lifering-cache, app.kubernetes.io/part-of: lifering}
      # Members must talk to each other directly, since a sidecar may end before its member has handed over.
      annotations:
        traffic.sidecar.istio.io/excludeInboundPorts: "7946,8946"
        traffic.sidecar.istio.io/excludeOutboundPorts: "7946,8946"
        config.linkerd.io/skip-inbound-ports: "7946,8946"
        config.linkerd.io/skip-outbound-ports: "7946,8946"
    spec:
      # 5 s for preStop, and up to 70 s after SIGTERM, of which 60 s are for handing the entries over.
      terminationGracePeriodSeconds: 80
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
          labelSelector: {matchLabels: {app: lifering-cache}}
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: {matchLabels: {app: lifering-cache}}
      containers:
        - name: lifering-cache
          image: lifering
          command: [lifering-cache]
          args:
            - --name=$(POD_NAME)
            # Pod addresses are reused, so installations that share a network need different ids.
            - --cluster=$(POD_NAMESPACE)-cache
            # [::] covers IPv4 too, so these work on IPv4, IPv6 and dual-stack networks.
            - --bind=[::]:7946
            - --advertise=$(POD_IP)
            - --join=lifering-cache-peers
            # Keep this above half of the pods, so that two groups can't each bootstrap a cache.
            - --bootstrap-expect=2
            - --peers=[::]:8946
            - --clients=[::]:11211
            - --replicas=2
            - --memory=256
            # The default follows the host's cores, not the pod's share of them.
            - --threads=2
            - --key-file=/etc/lifering/cluster.key
            - --encryption=require
            # A sidecar (Istio, Linkerd) makes remote clients arrive from loopback. If the pod has one, add a bearer token
            # to the secret, and set LIFERING_CONTROL_TOKEN_FILE below; the cache and `lifering` both read it.
            - --control=[::]:7947
            - --log-format=json
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            # Empty, which means no zone, unless the cluster copies this label from the node (PodTopologyLabelsAdmission).
            - {name: LIFERING_ZONE, valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}}
            - {name: LIFERING_CONTROL, value: "127.0.0.1:7947"}
          ports:
            - {name: gossip-udp, containerPort: 7946, protocol: UDP}
            - {name: gossip-tcp, containerPort: 7946, protocol: TCP}
            - {name: control, containerPort: 7947}
            - {name: peers, containerPort: 8946}
            - {name: memcached, containerPort: 11211}
          # No liveness probe on /ready: a restart does not end a partition.
          readinessProbe:
            httpGet: {path: /ready, port: control}
            periodSeconds: 2
          # The member keeps serving until the Service has stopped sending it new connections.
          lifecycle:
            preStop: {exec: {command: [sleep, "5"]}}
          # No CPU limit: a throttled member misses probes.
          # The process takes up to twice its --memory.
          resources:
            requests: {cpu: 500m, memory: 576Mi}
            limits: {memory: 576Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: key, mountPath: /etc/lifering, readOnly: true}
      volumes:
        - name: key
          secret: {secretName: lifering-cache, defaultMode: 0440}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: lifering-cache
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {app: lifering-cache}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: lifering-cache
spec:
  podSelector:
    matchLabels: {app: lifering-cache}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector: {matchLabels: {app: lifering-cache}}
      ports:
        - {port: 7946, protocol: UDP}
        - {port: 7946, protocol: TCP}
        - {port: 8946}
    # Clients are not authenticated, so this label is all that keeps others out.
    - from:
        - podSelector: {matchLabels: {lifering-cache-client: "true"}}
      ports:
        - {port: 11211}
    # Name the namespace of your Prometheus here. The kubelet's probes need no rule.
    - from:
        - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}
      ports:
        - {port: 7947}

# Prometheus alerting rules. They assume one scrape job per cluster. See ../guide/runbook.md for how to respond to each alert.
groups:
  - name: lifering
    rules:
      # Members that left, were replaced or had no keys don't count as missing. Reports from a member without peers are ignored.
      - alert: LiferingMembersMissing
        expr: max by (job) (lifering_members_unreplaced and ignoring (reason) lifering_connectivity{reason="joined"} == 1) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} member(s) of {{ $labels.job }} failed and have not been replaced. Run 'lifering members --all', then 'lifering why NAME'."

      # Only for applications that call monitor::expect(). It also covers a member that has left, or has never started.
      - alert: LiferingMembersAbsent
        expr: max by (job) (lifering_members_absent and ignoring (reason) lifering_connectivity{reason="joined"} == 1) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} expected member(s) of {{ $labels.job }} are absent. Run 'lifering status' for their names."

      # Also detects groups of members that never joined each other. A partition fires LiferingMembersMissing instead.
      - alert: LiferingViewsDiffer
        expr: |
          count by (job) (count_values by (job) ("ring",
            lifering_ring_fingerprint and ignoring (reason) lifering_connectivity{reason="joined"} == 1)) > 1
          unless max by (job) (lifering_members_unreplaced) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Members of {{ $labels.job }} disagree about key ownership ({{ $value }} different rings). Compare 'lifering status' on several hosts."

      # The thresholds differ because a member receives two UDP probes per second, but only about two TCP connections per minute.
      - alert: LiferingProtocolBlocked
        expr: |
          sum by (job) (increase(lifering_udp_blocked_total[5m])) > 10
          or sum by (job) (increase(lifering_tcp_blocked_total[5m])) > 2
        for: 6m
        labels: {severity: warning}
        annotations:
          summary: "UDP or TCP traffic between members of {{ $labels.job }} is blocked. Find the affected member in the logs and run 'lifering why NAME'."

      - alert: LiferingMemberAlone
        expr: max by (job, instance) (lifering_connectivity{reason="joined"}) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Member {{ $labels.instance }} has no peers. On another host, run 'lifering why' with this member's gossip address."

      # Also covers a member that waits for its quorum to start a cluster.
      - alert: LiferingBelowQuorum
        expr: sum by (job) (lifering_below_quorum) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} member(s) of {{ $labels.job }} are below their quorum, and are not serving. Run 'lifering status'."

      # A rollout's surge normally ends before this fires. A quorum of 1 only lets a member start alone.
      - alert: LiferingQuorumTooLow
        expr: max by (job) (lifering_ring_nodes) >= 2 * min by (job) (lifering_quorum > 1)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The quorum of {{ $labels.job }} is no majority of its {{ $value }} members, so both sides of a partition could serve. Run 'lifering status'."

      - alert: LiferingNoKeyHasAnOwner
        expr: max by (job) (lifering_ring_nodes) == 0 unless max by (job) (lifering_below_quorum) == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "No member of {{ $labels.job }} is serving, so no key has an owner. Run 'lifering status'."

      - alert: LiferingApplicationUnhealthy
        expr: max by (job, instance) (lifering_unhealthy) == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The application on {{ $labels.instance }} reports that it is unhealthy. Check its logs. lifering status shows whether it has released its keys."

      # Counts traffic from rejected senders. A single burst does not fire the alert, because it leaves the 2-minute window first.
      - alert: LiferingReceiveErrors
        expr: |
          sum by (job) (increase(lifering_dropped_total{
            reason=~"wrong_cluster|wrong_version|wrong_placement|wrong_transport|not_encrypted|cannot_decrypt|not_allowed"}[2m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Members of {{ $labels.job }} are repeatedly rejecting traffic from a sender. Find its address in the logs and run 'lifering why HOST:PORT'."

  # A component's alerts never fire in a cluster that doesn't use the component.
  - name: lifering-ownership
    rules:
      - alert: LiferingNoKeyIsServed
        expr: max by (job, group) (lifering_ownership_serving) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No member of {{ $labels.job }} holds a lease, so no keys are being served. Run 'lifering status' to see the lease store error."

      - alert: LiferingMemberHasNoLease
        expr: lifering_ownership_serving == 0 and on (job, group) max by (job, group) (lifering_ownership_serving) == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Member {{ $labels.instance }} has no lease, so other members are serving its keys. Run 'lifering status' on that member."

      - alert: LiferingLeaseStoreFailing
        expr: |
          sum by (job, group) (rate(lifering_ownership_store_errors_total[2m]))
            / sum by (job, group) (rate(lifering_ownership_store_requests_total[2m])) > 0.05
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of lease store requests from {{ $labels.job }} are failing. Check the member logs for the error."

      - alert: LiferingLeaseStoreLostWrites
        expr: sum by (job, group) (increase(lifering_ownership_store_rollbacks_total[10m])) > 0
        labels: {severity: critical}
        annotations:
          summary: "The lease store of {{ $labels.job }} was rolled back and lost writes. A key may have had two holders at the same time."

      # A crashed member can't report its lost keys. LiferingMembersMissing covers crashes, unless the member restarts within two minutes.
      - alert: LiferingKeysLost
        expr: increase(lifering_ownership_lost_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "Member {{ $labels.instance }} lost ownership of keys before it could persist them. Check its logs for the cause."

      - alert: LiferingObjectsLost
        expr: increase(lifering_handoff_objects_lost_total[10m]) > 0 or increase(lifering_handoff_segments_lost_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "Member {{ $labels.instance }} lost objects of the handoff map {{ $labels.map }}. Check its logs for the cause."

      - alert: LiferingObjectsWithoutBackup
        expr: lifering_handoff_objects_unprotected > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} object(s) of the handoff map {{ $labels.map }} on {{ $labels.instance }} have no backup. Run 'lifering status'."

      - alert: LiferingHandoffMapLacksRoom
        expr: lifering_handoff_spare_capacity <= 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "No member can be spared: if one stops, the handoff map {{ $labels.map }} on {{ $labels.instance }} will reject new keys. Add a member, or raise its capacity."

      - alert: LiferingKeyStuck
        expr: lifering_ownership_stuck_keys > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} key(s) on {{ $labels.instance }} are stuck because a handler has not returned. Run 'lifering held' on that member."

      - alert: LiferingHandlersFailing
        expr: increase(lifering_ownership_handler_failures_total[2m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Member {{ $labels.instance }} is repeatedly failing to acquire or release keys. Check its logs for the errors."

      # A long rollout does not fire this alert, because the number of moving shards keeps changing.
      - alert: LiferingHandoffStalled
        expr: |
          count by (job, group) (lifering_ownership_shards_moving > 0 and changes(lifering_ownership_shards_moving[2m]) == 0)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Shard handoff in {{ $labels.job }} has stalled. Run 'lifering status' to see which member is blocking it."

  - name: lifering-cache
    rules:
      # A cache that isn't serving loads every key from the database, but its process stays ready. This may be the only alert that fires.
      - alert: LiferingCacheNotServing
        expr: lifering_cache_serving == 0 unless lifering_cache_missing_members > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The cache node on {{ $labels.instance }} is not serving. Run 'lifering status' on that member."

      # This doesn't end by itself if the missing members' hosts are lost, and nothing replaces them.
      - alert: LiferingCacheLacksMajority
        expr: lifering_cache_missing_members > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The cache node on {{ $labels.instance }} is not serving, and waits for {{ $value }} missing members. Run 'lifering status' on that member."

      - alert: LiferingCacheRequestsFailing
        expr: sum by (job, service) (increase(lifering_cache_request_failures_total[2m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Requests between cache nodes in {{ $labels.job }} are failing. Check that the cache port is reachable between members."

      - alert: LiferingCacheLoadsFailing
        expr: |
          sum by (job, service, cache) (rate(lifering_cache_load_failures_total[2m]))
            / sum by (job, service, cache) (rate(lifering_cache_loads_total[2m])) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of loads for cache {{ $labels.cache }} in {{ $labels.job }} are failing. Check the backing database."

      # A single crash does not fire the alert, because it leaves the 10-minute window first.
      - alert: LiferingCacheKeepsLosingEntries
        expr: sum by (job, service) (increase(lifering_cache_shards_lost_total[10m])) > 0
        for: 12m
        labels: {severity: warning}
        annotations:
          summary: "The cache in {{ $labels.job }} is repeatedly losing entries. Check for a member that is crash looping."

      - alert: LiferingCacheMoveStalled
        expr: count by (job, service) (lifering_cache_shards_moving > 0 and changes(lifering_cache_shards_moving[2m]) == 0)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Cache shard transfers in {{ $labels.job }} have stalled. Run 'lifering status' for details."

  - name: lifering-balancer
    rules:
      # Rebalancing takes up to three minutes, or longer if the balancer has measured a high cost for moves.
      - alert: LiferingMemberOverloaded
        expr: avg_over_time(lifering_balancer_relative_load[5m]) > 1.5
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: 'The load on {{ $labels.instance }} is {{ $value | printf "%.1f" }} times the typical load. See its status page for the hottest tenants.'

      # Uses an average because a member that is backing off retries periodically, which resets the gauge to 0.
      - alert: LiferingLoadDoesNotArrive
        expr: avg_over_time(lifering_balancer_barred[10m]) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Member {{ $labels.instance }} accepts tenants, but their requests do not reach it or fail immediately. Check the service on that member."

      - alert: LiferingBalancerPaused
        expr: max by (job) (lifering_balancer_paused) == 1
        for: 4h
        labels: {severity: warning}
        annotations:
          summary: "The balancer in {{ $labels.job }} has been paused for more than 4 hours. Run 'lifering status' to see why."

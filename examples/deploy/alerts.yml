# Prometheus rules for one scrape job per cluster. ../guide/runbook.md says what to do about each alert.
groups:
  - name: lifering
    rules:
      # Members that left, were replaced or had no keys don't count as missing. Reports from a member without peers are ignored.
      - alert: LiferingMembersMissing
        expr: max by (job) (lifering_members_unreplaced and ignoring (reason) lifering_connectivity{reason="joined"} == 1) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} failed in {{ $labels.job }}; run lifering members --all, then lifering why NAME"

      # This also finds groups of members that have never met. A partition fires LiferingMembersMissing instead.
      - alert: LiferingViewsDiffer
        expr: |
          count by (job) (count_values by (job) ("ring",
            lifering_ring_fingerprint and ignoring (reason) lifering_connectivity{reason="joined"} == 1)) > 1
          unless max by (job) (lifering_members_unreplaced) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has {{ $value }} rings; run lifering status on several hosts"

      # A member is probed twice a second over UDP, but connected to only about twice a minute.
      - alert: LiferingProtocolBlocked
        expr: |
          sum by (job) (increase(lifering_udp_blocked_total[5m])) > 10
          or sum by (job) (increase(lifering_tcp_blocked_total[5m])) > 2
        for: 6m
        labels: {severity: warning}
        annotations:
          summary: "UDP or TCP is blocked in {{ $labels.job }}; the logs name the member, run lifering why NAME"

      - alert: LiferingMemberAlone
        expr: max by (job, instance) (lifering_connectivity{reason="joined"}) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no peers; run lifering why with its gossip address on another host"

      - alert: LiferingApplicationUnhealthy
        expr: max by (job, instance) (lifering_unhealthy) == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The application of {{ $labels.instance }} reports a fault, and the others have its keys; read its log"

      # Counts rejected senders. A single burst has left the 2-minute window before the alert can fire.
      - alert: LiferingDecoys
        expr: |
          sum by (job) (increase(lifering_dropped_total{
            reason=~"wrong_cluster|wrong_version|wrong_placement|wrong_transport|not_encrypted|cannot_decrypt|not_allowed"}[2m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} keeps turning a sender away; the logs have its address, run lifering why HOST:PORT"

  # The rules of a component never fire where that component isn't used.
  - name: lifering-ownership
    rules:
      - alert: LiferingNoKeyIsServed
        expr: max by (job, group) (lifering_ownership_serving) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No member of {{ $labels.job }} has a lease, so every key waits; lifering status has the lease store's error"

      - alert: LiferingMemberHasNoLease
        expr: lifering_ownership_serving == 0 and on (job, group) max by (job, group) (lifering_ownership_serving) == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has no lease, and the others do its work; run lifering status there"

      - alert: LiferingLeaseStoreFailing
        expr: |
          sum by (job, group) (rate(lifering_ownership_store_errors_total[2m]))
            / sum by (job, group) (rate(lifering_ownership_store_requests_total[2m])) > 0.05
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the calls of {{ $labels.job }} to its lease store fail; the logs say how"

      - alert: LiferingLeaseStoreLostWrites
        expr: sum by (job, group) (increase(lifering_ownership_store_rollbacks_total[10m])) > 0
        labels: {severity: critical}
        annotations:
          summary: "The lease store of {{ $labels.job }} has lost writes, so a key may have had two holders"

      - alert: LiferingStateStoreLostWrites
        expr: sum by (job, group) (increase(lifering_tenants_rollbacks_total[10m])) > 0
        labels: {severity: critical}
        annotations:
          summary: "The state store of {{ $labels.job }} has lost changes of tenants that were acknowledged"

      # A member that crashes can't count its lost keys. LiferingMembersMissing reports it, unless it is back within two minutes.
      - alert: LiferingKeysLost
        expr: increase(lifering_ownership_lost_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has lost keys without storing them; its log says why"

      - alert: LiferingKeyStuck
        expr: lifering_ownership_stuck_keys > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} keys of {{ $labels.instance }} have a handler that hangs; run lifering held there"

      - alert: LiferingHandlersFailing
        expr: increase(lifering_ownership_handler_failures_total[2m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps failing to acquire or release keys; its log has the errors"

      # In a long rollout shards move all the time, but their number changes.
      - alert: LiferingHandOverStalled
        expr: |
          count by (job, group) (lifering_ownership_shards_moving > 0 and changes(lifering_ownership_shards_moving[2m]) == 0)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Shards of {{ $labels.job }} don't arrive; lifering status says whom they are waiting for"

  - name: lifering-cache
    rules:
      # A cache that isn't serving loads every key from the database, and its process stays ready. So no other alert may show this.
      - alert: LiferingCacheNotServing
        expr: lifering_shards_serving == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The cache of {{ $labels.instance }} doesn't reach a majority of its nodes; run lifering status there"

      - alert: LiferingCacheRequestsFailing
        expr: sum by (job, service) (increase(lifering_shards_failed_total[2m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Requests between the cache's nodes in {{ $labels.job }} keep failing; check the cache's port"

      - alert: LiferingCacheLoadsFailing
        expr: |
          sum by (job, service, cache) (rate(lifering_cache_load_failures_total[2m]))
            / sum by (job, service, cache) (rate(lifering_cache_loads_total[2m])) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the loads of {{ $labels.cache }} in {{ $labels.job }} fail; check its database"

      # A single crash has left the 10-minute window before the alert can fire.
      - alert: LiferingCacheKeepsLosingEntries
        expr: sum by (job, service) (increase(lifering_shards_lost_total[10m])) > 0
        for: 12m
        labels: {severity: warning}
        annotations:
          summary: "The cache of {{ $labels.job }} loses entries again and again; look for a member that crashes"

      - alert: LiferingCacheMoveStalled
        expr: count by (job, service) (lifering_shards_moving > 0 and changes(lifering_shards_moving[2m]) == 0)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Shards of the cache of {{ $labels.job }} don't arrive; run lifering status"

  - name: lifering-balancer
    rules:
      # The balancer needs up to three minutes, and longer if it has found that moves are costly.
      - alert: LiferingMemberOverloaded
        expr: avg_over_time(lifering_balancer_relative_load[5m]) > 1.5
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} has {{ $value | printf "%.1f" }} times the usual load; its status page names the tenants'

      # The balancer tries a barred member again from time to time, so the gauge is not 1 all the time.
      - alert: LiferingLoadDoesNotArrive
        expr: avg_over_time(lifering_balancer_barred[10m]) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} takes tenants, but their requests don't arrive or fail at once; check its service"

      - alert: LiferingBalancerPaused
        expr: max by (job) (lifering_balancer_paused) == 1
        for: 4h
        labels: {severity: warning}
        annotations:
          summary: "The balancer of {{ $labels.job }} has been paused for hours; lifering status says why"

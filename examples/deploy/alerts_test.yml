# promtool test rules alerts_test.yml
# Each test compares the set of all firing alerts. tests/hosts/operations_test.cpp does the same with the metrics of
# real agents under real faults.
rule_files: [alerts.yml]
tests:
  - name: a restart and short bursts fire no alerts
    interval: 1m
    input_series:
      - {series: 'lifering_connectivity{job="shop", instance="a", reason="joined"}', values: 1+0x20}
      - {series: 'lifering_connectivity{job="shop", instance="b", reason="joined"}', values: 1 0 1+0x18}
      - {series: 'lifering_ring_fingerprint{job="shop", instance="a"}', values: 7+0x20}
      - {series: 'lifering_ring_fingerprint{job="shop", instance="b"}', values: 7 8 9 7+0x17}
      - {series: 'lifering_unhealthy{job="shop", instance="b"}', values: 0 1 0+0x18}
      - {series: 'lifering_below_quorum{job="shop", instance="b"}', values: 0 1 0+0x18}
      - {series: 'lifering_ring_nodes{job="shop", instance="b"}', values: 2 0 0 2+0x17}
      - {series: 'lifering_members_unreplaced{job="shop", instance="a"}', values: 0 1 0+0x18}
      - {series: 'lifering_udp_blocked_total{job="shop", instance="a"}', values: 0 50+0x19}
      - {series: 'lifering_dropped_total{job="shop", instance="a", reason="cannot_decrypt"}', values: 0 900+0x19}
    promql_expr_test:
      - expr: group by (alertname) (max_over_time(ALERTS{alertstate="firing"}[20m]))
        eval_time: 20m
        exp_samples: []

  - name: a partition
    interval: 1m
    input_series:
      - {series: 'lifering_connectivity{job="shop", instance="a", reason="joined"}', values: 1+0x20}
      - {series: 'lifering_connectivity{job="shop", instance="b", reason="joined"}', values: 1+0x20}
      - {series: 'lifering_ring_fingerprint{job="shop", instance="a"}', values: 7+0x20}
      - {series: 'lifering_ring_fingerprint{job="shop", instance="b"}', values: 8+0x20}
      - {series: 'lifering_members_unreplaced{job="shop", instance="a"}', values: 2+0x20}
    promql_expr_test:
      - expr: group by (alertname) (max_over_time(ALERTS{alertstate="firing"}[20m]))
        eval_time: 20m
        exp_samples: [{labels: '{alertname="LiferingMembersMissing"}', value: 1}]

  - name: two groups that never joined each other
    interval: 1m
    input_series:
      - {series: 'lifering_connectivity{job="shop", instance="a", reason="joined"}', values: 1+0x20}
      - {series: 'lifering_connectivity{job="shop", instance="b", reason="joined"}', values: 1+0x20}
      - {series: 'lifering_ring_fingerprint{job="shop", instance="a"}', values: 7+0x20}
      - {series: 'lifering_ring_fingerprint{job="shop", instance="b"}', values: 8+0x20}
      - {series: 'lifering_members_unreplaced{job="shop", instance="a"}', values: 0+0x20}
    promql_expr_test:
      - expr: group by (alertname) (max_over_time(ALERTS{alertstate="firing"}[20m]))
        eval_time: 20m
        exp_samples: [{labels: '{alertname="LiferingViewsDiffer"}', value: 1}]

  - name: UDP is blocked
    interval: 1m
    input_series:
      - {series: 'lifering_connectivity{job="shop", instance="a", reason="joined"}', values: 1+0x20}
      - {series: 'lifering_udp_blocked_total{job="shop", instance="a"}', values: 0+60x20}
    promql_expr_test:
      - expr: group by (alertname) (max_over_time(ALERTS{alertstate="firing"}[20m]))
        eval_time: 20m
        exp_samples: [{labels: '{alertname="LiferingProtocolBlocked"}', value: 1}]

  - name: TCP is blocked
    interval: 1m
    input_series:
      - {series: 'lifering_connectivity{job="shop", instance="a", reason="joined"}', values: 1+0x20}
      - {series: 'lifering_tcp_blocked_total{job="shop", instance="a"}', values: 0+1x20}
    promql_expr_test:
      - expr: group by (alertname) (max_over_time(ALERTS{alertstate="firing"}[20m]))
        eval_time: 20m
        exp_samples: [{labels: '{alertname="LiferingProtocolBlocked"}', value: 1}]

  - name: a member has lost its peers
    interval: 1m
    input_series:
      - {series: 'lifering_connectivity{job="shop", instance="a", reason="joined"}', values: 1+0x20}
      - {series: 'lifering_connectivity{job="shop", instance="b", reason="joined"}', values: 0+0x20}
      - {series: 'lifering_ring_fingerprint{job="shop", instance="a"}', values: 7+0x20}
      - {series: 'lifering_ring_fingerprint{job="shop", instance="b"}', values: 8+0x20}
      - {series: 'lifering_members_unreplaced{job="shop", instance="b"}', values: 1+0x20}
    promql_expr_test:
      - expr: group by (alertname) (max_over_time(ALERTS{alertstate="firing"}[20m]))
        eval_time: 20m
        exp_samples: [{labels: '{alertname="LiferingMemberAlone"}', value: 1}]

  - name: a scale-in goes below the quorum
    interval: 1m
    input_series:
      - {series: 'lifering_below_quorum{job="shop", instance="a"}', values: 0 1+0x19}
      - {series: 'lifering_below_quorum{job="shop", instance="b"}', values: 0 1+0x19}
      - {series: 'lifering_ring_nodes{job="shop", instance="a"}', values: 5 0+0x19}
      - {series: 'lifering_ring_nodes{job="shop", instance="b"}', values: 5 0+0x19}
    promql_expr_test:
      - expr: group by (alertname, severity) (max_over_time(ALERTS{alertstate="firing"}[20m]))
        eval_time: 20m
        exp_samples: [{labels: '{alertname="LiferingBelowQuorum", severity="critical"}', value: 1}]

  - name: one member still has a higher quorum
    interval: 1m
    input_series:
      - {series: 'lifering_below_quorum{job="shop", instance="a"}', values: 0+0x20}
      - {series: 'lifering_below_quorum{job="shop", instance="b"}', values: 0 1+0x19}
      - {series: 'lifering_ring_nodes{job="shop", instance="a"}', values: 3 1+0x19}
      - {series: 'lifering_ring_nodes{job="shop", instance="b"}', values: 3 0+0x19}
    promql_expr_test:
      - expr: group by (alertname, severity) (max_over_time(ALERTS{alertstate="firing"}[20m]))
        eval_time: 20m
        exp_samples: [{labels: '{alertname="LiferingBelowQuorum", severity="critical"}', value: 1}]

  - name: one cluster outgrows its quorum, another has a surge, and a third has no quorum
    interval: 1m
    input_series:
      - {series: 'lifering_quorum{job="grown", instance="a"}', values: 2+0x20}
      - {series: 'lifering_ring_nodes{job="grown", instance="a"}', values: 3 5+0x19}
      - {series: 'lifering_quorum{job="surge", instance="a"}', values: 2+0x20}
      - {series: 'lifering_ring_nodes{job="surge", instance="a"}', values: 3 4+0x7 3+0x11}
      - {series: 'lifering_quorum{job="none", instance="a"}', values: 0+0x20}
      - {series: 'lifering_ring_nodes{job="none", instance="a"}', values: 5+0x20}
    promql_expr_test:
      - expr: group by (alertname, job) (max_over_time(ALERTS{alertstate="firing"}[20m]))
        eval_time: 20m
        exp_samples: [{labels: '{alertname="LiferingQuorumTooLow", job="grown"}', value: 1}]

  - name: all members are drained
    interval: 1m
    input_series:
      - {series: 'lifering_below_quorum{job="shop", instance="a"}', values: 0+0x20}
      - {series: 'lifering_ring_nodes{job="shop", instance="a"}', values: 2 0+0x19}
      - {series: 'lifering_ring_nodes{job="shop", instance="b"}', values: 2 0+0x19}
    promql_expr_test:
      - expr: group by (alertname, severity) (max_over_time(ALERTS{alertstate="firing"}[20m]))
        eval_time: 20m
        exp_samples: [{labels: '{alertname="LiferingNoKeyHasAnOwner", severity="critical"}', value: 1}]

  - name: an application stays unhealthy
    interval: 1m
    input_series:
      - {series: 'lifering_unhealthy{job="shop", instance="a"}', values: 0 1+0x19}
    promql_expr_test:
      - expr: group by (alertname) (max_over_time(ALERTS{alertstate="firing"}[20m]))
        eval_time: 20m
        exp_samples: [{labels: '{alertname="LiferingApplicationUnhealthy"}', value: 1}]

  - name: a sender with the wrong encryption key keeps retrying
    interval: 1m
    input_series:
      - {series: 'lifering_connectivity{job="shop", instance="a", reason="joined"}', values: 1+0x20}
      - {series: 'lifering_dropped_total{job="shop", instance="a", reason="cannot_decrypt"}', values: 0+20x20}
    promql_expr_test:
      - expr: group by (alertname) (max_over_time(ALERTS{alertstate="firing"}[20m]))
        eval_time: 20m
        exp_samples: [{labels: '{alertname="LiferingReceiveErrors"}', value: 1}]

  - name: a long rollout, a restart of the lease store, one crash and a short pause fire no alerts
    interval: 1m
    input_series:
      - {series: 'lifering_ownership_serving{job="shop", instance="a", group="ownership"}', values: 1 0 1 1 0 1+0x25}
      - {series: 'lifering_ownership_serving{job="shop", instance="b", group="ownership"}', values: 1 0 0 1+0x27}
      - {series: 'lifering_ownership_store_requests_total{job="shop", instance="a", group="ownership"}', values: 0+90x30}
      - {series: 'lifering_ownership_store_errors_total{job="shop", instance="a", group="ownership"}', values: 0 40+0x29}
      - {series: 'lifering_ownership_store_rollbacks_total{job="shop", instance="a", group="ownership"}', values: 0+0x30}
      - {series: 'lifering_ownership_lost_total{job="shop", instance="a", group="ownership"}', values: 7 7 0+0x28}
      - {series: 'lifering_ownership_stuck_keys{job="shop", instance="a", group="ownership"}', values: 0 1 0+0x28}
      - {series: 'lifering_ownership_handler_failures_total{job="shop", instance="a", group="ownership"}', values: 0 30+0x29}
      - {series: 'lifering_ownership_shards_moving{job="shop", instance="a", group="ownership"}', values: 300-10x30}
      - {series: 'lifering_cache_serving{job="shop", instance="a", service="cache"}', values: 1 0 1+0x28}
      - {series: 'lifering_cache_shards_moving{job="shop", instance="a", service="cache"}', values: 300-10x30}
      - {series: 'lifering_cache_request_failures_total{job="shop", instance="a", service="cache"}', values: 0 500+0x29}
      - {series: 'lifering_cache_shards_lost_total{job="shop", instance="a", service="cache"}', values: 0 300+0x29}
      - {series: 'lifering_cache_loads_total{job="shop", instance="a", service="cache", cache="users"}', values: 0+1000x30}
      - {series: 'lifering_cache_load_failures_total{job="shop", instance="a", service="cache", cache="users"}', values: 0+10x30}
      - {series: 'lifering_balancer_relative_load{job="shop", instance="a"}', values: 1 4 4 3 1.1+0x26}
      - {series: 'lifering_balancer_barred{job="shop", instance="a"}', values: 0 1 1 0+0x27}
      - {series: 'lifering_balancer_paused{job="shop", instance="a"}', values: 1+0x30}
    promql_expr_test:
      - expr: group by (alertname) (max_over_time(ALERTS{alertstate="firing"}[30m]))
        eval_time: 30m
        exp_samples: []

  - name: the lease store is down
    interval: 1m
    input_series:
      - {series: 'lifering_ownership_serving{job="shop", instance="a", group="ownership"}', values: 0+0x30}
      - {series: 'lifering_ownership_serving{job="shop", instance="b", group="ownership"}', values: 0+0x30}
      - {series: 'lifering_ownership_store_requests_total{job="shop", instance="a", group="ownership"}', values: 0+90x30}
      - {series: 'lifering_ownership_store_errors_total{job="shop", instance="a", group="ownership"}', values: 0+90x30}
    promql_expr_test:
      - expr: group by (alertname) (max_over_time(ALERTS{alertstate="firing"}[30m]))
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="LiferingNoKeyIsServed"}', value: 1}
          - {labels: '{alertname="LiferingLeaseStoreFailing"}', value: 1}

  - name: one member has no lease
    interval: 1m
    input_series:
      - {series: 'lifering_ownership_serving{job="shop", instance="a", group="ownership"}', values: 1+0x30}
      - {series: 'lifering_ownership_serving{job="shop", instance="b", group="ownership"}', values: 0+0x30}
    promql_expr_test:
      - expr: group by (alertname) (max_over_time(ALERTS{alertstate="firing"}[30m]))
        eval_time: 30m
        exp_samples: [{labels: '{alertname="LiferingMemberHasNoLease"}', value: 1}]

  - name: the lease store was restored from a backup
    interval: 1m
    input_series:
      - {series: 'lifering_ownership_store_rollbacks_total{job="shop", instance="a", group="ownership"}', values: 0 0 1+0x28}
    promql_expr_test:
      - expr: group by (alertname) (max_over_time(ALERTS{alertstate="firing"}[30m]))
        eval_time: 30m
        exp_samples: [{labels: '{alertname="LiferingLeaseStoreLostWrites"}', value: 1}]

  - name: a member was paused for longer than its lease
    interval: 1m
    input_series:
      - {series: 'lifering_ownership_lost_total{job="shop", instance="a", group="ownership"}', values: 0 0 25+0x28}
    promql_expr_test:
      - expr: group by (alertname) (max_over_time(ALERTS{alertstate="firing"}[30m]))
        eval_time: 30m
        exp_samples: [{labels: '{alertname="LiferingKeysLost"}', value: 1}]

  - name: a handler hangs
    interval: 1m
    input_series:
      - {series: 'lifering_ownership_stuck_keys{job="shop", instance="a", group="ownership"}', values: 0 1+0x29}
    promql_expr_test:
      - expr: group by (alertname) (max_over_time(ALERTS{alertstate="firing"}[30m]))
        eval_time: 30m
        exp_samples: [{labels: '{alertname="LiferingKeyStuck"}', value: 1}]

  - name: a tenant can't be loaded
    interval: 1m
    input_series:
      - {series: 'lifering_ownership_handler_failures_total{job="shop", instance="a", group="ownership"}', values: 0+5x30}
    promql_expr_test:
      - expr: group by (alertname) (max_over_time(ALERTS{alertstate="firing"}[30m]))
        eval_time: 30m
        exp_samples: [{labels: '{alertname="LiferingHandlersFailing"}', value: 1}]

  - name: a handoff stalls
    interval: 1m
    input_series:
      - {series: 'lifering_ownership_shards_moving{job="shop", instance="a", group="ownership"}', values: 300 150+0x29}
    promql_expr_test:
      - expr: group by (alertname) (max_over_time(ALERTS{alertstate="firing"}[30m]))
        eval_time: 30m
        exp_samples: [{labels: '{alertname="LiferingHandoffStalled"}', value: 1}]

  - name: an expected member stays away
    interval: 1m
    input_series:
      - {series: 'lifering_connectivity{job="shop", instance="a", reason="joined"}', values: 1+0x30}
      - {series: 'lifering_members_absent{job="shop", instance="a"}', values: 0 1+0x29}
    promql_expr_test:
      - expr: group by (alertname) (max_over_time(ALERTS{alertstate="firing"}[30m]))
        eval_time: 30m
        exp_samples: [{labels: '{alertname="LiferingMembersAbsent"}', value: 1}]

  - name: a handoff map loses objects
    interval: 1m
    input_series:
      - {series: 'lifering_handoff_objects_lost_total{job="shop", instance="a", map="usage"}', values: 0+0x10 5+0x20}
    promql_expr_test:
      - expr: group by (alertname) (max_over_time(ALERTS{alertstate="firing"}[30m]))
        eval_time: 30m
        exp_samples: [{labels: '{alertname="LiferingObjectsLost"}', value: 1}]

  - name: objects lack a backup for a short while, and then for long
    interval: 1m
    input_series:
      - {series: 'lifering_handoff_objects_unprotected{job="shop", instance="a", map="usage"}', values: 0+0x5 9+0x2 0+0x10 9+0x20}
    promql_expr_test:
      - expr: group by (alertname) (max_over_time(ALERTS{alertstate="firing"}[30m]))
        eval_time: 18m
        exp_samples: []
      - expr: group by (alertname) (max_over_time(ALERTS{alertstate="firing"}[30m]))
        eval_time: 30m
        exp_samples: [{labels: '{alertname="LiferingObjectsWithoutBackup"}', value: 1}]

  - name: a handoff map has no room for the keys of another member
    interval: 1m
    input_series:
      - {series: 'lifering_handoff_spare_capacity{job="shop", instance="a", map="usage"}', values: 5000-1000x30}
    promql_expr_test:
      - expr: group by (alertname) (max_over_time(ALERTS{alertstate="firing"}[30m]))
        eval_time: 30m
        exp_samples: [{labels: '{alertname="LiferingHandoffMapLacksRoom"}', value: 1}]

  - name: a cache node waits for its majority
    interval: 1m
    input_series:
      - {series: 'lifering_cache_serving{job="shop", instance="b", service="cache"}', values: 0+0x30}
      - {series: 'lifering_cache_missing_members{job="shop", instance="b", service="cache"}', values: 2+0x30}
    promql_expr_test:
      - expr: group by (alertname) (max_over_time(ALERTS{alertstate="firing"}[30m]))
        eval_time: 30m
        exp_samples: [{labels: '{alertname="LiferingCacheLacksMajority"}', value: 1}]

  - name: a cache node does not serve for another reason
    interval: 1m
    input_series:
      - {series: 'lifering_cache_serving{job="shop", instance="a", service="cache"}', values: 1+0x30}
      - {series: 'lifering_cache_serving{job="shop", instance="b", service="cache"}', values: 0+0x30}
    promql_expr_test:
      - expr: group by (alertname) (max_over_time(ALERTS{alertstate="firing"}[30m]))
        eval_time: 30m
        exp_samples: [{labels: '{alertname="LiferingCacheNotServing"}', value: 1}]

  - name: a firewall blocks the cache's port
    interval: 1m
    input_series:
      - {series: 'lifering_cache_request_failures_total{job="shop", instance="a", service="cache"}', values: 0+100x30}
      - {series: 'lifering_cache_shards_moving{job="shop", instance="a", service="cache"}', values: 340+0x30}
    promql_expr_test:
      - expr: group by (alertname) (max_over_time(ALERTS{alertstate="firing"}[30m]))
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="LiferingCacheRequestsFailing"}', value: 1}
          - {labels: '{alertname="LiferingCacheMoveStalled"}', value: 1}

  - name: the cache's database fails
    interval: 1m
    input_series:
      - {series: 'lifering_cache_loads_total{job="shop", instance="a", service="cache", cache="users"}', values: 0+1000x30}
      - {series: 'lifering_cache_load_failures_total{job="shop", instance="a", service="cache", cache="users"}', values: 0+300x30}
    promql_expr_test:
      - expr: group by (alertname) (max_over_time(ALERTS{alertstate="firing"}[30m]))
        eval_time: 30m
        exp_samples: [{labels: '{alertname="LiferingCacheLoadsFailing"}', value: 1}]

  - name: a cache node crashes every five minutes
    interval: 1m
    input_series:
      - {series: 'lifering_cache_shards_lost_total{job="shop", instance="a", service="cache"}', values: 0+0x4 300+0x4 600+0x4 900+0x4 1200+0x10}
    promql_expr_test:
      - expr: group by (alertname) (max_over_time(ALERTS{alertstate="firing"}[30m]))
        eval_time: 30m
        exp_samples: [{labels: '{alertname="LiferingCacheKeepsLosingEntries"}', value: 1}]

  - name: a tenant is too large for one member
    interval: 1m
    input_series:
      - {series: 'lifering_balancer_relative_load{job="shop", instance="a"}', values: 2+0x30}
      - {series: 'lifering_balancer_relative_load{job="shop", instance="b"}', values: 0.9+0x30}
    promql_expr_test:
      - expr: group by (alertname) (max_over_time(ALERTS{alertstate="firing"}[30m]))
        eval_time: 30m
        exp_samples: [{labels: '{alertname="LiferingMemberOverloaded"}', value: 1}]

  - name: a broken member backs off for increasing periods
    interval: 1m
    input_series:
      - {series: 'lifering_balancer_barred{job="shop", instance="a"}', values: 0 1 0 1 1 0 1+0x3 0 1+0x7 0 1+0x10}
    promql_expr_test:
      - expr: group by (alertname) (max_over_time(ALERTS{alertstate="firing"}[30m]))
        eval_time: 30m
        exp_samples: [{labels: '{alertname="LiferingLoadDoesNotArrive"}', value: 1}]

  - name: the balancer is left paused
    interval: 1m
    input_series:
      - {series: 'lifering_balancer_paused{job="shop", instance="a"}', values: 1+0x300}
    promql_expr_test:
      - expr: group by (alertname) (max_over_time(ALERTS{alertstate="firing"}[5h]))
        eval_time: 5h
        exp_samples: [{labels: '{alertname="LiferingBalancerPaused"}', value: 1}]

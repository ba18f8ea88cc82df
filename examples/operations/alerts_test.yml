# promtool test rules alerts_test.yml
# Each test compares the set of all firing alerts. tests/hosts/operations_test.cpp does the same with the metrics of
# real agents under real faults.
rule_files: [alerts.yml]
tests:
  - name: a restart and short bursts fire nothing
    interval: 1m
    input_series:
      - {series: 'lifering_connectivity{job="shop", instance="a", reason="joined"}', values: 1+0x20}
      - {series: 'lifering_connectivity{job="shop", instance="b", reason="joined"}', values: 1 0 1+0x18}
      - {series: 'lifering_ring_fingerprint{job="shop", instance="a"}', values: 7+0x20}
      - {series: 'lifering_ring_fingerprint{job="shop", instance="b"}', values: 7 8 9 7+0x17}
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

  - name: two groups that have never met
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

  - name: a sender with another key keeps trying
    interval: 1m
    input_series:
      - {series: 'lifering_connectivity{job="shop", instance="a", reason="joined"}', values: 1+0x20}
      - {series: 'lifering_dropped_total{job="shop", instance="a", reason="cannot_decrypt"}', values: 0+20x20}
    promql_expr_test:
      - expr: group by (alertname) (max_over_time(ALERTS{alertstate="firing"}[20m]))
        eval_time: 20m
        exp_samples: [{labels: '{alertname="LiferingDecoys"}', value: 1}]

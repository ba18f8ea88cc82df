# Prometheus rules for one scrape job per cluster. ../guide/runbook.md says what to do about each alert.
groups:
  - name: lifering
    rules:
      # Members that left, were replaced or had no keys are not missed. What a member without peers believes doesn't count.
      - alert: LiferingMembersMissing
        expr: max by (job) (lifering_members_unreplaced and ignoring (reason) lifering_connectivity{reason="joined"} == 1) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} failed in {{ $labels.job }}; run lifering members --all, then lifering why NAME"

      # Also finds groups that have never met. In a partition members are missing instead.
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

      # A single burst has left the window before the alert fires.
      - alert: LiferingDecoys
        expr: |
          sum by (job) (increase(lifering_dropped_total{
            reason=~"wrong_cluster|wrong_version|wrong_placement|not_encrypted|cannot_decrypt|not_allowed"}[2m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} keeps turning a sender away; the logs have its address, run lifering why HOST:PORT"

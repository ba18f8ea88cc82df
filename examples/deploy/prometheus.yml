# Prometheus configuration for the Kubernetes manifests in this directory. Prometheus needs permission to list and watch pods.
rule_files: [alerts.yml]
scrape_configs:
  - job_name: lifering
    scrape_interval: 15s
    # The members' read token unlocks the series that name tenants and pinned keys, for the dashboard's panel of the hottest tenants.
    # authorization: {credentials_file: /etc/prometheus/lifering-read-token}
    kubernetes_sd_configs:
      - role: pod
    relabel_configs:
      - source_labels: [__meta_kubernetes_pod_label_app_kubernetes_io_part_of, __meta_kubernetes_pod_container_port_name]
        regex: lifering;control
        action: keep
      # The alerts and the dashboard compare the members of a job, so each cluster must be a separate job.
      - source_labels: [__meta_kubernetes_namespace, __meta_kubernetes_pod_label_app]
        separator: /
        target_label: job
      - source_labels: [__meta_kubernetes_pod_name]
        target_label: instance

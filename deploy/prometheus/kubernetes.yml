# Scrapes the pods of deploy/kubernetes/pico.yaml. Prometheus needs permission to list and watch pods in their namespace.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: picomq
    # A token with the operation `cluster_read` and the audience `admin`.
    authorization:
      credentials_file: pico-token
    # With deploy/kubernetes/tls.yaml:
    # scheme: https
    # tls_config:
    #   ca_file: pico-ca.pem
    #   server_name: pico.pico.svc
    kubernetes_sd_configs:
      - role: pod
        # Every pod that matches receives the token, so name only the namespace of the nodes.
        namespaces:
          names: [pico]
        selectors:
          - role: pod
            label: app.kubernetes.io/name=pico
    relabel_configs:
      - source_labels: [__meta_kubernetes_pod_container_port_name]
        regex: admin
        action: keep
      # An evicted pod stays listed, and would count as a node that is down.
      - source_labels: [__meta_kubernetes_pod_phase]
        regex: Failed|Succeeded
        action: drop
      - source_labels: [__meta_kubernetes_pod_name]
        target_label: instance

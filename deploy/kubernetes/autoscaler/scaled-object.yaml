# Adds and removes nodes with their saturation (docs/operate/kubernetes.md#nodes-that-scale-with-their-load).
# It needs KEDA, and a Prometheus that scrapes the nodes as in deploy/prometheus/kubernetes.yml.
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: pico
  labels:
    app.kubernetes.io/name: pico
spec:
  scaleTargetRef:
    apiVersion: apps/v1
    kind: StatefulSet
    name: pico
  minReplicaCount: 3
  # Each node takes up to 12 of the 100 connections that Postgres allows by default. Check max_connections before you raise this.
  maxReplicaCount: 6
  advanced:
    horizontalPodAutoscalerConfig:
      behavior:
        # A new node needs up to a minute to take its share. Until then the others still look saturated.
        scaleUp:
          stabilizationWindowSeconds: 30
          policies:
            - type: Pods
              value: 2
              periodSeconds: 120
        # One node stops at a time, and the others take its streams before the next decision.
        scaleDown:
          stabilizationWindowSeconds: 900
          policies:
            - type: Pods
              value: 1
              periodSeconds: 300
  triggers:
    - type: prometheus
      metricType: AverageValue
      metadata:
        serverAddress: http://prometheus.monitoring.svc:9090
        # The sum is the number of nodes that the load would keep fully busy.
        query: sum(avg_over_time(pico_saturation_ratio{job="picomq"}[1m]))
        # The mean saturation to aim for. With it, two of three nodes can carry the load if the third fails.
        threshold: "0.6"
        # Missing metrics must not look like an idle cluster.
        ignoreNullValues: "false"

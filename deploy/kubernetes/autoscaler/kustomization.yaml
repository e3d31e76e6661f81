# Hands the number of nodes to KEDA (docs/operate/kubernetes.md#nodes-that-scale-with-their-load).
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - scaled-object.yaml
patches:
  # Otherwise each apply would undo KEDA's choice.
  - target:
      kind: StatefulSet
      name: pico
    patch: |
      - op: remove
        path: /spec/replicas

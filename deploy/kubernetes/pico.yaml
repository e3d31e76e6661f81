# Three nodes on S3 and Postgres. Build the image and create the two Secrets first (docs/operate/kubernetes.md).
# They have no disks. A StatefulSet gives each a name and a number that outlive its pod, which Kafka clients need.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: pico
  labels:
    app.kubernetes.io/name: pico
  annotations:
    ignore-check.kube-linter.io/unset-cpu-requirements: A node that a CPU limit throttles can miss heartbeats and be fenced.
spec:
  # kustomization.yaml replaces this.
  replicas: 3
  # Before Kubernetes 1.34, a rolling update ignores this with the policy Parallel. --shutdown-drain-sec still spaces the stops.
  minReadySeconds: 10
  serviceName: pico-nodes
  # The pod pico-1 is node 1.
  ordinals:
    start: 1
  # The nodes start together, and one that is not ready does not keep another from being replaced.
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
  selector:
    matchLabels:
      app.kubernetes.io/name: pico
  template:
    metadata:
      labels:
        app.kubernetes.io/name: pico
    spec:
      serviceAccountName: pico
      automountServiceAccountToken: false
      # Service links would add variables that start with PICO_, like the node's own settings.
      enableServiceLinks: false
      # More than --shutdown-drain-sec plus --stop-timeout-sec, so that a node can upload its WAL before it is killed.
      terminationGracePeriodSeconds: 50
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          # If a zone is down, its pod starts in another.
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: pico
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    app.kubernetes.io/name: pico
      containers:
        - name: pico
          # kustomization.yaml replaces this with the image that you built and pushed.
          image: picomq
          args:
            - serve
            - --auth=required
            - --auth-bootstrap-token-file=/etc/pico/bootstrap/token
            # Clients reach only the Service, so they could not follow a redirect to a pod.
            - --routing=proxy
            # A stopping node serves for this long, while the Service and any load balancer stop sending to it.
            - --shutdown-drain-sec=10
            - --stop-timeout-sec=30
          env:
            - name: POD_IP
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            # Not `auto`: Kafka clients keep their connection to a broker's id, so an id must not move to another name.
            - name: PICO_NODE_ID
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
            # Kubernetes 1.35 copies this label from the pod's machine. Without it, the node has no zone.
            - name: PICO_ZONE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['topology.kubernetes.io/zone']
            # Some Kafka clients never return to the bootstrap address, so this one must outlive the pod.
            - name: PICO_KAFKA_ADVERTISE
              value: $(POD_NAME).pico-nodes.$(POD_NAMESPACE).svc:9092
            # Only the nodes use these. They learn a new address from the database at once, while DNS would still give the old one.
            - name: PICO_HTTP_ADDRESS
              value: http://$(POD_IP):4437
            - name: PICO_DS_HTTP_ADDRESS
              value: http://$(POD_IP):4438
          envFrom:
            # PICO_META_URL, PICO_WAL, PICO_STORAGE, and the bucket's AWS_* variables.
            # The WAL is not set here, so that applying a manifest never moves the WAL of a running cluster.
            - secretRef:
                name: pico-storage
          ports:
            - name: pico
              containerPort: 4437
            - name: durable-streams
              containerPort: 4438
            - name: kafka
              containerPort: 9092
            - name: admin
              containerPort: 9090
          # /health succeeds while a node recovers or waits for the database. A restart would not help with either.
          startupProbe:
            httpGet:
              path: /health
              port: admin
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 60
          livenessProbe:
            httpGet:
              path: /health
              port: admin
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 3
          readinessProbe:
            httpGet:
              path: /ready
              port: admin
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 3
          # The caches and the upload backlog take up to 356 MiB. The rest is for metadata, requests and uncollected garbage.
          resources:
            requests:
              cpu: "1"
              memory: 1Gi
            limits:
              memory: 2Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: bootstrap-token
              mountPath: /etc/pico/bootstrap
              readOnly: true
            - name: postgres-ca
              mountPath: /etc/pico/postgres
              readOnly: true
      volumes:
        - name: bootstrap-token
          secret:
            secretName: pico-bootstrap-token
            # Readable by fsGroup: 0440 in octal.
            defaultMode: 288
        # For sslrootcert=/etc/pico/postgres/ca.crt in PICO_META_URL. A database with a public authority needs neither.
        - name: postgres-ca
          configMap:
            name: pico-postgres-ca
            optional: true
---
# Has no permissions in the cluster. Attach the bucket's role to it, if your platform has workload identities.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: pico
  labels:
    app.kubernetes.io/name: pico
automountServiceAccountToken: false
---
# The admin port is left out: each node has its own metrics and dashboard, and clients need neither.
apiVersion: v1
kind: Service
metadata:
  name: pico
  labels:
    app.kubernetes.io/name: pico
spec:
  selector:
    app.kubernetes.io/name: pico
  ports:
    - name: pico
      port: 4437
      targetPort: pico
    - name: durable-streams
      port: 4438
      targetPort: durable-streams
    - name: kafka
      port: 9092
      targetPort: kafka
---
# Gives each pod its DNS name, such as pico-1.pico-nodes.pico.svc.
apiVersion: v1
kind: Service
metadata:
  name: pico-nodes
  labels:
    app.kubernetes.io/name: pico
spec:
  clusterIP: None
  # A node leads partitions before its readiness probe has passed, and while it drains.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: pico
  ports:
    - name: kafka
      port: 9092
      targetPort: kafka
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: pico
  labels:
    app.kubernetes.io/name: pico
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: pico

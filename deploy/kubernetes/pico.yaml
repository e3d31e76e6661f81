# Three identical nodes on S3 and Postgres. Build the image and create the two Secrets first (docs/operations/deploy.md).
apiVersion: apps/v1
kind: Deployment
metadata:
  name: pico
  labels:
    app.kubernetes.io/name: pico
  annotations:
    ignore-check.kube-linter.io/unset-cpu-requirements: A node that a CPU limit throttles can miss heartbeats and be fenced.
spec:
  replicas: 3
  minReadySeconds: 10
  strategy:
    type: RollingUpdate
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 0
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
            - --node-id=auto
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
            # Nodes reach each other at these addresses. Kafka clients are sent to the host of the first.
            - name: PICO_HTTP_ADDRESS
              value: http://$(POD_IP):4437
            - name: PICO_DS_HTTP_ADDRESS
              value: http://$(POD_IP):4438
          envFrom:
            # PICO_META_URL, PICO_STORAGE, and the bucket's AWS_* variables.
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
      volumes:
        - name: bootstrap-token
          secret:
            secretName: pico-bootstrap-token
            # Readable by fsGroup: 0440 in octal.
            defaultMode: 288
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

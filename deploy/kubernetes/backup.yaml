# Backs up the cluster of pico.yaml every night. Create the ConfigMap `pico-backup` first (docs/operate/backup.md).
apiVersion: batch/v1
kind: CronJob
metadata:
  name: pico-backup
  labels:
    app.kubernetes.io/name: pico-backup
spec:
  schedule: "0 3 * * *"
  timeZone: Etc/UTC
  # Two backups must not write to one place at once.
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      # A backup that finds data missing writes a generation and then fails, so each retry would add another.
      backoffLimit: 0
      # 23 hours. A backup that hangs must not keep the next one from starting.
      activeDeadlineSeconds: 82800
      template:
        metadata:
          labels:
            # Not `pico`, by which the Services and the disruption budget select the nodes.
            app.kubernetes.io/name: pico-backup
        spec:
          restartPolicy: Never
          serviceAccountName: pico
          automountServiceAccountToken: false
          # Service links would add variables that start with PICO_, like the command's own settings.
          enableServiceLinks: false
          securityContext:
            runAsNonRoot: true
            runAsUser: 10001
            runAsGroup: 10001
            seccompProfile:
              type: RuntimeDefault
          containers:
            - name: backup
              # kustomization.yaml replaces this with the nodes' image.
              image: picomq
              args:
                - backup
                - --to=$(BACKUP_TO)
                - --keep=7
              env:
                - name: BACKUP_TO
                  valueFrom:
                    configMapKeyRef:
                      name: pico-backup
                      key: to
              envFrom:
                - secretRef:
                    name: pico-storage
              # It holds the metadata, the nodes' WALs and the objects that it is copying.
              resources:
                requests:
                  cpu: 500m
                  memory: 1Gi
                limits:
                  memory: 2Gi
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities:
                  drop: [ALL]
              volumeMounts:
                - name: postgres-ca
                  mountPath: /etc/pico/postgres
                  readOnly: true
          volumes:
            # For sslrootcert=/etc/pico/postgres/ca.crt in PICO_META_URL. A database with a public authority needs neither.
            - name: postgres-ca
              configMap:
                name: pico-postgres-ca
                optional: true

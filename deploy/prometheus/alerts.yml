# Alerts for nodes that are scraped as the job `picomq`. A critical alert means that clients are affected or data is at risk;
# a warning can wait for working hours. A failover or a rolling restart raises none.
# The annotation `runbook` names the section of the manual for each alert, as a path from the root of PicoMQ's repository.
groups:
  - name: picomq-availability
    rules:
      - alert: PicoNoNodeReady
        expr: absent(pico_ready{job="picomq"} == 1)
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: No node reports that it is ready.
          remedy: Check the database, the bucket and the nodes' logs. If the nodes are serving, check the scrape's targets and token.
          runbook: docs/operate/recovery/alerts.md#picononodeready

      - alert: PicoNodeDown
        expr: up{job="picomq"} == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped."
          remedy: Read the scrape error in Prometheus; 401 or 403 means the token. If the node has exited, its last log line says why.
          runbook: docs/operate/recovery/alerts.md#piconodedown

      - alert: PicoNotReady
        expr: pico_ready{job="picomq"} == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is running but not ready."
          remedy: Its /ready has the phase, and its log names what it is waiting for. Run pico doctor with the node's settings.
          runbook: docs/operate/recovery/alerts.md#piconotready

      - alert: PicoPeerUnreachable
        expr: pico_unreachable_peers{job="picomq"} > 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has never reached {{ $value }} of its peers, and moves no streams there."
          remedy: pico admin nodes names the nodes and their addresses. Check their --http-address, the firewall and TLS.
          runbook: docs/operate/recovery/alerts.md#picopeerunreachable

      - alert: PicoRestarting
        expr: changes(process_start_time_seconds{job="picomq"}[30m]) >= 4
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} restarted {{ $value }} times in 30 minutes."
          remedy: Read the last log line of each run. If it was fenced, check its CPU and its network; if it was killed, its memory limit.
          runbook: docs/operate/recovery/alerts.md#picorestarting

      # A failover rejects appends for seconds, but stays in a rate for the whole window, so `for` is longer than the window.
      - alert: PicoRefusing
        expr: sum by (job, instance) (rate(pico_http_errors_total{job="picomq", code=~"unavailable|storage_failed|storage_full|database_failed"}[2m])) > 1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} rejects {{ $value | humanize }} requests per second."
          remedy: Check the database, the store and the disk, and look for a node that is fenced but not recovered in pico admin nodes --long.
          runbook: docs/operate/recovery/alerts.md#picorefusing

      - alert: PicoFailing
        expr: sum by (job, instance) (rate(pico_http_errors_total{job="picomq", code=~"internal|incompatible|durability|unknown_outcome"}[2m])) > 0.1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} fails requests, or cannot tell whether its writes took effect."
          remedy: Find the error code in pico_http_errors_total and its cause in the node's log. docs/reference/errors.md has a remedy for each code.
          runbook: docs/operate/recovery/alerts.md#picofailing

      # Routine errors, such as a moved leader or a rebalance, are only in pico_kafka_errors_total.
      - alert: PicoKafkaFailing
        expr: >-
          sum by (job, instance, code) (rate(pico_kafka_server_errors_total{job="picomq", code="unavailable"}[2m])) > 1
          or sum by (job, instance, code) (rate(pico_kafka_server_errors_total{job="picomq", code!~"unavailable|corrupt"}[2m])) > 0.1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} keeps failing Kafka requests with the error {{ $labels.code }}."
          remedy: Check the database, the store, the disk and the node's log. docs/reference/errors.md has a remedy for each code.
          runbook: docs/operate/recovery/alerts.md#picokafkafailing

      - alert: PicoAppendsStalled
        expr: pico_wal_stalled{job="picomq"} == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} accepts no appends."
          remedy: Restore the bucket, the database or the disk space that the node's log names. Appends then resume without a restart.
          runbook: docs/operate/recovery/alerts.md#picoappendsstalled

      - alert: PicoBacklog
        expr: pico_wal_backlog_bytes{job="picomq"} / pico_wal_backlog_limit_bytes{job="picomq"} > 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The upload backlog of {{ $labels.instance }} is {{ $value | humanizePercentage }} full."
          remedy: Appends are rejected when it is full. If uploads fail, check the bucket and the database; otherwise add a node.
          runbook: docs/operate/recovery/alerts.md#picobacklog

      # Level 1 is a normal way to work through a backlog. A node that keeps returning to level 2 counts as full.
      - alert: PicoMemoryFull
        expr: max_over_time(pico_memory_level{job="picomq"}[2m]) == 2
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The memory of {{ $labels.instance }} is full, so it refuses creates, and its large queues take in no new jobs."
          remedy: The node's dashboard names what is large. Run workers, purge or delete what you do not need, or give the node more memory.
          runbook: docs/operate/recovery/alerts.md#picomemoryfull

      - alert: PicoManyProducers
        expr: pico_producers_bytes{job="picomq"} / pico_producers_limit_bytes{job="picomq"} >= 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has used {{ $value | humanizePercentage }} of its memory for remembered producers."
          remedy: Above the limit it forgets idle producers. Give the node more memory, add nodes, or use fewer producers that live longer.
          runbook: docs/operate/recovery/alerts.md#picomanyproducers

      - alert: PicoManyStreams
        expr: pico_streams{job="picomq"} / pico_streams_capacity{job="picomq"} >= 0.7
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The cluster has {{ $value | humanizePercentage }} of the streams that fit the memory of {{ $labels.instance }}."
          remedy: Give every node more memory, delete unused streams, redrive or purge dead letters that have large outputs, narrow patterns that match outputs, or shorten the TTLs of chats and of followed outputs. More nodes do not help.
          runbook: docs/operate/recovery/alerts.md#picomanystreams

      - alert: PicoCertificateExpiring
        expr: pico_tls_certificate_expiry_timestamp_seconds{job="picomq"} - time() < 7 * 86400
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The TLS certificate of {{ $labels.instance }} expires within a week, or has expired."
          remedy: Replace the files of --tls-cert and --tls-key. If they are already new, the node's log says why it did not load them.
          runbook: docs/operate/recovery/alerts.md#picocertificateexpiring

  - name: picomq-data
    rules:
      # A node forgets its findings when it stops. They then count for a week, or until any node has completed a later scrub.
      - alert: PicoRecordsLost
        expr: >-
          pico_scrub_findings{job="picomq", finding=~"missing|damaged"} > 0
          or (
            last_over_time(pico_scrub_findings{job="picomq", finding=~"missing|damaged"}[7d]) > 0
            unless on (job, instance) (
              last_over_time(pico_scrub_last_success_timestamp_seconds{job="picomq"}[7d])
              < on (job) group_left max by (job) (last_over_time(pico_scrub_last_success_timestamp_seconds{job="picomq"}[7d]))
            )
          )
        labels:
          severity: critical
        annotations:
          summary: "The last scrub on {{ $labels.instance }} found {{ $value }} {{ $labels.finding }} data objects."
          remedy: Run pico admin scrub --verify on that node to list them. Restore each under the same key, and scrub there again.
          runbook: docs/operate/recovery/storage-alerts.md#picorecordslost

      - alert: PicoCorruptData
        expr: >-
          sum by (job, instance) (increase(pico_http_errors_total{job="picomq", code="corrupt"}[15m])) > 0
          or sum by (job, instance) (increase(pico_kafka_server_errors_total{job="picomq", code="corrupt"}[15m])) > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} failed a request because stored data is corrupt."
          remedy: The node's log names the object. Run pico admin scrub --verify, and restore the objects that it lists from a backup.
          runbook: docs/operate/recovery/storage-alerts.md#picocorruptdata

      - alert: PicoStatesDiffer
        expr: pico_state_differing_nodes{job="picomq"} > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The metadata of {{ $labels.instance }} differs from that of another node."
          remedy: This is a fault of the software or the hardware. Keep the logs, then restart the nodes one at a time to reload the metadata.
          runbook: docs/operate/recovery/storage-alerts.md#picostatesdiffer

  - name: picomq-space
    rules:
      - alert: PicoDiskFull
        expr: pico_disk_available_bytes{job="picomq"} == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The disk of {{ $labels.path }} on {{ $labels.instance }} is too full for new data."
          remedy: pico admin space lists the largest streams. Delete or trim some, or add disk space. Writes then resume without a restart.
          runbook: docs/operate/recovery/storage-alerts.md#picodiskfull

      - alert: PicoDiskLow
        expr: pico_disk_available_bytes{job="picomq"} / pico_disk_size_bytes{job="picomq"} < 0.1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Only {{ $value | humanizePercentage }} of the disk of {{ $labels.path }} on {{ $labels.instance }} is left for new data."
          remedy: pico admin space lists the largest streams. Give them a retention, or add disk space.
          runbook: docs/operate/recovery/storage-alerts.md#picodisklow

      # The second condition keeps an import into a mostly empty disk from raising it.
      - alert: PicoDiskFillingUp
        expr: >-
          predict_linear(pico_disk_available_bytes{job="picomq"}[1h], 12 * 3600) < 0
          and pico_disk_available_bytes{job="picomq"} / pico_disk_size_bytes{job="picomq"} < 0.5
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "At the last hour's rate, the disk of {{ $labels.path }} on {{ $labels.instance }} is full within 12 hours."
          remedy: pico admin space lists the largest streams. Give them a retention, or add disk space. pico admin gc status shows whether deletes are on hold.
          runbook: docs/operate/recovery/storage-alerts.md#picodiskfillingup

      # All nodes report the same table. Without pg_monitor, the node that has run longest has the best count.
      - alert: PicoWalTableBloated
        expr: >-
          max by (job) (pico_wal_table_vacuum_blocked_seconds{job="picomq"}) > 900
          and max by (job) (pico_wal_table_bytes{job="picomq"}) > 2^26
        labels:
          severity: warning
        annotations:
          summary: "A transaction in Postgres has been open for {{ $value | humanizeDuration }}, so the WAL's table grows with every append."
          remedy: Run pico doctor with the node's settings, which names the transaction. End it before the database's disk is full.
          runbook: docs/operate/recovery/storage-alerts.md#picowaltablebloated

  - name: picomq-background
    rules:
      - alert: PicoLoopStopped
        expr: time() - pico_loop_last_success_timestamp_seconds{job="picomq"} > 60 + 5 * pico_loop_interval_seconds{job="picomq"}
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The {{ $labels.loop }} loop of {{ $labels.instance }} last succeeded {{ $value | humanizeDuration }} ago."
          remedy: The node's dashboard shows the loop's last error, usually from the database or the store. If there is none, restart the node.
          runbook: docs/operate/recovery/alerts.md#picoloopstopped

      # A restore can pause retention and expiry on purpose, and those two loops then never run.
      - alert: PicoLoopNeverSucceeded
        expr: >-
          (pico_loop_interval_seconds{job="picomq", loop!~"retention|expiry"} unless pico_loop_last_success_timestamp_seconds{job="picomq"})
          and on (job, instance) pico_ready{job="picomq"} == 1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The {{ $labels.loop }} loop of {{ $labels.instance }} has not succeeded since the node started."
          remedy: The node's dashboard shows the loop's last error, usually from the database or a store. If there is none, look for a store that does not respond.
          runbook: docs/operate/recovery/alerts.md#picoloopneversucceeded

      - alert: PicoUploadsFail
        expr: rate(pico_upload_failures_total{job="picomq"}[5m]) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Uploads of {{ $labels.instance }} keep failing."
          remedy: The records are safe in the WAL, but the backlog grows. Fix the error of the bucket or the database in the node's log.
          runbook: docs/operate/recovery/storage-alerts.md#picouploadsfail

      - alert: PicoCleanupFailing
        expr: pico_retention_failing_streams{job="picomq"} > 0 or pico_cleaner_failing_streams{job="picomq"} > 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot trim or compact {{ $value }} streams, so they grow."
          remedy: The node's dashboard shows the last error of the loops retention and cleaner. Check the bucket and the database.
          runbook: docs/operate/recovery/storage-alerts.md#picocleanupfailing

      - alert: PicoObjectsUnusable
        expr: max_over_time(pico_compaction_unusable_objects{job="picomq"}[15m]) > 0
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot merge {{ $value }} data objects."
          remedy: The node's log names them. Run pico admin scrub --verify, and restore the objects that it lists from a backup.
          runbook: docs/operate/recovery/storage-alerts.md#picoobjectsunusable

      # The lease holder repeats a failed scrub after an hour.
      - alert: PicoScrubFailing
        expr: pico_scrub_failed{job="picomq"} == 1 and on (job, instance) pico_lease_held{job="picomq"} == 1
        for: 3h
        labels:
          severity: warning
        annotations:
          summary: "The scrubs of {{ $labels.instance }} do not complete, so lost or damaged objects would go unnoticed."
          remedy: The node's log has the error, usually from the bucket. Fix it, and run pico admin scrub on that node.
          runbook: docs/operate/recovery/storage-alerts.md#picoscrubfailing

      - alert: PicoDeletesRefused
        expr: pico_removal_refused_objects{job="picomq"} > 0 or pico_failing_payload_sweeps{job="picomq"} > 0
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot delete unused objects, so the bucket grows."
          remedy: The node's log has the store's error. Grant the right to delete objects, or remove the policy or lock that prevents deletes.
          runbook: docs/operate/recovery/storage-alerts.md#picodeletesrefused

      - alert: PicoExportFailing
        expr: pico_failing_exports{job="picomq"} > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot export the files of {{ $value }} streams."
          remedy: The node's log names each stream and the cause. Check that the location of --files is writable and has space.
          runbook: docs/operate/recovery/storage-alerts.md#picoexportfailing

      - alert: PicoTableUpkeepFailing
        expr: increase(pico_table_failures_total{job="picomq"}[15m]) > 0 unless pico_failing_exports{job="picomq"} > 0
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} keeps failing to merge, backfill or delete the files of a table."
          remedy: The node's log names the table and the cause. Check that it may read and delete in the location of --files.
          runbook: docs/operate/recovery/storage-alerts.md#picotableupkeepfailing

      # Every node reports the whole cluster's columns. A series exists only while its column needs attention.
      - alert: PicoColumnLosesValues
        expr: max by (stream, column) (max_over_time(pico_column_misfits{job="picomq"}[5m]))
        labels:
          severity: warning
        annotations:
          summary: "Values of {{ $labels.stream }} have become null, because they did not fit the column {{ $labels.column }}."
          remedy: pico topic describe says what did not fit, and has the command that widens the column. Otherwise correct the producer.
          runbook: docs/operate/recovery/storage-alerts.md#picocolumnlosesvalues

      - alert: PicoTransactionsStuck
        expr: pico_transactions_overdue{job="picomq"} > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} transactions on {{ $labels.instance }} cannot end, so committed reads of their streams stand still."
          remedy: The node's log names each transaction and the error. Repair the node or the bucket that one of its streams or groups needs.
          runbook: docs/operate/recovery/delivery-alerts.md#picotransactionsstuck

      - alert: PicoCoordinatorsUnresponsive
        expr: pico_unresponsive_queues{job="picomq"} > 0 or pico_unresponsive_groups{job="picomq"} > 0
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} queues or groups on {{ $labels.instance }} do not respond, so their other alerts cannot fire."
          remedy: The node's log names some of them and the cause. Check the bucket, the node's memory, and the nodes that own their streams.
          runbook: docs/operate/recovery/delivery-alerts.md#picocoordinatorsunresponsive

      - alert: PicoSubscriptionFailing
        expr: pico_failing_subscriptions{job="picomq"} > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} subscriptions on {{ $labels.instance }} cannot deliver their wakes, or make no progress."
          remedy: The node's dashboard and log name each one and the cause. Repair or start its worker, or delete the subscription.
          runbook: docs/operate/recovery/delivery-alerts.md#picosubscriptionfailing

      - alert: PicoWakesWaiting
        expr: pico_subscription_longest_wait_seconds{job="picomq"} > 60
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "A wake on {{ $labels.instance }} has waited {{ $value | humanizeDuration }} to be sent."
          remedy: Check the store. Otherwise repair the webhooks that hang or are slow, or give the node more memory.
          runbook: docs/operate/recovery/delivery-alerts.md#picowakeswaiting

      - alert: PicoSubscriptionsNotRunning
        expr: pico_unloaded_subscriptions{job="picomq"} > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has not loaded {{ $value }} subscriptions, so they wake nobody."
          remedy: Check the store, and look for the cause in the node's log.
          runbook: docs/operate/recovery/delivery-alerts.md#picosubscriptionsnotrunning

  - name: picomq-groups
    rules:
      # It compares the lowest lags of three periods, so a backlog that keeps being cleared does not count. Older nodes report only the members.
      - alert: PicoGroupFallingBehind
        expr: >-
          min by (group) (min_over_time(pico_group_lag_records{job="picomq"}[10m]))
          > min by (group) (min_over_time(pico_group_lag_records{job="picomq"}[10m] offset 10m))
          and min by (group) (min_over_time(pico_group_lag_records{job="picomq"}[10m] offset 10m))
          > min by (group) (min_over_time(pico_group_lag_records{job="picomq"}[10m] offset 20m))
          and max by (group) (max_over_time(pico_group_live{job="picomq"}[5m]) or max_over_time(pico_group_members{job="picomq"}[5m])) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The group {{ $labels.group }} is in use, but its lag has been growing for half an hour."
          remedy: pico group describe shows which partitions are behind. Look for a member that hangs or does not commit, or add members.
          runbook: docs/operate/recovery/delivery-alerts.md#picogroupfallingbehind

      # A partition without a commit has no lag in a Kafka group. Its old records are harmless, but new ones should lead to a commit.
      - alert: PicoGroupNotCommitting
        expr: >-
          min by (group) (min_over_time(pico_group_records_without_commit{job="picomq", group!~"console-consumer-.*"}[10m]))
          > min by (group) (min_over_time(pico_group_records_without_commit{job="picomq"}[10m] offset 10m))
          and min by (group) (min_over_time(pico_group_records_without_commit{job="picomq"}[10m] offset 10m))
          > min by (group) (min_over_time(pico_group_records_without_commit{job="picomq"}[10m] offset 20m))
          and max by (group) (max_over_time(pico_group_live{job="picomq"}[5m])) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The group {{ $labels.group }} is in use, but has no commit in a partition that has been getting records for half an hour."
          remedy: pico group describe shows which partitions have no commit. Look for a member that hangs or does not commit.
          runbook: docs/operate/recovery/delivery-alerts.md#picogroupnotcommitting

      # In a partition without a commit, only the records of the last day count as waiting.
      # A group that was live for less than half an hour of the last day is taken to be abandoned, and so is that of Kafka's console consumer.
      - alert: PicoGroupStopped
        expr: >-
          (max by (group) (pico_group_lag_records{job="picomq", group!~"console-consumer-.*"}) > 0
          or max by (group) (pico_group_records_without_commit{job="picomq", group!~"console-consumer-.*"})
          > min by (group) (min_over_time(pico_group_records_without_commit{job="picomq"}[1d])))
          and max by (group) (pico_group_live{job="picomq"} or pico_group_members{job="picomq"}) == 0
          and count_over_time((max by (group) (pico_group_live{job="picomq"} or pico_group_members{job="picomq"}) > 0)[1d:1m]) >= 30
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The group {{ $labels.group }} has stopped reading, and records are waiting for it."
          remedy: Start its consumers again. If the group is no longer needed, remove it with pico group delete.
          runbook: docs/operate/recovery/delivery-alerts.md#picogroupstopped

  - name: picomq-queues
    rules:
      - alert: PicoQueueStalled
        expr: max by (queue) (pico_queue_stalled{job="picomq"}) == 1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "The queue {{ $labels.queue }} cannot take new messages or store dead letters."
          remedy: pico queue describe names the cause.
          runbook: docs/operate/recovery/delivery-alerts.md#picoqueuestalled

      - alert: PicoQueueManySleepers
        expr: max by (queue) (pico_queue_sleepers{job="picomq"} / pico_queue_sleepers_limit{job="picomq"}) >= 0.8
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "The queue {{ $labels.queue }} has used {{ $value | humanizePercentage }} of its room for jobs that sleep or wait for a retry."
          remedy: At the limit it starts no new jobs. Give the nodes more memory. If they already have 2 GiB, also send new jobs to a queue on another node.
          runbook: docs/operate/recovery/delivery-alerts.md#picoqueuemanysleepers

      - alert: PicoQueueManyIds
        expr: max by (queue) (pico_queue_unfinished_ids{job="picomq"} / pico_queue_unfinished_ids_limit{job="picomq"}) >= 0.8
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "The queue {{ $labels.queue }} has used {{ $value | humanizePercentage }} of its room for the ids of unfinished jobs."
          remedy: Beyond the limit, duplicates may run and lookups by id fail. Give the nodes more memory. If they already have 2 GiB, also send new jobs to a queue on another node.
          runbook: docs/operate/recovery/delivery-alerts.md#picoqueuemanyids

      - alert: PicoQueueBehind
        expr: max by (queue) (pico_queue_oldest_age_seconds{job="picomq"}) > 3600
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A message of the queue {{ $labels.queue }} has been unfinished for {{ $value | humanizeDuration }}."
          remedy: If the queue is paused, resume it or silence this alert. If jobs wait for the limit or the pause of their key, find that key with pico queue keys. If no message is leased, start the workers. If many are ready, add workers. Otherwise look for a handler that hangs or keeps failing.
          runbook: docs/operate/recovery/delivery-alerts.md#picoqueuebehind

      - alert: PicoQueueHoldsStorage
        expr: >-
          max by (queue) (pico_queue_held_bytes{job="picomq"}) > 2^30
          or max by (queue, kind, reader) (pico_queue_unread_bytes{job="picomq"}) > 2^30
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: >-
            The queue {{ $labels.queue }} keeps {{ $value | humanize1024 }}B of finished messages stored
            {{ if $labels.reader }}for the {{ $labels.kind }} {{ $labels.reader }}{{ else }}after a delayed or stuck one{{ end }}.
          remedy: >-
            {{ if $labels.reader }}Let the {{ $labels.kind }} catch up, or run pico {{ $labels.kind }} delete if it is no longer used.
            {{- else }}Find out why its source is not thinned, or run or cancel that message.{{ end }} pico queue describe has the details.
          runbook: docs/operate/recovery/delivery-alerts.md#picoqueueholdsstorage

      # This alert and the next last for an hour after a count exceeds its previous value, on whichever node. A queue without a previous
      # value is new and counts from 0, unless the scrapes have only just begun, or not every queue has metrics.
      - alert: PicoQueueDeadLetters
        expr: >-
          max_over_time((
            max by (queue) (pico_queue_messages{job="picomq", state="dead"}) > (
              last_over_time(max by (queue) (pico_queue_messages{job="picomq", state="dead"})[3h:15s] offset 15s)
              or 0 * max by (queue) (pico_queue_messages{job="picomq", state="dead"})
              and on () max(max_over_time(pico_queue_metrics_truncated{job="picomq"}[1h] offset 15s)) == 0
            )
          )[1h:15s])
          unless max by (queue) (pico_queue_messages{job="picomq", state="dead"}) == 0
        labels:
          severity: warning
        annotations:
          summary: "The queue {{ $labels.queue }} has new dead letters."
          remedy: pico queue dead prints their errors. Fix the cause, and run pico queue redrive.
          runbook: docs/operate/recovery/delivery-alerts.md#picoqueuedeadletters

      - alert: PicoQueueLosingMessages
        expr: >-
          max_over_time((
            max by (queue) (pico_queue_lost_messages{job="picomq"}) > (
              last_over_time(max by (queue) (pico_queue_lost_messages{job="picomq"})[3h:15s] offset 15s)
              or 0 * max by (queue) (pico_queue_lost_messages{job="picomq"})
              and on () max(max_over_time(pico_queue_metrics_truncated{job="picomq"}[1h] offset 15s)) == 0
            )
          )[1h:15s])
        labels:
          severity: critical
        annotations:
          summary: "Unfinished messages of the queue {{ $labels.queue }} were removed from its source."
          remedy: Raise or remove the retention of the source, and stop any program that trims it.
          runbook: docs/operate/recovery/delivery-alerts.md#picoqueuelosingmessages

  # Only the lease holder reports the database and the rows, so the rules drop `instance`, and outlast a move of the lease.
  - name: picomq-outbox
    rules:
      - alert: PicoOutboxNotRelayed
        expr: max by (job) (pico_outbox_relay_active{job="picomq"}) == 0
        for: 3m
        labels:
          severity: critical
        annotations:
          summary: An outbox is configured, but no node relays its rows.
          remedy: Only the lease holder relays, so give --outbox to every node. pico outbox status names those without it.
          runbook: docs/operate/recovery/delivery-alerts.md#picooutboxnotrelayed

      # The delay leaves time for the rolling restart that adds the flag.
      - alert: PicoOutboxFlagMissing
        expr: >-
          (pico_ready{job="picomq"} == 1 unless on (job, instance) pico_outbox_relay_active{job="picomq"})
          and on (job) pico_outbox_relay_active{job="picomq"}
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has no --outbox, although another node has."
          remedy: Restart it with the other nodes' --outbox and --outbox-allow. Nothing is relayed while it holds the lease.
          runbook: docs/operate/recovery/delivery-alerts.md#picooutboxflagmissing

      - alert: PicoOutboxDatabaseFailing
        expr: max by (job) (pico_outbox_database_up{job="picomq"}) == 0
        for: 3m
        labels:
          severity: critical
        annotations:
          summary: The relay cannot use the application's database.
          remedy: pico outbox status has the error. Run pico doctor with the node's settings, which checks the connection, the tables and the rights.
          runbook: docs/operate/recovery/delivery-alerts.md#picooutboxdatabasefailing

      - alert: PicoOutboxBehind
        expr: max by (job) (pico_outbox_oldest_age_seconds{job="picomq"}) > 300
        for: 3m
        labels:
          severity: warning
        annotations:
          summary: "A row of the outbox has been waiting for {{ $value | humanizeDuration }}."
          remedy: pico outbox status says why. If its stream is missing, create it; rows that have waited an hour for one fail.
          runbook: docs/operate/recovery/delivery-alerts.md#picooutboxbehind

      - alert: PicoOutboxRowsFailed
        expr: max by (job) (max_over_time(pico_outbox_failed_rows{job="picomq"}[2m])) > 0
        labels:
          severity: warning
        annotations:
          summary: "At least {{ $value }} rows of the outbox have failed."
          remedy: pico outbox status prints their errors, and the statement that sends them again. Delete those that are not needed.
          runbook: docs/operate/recovery/delivery-alerts.md#picooutboxrowsfailed

  - name: picomq-latency
    rules:
      - alert: PicoAppendsSlow
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(pico_append_duration_seconds_bucket{job="picomq"}[5m]))) > 1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The slowest 1% of appends on {{ $labels.instance }} take {{ $value | humanizeDuration }} or more."
          remedy: If pico_wal_flush_duration_seconds is as high, the WAL's disk, bucket or database is slow. Otherwise add CPU or a node.
          runbook: docs/operate/recovery/alerts.md#picoappendsslow

      - alert: PicoEventLoopBusy
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(pico_event_loop_delay_seconds_bucket{job="picomq"}[5m]))) > 0.25
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "All work on {{ $labels.instance }} is delayed by up to {{ $value | humanizeDuration }}."
          remedy: Add a node, or remove the CPU limit or competing load. A node that stalls for the failover timeout is fenced.
          runbook: docs/operate/recovery/alerts.md#picoeventloopbusy

      - alert: PicoNodeSaturated
        expr: avg_over_time(pico_saturation_ratio{job="picomq"}[5m]) > 0.9
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its CPU capacity, so clients may be waiting."
          remedy: If all nodes are busy, add one. Otherwise look for a stream or a key that is too busy for one node.
          runbook: docs/operate/recovery/alerts.md#piconodesaturated

      # A segment may move between nodes, so the alert is for the cluster.
      - alert: PicoHotKey
        expr: sum by (job) (max_over_time(pico_topic_hot_keys{job="picomq"}[2m])) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: One key overloads a segment of an elastic topic, and no split can spread its records.
          remedy: pico topic describe names the key. Slow its producer down, or spread its records over several keys.
          runbook: docs/operate/recovery/alerts.md#picohotkey

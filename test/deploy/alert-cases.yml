# For `promtool test rules`. Each case lists all the alerts that fire during it, or at certain times.
rule_files:
  - ../../deploy/prometheus/alerts.yml
evaluation_interval: 1m

tests:
  - name: a busy cluster with one failover, after which the node returns
    interval: 1m
    input_series:
      - { series: 'pico_ready{job="picomq", instance="b"}', values: 1x70 }
      - { series: 'up{job="picomq", instance="a"}', values: 1 1 1 0 0 1x20 }
      - { series: 'pico_ready{job="picomq", instance="a"}', values: 1 1 1 stale _ 0 1x20 }
      - { series: 'process_start_time_seconds{job="picomq", instance="a"}', values: 1x4 300x20 }
      - { series: 'pico_http_errors_total{job="picomq", instance="b", code="unavailable"}', values: 0 0 0 9000x20 }
      - { series: 'pico_http_errors_total{job="picomq", instance="b", code="unknown_outcome"}', values: 0 0 0 200x20 }
      - { series: 'pico_http_errors_total{job="picomq", instance="b", code="not_found"}', values: 0+600x20 }
      - { series: 'pico_kafka_server_errors_total{job="picomq", instance="a", code="unavailable"}', values: 0 0 0 9000x20 }
      - { series: 'pico_kafka_server_errors_total{job="picomq", instance="a", code="unknown_outcome"}', values: 0 0 0 200x20 }
      - { series: 'pico_kafka_errors_total{job="picomq", instance="a", api="Fetch", error="NOT_LEADER_OR_FOLLOWER"}', values: 0+600x20 }
      - { series: 'pico_failing_subscriptions{job="picomq", instance="a"}', values: 0 0 1 1 1 0x20 }
      - { series: 'pico_subscription_longest_wait_seconds{job="picomq", instance="a"}', values: 0 0 50 110 170 0x20 }
      - { series: 'pico_unloaded_subscriptions{job="picomq", instance="b"}', values: 0 0 0 9000 100 0x20 }
      - { series: 'pico_disk_size_bytes{job="picomq", instance="a", path="/data"}', values: 1000x20 }
      - { series: 'pico_disk_available_bytes{job="picomq", instance="a", path="/data"}', values: 900-5x20 }
      - { series: 'pico_wal_table_bytes{job="picomq", instance="a"}', values: 2000000000x20 }
      - { series: 'pico_wal_table_vacuum_blocked_seconds{job="picomq", instance="a"}', values: 0+60x10 0x10 }
      - { series: 'pico_wal_stalled{job="picomq", instance="a"}', values: 0 0 1 0x20 }
      - { series: 'pico_upload_failures_total{job="picomq", instance="a"}', values: 0 0 5x20 }
      - { series: 'pico_wal_backlog_bytes{job="picomq", instance="a"}', values: 50x20 }
      - { series: 'pico_wal_backlog_limit_bytes{job="picomq", instance="a"}', values: 100x20 }
      - { series: 'pico_loop_last_success_timestamp_seconds{job="picomq", instance="a", loop="scrub"}', values: 0x20 }
      - { series: 'pico_loop_interval_seconds{job="picomq", instance="a", loop="scrub"}', values: 3600x20 }
      - { series: 'pico_scrub_findings{job="picomq", instance="a", finding="orphan"}', values: 3x20 }
      - { series: 'pico_tls_certificate_expiry_timestamp_seconds{job="picomq", instance="a"}', values: 2592000x20 }
      - { series: 'pico_append_duration_seconds_bucket{job="picomq", instance="a", le="0.064"}', values: 0+999x20 }
      - { series: 'pico_append_duration_seconds_bucket{job="picomq", instance="a", le="2.048"}', values: 0+1000x20 }
      - { series: 'pico_append_duration_seconds_bucket{job="picomq", instance="a", le="+Inf"}', values: 0+1000x20 }
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 20m
        exp_samples: []

  - name: one node never reaches a peer, and another does after a minute
    interval: 1m
    input_series:
      - { series: 'pico_ready{job="picomq", instance="a"}', values: 1x20 }
      - { series: 'pico_unreachable_peers{job="picomq", instance="a"}', values: 0 1x19 }
      - { series: 'pico_unreachable_peers{job="picomq", instance="b"}', values: 0 1 0x18 }
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="PicoPeerUnreachable"}', value: 1 }

  - name: the only node is down
    interval: 1m
    input_series:
      - { series: 'up{job="picomq", instance="a"}', values: 0x20 }
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="PicoNoNodeReady"}', value: 1 }
          - { labels: '{alertname="PicoNodeDown"}', value: 1 }

  - name: one node keeps restarting and never becomes ready
    interval: 1m
    input_series:
      - { series: 'pico_ready{job="picomq", instance="b"}', values: 1x70 }
      - { series: 'pico_ready{job="picomq", instance="a"}', values: 0x20 }
      - { series: 'process_start_time_seconds{job="picomq", instance="a"}', values: 0+60x20 }
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="PicoNotReady"}', value: 1 }
          - { labels: '{alertname="PicoRestarting"}', value: 1 }

  - name: the bucket is unavailable
    interval: 1m
    input_series:
      - { series: 'pico_ready{job="picomq", instance="b"}', values: 1x70 }
      - { series: 'pico_wal_stalled{job="picomq", instance="a"}', values: 1x20 }
      - { series: 'pico_http_errors_total{job="picomq", instance="a", code="unavailable"}', values: 0+600x20 }
      - { series: 'pico_http_errors_total{job="picomq", instance="a", code="durability"}', values: 0+60x20 }
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="PicoAppendsStalled"}', value: 1 }
          - { labels: '{alertname="PicoRefusing"}', value: 1 }
          - { labels: '{alertname="PicoFailing"}', value: 1 }

  - name: the database is unavailable
    interval: 1m
    input_series:
      - { series: 'pico_ready{job="picomq", instance="b"}', values: 1x70 }
      - { series: 'pico_wal_backlog_bytes{job="picomq", instance="a"}', values: 90x20 }
      - { series: 'pico_wal_backlog_limit_bytes{job="picomq", instance="a"}', values: 100x20 }
      - { series: 'pico_upload_failures_total{job="picomq", instance="a"}', values: 0+2x20 }
      - { series: 'pico_loop_last_success_timestamp_seconds{job="picomq", instance="a", loop="heartbeat"}', values: 0x20 }
      - { series: 'pico_loop_interval_seconds{job="picomq", instance="a", loop="heartbeat"}', values: 1x20 }
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="PicoBacklog"}', value: 1 }
          - { labels: '{alertname="PicoUploadsFail"}', value: 1 }
          - { labels: '{alertname="PicoLoopStopped"}', value: 1 }

  - name: data is corrupt
    interval: 1m
    input_series:
      - { series: 'pico_ready{job="picomq", instance="b"}', values: 1x70 }
      - { series: 'pico_scrub_findings{job="picomq", instance="a", finding="damaged"}', values: 1x20 }
      - { series: 'pico_http_errors_total{job="picomq", instance="a", code="corrupt"}', values: 0 0 1x20 }
      - { series: 'pico_state_differing_nodes{job="picomq", instance="a"}', values: 1x20 }
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="PicoRecordsLost"}', value: 1 }
          - { labels: '{alertname="PicoCorruptData"}', value: 1 }
          - { labels: '{alertname="PicoStatesDiffer"}', value: 1 }

  - name: lost records stay reported after a restart, until that node's next scrub finds none
    interval: 1m
    input_series:
      - { series: 'pico_ready{job="picomq", instance="b"}', values: 1x90 }
      - { series: 'pico_scrub_findings{job="picomq", instance="a", finding="missing"}', values: 1x4 stale _x60 0x10 }
      - { series: 'pico_scrub_last_success_timestamp_seconds{job="picomq", instance="a"}', values: 10x4 stale _x60 3960x10 }
      - { series: 'pico_scrub_findings{job="picomq", instance="b", finding="missing"}', values: 0x80 }
      - { series: 'pico_scrub_last_success_timestamp_seconds{job="picomq", instance="b"}', values: 5x80 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 60m
        exp_samples:
          - { labels: '{alertname="PicoRecordsLost"}', value: 1 }
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples: []

  - name: lost records stay reported after their node is gone, until a later scrub on another node
    interval: 1m
    input_series:
      - { series: 'pico_ready{job="picomq", instance="b"}', values: 1x90 }
      - { series: 'pico_scrub_findings{job="picomq", instance="a", finding="missing"}', values: 1x4 stale }
      - { series: 'pico_scrub_last_success_timestamp_seconds{job="picomq", instance="a"}', values: 10x4 stale }
      - { series: 'pico_scrub_findings{job="picomq", instance="b", finding="missing"}', values: _x66 0x10 }
      - { series: 'pico_scrub_last_success_timestamp_seconds{job="picomq", instance="b"}', values: _x66 3960x10 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 60m
        exp_samples:
          - { labels: '{alertname="PicoRecordsLost"}', value: 1 }
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples: []

  - name: one Kafka fetch meets corrupt data
    interval: 1m
    input_series:
      - { series: 'pico_ready{job="picomq", instance="b"}', values: 1x70 }
      - { series: 'pico_kafka_server_errors_total{job="picomq", instance="a", code="corrupt"}', values: 0 0 1x20 }
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="PicoCorruptData"}', value: 1 }

  - name: Kafka requests keep failing
    interval: 1m
    input_series:
      - { series: 'pico_ready{job="picomq", instance="b"}', values: 1x70 }
      - { series: 'pico_kafka_server_errors_total{job="picomq", instance="a", code="storage_failed"}', values: 0+30x20 }
      - { series: 'pico_kafka_server_errors_total{job="picomq", instance="a", code="unavailable"}', values: 0+600x20 }
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="PicoKafkaFailing"}', value: 2 }

  - name: wakes wait, and subscriptions are not loaded
    interval: 1m
    input_series:
      - { series: 'pico_ready{job="picomq", instance="b"}', values: 1x70 }
      - { series: 'pico_subscription_longest_wait_seconds{job="picomq", instance="a"}', values: 0+60x20 }
      - { series: 'pico_unloaded_subscriptions{job="picomq", instance="a"}', values: 300x20 }
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="PicoWakesWaiting"}', value: 1 }
          - { labels: '{alertname="PicoSubscriptionsNotRunning"}', value: 1 }

  - name: a subscription makes no progress
    interval: 1m
    input_series:
      - { series: 'pico_ready{job="picomq", instance="b"}', values: 1x70 }
      - { series: 'pico_failing_subscriptions{job="picomq", instance="a"}', values: 1x20 }
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="PicoSubscriptionFailing"}', value: 1 }

  - name: the store rejects deletes and exported files
    interval: 1m
    input_series:
      - { series: 'pico_ready{job="picomq", instance="b"}', values: 1x70 }
      - { series: 'pico_removal_refused_objects{job="picomq", instance="a"}', values: 4x70 }
      - { series: 'pico_failing_exports{job="picomq", instance="a"}', values: 1x70 }
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 65m
        exp_samples:
          - { labels: '{alertname="PicoDeletesRefused"}', value: 1 }
          - { labels: '{alertname="PicoExportFailing"}', value: 1 }

  - name: one queue is in trouble, and another only has old dead letters
    interval: 1m
    input_series:
      - { series: 'pico_ready{job="picomq", instance="b"}', values: 1x70 }
      - { series: 'pico_queue_metrics_truncated{job="picomq", instance="a"}', values: 0x20 }
      - { series: 'pico_queue_stalled{job="picomq", instance="a", queue="bad"}', values: 1x20 }
      - { series: 'pico_queue_oldest_age_seconds{job="picomq", instance="a", queue="bad"}', values: 3600+60x20 }
      - { series: 'pico_queue_messages{job="picomq", instance="a", queue="bad", state="dead"}', values: 0+1x20 }
      - { series: 'pico_queue_held_bytes{job="picomq", instance="a", queue="bad"}', values: 2000000000x20 }
      - { series: 'pico_queue_lost_messages{job="picomq", instance="a", queue="bad"}', values: 0+1x20 }
      - { series: 'pico_queue_messages{job="picomq", instance="a", queue="good", state="dead"}', values: 3x20 }
      - { series: 'pico_queue_messages{job="picomq", instance="a", queue="good", state="ready"}', values: 0+1x20 }
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="PicoQueueStalled"}', value: 1 }
          - { labels: '{alertname="PicoQueueHoldsStorage"}', value: 1 }
          - { labels: '{alertname="PicoQueueBehind"}', value: 1 }
          - { labels: '{alertname="PicoQueueDeadLetters"}', value: 1 }
          - { labels: '{alertname="PicoQueueLosingMessages"}', value: 1 }

  - name: the alert on producers goes by each node's own limit
    interval: 1m
    input_series:
      - { series: 'pico_producers_bytes{job="picomq", instance="small"}', values: 60x10 }
      - { series: 'pico_producers_limit_bytes{job="picomq", instance="small"}', values: 64x10 }
      - { series: 'pico_producers_bytes{job="picomq", instance="large"}', values: 60x10 }
      - { series: 'pico_producers_limit_bytes{job="picomq", instance="large"}', values: 128x10 }
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="PicoManyProducers", alertstate="firing"})
        eval_time: 6m
        exp_samples: [{ labels: '{instance="small"}', value: 1 }]

  - name: the alert on memory names a node that stays full or keeps filling up, but not one that is short or was full once
    interval: 1m
    input_series:
      - { series: 'pico_memory_level{job="picomq", instance="full"}', values: 2x8 }
      - { series: 'pico_memory_level{job="picomq", instance="returning"}', values: 2 1 2 1 2 1 2 1 2 }
      - { series: 'pico_memory_level{job="picomq", instance="short"}', values: 1x8 }
      - { series: 'pico_memory_level{job="picomq", instance="once"}', values: 1 1 1 1 1 1 2 1 1 }
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="PicoMemoryFull", alertstate="firing"})
        eval_time: 7m
        exp_samples: [{ labels: '{instance="full"}', value: 1 }, { labels: '{instance="returning"}', value: 1 }]

  - name: the alert on streams comes well before the capacity, and names only the node that is too small
    interval: 1m
    input_series:
      - { series: 'pico_streams{job="picomq", instance="small"}', values: 260000+6000x10 }
      - { series: 'pico_streams_capacity{job="picomq", instance="small"}', values: 393216x10 }
      - { series: 'pico_streams{job="picomq", instance="large"}', values: 260000+6000x10 }
      - { series: 'pico_streams_capacity{job="picomq", instance="large"}', values: 917504x10 }
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="PicoManyStreams"})
        eval_time: 2m
        exp_samples: []
      - expr: count by (instance) (ALERTS{alertname="PicoManyStreams", alertstate="firing"})
        eval_time: 9m
        exp_samples: [{ labels: '{instance="small"}', value: 1 }]

  - name: the alert on sleepers comes before the stall, and goes by the limit of the queue's node
    interval: 1m
    input_series:
      - { series: 'pico_queue_sleepers{job="picomq", instance="a", queue="growing"}', values: 75000+1000x10 }
      - { series: 'pico_queue_sleepers_limit{job="picomq", instance="a", queue="growing"}', values: 100000x10 }
      - { series: 'pico_queue_sleepers{job="picomq", instance="b", queue="roomy"}', values: 300000x10 }
      - { series: 'pico_queue_sleepers_limit{job="picomq", instance="b", queue="roomy"}', values: 400000x10 }
    promql_expr_test:
      - expr: count by (queue) (ALERTS{alertname="PicoQueueManySleepers"})
        eval_time: 4m
        exp_samples: []
      - expr: count by (queue) (ALERTS{alertname="PicoQueueManySleepers", alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{queue="growing"}', value: 1 }

  - name: the alert on ids comes before their limit
    interval: 1m
    input_series:
      - { series: 'pico_queue_unfinished_ids{job="picomq", instance="a", queue="growing"}', values: 750000+10000x10 }
      - { series: 'pico_queue_unfinished_ids_limit{job="picomq", instance="a", queue="growing"}', values: 1000000x10 }
    promql_expr_test:
      - expr: count by (queue) (ALERTS{alertname="PicoQueueManyIds"})
        eval_time: 4m
        exp_samples: []
      - expr: count by (queue) (ALERTS{alertname="PicoQueueManyIds", alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{queue="growing"}', value: 1 }

  - name: the alert on kept bytes names the group that is behind
    interval: 1m
    input_series:
      - { series: 'pico_queue_held_bytes{job="picomq", instance="a", queue="orders"}', values: 0x20 }
      - {
          series: 'pico_queue_unread_bytes{job="picomq", instance="a", queue="orders", kind="group", reader="audit"}',
          values: 2147483648x20,
        }
    alert_rule_test:
      - alertname: PicoQueueHoldsStorage
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning, queue: orders, kind: group, reader: audit }
            exp_annotations:
              summary: The queue orders keeps 2GiB of finished messages stored for the group audit.
              remedy: Let the group catch up, or run pico group delete if it is no longer used. pico queue describe has the details.
              runbook: docs/operate/recovery/delivery-alerts.md#picoqueueholdsstorage

  - name: a new queue has dead and lost messages at its first scrape, and its alerts last an hour, through a failover
    interval: 1m
    input_series:
      - { series: 'pico_ready{job="picomq", instance="b"}', values: 1x90 }
      - { series: 'pico_queue_metrics_truncated{job="picomq", instance="b"}', values: 0x80 }
      - { series: 'pico_queue_messages{job="picomq", instance="a", queue="new", state="dead"}', values: _ _ 1x5 stale }
      - { series: 'pico_queue_lost_messages{job="picomq", instance="a", queue="new"}', values: _ _ 1x5 stale }
      - { series: 'pico_queue_messages{job="picomq", instance="b", queue="new", state="dead"}', values: _x12 1x70 }
      - { series: 'pico_queue_lost_messages{job="picomq", instance="b", queue="new"}', values: _x12 1x70 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - { labels: '{alertname="PicoQueueDeadLetters"}', value: 1 }
          - { labels: '{alertname="PicoQueueLosingMessages"}', value: 1 }
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="PicoQueueDeadLetters"}', value: 1 }
          - { labels: '{alertname="PicoQueueLosingMessages"}', value: 1 }
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 60m
        exp_samples:
          - { labels: '{alertname="PicoQueueDeadLetters"}', value: 1 }
          - { labels: '{alertname="PicoQueueLosingMessages"}', value: 1 }
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 65m
        exp_samples: []

  - name: dead and lost messages increase during a failover
    interval: 1m
    input_series:
      - { series: 'pico_ready{job="picomq", instance="b"}', values: 1x90 }
      - { series: 'pico_queue_metrics_truncated{job="picomq", instance="b"}', values: 0x20 }
      - { series: 'pico_queue_messages{job="picomq", instance="a", queue="q", state="dead"}', values: 3x4 stale }
      - { series: 'pico_queue_lost_messages{job="picomq", instance="a", queue="q"}', values: 3x4 stale }
      - { series: 'pico_queue_messages{job="picomq", instance="b", queue="q", state="dead"}', values: _x7 4x10 }
      - { series: 'pico_queue_lost_messages{job="picomq", instance="b", queue="q"}', values: _x7 4x10 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="PicoQueueDeadLetters"}', value: 1 }
          - { labels: '{alertname="PicoQueueLosingMessages"}', value: 1 }

  - name: a redrive ends the alert for dead letters, and the next one raises it again
    interval: 1m
    input_series:
      - { series: 'pico_ready{job="picomq", instance="b"}', values: 1x90 }
      - { series: 'pico_queue_metrics_truncated{job="picomq", instance="b"}', values: 0x20 }
      - { series: 'pico_queue_messages{job="picomq", instance="b", queue="q", state="dead"}', values: 5 6x4 0x4 1x5 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - { labels: '{alertname="PicoQueueDeadLetters"}', value: 1 }
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 13m
        exp_samples:
          - { labels: '{alertname="PicoQueueDeadLetters"}', value: 1 }

  - name: a queue with old dead and lost messages moves in a failover, a rolling restart and a long outage
    interval: 1m
    input_series:
      - { series: 'pico_ready{job="picomq", instance="b"}', values: 1x90 }
      - { series: 'pico_queue_metrics_truncated{job="picomq", instance="a"}', values: 0x4 stale _ 0x10 stale _x60 0x10 }
      - { series: 'pico_queue_metrics_truncated{job="picomq", instance="b"}', values: 0x11 stale _ 0x3 stale }
      - { series: 'pico_queue_messages{job="picomq", instance="a", queue="q", state="dead"}', values: 3x4 stale _x7 3x4 stale _x62 3x5 }
      - { series: 'pico_queue_lost_messages{job="picomq", instance="a", queue="q"}', values: 3x4 stale _x7 3x4 stale _x62 3x5 }
      - { series: 'pico_queue_messages{job="picomq", instance="b", queue="q", state="dead"}', values: _x7 3x4 stale }
      - { series: 'pico_queue_lost_messages{job="picomq", instance="b", queue="q"}', values: _x7 3x4 stale }
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 85m
        exp_samples: []

  - name: among more queues than always have metrics, one with old dead and lost messages comes into use
    interval: 1m
    input_series:
      - { series: 'pico_ready{job="picomq", instance="b"}', values: 1x90 }
      - { series: 'pico_queue_metrics_truncated{job="picomq", instance="b"}', values: 1x4 stale 0 1x20 }
      - { series: 'pico_queue_messages{job="picomq", instance="b", queue="q", state="dead"}', values: _x7 3x10 }
      - { series: 'pico_queue_lost_messages{job="picomq", instance="b", queue="q"}', values: _x7 3x10 }
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 20m
        exp_samples: []

  - name: a node is overloaded
    interval: 1m
    input_series:
      - { series: 'pico_ready{job="picomq", instance="b"}', values: 1x70 }
      - { series: 'pico_append_duration_seconds_bucket{job="picomq", instance="a", le="1.024"}', values: 0+900x20 }
      - { series: 'pico_append_duration_seconds_bucket{job="picomq", instance="a", le="2.048"}', values: 0+1000x20 }
      - { series: 'pico_append_duration_seconds_bucket{job="picomq", instance="a", le="+Inf"}', values: 0+1000x20 }
      - { series: 'pico_event_loop_delay_seconds_bucket{job="picomq", instance="a", le="0.256"}', values: 0+500x20 }
      - { series: 'pico_event_loop_delay_seconds_bucket{job="picomq", instance="a", le="0.512"}', values: 0+600x20 }
      - { series: 'pico_event_loop_delay_seconds_bucket{job="picomq", instance="a", le="+Inf"}', values: 0+600x20 }
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="PicoAppendsSlow"}', value: 1 }
          - { labels: '{alertname="PicoEventLoopBusy"}', value: 1 }

  - name: a hot key saturates one node after another, and a short burst does not count
    interval: 1m
    input_series:
      - { series: 'pico_ready{job="picomq", instance="b"}', values: 1x40 }
      - { series: 'pico_topic_hot_keys{job="picomq", instance="a"}', values: 1x5 0x34 }
      - { series: 'pico_topic_hot_keys{job="picomq", instance="b"}', values: 0x5 1x34 }
      - { series: 'pico_saturation_ratio{job="picomq", instance="a"}', values: 1x5 0.3x34 }
      - { series: 'pico_saturation_ratio{job="picomq", instance="b"}', values: 0.3x5 1x34 }
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="PicoHotKey"}', value: 1 }
          - { labels: '{alertname="PicoNodeSaturated"}', value: 1 }

  - name: a disk fills steadily
    interval: 1m
    input_series:
      - { series: 'pico_ready{job="picomq", instance="b"}', values: 1x70 }
      - { series: 'pico_disk_size_bytes{job="picomq", instance="a", path="/data"}', values: 1000x20 }
      - { series: 'pico_disk_available_bytes{job="picomq", instance="a", path="/data"}', values: 400-2x20 }
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="PicoDiskFillingUp"}', value: 1 }

  - name: a disk is full
    interval: 1m
    input_series:
      - { series: 'pico_ready{job="picomq", instance="b"}', values: 1x70 }
      - { series: 'pico_disk_size_bytes{job="picomq", instance="a", path="/data"}', values: 1000x20 }
      - { series: 'pico_disk_available_bytes{job="picomq", instance="a", path="/data"}', values: 0x20 }
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="PicoDiskFull"}', value: 1 }
          - { labels: '{alertname="PicoDiskLow"}', value: 1 }

  - name: a transaction stays open in the WAL's database
    interval: 1m
    input_series:
      - { series: 'pico_ready{job="picomq", instance="b"}', values: 1x70 }
      - { series: 'pico_wal_table_bytes{job="picomq", instance="a"}', values: 0+10000000x20 }
      - { series: 'pico_wal_table_vacuum_blocked_seconds{job="picomq", instance="a"}', values: 0+60x20 }
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="PicoWalTableBloated"}', value: 1 }

  - name: the certificate expires in three days
    interval: 1m
    input_series:
      - { series: 'pico_ready{job="picomq", instance="b"}', values: 1x70 }
      - { series: 'pico_tls_certificate_expiry_timestamp_seconds{job="picomq", instance="a"}', values: 259200x20 }
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="PicoCertificateExpiring"}', value: 1 }

  - name: one group falls behind, beside an abandoned one and one that keeps catching up
    interval: 1m
    input_series:
      - { series: 'pico_ready{job="picomq", instance="b"}', values: 1x70 }
      - { series: 'pico_group_lag_records{job="picomq", instance="a", group="slow"}', values: 0+100x60 }
      - { series: 'pico_group_members{job="picomq", instance="a", group="slow"}', values: 2x60 }
      - { series: 'pico_group_lag_records{job="picomq", instance="a", group="abandoned"}', values: 0+100x60 }
      - { series: 'pico_group_members{job="picomq", instance="a", group="abandoned"}', values: 1 1 0x58 }
      - { series: 'pico_group_lag_records{job="picomq", instance="a", group="bursts"}', values: 0+900x14 0+900x14 0+900x14 0+900x14 }
      - { series: 'pico_group_members{job="picomq", instance="a", group="bursts"}', values: 1x60 }
    promql_expr_test:
      - expr: count by (alertname, group) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 60m
        exp_samples:
          - { labels: '{alertname="PicoGroupFallingBehind", group="slow"}', value: 1 }

  - name: a group without members falls behind, and a service dies, beside groups that need nobody
    interval: 1m
    input_series:
      - { series: 'pico_ready{job="picomq", instance="b"}', values: 1x130 }
      - { series: 'pico_group_lag_records{job="picomq", instance="a", group="assign"}', values: 0+100x120 }
      - { series: 'pico_group_members{job="picomq", instance="a", group="assign"}', values: 0x120 }
      - { series: 'pico_group_live{job="picomq", instance="a", group="assign"}', values: 1x120 }
      - { series: 'pico_group_lag_records{job="picomq", instance="a", group="died"}', values: 0x30 0+100x90 }
      - { series: 'pico_group_members{job="picomq", instance="a", group="died"}', values: 2x30 0x90 }
      - { series: 'pico_group_live{job="picomq", instance="a", group="died"}', values: 1x40 0x80 }
      - { series: 'pico_group_lag_records{job="picomq", instance="a", group="console-consumer-7"}', values: 0x50 0+100x70 }
      - { series: 'pico_group_live{job="picomq", instance="a", group="console-consumer-7"}', values: 1x60 0x60 }
      - { series: 'pico_group_lag_records{job="picomq", instance="a", group="tried"}', values: 0x5 0+100x115 }
      - { series: 'pico_group_live{job="picomq", instance="a", group="tried"}', values: 1x15 0x105 }
      - { series: 'pico_group_lag_records{job="picomq", instance="a", group="finished"}', values: 0x120 }
      - { series: 'pico_group_live{job="picomq", instance="a", group="finished"}', values: 1x60 0x60 }
    promql_expr_test:
      - expr: count by (alertname, group) (max_over_time(ALERTS{alertstate="firing"}[3h]))
        eval_time: 120m
        exp_samples:
          - { labels: '{alertname="PicoGroupFallingBehind", group="assign"}', value: 1 }
          - { labels: '{alertname="PicoGroupStopped", group="died"}', value: 1 }

  - name: Kafka groups have partitions without a commit, and only some of those get new records
    interval: 1m
    input_series:
      - { series: 'pico_ready{job="picomq", instance="b"}', values: 1x130 }
      - { series: 'pico_group_lag_records{job="picomq", instance="a", group="latest"}', values: 0x120 }
      - { series: 'pico_group_records_without_commit{job="picomq", instance="a", group="latest"}', values: 500x120 }
      - { series: 'pico_group_live{job="picomq", instance="a", group="latest"}', values: 1x120 }
      - { series: 'pico_group_lag_records{job="picomq", instance="a", group="finished"}', values: 0x120 }
      - { series: 'pico_group_records_without_commit{job="picomq", instance="a", group="finished"}', values: 500x120 }
      - { series: 'pico_group_live{job="picomq", instance="a", group="finished"}', values: 1x60 0x60 }
      - { series: 'pico_group_lag_records{job="picomq", instance="a", group="hanging"}', values: 0x120 }
      - { series: 'pico_group_records_without_commit{job="picomq", instance="a", group="hanging"}', values: 500+100x120 }
      - { series: 'pico_group_live{job="picomq", instance="a", group="hanging"}', values: 1x120 }
      - { series: 'pico_group_lag_records{job="picomq", instance="a", group="died"}', values: 0x120 }
      - { series: 'pico_group_records_without_commit{job="picomq", instance="a", group="died"}', values: 500x40 500+100x80 }
      - { series: 'pico_group_live{job="picomq", instance="a", group="died"}', values: 1x40 0x80 }
      - { series: 'pico_group_lag_records{job="picomq", instance="a", group="console-consumer-7"}', values: 0x120 }
      - { series: 'pico_group_records_without_commit{job="picomq", instance="a", group="console-consumer-7"}', values: 500+100x120 }
      - { series: 'pico_group_live{job="picomq", instance="a", group="console-consumer-7"}', values: 1x60 0x60 }
    promql_expr_test:
      - expr: count by (alertname, group) (max_over_time(ALERTS{alertstate="firing"}[3h]))
        eval_time: 120m
        exp_samples:
          - { labels: '{alertname="PicoGroupNotCommitting", group="hanging"}', value: 1 }
          - { labels: '{alertname="PicoGroupStopped", group="died"}', value: 1 }

  - name: a rolling restart adds an outbox, its relay moves to another node, and its database restarts
    interval: 1m
    input_series:
      - { series: 'pico_ready{job="picomq", instance="a"}', values: 1x60 }
      - { series: 'pico_ready{job="picomq", instance="b"}', values: 1x60 }
      - { series: 'pico_outbox_relay_active{job="picomq", instance="a"}', values: 0 1x19 0x40 }
      - { series: 'pico_outbox_relay_active{job="picomq", instance="b"}', values: _x10 0x12 1x37 }
      - { series: 'pico_outbox_database_up{job="picomq", instance="a"}', values: _ 1x19 stale }
      - { series: 'pico_outbox_database_up{job="picomq", instance="b"}', values: _x23 1x10 0 0 1x24 }
      - { series: 'pico_outbox_oldest_age_seconds{job="picomq", instance="a"}', values: _ 0x19 stale }
      - { series: 'pico_outbox_oldest_age_seconds{job="picomq", instance="b"}', values: _x23 120 0x36 }
      - { series: 'pico_outbox_failed_rows{job="picomq", instance="a"}', values: _ 0x19 stale }
      - { series: 'pico_outbox_failed_rows{job="picomq", instance="b"}', values: _x23 0x37 }
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 60m
        exp_samples: []

  - name: the lease holder has no outbox, although another node has
    interval: 1m
    input_series:
      - { series: 'pico_ready{job="picomq", instance="a"}', values: 1x40 }
      - { series: 'pico_ready{job="picomq", instance="b"}', values: 1x40 }
      - { series: 'pico_outbox_relay_active{job="picomq", instance="a"}', values: 0x40 }
    promql_expr_test:
      - expr: count by (alertname, instance) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="PicoOutboxNotRelayed"}', value: 1 }
          - { labels: '{alertname="PicoOutboxFlagMissing", instance="b"}', value: 1 }

  - name: the relay cannot reach the application's database
    interval: 1m
    input_series:
      - { series: 'pico_ready{job="picomq", instance="a"}', values: 1x20 }
      - { series: 'pico_outbox_relay_active{job="picomq", instance="a"}', values: 1x20 }
      - { series: 'pico_outbox_database_up{job="picomq", instance="a"}', values: 1 1 0x18 }
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="PicoOutboxDatabaseFailing"}', value: 1 }

  - name: rows of the outbox wait for a missing stream, and others have failed
    interval: 1m
    input_series:
      - { series: 'pico_ready{job="picomq", instance="a"}', values: 1x20 }
      - { series: 'pico_outbox_relay_active{job="picomq", instance="a"}', values: 1x20 }
      - { series: 'pico_outbox_database_up{job="picomq", instance="a"}', values: 1x20 }
      - { series: 'pico_outbox_oldest_age_seconds{job="picomq", instance="a"}', values: 0+60x20 }
      - { series: 'pico_outbox_failed_rows{job="picomq", instance="a"}', values: 0x5 3x15 }
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="PicoOutboxBehind"}', value: 1 }
          - { labels: '{alertname="PicoOutboxRowsFailed"}', value: 1 }

  - name: a column loses values while both nodes restart, and is then widened
    interval: 1m
    input_series:
      - {
          series: 'pico_column_misfits{job="picomq", instance="a", stream="/orders", column="price"}',
          values: 1200x10 stale _ 1200x10 stale,
        }
      - {
          series: 'pico_column_misfits{job="picomq", instance="b", stream="/orders", column="price"}',
          values: 1200x10 stale _ 1200x10 stale,
        }
    promql_expr_test:
      - expr: count by (alertname, stream, column) (ALERTS{alertstate="firing", alertname="PicoColumnLosesValues"})
        eval_time: 12m
        exp_samples:
          - { labels: '{alertname="PicoColumnLosesValues", stream="/orders", column="price"}', value: 1 }
      - expr: ALERTS{alertname="PicoColumnLosesValues"}
        eval_time: 30m
        exp_samples: []

  - name: background work is stuck
    interval: 1m
    input_series:
      - { series: 'pico_ready{job="picomq", instance="a"}', values: 1x200 }
      - { series: 'pico_loop_interval_seconds{job="picomq", instance="a", loop="mirror"}', values: 1x200 }
      - { series: 'pico_retention_failing_streams{job="picomq", instance="a"}', values: 300x200 }
      - { series: 'pico_cleaner_failing_streams{job="picomq", instance="b"}', values: 2x200 }
      - { series: 'pico_compaction_unusable_objects{job="picomq", instance="a"}', values: 1x200 }
      - { series: 'pico_scrub_failed{job="picomq", instance="a"}', values: 1x200 }
      - { series: 'pico_lease_held{job="picomq", instance="a"}', values: 1x200 }
      - { series: 'pico_table_failures_total{job="picomq", instance="a"}', values: 0+1x200 }
      - { series: 'pico_transactions_overdue{job="picomq", instance="a"}', values: 1x200 }
      - { series: 'pico_unresponsive_queues{job="picomq", instance="a"}', values: 300x200 }
      - { series: 'pico_unresponsive_groups{job="picomq", instance="b"}', values: 1x200 }
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[4h]))
        eval_time: 200m
        exp_samples:
          - { labels: '{alertname="PicoLoopNeverSucceeded"}', value: 1 }
          - { labels: '{alertname="PicoCleanupFailing"}', value: 2 }
          - { labels: '{alertname="PicoObjectsUnusable"}', value: 1 }
          - { labels: '{alertname="PicoScrubFailing"}', value: 1 }
          - { labels: '{alertname="PicoTableUpkeepFailing"}', value: 1 }
          - { labels: '{alertname="PicoTransactionsStuck"}', value: 1 }
          - { labels: '{alertname="PicoCoordinatorsUnresponsive"}', value: 2 }

  - name: background work recovers from a short outage, and retention is paused
    interval: 1m
    input_series:
      - { series: 'pico_ready{job="picomq", instance="a"}', values: 1x200 }
      - { series: 'pico_loop_interval_seconds{job="picomq", instance="a", loop="retention"}', values: 1x200 }
      - { series: 'pico_loop_interval_seconds{job="picomq", instance="a", loop="mirror"}', values: 1x200 }
      - { series: 'pico_loop_last_success_timestamp_seconds{job="picomq", instance="a", loop="mirror"}', values: _x5 300+60x195 }
      - { series: 'pico_retention_failing_streams{job="picomq", instance="a"}', values: 300x5 0x195 }
      - { series: 'pico_scrub_failed{job="picomq", instance="a"}', values: 1x60 0x140 }
      - { series: 'pico_lease_held{job="picomq", instance="a"}', values: 1x200 }
      - { series: 'pico_table_failures_total{job="picomq", instance="a"}', values: 0+1x5 5x195 }
      - { series: 'pico_transactions_overdue{job="picomq", instance="a"}', values: 1x2 0x198 }
      - { series: 'pico_unresponsive_queues{job="picomq", instance="a"}', values: 300x5 0x195 }
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[4h]))
        eval_time: 200m
        exp_samples: []

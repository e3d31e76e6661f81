/**
 * The table of a node's metrics, which `docs/reference/metrics.md` explains. Names follow the Prometheus conventions: base units,
 * `_total` for counters, and the standard `process_` names. Label values come from fixed sets or a bounded number of
 * groups, queues and columns, so the size of a scrape does not depend on the streams.
 */

import { ERROR_CODES, type RequestStats, STATUS_CLASSES } from "../../../api/http/server/request-stats.ts";
import { MEMORY_LEVELS } from "../../../domain/memory/memory-level.ts";
import { streamCapacityOf } from "../../../domain/memory/stream-capacity.ts";
import { STORE_OPERATIONS, type StoreCallStats } from "../../../io/storage/metered-object-store.ts";
import type { LoopStats } from "../../../lib/telemetry/loop-stats.ts";
import {
  coreCounter,
  coreGauge,
  coreHistogram,
  counter,
  gauge,
  histogram,
  type Labels,
  labelled,
  type MetricDefinition,
  type Value,
} from "./metric.ts";
import type { CoreStats, NodeStats } from "./node-stats.ts";
import { OUTBOX_METRICS } from "./outbox-metrics.ts";
import { QUEUE_METRICS } from "./queue-metrics.ts";
import { SPACE_METRICS } from "./space-metrics.ts";
import { SQS_METRICS } from "./sqs-metrics.ts";
import { TRANSACTION_METRICS } from "./transaction-metrics.ts";

function perProtocol(stats: NodeStats, values: (traffic: RequestStats) => readonly Value[]): Value[] {
  return Object.entries(stats.traffic).flatMap(([protocol, traffic]) =>
    values(traffic).map(({ labels, value }) => ({ labels: { protocol, ...labels }, value })),
  );
}

function perCache(stats: NodeStats, read: (cache: CoreStats["caches"]["log"]) => number): Value[] {
  return Object.entries(stats.core?.caches ?? {}).map(([cache, cacheStats]) => ({ labels: { cache }, value: read(cacheStats) }));
}

function perLoop(stats: NodeStats, read: (loop: LoopStats) => number | null): Value[] {
  return (stats.core?.loops ?? []).flatMap((loop) => {
    const value = read(loop);
    return value === null ? [] : [{ labels: { loop: loop.name }, value }];
  });
}

const seconds = (ms: number) => ms / 1000;
const flag = (isSet: boolean) => (isSet ? 1 : 0);

const REQUESTS: readonly MetricDefinition[] = [
  labelled("counter", "pico_http_requests_total", "Requests served", ["protocol", "operation", "status"], (stats) =>
    perProtocol(stats, ({ operations }) =>
      [...operations].flatMap(([operation, { responses }]) =>
        STATUS_CLASSES.map((status) => ({ labels: { operation, status }, value: responses[status] })),
      ),
    ),
  ),
  labelled("counter", "pico_http_errors_total", "Requests that returned an error, by error code", ["protocol", "code"], (stats) =>
    perProtocol(stats, (traffic) => ERROR_CODES.map((code) => ({ labels: { code }, value: traffic.errorCount(code) }))),
  ),
  {
    type: "histogram",
    name: "pico_http_request_duration_seconds",
    help: "Time from request headers to response headers, including the wait of a live read",
    labels: ["protocol", "operation"],
    read: ({ traffic }) =>
      Object.entries(traffic).flatMap(([protocol, { operations }]) =>
        [...operations].map(([operation, { durations }]) => ({ labels: { protocol, operation }, durations })),
      ),
  },
  labelled("counter", "pico_shared_append_entries_total", "Entries of requests that append to many streams", ["outcome"], ({ traffic }) =>
    Object.entries(traffic.pico.entryCounts).map(([outcome, value]) => ({ labels: { outcome }, value })),
  ),
  labelled(
    "counter",
    "pico_limited_requests_total",
    "Requests that a token's limit rejected or throttled",
    ["limit"],
    ({ limitedCounts }) => Object.entries(limitedCounts ?? {}).map(([limit, value]) => ({ labels: { limit }, value })),
  ),
  labelled("gauge", "pico_live_readers", "Open live reads", ["protocol", "kind"], (stats) => [
    ...perProtocol(stats, ({ longPollCount, eventStreamCount }) => [
      { labels: { kind: "long_poll" }, value: longPollCount },
      { labels: { kind: "sse" }, value: eventStreamCount },
    ]),
    { labels: { protocol: "sqs", kind: "long_poll" }, value: stats.sqs.longPollCount },
  ]),
];

const KAFKA: readonly MetricDefinition[] = [
  gauge("pico_kafka_connections", "Open Kafka connections", ({ kafka }) => kafka.connectionCount),
  gauge("pico_kafka_fetch_session_partitions", "Partitions in Kafka fetch sessions", ({ kafka }) => kafka.fetches.sessionPartitionCount),
  labelled("counter", "pico_kafka_fetch_limits_total", "Times that a Kafka fetch reached a limit", ["limit"], ({ kafka }) =>
    Object.entries(kafka.fetches.limitCounts).map(([limit, value]) => ({ labels: { limit }, value })),
  ),
  labelled("counter", "pico_kafka_fetched_bytes_total", "Bytes of records fetched, by the consumer's zone", ["zone"], ({ kafka }) =>
    Object.entries(kafka.fetches.bytesByZone).map(([zone, value]) => ({ labels: { zone }, value })),
  ),
  labelled("counter", "pico_kafka_closed_connections_total", "Kafka connections that the node closed or refused", ["reason"], ({ kafka }) =>
    Object.entries(kafka.closes).map(([reason, value]) => ({ labels: { reason }, value })),
  ),
  labelled("counter", "pico_kafka_requests_total", "Kafka requests served", ["api"], ({ kafka }) =>
    [...kafka.apis].map(([api, { requestCount }]) => ({ labels: { api }, value: requestCount })),
  ),
  labelled("counter", "pico_kafka_errors_total", "Kafka responses that contained an error, by error", ["api", "error"], ({ kafka }) =>
    [...kafka.apis].flatMap(([api, { errors }]) => [...errors].map(([error, value]) => ({ labels: { api, error }, value }))),
  ),
  labelled("counter", "pico_kafka_server_errors_total", "Failures of the server in Kafka requests, by error code", ["code"], ({ kafka }) =>
    [...kafka.serverErrors].map(([code, value]) => ({ labels: { code }, value })),
  ),
  {
    type: "histogram",
    name: "pico_kafka_request_duration_seconds",
    help: "Time from the start of a Kafka request to its response, including the wait of a fetch or a join",
    labels: ["api"],
    read: ({ kafka }) => [...kafka.apis].map(([api, { durations }]) => ({ labels: { api }, durations })),
  },
  counter("pico_kafka_received_bytes_total", "Bytes received from Kafka clients", ({ kafka }) => kafka.receivedBytes),
  counter("pico_kafka_sent_bytes_total", "Bytes sent to Kafka clients", ({ kafka }) => kafka.sentBytes),
];

const STREAMS: readonly MetricDefinition[] = [
  histogram("pico_append_duration_seconds", "Time from accepting an append until it is durable", ({ streams }) => streams.appends),
  counter("pico_appended_records_total", "Records appended, without those of hidden streams", ({ streams }) => streams.appendRecords),
  counter("pico_appended_bytes_total", "Key, body and header bytes of records appended", ({ streams }) => streams.appendBytes),
  histogram("pico_read_duration_seconds", "Time to read a page of records", ({ streams }) => streams.reads),
  counter("pico_read_records_total", "Records in pages built for readers", ({ streams }) => streams.readRecords),
  counter("pico_read_bytes_total", "Key, body and header bytes in pages built for readers", ({ streams }) => streams.readBytes),
  coreGauge(
    "pico_streams",
    "Streams in the cluster, including the segments of topics, and deleted streams that are retained for their forks",
    ({ streamCount }) => streamCount,
  ),
  gauge("pico_streams_capacity", "Streams that fit this node's memory limit; more may be refused", ({ memoryLimitBytes, core }) =>
    memoryLimitBytes === null ? null : streamCapacityOf(memoryLimitBytes, core),
  ),
  coreGauge("pico_open_streams", "Streams in use on this node", ({ openCount }) => openCount),
  coreGauge(
    "pico_producers",
    "Producers that the streams in use remember, counted once for each stream or partition",
    ({ producers }) => producers.count,
  ),
  coreGauge("pico_producers_bytes", "Estimated memory of the remembered producers", ({ producers }) => producers.bytes),
  coreGauge(
    "pico_producers_limit_bytes",
    "Memory of the remembered producers above which idle ones are forgotten",
    ({ producers }) => producers.bytesMax,
  ),
  coreCounter(
    "pico_producers_forgotten_total",
    "Idle producers that were forgotten to save memory, or at the limit of their stream",
    ({ producers }) => producers.forgottenCount,
  ),
  coreGauge("pico_expiring_streams", "Streams whose expiry deadlines this node tracks", ({ watchedCount }) => watchedCount),
  coreGauge("pico_retention_streams", "Streams with retention that this node trims", ({ retention }) => retention.watchedCount),
  coreGauge("pico_retention_failing_streams", "Streams that this node fails to trim", ({ retention }) => retention.failingCount),
  coreCounter("pico_retention_checks_total", "Checks of a stream against its retention", ({ retention }) => retention.checkCount),
  coreCounter("pico_retention_trims_total", "Trims by retention", ({ retention }) => retention.trimCount),
  coreCounter("pico_retention_trimmed_records_total", "Records trimmed by retention", ({ retention }) => retention.trimmedRecords),
  coreGauge("pico_cleaner_streams", "Compacted streams and partitions in the cluster", ({ cleaner }) => cleaner.streamCount),
  coreGauge("pico_cleaner_failing_streams", "Streams that this node fails to compact", ({ cleaner }) => cleaner.failingCount),
  coreCounter("pico_cleaner_passes_total", "Completed passes over a compacted stream", ({ cleaner }) => cleaner.passCount),
  coreCounter("pico_cleaner_removed_records_total", "Records removed by compaction", ({ cleaner }) => cleaner.removedRecords),
  coreCounter("pico_cleaner_read_bytes_total", "Bytes of records that the cleaner has read", ({ cleaner }) => cleaner.bytesRead),
  coreCounter(
    "pico_cleaner_written_bytes_total",
    "Bytes of data objects that the cleaner has written",
    ({ cleaner }) => cleaner.bytesWritten,
  ),
  coreCounter("pico_thinning_passes_total", "Completed passes that thinned a queue's source", ({ thinning }) => thinning.passCount),
  coreCounter("pico_thinning_failures_total", "Failed attempts to thin a queue's source", ({ thinning }) => thinning.failureCount),
  coreCounter("pico_thinning_discarded_total", "Thinning passes discarded as outdated", ({ thinning }) => thinning.discardedCount),
  coreCounter("pico_thinning_removed_records_total", "Finished jobs removed by thinning", ({ thinning }) => thinning.removedRecords),
  coreCounter("pico_thinning_read_bytes_total", "Bytes of records that thinning has read", ({ thinning }) => thinning.bytesRead),
  coreCounter("pico_thinning_written_bytes_total", "Bytes of data objects written by thinning", ({ thinning }) => thinning.bytesWritten),
  coreGauge("pico_held_requests", "Requests waiting for the failover of their stream's owner", ({ heldCount }) => heldCount),
  coreGauge("pico_parked_reads", "Live reads waiting for a record", ({ waiterCount }) => waiterCount),
];

const TOPICS: readonly MetricDefinition[] = [
  coreGauge("pico_topics", "Partitioned and elastic topics in the cluster", ({ topics }) => topics.count),
  labelled("gauge", "pico_topic_segments", "Segments and partitions of all topics in the cluster", ["state"], ({ core }) =>
    Object.entries(core?.topics.segments ?? {}).map(([state, value]) => ({ labels: { state }, value })),
  ),
  coreGauge(
    "pico_topic_hot_keys",
    "Overloaded segments of this node in which one key carries more than half of the load",
    ({ hotKeyCount }) => hotKeyCount,
  ),
  coreCounter("pico_topic_splits_total", "Segments that this node split", ({ reshapes }) => reshapes.split),
  coreCounter("pico_topic_merges_total", "Pairs of segments that this node merged", ({ reshapes }) => reshapes.merge),
  coreCounter(
    "pico_topic_skipped_reshapes_total",
    "Requested splits and merges that this node skipped",
    ({ reshapes }) => reshapes.skipped,
  ),
];

const GROUPS: readonly MetricDefinition[] = [
  labelled("gauge", "pico_group_lag_records", "Records that a group has not committed", ["group"], ({ groups }) =>
    groups.groups.flatMap(({ group, lag }) => (lag === null ? [] : [{ labels: { group }, value: lag }])),
  ),
  labelled(
    "gauge",
    "pico_group_records_without_commit",
    "Records of the partitions in which a Kafka group has no commit",
    ["group"],
    ({ groups }) =>
      groups.groups.flatMap(({ group, recordsWithoutCommit: value }) => (value === undefined ? [] : [{ labels: { group }, value }])),
  ),
  labelled("gauge", "pico_group_members", "Members of a group", ["group"], ({ groups }) =>
    groups.groups.map(({ group, memberCount }) => ({ labels: { group }, value: memberCount })),
  ),
  labelled("gauge", "pico_group_live", "1 if a group has members, or keeps committing without any", ["group"], ({ groups }) =>
    groups.groups.map(({ group, isLive }) => ({ labels: { group }, value: Number(isLive) })),
  ),
  gauge("pico_unresponsive_groups", "Groups on this node whose lag could not be sampled", ({ core, groups }) =>
    core === null ? null : groups.unresponsiveCount,
  ),
  gauge("pico_group_metrics_truncated", "1 if some idle groups have no metrics", ({ core, groups }) =>
    core === null ? null : Number(groups.isTruncated),
  ),
];

const SUBSCRIPTIONS: readonly MetricDefinition[] = [
  coreGauge("pico_subscriptions", "Subscriptions that run on this node", ({ subscriptions }) => subscriptions.runningCount),
  coreGauge(
    "pico_failing_subscriptions",
    "Subscriptions on this node whose last delivery failed, or that make no progress",
    ({ subscriptions }) => subscriptions.failingCount,
  ),
  coreGauge(
    "pico_waiting_subscriptions",
    "Subscriptions on this node whose wakes are due, but wait for memory or for the store",
    ({ subscriptions }) => subscriptions.waitingCount,
  ),
  coreGauge(
    "pico_subscription_longest_wait_seconds",
    "How long the oldest of those wakes has waited",
    ({ subscriptions }) => subscriptions.longestWaitMs / 1000,
  ),
  coreGauge(
    "pico_unloaded_subscriptions",
    "Subscriptions that are not running, although this node owns them or no node does",
    ({ subscriptions }) => subscriptions.unloadedCount,
  ),
  coreCounter(
    "pico_subscription_wakes_total",
    "Wakes that a webhook or wake stream accepted",
    ({ subscriptions }) => subscriptions.attempts.delivered,
  ),
  coreCounter(
    "pico_subscription_failures_total",
    "Failed attempts to deliver a wake",
    ({ subscriptions }) => subscriptions.attempts.failed,
  ),
];

const PAYLOADS: readonly MetricDefinition[] = [
  coreCounter("pico_payload_reservations_total", "Payloads reserved", ({ payloads }) => payloads.reservedCount),
  coreCounter("pico_payload_reserved_bytes_total", "Size of the payloads reserved", ({ payloads }) => payloads.reservedBytes),
  coreCounter("pico_payload_uploaded_bytes_total", "Payload bytes uploaded through this node", ({ payloads }) => payloads.uploadedBytes),
  coreCounter(
    "pico_payload_downloaded_bytes_total",
    "Payload bytes downloaded through this node",
    ({ payloads }) => payloads.downloadedBytes,
  ),
  coreCounter(
    "pico_payload_hashed_bytes_total",
    "Payload bytes read to verify an append, because the store reported no SHA-256",
    ({ payloads }) => payloads.hashedBytes,
  ),
  coreCounter(
    "pico_payload_deletes_total",
    "Payloads whose deletion the store confirmed",
    ({ payloadSweeps }) => payloadSweeps.deletedCount,
  ),
  coreCounter("pico_payload_deleted_bytes_total", "Size of the payloads deleted", ({ payloadSweeps }) => payloadSweeps.deletedBytes),
  coreCounter(
    "pico_payload_delete_failures_total",
    "Deletes of payloads that the store rejected or did not confirm",
    ({ payloadSweeps }) => payloadSweeps.failureCount,
  ),
  coreGauge(
    "pico_failing_payload_sweeps",
    "Streams and topics whose last sweep of payloads failed",
    ({ payloadSweeps }) => payloadSweeps.failingScopeCount,
  ),
];

const ERASURES: readonly MetricDefinition[] = [
  coreGauge("pico_running_erasures", "Erasures in the cluster whose records are not gone yet", ({ erasures }) => erasures.runningCount),
  coreGauge("pico_failing_erasures", "Erasures in the cluster whose last attempt failed", ({ erasures }) => erasures.failingCount),
];

const FILES: readonly MetricDefinition[] = [
  coreCounter("pico_exported_files_total", "Files that this node exported", ({ files }) => files.fileCount),
  coreCounter("pico_exported_file_bytes_total", "Bytes in the files that this node exported", ({ files }) => files.fileBytes),
  coreCounter("pico_export_failures_total", "Failed attempts to export a file", ({ files }) => files.failureCount),
  coreCounter("pico_export_misfits_total", "Values that did not fit their typed columns", ({ files }) => files.misfitCount),
  labelled(
    "gauge",
    "pico_column_misfits",
    "Values that are null because they did not fit, for each typed column in the cluster that has met one within a day",
    ["stream", "column"],
    ({ core }) =>
      (core?.recentMisfits() ?? []).map(({ stream, column, count }) => ({ labels: { stream, column: column ?? "*" }, value: count })),
  ),
  coreCounter("pico_table_commits_total", "Versions of Iceberg tables that this node committed", ({ tables }) => tables.commitCount),
  coreCounter("pico_table_merged_files_total", "Small files of tables that this node merged", ({ tables }) => tables.mergedFileCount),
  coreCounter("pico_table_failures_total", "Failed commits, merges and deletions in tables", ({ tables }) => tables.failureCount),
  coreGauge(
    "pico_failing_exports",
    "Streams on this node whose export or commit to a table fails or hangs",
    ({ files, tables }) => files.failingCount + tables.failingCount,
  ),
  coreGauge("pico_export_lag_records", "Records on this node that are not in a file yet", ({ files }) => files.lagRecords),
  coreGauge(
    "pico_export_lag_seconds",
    "Age of the oldest record on this node that is not in a file yet",
    ({ files }) => files.lagMs / 1000,
  ),
];

const BALANCING: readonly MetricDefinition[] = [
  coreGauge(
    "pico_traffic_records_per_second",
    "Records appended per second, as reported to the balancer",
    ({ appendRates }) => appendRates.recordsPerSec,
  ),
  coreGauge(
    "pico_traffic_bytes_per_second",
    "Bytes appended per second, as reported to the balancer",
    ({ appendRates }) => appendRates.bytesPerSec,
  ),
  labelled("counter", "pico_balance_moves_total", "Transfers that this node started as the lease holder", ["reason"], ({ core }) =>
    Object.entries(core?.balance ?? {}).map(([reason, value]) => ({ labels: { reason }, value })),
  ),
];

const WAL: readonly MetricDefinition[] = [
  coreHistogram(
    "pico_wal_flush_duration_seconds",
    "Time from the first attempt to write a WAL segment until it is durable",
    ({ engine }) => engine.wal.flushes,
  ),
  coreCounter("pico_wal_segments_total", "WAL segments made durable", ({ engine }) => engine.wal.segmentCount),
  coreCounter("pico_wal_written_bytes_total", "Bytes of WAL segments made durable", ({ engine }) => engine.wal.segmentBytes),
  coreGauge("pico_wal_in_flight_segments", "WAL segments being written", ({ engine }) => engine.wal.inFlightCount),
  coreGauge("pico_wal_undurable_bytes", "Bytes accepted that are not yet durable", ({ engine }) => engine.wal.undurableBytes),
  coreGauge("pico_wal_backlog_bytes", "Memory used by WAL entries that are not yet uploaded", ({ engine }) => engine.backlogCostBytes),
  coreGauge("pico_wal_backlog_limit_bytes", "Backlog size at which appends are rejected", ({ engine }) => engine.backlogBytesMax),
  coreGauge("pico_wal_unuploaded_bytes", "Bytes of WAL entries that are not yet uploaded", ({ engine }) => engine.backlogBytes),
  coreGauge("pico_wal_oldest_pending_seconds", "Age of the oldest entry that is not yet uploaded; 0 if there is none", ({ engine }) =>
    seconds(engine.oldestPendingAgeMs ?? 0),
  ),
  coreGauge("pico_wal_stalled", "1 while appends are rejected because the WAL accepts no writes or its backlog is full", ({ engine }) =>
    flag(engine.isStalled),
  ),
];

const UPLOADS: readonly MetricDefinition[] = [
  coreHistogram(
    "pico_upload_duration_seconds",
    "Duration of committed uploads, including failed attempts",
    ({ engine }) => engine.uploads.durations,
  ),
  coreCounter("pico_upload_failures_total", "Failed upload attempts", ({ engine }) => engine.uploads.failureCount),
  coreCounter("pico_uploaded_objects_total", "Data objects written", ({ engine }) => engine.uploads.objectCount),
  coreCounter("pico_uploaded_bytes_total", "Bytes of data objects written", ({ engine }) => engine.uploads.objectBytes),
  labelled("gauge", "pico_objects", "Data objects in the metadata", ["state"], ({ core }) =>
    core === null
      ? []
      : [
          { labels: { state: "prepared" }, value: core.objects.prepared },
          { labels: { state: "live" }, value: core.objects.levels.reduce((sum, { objects }) => sum + objects, 0) },
          { labels: { state: "destroyed" }, value: core.objects.destroyed },
        ],
  ),
  coreCounter("pico_compactions_total", "Completed merges of data objects", ({ merging }) => merging.planCount),
  coreCounter("pico_compaction_failures_total", "Failed rounds of merging", ({ merging }) => merging.failureCount),
  coreCounter("pico_compaction_seconds_total", "Time spent on merges of data objects", ({ merging }) => merging.busyMs / 1000),
  coreCounter("pico_compaction_read_bytes_total", "Bytes that merging read", ({ merging }) => merging.bytesRead),
  coreCounter("pico_compaction_written_bytes_total", "Bytes that merging wrote", ({ merging }) => merging.bytesWritten),
  coreCounter(
    "pico_compaction_dropped_bytes_total",
    "Bytes by which merging shrank the live objects",
    ({ merging }) => merging.bytesDropped,
  ),
  coreCounter("pico_dead_objects_total", "Data objects destroyed without a merge", ({ merging }) => merging.deadObjectCount),
  coreGauge("pico_compaction_unusable_objects", "Data objects that cannot be merged", ({ merging }) => merging.unusableCount),
  coreCounter("pico_removed_objects_total", "Destroyed data objects that this process deleted", ({ gc }) => gc.removedCount),
  coreCounter(
    "pico_removal_refusals_total",
    "Deletes of data objects that the store rejected or did not respond to",
    ({ gc }) => gc.failureCount,
  ),
  coreGauge("pico_removal_refused_objects", "Destroyed data objects whose last delete was rejected", ({ gc }) => gc.refused),
  coreGauge("pico_object_bytes", "Bytes of live data objects", ({ objects }) => objects.levels.reduce((sum, { bytes }) => sum + bytes, 0)),
];

/** Returns one value per store operation, or none until the stores are opened. */
function perStoreOperation<T>(stats: NodeStats, read: (calls: StoreCallStats) => T): readonly { labels: Labels; value: T }[] {
  const { store } = stats;
  return store === null ? [] : STORE_OPERATIONS.map((operation) => ({ labels: { operation }, value: read(store[operation]) }));
}

const STORE: readonly MetricDefinition[] = [
  {
    type: "histogram",
    name: "pico_store_request_duration_seconds",
    help: "Duration of object store calls for data and WAL, including failures and retries",
    labels: ["operation"],
    read: (stats) => perStoreOperation(stats, ({ durations }) => durations).map(({ labels, value: durations }) => ({ labels, durations })),
  },
  labelled("counter", "pico_store_failures_total", "Object store calls that failed or were partly rejected", ["operation"], (stats) =>
    perStoreOperation(stats, ({ failureCount }) => failureCount),
  ),
  labelled("counter", "pico_store_bytes_total", "Bytes of objects created or read", ["operation"], ({ store }) =>
    store === null
      ? []
      : [
          { labels: { operation: "create" }, value: store.create.bytes },
          { labels: { operation: "read" }, value: store.read.bytes },
        ],
  ),
];

const LOG: readonly MetricDefinition[] = [
  coreGauge("pico_log_applied_index", "Last applied row of the command log", ({ metadata }) => metadata.appliedIndex),
  coreGauge(
    "pico_log_unapplied_rows",
    "Rows not yet applied, as of the last read of the command log",
    ({ metadata }) => metadata.unappliedCount,
  ),
  gauge(
    "pico_log_last_applied_timestamp_seconds",
    "When a row was last applied; no value if none was since startup",
    ({ core, toWallMs }) => (core === null || core.metadata.lastAppliedMs === null ? null : seconds(toWallMs(core.metadata.lastAppliedMs))),
  ),
  coreGauge("pico_log_waiting_commands", "Commands waiting to be sent", ({ metadata }) => metadata.waitingCount),
  coreHistogram(
    "pico_log_propose_duration_seconds",
    "Time from proposing a command until it is applied",
    ({ metadata }) => metadata.proposals,
  ),
  coreGauge("pico_lease_held", "1 while this node runs maintenance", ({ metadata }) => flag(metadata.isLeaseHeld)),
  coreGauge(
    "pico_unreachable_peers",
    "Live nodes that this node must forward requests to, but has never reached",
    ({ unreachablePeerCount }) => unreachablePeerCount,
  ),
  coreGauge(
    "pico_state_differing_nodes",
    "Nodes whose metadata state differs from this node's at the same command; any value above 0 is a defect",
    ({ metadata }) => metadata.differingCount,
  ),
  coreGauge(
    "pico_snapshot_index",
    "Index of the stored snapshot, as far as this node knows",
    ({ metadata }) => metadata.snapshot.lastAppliedIndex,
  ),
  coreCounter("pico_snapshots_total", "Snapshots that this process wrote", ({ metadata }) => metadata.snapshot.taken),
  coreCounter(
    "pico_snapshot_conflicts_total",
    "Snapshots that were preceded by another node's snapshot",
    ({ metadata }) => metadata.snapshot.failed,
  ),
  coreGauge("pico_snapshot_last_bytes", "Bytes written for the last snapshot", ({ metadata }) => metadata.snapshot.lastBytes),
  coreGauge("pico_snapshot_last_duration_seconds", "Duration of the last snapshot", ({ metadata }) =>
    seconds(metadata.snapshot.lastDurationMs),
  ),
  coreGauge("pico_snapshot_last_timestamp_seconds", "When this process last wrote a snapshot; no value before the first", ({ metadata }) =>
    metadata.snapshot.lastAtMs === 0 ? null : seconds(metadata.snapshot.lastAtMs),
  ),
];

const SCRUB: readonly MetricDefinition[] = [
  gauge("pico_scrub_last_success_timestamp_seconds", "End of this node's last complete scrub; no value before the first", ({ core }) =>
    core === null || core.scrubSucceededAtMs === null ? null : seconds(core.scrubSucceededAtMs),
  ),
  coreGauge("pico_scrub_failed", "1 if this node's last scrub did not complete", ({ lastScrub }) => flag(lastScrub?.error != null)),
  labelled("gauge", "pico_scrub_findings", "Findings of this node's last scrub; no value before the first", ["finding"], ({ core }) => {
    const report = core?.lastScrub?.report;
    if (report === undefined) return [];
    return [
      { labels: { finding: "missing" }, value: report.missing.count },
      { labels: { finding: "damaged" }, value: report.wrongSize.count + report.damaged.count },
      { labels: { finding: "orphan" }, value: report.orphans.count },
      { labels: { finding: "unexplained" }, value: report.unexplained.count },
    ];
  }),
];

const CACHES: readonly MetricDefinition[] = [
  labelled("gauge", "pico_cache_bytes", "Bytes cached, including overhead", ["cache"], (stats) => perCache(stats, ({ bytes }) => bytes)),
  labelled("gauge", "pico_cache_limit_bytes", "Limit on the cached bytes that are also in the store", ["cache"], (stats) =>
    perCache(stats, ({ bytesMax }) => bytesMax),
  ),
  labelled("gauge", "pico_cache_entries", "Entries cached", ["cache"], (stats) => perCache(stats, ({ entries }) => entries)),
  labelled("counter", "pico_cache_hits_total", "Cache hits", ["cache"], (stats) => perCache(stats, ({ hits }) => hits)),
  labelled("counter", "pico_cache_misses_total", "Cache misses", ["cache"], (stats) => perCache(stats, ({ misses }) => misses)),
  labelled("counter", "pico_cache_evictions_total", "Entries evicted", ["cache"], (stats) => perCache(stats, ({ evictions }) => evictions)),
];

const LOOPS: readonly MetricDefinition[] = [
  labelled("gauge", "pico_loop_last_success_timestamp_seconds", "End of a background loop's last successful round", ["loop"], (stats) =>
    perLoop(stats, ({ lastSuccessMs }) => (lastSuccessMs === null ? null : seconds(stats.toWallMs(lastSuccessMs)))),
  ),
  labelled("gauge", "pico_loop_interval_seconds", "Time between rounds of a background loop while it has little work", ["loop"], (stats) =>
    perLoop(stats, ({ intervalMs }) => seconds(intervalMs)),
  ),
  labelled("counter", "pico_loop_failures_total", "Failed rounds of a background loop", ["loop"], (stats) =>
    perLoop(stats, ({ failures }) => failures),
  ),
];

const PROCESS: readonly MetricDefinition[] = [
  gauge("pico_ready", "1 while this node is ready for requests", ({ isReady }) => flag(isReady)),
  labelled("counter", "pico_problems_total", "Warnings and errors logged", ["level"], ({ logCounts }) => [
    { labels: { level: "warn" }, value: logCounts.warn },
    { labels: { level: "error" }, value: logCounts.error },
  ]),
  histogram(
    "pico_event_loop_delay_seconds",
    "How late a timer fired, measured ten times a second",
    ({ eventLoopDelays }) => eventLoopDelays,
  ),
  coreGauge(
    "pico_saturation_ratio",
    "How much of its CPU capacity this node used in the last ten seconds, from 0 to 1. Time spent throttled or waiting for a CPU counts as used",
    ({ saturation }) => saturation,
  ),
  gauge("process_resident_memory_bytes", "Resident memory", ({ residentBytes }) => residentBytes),
  gauge(
    "pico_memory_limit_bytes",
    "Memory that the node may use: --memory-limit, the limit of its container or service, or the memory of its machine",
    ({ memoryLimitBytes }) => memoryLimitBytes,
  ),
  gauge(
    "pico_memory_heap_bytes",
    "The JavaScript heap after its last collection, including the buffers that it refers to",
    ({ heapBytes }) => heapBytes,
  ),
  coreGauge(
    "pico_memory_used_bytes",
    "The measured memory that decides the level. It leaves out the executable's pages, and includes garbage only at level 0",
    ({ memory }) => memory.usedBytes,
  ),
  coreGauge(
    "pico_memory_level",
    "0 if memory is ok, 1 if it is short and the node slows down, 2 if it is full and the node refuses creates",
    ({ memory }) => MEMORY_LEVELS.indexOf(memory.level),
  ),
  coreCounter(
    "pico_memory_unloads_total",
    "Queues and groups that have left memory to make room for others",
    ({ unloadCount }) => unloadCount,
  ),
  gauge(
    "process_open_fds",
    "Open file descriptors, including sockets; no value if the platform does not report them",
    ({ openFileDescriptors }) => openFileDescriptors,
  ),
  counter("process_cpu_seconds_total", "User and system CPU time", ({ cpuSeconds }) => cpuSeconds),
  gauge("process_start_time_seconds", "When the process started", ({ startedAtMs }) => seconds(startedAtMs)),
  gauge("pico_tls_certificate_expiry_timestamp_seconds", "When the TLS certificate in use expires", ({ certificateExpiresAtMs }) =>
    certificateExpiresAtMs === null ? null : seconds(certificateExpiresAtMs),
  ),
  labelled("gauge", "pico_build_info", "Always 1; the labels give the running versions", ["version", "bun"], ({ version, bunVersion }) => [
    { labels: { version, bun: bunVersion }, value: 1 },
  ]),
];

export const METRICS: readonly MetricDefinition[] = [
  ...REQUESTS,
  ...KAFKA,
  ...SQS_METRICS,
  ...STREAMS,
  ...TOPICS,
  ...GROUPS,
  ...QUEUE_METRICS,
  ...OUTBOX_METRICS,
  ...TRANSACTION_METRICS,
  ...SUBSCRIPTIONS,
  ...FILES,
  ...PAYLOADS,
  ...ERASURES,
  ...BALANCING,
  ...WAL,
  ...UPLOADS,
  ...STORE,
  ...SPACE_METRICS,
  ...LOG,
  ...SCRUB,
  ...CACHES,
  ...LOOPS,
  ...PROCESS,
];

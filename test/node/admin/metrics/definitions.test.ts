/** Checks that each metric reports the right statistic in the right unit. Every statistic here has a distinct value. */
import { expect, test } from "bun:test";
import { RequestStats } from "../../../../src/api/http/server/request-stats.ts";
import { SERVER_ERROR_CODES } from "../../../../src/api/kafka/error-mapping.ts";
import { KafkaStats } from "../../../../src/api/kafka/server/stats.ts";
import { SqsStats } from "../../../../src/api/sqs/server/stats.ts";
import { ScrubReport, type ScrubRun } from "../../../../src/engine/scrub/report.ts";
import type { StoreCallStats } from "../../../../src/io/storage/metered-object-store.ts";
import { DurationHistogram } from "../../../../src/lib/telemetry/duration-histogram.ts";
import { METRICS } from "../../../../src/node/admin/metrics/definitions.ts";
import type { NodeStats } from "../../../../src/node/admin/metrics/node-stats.ts";
import { PrometheusRenderer } from "../../../../src/node/admin/metrics/prometheus.ts";
import { StreamStats } from "../../../../src/services/streams/stats/stream-stats.ts";
import { ManualClock } from "../../../support/manual-clock.ts";
import { type ParsedMetric, parsePrometheusText } from "../../../support/prometheus-text.ts";

function durations(count: number, eachMs: number): DurationHistogram {
  const histogram = new DurationHistogram();
  for (let at = 0; at < count; at++) histogram.record(eachMs);
  return histogram;
}

function calls(count: number, failureCount: number, bytes: number): StoreCallStats {
  return { durations: durations(count, 125), failureCount, bytes };
}

function scrubRun(): ScrubRun {
  const report = new ScrubReport();
  const add = (count: number, one: () => void) => {
    for (let at = 0; at < count; at++) one();
  };
  add(31, () => report.missing.add({ key: "k", sizeBytes: 1 }));
  add(16, () => report.wrongSize.add({ key: "k", expectedBytes: 1, foundBytes: 2 }));
  add(17, () => report.damaged.add({ key: "k", what: "w" }));
  add(34, () => report.orphans.add({ key: "k", sizeBytes: 1, modifiedMs: 0, reason: "removed_object" }));
  add(35, () => report.unexplained.add({ key: "k", sizeBytes: 1, modifiedMs: 0, reason: "unknown_kind" }));
  const request = { verifies: false, deletesOrphans: false, minAgeMs: 0, by: "schedule" } as const;
  return { request, startedAtMs: 0, endedAtMs: 1, progress: { phase: "done", done: 0, total: null }, report, error: null };
}

function sqsStats(): SqsStats {
  const stats = new SqsStats();
  for (const error of [null, "OverLimit"]) stats.onResponse("SendMessage", error, 250);
  return stats;
}

function picoStats(): RequestStats {
  const stats = new RequestStats();
  Object.assign(stats.entryCounts, { stored: 701, declined: 702, failed: 703 });
  return stats;
}

function kafkaStats(): KafkaStats {
  const closes = { limit: 704, bad_request: 705, authentication: 706, timeout: 707, failure: 708 };
  const stats = Object.assign(new KafkaStats(), { connectionCount: 701, receivedBytes: 702, sentBytes: 703, closes });
  for (const errorCode of [0, 1, 1]) stats.onResponse("Fetch", { errorCode }, 250);
  stats.onServerError("corrupt");
  Object.assign(stats.fetches, { sessionPartitionCount: 731, limitCounts: { sessions: 732, time: 733 }, bytesByZone: { other: 734 } });
  return stats;
}

const STATS: NodeStats = {
  startedAtMs: 1_760_000_000_500,
  version: "9.8.7",
  bunVersion: "6.5.4",
  traffic: { pico: picoStats(), durable_streams: new RequestStats() },
  kafka: kafkaStats(),
  sqs: sqsStats(),
  streams: Object.assign(new StreamStats(), { appendRecords: 101, appendBytes: 102, readRecords: 103, readBytes: 104 }),
  eventLoopDelays: durations(7, 2000),
  residentBytes: 105,
  memoryLimitBytes: 1050,
  heapBytes: 1051,
  cpuSeconds: 106.5,
  openFileDescriptors: 107,
  certificateExpiresAtMs: 1_770_000_000_000,
  limitedCounts: { requestsPerSec: 3 },
  outbox: {
    isActive: true,
    isDatabaseUp: false,
    appendedRows: 961,
    survey: {
      waiting: { rowCount: 962, isComplete: true, groups: [{ stream: "/s", count: 1, oldestAgeMs: 963_000 }], groupCount: 2 },
      failed: { rowCount: 964, isComplete: true, groups: [], groupCount: 3 },
    },
  },
  walTable: { tableBytes: 951, vacuumBlockedSeconds: 952 },
  isReady: true,
  logCounts: { warn: 108, error: 109 },
  store: {
    create: calls(2, 250, 251),
    read: calls(8, 252, 253),
    size: calls(9, 254, 0),
    list: calls(10, 255, 0),
    delete: calls(11, 256, 0),
  },
  core: {
    memory: { level: "full", usedBytes: 1052 },
    unloadCount: 1053,
    disks: [{ path: "/d", totalBytes: 961, freeBytes: 962, reserveBytes: 963, availableBytes: 964, isRejectingAppends: true }],
    streamCount: 110,
    streamBytes: 30_000,
    openCount: 111,
    producers: { count: 1111, bytes: 1112, bytesMax: 1113, forgottenCount: 1114 },
    waiterCount: 112,
    heldCount: 971,
    watchedCount: 113,
    transactions: { openCount: 931, overdueCount: 937, oldestAgeMs: 932_000, idCount: 933, committed: 934, aborted: 935, timedOut: 936 },
    cleaner: { streamCount: 911, failingCount: 912, passCount: 913, removedRecords: 914, bytesRead: 915, bytesWritten: 916 },
    thinning: { passCount: 9171, failureCount: 9172, discardedCount: 9176, removedRecords: 9173, bytesRead: 9174, bytesWritten: 9175 },
    retention: { watchedCount: 901, failingCount: 9051, checkCount: 902, trimCount: 903, trimmedRecords: 904 },
    files: { fileCount: 701, fileBytes: 702, failureCount: 703, failingCount: 704, lagRecords: 705, lagMs: 706_000, misfitCount: 707 },
    tables: { commitCount: 708, mergedFileCount: 709, failureCount: 710, failingCount: 7 },
    subscriptions: {
      runningCount: 601,
      failingCount: 602,
      failing: [],
      waitingCount: 605,
      longestWaitMs: 606_000,
      unloadedCount: 607,
      attempts: { delivered: 603, failed: 604 },
    },
    payloads: { reservedCount: 701, reservedBytes: 702, uploadedBytes: 703, downloadedBytes: 704, hashedBytes: 705 },
    payloadSweeps: { deletedCount: 706, deletedBytes: 707, failureCount: 708, failingScopeCount: 709 },
    recentMisfits: () => [
      { stream: "/s", column: "n", count: 721, lastAtMs: 1, message: "" },
      { stream: "/s", column: null, count: 722, lastAtMs: 1, message: "" },
    ],
    erasures: { runningCount: 711, failingCount: 712 },
    topics: { count: 401, segments: { active: 402, sealed: 403 } },
    reshapes: { split: 404, merge: 405, skipped: 406 },
    appendRates: { recordsPerSec: 301.5, bytesPerSec: 302 },
    saturation: 0.75,
    hotKeyCount: 303,
    balance: { traffic: 303, count: 304, drain: 305 },
    engine: {
      backlogBytes: 114,
      backlogCostBytes: 115,
      backlogBytesMax: 116,
      oldestPendingAgeMs: 117_000,
      isStalled: true,
      wal: { segmentCount: 118, segmentBytes: 119, inFlightCount: 120, undurableBytes: 121, flushes: durations(3, 1000) },
      uploads: { uploadCount: 4, failureCount: 122, objectCount: 123, objectBytes: 124, durations: durations(4, 500) },
    },
    metadata: {
      appliedIndex: 125,
      unappliedCount: 126,
      lastAppliedMs: 127_000,
      waitingCount: 128,
      proposals: durations(5, 250),
      snapshot: { lastAppliedIndex: 129, lastBytes: 130, lastDurationMs: 131_000, lastAtMs: 132_000, taken: 133, failed: 134 },
      isLeaseHeld: true,
      differingCount: 260,
    },
    unreachablePeerCount: 2,
    objects: {
      levels: [
        { level: 0, objects: 1, bytes: 2 },
        { level: 1, objects: 134, bytes: 134 },
      ],
      prepared: 137,
      destroyed: 138,
      oldestDestroyedIndex: null,
    },
    merging: {
      planCount: 161,
      failureCount: 162,
      bytesRead: 163,
      bytesWritten: 164,
      bytesDropped: 165,
      busyMs: 168_500,
      deadObjectCount: 166,
      unusableCount: 167,
    },
    gc: { removedCount: 156, failureCount: 157, refused: 158, refusedSinceMs: null, lastRefusal: null },
    caches: {
      log: { bytes: 139, bytesMax: 140, entries: 141, hits: 142, misses: 143, evictions: 144 },
      block: { bytes: 145, bytesMax: 146, entries: 147, hits: 148, misses: 149, evictions: 150 },
    },
    lastScrub: scrubRun(),
    scrubSucceededAtMs: 36_000,
    loops: [
      { name: "one", intervalMs: 151_000, lastSuccessMs: 152_000, lastFailureMs: 153_000, lastError: "no", failures: 154 },
      { name: "two", intervalMs: 155_000, lastSuccessMs: null, lastFailureMs: null, lastError: null, failures: 0 },
    ],
  },
  groups: {
    groups: [
      { group: 'a "b"\\c', memberCount: 501, isLive: true, lag: 502, recordsWithoutCommit: 5021 },
      { group: "unknown", memberCount: 503, isLive: false, lag: null },
    ],
    isTruncated: true,
    unresponsiveCount: 9052,
  },
  queues: {
    queues: [
      {
        queue: "q",
        succeeded: 5171,
        failed: 5172,
        taken: 5174,
        forgottenIds: 5173,
        sleepers: 5181,
        sleepersMax: 5182,
        unfinishedIds: 5183,
        unfinishedIdsMax: 5184,
        ready: 511,
        leased: 512,
        delayed: 513,
        dead: 514,
        oldestAgeMs: 515_000,
        lost: 516,
        stalled: "full",
        held: { bytes: 517, seq: 0, segment: null },
        slowestReader: { kind: "group", name: "g", stream: "/q", messages: 1, bytes: 5173, idleMs: 0 },
      },
    ],
    isTruncated: false,
    unresponsiveCount: 9053,
  },
  toWallMs: (monotonicMs) => monotonicMs + 1_000_000,
};

const ESCAPED_GROUP = String.raw`a \"b\"\\c`;

/** Every series except the HTTP traffic. Histograms are listed by count and sum. */
const EXPECTED = {
  'pico_shared_append_entries_total{"outcome":"stored"}': 701,
  'pico_shared_append_entries_total{"outcome":"declined"}': 702,
  'pico_shared_append_entries_total{"outcome":"failed"}': 703,
  'pico_sqs_requests_total{"action":"SendMessage"}': 2,
  'pico_sqs_errors_total{"action":"SendMessage","error":"OverLimit"}': 1,
  'pico_sqs_request_duration_seconds_count{"action":"SendMessage"}': 2,
  'pico_sqs_request_duration_seconds_sum{"action":"SendMessage"}': 0.5,
  pico_kafka_connections: 701,
  pico_kafka_fetch_session_partitions: 731,
  'pico_kafka_fetched_bytes_total{"zone":"other"}': 734,
  'pico_kafka_fetch_limits_total{"limit":"sessions"}': 732,
  'pico_kafka_fetch_limits_total{"limit":"time"}': 733,
  pico_kafka_received_bytes_total: 702,
  pico_kafka_sent_bytes_total: 703,
  'pico_kafka_closed_connections_total{"reason":"limit"}': 704,
  'pico_kafka_closed_connections_total{"reason":"bad_request"}': 705,
  'pico_kafka_closed_connections_total{"reason":"authentication"}': 706,
  'pico_kafka_closed_connections_total{"reason":"timeout"}': 707,
  'pico_kafka_closed_connections_total{"reason":"failure"}': 708,
  ...Object.fromEntries(SERVER_ERROR_CODES.map((code) => [`pico_kafka_server_errors_total{"code":"${code}"}`, 0])),
  'pico_kafka_server_errors_total{"code":"corrupt"}': 1,
  'pico_kafka_requests_total{"api":"Fetch"}': 3,
  'pico_kafka_errors_total{"api":"Fetch","error":"OFFSET_OUT_OF_RANGE"}': 2,
  'pico_kafka_request_duration_seconds_count{"api":"Fetch"}': 3,
  'pico_kafka_request_duration_seconds_sum{"api":"Fetch"}': 0.75,
  pico_appended_records_total: 101,
  pico_appended_bytes_total: 102,
  pico_read_records_total: 103,
  pico_read_bytes_total: 104,
  pico_event_loop_delay_seconds_count: 7,
  pico_event_loop_delay_seconds_sum: 14,
  pico_saturation_ratio: 0.75,
  pico_topic_hot_keys: 303,
  process_resident_memory_bytes: 105,
  pico_memory_limit_bytes: 1050,
  pico_memory_heap_bytes: 1051,
  pico_memory_used_bytes: 1052,
  pico_memory_level: 2,
  pico_memory_unloads_total: 1053,
  process_cpu_seconds_total: 106.5,
  process_open_fds: 107,
  process_start_time_seconds: 1_760_000_000.5,
  pico_tls_certificate_expiry_timestamp_seconds: 1_770_000_000,
  'pico_disk_size_bytes{"path":"/d"}': 961,
  'pico_disk_free_bytes{"path":"/d"}': 962,
  'pico_disk_reserve_bytes{"path":"/d"}': 963,
  'pico_disk_available_bytes{"path":"/d"}': 964,
  'pico_disk_rejecting_appends{"path":"/d"}': 1,
  pico_outbox_relay_active: 1,
  pico_outbox_database_up: 0,
  pico_outbox_appended_rows_total: 961,
  pico_outbox_waiting_rows: 962,
  pico_outbox_oldest_age_seconds: 963,
  pico_outbox_failed_rows: 964,
  pico_wal_table_bytes: 951,
  pico_wal_table_vacuum_blocked_seconds: 952,
  pico_ready: 1,
  'pico_problems_total{"level":"warn"}': 108,
  'pico_problems_total{"level":"error"}': 109,
  'pico_build_info{"version":"9.8.7","bun":"6.5.4"}': 1,
  pico_append_duration_seconds_count: 0,
  pico_append_duration_seconds_sum: 0,
  pico_read_duration_seconds_count: 0,
  pico_read_duration_seconds_sum: 0,
  pico_streams: 110,
  pico_streams_capacity: 131_072,
  pico_open_streams: 111,
  pico_producers: 1111,
  pico_producers_bytes: 1112,
  pico_producers_limit_bytes: 1113,
  pico_producers_forgotten_total: 1114,
  pico_held_requests: 971,
  pico_parked_reads: 112,
  pico_expiring_streams: 113,
  pico_transactions_open: 931,
  pico_transactions_overdue: 937,
  pico_transaction_oldest_age_seconds: 932,
  pico_transactional_ids: 933,
  pico_transactions_committed_total: 934,
  pico_transactions_aborted_total: 935,
  pico_transactions_timed_out_total: 936,
  pico_cleaner_streams: 911,
  pico_cleaner_failing_streams: 912,
  pico_cleaner_passes_total: 913,
  pico_cleaner_removed_records_total: 914,
  pico_cleaner_read_bytes_total: 915,
  pico_cleaner_written_bytes_total: 916,
  pico_thinning_passes_total: 9171,
  pico_thinning_failures_total: 9172,
  pico_thinning_discarded_total: 9176,
  pico_thinning_removed_records_total: 9173,
  pico_thinning_read_bytes_total: 9174,
  pico_thinning_written_bytes_total: 9175,
  pico_retention_streams: 901,
  pico_retention_failing_streams: 9051,
  pico_unresponsive_groups: 9052,
  pico_unresponsive_queues: 9053,
  pico_retention_checks_total: 902,
  pico_retention_trims_total: 903,
  pico_retention_trimmed_records_total: 904,
  pico_topics: 401,
  pico_exported_files_total: 701,
  pico_exported_file_bytes_total: 702,
  pico_export_failures_total: 703,
  pico_export_misfits_total: 707,
  'pico_column_misfits{"stream":"/s","column":"n"}': 721,
  'pico_column_misfits{"stream":"/s","column":"*"}': 722,
  pico_table_commits_total: 708,
  pico_table_merged_files_total: 709,
  pico_table_failures_total: 710,
  pico_failing_exports: 711,
  pico_export_lag_records: 705,
  pico_export_lag_seconds: 706,
  pico_subscriptions: 601,
  pico_failing_subscriptions: 602,
  pico_waiting_subscriptions: 605,
  pico_subscription_longest_wait_seconds: 606,
  pico_unloaded_subscriptions: 607,
  pico_subscription_wakes_total: 603,
  pico_subscription_failures_total: 604,
  pico_payload_reservations_total: 701,
  pico_payload_reserved_bytes_total: 702,
  pico_payload_uploaded_bytes_total: 703,
  pico_payload_downloaded_bytes_total: 704,
  pico_payload_hashed_bytes_total: 705,
  pico_payload_deletes_total: 706,
  pico_payload_deleted_bytes_total: 707,
  pico_payload_delete_failures_total: 708,
  pico_failing_payload_sweeps: 709,
  pico_running_erasures: 711,
  pico_failing_erasures: 712,
  'pico_topic_segments{"state":"active"}': 402,
  'pico_topic_segments{"state":"sealed"}': 403,
  pico_topic_splits_total: 404,
  pico_topic_merges_total: 405,
  pico_topic_skipped_reshapes_total: 406,
  [`pico_group_members${JSON.stringify({ group: ESCAPED_GROUP })}`]: 501,
  [`pico_group_lag_records${JSON.stringify({ group: ESCAPED_GROUP })}`]: 502,
  [`pico_group_records_without_commit${JSON.stringify({ group: ESCAPED_GROUP })}`]: 5021,
  'pico_group_members{"group":"unknown"}': 503,
  [`pico_group_live${JSON.stringify({ group: ESCAPED_GROUP })}`]: 1,
  'pico_group_live{"group":"unknown"}': 0,
  pico_group_metrics_truncated: 1,
  'pico_queue_messages{"queue":"q","state":"ready"}': 511,
  'pico_queue_messages{"queue":"q","state":"leased"}': 512,
  'pico_queue_messages{"queue":"q","state":"delayed"}': 513,
  'pico_queue_messages{"queue":"q","state":"dead"}': 514,
  'pico_queue_oldest_age_seconds{"queue":"q"}': 515,
  'pico_queue_succeeded_total{"queue":"q"}': 5171,
  'pico_queue_failed_total{"queue":"q"}': 5172,
  'pico_queue_taken_total{"queue":"q"}': 5174,
  'pico_queue_forgotten_ids_total{"queue":"q"}': 5173,
  'pico_queue_sleepers{"queue":"q"}': 5181,
  'pico_queue_sleepers_limit{"queue":"q"}': 5182,
  'pico_queue_unfinished_ids{"queue":"q"}': 5183,
  'pico_queue_unfinished_ids_limit{"queue":"q"}': 5184,
  'pico_queue_lost_messages{"queue":"q"}': 516,
  'pico_queue_stalled{"queue":"q"}': 1,
  'pico_queue_held_bytes{"queue":"q"}': 517,
  'pico_queue_unread_bytes{"queue":"q","kind":"group","reader":"g"}': 5173,
  pico_queue_metrics_truncated: 0,
  pico_traffic_records_per_second: 301.5,
  pico_traffic_bytes_per_second: 302,
  'pico_balance_moves_total{"reason":"traffic"}': 303,
  'pico_balance_moves_total{"reason":"count"}': 304,
  'pico_balance_moves_total{"reason":"drain"}': 305,
  pico_wal_unuploaded_bytes: 114,
  pico_wal_backlog_bytes: 115,
  pico_wal_backlog_limit_bytes: 116,
  pico_wal_oldest_pending_seconds: 117,
  pico_wal_stalled: 1,
  pico_wal_segments_total: 118,
  pico_wal_written_bytes_total: 119,
  pico_wal_in_flight_segments: 120,
  pico_wal_undurable_bytes: 121,
  pico_wal_flush_duration_seconds_count: 3,
  pico_wal_flush_duration_seconds_sum: 3,
  pico_upload_failures_total: 122,
  pico_uploaded_objects_total: 123,
  pico_uploaded_bytes_total: 124,
  pico_upload_duration_seconds_count: 4,
  pico_upload_duration_seconds_sum: 2,
  pico_scrub_last_success_timestamp_seconds: 36,
  pico_scrub_failed: 0,
  'pico_scrub_findings{"finding":"missing"}': 31,
  'pico_scrub_findings{"finding":"damaged"}': 33,
  'pico_scrub_findings{"finding":"orphan"}': 34,
  'pico_scrub_findings{"finding":"unexplained"}': 35,
  'pico_store_request_duration_seconds_count{"operation":"create"}': 2,
  'pico_store_request_duration_seconds_sum{"operation":"create"}': 0.25,
  'pico_store_failures_total{"operation":"create"}': 250,
  'pico_store_request_duration_seconds_count{"operation":"read"}': 8,
  'pico_store_request_duration_seconds_sum{"operation":"read"}': 1,
  'pico_store_failures_total{"operation":"read"}': 252,
  'pico_store_request_duration_seconds_count{"operation":"size"}': 9,
  'pico_store_request_duration_seconds_sum{"operation":"size"}': 1.125,
  'pico_store_failures_total{"operation":"size"}': 254,
  'pico_store_request_duration_seconds_count{"operation":"list"}': 10,
  'pico_store_request_duration_seconds_sum{"operation":"list"}': 1.25,
  'pico_store_failures_total{"operation":"list"}': 255,
  'pico_store_request_duration_seconds_count{"operation":"delete"}': 11,
  'pico_store_request_duration_seconds_sum{"operation":"delete"}': 1.375,
  'pico_store_failures_total{"operation":"delete"}': 256,
  'pico_store_bytes_total{"operation":"create"}': 251,
  'pico_store_bytes_total{"operation":"read"}': 253,
  pico_log_applied_index: 125,
  pico_log_unapplied_rows: 126,
  pico_log_last_applied_timestamp_seconds: 1127,
  pico_log_waiting_commands: 128,
  pico_log_propose_duration_seconds_count: 5,
  pico_log_propose_duration_seconds_sum: 1.25,
  pico_lease_held: 1,
  'pico_limited_requests_total{"limit":"requestsPerSec"}': 3,
  pico_snapshot_index: 129,
  pico_snapshot_last_bytes: 130,
  pico_snapshot_last_duration_seconds: 131,
  pico_snapshot_last_timestamp_seconds: 132,
  pico_snapshots_total: 133,
  pico_state_differing_nodes: 260,
  pico_unreachable_peers: 2,
  pico_snapshot_conflicts_total: 134,
  'pico_objects{"state":"live"}': 135,
  pico_object_bytes: 136,
  'pico_objects{"state":"prepared"}': 137,
  'pico_objects{"state":"destroyed"}': 138,
  pico_removed_objects_total: 156,
  pico_compactions_total: 161,
  pico_compaction_failures_total: 162,
  pico_compaction_seconds_total: 168.5,
  pico_compaction_read_bytes_total: 163,
  pico_compaction_written_bytes_total: 164,
  pico_compaction_dropped_bytes_total: 165,
  pico_dead_objects_total: 166,
  pico_compaction_unusable_objects: 167,
  pico_removal_refusals_total: 157,
  pico_removal_refused_objects: 158,
  'pico_cache_bytes{"cache":"log"}': 139,
  'pico_cache_limit_bytes{"cache":"log"}': 140,
  'pico_cache_entries{"cache":"log"}': 141,
  'pico_cache_hits_total{"cache":"log"}': 142,
  'pico_cache_misses_total{"cache":"log"}': 143,
  'pico_cache_evictions_total{"cache":"log"}': 144,
  'pico_cache_bytes{"cache":"block"}': 145,
  'pico_cache_limit_bytes{"cache":"block"}': 146,
  'pico_cache_entries{"cache":"block"}': 147,
  'pico_cache_hits_total{"cache":"block"}': 148,
  'pico_cache_misses_total{"cache":"block"}': 149,
  'pico_cache_evictions_total{"cache":"block"}': 150,
  'pico_loop_interval_seconds{"loop":"one"}': 151,
  'pico_loop_last_success_timestamp_seconds{"loop":"one"}': 1152,
  'pico_loop_failures_total{"loop":"one"}': 154,
  'pico_loop_interval_seconds{"loop":"two"}': 155,
  'pico_loop_failures_total{"loop":"two"}': 0,
};

const TRAFFIC = /^pico_(http|live)_/;

async function scrape(): Promise<ParsedMetric["series"]> {
  const text = await new PrometheusRenderer(METRICS, new ManualClock(), async () => STATS).text();
  return [...parsePrometheusText(text).values()].flatMap(({ series }) => series);
}

test("each metric reports its own statistic, in the unit that its name gives", async () => {
  const shown = (await scrape())
    .filter(({ name }) => !TRAFFIC.test(name) && !name.endsWith("_bucket"))
    .map(({ name, labels, value }) => [Object.keys(labels).length === 0 ? name : name + JSON.stringify(labels), value]);
  expect(Object.fromEntries(shown)).toEqual(EXPECTED);
});

test("histogram buckets are in seconds", async () => {
  const buckets = (await scrape()).filter(({ name }) => name === "pico_wal_flush_duration_seconds_bucket");
  const at = (le: string) => buckets.find(({ labels }) => labels.le === le)?.value;
  expect([at("0.512"), at("1.024"), at("32.768"), at("+Inf")]).toEqual([0, 3, 3, 3]);
});

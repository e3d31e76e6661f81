/** Formats a node's statistics as the response of `GET /admin/activity`. */
import type { LoopStats } from "../../../lib/telemetry/loop-stats.ts";
import type { RunnerCounts } from "../../../services/subscriptions/service/subscription-stats.ts";
import type { Activity } from "../schemas/activity.ts";
import { ACTIVITY_SAMPLE_MS } from "./activity-sampler.ts";
import type { CacheStats, NodeStats } from "./node-stats.ts";

/** Reported until the caches exist. */
export const NO_CACHE: CacheStats = { bytes: 0, bytesMax: 0, entries: 0, hits: 0, misses: 0, evictions: 0 };

export interface RecentActivity {
  readonly nowMs: number;
  readonly samples: Activity["samples"];
  readonly errors: Activity["errors"];
}

export function describeActivity(stats: NodeStats, { nowMs, samples, errors }: RecentActivity): Activity {
  const { core, traffic, sqs, kafka } = stats;
  const toWallMs = (monotonicMs: number | null) => (monotonicMs === null ? null : stats.toWallMs(monotonicMs));
  return {
    nowMs,
    startedAtMs: stats.startedAtMs,
    intervalMs: ACTIVITY_SAMPLE_MS,
    samples,
    backlog: describeBacklog(core?.engine),
    uploads: describeUploads(core?.engine),
    log: {
      appliedIndex: core?.metadata.appliedIndex ?? 0,
      lastAppliedAtMs: toWallMs(core?.metadata.lastAppliedMs ?? null),
      unapplied: core?.metadata.unappliedCount ?? 0,
      waitingCommands: core?.metadata.waitingCount ?? 0,
      isLeaseHeld: core?.metadata.isLeaseHeld ?? false,
    },
    loops: (core?.loops ?? []).map((loop) => describeLoop(loop, toWallMs)),
    errors,
    readers: {
      longPoll: traffic.pico.longPollCount + traffic.durable_streams.longPollCount + sqs.longPollCount,
      sse: traffic.pico.eventStreamCount + traffic.durable_streams.eventStreamCount,
      parked: core?.waiterCount ?? 0,
    },
    kafka: {
      connections: kafka.connectionCount,
      requests: kafka.requestCount,
      errors: kafka.errorCount,
      receivedBytes: kafka.receivedBytes,
      sentBytes: kafka.sentBytes,
    },
    subscriptions: describeSubscriptions(core?.subscriptions),
    streams: { count: core?.streamCount ?? 0, open: core?.openCount ?? 0 },
    caches: core?.caches ?? { log: NO_CACHE, block: NO_CACHE },
    disks: [...(core?.disks ?? [])],
    memory: { residentBytes: stats.residentBytes, limitBytes: stats.memoryLimitBytes, level: core?.memory.level ?? "ok" },
  };
}

export function describeSubscriptions(counts: RunnerCounts | undefined): Activity["subscriptions"] {
  return { count: counts?.runningCount ?? 0, failingCount: counts?.failingCount ?? 0, failing: [...(counts?.failing ?? [])] };
}

type EngineStats = NonNullable<NodeStats["core"]>["engine"];

function describeBacklog(engine: EngineStats | undefined): Activity["backlog"] {
  return {
    walBytes: engine?.backlogCostBytes ?? 0,
    walBytesMax: engine?.backlogBytesMax ?? 0,
    unuploadedBytes: engine?.backlogBytes ?? 0,
    undurableBytes: engine?.wal.undurableBytes ?? 0,
    segmentsInFlight: engine?.wal.inFlightCount ?? 0,
    isStalled: engine?.isStalled ?? false,
    oldestAgeMs: engine?.oldestPendingAgeMs ?? null,
  };
}

function describeUploads(engine: EngineStats | undefined): Activity["uploads"] {
  const uploads = engine?.uploads;
  return {
    count: uploads?.uploadCount ?? 0,
    failures: uploads?.failureCount ?? 0,
    objects: uploads?.objectCount ?? 0,
    bytes: uploads?.objectBytes ?? 0,
  };
}

function describeLoop(loop: LoopStats, toWallMs: (monotonicMs: number | null) => number | null): Activity["loops"][number] {
  const { name, intervalMs, lastSuccessMs, lastFailureMs, lastError, failures } = loop;
  return { name, intervalMs, lastSuccessAtMs: toWallMs(lastSuccessMs), lastFailureAtMs: toWallMs(lastFailureMs), lastError, failures };
}

/** Collects a running node's metrics: component stats read on demand, activity samples, and recent errors. */

import { version } from "../../../../package.json";
import { RequestStats } from "../../../api/http/server/request-stats.ts";
import { KafkaStats } from "../../../api/kafka/server/stats.ts";
import { SqsStats } from "../../../api/sqs/server/stats.ts";
import { systemHeap } from "../../../domain/memory/memory-governor.ts";
import type { LogCache } from "../../../engine/log-cache/log-cache.ts";
import type { BlockCache } from "../../../engine/read/block-cache.ts";
import { OutboxConnection } from "../../../io/sql/outbox/outbox-connection.ts";
import type { PostgresConfig } from "../../../io/sql/postgres/config.ts";
import type { StoreStats } from "../../../io/storage/metered-object-store.ts";
import type { Clock } from "../../../lib/clock.ts";
import type { TopicView } from "../../../metadata/state/view.ts";
import { findRecentMisfits, LISTED_MISFITS_MAX } from "../../../services/export/notes/recent-misfits.ts";
import { StreamStats } from "../../../services/streams/stats/stream-stats.ts";
import type { NodeCore } from "../../core/node-core.ts";
import type { Activity } from "../schemas/activity.ts";
import type { Outage } from "../schemas/outage.ts";
import { describeActivity } from "./activity.ts";
import { ActivitySampler } from "./activity-sampler.ts";
import { ClusterOutbox } from "./cluster-outbox.ts";
import { ClusterWarnings } from "./cluster-warnings.ts";
import { GroupSampler } from "./group-sampler.ts";
import { HistorySampler } from "./history-sampler.ts";
import type { CacheStats, CoreStats, NodeStats, TopicCounts } from "./node-stats.ts";
import { countOpenFiles } from "./open-files.ts";
import { findOutage } from "./outage.ts";
import { OutboxSampler } from "./outbox-sampler.ts";
import type { PrometheusRenderer } from "./prometheus.ts";
import { QueueSampler } from "./queue-sampler.ts";
import type { RecentErrorLogger } from "./recent-errors.ts";
import { WalTableSampler } from "./wal-table-sampler.ts";

export interface MetricsCollectorDeps {
  readonly clock: Clock;
  readonly log: RecentErrorLogger;
  /** Null while the metadata is being loaded. */
  readonly core: () => NodeCore | null;
  /** Null before the stores are opened. */
  readonly storeStats: () => StoreStats | null;
  /** When the TLS certificate expires, or null without TLS. */
  readonly certificateExpiresAtMs?: () => number | null;
  readonly limitedCounts?: () => NodeStats["limitedCounts"];
  /** @default unknown */
  readonly memoryLimitBytes?: number | undefined;
  /** Whether the node is ready for requests. */
  readonly isReady: () => boolean;
}

export class MetricsCollector {
  /** Request stats for each protocol's listener. */
  readonly traffic = { pico: new RequestStats(), durableStreams: new RequestStats() };
  readonly kafka = new KafkaStats();
  readonly sqs = new SqsStats();
  /** Stream operation stats, shared by all protocols. */
  readonly streams = new StreamStats();
  readonly walTable: WalTableSampler;
  history: HistorySampler | null = null;
  warnings: ClusterWarnings | null = null;
  outbox: ClusterOutbox | null = null;
  #outboxSampler: OutboxSampler | null = null;
  readonly #deps: MetricsCollectorDeps;
  readonly #sampler: ActivitySampler;
  readonly #groupSampler: GroupSampler;
  readonly #queueSampler: QueueSampler;
  readonly #startedAtMs: number;
  /** Loaded by the first scrape, so that a node that is never scraped does without the memory. */
  #renderer: Promise<PrometheusRenderer> | null = null;

  constructor(deps: MetricsCollectorDeps) {
    this.#deps = deps;
    this.#startedAtMs = deps.clock.nowMs();
    this.#sampler = new ActivitySampler(deps.clock, this.streams, Object.values(this.traffic), deps.storeStats);
    this.walTable = new WalTableSampler(deps.clock, deps.log);
    this.#groupSampler = new GroupSampler(deps.clock, deps.log, deps.core);
    this.#queueSampler = new QueueSampler(deps.clock, deps.log, deps.core);
  }

  start(): void {
    this.#sampler.start();
    this.#groupSampler.start();
    this.#queueSampler.start();
  }

  startHistory(core: NodeCore): void {
    this.history?.stop();
    this.history = new HistorySampler(this.#deps.clock, core, this.#groupSampler, this.#queueSampler);
  }

  startWarnings(core: NodeCore): void {
    this.warnings = new ClusterWarnings(this.#deps.clock, core, () => this.activity(this.#sampler.nowMs()));
  }

  /** Every node calls this, also without `--outbox`, because its peers ask it about the outbox. */
  startOutbox(core: NodeCore, config: PostgresConfig | undefined): void {
    const { clock, log } = this.#deps;
    this.#outboxSampler?.stop();
    if (core.outbox !== null && config !== undefined) {
      this.#outboxSampler = new OutboxSampler({ clock, log, relay: core.outbox, connection: new OutboxConnection(config, clock) });
    }
    this.outbox = new ClusterOutbox(clock, core, this.#outboxSampler);
  }

  stop(): void {
    this.#outboxSampler?.stop();
    this.history?.stop();
    this.#sampler.stop();
    this.#groupSampler.stop();
    this.#queueSampler.stop();
    this.walTable.stop();
  }

  activity(sinceMs: number | null): Activity {
    const activity = describeActivity(this.stats(), {
      nowMs: this.#sampler.nowMs(),
      samples: [...this.#sampler.samples(sinceMs)],
      errors: [...this.#deps.log.recentErrors],
    });
    const outage = this.outage();
    return outage === null ? activity : { ...activity, outage };
  }

  outage(): Outage | null {
    const { clock, storeStats } = this.#deps;
    const core = this.#deps.core();
    // A stopping node ends its loops, whose silence then says nothing about the database.
    if (core === null || core.phase === "stopping" || core.phase === "stopped") return null;
    const { space, metadata, engine } = core;
    const readings = { disks: space.stats, loops: metadata.loops, walFailure: engine.stats.walFailure, store: storeStats() };
    return findOutage(readings, clock.monotonicMs());
  }

  async metrics(): Promise<string> {
    this.#renderer ??= this.#loadRenderer();
    return (await this.#renderer).text();
  }

  async #loadRenderer(): Promise<PrometheusRenderer> {
    const [{ PrometheusRenderer }, { METRICS }] = await Promise.all([import("./prometheus.ts"), import("./definitions.ts")]);
    return new PrometheusRenderer(METRICS, this.#deps.clock, async () => this.stats(await countOpenFiles()));
  }

  stats(openFileDescriptors: number | null = null): NodeStats {
    const core = this.#deps.core();
    const { user, system } = process.cpuUsage();
    return {
      startedAtMs: this.#startedAtMs,
      version,
      bunVersion: Bun.version,
      traffic: { pico: this.traffic.pico, durable_streams: this.traffic.durableStreams },
      kafka: this.kafka,
      sqs: this.sqs,
      streams: this.streams,
      eventLoopDelays: this.#sampler.eventLoopDelays,
      residentBytes: process.memoryUsage.rss(),
      heapBytes: systemHeap.usedBytes(),
      memoryLimitBytes: this.#deps.memoryLimitBytes ?? null,
      cpuSeconds: (user + system) / 1e6,
      openFileDescriptors,
      certificateExpiresAtMs: this.#deps.certificateExpiresAtMs?.() ?? null,
      limitedCounts: this.#deps.limitedCounts?.() ?? null,
      isReady: this.#deps.isReady(),
      logCounts: this.#deps.log.counts,
      core: core === null ? null : coreStats(core),
      groups: this.#groupSampler.latest,
      queues: this.#queueSampler.latest,
      outbox: this.#outboxSampler?.stats ?? null,
      walTable: this.walTable.latest,
      store: this.#deps.storeStats(),
      toWallMs: (monotonicMs) => this.#sampler.toWallMs(monotonicMs),
    };
  }
}

function coreStats(core: NodeCore): CoreStats {
  const { metadata, engine, streams, blockCache } = core;
  const { gc, sweeper, scrubber, merging } = core.maintenance;
  return {
    streamCount: metadata.view.streamCount,
    streamBytes: metadata.view.streamBytes,
    openCount: streams.sessionCount,
    memory: core.memoryPressure,
    unloadCount: core.coordinators.unloadCount,
    producers: streams.producerStats,
    waiterCount: streams.waiterCount,
    heldCount: core.holds.count,
    unreachablePeerCount: core.reachability.failedCount,
    watchedCount: streams.watchedCount,
    retention: streams.retentionStats,
    cleaner: core.cleaner.stats,
    thinning: core.cleaner.thinner.stats,
    transactions: core.transactions.stats,
    topics: topicCounts(metadata.view.topics),
    files: core.exporter.stats,
    tables: core.tableCommitter.stats,
    recentMisfits: () => findRecentMisfits(metadata.view, metadata.databaseNowMs()).slice(0, LISTED_MISFITS_MAX),
    subscriptions: core.subscriptions.stats,
    payloads: core.payloads.stats,
    payloadSweeps: sweeper.stats,
    erasures: core.eraser.stats,
    hotKeyCount: core.topics.hotKeys.count,
    reshapes: core.topics.worker.stats,
    appendRates: core.traffic,
    saturation: core.traffic.saturation ?? null,
    balance: core.balancer.stats,
    disks: core.space.stats,
    engine: engine.stats,
    metadata: metadata.stats,
    objects: metadata.view.objectStats(),
    caches: { log: logCacheStats(engine.cache), block: blockCacheStats(blockCache) },
    gc: gc.stats,
    lastScrub: scrubber.lastRun,
    scrubSucceededAtMs: scrubber.lastSuccessAtMs,
    merging: merging.stats,
    loops: core.loops,
  };
}

function topicCounts({ size, segmentCount, sealedCount }: TopicView): TopicCounts {
  return { count: size, segments: { active: segmentCount - sealedCount, sealed: sealedCount } };
}

function logCacheStats({ sizeBytes, sizeBytesMax, entryCount, hitCount, missCount, evictionCount }: LogCache): CacheStats {
  return { bytes: sizeBytes, bytesMax: sizeBytesMax, entries: entryCount, hits: hitCount, misses: missCount, evictions: evictionCount };
}

function blockCacheStats({ bytes, bytesMax, count, hitCount, missCount, evictionCount }: BlockCache): CacheStats {
  return { bytes, bytesMax, entries: count, hits: hitCount, misses: missCount, evictions: evictionCount };
}

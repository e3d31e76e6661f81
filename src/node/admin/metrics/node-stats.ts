/** A node's statistics for operators: plain numbers, collected from its components on request. */

import type { RequestStats } from "../../../api/http/server/request-stats.ts";
import type { KafkaStats } from "../../../api/kafka/server/stats.ts";
import type { SqsStats } from "../../../api/sqs/server/stats.ts";
import type { MemoryPressure } from "../../../domain/memory/memory-level.ts";
import type { EngineStats } from "../../../engine/engine.ts";
import type { GcStats } from "../../../engine/gc/collector.ts";
import type { MergeStats } from "../../../engine/merging/merger.ts";
import type { ScrubRun } from "../../../engine/scrub/report.ts";
import type { DiskStats } from "../../../io/disk/disk-account.ts";
import type { StoreStats } from "../../../io/storage/metered-object-store.ts";
import type { DurationHistogram } from "../../../lib/telemetry/duration-histogram.ts";
import type { LoopStats } from "../../../lib/telemetry/loop-stats.ts";
import type { AppendRates } from "../../../metadata/membership/heartbeat-traffic.ts";
import type { MetadataStats } from "../../../metadata/metadata-log.ts";
import type { ObjectStats } from "../../../metadata/state/view.ts";
import type { ErasureStats } from "../../../services/erasure/eraser.ts";
import type { ExportStats } from "../../../services/export/exporter.ts";
import type { RecentMisfits } from "../../../services/export/notes/recent-misfits.ts";
import type { TableStats } from "../../../services/export/table-committer.ts";
import type { BalanceStats } from "../../../services/ownership/balance/balancer.ts";
import type { PayloadStats } from "../../../services/payloads/payloads.ts";
import type { SweepStats } from "../../../services/payloads/sweeper.ts";
import type { CleanerStats } from "../../../services/streams/cleaning/cleaner.ts";
import type { ThinningStats } from "../../../services/streams/cleaning/thinner.ts";
import type { RetentionStats } from "../../../services/streams/retention/trimmer.ts";
import type { ProducerStats } from "../../../services/streams/sessions/producer-memory.ts";
import type { StreamStats } from "../../../services/streams/stats/stream-stats.ts";
import type { SubscriptionStats } from "../../../services/subscriptions/service/subscription-stats.ts";
import type { ReshapeStats } from "../../../services/topics/service/segment-worker.ts";
import type { TransactionStats } from "../../../services/transactions/transactions.ts";
import type { Cache } from "../schemas/activity.ts";
import type { GroupSamples } from "./group-sampler.ts";
import type { OutboxStats } from "./outbox-sampler.ts";
import type { QueueSamples } from "./queue-sampler.ts";
import type { WalTableStats } from "./wal-table-sampler.ts";

export type CacheStats = Readonly<typeof Cache.static>;

/** The topics of the whole cluster. Partitions count as active segments. */
export interface TopicCounts {
  readonly count: number;
  readonly segments: Readonly<Record<"active" | "sealed", number>>;
}

/** The statistics that exist once the metadata is loaded. */
export interface CoreStats {
  readonly streamCount: number;
  readonly streamBytes: number;
  /** Streams in use on this node. */
  readonly openCount: number;
  readonly memory: Pick<MemoryPressure, "level" | "usedBytes">;
  readonly unloadCount: number;
  readonly producers: ProducerStats;
  /** Live reads waiting for a record. */
  readonly waiterCount: number;
  /** Requests that wait for a failover. */
  readonly heldCount: number;
  /** Peers that this node has tried in vain to reach. */
  readonly unreachablePeerCount: number;
  /** Streams whose expiry deadlines this node tracks. */
  readonly watchedCount: number;
  readonly retention: RetentionStats;
  readonly cleaner: CleanerStats;
  readonly thinning: ThinningStats;
  readonly transactions: TransactionStats;
  readonly topics: TopicCounts;
  readonly subscriptions: SubscriptionStats;
  readonly files: ExportStats;
  readonly tables: TableStats;
  /** Of the whole cluster. It is a function because it visits every exported stream, and only a scrape needs it. */
  readonly recentMisfits: () => readonly RecentMisfits[];
  readonly payloads: PayloadStats;
  readonly payloadSweeps: SweepStats;
  readonly erasures: ErasureStats;
  readonly hotKeyCount: number;
  readonly reshapes: Readonly<ReshapeStats>;
  /** This node's recent append rates. */
  readonly appendRates: AppendRates;
  /** Null if it is not measured. */
  readonly saturation: number | null;
  readonly balance: Readonly<BalanceStats>;
  /** One for each file system that the node writes to. */
  readonly disks: readonly DiskStats[];
  readonly engine: EngineStats;
  readonly metadata: MetadataStats;
  readonly objects: ObjectStats;
  readonly gc: GcStats;
  readonly merging: MergeStats;
  readonly caches: Readonly<Record<"log" | "block", CacheStats>>;
  /** The last scrub that ended, or null if none has since startup. */
  readonly lastScrub: ScrubRun | null;
  /** Wall-clock end time of the last complete scrub, or null if there was none since startup. */
  readonly scrubSucceededAtMs: number | null;
  readonly loops: readonly LoopStats[];
}

export interface NodeStats {
  /** Wall-clock start time of the process. */
  readonly startedAtMs: number;
  readonly version: string;
  readonly bunVersion: string;
  readonly traffic: Readonly<Record<"pico" | "durable_streams", RequestStats>>;
  readonly kafka: KafkaStats;
  readonly sqs: SqsStats;
  readonly streams: StreamStats;
  /** How late timers fired. */
  readonly eventLoopDelays: DurationHistogram;
  readonly residentBytes: number;
  readonly heapBytes: number;
  /** The memory that the node may use, or null if that is unknown. */
  readonly memoryLimitBytes: number | null;
  /** CPU time used by the process. */
  readonly cpuSeconds: number;
  /** Null if the platform does not report it. */
  readonly openFileDescriptors: number | null;
  /** Null without TLS. */
  readonly certificateExpiresAtMs: number | null;
  /** The requests that each limit of tokens has rejected or throttled. Null without auth. */
  readonly limitedCounts: Readonly<Record<string, number>> | null;
  /** Whether the node is ready for requests. */
  readonly isReady: boolean;
  /** Warnings and errors logged since startup. */
  readonly logCounts: Readonly<Record<"warn" | "error", number>>;
  /** Null while the metadata is being loaded. */
  readonly core: CoreStats | null;
  readonly groups: GroupSamples;
  readonly queues: QueueSamples;
  /** Null without `--outbox`. */
  readonly outbox: OutboxStats | null;
  /** Null unless the WAL is in Postgres. */
  readonly walTable: WalTableStats | null;
  /** Calls to the object stores; null until the stores are opened. */
  readonly store: StoreStats | null;
  /** Converts a monotonic time to wall-clock time, in ms. */
  toWallMs(monotonicMs: number): number;
}

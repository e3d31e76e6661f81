/**
 * The options that a seed determines before its run: the load, the faults, and which server limits are reduced. They are
 * printed with the seed, so that a failure report shows its conditions.
 */

import type { CleaningLimits } from "../../../src/engine/cleaning/base-writer.ts";
import type { MergeSettings } from "../../../src/engine/merging/settings.ts";
import { type DiskFaultProfile, drawDiskFaultProfile } from "../backends/disk-fault-profile.ts";
import { drawFaultProfile, type FaultProfile } from "../backends/fault-profile.ts";
import { Prng } from "../world/prng.ts";
import type { ClusterOptions } from "./cluster-options.ts";
import type { ErasureOptions } from "./erasure-options.ts";
import type { FileOptions } from "./file-options.ts";
import type { GroupOptions } from "./group-options.ts";
import type { JobErasureOptions } from "./job-erasure-options.ts";
import type { MemoryOptions } from "./memory-options.ts";
import type { OutputOptions } from "./output-options.ts";
import type { PayloadOptions } from "./payload-options.ts";
import type { QueueOptions } from "./queue-options.ts";
import type { SleeperOptions } from "./sleeper-options.ts";
import type { SubscriptionOptions } from "./subscription-options.ts";
import type { TopicOptions } from "./topic-options.ts";

export type WalKind = "local" | "object";

export interface SimulationOptions {
  readonly seed: string;
  readonly nodeCount: number;
  /** Null for a single-node run. */
  readonly cluster: ClusterOptions | null;
  /** Null for a run without topics. */
  readonly topics: TopicOptions | null;
  /** Null for a run without consumer groups. */
  readonly groups: GroupOptions | null;
  /** Null for a run without a queue. */
  readonly queues: QueueOptions | null;
  /** Absent for a run without jobs that sleep for weeks. */
  readonly sleepers?: SleeperOptions;
  /** Absent for a run without the outputs of jobs. */
  readonly outputs?: OutputOptions;
  /** Absent for a run whose nodes have enough memory. */
  readonly memory?: MemoryOptions;
  /** Null for a run without subscriptions. */
  readonly subscriptions: SubscriptionOptions | null;
  readonly hasKafka: boolean;
  /** Whether an application sends rows through the outbox. @default false */
  readonly hasOutbox?: boolean;
  /** Whether the outbox has the trigger that wakes the relay. @default false */
  readonly hasOutboxWake?: boolean;
  /** Whether streams are copied in. @default false */
  readonly hasCopies?: boolean;
  /** Whether transactional producers take part. @default false */
  readonly hasTransactions?: boolean;
  /** When the coordinators of transactions and groups write a snapshot, if not by the server's default. */
  readonly stateSnapshotAfterBytes?: number;
  /** Each node's budget for the outputs and steps in its queues' state, if not the server's, which a run would not reach. */
  readonly inlineBytes?: number;
  readonly abortedPageRangesMin?: number;
  /** Whether some streams are compacted. @default false */
  readonly hasCompaction?: boolean;
  readonly cleaning?: Partial<CleaningLimits>;
  /** Null for a run without payloads. */
  readonly payloads: PayloadOptions | null;
  /** Null for a run that exports no files. */
  readonly files: FileOptions | null;
  /** Absent for a run without erasures. */
  readonly erasures?: ErasureOptions;
  /** Absent unless the run erases the sources of queues. */
  readonly jobErasures?: JobErasureOptions;
  readonly walKind: WalKind;
  /** Whether the WALs of the kind `object` are in the database instead of the bucket. @default false */
  readonly hasSqlWal?: boolean;
  /** Whether the bucket and the store of files are directories, in which a crash can leave temporary files. @default false */
  readonly hasTemporaryFiles?: boolean;
  /** The size of the one file system that holds a lone node's WAL and objects. Absent if space has no limit. */
  readonly volumeBytes?: number;
  /** The faults end after this many client requests and at least `crashesMin` crashes. */
  readonly operations: number;
  readonly crashesMin: number;
  /**
   * Clients keep their pace after reaching `operations`. Such a run can have many thousands of operations and take as long as
   * dozens of others.
   */
  readonly keepsPace: boolean;

  readonly streamCount: number;
  readonly forkCount: number;
  readonly ttlChance: number;
  readonly retentionChance: number;

  readonly appenders: number;
  readonly producers: number;
  readonly readers: number;
  readonly liveReaders: number;
  /** Mean pause between a client's actions, in ms. */
  readonly thinkMs: number;
  /** Mean time between faults of each kind, in ms, or null for never. */
  readonly crashEveryMs: number;
  readonly powerLossChance: number;
  readonly pauseEveryMs: number | null;
  readonly stopEveryMs: number | null;
  readonly storeOutageEveryMs: number | null;
  readonly databaseOutageEveryMs: number | null;
  readonly fillEveryMs: number | null;
  readonly clockStepEveryMs: number | null;
  readonly databaseStepMsMax: number;
  readonly restartMs: number;
  /** Mean time between scrubs, or null for never. */
  readonly scrubEveryMs: number | null;
  /** Whether to add a stand-in peer that lags behind the log. */
  readonly hasLaggingPeer: boolean;
  /**
   * When to wait for the store to settle: before the WAL is wiped, at the very end, or never. Settling takes many idle minutes
   * of simulated time.
   */
  readonly settling: "early" | "late" | "never";

  readonly store: FaultProfile;
  readonly database: FaultProfile;
  readonly disk: DiskFaultProfile;

  /** Settings of the nodes. */
  readonly uploadBytes: number;
  readonly uploadIntervalMs: number;
  readonly uploadSegments: number;
  readonly segmentBytes: number;
  readonly backlogBytesMax: number;
  readonly lingerMs: number;
  readonly walWritesPerSecond?: number;
  readonly logCacheBytes: number;
  readonly blockCacheBytes: number;
  readonly sessionsMax: number;
  readonly snapshotEveryCommands: number;
  readonly walFileBytes: number;
  /** The command log is mirrored into the bucket, and the database is lost at the end. */
  readonly isMirrored: boolean;
  readonly mirrorSnapshotLogBytes: number;
  readonly merging: MergeSettings;
}

export const OPERATIONS_MIN = 300;
export const CRASHES_MIN = 3;

export function drawOptions(seed: string, fixed: Partial<SimulationOptions> = {}): SimulationOptions {
  const prng = new Prng(`options ${seed}`);
  const sometimes = (chance: number, low: number, high: number): number | null =>
    prng.chance(chance) ? Math.round(prng.magnitude(low, high)) : null;
  const size = (low: number, high: number): number => Math.round(prng.magnitude(low, high));
  const drawn: SimulationOptions = {
    seed,
    nodeCount: 1,
    cluster: null,
    topics: null,
    groups: null,
    queues: null,
    subscriptions: null,
    hasKafka: false,
    payloads: null,
    files: null,
    walKind: prng.chance(0.6) ? "local" : "object",
    operations: prng.between(OPERATIONS_MIN, OPERATIONS_MIN * 2),
    crashesMin: CRASHES_MIN,
    streamCount: prng.between(2, 10),
    forkCount: prng.between(0, 4),
    ttlChance: prng.chance(0.5) ? 0 : 0.4,
    appenders: prng.between(1, 5),
    producers: prng.between(1, 6),
    readers: prng.between(1, 3),
    liveReaders: prng.between(1, 4),
    thinkMs: size(20, 2000),
    crashEveryMs: size(2000, 30_000),
    powerLossChance: prng.pick([0, 0.3, 0.7]),
    pauseEveryMs: sometimes(0.4, 3000, 60_000),
    stopEveryMs: sometimes(0.4, 10_000, 90_000),
    storeOutageEveryMs: sometimes(0.4, 5000, 60_000),
    databaseOutageEveryMs: sometimes(0.4, 5000, 60_000),
    fillEveryMs: sometimes(0.3, 5000, 60_000),
    clockStepEveryMs: sometimes(0.4, 3000, 60_000),
    databaseStepMsMax: prng.chance(0.6) ? 0 : size(10, 60_000),
    restartMs: size(10, 3000),
    store: drawFaultProfile(prng),
    database: drawFaultProfile(prng),
    disk: drawDiskFaultProfile(prng),
    uploadBytes: size(1_500, 200_000),
    uploadIntervalMs: size(500, 60_000),
    uploadSegments: size(8, 1000),
    segmentBytes: size(500, 100_000),
    backlogBytesMax: size(50_000, 5_000_000),
    lingerMs: prng.chance(0.7) ? 0 : prng.between(1, 20),
    logCacheBytes: size(1, 500_000),
    blockCacheBytes: size(1, 500_000),
    snapshotEveryCommands: size(2, 200),
    walFileBytes: size(16, 256) * 4096,
    isMirrored: prng.chance(0.5),
    mirrorSnapshotLogBytes: size(500, 50_000),
    merging: drawMerging(prng, seed),
    scrubEveryMs: sometimes(0.6, 2000, 60_000),
    hasLaggingPeer: prng.chance(0.5),
    settling: prng.pick(["early", "late", "never", "never", "never"]),
    keepsPace: prng.chance(0.05),
    retentionChance: prng.chance(0.5) ? 0 : 0.5,
    sessionsMax: prng.pick([1, 3, 1000]),
  };
  // The stand-in peer leaves before a late settling would begin.
  // About one run in ten has a budget of 15 to 20 writes a second in place of its linger.
  const budget = drawn.lingerMs >= 15 ? { lingerMs: 0, walWritesPerSecond: drawn.lingerMs } : {};
  // A quarter of the runs have a backlog that is often full although the store works, so that the writes of coordinators must wait.
  const backlogPrng = new Prng(`backlog ${seed}`);
  const backlog = backlogPrng.chance(0.25) ? { backlogBytesMax: Math.round(backlogPrng.magnitude(4000, 30_000)) } : {};
  return {
    ...drawn,
    ...budget,
    ...backlog,
    settling: drawn.hasLaggingPeer && drawn.settling === "late" ? "early" : drawn.settling,
    ...fixed,
  };
}

/**
 * Draws limits small enough that every kind of plan occurs, objects hold only a few records, and streams span objects. As with
 * the defaults, an object must fit two small objects plus a block. Otherwise small objects would be merged forever without
 * becoming fewer.
 */
function drawMerging(prng: Prng, seed: string): MergeSettings {
  const size = (low: number, high: number): number => Math.round(prng.magnitude(low, high));
  const objectBytesTarget = size(4000, 100_000);
  return {
    depthMax: prng.between(2, 5),
    inputsMax: prng.between(2, 20),
    inputBytesMax: size(5000, 1_000_000),
    smallBytes: objectBytesTarget / prng.between(4, 8),
    levelMax: prng.between(2, 20),
    intervalMs: size(100, 10_000),
    objectBytesTarget,
    blockBytesTarget: size(100, objectBytesTarget / 8),
    leafBytes: 32 * prng.between(2, 64),
    readBytes: size(100, 100_000),
    windowBytesMin: 50,
    windowBytesMax: size(50, 50_000),
    deadShareMin: prng.pick([0.01, 0.2, 0.5]),
    checksPerRound: prng.between(1, 5),
    recheckAfterMs: size(500, 60_000),
    checkIntervalMsMin: 500,
    recentMs: Math.round(new Prng(`recent uploads ${seed}`).magnitude(500, 30_000)),
    ...drawDedication(new Prng(`dedicated objects ${seed}`)),
  };
}

/** In two seeds of three, some or all streams count as busy. In half of those, a few dedicated objects are enough to be gathered. */
function drawDedication(prng: Prng): Pick<MergeSettings, "dedicatedBytesMin" | "dedicatedObjectsTarget"> & Partial<MergeSettings> {
  const dedicatedBytesMin = Math.round(prng.magnitude(50, 3000));
  return prng.pick([
    { dedicatedBytesMin: 1_000_000, dedicatedObjectsTarget: 0 },
    { dedicatedBytesMin, dedicatedObjectsTarget: prng.pick([10, 1000]) },
    { dedicatedBytesMin, dedicatedObjectsTarget: 0, inputsMax: prng.between(2, 4) },
  ]);
}

/** Returns the kind of WAL that the node uses. */
export function walKindOf({ cluster, walKind }: SimulationOptions, nodeId: number): WalKind {
  return cluster?.walKinds[nodeId - 1] ?? walKind;
}

/** Formats the options as one line for the report. */
export function describeOptions(options: SimulationOptions): string {
  return JSON.stringify(options);
}

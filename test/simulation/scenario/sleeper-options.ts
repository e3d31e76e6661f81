/** The options of a run in which jobs sleep for weeks among others that finish, so that their source is thinned. */
import type { TopicShape } from "../../../src/services/topics/topic-service.ts";
import { NO_DISK_FAULTS } from "../backends/disk-fault-profile.ts";
import { NO_FAULTS } from "../backends/fault-profile.ts";
import { Prng } from "../world/prng.ts";
import type { SimulationOptions } from "./options.ts";
import { QUEUE_SOURCE } from "./queue-options.ts";

export const SLEEPER_SOURCE = `${QUEUE_SOURCE}-sleepers`;
export const SLEEPER_FORK_PREFIX = `${QUEUE_SOURCE}-fork-`;
/** Much longer than a run, with all the steps of its clock. */
export const SLEEP_MS = 20 * 86_400_000;

/** The queue "first" exists before any job is sent. */
export type SleeperQueue = "first" | "second";
/** These begin to read the source during the run. */
export type Latecomer = "second" | "group" | "export";

export interface SleeperOptions {
  /** Null for a plain stream. */
  readonly shape: TopicShape | null;
  readonly latecomers: readonly Latecomer[];
  /** Whether the second queue trims and thins too. */
  readonly secondTrims: boolean;
  readonly exportIntervalMs: number;
  /** Only a plain stream can be forked. */
  readonly hasForks: boolean;
  /** The database's clock then skips hours, so that payloads are swept. */
  readonly hasPayloads: boolean;
  /** The probability that a job is delayed, and also that a queue's workers do something else than finish it. */
  readonly sleepChance: number;
  /** The probability that a pass is disturbed. */
  readonly strikeChance: number;
  /** A pass must remove this many records. */
  readonly recordsMin: number;
  /** Whether a request has room for only a few sleepers, so that the jobs behind the others stay. */
  readonly hasShortRequests: boolean;
  /** Mean pause between the actions of a sender or worker. */
  readonly thinkMs: number;
}

export function withSleepers(options: SimulationOptions, fixed: Partial<SleeperOptions> = {}): SimulationOptions {
  const prng = new Prng(`sleeper options ${options.seed}`);
  const sleepers: SleeperOptions = {
    shape: prng.pick([null, null, { partitions: 2 }, { minSegments: 1, maxSegments: 3 }]),
    latecomers: (["second", "group", "export"] as const).filter(() => prng.chance(0.5)),
    secondTrims: prng.chance(0.5),
    exportIntervalMs: Math.round(prng.magnitude(2000, 40_000)),
    hasForks: prng.chance(0.5),
    hasPayloads: prng.chance(0.3),
    sleepChance: prng.magnitude(0.02, 0.07),
    strikeChance: prng.pick([0.2, 0.6]),
    thinkMs: Math.round(prng.magnitude(500, 1500)),
    recordsMin: prng.pick([1, 1, 5]),
    hasShortRequests: prng.chance(0.15),
    ...fixed,
  };
  return {
    ...(prng.chance(0.6) ? withReliableServices(options) : options),
    // `withPayloads` says why.
    ...(sleepers.hasPayloads && { ttlChance: 0, retentionChance: 0, settling: "never" }),
    // A pass needs an upload, and a coordinator that lives until its upkeep.
    uploadIntervalMs: Math.min(options.uploadIntervalMs, 2000),
    crashEveryMs: Math.max(options.crashEveryMs, 25_000),
    keepsPace: false,
    cleaning: {
      thinningRecordsMin: sleepers.recordsMin,
      ...(sleepers.hasShortRequests && { thinningRequestBytesMax: 24 }),
      dedicatedBytesMin: Math.round(prng.magnitude(200, 50_000)),
    },
    sleepers,
  };
}

/** A pass needs all nodes and services at once, which the usual faults seldom allow. Crashes, stops and moves remain. */
function withReliableServices(options: SimulationOptions): SimulationOptions {
  const { cluster, store, database } = options;
  return {
    ...options,
    cluster: cluster && {
      ...cluster,
      neverRestartChance: 0,
      crashTogetherEveryMs: null,
      partitionEveryMs: null,
      databaseRestartEveryMs: null,
    },
    pauseEveryMs: null,
    storeOutageEveryMs: null,
    databaseOutageEveryMs: null,
    fillEveryMs: null,
    disk: NO_DISK_FAULTS,
    store: { ...NO_FAULTS, delayMs: store.delayMs },
    database: { ...NO_FAULTS, delayMs: database.delayMs },
  };
}

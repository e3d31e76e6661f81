/** The options of a run with erasures. They are drawn from a separate generator, so that changing them does not affect other runs. */
import type { TopicShape } from "../../../src/services/topics/topic-service.ts";
import { Prng } from "../world/prng.ts";
import { withCompaction } from "./compaction-options.ts";
import { type FileOptions, withFiles } from "./file-options.ts";
import type { SimulationOptions } from "./options.ts";

/** Streams with this prefix belong to the checkers of erasures, not to the model of plain streams. */
export const ERASED_PREFIX = "/erased-";
export const ERASED_TOPIC = `${ERASED_PREFIX}topic`;
/** It gets Kafka's batches and transactions, and is forked. */
export const ERASED_STREAM = `${ERASED_PREFIX}stream`;
export const ERASED_FORK = `${ERASED_PREFIX}fork`;
export const ERASED_COMPACTED = `${ERASED_PREFIX}compacted`;
export const ERASED_SOURCE = `${ERASED_PREFIX}jobs`;
export const ERASED_QUEUE = "erased";

export interface ErasureOptions {
  /** The streams and topics that the run writes to and erases. */
  readonly names: readonly string[];
  readonly tableNames: readonly string[];
  readonly shape: TopicShape;
  /** The number of keys that are used again and again. */
  readonly keyCount: number;
  /** Mean pause between a client's actions. */
  readonly thinkMs: number;
  /** Mean pause between the end of one erasure and the request for the next. */
  readonly eraseEveryMs: number;
  /** The load and the faults last at least this long. An erasure takes over a minute, so a short run leaves late creates for after it. */
  readonly phaseMs: number;
  readonly isTrimmed: boolean;
  readonly isQueueOrdered: boolean;
  /** Whether the queue trims and thins its source. */
  readonly isQueueTrimming: boolean;
  /** Their tickets hold an erasure up for hours, so the database's clock skips in such a run. */
  readonly hasPayloads: boolean;
  /** Whether the run waits out the creates that are still on their way at its end, which takes many idle minutes. */
  readonly awaitsLateCreates: boolean;
  /** Probability that a node is killed just after it has written a data file of a table, which may then never be committed. */
  readonly strikeChance: number;
  /** Mean time between backups, and between periods in which a store refuses every delete, or null for never. */
  readonly backupEveryMs: number | null;
  readonly refusalEveryMs: number | null;
}

/** Adds erasures to a run, with the files, compaction and kinds of storage that they must work with. */
export function withErasures(
  options: SimulationOptions,
  fixed: Partial<ErasureOptions> = {},
  files: Partial<FileOptions> = {},
): SimulationOptions {
  const prng = new Prng(`erasure options ${options.seed}`);
  const size = (low: number, high: number): number => Math.round(prng.magnitude(low, high));
  const erasures: ErasureOptions = {
    names: [ERASED_TOPIC, ERASED_STREAM, ERASED_FORK, ERASED_COMPACTED, ERASED_SOURCE],
    tableNames: [ERASED_TOPIC, ...[ERASED_STREAM, ERASED_FORK].filter(() => prng.chance(0.3))],
    shape: prng.chance(0.7) ? { minSegments: 1, maxSegments: 4 } : { partitions: 2 },
    keyCount: size(3, 20),
    thinkMs: size(1000, 3000),
    eraseEveryMs: size(5000, 30_000),
    phaseMs: prng.chance(0.3) ? size(20_000, 60_000) : size(150_000, 450_000),
    isTrimmed: prng.chance(0.5),
    isQueueOrdered: prng.chance(0.3),
    isQueueTrimming: prng.chance(0.5),
    hasPayloads: prng.chance(0.25),
    awaitsLateCreates: prng.chance(0.5),
    backupEveryMs: prng.chance(0.4) ? size(20_000, 100_000) : null,
    refusalEveryMs: prng.chance(0.4) ? size(20_000, 100_000) : null,
    strikeChance: prng.pick([0, 0.02, 0.1]),
    ...fixed,
  };
  const { cleaning } = withCompaction(options);
  return { ...withErasureFaults(options, prng, files), ...(cleaning && { cleaning }), erasures };
}

/** Gives a run the kinds of storage that erasures must work with, and faults under which they can finish. */
export function withErasureFaults(options: SimulationOptions, prng: Prng, files: Partial<FileOptions> = {}): SimulationOptions {
  return {
    ...withFiles(options, files),
    hasSqlWal: options.cluster?.database === "postgres" && prng.chance(0.5),
    hasTemporaryFiles: prng.chance(0.5),
    // Frequent crashes let no erasure finish, and each one clears a node's caches and WAL, which hides copies.
    crashEveryMs: Math.round(prng.magnitude(10_000, 200_000)),
    crashesMin: 1,
    // The plain streams only share the WALs and objects, so a few requests are enough.
    operations: 100,
    keepsPace: false,
    // An erasure waits for every live node, and the stand-in peer would never clear its WAL.
    hasLaggingPeer: false,
    ttlChance: 0,
    retentionChance: 0,
    settling: "never",
  };
}

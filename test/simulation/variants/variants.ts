/**
 * Nodes that are broken on purpose: each must be caught by some seed, or the checkers prove nothing. A
 * variant puts another component in, or replaces one method of the real ones for as long as it is
 * installed; the server itself knows nothing of it.
 */

import { COMPACTION_SETTINGS } from "../../../src/engine/compaction/settings.ts";
import type { NodeFactory } from "../cluster/cluster.ts";
import { composeNodeFactory } from "../cluster/compose-node.ts";
import { type ClusterOptions, drawClusterOptions, NODES_MAX } from "../scenario/cluster-options.ts";
import { drawOptions, type SimulationOptions } from "../scenario/options.ts";
import { CALM } from "../seams/weather.ts";
import { AcknowledgeBeforeDurable } from "./acknowledge-before-durable.ts";
import { AcknowledgeOutOfOrder } from "./acknowledge-out-of-order.ts";
import { acquireBeforeEnd } from "./acquire-before-end.ts";
import { commitAnywhere } from "./commit-anywhere.ts";
import { dropTailStates, dropWhatForksNeed, noteCompacting } from "./compaction-drops.ts";
import { deleteBeforeMarker } from "./delete-before-marker.ts";
import { deleteOnAbsence, watchParts } from "./delete-on-absence.ts";
import { fenceWhileDeaf } from "./fence-while-deaf.ts";
import { forgetSessionsBeforeUpload } from "./forget-sessions-before-upload.ts";
import { takeLateForRefused } from "./late-is-refused.ts";
import { NoWalFence } from "./no-wal-fence.ts";
import { OtherBytesOnRetry } from "./other-bytes-on-retry.ts";
import { removeBeforeApplied } from "./remove-before-applied.ts";
import { chooseTailStateByCommitOrder } from "./tail-state-by-commit-order.ts";
import { TombstoneLeaves } from "./tombstone-leaves.ts";
import { uploadNoPrefix } from "./upload-no-prefix.ts";

export interface Variant {
  readonly name: string;
  /** What is wrong with it. */
  readonly fault: string;
  readonly factory: NodeFactory;
  /**
   * Several nodes are needed to see it; with what their seeds have in common, so that few of them show what only some runs would
   * come to. Null: one node is enough. @default null
   */
  readonly cluster?: ClusterConditions;
  /** Breaks the process that runs it; returns what mends it again. */
  readonly install: () => () => void;
}

/** What is not drawn, of runs of several nodes. */
export interface ClusterConditions {
  readonly options?: Partial<SimulationOptions>;
  readonly cluster?: Partial<ClusterOptions>;
}

const nothing = () => () => {};

/** Nodes whose WALs others can take over, and soon do. */
const FOREIGN_RECOVERIES: Partial<ClusterOptions> = {
  walKinds: Array.from({ length: NODES_MAX }, () => "object" as const),
  database: "postgres",
  failoverTimeoutMs: 2000,
};

/** Nodes recover the WALs of others piece by piece, and are struck while they do. */
const STRUCK_RECOVERERS: ClusterConditions = {
  options: {
    thinkMs: 50,
    crashEveryMs: 3000,
    pauseEveryMs: null,
    segmentBytes: 500,
    uploadIntervalMs: 60_000,
    uploadBytes: 200_000,
    uploadSegments: 1000,
    store: { ...CALM, delayMs: 20 },
    database: CALM,
    compaction: { ...COMPACTION_SETTINGS, depthMax: 2, intervalMs: 200 },
  },
  cluster: { ...FOREIGN_RECOVERIES, recoveryBatchBytes: [300, 4000, 300, 4000, 300], strikeRecoveryChance: 1, neverRestartChance: 0 },
};

/** Many small segments under way at once, some of which get lost while their nodes die. */
const LOST_SEGMENTS: ClusterConditions = {
  options: {
    crashEveryMs: 2000,
    pauseEveryMs: null,
    thinkMs: 20,
    segmentBytes: 500,
    store: { ...CALM, delayMs: 20, loseRequestChance: 0.04, timeoutMs: 3000 },
  },
  cluster: FOREIGN_RECOVERIES,
};

/** Nodes that are cut off from the database go on with what they own, and others take them for dead. */
const PARTITIONS: ClusterConditions = {
  options: { appenders: 5, thinkMs: 50, crashEveryMs: 20_000, pauseEveryMs: null, databaseOutageEveryMs: null },
  cluster: { ...FOREIGN_RECOVERIES, partitionEveryMs: 1000, databaseRestartEveryMs: null },
};

export const VARIANTS: readonly Variant[] = [
  {
    name: "acknowledge-before-durable",
    fault: "an append is acknowledged when its segment was handed to the WAL store, not when it is durable",
    factory: composeNodeFactory({ wal: (wal) => new AcknowledgeBeforeDurable(wal) }),
    install: nothing,
  },
  {
    name: "session-dropped-before-upload",
    fault: "an idle session is dropped, and its tail state with it, before a data object holds that",
    factory: composeNodeFactory(),
    install: forgetSessionsBeforeUpload,
  },
  {
    name: "tail-state-by-commit-order",
    fault: "of a stream's tail states the one in the object committed first counts, not the one with the highest change number",
    factory: composeNodeFactory(),
    install: chooseTailStateByCommitOrder,
  },
  {
    name: "upload-no-prefix",
    fault: "an upload leaves out the first segment of the interval that it commits",
    factory: composeNodeFactory(),
    install: uploadNoPrefix,
  },
  {
    name: "compaction-drops-tail-states",
    fault: "compaction carries the records of streams on and not their tail states",
    factory: composeNodeFactory(),
    install: dropTailStates,
  },
  {
    name: "compaction-drops-what-forks-need",
    fault: "compaction drops what a stream itself has trimmed, though forks still read it",
    factory: composeNodeFactory({ core: noteCompacting }),
    install: dropWhatForksNeed,
  },
  {
    name: "removal-before-mirror",
    fault: "what leaves the store does not wait until the mirror of the command log holds what allows it",
    factory: composeNodeFactory({
      core: ({ mirror }) => {
        const real = mirror?.cover.bind(mirror);
        // A start still waits; the removal gate asks behind it.
        let isStarted = false;
        if (mirror !== null && real !== undefined)
          mirror.cover = async (index) => {
            if (isStarted) return true;
            isStarted = await real(index);
            return isStarted;
          };
      },
    }),
    install: nothing,
  },
  {
    name: "other-bytes-on-retry",
    fault: "a segment number is tried again with other bytes: its header is made anew",
    factory: composeNodeFactory({ wal: (wal) => new OtherBytesOnRetry(wal) }),
    install: nothing,
  },
  {
    name: "remove-before-applied",
    fault: "a destroyed object is deleted before every live node has applied its destruction",
    factory: composeNodeFactory(),
    install: removeBeforeApplied,
  },
  {
    name: "delete-on-absence",
    fault: "objects are deleted because the metadata does not name them as live, and not because it names them as destroyed",
    factory: composeNodeFactory({ core: watchParts }),
    install: deleteOnAbsence,
  },
  {
    name: "delete-before-marker",
    fault: "segments and objects are deleted before the store holds a marker of the command that allows it",
    factory: composeNodeFactory(),
    install: deleteBeforeMarker,
  },
  {
    name: "no-wal-fence",
    fault: "the WAL of a fenced node gets no end in the store, so that the node may go on writing it",
    factory: composeNodeFactory({ wal: (wal) => new NoWalFence(wal) }),
    cluster: PARTITIONS,
    install: nothing,
  },
  {
    name: "tombstone-leaves",
    fault: "the tombstone of a WAL is deleted once its registration has ended",
    factory: composeNodeFactory({ wal: (wal) => new TombstoneLeaves(wal) }),
    cluster: PARTITIONS,
    install: nothing,
  },
  {
    name: "acquire-before-end",
    fault: "a stream is acquired without a look whether its owner's registration has ended",
    factory: composeNodeFactory(),
    cluster: PARTITIONS,
    install: acquireBeforeEnd,
  },
  {
    name: "late-is-refused",
    fault: "a stream is served on where the answer to its release is late, as if that had been refused",
    factory: composeNodeFactory({ core: takeLateForRefused }),
    cluster: PARTITIONS,
    install: nothing,
  },
  {
    name: "fence-while-deaf",
    fault: "a node fences others for heartbeats that it could not see, or that nobody could send",
    factory: composeNodeFactory({ core: fenceWhileDeaf }),
    cluster: { options: { databaseOutageEveryMs: 5000 }, cluster: FOREIGN_RECOVERIES },
    install: nothing,
  },
  {
    name: "commit-anywhere",
    fault: "an upload is committed though another one has covered a part of its interval of the WAL",
    factory: composeNodeFactory({ core: commitAnywhere }),
    cluster: STRUCK_RECOVERERS,
    install: nothing,
  },
  {
    name: "acknowledge-out-of-order",
    fault: "a segment of the WAL counts as durable before those below it do",
    factory: composeNodeFactory({ wal: (wal) => new AcknowledgeOutOfOrder(wal) }),
    cluster: LOST_SEGMENTS,
    install: nothing,
  },
];

/** What a seed decides for a run that `variant` must not survive. */
export function drawVariantOptions(variant: Variant, seed: string, fixed: Partial<SimulationOptions> = {}): SimulationOptions {
  const { cluster } = variant;
  return cluster === undefined ? drawOptions(seed, fixed) : drawClusterOptions(seed, { ...cluster.options, ...fixed }, cluster.cluster);
}

/** Throws where there is no variant of that name. */
export function findVariant(name: string): Variant {
  const variant = VARIANTS.find((candidate) => candidate.name === name);
  if (variant === undefined) {
    throw new Error(`no variant ${JSON.stringify(name)}; there are ${VARIANTS.map((known) => known.name).join(", ")}`);
  }
  return variant;
}

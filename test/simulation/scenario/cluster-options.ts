/**
 * What a seed decides for a run of several nodes: a draw of its own over that of one node, so that the seeds of
 * one node stay what they are.
 */
import type { PauseRange } from "../actors/pauser.ts";
import type { DatabaseKind } from "../seams/sim-database.ts";
import { Prng } from "../world/prng.ts";
import { drawOptions, type SimulationOptions, type WalKind } from "./options.ts";

export interface ClusterOptions {
  /** By node. One on a local disk cannot be taken over; one in the bucket can. */
  readonly walKinds: readonly WalKind[];
  /** Nodes that run from the beginning; the others join. */
  readonly startCount: number;
  /** Mean time between two nodes that join. */
  readonly joinEveryMs: number;
  /**
   * Beside a database in a file a lock of the node id proves the death of an earlier life; with a server its heartbeat is
   * watched.
   */
  readonly database: DatabaseKind;
  readonly failoverTimeoutMs: number;
  /** Of a dead node being started again only long after others can have taken over. */
  readonly lateRestartChance: number;
  /** Of a dead node being left dead until the end; one node at least is not. */
  readonly neverRestartChance: number;
  readonly pauseMs: PauseRange;
  /** Mean time between two acts; null: never. */
  readonly crashTogetherEveryMs: number | null;
  readonly partitionEveryMs: number | null;
  readonly databaseRestartEveryMs: number | null;
  /** Of a node being struck when a registration is fenced, for it may be who recovers it. */
  readonly strikeRecoveryChance: number;
  /** By node: how much of another's WAL it uploads at a time while it recovers that. */
  readonly recoveryBatchBytes: readonly number[];
  /** Mean time between two orders of operators; null: they give none of that kind. */
  readonly moveEveryMs: number | null;
  readonly weighEveryMs: number | null;
  readonly removeEveryMs: number | null;
}

export const NODES_MAX = 5;

export function drawClusterOptions(
  seed: string,
  fixed: Partial<SimulationOptions> = {},
  fixedOfCluster: Partial<ClusterOptions> = {},
): SimulationOptions {
  const prng = new Prng(`cluster options ${seed}`);
  const sometimes = (chance: number, low: number, high: number): number | null =>
    prng.chance(chance) ? Math.round(prng.magnitude(low, high)) : null;
  const nodeCount = prng.pick([3, 3, 3, 3, 4, NODES_MAX]);
  const localChance = prng.pick([0, 0, 0, 0.3, 1]);
  const cluster: ClusterOptions = {
    walKinds: Array.from({ length: nodeCount }, () => (prng.chance(localChance) ? "local" : "object")),
    startCount: prng.chance(0.6) ? nodeCount : prng.between(1, nodeCount),
    joinEveryMs: Math.round(prng.magnitude(1000, 30_000)),
    database: prng.chance(0.3) ? "sqlite" : "postgres",
    failoverTimeoutMs: prng.pick([2000, 5000, 5000, 10_000]),
    lateRestartChance: prng.pick([0, 0.2, 0.6]),
    neverRestartChance: prng.pick([0, 0, 0.1, 0.3]),
    pauseMs: prng.pick<PauseRange>([
      [10, 20_000],
      [2000, 30_000],
      [30_000, 200_000],
    ]),
    crashTogetherEveryMs: sometimes(0.4, 5000, 60_000),
    partitionEveryMs: sometimes(0.5, 3000, 60_000),
    databaseRestartEveryMs: sometimes(0.4, 5000, 60_000),
    strikeRecoveryChance: prng.pick([0, 0.2, 0.5]),
    recoveryBatchBytes: Array.from({ length: nodeCount }, () => Math.round(prng.magnitude(200, 50_000))),
    moveEveryMs: sometimes(0.6, 500, 20_000),
    weighEveryMs: sometimes(0.5, 2000, 30_000),
    removeEveryMs: sometimes(0.5, 1000, 20_000),
    ...fixedOfCluster,
  };
  const drawn = drawOptions(seed);
  return {
    ...drawn,
    nodeCount,
    cluster,
    // A restore is made with all nodes down, from the directories of each: it is the run of one node that tries it.
    isMirrored: false,
    // The others are nodes themselves here, and each may lag.
    hasNeighbour: false,
    crashEveryMs: Math.round(prng.magnitude(2000, 60_000)),
    pauseEveryMs: sometimes(0.5, 3000, 60_000),
    // Whoever holds the lease cleans up where its own WAL is: with WALs in different places that is not everywhere.
    settling: prng.chance(0.1) && new Set(cluster.walKinds).size === 1 ? "early" : "never",
    ...fixed,
  };
}

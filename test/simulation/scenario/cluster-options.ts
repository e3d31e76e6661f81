/**
 * The options of a cluster run. They are drawn from a separate generator, on top of the single-node options, so that changing
 * them does not affect single-node seeds.
 */
import { FAILOVER_TIMEOUT_MS_DEFAULT } from "../../../src/domain/limits.ts";
import type { PauseRange } from "../actors/pauser.ts";
import type { DatabaseKind } from "../backends/sim-database.ts";
import { Prng } from "../world/prng.ts";
import { drawOptions, type SimulationOptions, type WalKind } from "./options.ts";

export interface ClusterOptions {
  /** Per node. Other nodes can take over a WAL in the bucket, but not one on a local disk. */
  readonly walKinds: readonly WalKind[];
  /** The number of nodes that run from the start. The others join later. */
  readonly startCount: number;
  /** Mean time between joins. */
  readonly joinEveryMs: number;
  /**
   * With SQLite, a lock on the node id proves that the previous incarnation is dead. With Postgres, the node watches its
   * heartbeat instead.
   */
  readonly database: DatabaseKind;
  readonly failoverTimeoutMs: number;
  /** Per node: whether it has fast failover, if its WAL, the database and the timeout allow that. A mix is like a rolling upgrade. */
  readonly wantsFastFailover: readonly boolean[];
  /** Probability that a hint about a node's exit is wrong. */
  readonly hintLieChance: number;
  /** Probability that a dead node restarts only long after the others could have taken over. */
  readonly lateRestartChance: number;
  /** Probability that a dead node stays dead until the end. At least one node always restarts. */
  readonly neverRestartChance: number;
  readonly pauseMs: PauseRange;
  /** Mean time between faults of each kind, or null for never. */
  readonly crashTogetherEveryMs: number | null;
  readonly partitionEveryMs: number | null;
  readonly databaseRestartEveryMs: number | null;
  /** Probability that a fence triggers a crash or pause of a node that may be running the recovery. */
  readonly strikeRecoveryChance: number;
  /** Per node: how much of a peer's WAL it uploads at a time during recovery. */
  readonly recoveryBatchBytes: readonly number[];
  /** Mean time between admin requests of each kind, or null for never. */
  readonly moveEveryMs: number | null;
  readonly resizeEveryMs: number | null;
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
    resizeEveryMs: sometimes(0.5, 2000, 30_000),
    removeEveryMs: sometimes(0.5, 1000, 20_000),
    ...drawFastFailover(prng, nodeCount),
    ...fixedOfCluster,
  };
  const drawn = drawOptions(seed);
  return {
    ...drawn,
    nodeCount,
    cluster,
    // A restore needs all nodes down and each node's directory, so only single-node runs test it.
    isMirrored: false,
    // A cluster has real peers that can lag.
    hasLaggingPeer: false,
    crashEveryMs: Math.round(prng.magnitude(2000, 60_000)),
    pauseEveryMs: sometimes(0.5, 3000, 60_000),
    // The lease holder cleans up only the store that holds its own WAL, so a cluster with mixed WAL kinds may never settle.
    settling: prng.chance(0.1) && new Set(cluster.walKinds).size === 1 ? "early" : "never",
    ...fixed,
  };
}

function drawFastFailover(prng: Prng, nodeCount: number): Pick<ClusterOptions, "wantsFastFailover" | "hintLieChance"> {
  const fastChance = prng.pick([0, 0.6, 1, 1]);
  return {
    wantsFastFailover: Array.from({ length: nodeCount }, () => prng.chance(fastChance)),
    hintLieChance: prng.pick([0, 0.1, 0.5]),
  };
}

/** It needs a WAL that peers can read. One in the bucket is the harder case, because a node can lose it and keep the database. */
export function hasFastFailover({ cluster }: SimulationOptions, nodeId: number): boolean {
  if (cluster?.database !== "postgres" || cluster.failoverTimeoutMs > FAILOVER_TIMEOUT_MS_DEFAULT) return false;
  return cluster.walKinds[nodeId - 1] === "object" && cluster.wantsFastFailover[nodeId - 1] === true;
}

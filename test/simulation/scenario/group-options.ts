/** The options of a run with consumer groups. They are drawn from a separate generator, so that changing them does not affect other runs. */
import { OFFSET_METADATA_BYTES_MAX } from "../../../src/domain/limits.ts";
import { Prng } from "../world/prng.ts";
import type { SimulationOptions } from "./options.ts";

export interface GroupOptions {
  readonly groupCount: number;
  /** The consumers of each group. */
  readonly consumers: number;
  /** Probability that a consumer is incremental. The others rejoin for each rebalance. */
  readonly incrementalChance: number;
  readonly sessionTimeoutMs: number;
  readonly rebalanceTimeoutMs: number;
  /** Mean pause between a consumer's actions. */
  readonly thinkMs: number;
  /** Probabilities for each action of a consumer. */
  readonly leaveChance: number;
  readonly crashChance: number;
  readonly stallChance: number;
  /** The size of each offset's metadata. Large offsets make the coordinator write snapshots and trim its stream. */
  readonly metadataBytes: number;
  /** Mean time between transfers of a group's stream, or null for never. Only for clusters. */
  readonly moveEveryMs: number | null;
}

/** Added to a run's operations, so that the other clients still get about their share. */
const GROUP_OPERATIONS = 300;

/** Adds groups to a run that has topics. */
export function withGroups(options: SimulationOptions, fixed: Partial<GroupOptions> = {}): SimulationOptions {
  const prng = new Prng(`group options ${options.seed}`);
  const sessionTimeoutMs = Math.round(prng.magnitude(2000, 20_000));
  const sometimes = (): number => (prng.chance(0.6) ? prng.magnitude(0.005, 0.05) : 0);
  const groups: GroupOptions = {
    groupCount: prng.pick([1, 1, 1, 2]),
    consumers: prng.between(2, 4),
    incrementalChance: prng.pick([0, 0.5, 0.5, 1]),
    sessionTimeoutMs,
    rebalanceTimeoutMs: Math.round(sessionTimeoutMs * prng.pick([0.7, 1, 2])),
    thinkMs: Math.round(prng.magnitude(50, 400)),
    leaveChance: prng.magnitude(0.005, 0.1),
    crashChance: sometimes(),
    stallChance: sometimes(),
    metadataBytes: prng.chance(0.3) ? OFFSET_METADATA_BYTES_MAX : 0,
    moveEveryMs: prng.chance(0.8) ? Math.round(prng.magnitude(300, 10_000)) : null,
    ...fixed,
  };
  return { ...options, operations: options.operations + GROUP_OPERATIONS, groups };
}

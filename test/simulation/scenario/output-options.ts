/** The options of a run with the outputs and steps of jobs. They have a generator of their own, so that they do not affect other runs. */
import type { TopicShape } from "../../../src/services/topics/topic-service.ts";
import { Prng } from "../world/prng.ts";
import type { SimulationOptions } from "./options.ts";
import { QUEUE_SOURCE } from "./queue-options.ts";

export const OUTPUT_QUEUE = "reports";
/** The names of the source, the dead letters, the finished jobs and the outputs begin with it. */
export const OUTPUT_SOURCE = `${QUEUE_SOURCE}-reports`;
export const OUTPUT_FINISHED = `${OUTPUT_SOURCE}-finished`;
/** The values of `outputTtlMs` between which the queue changes. */
export const OUTPUT_TTLS_MS = [300_000, 400_000, 900_000] as const;
/** The faults last for at least a few upkeeps. */
export const OUTPUT_PHASE_MS_MIN = 45_000;

export interface OutputOptions {
  /** Null if the queue creates a plain stream. */
  readonly shape: TopicShape | null;
  readonly leaseMs: number;
  readonly keepsFinishedJobs: boolean;
  /** Mean pause between the actions of a client. */
  readonly thinkMs: number;
  /** The share of jobs whose output is used by its name while the faults last. */
  readonly followChance: number;
  /** The probability that a report or a step has tens of kilobytes. */
  readonly largeChance: number;
  /** Mean time between skips of all clocks, of some minutes each, or null for never. */
  readonly skipEveryMs: number | null;
  /** Mean time between transfers of the queue's stream, or null for never. Only for clusters. */
  readonly moveEveryMs: number | null;
  /** The probability that a move of records meets a crash or a pause. */
  readonly strikeChance: number;
  /** Whether the queue's upkeep runs more often than in a server. */
  readonly hastensUpkeep: boolean;
  /** Whether records are parked as soon as their job stops running. */
  readonly hastensParking: boolean;
}

/** Added to a run's operations, so that the other clients still get about their share. */
const OUTPUT_OPERATIONS = 600;

/** Time skips minutes in such a run, with the same consequences as in `withPayloads`. The database's clock takes no other steps. */
export function withOutputs(options: SimulationOptions, fixed: Partial<OutputOptions> = {}): SimulationOptions {
  const prng = new Prng(`output options ${options.seed}`);
  const size = (low: number, high: number): number => Math.round(prng.magnitude(low, high));
  const outputs: OutputOptions = {
    shape: prng.pick([null, null, { partitions: 3 }]),
    leaseMs: size(2000, 15_000),
    keepsFinishedJobs: prng.chance(0.5),
    thinkMs: size(100, 500),
    followChance: prng.magnitude(0.15, 0.5),
    largeChance: prng.pick([0, 0.03, 0.1]),
    skipEveryMs: prng.chance(0.6) ? size(5000, 30_000) : null,
    moveEveryMs: prng.chance(0.7) ? size(3000, 20_000) : null,
    hastensUpkeep: prng.chance(0.7),
    strikeChance: prng.magnitude(0.03, 0.3),
    hastensParking: new Prng(`parking ${options.seed}`).chance(0.6),
    ...fixed,
  };
  return {
    ...options,
    operations: options.operations + OUTPUT_OPERATIONS,
    ttlChance: 0,
    retentionChance: 0,
    databaseStepMsMax: 0,
    keepsPace: false,
    // The stand-in peer goes by true time, so after a skip the nodes would rightly take it for dead.
    hasLaggingPeer: false,
    settling: "never",
    stateSnapshotAfterBytes: size(2000, 200_000),
    ...(prng.chance(0.3) && { inlineBytes: size(3000, 200_000) }),
    outputs,
  };
}

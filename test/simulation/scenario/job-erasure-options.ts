/** The options of a run that erases the sources of queues, and the queues that follow from them. They have a generator of their own. */
import type { TopicShape } from "../../../src/services/topics/topic-service.ts";
import type { QueueSettingsInput } from "../../../src/wire/queue-settings.ts";
import { Prng } from "../world/prng.ts";
import { ERASED_PREFIX, withErasureFaults } from "./erasure-options.ts";
import type { SimulationOptions } from "./options.ts";

/** The names of all streams of such a run begin with it, including the outputs of jobs. */
export const JOB_ERASURE_PREFIX = `${ERASED_PREFIX}queue-`;
export const ORDERS = `${JOB_ERASURE_PREFIX}orders`;
export const ORDERS_FORK = `${JOB_ERASURE_PREFIX}fork`;
/** Another source with the same keys. */
export const RETURNS = `${JOB_ERASURE_PREFIX}returns`;
export const CHILDREN = `${JOB_ERASURE_PREFIX}children`;
export const SHARED_LETTERS = `${JOB_ERASURE_PREFIX}letters`;
export const FINISHED = `${JOB_ERASURE_PREFIX}finished`;
const SECOND_LETTERS = `${JOB_ERASURE_PREFIX}letters-again`;

/** Much longer than a run. */
export const DAY_MS = 86_400_000;
const LEASE_MS = 8000;

export interface QueuePlan {
  readonly name: string;
  readonly settings: QueueSettingsInput & {
    readonly source: string;
    readonly deadLetters: string;
    readonly finishedJobs: string | null;
    readonly keepFinishedMs: number;
    readonly ordered: boolean;
    readonly trim: boolean;
  };
}

export interface JobErasureOptions {
  /** In the order of their creation. */
  readonly queues: readonly QueuePlan[];
  /** The streams that are topics. */
  readonly shapes: Readonly<Record<string, TopicShape>>;
  readonly tableNames: readonly string[];
  /** Whether a user also erases keys from the shared stream of dead letters. */
  readonly erasesLetters: boolean;
  readonly redrivesAll: boolean;
  /** The number of keys that are used again and again. */
  readonly keyCount: number;
  /** Mean pause between a client's actions. */
  readonly thinkMs: number;
  /** Mean pause between two requests for an erasure. It is often shorter than an erasure, so that requests wait together. */
  readonly eraseEveryMs: number;
  readonly phaseMs: number;
  /** The probability that a value has tens of kilobytes. */
  readonly largeChance: number;
  readonly hastensParking: boolean;
  /** Mean time between backups, and between periods in which a store refuses every delete, or null for never. */
  readonly backupEveryMs: number | null;
  readonly refusalEveryMs: number | null;
}

/** Which queues there are besides those of the orders and the returns, and which streams they share. */
export interface QueueLayout {
  readonly hasSecondQueue: boolean;
  readonly hasFork: boolean;
  readonly hasChildren: boolean;
  readonly finished: "none" | "shared" | "queued";
  /** With `queued`, a queue reads the shared letters. With `circle`, its own letters feed another queue, whose letters lead back. */
  readonly letters: "own" | "shared" | "queued" | "circle";
}

export function withJobErasures(
  options: SimulationOptions,
  fixed: Partial<JobErasureOptions> = {},
  fixedLayout: Partial<QueueLayout> = {},
): SimulationOptions {
  const prng = new Prng(`job erasure options ${options.seed}`);
  const size = (low: number, high: number): number => Math.round(prng.magnitude(low, high));
  const layout: QueueLayout = {
    hasSecondQueue: prng.chance(0.25),
    hasFork: prng.chance(0.3),
    hasChildren: prng.chance(0.5),
    finished: prng.pick(["none", "shared", "shared", "queued"] as const),
    letters: prng.pick(["own", "shared", "queued", "circle"] as const),
    ...fixedLayout,
  };
  const sharedStreams = [...(layout.finished === "none" ? [] : [FINISHED]), ...(layout.letters === "own" ? [] : [SHARED_LETTERS])];
  const topicNames = [...(layout.hasFork ? [] : [ORDERS]), ...sharedStreams].filter(() => prng.chance(0.35));
  const jobErasures: JobErasureOptions = {
    queues: planQueues(layout, prng),
    shapes: Object.fromEntries(topicNames.map((name) => [name, prng.pick([{ partitions: 2 }, { minSegments: 1, maxSegments: 3 }])])),
    tableNames: sharedStreams.filter(() => prng.chance(0.3)),
    erasesLetters: layout.letters !== "own" && prng.chance(0.25),
    redrivesAll: prng.chance(0.3),
    keyCount: size(4, 16),
    thinkMs: size(1000, 3000),
    eraseEveryMs: size(15_000, 100_000),
    phaseMs: prng.chance(0.5) ? size(30_000, 80_000) : size(120_000, 250_000),
    largeChance: prng.pick([0, 0.02, 0.1]),
    hastensParking: prng.chance(0.6),
    backupEveryMs: prng.chance(0.2) ? size(20_000, 100_000) : null,
    refusalEveryMs: prng.chance(0.2) ? size(20_000, 100_000) : null,
    ...fixed,
  };
  return {
    ...withErasureFaults(options, prng),
    stateSnapshotAfterBytes: size(2000, 500_000),
    ...(prng.chance(0.3) && { inlineBytes: size(3000, 200_000) }),
    jobErasures,
  };
}

function planQueues(layout: QueueLayout, prng: Prng): QueuePlan[] {
  const plan = (name: string, source: string, fixed: Partial<QueuePlan["settings"]> = {}): QueuePlan => ({
    name,
    settings: {
      source,
      deadLetters: layout.letters === "own" ? `${source}/dead` : SHARED_LETTERS,
      finishedJobs: layout.finished === "none" ? null : FINISHED,
      keepFinishedMs: prng.chance(0.75) ? DAY_MS : 0,
      ordered: false,
      fair: prng.chance(0.2),
      trim: prng.chance(0.6),
      leaseMs: LEASE_MS,
      // Only a reject kills a job, so the workers know of every death.
      attemptsMax: null,
      backoffMaxMs: LEASE_MS,
      deduplicationMs: prng.pick([300_000, DAY_MS]),
      ...fixed,
    },
  });
  const plans: QueuePlan[] = [];
  if (layout.letters === "queued") plans.push(plan("failed", SHARED_LETTERS, { deadLetters: SECOND_LETTERS }));
  if (layout.letters === "circle") {
    plans.push(plan("failed", SHARED_LETTERS, { deadLetters: SECOND_LETTERS }), plan("failed-again", SECOND_LETTERS));
  }
  if (layout.finished === "queued") {
    plans.push(plan("endings", FINISHED, { deadLetters: `${FINISHED}/dead`, finishedJobs: null, trim: false }));
  }
  if (layout.hasChildren) plans.push(plan("children", CHILDREN));
  plans.push(plan("returns", RETURNS), plan("orders", ORDERS, { ordered: prng.chance(0.4), fair: false }));
  if (layout.hasSecondQueue) plans.push(plan("audit", ORDERS));
  if (layout.hasFork) plans.push(plan("forked", ORDERS_FORK));
  return plans;
}

/** The options of a run with a queue. They are drawn from a separate generator, so that changing them does not affect other runs. */
import type { TopicShape } from "../../../src/services/topics/topic-service.ts";
import { QUEUE_HISTORY_MAX, type QueueSettingsInput } from "../../../src/wire/queue-settings.ts";
import { Prng } from "../world/prng.ts";
import type { SimulationOptions } from "./options.ts";

export const QUEUE = "jobs";
/** The names of the source and of the dead letters begin with it. */
export const QUEUE_SOURCE = "/queue-source";
/** The queues of the jobs with steps are numbered, because each is deleted in time. */
export const STEP_QUEUE_PREFIX = "flows-";
/** The names of the streams of parents, children and finished jobs begin with it. */
export const FAMILY_PREFIX = `${QUEUE_SOURCE}-family-`;

/** The name and the source of a queue that has senders and plain workers. */
export interface QueueNames {
  readonly queue: string;
  readonly source: string;
}

export function sideQueueNames(number: number): QueueNames {
  return { queue: `side-${number}`, source: `${QUEUE_SOURCE}-side-${number}` };
}

export interface QueueOptions {
  /** Null if the queue creates a plain stream. */
  readonly shape: TopicShape | null;
  readonly settings: QueueSettingsInput &
    Required<Pick<QueueSettingsInput, "leaseMs" | "attemptsMax" | "backoffMs" | "backoffMaxMs" | "ordered">>;
  /** The interval of the queue's schedule, or null if it has none. */
  readonly tickEveryMs: number | null;
  readonly senders: number;
  readonly workers: number;
  /** Mean pause between the actions of a sender or worker. */
  readonly thinkMs: number;
  /** Probabilities for each message that a worker gets. */
  readonly failChance: number;
  readonly crashChance: number;
  readonly stallChance: number;
  /** The probability that a message is delayed. */
  readonly delayChance: number;
  /** Replaces the coordinator's own threshold, which a run would not reach. */
  readonly snapshotAfterBytes: number;
  /** Mean time between transfers of the queue's stream, or null for never. Only for clusters. */
  readonly moveEveryMs: number | null;
  /** Whether the queue of the jobs with steps has one, so that a redrive moves them. */
  readonly hasDeadLetterQueue: boolean;
  /** Whether a consumer group reads the source. */
  readonly hasGroup: boolean;
  /** Whether the queues trim and thin their sources more often than a server does. */
  readonly hastensUpkeep: boolean;
  /** Whether records are parked as soon as their job stops running. */
  readonly hastensParking: boolean;
  /** Whether queues of parents and children, which keep their finished jobs, take the place of the other queues. */
  readonly hasChildren?: boolean;
  /** Whether an ordered queue whose jobs take messages does. */
  readonly hasConversations?: boolean;
  /** The number of further queues with the same settings. If there are any, some workers serve all queues with shared receives. */
  readonly sideQueues: number;
  /** Whether the queues are fair. Unless it is "off", jobs get priorities. */
  readonly fairness: "off" | "on" | "toggled";
  /** Whether an operator pauses keys, if the queue's settings allow that. */
  readonly pausesKeys: boolean;
  /** Beyond this many entries, a queue defers the jobs of a key that must wait. */
  readonly entriesPerKey: number;
}

/** Whether the queue tells keys apart throughout the run, which a pause needs. */
export function tracksKeys({ settings, fairness }: QueueOptions): boolean {
  const { ordered, keyRateMax = null, keyConcurrencyMax = null } = settings;
  return ordered || fairness === "on" || keyRateMax !== null || keyConcurrencyMax !== null;
}

/** Whether the run has the queue `QUEUE`, and no others that take its place. */
export function hasPlainQueue({ hasChildren, hasConversations }: Partial<QueueOptions>): boolean {
  return hasChildren !== true && hasConversations !== true;
}

const DAY_MS = 86_400_000;

/** Returns the settings with which a queue is created. It remembers the ids and the ends of a whole run. */
export function settingsOf({ settings, fairness }: QueueOptions, source: string): QueueSettingsInput {
  const fair = fairness === "on" ? { fair: true } : {};
  return { ...settings, ...fair, source, trim: true, deduplicationMs: DAY_MS, historyMax: QUEUE_HISTORY_MAX };
}

/** Added to a run's operations, so that the other clients still get about their share. */
const QUEUE_OPERATIONS = 600;
const SIDE_QUEUE_OPERATIONS = 200;

export function withQueues(options: SimulationOptions, fixed: Partial<QueueOptions> = {}): SimulationOptions {
  const prng = new Prng(`queue options ${options.seed}`);
  const sometimes = (): number => (prng.chance(0.7) ? prng.magnitude(0.01, 0.2) : 0);
  const elastic = { minSegments: 1, maxSegments: 4 };
  const drawn: Omit<QueueOptions, "hasGroup" | "hastensUpkeep" | "sideQueues" | "fairness" | "pausesKeys" | "entriesPerKey"> = {
    shape: prng.pick([null, { partitions: 3 }, elastic, elastic]),
    settings: {
      leaseMs: Math.round(prng.magnitude(1000, 20_000)),
      attemptsMax: prng.pick([1, 2, 3, null]),
      backoffMs: prng.pick([0, 100, 2000]),
      backoffMaxMs: 5000,
      ordered: prng.chance(0.5),
    },
    senders: prng.between(1, 3),
    workers: prng.between(2, 4),
    thinkMs: Math.round(prng.magnitude(50, 500)),
    failChance: prng.magnitude(0.02, 0.4),
    crashChance: sometimes(),
    stallChance: sometimes() / 2,
    delayChance: sometimes() * 2,
    snapshotAfterBytes: Math.round(prng.magnitude(500, 50_000)),
    moveEveryMs: prng.chance(0.8) ? Math.round(prng.magnitude(500, 10_000)) : null,
    tickEveryMs: prng.pick([null, 1000, 5000]),
    hasDeadLetterQueue: prng.chance(0.5),
  };
  const limits = { concurrencyMax: prng.pick([null, null, 6]), keyConcurrencyMax: drawn.settings.ordered ? null : prng.pick([null, 1, 2]) };
  const choicePrng = new Prng(`next job options ${options.seed}`);
  const keyPrng = new Prng(`key options ${options.seed}`);
  // The periods are well above the error of a node's clock, which the checker must allow for.
  const keyRate = { keyRateMax: keyPrng.between(1, 4), keyRatePeriodMs: keyPrng.pick([3000, 6000]) };
  const hasKeyRate = keyPrng.chance(0.6) && hasPlainQueue(fixed);
  const queues: QueueOptions = {
    ...drawn,
    settings: { ...drawn.settings, ...limits, ...(hasKeyRate && keyRate) },
    pausesKeys: keyPrng.chance(0.7),
    entriesPerKey: keyPrng.pick([2, 2, 4]),
    hasGroup: prng.chance(0.3),
    hastensUpkeep: prng.chance(0.5),
    sideQueues: hasPlainQueue(fixed) ? choicePrng.pick([0, 1, 2, 3]) : 0,
    fairness: choicePrng.pick(["off", "on", "on", "toggled", "toggled"] as const),
    hastensParking: new Prng(`parking ${options.seed}`).chance(0.6),
    ...fixed,
  };
  // With these limits, a job that is delayed or retried counts as a sleeper, so the sources are thinned.
  const cleaning = { thinningWaitMs: 100, thinningRecordsMin: 1 };
  // With such a budget, many or all steps and outputs are parked or spilled, often in the middle of a wait or a call.
  const budget = prng.chance(0.5) ? { inlineBytes: Math.round(prng.magnitude(200, 10_000)) } : {};
  const operations = options.operations + QUEUE_OPERATIONS + queues.sideQueues * SIDE_QUEUE_OPERATIONS;
  return { ...options, ...budget, operations, queues, cleaning };
}

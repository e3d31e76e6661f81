/** The options of a run with topics. They are drawn from a separate generator, so that changing them does not affect other runs. */
import type { Retention } from "../../../src/metadata/commands/retention.ts";
import type { Scaling } from "../../../src/metadata/commands/topic-commands.ts";
import type { TopicShape } from "../../../src/services/topics/topic-service.ts";
import { drawRetention } from "../actors/retainer.ts";
import { drawFaultProfile, type FaultProfile } from "../backends/fault-profile.ts";
import { Prng } from "../world/prng.ts";
import type { SimulationOptions } from "./options.ts";
import type { SteadyLoad } from "./steady-load.ts";

/** A topic's name, and how the run uses it. */
export interface TopicPlan {
  readonly name: string;
  /** With one partition, it is created as a plain stream and grown later. */
  readonly shape: TopicShape;
  /** Thresholds low enough that the nodes split and merge segments on their own, or null for the defaults. */
  readonly policy: Partial<Scaling> | null;
  /** The retention that the topic is created with. If null, it never gets one. */
  readonly retention: Retention | null;
  readonly isTrimmed: boolean;
  /** Whether it is closed, deleted and created again. */
  readonly isDeletable: boolean;
}

export interface TopicOptions {
  readonly plans: readonly TopicPlan[];
  readonly keyCount: number;
  readonly producers: number;
  readonly appenders: number;
  readonly readers: number;
  /** Mean pause between a client's actions. */
  readonly thinkMs: number;
  /** Mean time between splits, merges and growths. */
  readonly reshapeEveryMs: number;
  /** Mean time between transfers of segments, and between partitions of the network, or null for never. Only for clusters. */
  readonly moveEveryMs: number | null;
  readonly partitionEveryMs: number | null;
  /** The network between nodes. */
  readonly peers: FaultProfile;
  /** If set, the run has no faults, and no clients other than a writer at this load and the readers. */
  readonly steady: SteadyLoad | null;
}

/** No name of a plain stream's plan starts with this. */
export const TOPIC_PREFIX = "/topic-";

/** Added to a run's operations, so that its plain streams still get about their share. */
const TOPIC_OPERATIONS = 400;

/** Adds topics to a run. */
export function withTopics(options: SimulationOptions, fixed: Partial<TopicOptions> = {}): SimulationOptions {
  const prng = new Prng(`topic options ${options.seed}`);
  const sometimes = (chance: number, low: number, high: number): number | null =>
    prng.chance(chance) ? Math.round(prng.magnitude(low, high)) : null;
  const thinkMs = Math.round(prng.magnitude(50, 1000));
  const topics: TopicOptions = {
    plans: Array.from({ length: prng.pick([1, 1, 2, 3]) }, (_, at) => drawPlan(prng, `${TOPIC_PREFIX}${at}`)),
    keyCount: Math.round(prng.magnitude(2, 40)),
    producers: prng.between(2, 5),
    appenders: prng.between(1, 2),
    readers: prng.between(2, 4),
    thinkMs,
    reshapeEveryMs: Math.round(thinkMs * prng.magnitude(1, 10)),
    moveEveryMs: sometimes(0.7, 300, 10_000),
    partitionEveryMs: sometimes(0.4, 3000, 60_000),
    peers: drawPeerFaults(prng),
    steady: null,
    ...fixed,
  };
  return { ...options, operations: options.operations + TOPIC_OPERATIONS, topics };
}

/** A batch is stored in part only if some of its messages fail, so some networks lose far more than a service does. */
function drawPeerFaults(prng: Prng): FaultProfile {
  const profile = drawFaultProfile(prng);
  if (prng.chance(0.6)) return profile;
  return {
    ...profile,
    loseRequestChance: prng.magnitude(0.05, 0.3),
    lateChance: prng.magnitude(0.02, 0.2),
    timeoutMs: Math.min(profile.timeoutMs, 1000),
  };
}

function drawPlan(prng: Prng, name: string): TopicPlan {
  const minSegments = prng.between(1, 2);
  const elastic = { minSegments, maxSegments: minSegments + prng.between(1, 5) };
  const policy = { splitRecordsPerSec: prng.between(2, 30), splitAfterMs: prng.between(0, 3000), mergeAfterMs: prng.between(0, 10_000) };
  const isElastic = prng.chance(0.7);
  return {
    name,
    policy: isElastic && prng.chance(0.4) ? policy : null,
    shape: isElastic ? elastic : { partitions: prng.pick([1, 1, 2, 3]) },
    retention: prng.chance(0.35) ? drawRetention(prng) : null,
    isTrimmed: prng.chance(0.35),
    isDeletable: prng.chance(0.35),
  };
}

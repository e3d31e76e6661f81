/**
 * A cluster run without faults or operators, in which an elastic topic gets a steady load that puts its segments near a lowered
 * threshold, or saturates a node far below the threshold. Only the nodes change the layout, and they must settle: the numbers of reshapes and moves have bounds that do not
 * depend on how long the load lasts.
 */
import { MERGE_SETTINGS } from "../../../src/engine/merging/settings.ts";
import { NO_FAULTS } from "../backends/fault-profile.ts";
import type { SimNode } from "../cluster/sim-node.ts";
import type { TopicIncarnation } from "../model/topics/segment-model.ts";
import { Prng } from "../world/prng.ts";
import type { World } from "../world/world.ts";
import { drawClusterOptions } from "./cluster-options.ts";
import type { SimulationOptions } from "./options.ts";
import { TOPIC_PREFIX, type TopicOptions } from "./topic-options.ts";

export interface SteadyLoad {
  readonly recordsPerSec: number;
  readonly splitRecordsPerSec: number;
  /** The load that saturates a node. Infinite if only the threshold matters. */
  readonly nodeRecordsPerSec: number;
  readonly durationMs: number;
}

/** Long enough for about ten splits and merges of the same range, if the policy oscillated. */
const DURATION_MS = 120_000;
const SEGMENTS_MAX = 32;
const NODE_COUNT = 3;
/** The child of a main load has about 15% of its node's load or more. */
const SEGMENTS_PER_SATURATED_NODE = 8;

export function drawSteadyOptions(seed: string): SimulationOptions {
  const prng = new Prng(`steady options ${seed}`);
  const lowThreshold = prng.between(45, 60);
  // At half the threshold the children of a split would merge again, if the policy had no margin.
  const recordsPerSec = lowThreshold * prng.pick([1, 2, 2, 3]) * (0.95 + prng.fraction() / 5);
  const windows = { splitAfterMs: prng.between(1000, 5000), mergeAfterMs: prng.between(2000, 8000) };
  // The whole load is then below a tenth of the threshold, so that only the saturation keeps the segments from merging.
  const saturates = prng.fraction() < 0.5;
  const splitRecordsPerSec = saturates ? Math.ceil(12 * recordsPerSec) : lowThreshold;
  const nodeRecordsPerSec = saturates ? recordsPerSec / (1 + 1.5 * prng.fraction()) : Number.POSITIVE_INFINITY;
  const policy = { splitRecordsPerSec, ...windows };
  const shape = { minSegments: 1, maxSegments: SEGMENTS_MAX };
  const topics: TopicOptions = {
    plans: [{ name: `${TOPIC_PREFIX}steady`, shape, policy, retention: null, isTrimmed: false, isDeletable: false }],
    keyCount: 1000,
    producers: 0,
    appenders: 0,
    readers: 1,
    thinkMs: 1000,
    reshapeEveryMs: DURATION_MS,
    moveEveryMs: null,
    partitionEveryMs: null,
    peers: NO_FAULTS,
    steady: { recordsPerSec, splitRecordsPerSec, nodeRecordsPerSec, durationMs: DURATION_MS },
  };
  const fixed = {
    topics,
    streamCount: 0,
    forkCount: 0,
    nodeCount: NODE_COUNT,
    settling: "never",
    uploadBytes: 200_000,
    backlogBytesMax: 5_000_000,
  } as const;
  return drawClusterOptions(seed, { ...fixed, merging: MERGE_SETTINGS }, { startCount: NODE_COUNT });
}

/** Call it when the load ends. */
export function checkSteadyLoad(world: World, load: SteadyLoad, topic: TopicIncarnation | null, nodes: readonly SimNode[]): void {
  const { trace } = world;
  const countOf = (kind: string) => trace.counts.get(kind) ?? 0;
  const heat = load.recordsPerSec / load.splitRecordsPerSec;
  const busyNodes = load.recordsPerSec / load.nodeRecordsPerSec;
  const active = topic?.segments.filter(({ finalOffset }) => finalOffset === null).length ?? 0;
  const [reshapes, moves] = [countOf("command reshape"), countOf("command start_transfer")];
  const trafficMoves = nodes.reduce((sum, { built }) => sum + (built?.trafficMoveCount ?? 0), 0);
  const under = `under a steady load of ${heat.toFixed(2)} times the split threshold and ${busyNodes.toFixed(2)} times a node's capacity`;
  trace.note(`${reshapes} reshapes and ${moves} moves, ${trafficMoves} for traffic, left ${active} segments ${under}`);
  // A cut at the median leaves each child about half the threshold or more.
  const segmentsMax = busyNodes > 0 ? NODE_COUNT * SEGMENTS_PER_SATURATED_NODE : Math.ceil(2 * heat) + 1;
  world.check(active >= Math.max(heat * 0.8, busyNodes), () => `the topic has only ${active} segments ${under}`);
  world.check(reshapes < segmentsMax, () => `the topic was reshaped ${reshapes} times ${under}`);
  const undone = topic?.segments.find(({ parents, children }) => parents.length === 2 && children.length === 2);
  world.check(undone === undefined, () => `${undone?.label} was merged and then split again ${under}`);
  // Each segment, sealed or active, may move once.
  world.check(moves <= 2 * reshapes + 1, () => `segments were moved ${moves} times after ${reshapes} reshapes ${under}`);
  trace.count("steady load");
  if (trafficMoves > 0) trace.count("move by traffic", trafficMoves);
}

/**
 * Measures how long a split or merge delays appends to its own key range, and to the rest of the topic, on a local WAL.
 *
 *   bun bench/topics/pause.ts [--rounds 200] [--transfer-rounds 20] [--source]
 *
 * Two writers append single records without a break, one to each half of the key space. Each round splits the lower half by hand and
 * merges it again. A step's pause is the slowest append that overlapped it; periods without a reshape give the same figure for
 * comparison. The last row is measured on two nodes, with a merge whose segments are on different nodes.
 */
import { parseArgs } from "node:util";
import { HASH_SPACE, hashKey } from "../../src/domain/key-hash.ts";
import type { SegmentLayout } from "../../src/wire/schemas/topic-layout.ts";
import { fetchJson, LocalCluster } from "../lib/local-cluster.ts";
import { renderTable } from "../lib/report.ts";
import { percentile } from "../lib/statistics.ts";
import { activeSegments, appendBatch, create, describe, encodeBatch, jsonRequest, keyedRecord, reshape } from "./requests.ts";

const NAME = "/orders";
const WARM_UP_MS = 2000;
/** The time between two steps, and the length of a period without a reshape. */
const REST_MS = 50;
const MOVE_MS_MAX = 30_000;

interface Period {
  readonly startMs: number;
  readonly endMs: number;
}

/** Runs a step, and records its period under a label. */
type Timed = <Result>(label: string, step: () => Promise<Result>) => Promise<Result>;

const { values } = parseArgs({
  options: {
    rounds: { type: "string", default: "200" },
    "transfer-rounds": { type: "string", default: "20" },
    source: { type: "boolean", default: false },
  },
});
const columns = ["own range", "other range"].flatMap((range) => ["p50", "p99", "max"].map((name) => `${range} ${name}`));
const local = await measure(1, Number(values.rounds), reshapeOnOneNode);
const moved = await measure(2, Number(values["transfer-rounds"]), mergeAcrossNodes);
console.log(renderTable([["step", "count", ...columns], ...local, ...moved]));

async function reshapeOnOneNode({ first: { pico } }: LocalCluster, timed: Timed): Promise<void> {
  await timed("no reshape", () => Bun.sleep(REST_MS));
  const [parent] = activeSegments(await describe(pico, NAME));
  const children = activeSegments(await timed("split", () => reshape(pico, NAME, { split: parent?.id ?? 0 })));
  await timed("merge", () => mergeLowest(pico, children));
}

async function mergeAcrossNodes({ first: { pico, admin } }: LocalCluster, timed: Timed): Promise<void> {
  const [parent] = activeSegments(await describe(pico, NAME));
  const children = activeSegments(await reshape(pico, NAME, { split: parent?.id ?? 0 }));
  const [lower, upper] = children;
  const toNode = lower?.owner === 1 ? 2 : 1;
  await fetchJson(`${admin}/admin/transfer`, jsonRequest("POST", { stream: NAME, segment: upper?.id, toNode }));
  for (const untilMs = performance.now() + MOVE_MS_MAX; activeSegments(await describe(pico, NAME))[1]?.owner !== toNode; ) {
    if (performance.now() > untilMs) throw new Error(`segment ${upper?.id} did not move to node ${toNode}`);
    await Bun.sleep(REST_MS);
  }
  // Appends that the move delayed must not count towards the merge.
  await Bun.sleep(1000);
  await timed("merge with a transfer", () => mergeLowest(pico, children));
}

function mergeLowest(origin: string, segments: readonly SegmentLayout[]): Promise<unknown> {
  return reshape(origin, NAME, { merge: segments.slice(0, 2).map(({ id }) => id) });
}

/** Returns one row of the table per label. */
async function measure(
  nodeCount: number,
  rounds: number,
  round: (cluster: LocalCluster, timed: Timed) => Promise<void>,
): Promise<string[][]> {
  await using cluster = await LocalCluster.start({ nodeCount, fromSource: values.source });
  await create(cluster.first.pico, NAME, "2..64");
  const steps = new Map<string, Period[]>();
  const timed: Timed = async (label, step) => {
    const startMs = performance.now();
    const result = await step();
    steps.set(label, [...(steps.get(label) ?? []), { startMs, endMs: performance.now() }]);
    await Bun.sleep(REST_MS);
    return result;
  };
  const stop = new AbortController();
  const run = async () => {
    await Bun.sleep(WARM_UP_MS);
    for (let done = 0; done < rounds; done++) await round(cluster, timed);
  };
  const writing = Promise.all([true, false].map((isLowerHalf) => write(cluster.first.pico + NAME, isLowerHalf, stop.signal)));
  const [ranges] = await Promise.all([writing, run().finally(() => stop.abort())]);
  return [...steps].map(([label, periods]) => [label, String(periods.length), ...ranges.flatMap((appends) => pausesOf(periods, appends))]);
}

/** Returns the period of every append. */
async function write(url: string, isLowerHalf: boolean, signal: AbortSignal): Promise<Period[]> {
  const records = Array.from({ length: 256 }, (_, at) => keyedRecord(`key-${at}`));
  const own = records.filter(({ key }) => key !== null && hashKey(key) < HASH_SPACE / 2 === isLowerHalf);
  const batches = own.map((record) => encodeBatch([record]));
  const appends: Period[] = [];
  while (!signal.aborted) {
    for (const batch of batches) {
      const startMs = performance.now();
      await appendBatch(url, batch);
      appends.push({ startMs, endMs: performance.now() });
    }
  }
  return appends;
}

function pausesOf(steps: readonly Period[], appends: readonly Period[]): string[] {
  const pauses = steps.map((step) => {
    const overlapping = appends.filter(({ startMs, endMs }) => startMs < step.endMs && endMs > step.startMs);
    return Math.max(0, ...overlapping.map(({ startMs, endMs }) => endMs - startMs));
  });
  return [0.5, 0.99, 1].map((fraction) => `${percentile(pauses, fraction).toFixed(1)} ms`);
}

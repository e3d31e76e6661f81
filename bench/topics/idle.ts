/**
 * Measures the CPU time that idle topics cost: the same nodes with and without them, at the same time.
 *
 *   bun bench/topics/idle.ts [--topics 1000] [--nodes 1] [--settle 60] [--seconds 60] [--source]
 *
 * Each topic has 16 segments and gets one keyed batch, `--settle` seconds before the measurement. Half of the topics are at their
 * minimum. The others are above it and wait for their merge window, which is longer than the run.
 */
import { parseArgs } from "node:util";
import { LocalCluster } from "../lib/local-cluster.ts";
import { renderTable } from "../lib/report.ts";
import { forEachParallel } from "../lib/stream-client.ts";
import { appendBatch, configure, create, encodeBatch, keyedRecord } from "./requests.ts";

const MERGE_AFTER_MS = 24 * 3_600_000;

const { values } = parseArgs({
  options: {
    topics: { type: "string", default: "1000" },
    nodes: { type: "string", default: "1" },
    settle: { type: "string", default: "60" },
    seconds: { type: "string", default: "60" },
    source: { type: "boolean", default: false },
  },
});
const options = { nodeCount: Number(values.nodes), fromSource: values.source };
await using empty = await LocalCluster.start(options);
await using filled = await LocalCluster.start(options);
const batch = encodeBatch(Array.from({ length: 64 }, (_, at) => keyedRecord(`key-${at}`)));
await forEachParallel(Number(values.topics), async (at) => {
  const [{ pico }, name] = [filled.first, `/topics/${at}`];
  await create(pico, name, "16..64");
  await appendBatch(pico + name, batch);
  if (at % 2 === 1) await configure(pico, name, { minSegments: 1, mergeAfterMs: MERGE_AFTER_MS });
});
await Bun.sleep(Number(values.settle) * 1000);
const [without, withTopics] = await Promise.all([cpuPercentages(empty), cpuPercentages(filled)]);
const rows = withTopics.map((percentage, at) => {
  const base = without[at] ?? Number.NaN;
  return [String(at + 1), ...[base, percentage, percentage - base].map((value) => `${value.toFixed(2)} %`)];
});
console.log(renderTable([["node", "CPU without topics", `with ${values.topics} topics`, "added"], ...rows]));

/** Each node's CPU time as a percentage of one core. */
async function cpuPercentages({ nodes }: LocalCluster): Promise<number[]> {
  const seconds = Number(values.seconds);
  const before = nodes.map(({ server }) => server.cpuSeconds());
  await Bun.sleep(seconds * 1000);
  return nodes.map(({ server }, at) => (100 * (server.cpuSeconds() - (before[at] ?? 0))) / seconds);
}

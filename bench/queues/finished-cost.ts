/**
 * Measures what the setting `finishedJobs` adds to a small job: the server's CPU time, and the requests and bytes of a bucket. The load is
 * that of `job-cost.ts`. Runs with and without the setting take turns, each on a fresh node, and the table has the medians.
 *
 *   bun bench/queues/finished-cost.ts [--seconds 5] [--warm-up 3] [--rounds 3] [--storage disk,bucket] [--source]
 *
 * The bucket is in memory, has the WAL too, and takes 10 ms for a PUT. A short run ends before its records are uploaded from the WAL.
 */
import { parseArgs } from "node:util";
import { PicoClient } from "../../src/client/index.ts";
import { LocalCluster } from "../lib/local-cluster.ts";
import { NodeMetrics, storeCountsBetween } from "../lib/node-metrics.ts";
import { startCpuMeter } from "../lib/process-stats.ts";
import { renderTable } from "../lib/report.ts";
import { median } from "../lib/statistics.ts";
import { SteadyStore } from "../lib/steady-store.ts";
import { runJobs } from "./steady-load.ts";
import { type Job, workOn } from "./systems.ts";

const PUT_MS = 10;
const TARGET = "/jobs/finished";
const CATCH_UP_MS = 60_000;

const { values } = parseArgs({
  options: {
    seconds: { type: "string", default: "5" },
    "warm-up": { type: "string", default: "3" },
    rounds: { type: "string", default: "3" },
    storage: { type: "string", default: "disk,bucket" },
    source: { type: "boolean", default: false },
  },
});

/** By the label of their row in the table. */
type Figures = Record<string, number>;

const rows = [["storage", "figure", "without", "with finishedJobs", "ratio"]];
for (const storage of values.storage.split(",")) {
  if (storage !== "disk" && storage !== "bucket") throw new Error(`invalid --storage ${storage}: expected disk or bucket`);
  const without: Figures[] = [];
  const withSetting: Figures[] = [];
  for (let round = 1; round <= Number(values.rounds); round++) {
    without.push(await measure(storage, null));
    withSetting.push(await measure(storage, TARGET));
  }
  for (const label of Object.keys(without[0] ?? {})) {
    const before = median(without.map((figures) => figures[label] ?? 0));
    const after = median(withSetting.map((figures) => figures[label] ?? 0));
    rows.push([storage, label, before.toFixed(1), after.toFixed(1), (after / before).toFixed(2)]);
  }
}
console.log(renderTable(rows));

async function measure(storage: "disk" | "bucket", finishedJobs: string | null): Promise<Figures> {
  await using stack = new AsyncDisposableStack();
  const bucket = storage === "bucket" ? stack.adopt(await SteadyStore.start(PUT_MS), (store) => store.stop()) : null;
  Object.assign(process.env, bucket?.environment);
  const flags = bucket === null ? [] : ["--storage", bucket.uri()];
  const { first: node } = stack.use(await LocalCluster.start({ nodeCount: 1, fromSource: values.source, flags }));
  const client = new PicoClient({ url: node.pico });
  const queue = client.queue<Job>("jobs");
  await queue.create({ finishedJobs });
  let totalCount = 0;
  const run = async (seconds: string): Promise<number> => {
    const count = await runJobs({ work: workOn(queue) }, (job) => queue.send(job), Number(seconds) * 1000);
    totalCount += count;
    if (finishedJobs !== null) await waitForRecords(client, totalCount);
    return count;
  };

  await run(values["warm-up"]);
  const before = await NodeMetrics.read(node.admin);
  const cpuSeconds = startCpuMeter(node.server.pid);
  const count = await run(values.seconds);
  const cpu = { "server CPU µs per job": (cpuSeconds() * 1e6) / count, "jobs per second": count / Number(values.seconds) };
  if (bucket === null) return cpu;
  const { creates, reads, others, createdBytes } = storeCountsBetween(before.store(), (await NodeMetrics.read(node.admin)).store());
  return { ...cpu, "requests per 1,000 jobs": (1000 * (creates + reads + others)) / count, "bytes written per job": createdBytes / count };
}

async function waitForRecords(client: PicoClient, count: number): Promise<void> {
  const untilMs = performance.now() + CATCH_UP_MS;
  while ((await client.stream(TARGET).head()).tail !== count) {
    if (performance.now() > untilMs) throw new Error(`${TARGET} does not have one record for each of the ${count} jobs`);
    await Bun.sleep(100);
  }
}

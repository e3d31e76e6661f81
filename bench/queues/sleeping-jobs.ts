/**
 * Measures what jobs cost while they sleep. Each stores three steps, and then waits for a signal for a week.
 *
 *   bun bench/queues/sleeping-jobs.ts [--jobs 100000] [--seconds 60] [--source]
 *
 * The node is then killed and started again. The idle CPU time is that of `--seconds` in which one worker waits for jobs, so the queue stays
 * in memory and does its upkeep. The last rows show that the start, the upkeep and a list of all jobs have opened none of their streams.
 */
import { join } from "node:path";
import { parseArgs } from "node:util";
import { PicoClient, type QueueMessage } from "../../src/client/index.ts";
import { NodeMetrics } from "../lib/node-metrics.ts";
import { memoryBytesOf, startCpuMeter } from "../lib/process-stats.ts";
import { renderTable } from "../lib/report.ts";
import { makeTempDirectory, removeDirectory, ServerProcess } from "../lib/server-process.ts";
import { ourServer } from "../lib/subjects.ts";
import { CONCURRENCY, jobOf } from "./systems.ts";

const WEEK_MS = 7 * 86_400_000;
const BATCH = 1000;
/** Long enough for the first upkeep, and for an idle node to collect its garbage. */
const SETTLE_MS = 25_000;

const { values } = parseArgs({
  options: {
    jobs: { type: "string", default: "100000" },
    seconds: { type: "string", default: "60" },
    source: { type: "boolean", default: false },
  },
});
const jobCount = Number(values.jobs);
const rows: string[][] = [];
const directory = makeTempDirectory();
const options = { id: "pico", checkout: join(import.meta.dir, "../.."), fromSource: values.source, flags: [] } as const;
const command = await ourServer(options).prepare(join(directory, "node"));
const queue = new PicoClient({ url: command.endpoints.pico ?? "" }).queue("jobs");
let server = await ServerProcess.start(command, join(directory, "log"));
try {
  await queue.create();
  noteMemory("memory without jobs", "VmRSS");
  const lastRef = await timed("sending and running until all sleep", fill);
  noteMemory("peak memory until then", "VmHWM");
  await server.kill();
  server = await ServerProcess.start(command, join(directory, "log"));
  rows.push(["ready after kill -9", `${server.readyMs.toFixed(0)} ms`]);
  await timed("then the queue's first response", () => queue.describe());
  await measureIdleNode();
  await timed("listing all jobs", () => Array.fromAsync(queue.jobs({ state: "delayed" }), ({ wait }) => wait?.name));
  await noteOpenStreams();
  await timed("a signal for one job", () => queue.job(lastRef).signal("go"));
  console.log(renderTable([[`${jobCount} jobs`, ""], ...rows]));
} finally {
  await server.kill();
  removeDirectory(directory);
}

async function handle(message: QueueMessage): Promise<void> {
  for (const name of ["reserve", "charge", "notify"]) await message.step(name, () => ({ id: `${name}-${message.seq}`, isDone: true }));
  await message.waitFor("go", WEEK_MS);
}

/** Runs a worker until `during` has ended. */
async function withWorker(during: () => Promise<void>): Promise<void> {
  const stopping = new AbortController();
  const working = queue.work(handle, { concurrency: CONCURRENCY, sleepAfterMs: 0, signal: stopping.signal });
  await during();
  stopping.abort();
  await working;
}

/** Returns the reference of the last job. */
async function fill(): Promise<string> {
  let refs: string[] = [];
  for (let sent = 0; sent < jobCount; sent += BATCH) {
    refs = await Promise.all(Array.from({ length: Math.min(BATCH, jobCount - sent) }, (_, at) => queue.send(jobOf(sent + at))));
  }
  await withWorker(async () => {
    while ((await queue.describe()).delayed < jobCount) await Bun.sleep(2000);
  });
  return refs.at(-1) ?? "";
}

function measureIdleNode(): Promise<void> {
  return withWorker(async () => {
    await Bun.sleep(SETTLE_MS);
    const cpuSeconds = startCpuMeter(server.pid);
    await Bun.sleep(Number(values.seconds) * 1000);
    rows.push(["idle CPU time", `${((100 * cpuSeconds()) / Number(values.seconds)).toFixed(1)} % of a core`]);
    noteMemory("memory while idle", "VmRSS");
  });
}

async function noteOpenStreams(): Promise<void> {
  const metrics = await NodeMetrics.read(new URL(command.probe.url).origin);
  rows.push(["open streams", String(metrics.value("pico_open_streams"))]);
}

function noteMemory(label: string, field: "VmRSS" | "VmHWM"): void {
  rows.push([label, `${(memoryBytesOf(server.pid, field) / 2 ** 20).toFixed(0)} MiB`]);
}

async function timed<Result>(label: string, work: () => Promise<Result>): Promise<Result> {
  const beforeMs = performance.now();
  const result = await work();
  rows.push([label, `${(performance.now() - beforeMs).toFixed(0)} ms`]);
  return result;
}

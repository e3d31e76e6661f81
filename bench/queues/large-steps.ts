/**
 * Measures what jobs with large steps cost a node that has a memory limit of 256 MiB.
 *
 *   bun bench/queues/large-steps.ts [--step-bytes 200000] [--jobs 40] [--checkout DIRECTORY] [--source]
 *
 * First, one job stores 120 steps and confirms its lease after each, and then polls for a signal. Second, `--jobs` jobs with 4 MB of steps
 * each sleep through a restart, get their signals together, and are replayed by one worker.
 */
import { join } from "node:path";
import { parseArgs } from "node:util";
import { PicoClient, type QueueMessage } from "../../src/client/index.ts";
import { memoryBytesOf, resetPeakMemoryOf, startCpuMeter } from "../lib/process-stats.ts";
import { renderTable } from "../lib/report.ts";
import { makeTempDirectory, removeDirectory, ServerProcess } from "../lib/server-process.ts";
import { ourServer } from "../lib/subjects.ts";

const HOUR_MS = 3_600_000;
const LONG_JOB_STEPS = 120;
const POLLS = 20;
const SLEEPING_JOB_BYTES = 4_000_000;

const { values } = parseArgs({
  options: {
    "step-bytes": { type: "string", default: "200000" },
    jobs: { type: "string", default: "40" },
    checkout: { type: "string", default: join(import.meta.dir, "../..") },
    source: { type: "boolean", default: false },
  },
});
const jobCount = Number(values.jobs);
const value = crypto.getRandomValues(Buffer.alloc(Number(values["step-bytes"]) / 2)).toString("hex");
const rows = [["", "time", "the node's CPU time", "peak memory"]];
const directory = makeTempDirectory();
const options = { id: "pico", checkout: values.checkout, fromSource: values.source, flags: ["--memory-limit", "256MiB"] } as const;
const command = await ourServer(options).prepare(join(directory, "node"));
const url = command.endpoints.pico ?? "";
const queue = new PicoClient({ url }).queue("jobs");
let server = await ServerProcess.start(command, join(directory, "log"));
try {
  await queue.create({ leaseMs: HOUR_MS });
  await measureLongJob();
  await measureWake();
  console.log(renderTable(rows));
} finally {
  await server.kill();
  removeDirectory(directory);
}

async function measureLongJob(): Promise<void> {
  await queue.send("long");
  const [message] = await queue.receive();
  if (message === undefined) throw new Error("the job was not delivered");
  await measure(`${LONG_JOB_STEPS} steps, each with a confirmation`, async () => {
    for (let at = 0; at < LONG_JOB_STEPS; at++) {
      await exchange(message, at, { type: "step", name: `step ${at}`, value });
      await exchange(message, at + 1);
    }
  });
  await measure(`then a wait and ${POLLS} polls`, async () => {
    await exchange(message, LONG_JOB_STEPS, { type: "wait", name: "go", ms: HOUR_MS });
    for (let poll = 0; poll < POLLS; poll++) await exchange(message, LONG_JOB_STEPS + 1);
  });
  await queue.settle({ ack: [message.receipt] });
}

async function measureWake(): Promise<void> {
  const refs = await Promise.all(Array.from({ length: jobCount }, () => queue.send("sleeper")));
  const stopping = new AbortController();
  const working = queue.work(handle, { concurrency: 4, signal: stopping.signal });
  while ((await queue.describe()).delayed < jobCount) await Bun.sleep(200);
  stopping.abort();
  await working;
  await server.kill();
  server = await ServerProcess.start(command, join(directory, "log"));
  await measure(`signals for ${jobCount} jobs`, () => Promise.all(refs.map((ref) => queue.job(ref).signal("go"))));
  await measure("their replay", () => queue.work(handle, { concurrency: jobCount, untilEmpty: true }));
}

async function handle(message: QueueMessage): Promise<void> {
  for (let at = 0; at < SLEEPING_JOB_BYTES / value.length; at++) await message.step(`step ${at}`, () => value);
  await message.waitFor("go", HOUR_MS);
}

async function exchange({ ref, receipt }: QueueMessage, from: number, step?: object): Promise<void> {
  const body = JSON.stringify({ receipt, from, step });
  const response = await fetch(`${url}/_sys/queues/jobs/messages/${ref}/steps`, { method: "POST", body });
  const text = await response.text();
  if (!response.ok) throw new Error(`a request for steps got ${response.status}: ${text}`);
}

async function measure(label: string, work: () => Promise<unknown>): Promise<void> {
  resetPeakMemoryOf(server.pid);
  const cpuSeconds = startCpuMeter(server.pid);
  const beforeMs = performance.now();
  await work();
  const seconds = (performance.now() - beforeMs) / 1000;
  const peakMebibytes = memoryBytesOf(server.pid, "VmHWM") / 2 ** 20;
  rows.push([label, `${seconds.toFixed(2)} s`, `${cpuSeconds().toFixed(2)} s`, `${peakMebibytes.toFixed(0)} MiB`]);
}

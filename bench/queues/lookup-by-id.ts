/**
 * Measures a lookup by id among few and among many waiting jobs, on a node with little memory.
 *
 *   bun bench/queues/lookup-by-id.ts [--jobs 2000,200000] [--waiting sleeping|delayed] [--lookups 10000] [--memory-limit 256MiB] [--source]
 *
 * Each number of jobs gets a fresh node. Sleeping jobs have run, and are snoozed for a week. They are spread evenly over as many queues as
 * their limit of sleepers needs. Delayed jobs were sent with a delay, and are all in one queue. A ready job is then sent behind them, and
 * must be delivered. The node is killed and started again before the lookups, half of which are for ids that no job has.
 */
import { join } from "node:path";
import { parseArgs } from "node:util";
import { PicoClient, type PicoQueue } from "../../src/client/index.ts";
import { budgetsFor, MEMORY_BYTES_MIN } from "../../src/domain/memory/memory-budgets.ts";
import { memoryBytesOf, startCpuMeter } from "../lib/process-stats.ts";
import { renderTable } from "../lib/report.ts";
import { makeTempDirectory, removeDirectory, ServerProcess } from "../lib/server-process.ts";
import { ourServer } from "../lib/subjects.ts";
import { type Job, jobOf } from "./systems.ts";

const WEEK_MS = 7 * 86_400_000;
const BATCH = 1000;
/** A queue at its limit of sleepers would not deliver the ready job. */
const SLEEPERS_PER_QUEUE_MAX = 0.9 * budgetsFor(MEMORY_BYTES_MIN).queueSleepers;
/** It has no factor in common with a round number of jobs, so the lookups jump through all of them. */
const STRIDE = 7919;
const WAIT_MS = 30_000;

const { values } = parseArgs({
  options: {
    jobs: { type: "string", default: "2000,200000" },
    waiting: { type: "string", default: "sleeping" },
    lookups: { type: "string", default: "10000" },
    "memory-limit": { type: "string", default: "256MiB" },
    source: { type: "boolean", default: false },
  },
});
if (!["sleeping", "delayed"].includes(values.waiting)) throw new Error(`--waiting is ${values.waiting}; use sleeping or delayed`);
const isSleeping = values.waiting === "sleeping";
const lookupCount = Number(values.lookups);

const rows = [[`${values.waiting} jobs`, "server CPU ms, found", "absent", "first lookup ms", "peak MiB, filling", "after the restart"]];
for (const jobCount of values.jobs.split(",")) rows.push([jobCount, ...(await measure(Number(jobCount)))]);
console.log(renderTable(rows));

async function measure(jobCount: number): Promise<string[]> {
  const directory = makeTempDirectory();
  const flags = ["--memory-limit", values["memory-limit"]];
  const options = { id: "pico", checkout: join(import.meta.dir, "../.."), fromSource: values.source, flags } as const;
  const command = await ourServer(options).prepare(join(directory, "node"));
  const url = command.endpoints.pico ?? "";
  const queueCount = isSleeping ? Math.ceil(jobCount / SLEEPERS_PER_QUEUE_MAX) : 1;
  const queueNameOf = (id: number): string => `jobs-${id % queueCount}`;
  let server = await ServerProcess.start(command, join(directory, "log"));
  const peakMib = (): string => (memoryBytesOf(server.pid, "VmHWM") / 2 ** 20).toFixed(0);

  const lookUp = async (id: number): Promise<void> => {
    const response = await fetch(`${url}/_sys/queues/${queueNameOf(id)}/ref?id=order-${id}`);
    const text = await response.text();
    const isFound = response.ok && JSON.parse(text).ref !== null;
    if (!response.ok || isFound !== id < jobCount) throw new Error(`the lookup of job ${id} of ${jobCount} gets ${text}`);
  };
  const cpuMsOfLookups = async (firstId: number): Promise<string> => {
    const cpuSeconds = startCpuMeter(server.pid);
    for (let count = 0; count < lookupCount / 2; count++) await lookUp(firstId + ((count * STRIDE) % jobCount));
    return ((cpuSeconds() * 1000) / (lookupCount / 2)).toFixed(3);
  };

  try {
    const client = new PicoClient({ url });
    const ids = Array.from({ length: jobCount }, (_, id) => id);
    for (const [name, ofQueue] of Map.groupBy(ids, queueNameOf)) await fill(client.queue<Job>(name), ofQueue);
    const fillingMib = peakMib();
    await server.kill();
    server = await ServerProcess.start(command, join(directory, "log"));
    const startedMs = performance.now();
    await lookUp(0);
    const firstMs = (performance.now() - startedMs).toFixed(0);
    // The first round loads the queues, and lets the runtime compile the code.
    for (const firstId of [0, jobCount]) await cpuMsOfLookups(firstId);
    return [await cpuMsOfLookups(0), await cpuMsOfLookups(jobCount), firstMs, fillingMib, peakMib()];
  } finally {
    await server.kill();
    removeDirectory(directory);
  }
}

async function fill(queue: PicoQueue<Job>, ids: readonly number[]): Promise<void> {
  await queue.create();
  for (let at = 0; at < ids.length; at += BATCH) {
    const batch = ids.slice(at, at + BATCH);
    await Promise.all(batch.map((id) => queue.send(jobOf(id), { id: `order-${id}`, ...(!isSleeping && { delayMs: WEEK_MS }) })));
    for (let left = isSleeping ? batch.length : 0; left > 0; ) {
      const messages = await receive(queue, left);
      await queue.settle({ snooze: messages.map(({ receipt }) => ({ receipt, delayMs: WEEK_MS })) });
      left -= messages.length;
    }
  }
  await queue.send(jobOf(-1));
  await queue.settle({ ack: (await receive(queue, 1)).map(({ receipt }) => receipt) });
}

/** Returns at least one job. Throws if the queue has stalled. */
async function receive(queue: PicoQueue<Job>, max: number): ReturnType<PicoQueue<Job>["receive"]> {
  for (;;) {
    const messages = await queue.receive({ max, waitMs: WAIT_MS });
    if (messages.length > 0) return messages;
    const { stalled } = await queue.describe();
    if (stalled !== null) throw new Error(`the queue has stalled: ${stalled}`);
  }
}

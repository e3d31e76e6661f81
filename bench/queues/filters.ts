/**
 * Measures a filter that looks at every job of a queue and finds the last, and how much it delays that queue's deliveries.
 *
 *   bun bench/queues/filters.ts [--jobs 1000000] [--state ready|delayed|dead] [--source]
 *
 * The ready jobs are mostly an unread backlog, and the delayed ones have been snoozed. Meanwhile, a worker receives and releases one job.
 */
import { join } from "node:path";
import { parseArgs } from "node:util";
import { type JobFilters, PicoClient } from "../../src/client/index.ts";
import { memoryBytesOf, startCpuMeter } from "../lib/process-stats.ts";
import { renderTable } from "../lib/report.ts";
import { makeTempDirectory, removeDirectory, ServerProcess } from "../lib/server-process.ts";
import { ourServer } from "../lib/subjects.ts";

const DAY_MS = 86_400_000;
const BATCH = 1000;
const RECEIVE_PAUSE_MS = 10;
const BASELINE_MS = 3000;

const { values } = parseArgs({
  options: {
    jobs: { type: "string", default: "1000000" },
    state: { type: "string", default: "ready" },
    source: { type: "boolean", default: false },
  },
});
const jobCount = Number(values.jobs);
const state = readState(values.state);
const directory = makeTempDirectory();
const options = { id: "pico", checkout: join(import.meta.dir, "../.."), fromSource: values.source, flags: [] } as const;
const command = await ourServer(options).prepare(join(directory, "node"));
const queue = new PicoClient({ url: command.endpoints.pico ?? "" }).queue("jobs");
const server = await ServerProcess.start(command, join(directory, "log"));
try {
  await queue.create();
  await fill();
  await queue.send({ note: "for the worker" });
  const last = jobCount - 1;
  const rows = [await measure("no filter is running", () => Bun.sleep(BASELINE_MS))];
  for (const filters of [{ key: `customer-${last}` }, { text: `customer-${last}` }, { where: `.order = ${last}` }]) {
    rows.push(await measure(Object.keys(filters).join(), () => findOne(filters)));
  }
  console.log(
    renderTable([[`${jobCount} ${state} jobs`, "time", "CPU time", "most memory", "median receive", "slowest receive"], ...rows]),
  );
} finally {
  await server.kill();
  removeDirectory(directory);
}

function readState(text: string): "ready" | "delayed" | "dead" {
  if (text === "ready" || text === "delayed" || text === "dead") return text;
  throw new Error(`invalid --state ${text}; use ready, delayed or dead`);
}

async function fill(): Promise<void> {
  for (let sent = 0; sent < jobCount; sent += BATCH) {
    const orders = Array.from({ length: Math.min(BATCH, jobCount - sent) }, (_, at) => sent + at);
    await Promise.all(orders.map((order) => queue.send({ order, note: "x".repeat(100) }, { key: `customer-${order}` })));
    for (let left = state === "ready" ? 0 : orders.length; left > 0; ) {
      const messages = await queue.receive({ max: left, waitMs: 30_000 });
      if (messages.length === 0) throw new Error(`the queue takes no more than about ${sent} ${state} jobs; lower --jobs`);
      if (state === "dead") await queue.settle({ reject: messages.map(({ receipt }) => ({ receipt, error: "rejected" })) });
      else await queue.settle({ snooze: messages.map(({ receipt }) => ({ receipt, delayMs: DAY_MS })) });
      left -= messages.length;
    }
  }
}

async function findOne(filters: JobFilters): Promise<void> {
  const found = await Array.fromAsync(queue.jobs({ state, ...filters }));
  if (found.length !== 1) throw new Error(`${JSON.stringify(filters)} found ${found.length} jobs`);
}

async function measure(label: string, work: () => Promise<void>): Promise<string[]> {
  const startedMs = performance.now();
  const cpuSeconds = startCpuMeter(server.pid);
  const finished = new AbortController();
  const [{ receivesMs, memoryBytes }] = await Promise.all([receiveUntil(finished.signal), work().finally(() => finished.abort())]);
  receivesMs.sort((left, right) => left - right);
  return [
    label,
    `${((performance.now() - startedMs) / 1000).toFixed(1)} s`,
    `${cpuSeconds().toFixed(2)} s`,
    `${(memoryBytes / 2 ** 20).toFixed(0)} MiB`,
    `${receivesMs[Math.floor(receivesMs.length / 2)]?.toFixed(1)} ms`,
    `${receivesMs.at(-1)?.toFixed(1)} ms`,
  ];
}

async function receiveUntil(signal: AbortSignal): Promise<{ receivesMs: number[]; memoryBytes: number }> {
  const receivesMs: number[] = [];
  let memoryBytes = 0;
  while (!signal.aborted) {
    const beforeMs = performance.now();
    const messages = await queue.receive();
    receivesMs.push(performance.now() - beforeMs);
    await queue.settle({ release: messages.map(({ receipt }) => receipt) });
    memoryBytes = Math.max(memoryBytes, memoryBytesOf(server.pid, "VmRSS"));
    await Bun.sleep(RECEIVE_PAUSE_MS);
  }
  return { receivesMs, memoryBytes };
}

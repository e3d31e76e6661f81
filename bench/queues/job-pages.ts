/**
 * Measures a page of 100 jobs in queues of several sizes.
 *
 *   bun bench/queues/job-pages.ts [--sizes 10000,1000000] [--states ready,delayed,leased] [--source]
 *
 * Each case fills a queue on a fresh node with jobs in one state. It then reads the first page and one from the middle, 200 times each.
 */
import { join } from "node:path";
import { parseArgs } from "node:util";
import { PicoClient } from "../../src/client/index.ts";
import { renderTable } from "../lib/report.ts";
import { makeTempDirectory, removeDirectory, ServerProcess } from "../lib/server-process.ts";
import { ourServer } from "../lib/subjects.ts";

const BATCH = 1000;
const ROUNDS = 200;
const HOUR_MS = 3_600_000;

const { values } = parseArgs({
  options: {
    sizes: { type: "string", default: "10000,1000000" },
    states: { type: "string", default: "ready,delayed,leased" },
    source: { type: "boolean", default: false },
  },
});
const rows = [["state", "jobs", "first page, median ms", "middle page, median ms"]];
for (const state of values.states.split(",")) {
  for (const size of values.sizes.split(",")) rows.push([state, size, ...(await measure(state, Number(size)))]);
}
console.log(renderTable(rows));

async function measure(state: string, size: number): Promise<string[]> {
  const directory = makeTempDirectory();
  const options = { id: "pico", checkout: join(import.meta.dir, "../.."), fromSource: values.source, flags: [] } as const;
  const command = await ourServer(options).prepare(join(directory, "node"));
  const server = await ServerProcess.start(command, join(directory, "log"));
  try {
    const url = command.endpoints.pico ?? "";
    const client = new PicoClient({ url });
    const queue = client.queue("jobs");
    await queue.create({ leaseMs: HOUR_MS, delayMs: state === "delayed" ? HOUR_MS : 0 });
    const bodies = Array.from({ length: BATCH }, (_, id) => JSON.stringify({ id }));
    for (let sent = 0; sent < size; sent += BATCH) {
      await client.stream("/jobs").append(bodies);
      if (state !== "ready") await queue.receive({ max: BATCH });
    }
    const read = async (cursor: string): Promise<string> => {
      const response = await fetch(`${url}/_sys/queues/jobs/messages?state=${state}&cursor=${cursor}`);
      const { messages, next } = (await response.json()) as { messages: unknown[]; next: string };
      if (messages.length !== 100) throw new Error(`a page has ${messages.length} jobs`);
      return next;
    };
    const middle = (await read("")).replace(/\d+$/, String(size / 2));
    return [await medianMs(() => read("")), await medianMs(() => read(middle))];
  } finally {
    await server.kill();
    removeDirectory(directory);
  }
}

async function medianMs(run: () => Promise<unknown>): Promise<string> {
  const times = new Float64Array(ROUNDS);
  for (const round of times.keys()) {
    const startedMs = performance.now();
    await run();
    times[round] = performance.now() - startedMs;
  }
  return (times.sort()[ROUNDS / 2] ?? 0).toFixed(2);
}

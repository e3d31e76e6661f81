/**
 * Measures how many jobs a worker puts to sleep each second. Each job stores one step and then waits for a signal, and keeps its slot
 * during the pause before its sleep.
 *
 *   bun bench/queues/falling-asleep.ts [--seconds 4] [--rounds 3] [--source]
 */
import { parseArgs } from "node:util";
import { PicoClient, type QueueMessage, type WorkOptions } from "../../src/client/index.ts";
import { LocalCluster } from "../lib/local-cluster.ts";
import { renderTable } from "../lib/report.ts";
import { median, spread } from "../lib/statistics.ts";

const DAY_MS = 86_400_000;
/** More than any setting gets through. */
const JOBS_PER_SECOND_MAX = 5000;

const { values } = parseArgs({
  options: {
    seconds: { type: "string", default: "4" },
    rounds: { type: "string", default: "3" },
    source: { type: "boolean", default: false },
  },
});
const seconds = Number(values.seconds);
const settings = [1, 100].flatMap((concurrency) => [250, 0].map((sleepAfterMs) => ({ concurrency, sleepAfterMs, rates: [] as number[] })));
for (let round = 0; round < Number(values.rounds); round++) {
  for (const { rates, ...options } of settings) rates.push(await measureRate(options));
}
const rows = settings.map(({ concurrency, sleepAfterMs, rates }) => [
  String(concurrency),
  String(sleepAfterMs),
  `${median(rates).toFixed(1)} ± ${(100 * spread(rates)).toFixed(0)} %`,
]);
console.log(renderTable([["slots", "sleepAfterMs", "jobs/s"], ...rows]));

async function handle(message: QueueMessage): Promise<void> {
  await message.step("ask", () => message.seq);
  await message.waitFor("approval", DAY_MS);
}

async function measureRate(options: WorkOptions): Promise<number> {
  await using cluster = await LocalCluster.start({ nodeCount: 1, fromSource: values.source, flags: [] });
  const queue = new PicoClient({ url: cluster.first.pico }).queue("jobs");
  await queue.create();
  await Promise.all(Array.from({ length: seconds * JOBS_PER_SECOND_MAX }, (_, index) => queue.send(index)));
  const startedAtMs = performance.now();
  await queue.work(handle, { ...options, signal: AbortSignal.timeout(seconds * 1000) });
  const elapsedSeconds = (performance.now() - startedAtMs) / 1000;
  const { delayed, ready } = await queue.describe();
  if (ready === 0) throw new Error("the worker ran out of jobs; raise JOBS_PER_SECOND_MAX");
  return delayed / elapsedSeconds;
}

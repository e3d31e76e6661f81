/**
 * Measures the cost of dashboards on a node with many streams: append latency with many dashboards open and with none, in
 * alternating rounds, and the admin listener's response times.
 *
 *   bun bench/dashboards.ts [--streams 200000] [--dashboards 20] [--rounds 7] [--seconds 8] [--rate 1000] [--source]
 *
 * Each simulated dashboard makes the same requests as a real one, at the same rate. Appends of 100 B are scheduled at a fixed rate
 * over 32 connections. Latency counts from the scheduled time, so a stall also counts against the appends that it delays.
 */
import { join } from "node:path";
import { parseArgs } from "node:util";
import { sendAll } from "./lib/bulk.ts";
import { describeMachine } from "./lib/machine.ts";
import { renderTable } from "./lib/report.ts";
import { makeTempDirectory, removeDirectory, ServerProcess } from "./lib/server-process.ts";
import { median } from "./lib/statistics.ts";
import { ourServer } from "./lib/subjects.ts";

const CONNECTIONS = 32;
const RECORD = "x".repeat(100);
const POLL_MS = 2000;
const PAGES = ["/ready", "/admin/cluster", "/admin/nodes", "/admin/activity"];

const { values } = parseArgs({
  options: {
    streams: { type: "string", default: "200000" },
    dashboards: { type: "string", default: "20" },
    rounds: { type: "string", default: "7" },
    seconds: { type: "string", default: "8" },
    rate: { type: "string", default: "1000" },
    source: { type: "boolean", default: false },
  },
});
const streams = Number(values.streams);
const rate = Number(values.rate);
const subject = ourServer({ id: "pico", checkout: join(import.meta.dir, ".."), fromSource: values.source, flags: [] });
for (const line of describeMachine()) console.log(line);
console.log(subject.description);

const directory = makeTempDirectory();
try {
  await run();
} finally {
  removeDirectory(directory);
}

async function run(): Promise<void> {
  const prepared = await subject.prepare(join(directory, "data"));
  const { pico } = prepared.endpoints;
  if (pico === null) throw new Error("the server has no Pico listener");
  const server = await ServerProcess.start(prepared, join(directory, "log"));
  const admin = new URL(prepared.probe.url).origin;
  try {
    await sendAll(Number(new URL(pico).port), streams, (at) => `PUT /bench/${at} HTTP/1.1\r\nHost: localhost\r\nContent-Length: 0\r\n\r\n`);
    await appendFor(pico, Number(values.seconds));
    const without: number[][] = [];
    const withDashboards: number[][] = [];
    const pollTimes = new Map(PAGES.map((page) => [page, [] as number[]]));
    for (let round = 0; round < Number(values.rounds); round++) {
      without.push(await appendFor(pico, Number(values.seconds)));
      const isOver = { value: false };
      const polls = Array.from({ length: Number(values.dashboards) }, (_, at) => poll(admin, at, pollTimes, isOver));
      withDashboards.push(await appendFor(pico, Number(values.seconds)));
      isOver.value = true;
      await Promise.all(polls);
    }
    report(without, withDashboards, pollTimes);
  } finally {
    await server.kill();
  }
}

/** Returns the latencies in milliseconds, measured from the time each append was due. */
async function appendFor(url: string, seconds: number): Promise<number[]> {
  const latencies: number[] = [];
  const startedMs = performance.now();
  const perConnection = Math.floor((rate * seconds) / CONNECTIONS);
  const connection = async (number: number) => {
    for (let at = 0; at < perConnection; at++) {
      const dueMs = startedMs + ((at * CONNECTIONS + number) * 1000) / rate;
      const waitMs = dueMs - performance.now();
      if (waitMs > 0) await Bun.sleep(waitMs);
      const response = await fetch(`${url}/bench/${(at * CONNECTIONS + number) % streams}`, { method: "POST", body: RECORD });
      await response.arrayBuffer();
      if (response.status !== 200) throw new Error(`an append returned ${response.status}`);
      latencies.push(performance.now() - Math.max(dueMs, startedMs));
    }
  };
  await Promise.all(Array.from({ length: CONNECTIONS }, (_, number) => connection(number)));
  return latencies;
}

/** Simulates one dashboard. The first poll fetches all activity samples, and later polls only the new ones. */
async function poll(
  admin: string,
  number: number,
  pollTimes: ReadonlyMap<string, number[]>,
  isOver: { readonly value: boolean },
): Promise<void> {
  await Bun.sleep((number * POLL_MS) / Number(values.dashboards));
  let since = 0;
  while (!isOver.value) {
    const nextMs = performance.now() + POLL_MS;
    await Promise.all(
      PAGES.map(async (page) => {
        const startedMs = performance.now();
        const response = await fetch(`${admin}${page}${page === "/admin/activity" ? `?since=${since}` : ""}`);
        const body = (await response.json()) as { nowMs?: number };
        if (response.status !== 200) throw new Error(`${page} returned ${response.status}`);
        pollTimes.get(page)?.push(performance.now() - startedMs);
        since = body.nowMs ?? since;
      }),
    );
    await Bun.sleep(Math.max(0, nextMs - performance.now()));
  }
}

function report(
  without: readonly number[][],
  withDashboards: readonly number[][],
  pollTimes: ReadonlyMap<string, readonly number[]>,
): void {
  const ofRounds = (rounds: readonly number[][], share: number) => median(rounds.map((latencies) => quantile(latencies, share)));
  const rows = [["what", "p50 ms", "p99 ms", "worst ms"]];
  const row = (what: string, rounds: readonly number[][]) =>
    rows.push([what, ...[0.5, 0.99, 1].map((share) => ofRounds(rounds, share).toFixed(2))]);
  row(`appends, ${rate} /s, no dashboard`, without);
  row(`appends, ${rate} /s, ${values.dashboards} dashboards`, withDashboards);
  for (const [page, times] of pollTimes) row(page, [[...times]]);
  const ratios = withDashboards.map((latencies, round) => quantile(latencies, 0.99) / quantile(without[round] ?? [], 0.99));
  console.log(`\n${streams} streams, medians of ${without.length} rounds\n\n${renderTable(rows)}`);
  console.log(`\nratio of append p99 with dashboards to p99 without, per round: ${ratios.map((value) => value.toFixed(2)).join(" ")}`);
}

function quantile(values: readonly number[], share: number): number {
  const sorted = [...values].sort((left, right) => left - right);
  return sorted[Math.min(sorted.length - 1, Math.floor(sorted.length * share))] ?? Number.NaN;
}

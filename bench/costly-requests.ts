/**
 * How costly requests affect cheap ones: the latency of appends and of `/health` during a burst of each kind, as a ratio to
 * their latency just before it.
 *
 *   bun bench/costly-requests.ts [--only list,array] [--rounds 3] [--streams 10500] [--checkout DIR] [--source]
 *
 * Probes are sent at a steady rate without waiting for earlier ones, so a stall counts for as long as it lasts. Each burst
 * comes from a child process, so that reading its responses does not delay the probes.
 */
import { join } from "node:path";
import { parseArgs } from "node:util";
import { sendAll } from "./lib/bulk.ts";
import { BURSTS, type BurstTargets } from "./lib/bursts.ts";
import { describeMachine } from "./lib/machine.ts";
import { renderTable } from "./lib/report.ts";
import { makeTempDirectory, removeDirectory, ServerProcess } from "./lib/server-process.ts";
import { median, ratio } from "./lib/statistics.ts";
import { ourServer } from "./lib/subjects.ts";

const PROBE_INTERVAL_MS = 10;
const QUIET_MS = 1500;

interface Latencies {
  readonly append: number[];
  readonly health: number[];
}

const { values } = parseArgs({
  options: {
    only: { type: "string", default: Object.keys(BURSTS).join(",") },
    rounds: { type: "string", default: "3" },
    streams: { type: "string", default: "10500" },
    checkout: { type: "string", default: join(import.meta.dir, "..") },
    source: { type: "boolean", default: false },
  },
});
const subject = ourServer({ id: "pico", checkout: values.checkout, fromSource: values.source, flags: [] });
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
  const { pico, durableStreams } = prepared.endpoints;
  if (pico === null) throw new Error("the server has no Pico listener");
  const targets = { pico, durableStreams, admin: new URL(prepared.probe.url).origin };
  const server = await ServerProcess.start(prepared, join(directory, "log"));
  try {
    const create = (index: number) => `PUT /bench/${index} HTTP/1.1\r\nHost: localhost\r\nContent-Length: 0\r\n\r\n`;
    await sendAll(Number(new URL(pico).port), Number(values.streams), create);
    const rows = [["burst", "statuses", "s", "probe", "p50 ms", "x quiet", "p99 ms", "x quiet", "worst ms", "RSS MiB"]];
    for (const name of values.only.split(",")) rows.push(...(await measure(server, targets, name)));
    console.log(`\n${values.streams} streams, medians of ${values.rounds} rounds\n\n${renderTable(rows)}`);
  } finally {
    await server.kill();
  }
}

async function measure(server: ServerProcess, targets: BurstTargets, name: string): Promise<string[][]> {
  const quiet: Latencies[] = [];
  const busy: Latencies[] = [];
  const seconds: number[] = [];
  let statuses = "";
  let residentBytes = 0;
  const sampler = setInterval(() => {
    residentBytes = Math.max(residentBytes, server.residentBytes());
  }, 50);
  try {
    for (let round = 0; round < Number(values.rounds); round++) {
      const command = [process.execPath, join(import.meta.dir, "lib/bursts.ts"), name, JSON.stringify(targets)];
      const child = Bun.spawn(command, { stdin: "pipe", stdout: "pipe" });
      const output = child.stdout.getReader();
      await output.read();
      quiet.push(await probeUntil(targets, Bun.sleep(QUIET_MS)));
      const startedMs = performance.now();
      await child.stdin.end();
      const report = output.read();
      busy.push(await probeUntil(targets, report));
      seconds.push((performance.now() - startedMs) / 1000);
      statuses = new TextDecoder().decode((await report).value).trim();
      if ((await child.exited) !== 0) throw new Error(`the burst ${name} failed`);
    }
  } finally {
    clearInterval(sampler);
  }
  return (["append", "health"] as const).map((probe) => {
    const at = (rounds: readonly Latencies[], share: number) => rounds.map((latencies) => quantile(latencies[probe], share));
    const cells = [0.5, 0.99].flatMap((share) => [median(at(busy, share)), ratio(at(busy, share), at(quiet, share))]);
    const stats = [...cells, median(at(busy, 1))].map((value) => value.toFixed(2));
    return [name, statuses, median(seconds).toFixed(1), probe, ...stats, (residentBytes / 2 ** 20).toFixed(0)];
  });
}

async function probeUntil({ pico, admin }: BurstTargets, end: Promise<unknown>): Promise<Latencies> {
  const latencies: Latencies = { append: [], health: [] };
  const probes: Promise<void>[] = [];
  const probe = async (times: number[], url: string, init?: RequestInit) => {
    const startedMs = performance.now();
    const response = await fetch(url, init);
    const text = await response.text();
    if (response.status !== 200) throw new Error(`${url} returned ${response.status}: ${text}`);
    times.push(performance.now() - startedMs);
  };
  do {
    probes.push(probe(latencies.append, `${pico}/bench/0`, { method: "POST", body: "x".repeat(100) }));
    await Bun.sleep(PROBE_INTERVAL_MS / 2);
    probes.push(probe(latencies.health, `${admin}/health`));
    await Bun.sleep(PROBE_INTERVAL_MS / 2);
  } while (Bun.peek.status(end) === "pending");
  await Promise.all(probes);
  return latencies;
}

function quantile(times: readonly number[], share: number): number {
  const sorted = times.toSorted((left, right) => left - right);
  return sorted[Math.min(sorted.length - 1, Math.floor(sorted.length * share))] ?? Number.NaN;
}

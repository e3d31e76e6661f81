/**
 * Writes ten million updates of 100,000 keys to a plain stream and to a compacted one, and compares the two nodes.
 *
 *   bun bench/compaction.ts [--updates 10000000] [--keys 100000] [--rate 100000] [--source]
 *
 * The nodes run one after the other, with their defaults. Values are 100 random bytes, which do not compress. They are sent in batches of
 * 500 on a fixed schedule, so a slow response does not lower the load. The compacted node is then left idle until its store has stopped
 * shrinking, which takes a few minutes. The stored size is that of all files in the store.
 */
import { readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { MIB } from "../src/lib/units.ts";
import { LocalCluster } from "./lib/local-cluster.ts";
import { NodeMetrics } from "./lib/node-metrics.ts";
import { memoryBytesOf } from "./lib/process-stats.ts";
import { renderTable } from "./lib/report.ts";
import { makeTempDirectory, removeDirectory } from "./lib/server-process.ts";
import { percentile } from "./lib/statistics.ts";
import { appendBatch, encodeBatch } from "./topics/requests.ts";

const NAME = "/state";
const BATCH_RECORDS = 500;
const KEY_BYTES = 10;
const VALUE_BYTES = 100;
/** The first appends run before the runtime has compiled anything. */
const WARM_UP_SHARE = 0.05;
/** Longer than each step that frees space: the last upload, the check for dead bytes, and garbage collection. */
const SETTLED_MS = 100_000;

const { values } = parseArgs({
  options: {
    updates: { type: "string", default: "10000000" },
    keys: { type: "string", default: "100000" },
    rate: { type: "string", default: "100000" },
    source: { type: "boolean", default: false },
  },
});
const keyCount = Number(values.keys);
const batches = drawBatches();
const rows = [["stream", "append p50, ms", "p99, ms", "CPU µs/record", "peak MiB", "passes", "stored MiB", "× live data"]];
for (const isCompacted of [false, true]) rows.push(await measure(isCompacted));
console.log(renderTable(rows));

/** Every key twice, in two random orders. The load repeats these batches. */
function drawBatches(): Uint8Array<ArrayBuffer>[] {
  const shuffled = () =>
    Array.from({ length: keyCount }, (_, key) => ({ key, rank: Math.random() })).sort((left, right) => left.rank - right.rank);
  const records = [...shuffled(), ...shuffled()].map(({ key }) => ({
    key: Buffer.from(String(key).padStart(KEY_BYTES, "0")),
    headers: [],
    body: crypto.getRandomValues(new Uint8Array(VALUE_BYTES)),
  }));
  const count = Math.ceil(records.length / BATCH_RECORDS);
  return Array.from({ length: count }, (_, at) => encodeBatch(records.slice(at * BATCH_RECORDS, (at + 1) * BATCH_RECORDS)));
}

async function measure(isCompacted: boolean): Promise<string[]> {
  await using cleanup = new AsyncDisposableStack();
  // The WAL goes next to it.
  const store = join(cleanup.adopt(makeTempDirectory(), removeDirectory), "objects");
  const cluster = await LocalCluster.start({ nodeCount: 1, fromSource: values.source, flags: ["--storage", `1@file://${store}`] });
  const { pico, admin, server } = cleanup.use(cluster).first;
  await fetch(pico + NAME, { method: "PUT", headers: { "pico-compact": String(isCompacted) } });
  const cpuBefore = server.cpuSeconds();
  const allMs = await appendOnSchedule(pico + NAME);
  const cpuMicroseconds = ((server.cpuSeconds() - cpuBefore) * 1e6) / Number(values.updates);
  const latenciesMs = allMs.slice(Math.floor(allMs.length * WARM_UP_SHARE));
  const passes = (await NodeMetrics.read(admin)).value("pico_cleaner_passes_total");
  if (isCompacted) console.error("the load has ended; waiting until the store has settled");
  const storedBytes = isCompacted ? await settledBytesIn(store) : bytesIn(store);
  return [
    isCompacted ? "compacted" : "plain",
    ...[percentile(latenciesMs, 0.5), percentile(latenciesMs, 0.99), cpuMicroseconds].map((value) => value.toFixed(1)),
    ...[memoryBytesOf(server.pid, "VmHWM") / MIB, passes].map((value) => value.toFixed(0)),
    ...[storedBytes / MIB, storedBytes / (keyCount * (KEY_BYTES + VALUE_BYTES))].map((value) => value.toFixed(1)),
  ];
}

/** Returns the time from sending each batch to its acknowledgement. */
async function appendOnSchedule(url: string): Promise<number[]> {
  const batchesPerMs = Number(values.rate) / BATCH_RECORDS / 1000;
  const startMs = performance.now();
  const latencies: Promise<number>[] = [];
  while (latencies.length * BATCH_RECORDS < Number(values.updates)) {
    const sentMs = performance.now();
    const batch = batches[latencies.length % batches.length] ?? new Uint8Array(0);
    if (latencies.length > (sentMs - startMs) * batchesPerMs) await Bun.sleep(1);
    else latencies.push(appendBatch(url, batch).then(() => performance.now() - sentMs));
  }
  return Promise.all(latencies);
}

async function settledBytesIn(directory: string): Promise<number> {
  let bytes = bytesIn(directory);
  for (let changedMs = performance.now(); performance.now() - changedMs < SETTLED_MS; await Bun.sleep(1000)) {
    const before = bytes;
    bytes = bytesIn(directory);
    // Markers and probes come and go.
    if (Math.abs(bytes - before) > before / 100) changedMs = performance.now();
  }
  return bytes;
}

function bytesIn(directory: string): number {
  const files = readdirSync(directory, { recursive: true, withFileTypes: true }).filter((entry) => entry.isFile());
  return files.reduce((sum, { parentPath, name }) => sum + (statSync(join(parentPath, name), { throwIfNoEntry: false })?.size ?? 0), 0);
}

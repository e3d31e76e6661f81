/**
 * Measures what sleeping workflows keep stored. Each waits for a signal, and they are scattered at random among ten times as many jobs
 * that finish at once. Every job has 1 KiB that cannot be compressed. The node has 512 MiB, and uses the stand-in for a cloud bucket.
 *
 *   bun bench/queues/scattered-sleepers.ts [--sleepers 100000] [--finished N] [--wake 1000] [--memory-limit 512MiB] [--checkout DIR] [--source]
 *
 * All intervals and grace periods have their defaults. Once the bucket has settled, the node is killed and started again. The program then
 * compares every sleeper with what was sent, and runs `--wake` of them to their ends. It fails if any is missing or differs.
 */
import { createHash, randomInt } from "node:crypto";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { PicoClient, type QueueMessage, type QueueRecord } from "../../src/client/index.ts";
import { mapConcurrently } from "../../src/lib/async/map-concurrently.ts";
import { equalBytes } from "../../src/lib/bytes.ts";
import { KIB, MIB } from "../../src/lib/units.ts";
import { eventually } from "../../test/support/eventually.ts";
import { BucketNode } from "../bucket/bucket-node.ts";
import { memoryBytesOf } from "../lib/process-stats.ts";
import { renderTable } from "../lib/report.ts";

const JOB_BYTES = KIB;
const FINISHED_PER_SLEEPER = 10;
const SLOTS = 2000;
const SEND_BATCH = 2000;
/** The sender stays this close to the worker, as in a queue that keeps up. */
const BACKLOG_MAX = 6000;
const CONCURRENT_SIGNALS = 200;
/** Longer than a queue's longest pause between two requests for thinning, and than the delay before a replaced object is deleted. */
const QUIET_MS = 75_000;
const WAIT_MS_MAX = 1_200_000;

const { values } = parseArgs({
  options: {
    sleepers: { type: "string", default: "100000" },
    finished: { type: "string" },
    wake: { type: "string", default: "1000" },
    "memory-limit": { type: "string", default: "512MiB" },
    checkout: { type: "string", default: join(import.meta.dir, "../..") },
    source: { type: "boolean", default: false },
  },
});
const sleeperCount = parseCount("--sleepers", values.sleepers);
const wakeCount = Math.min(parseCount("--wake", values.wake), sleeperCount);
const finishedCount = values.finished === undefined ? sleeperCount * FINISHED_PER_SLEEPER : parseCount("--finished", values.finished);
const jobCount = sleeperCount + finishedCount;
const sleeperIndexes = new Set<number>();
while (sleeperIndexes.size < sleeperCount) sleeperIndexes.add(randomInt(jobCount));
/** The index of each sleeper, by its reference. */
const sleepers = new Map<string, number>();
const woken = new Set<string>();
const rows: string[][] = [];
let startedCount = 0;

const flags = ["--memory-limit", values["memory-limit"]];
await using node = await BucketNode.start({ id: "pico", checkout: values.checkout, fromSource: values.source, flags });
const queue = new PicoClient({ url: node.picoUrl }).queue("jobs");
try {
  await queue.create();
  await withWorker(async () => {
    await timed("sending and running all jobs", fill);
    await timed("then until the bucket has settled", settle);
  });
  await noteStored();
  await noteWork();
  await node.crash();
  rows.push(["ready after kill -9", `${node.server.readyMs.toFixed(0)} ms`]);
  await timed("then the queue's first response", () => queue.describe());
  await wakeAndVerify();
  rows.push(["peak memory since the restart", mebibytes(memoryBytesOf(node.server.pid, "VmHWM"))]);
} finally {
  console.log(renderTable([[`${sleeperCount} sleepers among ${finishedCount} finished jobs`, ""], ...rows]));
}

function parseCount(flag: string, text: string): number {
  if (!/^[1-9]\d*$/.test(text)) throw new Error(`invalid ${flag} "${text}": expected a positive integer`);
  return Number(text);
}

/** The body starts with the job's index, from which the rest can be computed again. */
function bodyOf(index: number): Uint8Array {
  const body = createHash("shake128", { outputLength: JOB_BYTES }).update(String(index)).digest();
  body.writeUInt32LE(index);
  return body;
}

function isIntact({ ref, body }: QueueRecord): boolean {
  const index = sleepers.get(ref);
  return index !== undefined && body !== null && equalBytes(body, bodyOf(index));
}

async function handle(message: QueueMessage): Promise<void> {
  startedCount += 1;
  const index = Buffer.from(message.body?.subarray(0, 4) ?? []).readUInt32LE();
  if (!sleeperIndexes.has(index)) return;
  await message.waitFor("go", Number.POSITIVE_INFINITY);
  if (isIntact(message)) woken.add(message.ref);
}

async function withWorker(during: () => Promise<void>): Promise<void> {
  const stopping = new AbortController();
  const working = queue.work(handle, { concurrency: SLOTS, sleepAfterMs: 0, signal: stopping.signal });
  await Promise.all([working, during().finally(() => stopping.abort())]);
}

async function fill(): Promise<void> {
  const send = async (index: number): Promise<void> => {
    const ref = await queue.send(bodyOf(index));
    if (sleeperIndexes.has(index)) sleepers.set(ref, index);
  };
  for (let sent = 0; sent < jobCount; sent += SEND_BATCH) {
    await eventually("the worker has caught up", () => sent - startedCount < BACKLOG_MAX, WAIT_MS_MAX, 10);
    await Promise.all(Array.from({ length: Math.min(SEND_BATCH, jobCount - sent) }, (_, at) => send(sent + at)));
  }
  await untilOnlySleepers(sleeperCount);
}

async function untilOnlySleepers(count: number): Promise<void> {
  const isIdle = async (): Promise<boolean> => {
    const { ready, leased } = await queue.describe();
    return ready + leased === 0;
  };
  await eventually("no job is ready or leased", isIdle, WAIT_MS_MAX, 500);
  const { delayed, succeeded, dead, lost } = await queue.describe();
  if (delayed === count && succeeded === jobCount - count && dead + lost === 0) return;
  throw new Error(
    `expected ${count} sleepers and all other jobs to succeed, but got ${JSON.stringify({ delayed, succeeded, dead, lost })}`,
  );
}

/** Waits until everything is uploaded, and the live objects have stopped changing. */
async function settle(): Promise<void> {
  let liveBytes = -1;
  let changedMs = 0;
  const hasSettled = async (): Promise<boolean> => {
    const metrics = await node.metrics();
    if (metrics.value("pico_object_bytes") !== liveBytes) changedMs = performance.now();
    liveBytes = metrics.value("pico_object_bytes");
    return metrics.value("pico_wal_unuploaded_bytes") === 0 && performance.now() - changedMs >= QUIET_MS;
  };
  await eventually("the bucket has settled", hasSettled, WAIT_MS_MAX, 1000);
}

async function noteStored(): Promise<void> {
  const ownBytes = sleeperCount * JOB_BYTES;
  const byKind = Object.entries(await node.bucket.storedBytes()).sort(([, left], [, right]) => right - left);
  const storedBytes = byKind.reduce((sum, [, bytes]) => sum + bytes, 0);
  rows.push(["the sleepers' bodies", mebibytes(ownBytes)]);
  rows.push(["stored in the bucket", `${mebibytes(storedBytes)}, ${(storedBytes / ownBytes).toFixed(2)} times their bodies`]);
  for (const [kind, bytes] of byKind) rows.push([`  under ${kind}/`, mebibytes(bytes)]);
}

async function noteWork(): Promise<void> {
  const metrics = await node.metrics();
  const thinnedBytes = metrics.value("pico_thinning_written_bytes_total");
  const mergedBytes = metrics.value("pico_compaction_written_bytes_total");
  const rewrittenBytes = thinnedBytes + mergedBytes;
  // A copy that replaces its original does not count as a removal.
  const removedBytes = metrics.value("pico_uploaded_bytes_total") - metrics.value("pico_object_bytes");
  const { puts, walPuts, gets, writtenBytes, readBytes } = await node.bucket.counts();
  rows.push(
    ["live data objects", mebibytes(metrics.value("pico_object_bytes"))],
    ["uploaded, and since removed", mebibytes(removedBytes)],
    ["rewritten", `${mebibytes(rewrittenBytes)}, ${(rewrittenBytes / Math.max(1, removedBytes)).toFixed(2)} times what was removed`],
    ["  by thinning", `${mebibytes(thinnedBytes)} in ${metrics.value("pico_thinning_passes_total")} passes`],
    ["  by merging", mebibytes(mergedBytes)],
    ["PUTs, lists and deletes", `${puts} with ${mebibytes(writtenBytes)}`],
    ["  PUTs of the WAL", String(walPuts)],
    ["GETs", `${gets} with ${mebibytes(readBytes)}`],
    ["the node's CPU time", `${node.server.cpuSeconds().toFixed(1)} s`],
    ["peak memory", mebibytes(node.peakBytes)],
    ["memory while the jobs sleep", mebibytes(node.server.residentBytes())],
  );
}

async function wakeAndVerify(): Promise<void> {
  const refs = [...sleepers.keys()];
  const chosen = Array.from({ length: wakeCount }, (_, at) => refs[Math.floor(((at + 0.5) * sleeperCount) / wakeCount)] ?? "");
  await withWorker(async () => {
    // This comes first, while the caches have neither the job nor its steps.
    await timed("from a signal to the woken handler", () => wake(chosen.slice(0, 1)));
    await timed("reading and verifying all other sleepers", verifySleepers);
    await timed(`waking ${wakeCount - 1} more`, () => wake(chosen.slice(1)));
    await untilOnlySleepers(sleeperCount - wakeCount);
  });
}

async function wake(refs: readonly string[]): Promise<void> {
  const expectedCount = woken.size + refs.length;
  await mapConcurrently(refs, CONCURRENT_SIGNALS, (ref) => queue.job(ref).signal("go"));
  await eventually("the jobs have woken with their bodies", () => woken.size === expectedCount, WAIT_MS_MAX, 1);
}

async function verifySleepers(): Promise<void> {
  const intact = new Set(woken);
  for await (const { ref, message, wait } of queue.jobs({ state: "delayed", pageSize: 1000 })) {
    if (message === null || !isIntact(message) || wait?.name !== "go") throw new Error(`the sleeper ${ref} has changed`);
    intact.add(ref);
  }
  if (intact.size !== sleeperCount) throw new Error(`only ${intact.size} of ${sleeperCount} sleepers are left`);
}

async function timed(label: string, work: () => Promise<unknown>): Promise<void> {
  console.error(`${label}...`);
  const startedMs = performance.now();
  await work();
  rows.push([label, `${(performance.now() - startedMs).toFixed(0)} ms`]);
}

function mebibytes(bytes: number): string {
  return `${(bytes / MIB).toFixed(1)} MiB`;
}

/**
 * Measures the failover of a queue in which many parents wait, each for one child that has not started.
 *
 *   bun bench/queues/waiting-parents.ts [--parents 100000] [--cases empty,parents] [--source]
 *
 * Two nodes share the stand-in for a cloud bucket, and have `--memory-limit 512MiB`, which the kernel does not enforce. The first has both
 * queues, and is killed. The times count from then.
 *
 * In the case `empty` no job waits. In `sleepers`, as many jobs send a job and wait for a signal, which shows the cost without calls.
 */

import { join } from "node:path";
import { parseArgs } from "node:util";
import { PicoClient, type QueueMessage } from "../../src/client/index.ts";
import { eventually } from "../../test/support/eventually.ts";
import { CloudBucket } from "../bucket/cloud-bucket.ts";
import { LocalCluster } from "../lib/local-cluster.ts";
import { memoryBytesOf, startCpuMeter } from "../lib/process-stats.ts";
import { renderTable } from "../lib/report.ts";
import { makeTempDirectory, removeDirectory } from "../lib/server-process.ts";
import { median } from "../lib/statistics.ts";

const CASES = ["empty", "sleepers", "parents"];
const WEEK_MS = 7 * 86_400_000;
const BATCH = 1000;
const PLAIN_JOBS = 50;
const WAIT_MS_MAX = 900_000;
const POLL_MS = 250;
/** Short pauses, so that the client's backoff does not count as the failover's time. */
const RETRY_POLL_MS = 50;

const { values } = parseArgs({
  options: {
    parents: { type: "string", default: "100000" },
    cases: { type: "string", default: "empty,parents" },
    source: { type: "boolean", default: false },
  },
});
const cases = values.cases.split(",");
if (cases.some((name) => !CASES.includes(name))) throw new Error(`invalid --cases ${values.cases}: expected some of ${CASES.join(",")}`);
Object.assign(process.env, CloudBucket.environment);
const rows = [["case", "jobs", "fill", "first plain job", "median plain job", "last parent woken", "CPU until then", "peak memory"]];
for (const name of cases) {
  const directory = makeTempDirectory();
  try {
    rows.push(await measure(name, name === "empty" ? 0 : Number(values.parents), directory));
  } finally {
    removeDirectory(directory);
  }
}
console.log(renderTable(rows));

async function measure(name: string, count: number, directory: string): Promise<string[]> {
  await using bucket = await CloudBucket.start();
  const stores = ["--meta-url", `sqlite:${join(directory, "meta.db")}`, "--storage", bucket.uri];
  await using cluster = await LocalCluster.start({
    nodeCount: 2,
    fromSource: values.source,
    // The second node is a standby, so that balancing gives it nothing before the failover.
    flagsOf: (nodeId) => [...stores, "--slots", nodeId === 1 ? "1" : "0"],
    flags: ["--memory-limit", "512MiB", "--routing", "proxy"],
  });
  const [first, second] = cluster.nodes;
  if (first === undefined || second === undefined) throw new Error("the cluster lacks a node");
  const startedAtMs = performance.now();
  const refs = await fill(new PicoClient({ url: first.pico }), name, count);
  const fillTime = secondsSince(startedAtMs);

  const client = new PicoClient({ url: second.pico });
  const cpuSeconds = startCpuMeter(second.server.pid);
  const killedAtMs = performance.now();
  await first.server.kill();
  // This request needs the coordinator too, but unlike a description it does not count the jobs.
  await eventually(async () => (await fetch(`${second.pico}/_sys/queues/jobs/schedules`)).ok, WAIT_MS_MAX, RETRY_POLL_MS);
  await runPlainJob(client);
  const firstJobTime = secondsSince(killedAtMs);
  const timesMs: number[] = [];
  while (timesMs.length < PLAIN_JOBS) timesMs.push(await runPlainJob(client));
  // The new coordinator finds its parents in the order of their references' texts.
  if (name === "parents") await wakeParent(client, refs.toSorted().at(-1) ?? "");
  const wakeTime = name === "parents" ? secondsSince(killedAtMs) : "-";
  const memory = `${(memoryBytesOf(second.server.pid, "VmHWM") / 2 ** 20).toFixed(0)} MiB`;
  return [
    name,
    String(count),
    fillTime,
    firstJobTime,
    `${median(timesMs).toFixed(1)} ms`,
    wakeTime,
    `${cpuSeconds().toFixed(1)} s`,
    memory,
  ];
}

/** Returns the references of the jobs, which all sleep. */
async function fill(client: PicoClient, name: string, count: number): Promise<string[]> {
  const queue = client.queue("jobs");
  const children = client.queue("children");
  await queue.create({ leaseMs: WAIT_MS_MAX });
  await children.create();
  const refs: string[] = [];
  while (refs.length < count) {
    refs.push(...(await Promise.all(Array.from({ length: Math.min(BATCH, count - refs.length) }, (_, index) => queue.send(index)))));
  }
  const handle = async (message: QueueMessage): Promise<unknown> => {
    if (name === "parents") return message.call("work", children, message.seq);
    await children.send(message.seq, { id: message.ref, output: true });
    return message.waitFor("work", WEEK_MS);
  };
  const stopping = new AbortController();
  const working = queue.work(handle, { concurrency: BATCH, sleepAfterMs: 0, signal: stopping.signal });
  await eventually(async () => (await queue.describe()).delayed === count, WAIT_MS_MAX, 4 * POLL_MS);
  stopping.abort();
  await working;
  return refs;
}

/** Sends, receives and acknowledges a job, and returns how long that took. */
async function runPlainJob(client: PicoClient): Promise<number> {
  const queue = client.queue("jobs");
  const startedAtMs = performance.now();
  const ref = await queue.send("plain");
  const [message] = await queue.receive({ max: 1, waitMs: 20_000 });
  if (message?.ref !== ref) throw new Error(`expected the plain job ${ref}, but got ${message?.ref}`);
  await queue.settle({ ack: [message.receipt] });
  return performance.now() - startedAtMs;
}

async function wakeParent(client: PicoClient, ref: string): Promise<void> {
  const parent = client.queue("jobs").job(ref);
  const [call] = await parent.steps({ calls: true });
  const child = call?.type === "call" ? call.value.refs[0] : undefined;
  if (child === undefined) throw new Error(`the parent ${ref} has no child`);
  await client.queue("children").job(child).cancel();
  await eventually(async () => (await parent.describe()).state === "ready", WAIT_MS_MAX, POLL_MS);
}

function secondsSince(startedAtMs: number): string {
  return `${((performance.now() - startedAtMs) / 1000).toFixed(1)} s`;
}

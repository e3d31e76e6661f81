/**
 * How long a node in a control group with a limit takes to look up its oldest kept job. It runs jobs with ids, looks the oldest kept one up
 * by its id and by its reference, and does so again after `kill -9` and a restart. It needs root, and exits with 1 if the kernel kills the
 * node or a lookup is wrong.
 *
 *   bun bench/memory-limit/kept-jobs.ts [--count 1000000] [--lookups 20] [--mib 256] [EXECUTABLE]
 */
import { join } from "node:path";
import { parseArgs } from "node:util";
import { PicoClient } from "../../src/client/index.ts";
import { MIB } from "../../src/lib/units.ts";
import { describeMachine } from "../lib/machine.ts";
import { renderTable } from "../lib/report.ts";
import { median } from "../lib/statistics.ts";
import { Site, type SiteNode } from "./site.ts";

const QUEUE = "jobs";
const SEND_JOBS = 1000;
/** Sends wait while this many jobs are unfinished. */
const BACKLOG_JOBS_MAX = 20_000;
const PROGRESS_JOBS = 100_000;

interface Order {
  readonly order: number;
  readonly customer: string;
}

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    count: { type: "string", default: "1000000" },
    lookups: { type: "string", default: "20" },
    mib: { type: "string", default: "256" },
  },
});
const [executable = join(import.meta.dir, "../../dist/pico")] = positionals;
const jobCount = Number(values.count);

for (const line of describeMachine("picomq/client")) console.log(line);
const site = new Site({ executable, setup: "files", limitBytes: Number(values.mib) * MIB, minio: null, postgres: null });
try {
  console.log(renderTable([["measurement", "result"], ...(await measure())]));
} finally {
  await site.close();
  if (site.wasKilled) console.error("the kernel has killed the node");
}

async function measure(): Promise<string[][]> {
  const node = await site.startNode("limited");
  const startedMs = performance.now();
  await runJobs(node);
  const seconds = ((performance.now() - startedMs) / 1000).toFixed(1);
  const oldest = await findOldestKept(node);
  const before = await timeLookups(node, oldest, "");
  await node.crash();
  const restarted = await site.startNode("limited");
  await getJson(restarted, "");
  const after = await timeLookups(restarted, oldest, " after a restart");
  return [
    ["jobs", String(jobCount)],
    ["seconds to run them", seconds],
    ["number of the oldest kept job", String(oldest)],
    ...before,
    ...after,
    ["peak MiB", (site.peakBytes / MIB).toFixed(0)],
  ];
}

async function runJobs({ url }: SiteNode): Promise<void> {
  const queue = new PicoClient({ url }).queue<Order>(QUEUE);
  // Without a window, no lookup can be served from the ids that are remembered for deduplication.
  await queue.create({ deduplicationMs: 0 });
  let finishedCount = 0;
  const stop = new AbortController();
  const handle = (): void => {
    finishedCount += 1;
  };
  const working = queue.work(handle, { concurrency: 1000, signal: stop.signal });
  for (let sentCount = 0; sentCount < jobCount; sentCount += SEND_JOBS) {
    await site.until("the worker catches up", async () => sentCount - finishedCount < BACKLOG_JOBS_MAX);
    const orders = Array.from({ length: Math.min(SEND_JOBS, jobCount - sentCount) }, (_, at) => sentCount + at);
    await Promise.all(orders.map((order) => queue.send({ order, customer: crypto.randomUUID() }, { id: idOf(order) })));
    if (sentCount % PROGRESS_JOBS === 0) console.error(`${sentCount} jobs, peak ${(site.peakBytes / MIB).toFixed(0)} MiB`);
  }
  await site.until("all jobs have succeeded", async () => (await queue.describe()).succeeded >= jobCount);
  stop.abort();
  await working;
}

/** The size limit may have removed the first jobs. They have ended in about the order of their numbers. */
async function findOldestKept(node: SiteNode): Promise<number> {
  if ((await findRef(node, idOf(0))) !== null) return 0;
  let low = 0;
  let high = jobCount - 1;
  while (low < high) {
    const middle = Math.floor((low + high) / 2);
    if ((await findRef(node, idOf(middle))) === null) low = middle + 1;
    else high = middle;
  }
  return low;
}

async function timeLookups(node: SiteNode, order: number, suffix: string): Promise<string[][]> {
  const byIdMs: number[] = [];
  const byRefMs: number[] = [];
  for (let lookup = 0; lookup < Number(values.lookups); lookup++) {
    const startedMs = performance.now();
    const ref = await findRef(node, idOf(order));
    const foundMs = performance.now();
    const job = await getJson<{ outcome: string; body: string }>(node, `/messages/${ref}`);
    byRefMs.push(performance.now() - foundMs);
    byIdMs.push(foundMs - startedMs);
    if (job.outcome !== "succeeded" || JSON.parse(job.body).order !== order) throw new Error(`job ${order} is ${JSON.stringify(job)}`);
  }
  const describe = (timesMs: number[]): string =>
    [timesMs[0] ?? 0, median(timesMs), Math.max(...timesMs)].map((ms) => ms.toFixed(1)).join(" / ");
  return [
    [`ms from its id to its reference${suffix}: first / median / slowest`, describe(byIdMs)],
    [`ms from its reference to the job${suffix}: first / median / slowest`, describe(byRefMs)],
  ];
}

async function findRef(node: SiteNode, id: string): Promise<string | null> {
  return (await getJson<{ ref: string | null }>(node, `/ref?id=${id}&finishedJobs=true`)).ref;
}

async function getJson<Document>({ url }: SiteNode, path: string): Promise<Document> {
  const response = await fetch(`${url}/_sys/queues/${QUEUE}${path}`);
  if (!response.ok) throw new Error(`GET ${path} has failed with ${response.status}: ${await response.text()}`);
  return (await response.json()) as Document;
}

function idOf(order: number): string {
  return `order-${order}`;
}

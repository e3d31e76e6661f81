/**
 * Counts the requests that results cost on the stand-in for a cloud bucket, and times the reads of old ones. Three nodes keep their data
 * and their WALs in the bucket. After the jobs have run, all nodes are restarted, which uploads their records and empties their caches.
 * A sample of the results is then read in random order, one at a time, through each node in turn.
 *
 *   bun bench/queues/old-results.ts [--count 500000] [--samples 300] [--checkout DIRECTORY] [--source]
 *
 * `--checkout` measures the server of another checkout. The counts include the nodes' background work, such as merging.
 */
import { parseArgs } from "node:util";
import { PicoClient, type PicoQueue } from "../../src/client/index.ts";
import { type BucketCounts, CloudBucket } from "../bucket/cloud-bucket.ts";
import { LocalCluster } from "../lib/local-cluster.ts";
import { renderTable } from "../lib/report.ts";
import { percentile, sum } from "../lib/statistics.ts";
import { checkResult, type SampledJob, storeResults } from "./kept-results.ts";

const NODE_COUNT = 3;

interface Read {
  readonly elapsedMs: number;
  readonly gets: number;
  readonly readBytes: number;
}

const { values } = parseArgs({
  options: {
    count: { type: "string", default: "500000" },
    samples: { type: "string", default: "300" },
    checkout: { type: "string" },
    source: { type: "boolean", default: false },
  },
});
const count = Number(values.count);

Object.assign(process.env, CloudBucket.environment);
await using bucket = await CloudBucket.start();
await using cluster = await LocalCluster.start({
  nodeCount: NODE_COUNT,
  fromSource: values.source,
  storage: bucket.uri,
  ...(values.checkout !== undefined && { checkout: values.checkout }),
});
await queueOn(0).create();

const beforeJobs = await bucket.counts();
const startedMs = performance.now();
const samples = await storeResults(queueOn(0), { count, sampleCount: Number(values.samples) });
const jobsPerSecond = (1000 * count) / (performance.now() - startedMs);
await cluster.stopAll();
console.log(`${renderWrites(beforeJobs, await bucket.counts())}\n`);

while (cluster.nodes.length < NODE_COUNT) await cluster.addNode();
// Loading the queue is not part of a read.
await queueOn(0).describe();
console.log(renderReads(await readAll()));

function queueOn(nodeIndex: number): PicoQueue<number> {
  return new PicoClient({ url: (cluster.nodes[nodeIndex] ?? cluster.first).pico }).queue<number>("jobs");
}

async function readAll(): Promise<Read[]> {
  const shuffled = samples.map((sample) => ({ sample, rank: Math.random() })).sort((left, right) => left.rank - right.rank);
  const reads: Read[] = [];
  for (const [at, { sample }] of shuffled.entries()) reads.push(await read(queueOn(at % NODE_COUNT), sample));
  return reads;
}

async function read(queue: PicoQueue<number>, sample: SampledJob): Promise<Read> {
  const before = await bucket.counts();
  const readStartedMs = performance.now();
  await checkResult(queue, sample);
  const elapsedMs = performance.now() - readStartedMs;
  const after = await bucket.counts();
  return { elapsedMs, gets: after.gets - before.gets, readBytes: after.readBytes - before.readBytes };
}

function renderWrites(before: BucketCounts, after: BucketCounts): string {
  const perThousand = (name: keyof BucketCounts): string => ((1000 * (after[name] - before[name])) / count).toFixed(1);
  return renderTable([
    [`${count} jobs with a result`, "result"],
    ["jobs/s", jobsPerSecond.toFixed(0)],
    ["PUTs, lists and deletes per 1,000", perThousand("puts")],
    ["of which PUTs of the WAL", perThousand("walPuts")],
    ["GETs per 1,000", perThousand("gets")],
    ["bytes written per job", ((after.writtenBytes - before.writtenBytes) / count).toFixed(0)],
  ]);
}

function renderReads(reads: readonly Read[]): string {
  const rowOf = (label: string, chosen: readonly Read[]): string[] => {
    if (chosen.length === 0) return [label, "0", "-", "-", "-", "-"];
    const times = chosen.map(({ elapsedMs }) => elapsedMs);
    const gets = sum(chosen.map((each) => each.gets)) / chosen.length;
    const kibibytes = sum(chosen.map((each) => each.readBytes)) / chosen.length / 1024;
    const figures = [percentile(times, 0.5), percentile(times, 0.99), gets, kibibytes];
    return [label, String(chosen.length), ...figures.map((figure) => figure.toFixed(1))];
  };
  const uncached = reads.filter(({ gets }) => gets > 0);
  return renderTable([
    ["reads of an old result", "count", "p50 ms", "p99 ms", "GETs each", "KiB each"],
    rowOf("all", reads),
    rowOf("those that reached the bucket", uncached),
  ]);
}

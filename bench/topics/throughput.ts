/**
 * Compares keyed batches into a topic of 8 segments with the same batches into one plain stream, on one node with its defaults.
 *
 *   bun bench/topics/throughput.ts [--batches 1,100,1000] [--rounds 7] [--seconds 2] [--baseline CHECKOUT] [--source]
 *
 * `--batches` lists the records per request, of 100 B each. Every target has its own server, and they take turns within each round. A
 * ratio is the median of the ratios within rounds. One more target gets batches that each belong to one segment, as the client's
 * producer sends them. `--baseline` adds a plain stream on another checkout of PicoMQ.
 */
import { parseArgs } from "node:util";
import { HASH_SPACE, hashKey } from "../../src/domain/key-hash.ts";
import type { NewRecord } from "../../src/engine/records/record.ts";
import { type BenchNode, LocalCluster } from "../lib/local-cluster.ts";
import { renderTable } from "../lib/report.ts";
import { median, ratio, spread } from "../lib/statistics.ts";
import { appendBatch, create, encodeBatch, keyedRecord } from "./requests.ts";

const NAME = "/orders";
const SEGMENT_COUNT = 8;
const CONNECTIONS = 16;
const DISTINCT_BATCHES = 64;
const WARM_UP_SECONDS = 3;

type Batches = readonly Uint8Array<ArrayBuffer>[];

interface Target {
  readonly label: string;
  readonly node: BenchNode;
  readonly batches: Batches;
  /** One value per round. */
  readonly recordsPerSec: number[];
  readonly cpuMicrosecondsPerRecord: number[];
}

const { values } = parseArgs({
  options: {
    batches: { type: "string", default: "1,100,1000" },
    rounds: { type: "string", default: "7" },
    seconds: { type: "string", default: "2" },
    baseline: { type: "string" },
    source: { type: "boolean", default: false },
  },
});
const rows = [["records per batch", "target", "records/s", "±", "x plain stream", "CPU µs/record", "x plain stream"]];
for (const batchRecords of values.batches.split(",").map(Number)) rows.push(...(await compare(batchRecords)));
console.log(renderTable(rows));

async function compare(batchRecords: number): Promise<string[][]> {
  await using clusters = new AsyncDisposableStack();
  const start = async (label: string, segments: string | null, batches: Batches, checkout?: string): Promise<Target> => {
    const options = { nodeCount: 1, fromSource: values.source, ...(checkout === undefined ? {} : { checkout }) };
    const { first: node } = clusters.use(await LocalCluster.start(options));
    await create(node.pico, NAME, segments);
    return { label, node, batches, recordsPerSec: [], cpuMicrosecondsPerRecord: [] };
  };
  const mixed = makeBatches(batchRecords, () => true);
  const grouped = makeBatches(batchRecords, (batch, hash) => Math.floor((hash * SEGMENT_COUNT) / HASH_SPACE) === batch % SEGMENT_COUNT);
  const plain = await start("plain stream", null, mixed);
  const targets = [plain, await start(`${SEGMENT_COUNT} segments`, String(SEGMENT_COUNT), mixed)];
  if (batchRecords > 1) targets.push(await start(`${SEGMENT_COUNT} segments, one per batch`, String(SEGMENT_COUNT), grouped));
  if (values.baseline !== undefined) targets.push(await start("plain stream, baseline", null, mixed, values.baseline));
  for (const target of targets) await load(target, WARM_UP_SECONDS);
  for (let round = 0; round < Number(values.rounds); round++) {
    // A server keeps uploading after its turn, which slows the next one down, so the order alternates.
    for (const target of round % 2 === 0 ? targets : targets.toReversed()) await measure(target, batchRecords);
  }
  return targets.map(({ label, recordsPerSec, cpuMicrosecondsPerRecord }) => [
    String(batchRecords),
    label,
    median(recordsPerSec).toFixed(0),
    `${Math.round(spread(recordsPerSec) * 100)} %`,
    ratio(recordsPerSec, plain.recordsPerSec).toFixed(2),
    median(cpuMicrosecondsPerRecord).toFixed(2),
    ratio(cpuMicrosecondsPerRecord, plain.cpuMicrosecondsPerRecord).toFixed(2),
  ]);
}

/** Every record has its own key, of the same length. A batch takes only the keys whose hash it accepts. */
function makeBatches(batchRecords: number, accepts: (batch: number, hash: number) => boolean): Batches {
  let keyCount = 0;
  return Array.from({ length: DISTINCT_BATCHES }, (_, batch) => {
    const records: NewRecord[] = [];
    while (records.length < batchRecords) {
      const record = keyedRecord(`customer-${String(keyCount++).padStart(7, "0")}`);
      if (record.key !== null && accepts(batch, hashKey(record.key))) records.push(record);
    }
    return encodeBatch(records);
  });
}

async function measure(target: Target, batchRecords: number): Promise<void> {
  const { node } = target;
  const [startedMs, cpuBefore] = [performance.now(), node.server.cpuSeconds()];
  const records = batchRecords * (await load(target, Number(values.seconds)));
  target.recordsPerSec.push((records * 1000) / (performance.now() - startedMs));
  target.cpuMicrosecondsPerRecord.push(((node.server.cpuSeconds() - cpuBefore) * 1e6) / records);
}

/** Returns the number of requests. */
async function load({ node: { pico }, batches }: Target, seconds: number): Promise<number> {
  const untilMs = performance.now() + seconds * 1000;
  let requests = 0;
  const run = async () => {
    while (performance.now() < untilMs) await appendBatch(pico + NAME, batches[requests++ % batches.length] ?? new Uint8Array());
  };
  await Promise.all(Array.from({ length: CONNECTIONS }, run));
  return requests;
}

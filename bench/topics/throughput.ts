/**
 * Compares keyed batches into a topic of 8 segments with the same batches into one plain stream, on one node with its defaults.
 *
 *   bun bench/topics/throughput.ts [--batches 1,100,1000] [--rounds 7] [--seconds 2] [--baseline CHECKOUT] [--source]
 *
 * `--batches` lists the records per request, of 100 B each. Every target has its own server, and they take turns within each round. A
 * ratio is the median of the ratios within rounds. `--baseline` adds a plain stream on another checkout of PicoMQ.
 */
import { parseArgs } from "node:util";
import { type BenchNode, LocalCluster } from "../lib/local-cluster.ts";
import { renderTable } from "../lib/report.ts";
import { median, ratio, spread } from "../lib/statistics.ts";
import { appendBatch, create, encodeBatch, keyedRecord } from "./requests.ts";

const NAME = "/orders";
const CONNECTIONS = 16;
const DISTINCT_BATCHES = 64;
const WARM_UP_SECONDS = 3;

interface Target {
  readonly label: string;
  readonly node: BenchNode;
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
  const start = async (label: string, segments: string | null, checkout?: string): Promise<Target> => {
    const options = { nodeCount: 1, fromSource: values.source, ...(checkout === undefined ? {} : { checkout }) };
    const { first: node } = clusters.use(await LocalCluster.start(options));
    await create(node.pico, NAME, segments);
    return { label, node, recordsPerSec: [], cpuMicrosecondsPerRecord: [] };
  };
  const plain = await start("plain stream", null);
  const targets = [plain, await start("8 segments", "8")];
  if (values.baseline !== undefined) targets.push(await start("plain stream, baseline", null, values.baseline));
  const batches = Array.from({ length: DISTINCT_BATCHES }, (_, batch) =>
    encodeBatch(Array.from({ length: batchRecords }, (_, at) => keyedRecord(`customer-${batch * batchRecords + at}`))),
  );
  for (const { node } of targets) await load(node, batches, WARM_UP_SECONDS);
  for (let round = 0; round < Number(values.rounds); round++) {
    // A server keeps uploading after its turn, which slows the next one down, so the order alternates.
    for (const target of round % 2 === 0 ? targets : targets.toReversed()) await measure(target, batches, batchRecords);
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

async function measure(target: Target, batches: readonly Uint8Array<ArrayBuffer>[], batchRecords: number): Promise<void> {
  const { node } = target;
  const [startedMs, cpuBefore] = [performance.now(), node.server.cpuSeconds()];
  const records = batchRecords * (await load(node, batches, Number(values.seconds)));
  target.recordsPerSec.push((records * 1000) / (performance.now() - startedMs));
  target.cpuMicrosecondsPerRecord.push(((node.server.cpuSeconds() - cpuBefore) * 1e6) / records);
}

/** Returns the number of requests. */
async function load({ pico }: BenchNode, batches: readonly Uint8Array<ArrayBuffer>[], seconds: number): Promise<number> {
  const untilMs = performance.now() + seconds * 1000;
  let requests = 0;
  const run = async () => {
    while (performance.now() < untilMs) await appendBatch(pico + NAME, batches[requests++ % batches.length] ?? new Uint8Array());
  };
  await Promise.all(Array.from({ length: CONNECTIONS }, run));
  return requests;
}

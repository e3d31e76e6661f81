/**
 * Compares reading through a group with plain reads of the same records by the same client, on one node with its defaults.
 *
 *   bun bench/groups/throughput.ts [--records 1000000] [--rounds 9] [--source]
 *
 * A stream and a topic of 8 partitions each hold `--records` records of 100 B. The readers take turns within each round, and a ratio is
 * the median of the ratios within rounds. Each run of a group uses a new one with one member, and its time includes the join, the last
 * commit and the leave. Exits with 1 if a group misses the goal against any of the plain readers.
 */
import { parseArgs } from "node:util";
import { PicoClient, type PicoRecord } from "../../src/client/index.ts";
import { LocalCluster } from "../lib/local-cluster.ts";
import { renderTable } from "../lib/report.ts";
import { median, ratio, spread, sum } from "../lib/statistics.ts";
import { appendBatch, encodeBatch, keyedRecord } from "../topics/requests.ts";

const STREAM = "/logs";
const TOPIC = "/orders";
const PARTITION_COUNT = 8;
const BATCH_RECORDS = 1000;
const WARM_UP_ROUNDS = 2;
const RATIO_GOAL = 0.8;
const READ_MS_MAX = 120_000;

interface Reader {
  readonly label: string;
  /** Returns the number of body bytes that it has read. */
  readonly read: () => Promise<number>;
  /** One value per round. */
  readonly recordsPerSec: number[];
}

const { values } = parseArgs({
  options: {
    records: { type: "string", default: "1000000" },
    rounds: { type: "string", default: "9" },
    source: { type: "boolean", default: false },
  },
});
const batchCount = Math.ceil(Number(values.records) / BATCH_RECORDS);
const records = Array.from({ length: BATCH_RECORDS }, (_, at) => keyedRecord(`customer-${at}`));
const totalBytes = batchCount * sum(records.map(({ body }) => body?.length ?? 0));

await using cluster = await LocalCluster.start({ nodeCount: 1, fromSource: values.source });
const client = new PicoClient({ url: cluster.first.pico });
const [stream, topic] = [client.stream(STREAM), client.topic(TOPIC)];
await stream.create({ contentType: "text/plain" });
await topic.create({ contentType: "text/plain", partitions: PARTITION_COUNT });
const rows = [["data", "reader", "records/s", "±", "group / reader"]];
await compare(STREAM, [readerOf("follow", () => drain(stream.follow({ live: "off" })))]);
await compare(TOPIC, [readerOf("follow", () => drain(topic.follow({ live: "off" }))), readerOf("follow each partition", readPartitions)]);
console.log(renderTable(rows));

async function compare(name: string, plainReaders: readonly Reader[]): Promise<void> {
  const batch = encodeBatch(records);
  for (let count = 0; count < batchCount; count++) await appendBatch(cluster.first.pico + name, batch);
  const group = readerOf("group", () => consume(name));
  const readers = [...plainReaders, group];
  for (let round = -WARM_UP_ROUNDS; round < Number(values.rounds); round++) {
    for (const reader of round % 2 === 0 ? readers : readers.toReversed()) {
      const rate = await measure(reader);
      if (round >= 0) reader.recordsPerSec.push(rate);
    }
  }
  for (const { label, recordsPerSec } of readers) {
    const share = ratio(group.recordsPerSec, recordsPerSec);
    if (share < RATIO_GOAL) process.exitCode = 1;
    rows.push([name, label, median(recordsPerSec).toFixed(0), `${Math.round(spread(recordsPerSec) * 100)} %`, share.toFixed(2)]);
  }
}

function readerOf(label: string, read: Reader["read"]): Reader {
  return { label, read, recordsPerSec: [] };
}

/** Returns records per second. */
async function measure({ label, read }: Reader): Promise<number> {
  // A reader must not pay for the garbage of the one before it.
  Bun.gc(true);
  const startedMs = performance.now();
  const bytes = await read();
  const seconds = (performance.now() - startedMs) / 1000;
  if (bytes !== totalBytes) throw new Error(`${label} read ${bytes} bytes, not ${totalBytes}`);
  return (batchCount * BATCH_RECORDS) / seconds;
}

async function consume(name: string): Promise<number> {
  let bytes = 0;
  for await (const batch of client.group(crypto.randomUUID()).consume([name], { signal: AbortSignal.timeout(READ_MS_MAX) })) {
    bytes += bodyBytesOf(batch.records);
    if (bytes < totalBytes) continue;
    await batch.commit();
    break;
  }
  return bytes;
}

/** Reads all partitions concurrently, as a member does. */
async function readPartitions(): Promise<number> {
  return sum(await Promise.all(Array.from({ length: PARTITION_COUNT }, (_, id) => drain(topic.segment(id).follow({ live: "off" })))));
}

async function drain(pages: AsyncIterable<{ readonly records: readonly PicoRecord[] }>): Promise<number> {
  let bytes = 0;
  for await (const page of pages) bytes += bodyBytesOf(page.records);
  return bytes;
}

function bodyBytesOf(page: readonly PicoRecord[]): number {
  return page.reduce((bytes, { body }) => bytes + (body?.length ?? 0), 0);
}

/**
 * The time and the bucket requests that a Kafka transaction takes on the stand-in for a cloud bucket. Each has one record, for which a
 * `read_committed` fetch is waiting. Times are means, also as multiples of a bare PUT's.
 *
 *   bun bench/bucket/transactions.ts [--count N] [--from-source]
 */
import { join } from "node:path";
import { parseArgs } from "node:util";
import { RawKafkaClient } from "../../test/api/kafka/support/raw-client.ts";
import { TOPIC as OFFSET_TOPIC, RawProducer } from "../../test/api/kafka/transactions/producer.ts";
import { createTopic } from "../kafka/brokers.ts";
import { sum } from "../lib/statistics.ts";
import { BucketNode, TOPIC } from "./bucket-node.ts";

/** Long enough for the previous transaction's last write. */
const PAUSE_MS = 150;
const LOADS = [
  { name: "version 2", protocol: 2, hasOffset: false, pauseMs: PAUSE_MS },
  { name: "version 1", protocol: 1, hasOffset: false, pauseMs: PAUSE_MS },
  { name: "version 2, with an offset", protocol: 2, hasOffset: true, pauseMs: PAUSE_MS },
  { name: "version 2, without a pause", protocol: 2, hasOffset: false, pauseMs: 0 },
] as const;

const { values } = parseArgs({ options: { count: { type: "string", default: "50" }, "from-source": { type: "boolean", default: false } } });
if (!/^[1-9]\d*$/.test(values.count)) throw new Error(`invalid --count ${values.count}: expected a whole number above 0`);
const count = Number(values.count);

await using node = await BucketNode.start({
  id: "pico",
  checkout: join(import.meta.dir, "../.."),
  fromSource: values["from-source"],
  flags: [],
});
await createTopic({ id: "pico", port: node.kafkaPort }, OFFSET_TOPIC, 1);
using writer = await RawKafkaClient.connect(node.kafkaPort);
using reader = await RawKafkaClient.connect(node.kafkaPort);
const putMs = sum(await node.bucket.measurePuts(2 * count)) / (2 * count);
console.log(`A bare PUT takes ${putMs.toFixed(1)} ms.\n`);
console.log("| transaction | EndTxn to its response | EndTxn to the reader | first request to the reader | PUTs | GETs |");
console.log("| --- | --- | --- | --- | --- | --- |");
for (const [partition, { name, protocol, hasOffset, pauseMs }] of LOADS.entries()) {
  const producer = new RawProducer(writer, protocol, name);
  await expectSuccess(producer.init());
  // The first one opens the partition and creates the group.
  await transact(producer, partition, 0, hasOffset);
  await Bun.sleep(PAUSE_MS);
  const before = await node.bucket.counts();
  const times: number[][] = [];
  for (let offset = 1; offset <= count; offset++) {
    times.push(await transact(producer, partition, offset, hasOffset));
    if (pauseMs > 0) await Bun.sleep(pauseMs);
  }
  const after = await node.bucket.counts();
  const means = [0, 1, 2].map((column) => sum(times.map((row) => row[column] ?? 0)) / count);
  const cells = means.map((ms) => `${Math.round(ms)} ms; ${(ms / putMs).toFixed(1)}`);
  const requests = [after.puts - before.puts, after.gets - before.gets].map((total) => (total / count).toFixed(1));
  console.log(`| ${[name, ...cells, ...requests].join(" | ")} |`);
}

/** Returns the times of the table's columns. */
async function transact(producer: RawProducer, partition: number, offset: number, hasOffset: boolean): Promise<number[]> {
  const seen = awaitRecord(partition, offset);
  const startMs = performance.now();
  await expectSuccess(producer.send("x", partition, writer, TOPIC));
  if (hasOffset) await expectSuccess(producer.sendOffset(0));
  const endMs = performance.now();
  await expectSuccess(producer.end("commit"));
  const acknowledgedMs = performance.now();
  const seenMs = await seen;
  return [acknowledgedMs - endMs, seenMs - endMs, seenMs - startMs];
}

/** Returns when it arrived. */
async function awaitRecord(partition: number, fetchOffset: number): Promise<number> {
  const topics = [{ topic: TOPIC, partitions: [{ partition, fetchOffset, partitionMaxBytes: 1_000_000 }] }];
  for (;;) {
    const { responses } = await reader.request("Fetch", 12, { isolationLevel: 1, maxWaitMs: 5000, minBytes: 1, topics });
    const fetched = responses[0]?.partitions[0];
    if (fetched?.errorCode !== 0) throw new Error(`a fetch failed with error ${fetched?.errorCode}`);
    if ((fetched.records?.length ?? 0) > 0) return performance.now();
  }
}

async function expectSuccess(request: Promise<string>): Promise<void> {
  const error = await request;
  if (error !== "NONE") throw new Error(`a request failed with ${error}`);
}

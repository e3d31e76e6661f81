/**
 * What consumers of many partitions cost a node on a slow bucket.
 *
 *   bun bench/kafka/fetch.ts catch-up [--partitions 12,2000] [--mib 128] [--source]
 *   bun bench/kafka/fetch.ts idle [--consumers 20,200] [--seconds 10] [--source]
 *
 * Each runs with fetch sessions, like Java's consumer and franz-go, and without, like librdkafka.
 */
import { randomBytes } from "node:crypto";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { KIB, MIB } from "../../src/lib/limits.ts";
import { produceAll } from "../../test/api/kafka/data/requests.ts";
import { RawConsumer, type TopicPartition } from "../../test/api/kafka/fetch/raw-consumer.ts";
import { buildBatch } from "../../test/api/kafka/support/batches.ts";
import { RawKafkaClient } from "../../test/api/kafka/support/raw-client.ts";
import { BucketNode } from "../bucket/bucket-node.ts";
import { describeMachine } from "../lib/machine.ts";
import { memoryBytesOf, startCpuMeter } from "../lib/process-stats.ts";
import { renderTable } from "../lib/report.ts";
import { createTopic } from "./brokers.ts";

const TOPIC_PARTITIONS = 1000;
const BATCH_RECORDS = 16;
const RECORD_BYTES = KIB;
const BATCHES_PER_REQUEST = 250;
const DEFAULT_WAIT = { maxWaitMs: 500 };

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    partitions: { type: "string", default: "12,2000" },
    mib: { type: "string", default: "128" },
    consumers: { type: "string", default: "20,200" },
    seconds: { type: "string", default: "10" },
    source: { type: "boolean", default: false },
  },
});

for (const line of describeMachine("raw Fetch requests")) console.log(line);
if (positionals[0] === "catch-up") {
  const rows = [["partitions", "session", "first records s", "then MiB/s", "GETs/MiB", "read/returned", "server CPU ms/MiB"]];
  for (const count of values.partitions.split(",")) rows.push(...(await measureCatchUp(Number(count), Number(values.mib) * MIB)));
  console.log(renderTable(rows));
} else if (positionals[0] === "idle") {
  const rows = [[`consumers of ${TOPIC_PARTITIONS} partitions`, "session", "fetches/s", "errors", "% of a core", "server MiB"]];
  for (const count of values.consumers.split(","))
    for (const usesSession of [true, false]) rows.push(await measureIdle(Number(count), usesSession));
  console.log(renderTable(rows));
} else throw new Error(`unknown workload "${positionals[0]}": expected catch-up or idle`);

function startNode(): Promise<BucketNode> {
  return BucketNode.start({ id: "pico", checkout: join(import.meta.dir, "../.."), fromSource: values.source, flags: [] });
}

async function createPartitions({ kafkaPort: port }: BucketNode, count: number): Promise<TopicPartition[]> {
  const all = Array.from({ length: count }, (_, at) => ({
    topic: `t${Math.floor(at / TOPIC_PARTITIONS)}`,
    partition: at % TOPIC_PARTITIONS,
  }));
  for (const [name, { length }] of Map.groupBy(all, ({ topic }) => topic)) await createTopic({ id: "pico", port }, name, length);
  return all;
}

/** Writes to the partitions in turn, so that every upload has some of each. Returns the number of records. */
async function fill(node: BucketNode, partitions: readonly TopicPartition[], bytes: number): Promise<number> {
  using client = await RawKafkaClient.connect(node.kafkaPort);
  const batch = () =>
    buildBatch(Array.from({ length: BATCH_RECORDS }, () => ({ key: null, headers: [], body: randomBytes(RECORD_BYTES) })));
  const batches = Array.from({ length: 101 }, batch);
  const rounds = Math.max(1, Math.round(bytes / (partitions.length * BATCH_RECORDS * RECORD_BYTES)));
  const writes = Array.from({ length: rounds }, () => partitions)
    .flat()
    .map(({ topic, partition }, at) => ({
      name: topic,
      partitionData: [{ index: partition, records: batches[at % batches.length] ?? null }],
    }));
  while (writes.length > 0) {
    const topicData = writes.splice(0, BATCHES_PER_REQUEST);
    const requests: Promise<(number | string)[]>[] = [];
    // A request may name a partition only once.
    while (topicData.length > 0)
      requests.push(produceAll(client, { acks: -1, timeoutMs: 60_000, topicData: topicData.splice(0, partitions.length) }));
    const error = (await Promise.all(requests)).flat().find((result) => typeof result === "string");
    if (error !== undefined) throw new Error(`a batch was rejected with ${error}`);
  }
  return rounds * partitions.length * BATCH_RECORDS;
}

/** Reads everything after a restart, so the first records include opening the partitions. */
async function measureCatchUp(count: number, bytes: number): Promise<string[][]> {
  await using node = await startNode();
  const partitions = await createPartitions(node, count);
  const recordCount = await fill(node, partitions, bytes);
  // Merging would add its own reads.
  await node.restart();
  await node.awaitMerging();
  const rows: string[][] = [];
  for (const usesSession of [true, false]) {
    await node.restart();
    using client = await RawKafkaClient.connect(node.kafkaPort);
    const consumer = new RawConsumer(client, partitions, usesSession);
    const [before, cpuSeconds, startedMs] = [await node.bucket.counts(), startCpuMeter(node.server.pid), performance.now()];
    while (consumer.offsetCount === 0) await consumer.poll(DEFAULT_WAIT);
    const [firstMs, firstMib] = [performance.now(), consumer.receivedBytes / MIB];
    while (consumer.offsetCount < recordCount) await consumer.poll(DEFAULT_WAIT);
    const [seconds, mib, after] = [(performance.now() - firstMs) / 1000, consumer.receivedBytes / MIB, await node.bucket.counts()];
    const costs = [after.gets - before.gets, (after.readBytes - before.readBytes) / MIB, cpuSeconds() * 1000].map((total) => total / mib);
    const figures = [(firstMs - startedMs) / 1000, (mib - firstMib) / seconds, ...costs];
    rows.push([String(count), usesSession ? "yes" : "no", ...figures.map((figure) => figure.toFixed(2))]);
  }
  return rows;
}

async function measureIdle(count: number, usesSession: boolean): Promise<string[]> {
  await using node = await startNode();
  using connections = new DisposableStack();
  const partitions = await createPartitions(node, TOPIC_PARTITIONS);
  const consumers: RawConsumer[] = [];
  while (consumers.length < count) {
    consumers.push(new RawConsumer(connections.use(await RawKafkaClient.connect(node.kafkaPort)), partitions, usesSession));
  }
  let [fetchCount, errorCount, isRunning] = [0, 0, true];
  const polling = consumers.map(async (consumer, at) => {
    await Bun.sleep((at / count) * DEFAULT_WAIT.maxWaitMs);
    for (; isRunning; fetchCount++) if ((await consumer.poll(DEFAULT_WAIT)).some(({ errorCode }) => errorCode !== 0)) errorCount += 1;
  });
  while (fetchCount < 6 * count) await Bun.sleep(100);
  const [cpuSeconds, startedMs, fetchesBefore] = [startCpuMeter(node.server.pid), performance.now(), fetchCount];
  await Bun.sleep(Number(values.seconds) * 1000);
  const seconds = (performance.now() - startedMs) / 1000;
  const figures = [
    (fetchCount - fetchesBefore) / seconds,
    errorCount,
    (100 * cpuSeconds()) / seconds,
    memoryBytesOf(node.server.pid, "VmRSS") / MIB,
  ];
  isRunning = false;
  await Promise.all(polling);
  return [String(count), usesSession ? "yes" : "no", ...figures.map((figure) => figure.toFixed(0))];
}

/**
 * What consumers of many partitions cost a node on a slow bucket.
 *
 *   bun bench/kafka/fetch.ts catch-up [--partitions 12,2000] [--mib 128] [--json] [--rounds 1] [--source] [EXECUTABLE...]
 *   bun bench/kafka/fetch.ts disk [--partitions 12,2000] [--mib 128] [--json] [--rounds 1] [--source] [EXECUTABLE...]
 *   bun bench/kafka/fetch.ts idle [--consumers 20,200] [--seconds 10] [--source]
 *
 * Each runs with fetch sessions, like Java's consumer and franz-go, and without, like librdkafka. `disk` is `catch-up` on local files.
 * Records are random bytes, or with `--json` click events, which data objects compress. The first executable writes them, so name the
 * oldest first. All read them in turns, and a figure is the median of its rounds.
 */
import { randomBytes } from "node:crypto";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { KIB, MIB } from "../../src/lib/units.ts";
import { produceAll } from "../../test/api/kafka/data/requests.ts";
import { RawConsumer, type TopicPartition } from "../../test/api/kafka/fetch/raw-consumer.ts";
import { buildBatch } from "../../test/api/kafka/support/batches.ts";
import { RawKafkaClient } from "../../test/api/kafka/support/raw-client.ts";
import { BucketNode } from "../bucket/bucket-node.ts";
import { clickEvents } from "../bucket/events.ts";
import { describeMachine } from "../lib/machine.ts";
import { storeCountsBetween } from "../lib/node-metrics.ts";
import { memoryBytesOf, startCpuMeter } from "../lib/process-stats.ts";
import { renderTable } from "../lib/report.ts";
import { median } from "../lib/statistics.ts";
import { createTopic } from "./brokers.ts";

const TOPIC_PARTITIONS = 1000;
const BATCH_RECORDS = 16;
const RECORD_BYTES = KIB;
const BATCHES_PER_REQUEST = 250;
const DEFAULT_WAIT = { maxWaitMs: 500 };
const DISTINCT_BATCHES = 101;
/** Click events have about 300 bytes. */
const EVENTS_PER_RECORD = 4;
const CATCH_UP_FIGURES = ["first records s", "then MiB/s", "GETs/MiB", "read/returned", "server CPU ms/MiB", "peak MiB"];

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    partitions: { type: "string", default: "12,2000" },
    mib: { type: "string", default: "128" },
    rounds: { type: "string", default: "1" },
    json: { type: "boolean", default: false },
    consumers: { type: "string", default: "20,200" },
    seconds: { type: "string", default: "10" },
    source: { type: "boolean", default: false },
  },
});

for (const line of describeMachine("raw Fetch requests")) console.log(line);
const [workload, ...executables] = positionals;
if (workload === "catch-up" || workload === "disk") {
  const rows = [["program", "partitions", "session", ...CATCH_UP_FIGURES]];
  for (const count of values.partitions.split(",")) rows.push(...(await compareCatchUp(Number(count), Number(values.mib) * MIB)));
  console.log(renderTable(rows));
} else if (workload === "idle") {
  const rows = [[`consumers of ${TOPIC_PARTITIONS} partitions`, "session", "fetches/s", "errors", "% of a core", "server MiB"]];
  for (const count of values.consumers.split(","))
    for (const usesSession of [true, false]) rows.push(await measureIdle(Number(count), usesSession));
  console.log(renderTable(rows));
} else throw new Error(`unknown workload "${workload}": expected catch-up, disk or idle`);

function startNode(executable?: string): Promise<BucketNode> {
  const options = { id: "pico", checkout: join(import.meta.dir, "../.."), fromSource: values.source, executable, flags: [] } as const;
  return BucketNode.start({ ...options, usesFiles: workload === "disk" });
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
  const events = clickEvents(DISTINCT_BATCHES * BATCH_RECORDS * EVENTS_PER_RECORD);
  const body = () => (values.json ? Buffer.alloc(RECORD_BYTES, events.splice(0, EVENTS_PER_RECORD).join()) : randomBytes(RECORD_BYTES));
  const batch = () => buildBatch(Array.from({ length: BATCH_RECORDS }, () => ({ key: null, headers: [], body: body() })));
  const batches = Array.from({ length: DISTINCT_BATCHES }, batch);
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

async function compareCatchUp(count: number, bytes: number): Promise<string[][]> {
  const programs = executables.length === 0 ? [undefined] : executables;
  await using node = await startNode(programs[0]);
  const partitions = await createPartitions(node, count);
  const recordCount = await fill(node, partitions, bytes);
  // Merging would add its own reads.
  for (const program of programs.toReversed()) {
    await node.restart(program);
    await node.awaitMerging();
  }
  const rows: string[][] = [];
  for (const usesSession of [true, false]) {
    const results = programs.map((program) => ({ program, rounds: [] as number[][] }));
    for (let round = 0; round < Number(values.rounds); round++) {
      for (const { program, rounds } of results) {
        await node.restart(program);
        rounds.push(await measureCatchUp(node, partitions, recordCount, usesSession));
      }
    }
    for (const { program = "pico", rounds } of results) {
      const medians = CATCH_UP_FIGURES.map((_, column) => median(rounds.map((figures) => figures[column] ?? Number.NaN)));
      rows.push([program, String(count), usesSession ? "yes" : "no", ...medians.map((figure) => figure.toFixed(2))]);
    }
  }
  return rows;
}

/** Reads everything from a restarted node, so the first records include opening the partitions. Returns the `CATCH_UP_FIGURES`. */
async function measureCatchUp(
  node: BucketNode,
  partitions: TopicPartition[],
  recordCount: number,
  usesSession: boolean,
): Promise<number[]> {
  using client = await RawKafkaClient.connect(node.kafkaPort);
  const consumer = new RawConsumer(client, partitions, usesSession);
  const before = (await node.metrics()).store();
  const cpuSeconds = startCpuMeter(node.server.pid);
  const startedMs = performance.now();
  while (consumer.offsetCount === 0) await consumer.poll(DEFAULT_WAIT);
  const firstMs = performance.now();
  const firstMib = consumer.receivedBytes / MIB;
  while (consumer.offsetCount < recordCount) await consumer.poll(DEFAULT_WAIT);
  const seconds = (performance.now() - firstMs) / 1000;
  const cpuMs = cpuSeconds() * 1000;
  const mib = consumer.receivedBytes / MIB;
  const { reads, readBytes } = storeCountsBetween(before, (await node.metrics()).store());
  const costs = [reads, readBytes / MIB, cpuMs].map((total) => total / mib);
  return [(firstMs - startedMs) / 1000, (mib - firstMib) / seconds, ...costs, memoryBytesOf(node.server.pid, "VmHWM") / MIB];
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

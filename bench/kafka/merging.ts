/**
 * What merging costs a node on a local disk that takes a flood of Kafka batches, and what cold reads of the result cost.
 *
 *   bun bench/kafka/merging.ts [--partitions 1000] [--gib 4.5] EXECUTABLE...
 *
 * The nodes run at the same time, because one that waited for its turn would see no flood. Each must get at least 4 MiB/s, and disk space
 * for three times its data. The first reads meet the uploads that still wait for a merge. A restart then ends that wait.
 */
import { randomBytes } from "node:crypto";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { freePort } from "../../scripts/free-port.ts";
import { KIB, MIB } from "../../src/lib/units.ts";
import { produceAll } from "../../test/api/kafka/data/requests.ts";
import { RawConsumer } from "../../test/api/kafka/fetch/raw-consumer.ts";
import { buildBatch } from "../../test/api/kafka/support/batches.ts";
import { RawKafkaClient } from "../../test/api/kafka/support/raw-client.ts";
import { describeMachine } from "../lib/machine.ts";
import { NodeMetrics } from "../lib/node-metrics.ts";
import { memoryBytesOf } from "../lib/process-stats.ts";
import { renderTable } from "../lib/report.ts";
import { makeTempDirectory, removeDirectory, ServerProcess } from "../lib/server-process.ts";
import { createTopic } from "./brokers.ts";

const TOPIC = "flood";
/** Batches and requests have the default sizes of Java's producer. */
const BATCH_RECORDS = 15;
const RECORD_BYTES = KIB;
const REQUEST_BATCHES = 64;
const REQUESTS_IN_FLIGHT = 5;
const ATTEMPTS_MAX = 10;
/** Longer than the interval at which a node looks for a merge. */
const QUIET_MS = 3000;

/** A running node. */
interface Run {
  readonly server: ServerProcess;
  readonly kafkaPort: number;
  readonly adminUrl: string;
}

interface Subject {
  readonly executable: string;
  readonly directory: string;
  run: Run;
  /** The column of the report, by row. */
  readonly figures: Map<string, string>;
}

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: { partitions: { type: "string", default: "1000" }, gib: { type: "string", default: "4.5" } },
});
const partitionCount = Number(values.partitions);
const roundBytes = partitionCount * BATCH_RECORDS * RECORD_BYTES;
const roundCount = Math.ceil((Number(values.gib) * 1024 * MIB) / roundBytes);
if (positionals.length === 0 || !(roundCount > 0 && Number.isInteger(partitionCount) && partitionCount > 0)) {
  throw new Error("usage: bun bench/kafka/merging.ts [--partitions 1000] [--gib 4.5] EXECUTABLE...");
}
const totalMib = (roundCount * roundBytes) / MIB;
const batches = Array.from({ length: 101 }, () =>
  buildBatch(Array.from({ length: BATCH_RECORDS }, () => ({ key: null, headers: [], body: randomBytes(RECORD_BYTES) }))),
);

await main();

async function main(): Promise<void> {
  for (const line of describeMachine("raw Produce and Fetch requests")) console.log(line);
  await using cleanup = new AsyncDisposableStack();
  const root = cleanup.adopt(makeTempDirectory(), removeDirectory);
  const subjects: Subject[] = [];
  for (const [at, executable] of positionals.entries()) {
    const directory = join(root, String(at));
    const subject = { executable, directory, run: await start(executable, directory), figures: new Map<string, string>() };
    cleanup.defer(() => subject.run.server.kill());
    subjects.push(subject);
    await createTopic({ id: "pico", port: subject.run.kafkaPort }, TOPIC, partitionCount);
  }
  await Promise.all(subjects.map(measure));
  const labels = [...(subjects[0]?.figures.keys() ?? [])];
  const rows = labels.map((label) => [label, ...subjects.map(({ figures }) => figures.get(label) ?? "")]);
  console.log(renderTable([[`${totalMib.toFixed(0)} MiB in ${partitionCount} partitions`, ...positionals], ...rows]));
}

async function start(executable: string, directory: string): Promise<Run> {
  const kafkaPort = await freePort();
  const admin = `127.0.0.1:${await freePort()}`;
  const listeners = ["--listen", "127.0.0.1:0", "--ds-listen", "127.0.0.1:0", "--kafka-listen", `127.0.0.1:${kafkaPort}`];
  const command = [executable, "serve", "--data-dir", directory, ...listeners, "--admin-listen", admin];
  const server = await ServerProcess.start({ command, probe: { url: `http://${admin}/ready`, expects: "ready" } }, `${directory}.log`);
  return { server, kafkaPort, adminUrl: `http://${admin}` };
}

/** Writes to the partitions in turn, so that every upload has some of each. */
async function fill({ kafkaPort }: Run): Promise<void> {
  using client = await RawKafkaClient.connect(kafkaPort);
  const batchCount = roundCount * partitionCount;
  let sentCount = 0;
  const send = async () => {
    while (sentCount < batchCount) {
      // A request may name a partition only once.
      const length = Math.min(REQUEST_BATCHES, partitionCount, batchCount - sentCount);
      const numbers = Array.from({ length }, () => sentCount++);
      const partitionData = numbers.map((at) => ({ index: at % partitionCount, records: batches[at % batches.length] ?? null }));
      await produce(client, partitionData);
    }
  };
  await Promise.all(Array.from({ length: REQUESTS_IN_FLIGHT }, send));
}

/** Sends rejected batches again, as a producer does when a busy node times out. */
async function produce(client: RawKafkaClient, all: { index: number; records: Uint8Array | null }[]): Promise<void> {
  let partitionData = all;
  for (let attempt = 1; partitionData.length > 0; attempt++) {
    const results = await produceAll(client, { acks: -1, timeoutMs: 60_000, topicData: [{ name: TOPIC, partitionData }] });
    const error = results.find((result) => typeof result === "string");
    if (error !== undefined && attempt === ATTEMPTS_MAX) throw new Error(`a batch was rejected ${attempt} times, last with ${error}`);
    partitionData = partitionData.filter((_, at) => typeof results[at] === "string");
  }
}

async function awaitMerging({ adminUrl }: Run): Promise<void> {
  for (let before = -1; ; await Bun.sleep(QUIET_MS)) {
    const metrics = await NodeMetrics.read(adminUrl);
    const movedBytes = metrics.value("pico_compaction_read_bytes_total") + metrics.value("pico_compaction_written_bytes_total");
    if (movedBytes === before) return;
    before = movedBytes;
  }
}

async function measure(subject: Subject): Promise<void> {
  const note = (label: string, value: number, digits = 0) => {
    subject.figures.set(label, value.toFixed(digits));
    console.error(`${subject.executable}: ${label}: ${value.toFixed(digits)}`);
  };
  await fill(subject.run);
  await awaitMerging(subject.run);
  const { server, adminUrl } = subject.run;
  const flood = await NodeMetrics.read(adminUrl);
  note("flood: CPU ms/MiB", (server.cpuSeconds() * 1000) / totalMib, 2);
  note("flood: peak MiB", memoryBytesOf(server.pid, "VmHWM") / MIB);
  note("flood: MiB written by merges", flood.value("pico_compaction_written_bytes_total") / MIB);
  note("flood: GETs to read one partition", await countReads(subject.run, 1));
  note("flood: GETs/MiB to read all", (await countReads(subject.run, partitionCount)) / totalMib, 2);
  await server.stop();

  subject.run = await start(subject.executable, subject.directory);
  await Bun.sleep(QUIET_MS);
  await awaitMerging(subject.run);
  const rest = await NodeMetrics.read(subject.run.adminUrl);
  const mergedMib = (name: string) => (flood.value(name) + rest.value(name)) / MIB;
  note("at rest: MiB read by merges", mergedMib("pico_compaction_read_bytes_total"));
  note("at rest: MiB written by merges", mergedMib("pico_compaction_written_bytes_total"));
  note("at rest: rewrites per byte", mergedMib("pico_compaction_written_bytes_total") / (rest.value("pico_object_bytes") / MIB), 2);
  note("at rest: PUTs so far", flood.store().creates + rest.store().creates);
  note("at rest: GETs of merges", flood.store().reads + rest.store().reads);
  note("at rest: GETs to read one partition", await countReads(subject.run, 1));
  note("at rest: GETs/MiB to read all", (await countReads(subject.run, partitionCount)) / totalMib, 2);
}

/** Reads the last `count` partitions from their start, and returns the number of reads from the store. */
async function countReads({ kafkaPort, adminUrl }: Run, count: number): Promise<number> {
  using client = await RawKafkaClient.connect(kafkaPort);
  const partitions = Array.from({ length: count }, (_, at) => ({ topic: TOPIC, partition: partitionCount - count + at }));
  const consumer = new RawConsumer(client, partitions);
  const before = await NodeMetrics.read(adminUrl);
  while (consumer.offsetCount < roundCount * BATCH_RECORDS * count) await consumer.poll({ maxWaitMs: 500 });
  const after = await NodeMetrics.read(adminUrl);
  const hasMerged = after.value("pico_compaction_read_bytes_total") > before.value("pico_compaction_read_bytes_total");
  if (hasMerged) console.log("a merge ran during a read, whose GETs include those of the merge");
  return after.store().reads - before.store().reads;
}

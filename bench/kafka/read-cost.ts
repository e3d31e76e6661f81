/**
 * The CPU time that a node spends on readers that catch up from its local files, beside that of another release.
 *
 *   bun bench/kafka/read-cost.ts [--baseline CHECKOUT] [--records random,compressed] [--readers kafka,kafka-sessionless,stream,topic]
 *                                [--partitions 6] [--mib 256] [--rounds 5] [--cold] [--recent] [--source]
 *
 * Records are written over Kafka: `random` bytes, `compressed` click events, or uncompressed `json` events, which data objects compress
 * instead. `stream` reads each partition over HTTP, and `topic` reads them together, as `pico read` does. All nodes get copies of the same
 * files, and take turns after a round to warm up. `--cold` evicts the files from the system's cache before each turn. With
 * `--recent`, each node is written to instead, and not restarted, so that `--mib 48` stays in its cache of recent records. Sizes are as sent.
 */
import { randomBytes } from "node:crypto";
import { cp } from "node:fs/promises";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { freePort } from "../../scripts/free-port.ts";
import { PAGE_BYTES_MAX } from "../../src/domain/limits.ts";
import { COUNT_AT } from "../../src/engine/kafka-batch/batch-format.ts";
import { readU32 } from "../../src/engine/records/record-batch-view.ts";
import { KIB, MIB } from "../../src/lib/units.ts";
import { produceAll } from "../../test/api/kafka/data/requests.ts";
import { RawConsumer } from "../../test/api/kafka/fetch/raw-consumer.ts";
import { buildBatch, textRecord } from "../../test/api/kafka/support/batches.ts";
import { RawKafkaClient } from "../../test/api/kafka/support/raw-client.ts";
import { clickEvents } from "../bucket/events.ts";
import { BASELINE_OPTIONS, baselineOf, baselineServer, describeBuilds, THIS_CHECKOUT } from "../lib/checkouts.ts";
import { describeMachine } from "../lib/machine.ts";
import { startCpuMeter } from "../lib/process-stats.ts";
import { renderTable } from "../lib/report.ts";
import { makeTempDirectory, removeDirectory, ServerProcess } from "../lib/server-process.ts";
import { median, ratio } from "../lib/statistics.ts";
import { ourServer, type Subject } from "../lib/subjects.ts";
import { createTopic, settle } from "./brokers.ts";

const TOPIC = "events";
const DISTINCT_BATCHES = 101;
const CONCURRENT_REQUESTS = 8;
/** A batch has about 16 KiB of records, which is the default of Java's producer. */
const BATCHES: Record<string, () => Uint8Array[]> = {
  random: () => distinct(() => buildBatch(Array.from({ length: 16 }, () => ({ key: null, headers: [], body: randomBytes(KIB) })))),
  json: () => eventBatches("none", 56),
  compressed: () => eventBatches("zstd", 224),
};
const READERS: Record<string, (node: Node, recordCount: number) => Promise<void>> = {
  kafka: (node, recordCount) => consume(node, recordCount, true),
  "kafka-sessionless": (node, recordCount) => consume(node, recordCount, false),
  async stream({ picoUrl }) {
    for (const { partition } of partitions) await readPages(`${picoUrl}/${TOPIC}?partition=${partition}&`, "seq", "Pico-Next-Seq");
  },
  topic: ({ picoUrl }) => readPages(`${picoUrl}/${TOPIC}?`, "position", "Pico-Position"),
};

interface Node extends AsyncDisposable {
  readonly server: ServerProcess;
  readonly pid: number;
  readonly directory: string;
  readonly port: number;
  readonly picoUrl: string;
}

interface TopicSize {
  readonly recordCount: number;
  readonly mib: number;
}

const { values } = parseArgs({
  options: {
    records: { type: "string", default: "random,compressed" },
    readers: { type: "string", default: "kafka" },
    partitions: { type: "string", default: "6" },
    mib: { type: "string", default: "256" },
    rounds: { type: "string", default: "5" },
    cold: { type: "boolean", default: false },
    recent: { type: "boolean", default: false },
    source: { type: "boolean", default: false },
    ...BASELINE_OPTIONS,
  },
});
const baseline = baselineOf(values);
const ours = ourServer({ id: "pico", checkout: THIS_CHECKOUT, fromSource: values.source, flags: [] });
const subjects = baseline === null ? [ours] : [baselineServer(baseline), ours];
const partitions = Array.from({ length: Number(values.partitions) }, (_, partition) => ({ topic: TOPIC, partition }));
const readers = choose("--readers", values.readers, READERS);

for (const line of describeMachine("raw requests, one at a time")) console.log(line);
console.log(describeBuilds(baseline, values));
const rows = [["records", "reader", "server", "MiB/s", "server CPU ms/MiB", "x first server"]];
for (const [name, makeBatches] of choose("--records", values.records, BATCHES)) await compare(name, makeBatches());
console.log(renderTable(rows));

function choose<Value>(flag: string, text: string, table: Record<string, Value>): [string, Value][] {
  return text.split(",").map((name) => {
    const value = table[name];
    if (value === undefined) throw new Error(`invalid ${flag} "${name}": expected ${Object.keys(table).join(", ")}`);
    return [name, value];
  });
}

async function compare(recordsName: string, batches: readonly Uint8Array[]): Promise<void> {
  await using cleanup = new AsyncDisposableStack();
  const root = cleanup.adopt(makeTempDirectory(), removeDirectory);
  const written = join(root, "written");
  let size = values.recent ? { recordCount: 0, mib: 0 } : await writeFiles(subjects[0] ?? ours, written, batches);
  const nodes: Node[] = [];
  for (const subject of subjects) {
    if (!values.recent) await cp(written, join(root, subject.id), { recursive: true });
    const node = cleanup.use(await start(subject, join(root, subject.id)));
    nodes.push(node);
    if (values.recent) size = await write(node, batches);
  }
  const { recordCount, mib } = size;
  for (const node of nodes) await settle(node);
  for (const [readerName, read] of readers) {
    const results = nodes.map((node) => ({ node, rates: [] as number[], costs: [] as number[] }));
    for (let round = 0; round <= Number(values.rounds); round++) {
      for (const { node, rates, costs } of results) {
        if (values.cold) await evictFiles(node.directory);
        const cpuSeconds = startCpuMeter(node.pid);
        const startedMs = performance.now();
        await read(node, recordCount);
        if (round === 0) continue;
        rates.push((1000 * mib) / (performance.now() - startedMs));
        costs.push((1000 * cpuSeconds()) / mib);
      }
    }
    for (const [at, { rates, costs }] of results.entries()) {
      const figures = [median(rates).toFixed(0), median(costs).toFixed(2), ratio(costs, results[0]?.costs ?? []).toFixed(2)];
      rows.push([recordsName, readerName, subjects[at]?.id ?? "", ...figures]);
    }
  }
}

async function start(subject: Subject, directory: string): Promise<Node> {
  const port = await freePort();
  const { command, probe, endpoints } = await subject.prepare(directory);
  const server = await ServerProcess.start({ command: [...command, "--kafka-listen", `127.0.0.1:${port}`], probe }, `${directory}.log`);
  return { server, pid: server.pid, directory, port, picoUrl: endpoints.pico ?? "", [Symbol.asyncDispose]: () => server.kill() };
}

/** The node stops after writing, which uploads the rest. */
async function writeFiles(subject: Subject, directory: string, batches: readonly Uint8Array[]): Promise<TopicSize> {
  await using node = await start(subject, directory);
  const size = await write(node, batches);
  await settle(node);
  await node.server.stop();
  return size;
}

/** Writes to all partitions in turn. */
async function write(node: Node, batches: readonly Uint8Array[]): Promise<TopicSize> {
  await createTopic({ id: "pico", port: node.port }, TOPIC, partitions.length);
  using client = await RawKafkaClient.connect(node.port);
  let batchCount = 0;
  let recordCount = 0;
  let bytes = 0;
  const produce = async (): Promise<void> => {
    while (bytes < Number(values.mib) * MIB) {
      const partitionData = partitions.map(({ partition }) => ({
        index: partition,
        records: batches[batchCount++ % batches.length] ?? null,
      }));
      for (const { records } of partitionData) {
        bytes += records?.length ?? 0;
        recordCount += records === null ? 0 : readU32(records, COUNT_AT);
      }
      const results = await produceAll(client, { acks: -1, timeoutMs: 60_000, topicData: [{ name: TOPIC, partitionData }] });
      const error = results.find((result) => typeof result === "string");
      if (error !== undefined) throw new Error(`a batch was rejected with ${error}`);
    }
  };
  await Promise.all(Array.from({ length: CONCURRENT_REQUESTS }, produce));
  return { recordCount, mib: bytes / MIB };
}

function distinct(make: () => Uint8Array): Uint8Array[] {
  return Array.from({ length: DISTINCT_BATCHES }, make);
}

function eventBatches(compression: "none" | "zstd", eventCount: number): Uint8Array[] {
  const records = clickEvents(DISTINCT_BATCHES * eventCount).map((event) => textRecord(event));
  return distinct(() => buildBatch(records.splice(0, eventCount), { compression }));
}

async function consume({ port }: Node, recordCount: number, usesSession: boolean): Promise<void> {
  using client = await RawKafkaClient.connect(port);
  const consumer = new RawConsumer(client, partitions, usesSession);
  while (consumer.offsetCount < recordCount) {
    const failed = (await consumer.poll({ maxWaitMs: 500 })).find(({ errorCode }) => errorCode !== 0);
    if (failed !== undefined) throw new Error(`partition ${failed.partitionIndex} failed with error ${failed.errorCode}`);
  }
}

/** Sends each response's `header` back as the `parameter`, until it is up to date. */
async function readPages(url: string, parameter: string, header: string): Promise<void> {
  for (let position = "seq=0"; ; ) {
    const response = await fetch(`${url}format=binary&bytes=${PAGE_BYTES_MAX}&${position}`);
    if (!response.ok) throw new Error(`${url} responded with ${response.status}: ${await response.text()}`);
    await response.bytes();
    if (response.headers.has("Pico-Up-To-Date")) return;
    position = `${parameter}=${response.headers.get(header)}`;
  }
}

async function evictFiles(directory: string): Promise<void> {
  const evict = ["dd", "if={}", "iflag=nocache", "count=0", "status=none"];
  const exitCode = await Bun.spawn(["find", directory, "-type", "f", "-size", "+1M", "-exec", ...evict, ";"]).exited;
  if (exitCode !== 0) throw new Error(`cannot evict the files in ${directory}: find exited with ${exitCode}`);
}

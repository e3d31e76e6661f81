/**
 * What lz4 JSON costs a node in CPU time: a Produce from Java's producer, a Fetch that gets the batches as they were sent, and a Fetch
 * that gets them decompressed, as kafkajs does. Several executables take turns.
 *
 *   bun bench/kafka/lz4.ts [--records 1000000] [--rounds 3] [--partitions 6] EXECUTABLE...
 *
 * An extra round warms up the nodes. Sizes are those of the JSON before compression. A Produce includes the uploads that it causes.
 */
import { join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { freePort } from "../../scripts/free-port.ts";
import { MIB } from "../../src/lib/units.ts";
import { RawConsumer } from "../../test/api/kafka/fetch/raw-consumer.ts";
import { RawKafkaClient } from "../../test/api/kafka/support/raw-client.ts";
import { clickEvents } from "../bucket/events.ts";
import { describeMachine } from "../lib/machine.ts";
import { startCpuMeter } from "../lib/process-stats.ts";
import { renderTable } from "../lib/report.ts";
import { makeTempDirectory, removeDirectory, ServerProcess } from "../lib/server-process.ts";
import { median, spread } from "../lib/statistics.ts";
import { createTopic, settle } from "./brokers.ts";
import { produceJson } from "./tools.ts";

/** A client that does not name its software gets decompressed batches with the older version. */
const FETCH_VERSIONS = { asSent: 12, decompressed: 11 };

interface Node extends AsyncDisposable {
  readonly executable: string;
  readonly directory: string;
  readonly port: number;
  readonly pid: number;
  /** Milliseconds of CPU time per MiB, one for each round. */
  readonly costs: Record<"produce" | "asSent" | "decompressed", number[]>;
}

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    records: { type: "string", default: "1000000" },
    rounds: { type: "string", default: "3" },
    partitions: { type: "string", default: "6" },
  },
});
if (positionals.length === 0) throw new Error("no executable was given; pass at least one, such as dist/pico");
const records = Number(values.records);
const partitionCount = Number(values.partitions);

for (const line of describeMachine("Kafka's producer tool, and raw Fetch requests")) console.log(line);
await using cleanup = new AsyncDisposableStack();
const root = cleanup.adopt(makeTempDirectory(), removeDirectory);
const events = clickEvents(50_000);
const eventsFile = join(root, "events");
const roundMib = (records * (await Bun.write(eventsFile, events.join("\n")))) / events.length / MIB;
const nodes: Node[] = [];
for (const executable of positionals) nodes.push(cleanup.use(await startNode(executable, join(root, String(nodes.length)))));

for (let round = 0; round <= Number(values.rounds); round++) {
  const topic = `round-${round}`;
  for (const node of round % 2 === 0 ? nodes : nodes.toReversed()) {
    await createTopic({ id: "pico", port: node.port }, topic, partitionCount);
    const load = { topic, eventsFile, codec: "lz4", rate: -1, records: records - 1, warmUpRecords: 1 };
    node.costs.produce.push(await measure(node, () => produceJson(node.port, load)));
    node.costs.asSent.push(await measure(node, () => fetchAll(node, topic, FETCH_VERSIONS.asSent)));
    node.costs.decompressed.push(await measure(node, () => fetchAll(node, topic, FETCH_VERSIONS.decompressed)));
  }
}
const rows = nodes.map(({ executable, costs }) => [executable, ...[costs.produce, costs.asSent, costs.decompressed].map(summarize)]);
console.log(renderTable([["server CPU ms/MiB", "produce", "fetch as sent", "fetch decompressed"], ...rows]));

async function startNode(executable: string, directory: string): Promise<Node> {
  const port = await freePort();
  const admin = `127.0.0.1:${await freePort()}`;
  const listeners = ["--listen=127.0.0.1:0", "--ds-listen=127.0.0.1:0", `--admin-listen=${admin}`, `--kafka-listen=127.0.0.1:${port}`];
  const command = [resolve(executable), "serve", "--data-dir", directory, "--log-level", "warn", ...listeners];
  const server = await ServerProcess.start({ command, probe: { url: `http://${admin}/ready`, expects: "ready" } }, `${directory}.log`);
  const costs = { produce: [], asSent: [], decompressed: [] };
  return { executable, directory, port, pid: server.pid, costs, [Symbol.asyncDispose]: () => server.kill() };
}

async function measure(node: Node, run: () => Promise<unknown>): Promise<number> {
  const cpuSeconds = startCpuMeter(node.pid);
  await run();
  await settle(node);
  return (1000 * cpuSeconds()) / roundMib;
}

async function fetchAll({ port }: Node, topic: string, version: number): Promise<void> {
  using client = await RawKafkaClient.connect(port);
  const partitions = Array.from({ length: partitionCount }, (_, partition) => ({ topic, partition }));
  const consumer = new RawConsumer({ request: (api, _version, body) => client.request(api, version, body) }, partitions);
  while (consumer.offsetCount < records) {
    const failed = (await consumer.poll({ maxWaitMs: 500 })).find(({ errorCode }) => errorCode !== 0);
    if (failed !== undefined) throw new Error(`a fetch of ${topic} failed with error ${failed.errorCode}`);
  }
}

function summarize(costs: readonly number[]): string {
  const warm = costs.slice(1);
  return `${median(warm).toFixed(2)} ± ${(100 * spread(warm)).toFixed(0)} %`;
}

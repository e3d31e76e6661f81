/**
 * Produces and consumes JSON with lz4, on PicoMQ and on Apache Kafka in turn, under Kafka's own performance tools.
 *
 *   bun bench/kafka/json.ts [--partitions 6,1000] [--records 1000000] [--servers pico,kafka] [--source]
 *
 * The first of two rounds warms up the server. Sizes are those of the JSON before compression, and CPU time includes uploads.
 */
import { join } from "node:path";
import { parseArgs } from "node:util";
import { MIB } from "../../src/lib/limits.ts";
import { clickEvents } from "../bucket/events.ts";
import { describeMachine } from "../lib/machine.ts";
import { cpuSecondsOf } from "../lib/process-stats.ts";
import { renderTable } from "../lib/report.ts";
import { makeTempDirectory, removeDirectory } from "../lib/server-process.ts";
import { BROKER_IDS, type Broker, createTopic, settle, startBroker } from "./brokers.ts";
import { consume, produceJson, type Throughput } from "./tools.ts";

const { values } = parseArgs({
  options: {
    partitions: { type: "string", default: "6,1000" },
    records: { type: "string", default: "1000000" },
    servers: { type: "string", default: "pico,kafka" },
    source: { type: "boolean", default: false },
  },
});

for (const line of describeMachine("Kafka's tools, one client at a time")) console.log(line);
using cleanup = new DisposableStack();
const root = cleanup.adopt(makeTempDirectory(), removeDirectory);
const [events, eventsFile] = [clickEvents(50_000), join(root, "events")];
const recordMib = (await Bun.write(eventsFile, events.join("\n"))) / events.length / MIB;
const records = Number(values.records);
const warmUpRecords = Math.ceil(records / 4);
const rows = [["server", "partitions", "produce MiB/s", "server CPU ms/MiB", "consume MiB/s", "server CPU ms/MiB"]];
for (const id of BROKER_IDS.filter((each) => values.servers.split(",").includes(each))) {
  await using broker = await startBroker(id, root, values.source);
  for (const partitions of values.partitions.split(",")) {
    const topic = `json-${partitions}`;
    await createTopic(broker, topic, Number(partitions));
    // Kafka creates the logs after it has responded. A producer whose first batch arrives too early can retry it until it expires.
    if (id !== "pico") await Bun.sleep(10 * Number(partitions));
    const load = { topic, eventsFile, codec: "lz4", rate: -1, records: records - warmUpRecords, warmUpRecords };
    for (const round of [1, 2]) {
      const produced = await measure(broker, () => produceJson(broker.port, load));
      const consumed = await measure(broker, () => consume(broker.port, topic, round * records));
      if (round === 2) rows.push([id, partitions, ...produced, ...consumed]);
    }
  }
}
console.log(renderTable(rows));

async function measure(broker: Broker, run: () => Promise<Throughput>): Promise<string[]> {
  const before = cpuSecondsOf(broker.pid);
  const { recordsPerSec, records: count } = await run();
  await settle(broker);
  return [(recordsPerSec * recordMib).toFixed(0), (((cpuSecondsOf(broker.pid) - before) * 1000) / (count * recordMib)).toFixed(2)];
}

/**
 * What the other members lose when one joins a group, with each protocol, on PicoMQ and on Kafka. The members are confluent-kafka
 * consumers of an empty topic. A partition is paused from its revocation to its next assignment. Each join prints a row.
 *
 *   bun bench/kafka/rebalance.ts [--members 100] [--partitions 1000] [--joins 1] [--only pico|kafka] [--from-source]
 */
import { join } from "node:path";
import { parseArgs } from "node:util";
import { installPythonDriver } from "../../test/e2e/interop/clients/install.ts";
import { runProgram } from "../../test/e2e/kafka/clients/drivers.ts";
import { makeTemporaryFolder } from "../../test/support/temporary-folder.ts";
import { createTopic, settle, startBroker } from "./brokers.ts";

const TOPIC = "rebalance";
const PROTOCOLS = {
  consumer: { "group.protocol": "consumer" },
  "classic, cooperative": { "group.protocol": "classic", "partition.assignment.strategy": "cooperative-sticky" },
  "classic, eager": { "group.protocol": "classic" },
};

const { values } = parseArgs({
  options: {
    members: { type: "string", default: "100" },
    partitions: { type: "string", default: "1000" },
    joins: { type: "string", default: "1" },
    only: { type: "string" },
    "from-source": { type: "boolean", default: false },
  },
});

const [python = ""] = await installPythonDriver(join(import.meta.dir, "../../test/e2e/kafka/clients/python"), "kafka-python");
const program = [python, join(import.meta.dir, "rebalance.py"), TOPIC, values.partitions, values.members, values.joins];
await using folder = await makeTemporaryFolder();
const rows: object[] = [];
for (const server of (["pico", "kafka"] as const).filter((id) => id === (values.only ?? id))) {
  await using broker = await startBroker(server, folder.path, values["from-source"]);
  await createTopic(broker, TOPIC, Number(values.partitions));
  await settle(broker);
  for (const [protocol, settings] of Object.entries(PROTOCOLS)) {
    const group = { "bootstrap.servers": `127.0.0.1:${broker.port}`, "group.id": protocol, ...settings };
    const output = await runProgram([...program, JSON.stringify(group)]);
    for (const line of output.trim().split("\n")) rows.push({ server, protocol, ...JSON.parse(line) });
  }
}
console.table(rows);

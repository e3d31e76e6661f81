/**
 * One transactional Java producer against PicoMQ, and against Kafka with a sync for each write: the rate with a commit every 100 ms, and
 * the time of a commit. That time includes sending what the producer still holds.
 *
 *   bun bench/kafka/transactions.ts [--seconds N] [--from-source]
 */
import { join } from "node:path";
import { parseArgs } from "node:util";
import { runJava } from "../../test/api/kafka/support/java.ts";
import { makeTemporaryFolder } from "../../test/support/temporary-folder.ts";
import { createTopic, settle, startBroker } from "./brokers.ts";
import { JVM_FLAGS } from "./tools.ts";

const PARTITIONS = 6;
const LOADS = [
  { name: "a commit every 100 ms", intervalMs: 100 },
  { name: "a commit for each record", intervalMs: 0 },
];

const { values } = parseArgs({
  options: { seconds: { type: "string", default: "10" }, "from-source": { type: "boolean", default: false } },
});
if (!/^[1-9]\d*$/.test(values.seconds)) throw new Error(`invalid --seconds ${values.seconds}: expected a whole number above 0`);

await using folder = await makeTemporaryFolder();
console.log("| server | load | records/s | median commit, ms |\n| --- | --- | --- | --- |");
for (const id of ["pico", "kafka-sync"] as const) {
  await using broker = await startBroker(id, folder.path, values["from-source"]);
  for (const { name, intervalMs } of LOADS) {
    const topic = `every-${intervalMs}`;
    await createTopic(broker, topic, PARTITIONS);
    const args = [`127.0.0.1:${broker.port}`, topic, String(intervalMs), values.seconds];
    const options = { jvmFlags: ["-Xmx512M", ...JVM_FLAGS], timeoutMs: 300_000 + 2000 * Number(values.seconds) };
    const { exitCode, stdout, stderr } = await runJava(join(import.meta.dir, "TransactionLoad.java"), args, options);
    if (exitCode !== 0) throw new Error(`the producer exited with ${exitCode}:\n${stderr.slice(-2000)}`);
    const { recordsPerSec, commitMs } = JSON.parse(stdout);
    console.log(`| ${id} | ${name} | ${Math.round(recordsPerSec)} | ${commitMs.toFixed(1)} |`);
    await settle(broker);
  }
}

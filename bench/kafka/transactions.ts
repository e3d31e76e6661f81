/**
 * One transactional Java producer against PicoMQ, and against Kafka with a sync for each write: the rate with a commit every 100 ms, and
 * the time of a commit. That time starts once all records are acknowledged.
 *
 *   bun bench/kafka/transactions.ts [--seconds N] [--rounds N] [--only timed|single] [--from-source]
 */
import { join } from "node:path";
import { parseArgs } from "node:util";
import { runJava } from "../../test/api/kafka/support/java.ts";
import { makeTemporaryFolder } from "../../test/support/temporary-folder.ts";
import { cpuSecondsOf } from "../lib/process-stats.ts";
import { median, ratio, spread } from "../lib/statistics.ts";
import { type Broker, createTopic, settle, startBroker } from "./brokers.ts";
import { JVM_FLAGS } from "./tools.ts";

const PARTITIONS = 6;
const LOADS = [
  { id: "timed", name: "a commit every 100 ms", intervalMs: 100 },
  { id: "single", name: "a commit for each record", intervalMs: 0 },
];

interface Result {
  readonly recordsPerSec: number;
  /** The median. */
  readonly commitMs: number;
  readonly serverCpuSeconds: number;
}

const { values } = parseArgs({
  options: {
    seconds: { type: "string", default: "10" },
    rounds: { type: "string", default: "3" },
    only: { type: "string" },
    "from-source": { type: "boolean", default: false },
  },
});
for (const name of ["seconds", "rounds"] as const)
  if (!/^[1-9]\d*$/.test(values[name])) throw new Error(`invalid --${name} ${values[name]}: expected a whole number above 0`);
const loads = LOADS.filter(({ id }) => id === (values.only ?? id));
if (loads.length === 0) throw new Error(`invalid --only ${values.only}: expected timed or single`);

await using folder = await makeTemporaryFolder();
await using pico = await startBroker("pico", folder.path, values["from-source"]);
await using kafka = await startBroker("kafka-sync", folder.path, false);
console.log(`${pico.description}\n${kafka.description}\n`);
console.log("| load | figure | PicoMQ | Kafka | ratio |\n| --- | --- | --- | --- | --- |");
for (const { name, intervalMs } of loads) {
  const ours: Result[] = [];
  const theirs: Result[] = [];
  for (let round = 0; round < Number(values.rounds); round++) {
    const topic = `every-${intervalMs}-round-${round}`;
    ours.push(await measure(pico, topic, intervalMs));
    theirs.push(await measure(kafka, topic, intervalMs));
  }
  for (const figure of ["recordsPerSec", "commitMs", "serverCpuSeconds"] as const) {
    const [left, right] = [ours.map((result) => result[figure]), theirs.map((result) => result[figure])];
    console.log(`| ${name} | ${figure} | ${summarize(left)} | ${summarize(right)} | ${ratio(left, right).toFixed(2)} |`);
  }
}

async function measure(broker: Broker, topic: string, intervalMs: number): Promise<Result> {
  await createTopic(broker, topic, PARTITIONS);
  const args = [`127.0.0.1:${broker.port}`, topic, String(intervalMs), values.seconds];
  const options = { jvmFlags: ["-Xmx512M", ...JVM_FLAGS], timeoutMs: 300_000 + 2000 * Number(values.seconds) };
  const cpuSecondsBefore = cpuSecondsOf(broker.pid);
  const { exitCode, stdout, stderr } = await runJava(join(import.meta.dir, "TransactionLoad.java"), args, options);
  if (exitCode !== 0) throw new Error(`the producer exited with ${exitCode}:\n${stderr.slice(-2000)}`);
  await settle(broker);
  return { ...JSON.parse(stdout), serverCpuSeconds: cpuSecondsOf(broker.pid) - cpuSecondsBefore };
}

function summarize(rounds: readonly number[]): string {
  return `${median(rounds).toFixed(1)} ± ${Math.round(100 * spread(rounds))} %`;
}

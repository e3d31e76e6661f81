/**
 * Runs a real program that copies a topic exactly once, against three nodes on a real Postgres and MinIO. Partitions move throughout, while
 * nodes are killed, paused and restarted, and the program is killed and paused.
 *
 *   bun test/e2e/cluster/kafka/transactions/chaos.ts [--program copier|confluent|streams|flink] [--faults A,B] [--seconds N] [--seed N]
 *
 * Every input must appear once in the committed output. A run lasts `--seconds`, or until each of the faults has occurred.
 * With `PICO_TEST_LOGS`, the program's log goes to that directory, where it stays.
 */
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { freePort } from "../../../../../scripts/free-port.ts";
import { eventually } from "../../../../support/eventually.ts";
import { SeededRandom } from "../../../../support/seeded-random.ts";
import { readTopic, writeTopic } from "../../../kafka/programs/harness.ts";
import { CHAOS_FLAGS, type ChaosRun, runChaos, unexpectedErrors } from "../../chaos-run.ts";
import { problemsOf } from "../../problems-of.ts";
import { FAULTS, NodeFaults } from "../../topics/node-faults.ts";
import { Operator } from "../../topics/operator.ts";
import { TopicRequests } from "../../topics/topic-requests.ts";
import { COPIERS, INPUT, Supervised } from "./copiers.ts";

const PARTITIONS = 3;
const RECORDS_PER_WRITE = 50;
const MOVE_PAUSE_MS_MAX = 10_000;
/** Longer than the transaction timeout of Kafka Streams. */
const CLIENT_PAUSE_MS = 12_000;
/** A killed consumer stays in its group for 45 s. */
const PROGRESS_MS_MAX = 300_000;
const POLL_MS = 1000;
const OUTPUT = "output";
const CLIENT_FAULTS = ["kill -9 of the program", "pause of the program"] as const;
const ALL_FAULTS = [...FAULTS, ...CLIENT_FAULTS];

const { values: flags } = parseArgs({
  options: { ...CHAOS_FLAGS, program: { type: "string", default: "copier" }, faults: { type: "string", default: ALL_FAULTS.join() } },
});
const commandOf = COPIERS[flags.program] ?? refuse("program", flags.program, Object.keys(COPIERS));
const chosenFaults = flags.faults.split(",").map((name) => ALL_FAULTS.find((each) => each === name) ?? refuse("fault", name, ALL_FAULTS));
const addresses = [await freePort(), await freePort(), await freePort()].map((port) => `127.0.0.1:${port}`);
const bootstrap = addresses.join();
const flagsOf = (nodeId: number) => ["--kafka-listen", addresses[nodeId - 1] ?? "", "--wal-upload-interval-ms", "3000"];

process.exit(await runChaos({ title: `transaction chaos: --program ${flags.program}`, flags, flagsOf }, run));

function refuse(what: string, value: string, expected: readonly string[]): never {
  throw new Error(`invalid ${what} "${value}": expected one of ${expected.join(", ")}`);
}

function report(event: string): void {
  console.log(`${Math.round(performance.now() / 1000)} s: ${event}`);
}

async function run({ cluster, verdicts, seconds, seed }: ChaosRun): Promise<void> {
  for (const name of [INPUT, OUTPUT]) {
    using topic = new TopicRequests(cluster.portsFrom(1), `/${name}`);
    await topic.create({ "pico-partitions": String(PARTITIONS) });
  }
  const directory = join(cluster.node(1).folder, flags.program);
  mkdirSync(directory);
  const command = await commandOf(bootstrap, OUTPUT, directory);
  await using feeder = startFeeder();
  await using program = new Supervised(command, join(process.env.PICO_TEST_LOGS ?? directory, `${flags.program}.log`));
  const random = new SeededRandom(seed);
  const faults = new NodeFaults(cluster, new SeededRandom(seed + 1));
  const operator = new Operator(cluster, new SeededRandom(seed + 2), { fixed: `/${OUTPUT}` }, MOVE_PAUSE_MS_MAX);

  const injectFaults = async () => {
    await untilProgress(faults);
    const endMs = performance.now() + seconds * 1000;
    for (let round = 0; round < chosenFaults.length || performance.now() < endMs; round++) {
      const fault = chosenFaults[round] ?? random.pick(chosenFaults);
      const nodeId = 1 + ((seed + round) % cluster.nodes.length);
      if (fault === "kill -9 of the program") {
        report(fault);
        program.signal("SIGKILL");
      } else if (fault === "pause of the program") {
        report(fault);
        program.signal("SIGSTOP");
        await Bun.sleep(CLIENT_PAUSE_MS);
        program.signal("SIGCONT");
      } else {
        report(`${fault}: node ${nodeId}`);
        await faults.inject(fault, nodeId);
      }
      await untilProgress(faults);
    }
    return [];
  };
  verdicts.judge("the program recovers from each fault", await problemsOf(injectFaults));
  await operator.stop();
  await feeder[Symbol.asyncDispose]();

  const input = await readValues(INPUT, faults);
  verdicts.judge("the output has each input once", await problemsOf(async () => differences(input, await untilCopied(input, faults))));
  verdicts.judge("the nodes logged no unexpected errors", [...operator.problems, ...unexpectedErrors(cluster)]);
  report(`${input.length} inputs, ${operator.moveCount} accepted moves; the program exited ${program.failureCount} times with an error`);
}

/** A write that fails may be stored in part. That is harmless, because the outputs are compared with the topic. */
function startFeeder(): AsyncDisposable {
  let isStopped = false;
  const feed = async () => {
    for (let write = 0; !isStopped; write++, await Bun.sleep(250)) {
      const lines = Array.from({ length: RECORDS_PER_WRITE }, (_, at) => `${at}:${write}-${at}`);
      await writeTopic(bootstrap, INPUT, lines).catch((error: unknown) => console.log(`a write of inputs failed: ${error}`.slice(0, 200)));
    }
  };
  const feeding = feed();
  return {
    [Symbol.asyncDispose]: () => {
      isStopped = true;
      return feeding;
    },
  };
}

/** kcat reads committed records by default. It fails if it cannot reach a node. */
async function readValues(topic: string, faults: NodeFaults): Promise<string[]> {
  for (const endMs = performance.now() + PROGRESS_MS_MAX; ; await Bun.sleep(POLL_MS)) {
    await faults.restartFenced();
    try {
      return (await readTopic(bootstrap, topic)).map(({ payload }) => payload ?? "");
    } catch (error) {
      if (performance.now() > endMs) throw error;
    }
  }
}

/** Returns the output once it has all of `wanted`. */
async function untilCopied(wanted: readonly string[], faults: NodeFaults): Promise<string[]> {
  for (const endMs = performance.now() + PROGRESS_MS_MAX; ; await Bun.sleep(POLL_MS)) {
    const output = await readValues(OUTPUT, faults);
    const missing = new Set(wanted).difference(new Set(output));
    if (missing.size === 0) return output;
    if (performance.now() > endMs)
      throw new Error(`the output lacks ${missing.size} of ${wanted.length} inputs: ${[...missing].slice(0, 5)}`);
  }
}

/** Waits until inputs that are written from now on have been copied. */
async function untilProgress(faults: NodeFaults): Promise<void> {
  const before = (await readValues(INPUT, faults)).length;
  let input: string[] = [];
  const hasGrown = async () => {
    input = await readValues(INPUT, faults);
    return input.length > before;
  };
  await eventually("more inputs are written", hasGrown, PROGRESS_MS_MAX);
  await untilCopied(input, faults);
}

function differences(input: readonly string[], output: readonly string[]): string[] {
  const left = new Set(input);
  return output.flatMap((value) => (left.delete(value) ? [] : [`${value} is repeated, or is not an input`])).slice(0, 10);
}

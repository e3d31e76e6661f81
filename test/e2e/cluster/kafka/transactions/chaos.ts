/**
 * Runs real programs that copy a topic exactly once, against three nodes on a real Postgres and MinIO. Partitions move throughout, while
 * nodes are killed, paused and restarted, and the programs are killed and paused.
 *
 *   bun test/e2e/cluster/kafka/transactions/chaos.ts [--programs copier,confluent,streams,flink] [--seconds N] [--seed N]
 *
 * Every input must appear once in each program's committed output. A run lasts `--seconds`, or until each kind of fault has occurred.
 * With `PICO_TEST_LOGS`, the programs' logs go to that directory, where they stay.
 */
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { freePort } from "../../../../../scripts/free-port.ts";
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
const POLL_MS = 2000;

const { values: flags } = parseArgs({ options: { ...CHAOS_FLAGS, programs: { type: "string", default: Object.keys(COPIERS).join() } } });
const addresses = [await freePort(), await freePort(), await freePort()].map((port) => `127.0.0.1:${port}`);
const bootstrap = addresses.join();
const flagsOf = (nodeId: number) => ["--kafka-listen", addresses[nodeId - 1] ?? "", "--wal-upload-interval-ms", "3000"];
const names = flags.programs.split(",");

process.exit(await runChaos({ title: `transaction chaos: --programs ${flags.programs}`, flags, flagsOf }, run));

async function run({ cluster, verdicts, seconds, seed }: ChaosRun): Promise<void> {
  for (const name of [INPUT, ...names]) {
    using topic = new TopicRequests(cluster.portsFrom(1), `/${name}`);
    await topic.create({ "pico-partitions": String(PARTITIONS) });
  }
  await using running = new AsyncDisposableStack();
  const feeder = running.use(startFeeder());
  const programs = new Map<string, Supervised>();
  for (const name of names) {
    const directory = join(cluster.node(1).folder, name);
    mkdirSync(directory);
    const command = await COPIERS[name]?.(bootstrap, name, directory);
    if (command === undefined) throw new Error(`invalid program ${name}: expected ${Object.keys(COPIERS).join(", ")}`);
    programs.set(name, running.use(new Supervised(command, join(process.env.PICO_TEST_LOGS ?? directory, `${name}.log`))));
  }
  const random = new SeededRandom(seed);
  const faults = new NodeFaults(cluster, new SeededRandom(seed + 1));
  const operator = new Operator(cluster, new SeededRandom(seed + 2), { fixed: `/${random.pick(names)}` }, MOVE_PAUSE_MS_MAX);
  const signalAll = (signal: NodeJS.Signals) => {
    console.log(`${signal}: the programs`);
    for (const program of programs.values()) program.signal(signal);
  };

  const injectFaults = async () => {
    await untilProgress(faults);
    const endMs = performance.now() + seconds * 1000;
    for (let round = 0; round < FAULTS.length || performance.now() < endMs; round++) {
      const fault = FAULTS[round] ?? random.pick(FAULTS);
      const nodeId = 1 + ((seed + round) % cluster.nodes.length);
      console.log(`${fault}: node ${nodeId}`);
      await faults.inject(fault, nodeId);
      await untilProgress(faults);
      if (round % 2 === 0) continue;
      signalAll(round % 4 === 1 ? "SIGKILL" : "SIGSTOP");
      if (round % 4 === 3) await Bun.sleep(CLIENT_PAUSE_MS).then(() => signalAll("SIGCONT"));
      await untilProgress(faults);
    }
    return [];
  };
  verdicts.judge("the programs recover from each fault", await problemsOf(injectFaults));
  await operator.stop();
  await feeder[Symbol.asyncDispose]();

  const input = await readValues(INPUT, faults);
  for (const [name, { failureCount }] of programs) {
    const check = async () => differences(input, await untilCopied(name, input, faults));
    verdicts.judge(`${name} has each input once`, await problemsOf(check));
    console.log(`${name} exited ${failureCount} times with an error`);
  }
  verdicts.judge("the nodes logged no unexpected errors", unexpectedErrors(cluster));
  console.log(`${input.length} inputs, ${operator.moveCount} accepted moves`);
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
async function untilCopied(name: string, wanted: readonly string[], faults: NodeFaults): Promise<string[]> {
  for (const endMs = performance.now() + PROGRESS_MS_MAX; ; await Bun.sleep(POLL_MS)) {
    const output = await readValues(name, faults);
    const missing = new Set(wanted).difference(new Set(output));
    if (missing.size === 0) return output;
    if (performance.now() > endMs) throw new Error(`${name} lacks ${missing.size} of ${wanted.length} inputs: ${[...missing].slice(0, 5)}`);
  }
}

async function untilProgress(faults: NodeFaults): Promise<void> {
  const input = await readValues(INPUT, faults);
  for (const name of names) await untilCopied(name, input, faults);
}

function differences(input: readonly string[], output: readonly string[]): string[] {
  const left = new Set(input);
  return output.flatMap((value) => (left.delete(value) ? [] : [`${value} is repeated, or is not an input`])).slice(0, 10);
}

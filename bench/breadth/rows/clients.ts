/** The clients under Node, Bun and Python. Their tasks are in `../programs`. */
import assert from "node:assert/strict";
import { median } from "../../lib/statistics.ts";
import type { Runtime } from "../project.ts";
import type { Cost, Row, Work } from "../row.ts";
import type { Trial } from "../trial.ts";
import { JOB, measureOnQueue, taskName } from "./floors.ts";

const EVENT_COUNT = 100_000;
const IMPORT_ROUNDS = 5;
const BOTH = "client and server µs";

/** The Kafka client of each runtime: its name, its program, and what to import. */
const KAFKAJS = { name: "kafkajs", program: "with_kafkajs", module: "kafkajs", export: "Kafka" } as const;
const CONFLUENT = { name: "confluent-kafka", program: "with_confluent", module: "confluent_kafka", export: "Producer" } as const;
const PEERS = { Node: KAFKAJS, Bun: KAFKAJS, Python: CONFLUENT } as const;

const LONG_WORKFLOW_COUNT = 4;
/** A job can have 1,000, including its sleeps. */
const LONG_WORKFLOW_STEPS = 900;

const STEPS: Work = { name: "Bun: steps", size: 20_000, run: (trial) => measureOnQueue(trial, "Bun", "steps") };

const PYTHON_STEPS: Work = { name: "Python: steps", size: 5000, run: (trial) => measureOnQueue(trial, "Python", "steps") };

const CONFLUENT_BODIES: Work = {
  name: CONFLUENT.name,
  size: EVENT_COUNT,
  run: (trial) => measureBodies(trial, CONFLUENT.program, "read_bodies"),
};

export const CLIENT_ROWS: readonly Row[] = [
  ...(["Node", "Bun"] as const).flatMap((runtime) => [importRow(runtime), produceRow(runtime), consumeRow(runtime, "a group's records")]),
  importRow("Python"),
  { ...produceRow("Python"), requestsMax: 5, needs: "key=lambda" },
  consumeRow("Python", "a topic's records"),
  bodiesRow("a stream's bodies", "read_bodies"),
  bodiesRow("a stream's bodies, async", "read_bodies_async"),
  { ...bodiesRow("a group's bodies", "consume_bodies"), needs: 'group("billing").consume(' },
  { ...bodiesRow("a group's bodies, async", "consume_bodies_async"), needs: 'group("billing").consume(' },
  { name: "Node: jobs", unit: "job", size: 50_000, measure: BOTH, floor: JOB, run: (trial) => measureOnQueue(trial, "Node", "jobs") },
  { name: "Python: jobs", unit: "job", size: 10_000, measure: BOTH, floor: JOB, run: (trial) => measureOnQueue(trial, "Python", "jobs") },
  { name: "Bun: results", unit: "job", size: 10_000, measure: BOTH, floor: JOB, run: (trial) => measureOnQueue(trial, "Bun", "results") },
  { ...STEPS, unit: "step", measure: BOTH, floor: JOB },
  {
    name: "Bun: steps that fail once",
    unit: "step",
    size: 5000,
    measure: BOTH,
    floor: STEPS,
    needs: "StepError",
    run: (trial) => measureOnQueue(trial, "Bun", "retriedSteps"),
  },
  replayRow("Node", "longWorkflows"),
  replayRow("Python", "long_workflows"),
  { ...PYTHON_STEPS, unit: "step", measure: BOTH, floor: JOB },
  ...workflowRows("Bun", STEPS),
  ...workflowRows("Python", PYTHON_STEPS),
  ...(["Node", "Bun"] as const).map(topicAppendsRow),
  besideBun("payloads", "payload", 500, { task: "payloads", needs: "append_payload", prepare: (trial) => trial.createStream() }),
  besideBun("creating and changing topics", "topic", 500, { task: "topics", needs: "update_settings(partitions" }),
  {
    name: "Python: tombstones",
    unit: "event",
    size: 2000,
    measure: BOTH,
    floor: { name: "single keyed appends", size: 2000, run: (trial) => measureSingleAppends(trial, "single_appends") },
    needs: "append_tombstone",
    run: (trial) => measureSingleAppends(trial, "tombstones"),
  },
];

function workflowRows(runtime: Runtime, steps: Work): Row[] {
  const ofSteps = { unit: "step", size: 5000, measure: BOTH, floor: steps, needs: "failEachStepOnce" } as const;
  const runTask = (name: string) => (trial: Trial) => measureOnQueue(trial, runtime, taskName(runtime, name));
  return [
    { name: `${runtime}: steps with bytes and errors`, ...ofSteps, run: runTask("stepsWithBytes") },
    { name: `${runtime}: failing each step once in a test`, ...ofSteps, run: runTask("testedSteps") },
    {
      name: `${runtime}: messages to workflows`,
      ...ofSteps,
      unit: "message",
      needs: "job.next(",
      async run(trial) {
        await trial.queue.create({ attemptsMax: 1, ordered: true });
        return trial.measureTask(runtime, "with_pico", "messages");
      },
    },
  ];
}

/** Each of many callers appends one event at a time. */
function topicAppendsRow(runtime: Runtime): Row {
  const size = 50_000;
  const runAfter = (create: (trial: Trial) => Promise<void>, handle: "stream" | "topic") => async (trial: Trial) => {
    await create(trial);
    const cost = await trial.measureTask(runtime, "with_pico", "concurrentAppends", { handle });
    await trial.checkStored();
    return cost;
  };
  const floor = { name: "the same to a stream", size, run: runAfter((trial) => trial.createStream(), "stream") };
  const run = runAfter((trial) => trial.createTopic(), "topic");
  return { name: `${runtime}: concurrent appends to a topic`, unit: "event", size, measure: BOTH, floor, run };
}

interface SharedTask {
  readonly task: string;
  readonly needs: string;
  readonly prepare?: (trial: Trial) => Promise<void>;
}

/** A task of the Python client, with the same task of the TypeScript client as its floor. */
function besideBun(title: string, unit: string, size: number, { task, needs, prepare }: SharedTask): Row {
  const runIn = (runtime: Runtime) => async (trial: Trial) => {
    await prepare?.(trial);
    return trial.measureTask(runtime, "with_pico", task);
  };
  const floor = { name: "the same in Bun", size, run: runIn("Bun") };
  return { name: `Python: ${title}`, unit, size, measure: BOTH, floor, needs, run: runIn("Python") };
}

async function measureSingleAppends(trial: Trial, task: string): Promise<Cost> {
  const stream = trial.client.stream(`/${trial.name}`);
  await stream.create({ compact: true });
  const cost = await trial.measureTask("Python", "with_pico", task);
  assert.equal((await stream.head()).tail, trial.size);
  return cost;
}

function importRow(runtime: Runtime): Row {
  const peer = PEERS[runtime];
  const [module, name] = runtime === "Python" ? ["picomq_client", "Client"] : ["picomq/client", "PicoClient"];
  return {
    name: `${runtime}: importing the client`,
    unit: "import",
    size: null,
    measure: "client µs",
    floor: { name: peer.name, size: null, run: (trial) => measureImport(trial, runtime, peer.module, peer.export) },
    run: (trial) => measureImport(trial, runtime, module, name),
  };
}

function produceRow(runtime: Runtime): Row {
  const runWith = (program: string) => async (trial: Trial) => {
    await trial.createTopic();
    const cost = await trial.measureTask(runtime, program, "produce");
    await trial.checkStored();
    return cost;
  };
  const floor = { name: PEERS[runtime].name, size: EVENT_COUNT, run: runWith(PEERS[runtime].program) };
  return { name: `${runtime}: keyed events`, unit: "event", size: EVENT_COUNT, measure: BOTH, floor, run: runWith("with_pico") };
}

function consumeRow(runtime: Runtime, title: string): Row {
  const runWith = (program: string) => async (trial: Trial) => {
    await trial.fillTopic();
    return trial.measureTask(runtime, program, "consume");
  };
  const floor = { name: PEERS[runtime].name, size: EVENT_COUNT, run: runWith(PEERS[runtime].program) };
  return { name: `${runtime}: ${title}`, unit: "event", size: EVENT_COUNT, measure: BOTH, floor, run: runWith("with_pico") };
}

/** The Python client's own cost of reading, without the server's, and without that of parsing the events. */
function bodiesRow(title: string, task: string): Row {
  const run = (trial: Trial) => measureBodies(trial, "with_pico", task);
  return { name: `Python: ${title}`, unit: "event", size: EVENT_COUNT, measure: "client µs", floor: CONFLUENT_BODIES, run };
}

async function measureBodies(trial: Trial, program: string, task: string): Promise<Cost> {
  await trial.fillStream();
  return trial.measureTask("Python", program, task);
}

/** Each workflow ends with ten sleeps, after each of which all its steps are replayed. */
function replayRow(runtime: Runtime, task: string): Row {
  const size = LONG_WORKFLOW_COUNT * LONG_WORKFLOW_STEPS;
  const runWith = (sleepCount: number) => (trial: Trial) =>
    measureOnQueue(trial, runtime, task, { workflowCount: LONG_WORKFLOW_COUNT, sleepCount });
  const floor = { name: "its steps without replays", size, run: runWith(0) };
  return { name: `${runtime}: ten replays of a workflow`, unit: "step", size, measure: BOTH, floor, run: runWith(10) };
}

/** The median leaves out the first import, which fills the runtime's caches. */
async function measureImport({ project }: Trial, runtime: Runtime, module: string, name: string): Promise<Cost> {
  const seconds: number[] = [];
  for (let round = 0; round < IMPORT_ROUNDS; round++) {
    seconds.push(Number(await project.runProgram(runtime, "import_module", [module, name])));
  }
  return { units: 1, clientSeconds: median(seconds), serverSeconds: 0, requests: 0 };
}

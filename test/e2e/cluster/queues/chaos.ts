/**
 * Runs three nodes on a real Postgres and MinIO, and three worker processes whose handlers are slow or throw now and then. They work off
 * a queue with a stream of its own, and an ordered one on an elastic topic whose segments are split, merged and moved throughout. The jobs
 * of a third have steps and wait for signals. Each round kills a worker, pauses another, and kills, pauses or restarts a queue's coordinator.
 * Some jobs of the first queue sleep until the end, so its source is thinned. The jobs of a fourth call children in a fifth, and all
 * these queues but the third append their endings to one stream of finished jobs. A sixth has a rate for each key, and a paused key.
 * The jobs of a seventh die with their children in an eighth, and are redriven and rerun. Those of a ninth take the next jobs of their keys.
 *
 *   bun test/e2e/cluster/queues/chaos.ts [--seconds N] [--seed N]
 *
 * It lasts `--seconds`, and at least one round, in which the coordinator is killed and fenced. The files named `*-check.ts` have the checks.
 */
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { PicoClient, type PicoQueue } from "../../../../src/client/index.ts";
import { eventually } from "../../../support/eventually.ts";
import { type FinishedJob, findEndingProblems } from "../../../support/finished-jobs-check.ts";
import { SeededRandom } from "../../../support/seeded-random.ts";
import { CHAOS_FLAGS, type ChaosRun, runChaos } from "../chaos-run.ts";
import { freezeDuring } from "../freeze.ts";
import type { PostgresCluster } from "../postgres-cluster.ts";
import { problemsOf } from "../problems-of.ts";
import { type Fault, NodeFaults } from "../topics/node-faults.ts";
import { Operator, SEGMENTS_MAX } from "../topics/operator.ts";
import { findChatProblems } from "./chat-check.ts";
import { CHAT_QUEUE, type ChatEvent, Chats } from "./chats.ts";
import { CHILD_QUEUE, PARENT_QUEUE, sendParents } from "./family.ts";
import { findFamilyProblems } from "./family-check.ts";
import { FLOW_QUEUE, type FlowEvent, type SentFlow, sendFlow } from "./flow.ts";
import { describeRepeats, findFlowProblems } from "./flow-check.ts";
import { IMPORT_QUEUE, Imports, ROW_QUEUE } from "./imports.ts";
import { type Entry, findProblems, type Job } from "./job-check.ts";
import { findOutcomeProblems, hasOutput, type SentJob } from "./outcome-check.ts";
import { Sleepers } from "./sleepers.ts";
import { TENANT_QUEUE, Tenants } from "./tenants.ts";

const QUEUES = ["plain", "ordered"] as const;
const FAMILY_QUEUES = [PARENT_QUEUE, CHILD_QUEUE];
const ALL_QUEUES = [...QUEUES, FLOW_QUEUE, ...FAMILY_QUEUES];
const FINISHED = "/finished";
const FAULTS: readonly Fault[] = ["kill -9 until fenced", "pause until fenced", "graceful restart", "kill -9"];
const KEYS = 12;
const SEND_PAUSE_MS = 60;
const FLOW_SENDERS = 6;
/** Longer than a lease. */
const WORKER_PAUSE_MS = 2500;
/** A shorter run does not wait for the upkeep that deletes the steps of ended jobs. It deletes their queue instead. Nor does it wait for thinning. */
const UPKEEP_SECONDS_MIN = 30;
/** Thinning reaches only as far as the last upload. */
const NODE_FLAGS = ["--wal-upload-interval-ms", "5000"];
const PROGRESS_MS_MAX = 120_000;
const RETRY = { attemptsMax: Number.POSITIVE_INFINITY, totalMs: PROGRESS_MS_MAX, pauseMsMax: 500 };

const { values: flags } = parseArgs({ options: CHAOS_FLAGS });

process.exit(await runChaos({ title: "queue chaos:", flags, flagsOf: () => NODE_FLAGS }, run));

async function run({ cluster, verdicts, seconds, seed }: ChaosRun): Promise<void> {
  const random = new SeededRandom(seed);
  const urls = cluster.portsFrom(1).map((port) => `http://127.0.0.1:${port}`);
  const clientAt = (at: number) => new PicoClient({ url: urls[at % urls.length] ?? "", retry: RETRY });
  await clientAt(0)
    .topic("/ordered")
    .create({ segments: { min: 1, max: SEGMENTS_MAX } });
  const settings = { leaseMs: 2000, attemptsMax: null, backoffMs: 20, backoffMaxMs: 200, historyMax: 100_000 };
  for (const name of QUEUES)
    await clientAt(0)
      .queue(name)
      .create({ ...settings, ordered: name === "ordered", finishedJobs: FINISHED });
  for (const name of FAMILY_QUEUES)
    await clientAt(0)
      .queue(name)
      .create({ ...settings, deduplicationMs: 3_600_000, finishedJobs: FINISHED });
  const flowQueue = clientAt(0).queue(FLOW_QUEUE);
  await flowQueue.create({ ...settings, deduplicationMs: 3_600_000 });
  const tenants = new Tenants([clientAt(0).queue(TENANT_QUEUE), clientAt(1).queue(TENANT_QUEUE), clientAt(2).queue(TENANT_QUEUE)]);
  await tenants.create();
  const imports = new Imports([clientAt(0), clientAt(1), clientAt(2)], PROGRESS_MS_MAX);
  await imports.create();
  const chats = new Chats([clientAt(0), clientAt(1), clientAt(2)], seed);
  await chats.create();
  const path = join(cluster.node(1).folder, "jobs.jsonl");
  const flowPath = join(cluster.node(1).folder, "flows.jsonl");
  const familyPath = join(cluster.node(1).folder, "families.jsonl");
  const chatPath = join(cluster.node(1).folder, "chats.jsonl");
  const paths = [path, flowPath, familyPath, chatPath];
  for (const each of paths) writeFileSync(each, "");
  const startWorker = (at: number) =>
    Bun.spawn([process.execPath, join(import.meta.dir, "worker.ts"), urls[at] ?? "", ...paths, ...QUEUES], {
      stdio: ["ignore", "ignore", "inherit"],
    });
  const workers = urls.map((_, at) => startWorker(at));
  const faults = new NodeFaults(cluster, random);
  const operator = new Operator(cluster, random, { elastic: "/ordered" });
  const stopping = new AbortController();
  const sent: Record<string, SentJob[]> = { plain: [], ordered: [] };
  const sleepers = new Sleepers(clientAt(0), "plain");
  const sleeperSender = sleepers.send(stopping.signal);
  const senders = QUEUES.flatMap((name) =>
    Array.from({ length: KEYS }, (_, at) => sendJobs(clientAt(at).queue(name), `k${at}`, sent[name] ?? [], stopping.signal)),
  );
  const flows: SentFlow[] = [];
  const flowSenders = Array.from({ length: FLOW_SENDERS }, async (_, at) => {
    const queues = [clientAt(at).queue(FLOW_QUEUE), clientAt(at + 1).queue(FLOW_QUEUE)] as const;
    const delays = new SeededRandom(seed + at + 1);
    for (let number = 0; !stopping.signal.aborted; number++) flows.push(await sendFlow(`${at}/${number}`, queues, delays));
  });
  const parents: string[] = [];
  const parentSenders = urls.map((_, at) => sendParents(clientAt(at).queue(PARENT_QUEUE), parents, stopping.signal, PROGRESS_MS_MAX));
  const loads = [sleeperSender, tenants.run(stopping.signal), imports.run(stopping.signal), chats.run(stopping.signal)];
  const sending = problemsOf(() => Promise.all([...loads, ...senders, ...flowSenders, ...parentSenders]).then(() => []));
  const readEntries = (): Entry[] => readLines(path);
  const untilRecovered = (what: string, condition: () => Promise<boolean>) => {
    const poll = () =>
      Bun.sleep(200)
        .then(() => faults.restartFenced())
        .then(condition);
    return eventually(what, poll, PROGRESS_MS_MAX);
  };
  /** A client repeats its requests at one node, which a slow machine may have fenced meanwhile. */
  const whileRecovering = async <Result>(what: string, work: Promise<Result>): Promise<Result> => {
    const settled = Promise.allSettled([work]).then(() => true);
    const poll = async (): Promise<boolean> => {
      await faults.restartFenced();
      return Promise.race([settled, Bun.sleep(200).then(() => false)]);
    };
    await eventually(what, poll, PROGRESS_MS_MAX);
    return work;
  };
  const describe = (name: string) => whileRecovering(`the queue ${name} is described`, clientAt(0).queue(name).describe());

  const runRounds = async (): Promise<void> => {
    for (let round = 0, endMs = performance.now() + seconds * 1000; round === 0 || performance.now() < endMs; round++) {
      const before = readEntries().length;
      const acknowledged = () =>
        new Set(
          readEntries()
            .slice(before)
            .flatMap(({ event, queue }) => (event === "acknowledged" ? queue : [])),
        );
      await untilRecovered("both queues make progress", async () => acknowledged().size === QUEUES.length);
      const { nodeId: coordinator } = await describe(random.pick([...ALL_QUEUES, TENANT_QUEUE, IMPORT_QUEUE, ROW_QUEUE, CHAT_QUEUE]));
      const at = random.below(workers.length);
      if (workers[at]?.exitCode !== null) throw new Error(`a worker exited with ${workers[at]?.exitCode}`);
      workers[at]?.kill("SIGKILL");
      workers[at] = startWorker(at);
      const next = workers[(at + 1) % workers.length];
      await Promise.all([
        freezeDuring(next === undefined ? [] : [next.pid], () => Bun.sleep(WORKER_PAUSE_MS)),
        faults.inject(FAULTS[round] ?? random.pick(FAULTS), coordinator),
      ]);
    }
  };
  const isEmpty = async (name: string) => {
    const { ready, leased, delayed } = await describe(name);
    return ready + leased + delayed === 0;
  };
  const runProblems = await problemsOf(async () => {
    await runRounds().finally(() => {
      stopping.abort();
      return whileRecovering("the senders stop", Promise.all([operator.stop(), sending]));
    });
    if (seconds >= UPKEEP_SECONDS_MIN) {
      await untilRecovered("the source is thinned", () => whileRecovering("the source is read", sleepers.isSourceThinned()));
    }
    verdicts.judge("sleeping jobs keep their references, ids and values", await whileRecovering("the sleepers wake", sleepers.wake()));
    sent[sleepers.queueName]?.push(...sleepers.sent);
    const limitProblems = await whileRecovering("the tenants' limits are checked", tenants.checkLimits());
    console.log(`${TENANT_QUEUE}: ${tenants.deliveryCount} deliveries under the limit`);
    verdicts.judge("no key gets more deliveries than its rate allows, and a paused key gets none", limitProblems);
    verdicts.judge("the backlogs of keys run once the keys are open", await whileRecovering("the tenants' jobs run", tenants.drain()));
    for (const name of ALL_QUEUES) await untilRecovered(`the queue ${name} is empty`, () => isEmpty(name));
    for (const worker of workers) worker.kill("SIGTERM");
    const exitCodes = await Promise.all(workers.map(({ exited }) => exited));
    // A worker that is still starting does not handle the signal yet.
    return exitCodes
      .filter((code, at) => code !== 0 && workers[at]?.signalCode !== "SIGTERM")
      .map((code) => `a worker exited with ${code}`);
  });
  for (const worker of workers) worker.kill("SIGKILL");
  verdicts.judge("senders and workers ride out every fault", [...runProblems, ...operator.problems, ...(await sending)]);

  console.log(`${IMPORT_QUEUE}: ${imports.rerunCount} reruns`);
  verdicts.judge("each rerun runs as one job, with the kept values and no later one", imports.problems);
  const chatEvents = readLines<ChatEvent>(chatPath);
  const takenCount = new Set(chatEvents.flatMap(({ key, turn, number }) => (turn > 0 ? `${key} ${number}` : []))).size;
  console.log(`${CHAT_QUEUE}: ${takenCount} messages taken, ${chats.recoveryCount} redrives and reruns`);
  verdicts.judge("each job of a key is taken once or runs once, in order", findChatProblems(chats.sentCounts, chatEvents));
  const flowEvents = readLines<FlowEvent>(flowPath);
  const acceptedCount = flows.flatMap(({ accepted }) => accepted).length;
  console.log(`${FLOW_QUEUE}: ${flows.length} jobs, ${acceptedCount} accepted signals, ${describeRepeats(flowEvents)}`);
  verdicts.judge("jobs with steps finish, keep their values and get their accepted signals", findFlowProblems(flows, flowEvents));
  /** Endings are appended in the background, so the check is repeated until it passes, unless the run has broken off. */
  const judgeFinished = async (law: string, check: (finished: readonly FinishedJob[]) => string[]): Promise<void> => {
    let problems: string[] = [];
    const passes = async (): Promise<boolean> => {
      const records = clientAt(0).stream(FINISHED).records({ live: "off" });
      const reading = Array.fromAsync(records, (record): FinishedJob => JSON.parse(record.text()));
      problems = check(await whileRecovering("the finished jobs are read", reading));
      return problems.length === 0 || runProblems.length > 0;
    };
    const failures = await problemsOf(() => untilRecovered(law, passes).then(() => []));
    verdicts.judge(law, [...problems, ...failures]);
  };
  const familyEvents = readLines<FlowEvent>(familyPath);
  console.log(`${PARENT_QUEUE}: ${parents.length} jobs, whose deliveries got ${familyEvents.length} ends of children`);
  await judgeFinished("parents get the same results in every delivery, and no child outlives them", (finished) =>
    findFamilyProblems(parents, familyEvents, finished),
  );
  for (const name of QUEUES) {
    const entries = readEntries().filter(({ queue }) => queue === name);
    const dead = (await Array.fromAsync(clientAt(0).queue<Job>(name).deadLetters())).map((letter) => letter.json());
    const history = { isOrdered: name === "ordered", sent: sent[name] ?? [], entries, dead };
    const startedCount = entries.filter(({ event }) => event === "started").length;
    console.log(`${name}: ${history.sent.length} jobs, ${startedCount} deliveries, ${dead.length} dead letters`);
    verdicts.judge(`${name}: every job is finished or dead, and none returns after its acknowledgement`, findProblems(history));
    const problems = await problemsOf(() => findOutcomeProblems(clientAt(0).queue(name), history.sent));
    verdicts.judge(`${name}: every finished job has succeeded once, and has its result`, problems);
    const counts = { jobs: history.sent.length, succeeded: history.sent.length - dead.length, dead: dead.length };
    await judgeFinished(`${name}: every ending has one record`, (finished) =>
      findEndingProblems(
        finished.filter(({ queue }) => queue === name),
        counts,
      ),
    );
  }
  const leftoverProblems = await problemsOf(async () => {
    const withSteps = [FLOW_QUEUE, ...FAMILY_QUEUES, IMPORT_QUEUE, CHAT_QUEUE];
    if (seconds < UPKEEP_SECONDS_MIN) await Promise.all(withSteps.map((name) => clientAt(0).queue(name).delete()));
    await untilRecovered("the steps are deleted", async () => (await countStepStreams(cluster)) === 0);
    return [];
  });
  verdicts.judge("no steps remain", leftoverProblems);
  console.log(
    `${operator.reshapeCount} requests to reshape; faults: ${[...faults.counts].map(([fault, count]) => `${fault}: ${count}`).join(", ")}`,
  );
}

async function sendJobs(queue: PicoQueue<Job>, key: string, sent: SentJob[], stopping: AbortSignal): Promise<void> {
  for (let number = 0; !stopping.aborted; number++) {
    const job = { key, number };
    sent.push({ ...job, ref: await queue.send(job, { key, output: hasOutput(job) }) });
    await Bun.sleep(SEND_PAUSE_MS);
  }
}

function readLines<Line>(path: string): Line[] {
  return readFileSync(path, "utf8")
    .split("\n")
    .slice(0, -1)
    .map((line) => JSON.parse(line));
}

/** Returns undefined if the node cannot tell now. */
async function countStepStreams(cluster: PostgresCluster): Promise<number | undefined> {
  const { body } = await cluster.node(1).admin("/admin/space?prefix=steps%20");
  return JSON.parse(body.toString()).count;
}

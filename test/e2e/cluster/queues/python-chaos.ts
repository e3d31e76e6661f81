/**
 * Runs jobs with steps through the Python client, on three nodes with a real Postgres and MinIO. One process sends and signals them, and
 * reads their results. Three others work them off: with blocking handlers on threads, with `async def` handlers, and with one slot.
 *
 *   bun test/e2e/cluster/queues/python-chaos.ts [--jobs 5000] [--seconds 30] [--seed N]
 *
 * There is a round for every 500 jobs, and there are at least three. While its jobs are being sent, each round stops a worker with SIGTERM,
 * and then kills another worker and a node. In two rounds of three, that node is the queue's coordinator. `--seconds` sets the pace of the
 * sends, which would take that long without the faults. `python-check.ts` and `flow-check.ts` have the checks.
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { PicoClient } from "../../../../src/client/index.ts";
import { eventually } from "../../../support/eventually.ts";
import { installPythonEnvironment } from "../../../support/python-environment.ts";
import { PythonProcess } from "../../../support/python-process.ts";
import { SeededRandom } from "../../../support/seeded-random.ts";
import { CHAOS_FLAGS, type ChaosRun, runChaos } from "../chaos-run.ts";
import { problemsOf } from "../problems-of.ts";
import { NodeFaults } from "../topics/node-faults.ts";
import { describeRepeats, findFlowProblems } from "./flow-check.ts";
import { checkEachJob, findAlteredValues, findCopies, findResultProblems, type PythonEvent, toFlows } from "./python-check.ts";

const PROGRAMS = join(import.meta.dir, "../../python");
const ENVIRONMENT = join(import.meta.dir, "../../../../.cache/interop/python-chaos");
const QUEUE = "orders";
const WORKER_KINDS = ["threads", "async", "single"];
const JOBS_PER_ROUND = 500;
const JOBS_MIN = 30;
const PROGRESS_MS_MAX = 180_000;
const RETRY = { attemptsMax: Number.POSITIVE_INFINITY, totalMs: PROGRESS_MS_MAX, pauseMsMax: 500 };
/** The bit of SIGTERM in the signal masks of `/proc/PID/status`. */
const SIGTERM_BIT = 1n << 14n;

const { values: flags } = parseArgs({ options: { ...CHAOS_FLAGS, jobs: { type: "string", default: "5000" } } });
const jobCount = Number(flags.jobs);
if (!Number.isInteger(jobCount) || jobCount < JOBS_MIN) {
  console.error(`--jobs must be an integer of at least ${JOBS_MIN}`);
  process.exit(2);
}
const python = await installPythonEnvironment(ENVIRONMENT, join(PROGRAMS, "chaos-requirements.txt"));

process.exit(await runChaos({ title: `Python chaos: --jobs ${jobCount}`, flags }, run));

async function run({ cluster, verdicts, seconds, seed }: ChaosRun): Promise<void> {
  const random = new SeededRandom(seed);
  const faults = new NodeFaults(cluster, random);
  const urls = cluster.portsFrom(1).map((port) => `http://127.0.0.1:${port}`);
  const queue = new PicoClient({ url: urls[0] ?? "", retry: RETRY }).queue(QUEUE);
  await queue.create({ leaseMs: 2000, attemptsMax: null, backoffMs: 20, backoffMaxMs: 200 });

  const events: PythonEvent[] = [];
  const sent = new Set<string>();
  const finished = new Set<string>();
  const record = (event: PythonEvent): void => {
    events.push(event);
    if (event.event === "sent") sent.add(event.job);
    if (event.event === "finished") finished.add(event.job);
  };
  await using processes = new AsyncDisposableStack();
  const start = (program: string, ...words: readonly string[]) =>
    processes.use(new PythonProcess([python, join(PROGRAMS, program), ...words], record));
  const startWorker = (at: number) => start("chaos_worker.py", urls[at] ?? "", QUEUE, WORKER_KINDS[at] ?? "");
  const workers = WORKER_KINDS.map((_, at) => startWorker(at));
  const sender = start("chaos_sender.py", QUEUE, String(seed), String(jobCount / seconds), ...urls);

  /** A client repeats its requests at one node, which a slow machine may have fenced meanwhile. */
  const untilRecovered = (what: string, condition: () => boolean | Promise<boolean>): Promise<void> => {
    const poll = async (): Promise<boolean> => {
      if (sender.hasExited && sender.child.exitCode !== 0) throw new Error(`the sender exited with ${await sender.ended}`);
      await faults.restartFenced();
      return condition();
    };
    return eventually(what, poll, PROGRESS_MS_MAX);
  };
  const whileRecovering = async <Result>(what: string, work: Promise<Result>): Promise<Result> => {
    const settled = Promise.allSettled([work]).then(() => true);
    await untilRecovered(what, () => Promise.race([settled, Bun.sleep(200).then(() => false)]));
    return work;
  };
  const describe = () => whileRecovering("the queue is described", queue.describe());

  const runningWorker = async (at: number): Promise<PythonProcess<PythonEvent>> => {
    const worker = workers[at];
    if (worker === undefined || worker.hasExited) throw new Error(`the worker "${WORKER_KINDS[at]}" exited with ${await worker?.ended}`);
    return worker;
  };
  const stopProblems: string[] = [];
  const stopWorker = async (at: number): Promise<void> => {
    await untilRecovered("a worker has started", async () => handlesSigterm((await runningWorker(at)).child.pid));
    const worker = await runningWorker(at);
    worker.child.kill("SIGTERM");
    const status = await whileRecovering(`the worker "${WORKER_KINDS[at]}" stops`, worker.ended);
    if (status !== 0) stopProblems.push(`the worker "${WORKER_KINDS[at]}" exited with ${status}`);
  };
  const killWorker = async (at: number): Promise<void> => {
    const worker = await runningWorker(at);
    worker.child.kill("SIGKILL");
    await worker.ended;
    workers[at] = startWorker(at);
  };

  let orderedCount = 0;
  /** Lets the sender go on to this total. Returns early in those sends, while the workers have both older and new jobs. */
  const sendUpTo = async (total: number): Promise<void> => {
    const earlierCount = orderedCount;
    orderedCount = Math.round(total);
    const newCount = orderedCount - earlierCount;
    await untilRecovered("the workers catch up", () => sent.size === earlierCount && finished.size >= earlierCount - newCount / 2);
    await sender.writeLine(String(newCount));
    const dueCount = earlierCount + random.below(newCount / 4);
    await untilRecovered("the first new jobs are sent", () => sent.size > dueCount);
  };
  const roundCount = Math.max(WORKER_KINDS.length, Math.round(jobCount / JOBS_PER_ROUND));
  const runRound = async (round: number): Promise<void> => {
    // A worker may give up a stop during an outage, so SIGTERM comes while all nodes are up.
    await sendUpTo(((round + 0.5) * jobCount) / roundCount);
    const stopped = round % workers.length;
    await stopWorker(stopped);
    workers[stopped] = startWorker(stopped);

    const { nodeId: coordinator } = await describe();
    const victim = round % 3 === 2 ? (coordinator % urls.length) + 1 : coordinator;
    const fault = round % 2 === 0 ? "kill -9 until fenced" : "kill -9";
    await sendUpTo(((round + 1) * jobCount) / roundCount);
    const target = victim === coordinator ? "the coordinator" : "another node";
    console.log(`round ${round + 1}: ${fault} of ${target}, with ${sent.size} of ${orderedCount} jobs sent and ${finished.size} finished`);
    await Promise.all([killWorker((round + 1) % workers.length), faults.inject(fault, victim)]);
  };

  const runProblems = await problemsOf(async () => {
    for (let round = 0; round < roundCount; round++) await runRound(round);
    await sender.child.stdin.end();
    const status = await whileRecovering("the sender has its results", sender.ended);
    await untilRecovered("the queue is empty", async () => {
      await Bun.sleep(200);
      const { ready, leased, delayed } = await describe();
      return ready + leased + delayed === 0;
    });
    for (const at of workers.keys()) await stopWorker(at);
    return status === 0 && sent.size === jobCount ? [] : [`the sender exited with ${status} after ${sent.size} jobs`];
  });
  await processes.disposeAsync();
  const countProblems = await problemsOf(async () => {
    await faults.restartFenced();
    const { succeeded } = await queue.describe();
    return succeeded === sent.size ? [] : [`${sent.size} jobs were sent, but the queue counts ${succeeded} successes`];
  });

  const flows = toFlows(events);
  const count = (kind: PythonEvent["event"]) => events.filter(({ event }) => event === kind).length;
  console.log(`${sent.size} jobs, ${count("delivered")} deliveries, ${count("accepted")} accepted signals, ${count("result")} results`);
  console.log(`${describeRepeats(flows.events)}; faults: ${[...faults.counts].map(([fault, times]) => `${fault}: ${times}`).join(", ")}`);
  verdicts.judge("the sender and the workers ride out every fault", runProblems);
  verdicts.judge("every worker exits with 0 after SIGTERM", stopProblems);
  verdicts.judge("jobs finish, keep their values and get their accepted signals", findFlowProblems(flows.sent, flows.events));
  verdicts.judge("every job is stored once, and succeeds once", [...checkEachJob(events, findCopies), ...countProblems]);
  verdicts.judge("every step returns a value of its function", checkEachJob(events, findAlteredValues));
  verdicts.judge("every result has the values of its job's steps", checkEachJob(events, findResultProblems));
}

/** A worker that is still starting does not handle the signal yet. */
function handlesSigterm(pid: number): boolean {
  const mask = /^SigCgt:\s+(\w+)$/m.exec(readFileSync(`/proc/${pid}/status`, "utf8"))?.[1] ?? "0";
  return (BigInt(`0x${mask}`) & SIGTERM_BIT) !== 0n;
}

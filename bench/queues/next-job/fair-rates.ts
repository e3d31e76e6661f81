/** The speed of a fair queue: with ten priorities beside BullMQ, and with plain jobs beside a queue that is not fair. */
import { PicoClient } from "../../../src/client/index.ts";
import { LocalCluster } from "../../lib/local-cluster.ts";
import { startCpuMeter } from "../../lib/process-stats.ts";
import { runJobs } from "../steady-load.ts";
import { DURABLE_REDIS_FLAGS, type Job, type JobSystem, jobOf, startBullMq, workOn } from "../systems.ts";
import { cellOf, ratioCellOf, type Settings } from "./part.ts";

const BATCH_JOBS = 1000;
/** The backlog for each second of a run. */
const BACKLOG_JOBS = 10_000;

interface Contender {
  readonly label: string;
  start(): Promise<JobSystem>;
}

interface Run {
  readonly jobsPerSecond: number;
  readonly cpuMicrosPerJob: number;
}

/** Returns the number of jobs that it has run. */
type Work = () => Promise<number>;

/** Each prepares a system, and returns the work to time. */
const LOADS = {
  "sent while the worker runs": async (system, durationMs) => () => runJobs(system, system.send, durationMs),
  "a backlog": async (system, durationMs) => {
    const batchCount = Math.ceil((BACKLOG_JOBS * durationMs) / 1000 / BATCH_JOBS);
    for (let batch = 0; batch < batchCount; batch++) {
      await system.sendMany(Array.from({ length: BATCH_JOBS }, (_, at) => jobOf(batch * BATCH_JOBS + at)));
    }
    return () => drain(system, batchCount * BATCH_JOBS);
  },
} satisfies Record<string, (system: JobSystem, durationMs: number) => Promise<Work>>;

/** From 1 to 10, because a job with priority 0 takes another path in both systems. */
function priorityOf({ id }: Job): number {
  return 1 + (id % 10);
}

export function comparePriorities(settings: Settings): Promise<string[][]> {
  const bullMq = { label: "BullMQ", start: () => startBullMq(DURABLE_REDIS_FLAGS, priorityOf) };
  return compare(settings, bullMq, { label: "PicoMQ", start: () => startPico(settings, { fair: true }, priorityOf) });
}

export function compareCost(settings: Settings): Promise<string[][]> {
  const plain = { label: "without fair", start: () => startPico(settings, { fair: false }) };
  return compare(settings, plain, { label: "with fair", start: () => startPico(settings, { fair: true }) });
}

/** Both servers stay for all rounds, and the first round only warms them up. */
async function compare({ roundCount, durationMs }: Settings, reference: Contender, subject: Contender): Promise<string[][]> {
  await using running = new AsyncDisposableStack();
  const systems = new Map<Contender, JobSystem>();
  for (const contender of [reference, subject]) systems.set(contender, running.use(await contender.start()));
  const rows = [["jobs", "measurement", reference.label, subject.label, "ratio"]];
  for (const [load, prepare] of Object.entries(LOADS)) {
    const runs = new Map<Contender, Run[]>([...systems.keys()].map((contender) => [contender, []]));
    for (let round = 0; round <= roundCount; round++) {
      for (const [contender, system] of round % 2 === 0 ? [...systems] : [...systems].reverse()) {
        const run = await measure(system, () => prepare(system, durationMs));
        if (round > 0) runs.get(contender)?.push(run);
        console.error(`round ${round}, ${contender.label}, ${load}: ${JSON.stringify(run)}`);
      }
    }
    const cellsOf = (name: keyof Run): string[] => {
      const seriesOf = (contender: Contender): number[] => runs.get(contender)?.map((run) => run[name]) ?? [];
      return [cellOf(seriesOf(reference), 0), cellOf(seriesOf(subject), 0), ratioCellOf(seriesOf(subject), seriesOf(reference))];
    };
    rows.push([load, "jobs/s", ...cellsOf("jobsPerSecond")], [load, "server's CPU µs/job", ...cellsOf("cpuMicrosPerJob")]);
  }
  return rows;
}

/** The CPU time includes the preparation, because a fair queue reads a backlog while it is sent. */
async function measure({ serverPid }: JobSystem, prepare: () => Promise<Work>): Promise<Run> {
  if (serverPid === undefined) throw new Error("cannot measure the CPU time of a server with several processes");
  const cpuSeconds = startCpuMeter(serverPid);
  const work = await prepare();
  const startedMs = performance.now();
  const jobCount = await work();
  return { jobsPerSecond: (jobCount * 1000) / (performance.now() - startedMs), cpuMicrosPerJob: (cpuSeconds() * 1e6) / jobCount };
}

async function drain(system: JobSystem, jobCount: number): Promise<number> {
  const drained = Promise.withResolvers<void>();
  let handledCount = 0;
  const stop = await system.work(() => {
    handledCount += 1;
    if (handledCount === jobCount) drained.resolve();
  });
  await drained.promise;
  await stop();
  return jobCount;
}

async function startPico(
  { fromSource }: Settings,
  queueSettings: { fair: boolean },
  priorityOf?: (job: Job) => number,
): Promise<JobSystem> {
  await using starting = new AsyncDisposableStack();
  const { first } = starting.use(await LocalCluster.start({ nodeCount: 1, fromSource }));
  const queue = new PicoClient({ url: first.pico }).queue<Job>("jobs");
  await queue.create(queueSettings);
  const send = (job: Job): Promise<unknown> => queue.send(job, priorityOf && { priority: priorityOf(job) });
  const started = starting.move();
  return {
    serverPid: first.server.pid,
    send,
    sendMany: (jobs) => Promise.all(jobs.map(send)),
    work: workOn(queue),
    [Symbol.asyncDispose]: () => started.disposeAsync(),
  };
}

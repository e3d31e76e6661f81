/**
 * Measures what a job costs the server of a quiet queue. A caller sends ten jobs a second and waits for the result of each, so no two jobs
 * share a request or a write.
 *
 *   bun bench/queues/quiet.ts [--seconds 60] [--warm-up 2] [--rounds 3] [--rate 10] [--baseline CHECKOUT] [--source]
 *
 * PicoMQ runs once with the TypeScript worker, and once with a Python worker that has one slot. `--baseline` adds the server and the
 * clients of another checkout. In each round, every system gets a fresh server. They all run at the same time, and their jobs take turns.
 *
 * The CPU time is that of all the server's threads, and includes what it would use without jobs. Bun compiles for a long time at this
 * rate, and `--warm-up`, in seconds, decides how much of that is counted. It needs `redis-server` and `python3`.
 */
import { join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { installPythonEnvironment } from "../../test/support/python-environment.ts";
import { NodeMetrics } from "../lib/node-metrics.ts";
import { startCpuMeter } from "../lib/process-stats.ts";
import { renderTable } from "../lib/report.ts";
import { median, spread } from "../lib/statistics.ts";
import { PEERS_DIRECTORY } from "../lib/subjects.ts";
import { DURABLE_REDIS_FLAGS, type JobSystem, jobOf, startBullMq, startPico, THIS_CHECKOUT } from "./systems.ts";

const WORKERS = ["TypeScript", "Python"] as const;

interface Subject {
  readonly label: string;
  readonly worker: (typeof WORKERS)[number];
  /** Null for BullMQ. */
  readonly checkout: string | null;
  readonly rounds: Costs[];
}

/** The counts are NaN for BullMQ. */
interface Costs {
  readonly cpuMs: number;
  readonly requests: number;
  readonly writes: number;
}

const { values } = parseArgs({
  options: {
    seconds: { type: "string", default: "60" },
    "warm-up": { type: "string", default: "2" },
    rounds: { type: "string", default: "3" },
    rate: { type: "string", default: "10" },
    baseline: { type: "string" },
    source: { type: "boolean", default: false },
  },
});
const jobsPerSecond = Number(values.rate);
const python = await installPythonEnvironment(join(PEERS_DIRECTORY, "python"), join(THIS_CHECKOUT, "bench/python/requirements.txt"));

const subjectsOf = (label: string, checkout: string): Subject[] => WORKERS.map((worker) => ({ label, worker, checkout, rounds: [] }));
const bullMq: Subject = { label: "BullMQ, appendfsync always", worker: "TypeScript", checkout: null, rounds: [] };
const baselines = values.baseline === undefined ? [] : subjectsOf("PicoMQ, baseline", values.baseline);
const subjects = [...subjectsOf("PicoMQ", THIS_CHECKOUT), ...baselines, bullMq];

for (let round = 1; round <= Number(values.rounds); round++) {
  await using running = new AsyncDisposableStack();
  const systems = new Map<Subject, JobSystem>();
  for (const subject of subjects) systems.set(subject, await startWithWorker(subject, running));
  await runJobs([...systems.values()], Number(values["warm-up"]));
  const meters = new Map<Subject, (jobCount: number) => Promise<Costs>>();
  for (const [subject, system] of systems) meters.set(subject, await startMeter(system));
  const jobCount = await runJobs([...systems.values()], Number(values.seconds));
  for (const [subject, readCosts] of meters) {
    const costs = await readCosts(jobCount);
    subject.rounds.push(costs);
    console.error(`round ${round}, ${subject.label}, ${subject.worker}: ${JSON.stringify(costs)}`);
  }
}
console.log(renderCosts());

async function startWithWorker({ worker, checkout }: Subject, running: AsyncDisposableStack): Promise<JobSystem> {
  const system = running.use(await (checkout === null ? startBullMq(DURABLE_REDIS_FLAGS) : startPico(values.source, false, checkout)));
  if (worker === "Python" && checkout !== null && system.node !== undefined) {
    const env = { ...process.env, PYTHONPATH: resolve(checkout, "clients/python/src"), PYTHONDONTWRITEBYTECODE: "1" };
    const command = [python, join(THIS_CHECKOUT, "bench/python/quiet_worker.py"), system.node.pico];
    running.use(Bun.spawn(command, { env, stdio: ["ignore", "inherit", "inherit"] }));
  } else {
    const stop = await system.work(({ id }) => ({ id }));
    running.defer(async () => void (await stop()));
  }
  // The worker is ready once it has run a job.
  await runJob(system, 0);
  return system;
}

/** Returns the number of jobs that each system has run. If a job is slow, the next one waits for it. */
async function runJobs(systems: readonly JobSystem[], seconds: number): Promise<number> {
  const jobCount = Math.round(seconds * jobsPerSecond);
  const turnMs = 1000 / jobsPerSecond / systems.length;
  const startedAtMs = performance.now();
  const runTurns = async (system: JobSystem, position: number): Promise<void> => {
    for (let id = 0; id < jobCount; id++) {
      await Bun.sleep(Math.max(0, startedAtMs + (id * systems.length + position) * turnMs - performance.now()));
      await runJob(system, id);
    }
  };
  await Promise.all(systems.map(runTurns));
  return jobCount;
}

async function runJob(system: JobSystem, id: number): Promise<void> {
  const result = await system.sendForResult?.(jobOf(id));
  if (!Bun.deepEquals(result, { id })) throw new Error(`job ${id} has the result ${JSON.stringify(result)}`);
}

/** Returns a function that gives the costs of one job since this call. */
async function startMeter({ serverPid, node }: JobSystem): Promise<(jobCount: number) => Promise<Costs>> {
  if (serverPid === undefined) throw new Error("the server has several processes");
  const readCounts = async (): Promise<Omit<Costs, "cpuMs">> => {
    if (node === undefined) return { requests: Number.NaN, writes: Number.NaN };
    const metrics = await NodeMetrics.read(node.admin);
    return { requests: metrics.total("pico_http_requests_total"), writes: metrics.value("pico_wal_segments_total") };
  };
  const before = await readCounts();
  const cpuSeconds = startCpuMeter(serverPid);
  return async (jobCount) => {
    const cpuMs = (cpuSeconds() * 1000) / jobCount;
    const after = await readCounts();
    return { cpuMs, requests: (after.requests - before.requests) / jobCount, writes: (after.writes - before.writes) / jobCount };
  };
}

function renderCosts(): string {
  const rows = subjects.map((subject) => {
    const { label, worker, rounds } = subject;
    const ratioTo = (reference: Subject | undefined): string => {
      if (reference === undefined || reference === subject) return "";
      return cellOf(rounds.map(({ cpuMs }, round) => cpuMs / (reference.rounds[round]?.cpuMs ?? Number.NaN)));
    };
    const countOf = (name: keyof Costs): string => (subject === bullMq ? "" : median(rounds.map((costs) => costs[name])).toFixed(1));
    const baseline = subject === bullMq ? undefined : baselines.find((other) => other.worker === worker);
    const cpuMs = cellOf(rounds.map((costs) => costs.cpuMs));
    return [label, worker, cpuMs, ratioTo(bullMq), ratioTo(baseline), countOf("requests"), countOf("writes")];
  });
  const columns = ["for one job", "worker", "server CPU ms", "ratio to BullMQ", "ratio to the baseline", "HTTP requests", "durable writes"];
  return renderTable([columns, ...rows]);
}

function cellOf(samples: readonly number[]): string {
  return `${median(samples).toFixed(2)} ± ${Math.round(100 * spread(samples))} %`;
}

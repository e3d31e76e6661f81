/**
 * Compares the durable steps of PicoMQ with those of Restate, and of DBOS on Postgres, for one worker with 100 slots. All writes are synced.
 *
 *   bun bench/queues/steps.ts [--seconds 15] [--rounds 3] [--only pico,pico-postgres,restate,dbos,dbos-direct] [--baseline CHECKOUT] [--source]
 *
 * - Rate: 100 callers send jobs of five steps that do nothing but return a small object. Sending stops after `--seconds`, and the time counts
 *   until the last job's handler has ended. Use more than 10 s, so that it includes the deletion of steps. 0 leaves the rate out.
 * - Times: each case of `CASES` runs on an otherwise idle worker, from the call that sends the jobs or the signal until the last handler
 *   has ended.
 *
 * In each round, each system gets a fresh server and a warm-up. The tables have the medians of the rounds, and each round goes to stderr.
 *
 * It installs the peers into `.cache/peers`. With Restate, it then runs itself again in a network namespace (`restate.ts`).
 */
import { parseArgs } from "node:util";
import { canIsolateNetwork, ISOLATE_NETWORK, isNetworkIsolated } from "../../test/support/network-namespace.ts";
import { BASELINE_OPTIONS, baselineOf, describeBuilds } from "../lib/checkouts.ts";
import { startCpuMeter } from "../lib/process-stats.ts";
import { renderTable } from "../lib/report.ts";
import { median, percentile, spread } from "../lib/statistics.ts";
import { CHILD_COUNT, type Handlers, LONG_STEP_COUNT, STEP_COUNT, type StepJob, type StepSystem } from "./step-jobs.ts";
import { definePico, RESTATE, STEP_SYSTEMS, type StepSystemDefinition } from "./step-systems.ts";
import { CONCURRENCY } from "./systems.ts";

const WARM_UP_MS = 3000;
/** A case first runs this share of its samples without counting them. */
const WARM_UP_SHARE = 0.25;
const EARLY_SIGNAL_MS = 20;
/** Long enough for a job to have gone to sleep. */
const SETTLE_MS = 500;
/** The pause before a sample, in which the previous one's jobs are acknowledged. */
const PAUSE_MS = 5;

interface TrackedJob {
  readonly job: StepJob;
  /** Resolves once the job's handler is about to wait. */
  readonly waiting: PromiseWithResolvers<void>;
  /** Resolves with the time at which the job's handler has ended. */
  readonly ended: PromiseWithResolvers<number>;
}

/** Follows the jobs of one system. */
class Tracker implements Handlers {
  readonly #unfinished = new Map<number, TrackedJob>();
  #nextId = 0;

  add(kind: StepJob["kind"]): TrackedJob {
    const tracked: TrackedJob = { job: { id: this.#nextId++, kind }, waiting: Promise.withResolvers(), ended: Promise.withResolvers() };
    this.#unfinished.set(tracked.job.id, tracked);
    return tracked;
  }

  onWait(id: number): void {
    this.#find(id).waiting.resolve();
  }

  onWrongResults(id: number, results: readonly unknown[]): void {
    this.#find(id).ended.reject(new Error(`parent ${id} has the wrong results: ${results}`));
  }

  onEnd(id: number): void {
    this.#find(id).ended.resolve(performance.now());
    this.#unfinished.delete(id);
  }

  #find(id: number): TrackedJob {
    const tracked = this.#unfinished.get(id);
    if (tracked === undefined) throw new Error(`job ${id} has run again after its end`);
    return tracked;
  }
}

interface Subject {
  readonly system: StepSystem;
  readonly tracker: Tracker;
}

interface Case {
  readonly label: string;
  readonly sampleCount: number;
  readonly hasParents?: boolean;
  /** Returns this many times, in milliseconds. */
  measure(subject: Subject, count: number): Promise<number[]>;
}

type Rate = Readonly<Record<"jobsPerSecond" | "serverCpuMs" | "clientCpuMs", number>>;

interface Round {
  readonly rate: Rate | null;
  readonly timesMs: ReadonlyMap<Case, readonly number[]>;
}

const SLEEPER_CASE: Case = { label: "a signal to a sleeper", sampleCount: 100, measure: timeSignalsToSleepers };
const CASES: readonly Case[] = [
  { label: `a signal ${EARLY_SIGNAL_MS} ms into the wait`, sampleCount: 20, measure: repeated(timeEarlySignal) },
  SLEEPER_CASE,
  { label: `one workflow of ${STEP_COUNT} steps`, sampleCount: 100, measure: repeated((subject) => timeJobs(subject, "steps", 1)) },
  {
    label: `${CONCURRENCY} such workflows at once`,
    sampleCount: 8,
    measure: repeated((subject) => timeJobs(subject, "steps", CONCURRENCY)),
  },
  { label: `one workflow of ${LONG_STEP_COUNT} steps`, sampleCount: 4, measure: repeated((subject) => timeJobs(subject, "long", 1)) },
  {
    label: `a parent with ${CHILD_COUNT} children`,
    sampleCount: 3,
    hasParents: true,
    measure: repeated((subject) => timeJobs(subject, "parent", 1)),
  },
];

const { values } = parseArgs({
  options: {
    seconds: { type: "string", default: "15" },
    rounds: { type: "string", default: "3" },
    only: { type: "string" },
    source: { type: "boolean", default: false },
    ...BASELINE_OPTIONS,
  },
});
const rateMs = Number(values.seconds) * 1000;
const definitions = STEP_SYSTEMS.filter(({ id }) => values.only?.split(",").includes(id) ?? true);
const baseline = baselineOf(values);
if (baseline !== null) definitions.push(definePico("baseline", "PicoMQ, baseline", { ...baseline, wal: "disk" }));

for (const definition of definitions) await definition.install?.();
if (definitions.includes(RESTATE) && !isNetworkIsolated()) {
  if (!canIsolateNetwork()) {
    throw new Error(
      "Restate must run in a network namespace, which needs Linux, ip and the right to use unshare; leave it out with --only",
    );
  }
  const command = [...ISOLATE_NETWORK, process.execPath, "--no-orphans", ...process.argv.slice(1)];
  process.exit(await Bun.spawn(command, { stdio: ["ignore", "inherit", "inherit"] }).exited);
}

console.log(`${describeBuilds(baseline, values)}\n`);
const results = new Map(definitions.map((definition) => [definition, [] as Round[]]));
for (let number = 1; number <= Number(values.rounds); number++) {
  for (const [definition, rounds] of results) {
    const round = await runRound(definition);
    rounds.push(round);
    const mediansMs = [...round.timesMs.values()].map((timesMs) => Number(median(timesMs).toFixed(2)));
    console.error(`round ${number}, ${definition.id}: ${JSON.stringify({ ...round.rate, mediansMs })}`);
  }
}
if (rateMs > 0) console.log(`${renderRates()}\n`);
console.log(renderTimes());

async function runRound(definition: StepSystemDefinition): Promise<Round> {
  const tracker = new Tracker();
  await using system = await definition.start(tracker, values.source);
  const subject = { system, tracker };
  await measureRate(subject, WARM_UP_MS);
  const rate = rateMs > 0 ? await measureRate(subject, rateMs) : null;
  const timesMs = new Map<Case, number[]>();
  for (const each of CASES) {
    if (each.hasParents && !definition.runsParents) continue;
    const warmUpCount = Math.ceil(WARM_UP_SHARE * each.sampleCount);
    timesMs.set(each, (await each.measure(subject, warmUpCount + each.sampleCount)).slice(warmUpCount));
  }
  return { rate, timesMs };
}

async function measureRate({ system, tracker }: Subject, durationMs: number): Promise<Rate> {
  const serverSeconds = system.serverPid === undefined ? () => Number.NaN : startCpuMeter(system.serverPid);
  const clientSeconds = startCpuMeter(process.pid);
  const startMs = performance.now();
  let count = 0;
  const sendAll = async (): Promise<void> => {
    const unfinished: Promise<number>[] = [];
    while (performance.now() - startMs < durationMs) {
      const { job, ended } = tracker.add("steps");
      count += 1;
      await system.send(job);
      if (unfinished.push(ended.promise) >= system.unfinishedMax / CONCURRENCY) await unfinished.shift();
    }
    await Promise.all(unfinished);
  };
  await Promise.all(Array.from({ length: CONCURRENCY }, sendAll));
  const jobsPerSecond = (count * 1000) / (performance.now() - startMs);
  return { jobsPerSecond, serverCpuMs: (serverSeconds() * 1000) / count, clientCpuMs: (clientSeconds() * 1000) / count };
}

function repeated(time: (subject: Subject) => Promise<number>): Case["measure"] {
  return async (subject, count) => {
    const timesMs: number[] = [];
    while (timesMs.length < count) {
      await Bun.sleep(PAUSE_MS);
      timesMs.push(await time(subject));
    }
    return timesMs;
  };
}

async function timeJobs({ system, tracker }: Subject, kind: StepJob["kind"], count: number): Promise<number> {
  const jobs = Array.from({ length: count }, () => tracker.add(kind));
  const beforeMs = performance.now();
  const endsMs = await Promise.all(jobs.map(({ job, ended }) => system.send(job).then(() => ended.promise)));
  return Math.max(...endsMs) - beforeMs;
}

async function timeEarlySignal(subject: Subject): Promise<number> {
  const timeSignal = await startWaitingJob(subject);
  await Bun.sleep(EARLY_SIGNAL_MS);
  return timeSignal();
}

async function timeSignalsToSleepers(subject: Subject, count: number): Promise<number[]> {
  const sleepers = await Promise.all(Array.from({ length: count }, () => startWaitingJob(subject)));
  await Bun.sleep(SETTLE_MS);
  const timesMs: number[] = [];
  for (const timeSignal of sleepers) {
    await Bun.sleep(PAUSE_MS);
    timesMs.push(await timeSignal());
  }
  return timesMs;
}

/** Resolves once the job has reached its wait, with a function that signals it and returns the time until its end. */
async function startWaitingJob({ system, tracker }: Subject): Promise<() => Promise<number>> {
  const { job, waiting, ended } = tracker.add("wait");
  const ref = await system.send(job);
  await waiting.promise;
  return async () => {
    const beforeMs = performance.now();
    await system.signal(ref);
    return (await ended.promise) - beforeMs;
  };
}

function renderRates(): string {
  const rows = [...results].map(([{ label }, rounds]) => {
    const all = (name: keyof Rate): number[] => rounds.map(({ rate }) => rate?.[name] ?? Number.NaN);
    const cpuCell = (name: keyof Rate): string => (Number.isNaN(median(all(name))) ? "" : median(all(name)).toFixed(1));
    const signalCell = (fraction: number): string => median(percentilesOf(rounds, SLEEPER_CASE, fraction)).toFixed(1);
    return [label, cellOf(all("jobsPerSecond"), 0), cpuCell("serverCpuMs"), cpuCell("clientCpuMs"), signalCell(0.5), signalCell(0.99)];
  });
  return renderTable([["system", "jobs/s", "CPU ms per job: node", "worker", "signal p50 ms", "p99 ms"], ...rows]);
}

/** A ratio is taken within each round, so that a slow minute affects both of its terms. */
function renderTimes(): string {
  const rows = CASES.flatMap((each) => {
    const restateMs = percentilesOf(results.get(RESTATE) ?? [], each, 0.5);
    return [...results].flatMap(([{ label }, rounds]) => {
      const timesMs = percentilesOf(rounds, each, 0.5);
      if (timesMs.length === 0) return [];
      const ratios = restateMs.map((referenceMs, round) => (timesMs[round] ?? Number.NaN) / referenceMs);
      return [[each.label, label, cellOf(timesMs, 1), ratios.length === 0 || label === RESTATE.label ? "" : cellOf(ratios, 2)]];
    });
  });
  return renderTable([["work", "system", "ms", "ratio to Restate"], ...rows]);
}

/** Returns one value for each round that has run the case. */
function percentilesOf(rounds: readonly Round[], measured: Case, fraction: number): number[] {
  return rounds.flatMap(({ timesMs }) => {
    const samples = timesMs.get(measured);
    return samples === undefined ? [] : [percentile(samples, fraction)];
  });
}

function cellOf(samples: readonly number[], digits: number): string {
  return `${median(samples).toFixed(digits)} ± ${Math.round(100 * spread(samples))} %`;
}

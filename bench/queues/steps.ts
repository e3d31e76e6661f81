/**
 * Compares the durable steps of PicoMQ with those of DBOS on Postgres, for one worker with 100 slots. All writes are synced.
 *
 *   bun bench/queues/steps.ts [--seconds 15] [--rounds 3] [--only pico,pico-postgres,dbos,dbos-direct] [--source]
 *
 * - Rate: 100 callers send jobs of five steps that do nothing but return a small object. Sending stops after `--seconds`, and the time counts
 *   until the last job's handler has ended. Use more than 10 s, so that it includes the deletion of steps.
 * - Signal: from the call that sends it until the handler of an otherwise idle worker is past its wait.
 *
 * The table has the medians, and each round goes to stderr. It installs DBOS into `.cache/peers`.
 */
import { parseArgs } from "node:util";
import { startCpuMeter } from "../lib/process-stats.ts";
import { renderTable } from "../lib/report.ts";
import { median, percentile, spread } from "../lib/statistics.ts";
import { type Handlers, STEP_SYSTEMS, type StepSystem } from "./step-systems.ts";
import { CONCURRENCY } from "./systems.ts";

const WARM_UP_MS = 3000;
const SIGNAL_SAMPLES = 100;
/** Long enough for a job to have gone to sleep. */
const SETTLE_MS = 350;

type Measurement = Readonly<Record<"jobsPerSecond" | "serverCpuMs" | "clientCpuMs" | "signalMs" | "signalP99Ms", number>>;

/** Follows the jobs of one system. */
class Tracker implements Handlers {
  readonly unfinished = new Map<number, PromiseWithResolvers<number>>();
  waiting = Promise.withResolvers<void>();
  #nextId = 0;

  /** `ended` resolves with the time at which the job's handler has ended. */
  add(): { readonly id: number; readonly ended: Promise<number> } {
    const id = this.#nextId++;
    const ending = Promise.withResolvers<number>();
    this.unfinished.set(id, ending);
    return { id, ended: ending.promise };
  }

  onWait(): void {
    this.waiting.resolve();
  }

  onEnd(id: number): void {
    const ending = this.unfinished.get(id);
    if (ending === undefined) throw new Error(`job ${id} has ended twice`);
    this.unfinished.delete(id);
    ending.resolve(performance.now());
  }
}

const { values } = parseArgs({
  options: {
    seconds: { type: "string", default: "15" },
    rounds: { type: "string", default: "3" },
    only: { type: "string" },
    source: { type: "boolean", default: false },
  },
});
const definitions = STEP_SYSTEMS.filter(({ id }) => values.only?.split(",").includes(id) ?? true);
const results = definitions.map((definition) => ({ definition, rounds: [] as Measurement[] }));
for (let round = 1; round <= Number(values.rounds); round++) {
  for (const { definition, rounds } of results) {
    const tracker = new Tracker();
    await using system = await definition.start(tracker, values.source);
    await measureRate(system, tracker, WARM_UP_MS);
    const rate = await measureRate(system, tracker, Number(values.seconds) * 1000);
    rounds.push({ ...rate, ...(await measureSignals(system, tracker)) });
    console.error(`round ${round}, ${definition.id}: ${JSON.stringify(rounds.at(-1))}`);
  }
}
console.log(
  renderTable([
    ["system", "jobs/s", "CPU ms per job: node", "worker", "signal p50 ms", "p99 ms"],
    ...results.map(({ definition, rounds }) => {
      const all = (name: keyof Measurement): number[] => rounds.map((round) => round[name]);
      const cell = (name: keyof Measurement): string => (Number.isNaN(median(all(name))) ? "" : median(all(name)).toFixed(1));
      const rate = `${median(all("jobsPerSecond")).toFixed(0)} ± ${(100 * spread(all("jobsPerSecond"))).toFixed(0)} %`;
      return [definition.label, rate, cell("serverCpuMs"), cell("clientCpuMs"), cell("signalMs"), cell("signalP99Ms")];
    }),
  ]),
);

async function measureRate(system: StepSystem, tracker: Tracker, durationMs: number): Promise<Omit<Measurement, `signal${string}`>> {
  const serverSeconds = system.serverPid === undefined ? () => Number.NaN : startCpuMeter(system.serverPid);
  const clientSeconds = startCpuMeter(process.pid);
  const startMs = performance.now();
  let count = 0;
  const sendAll = async (): Promise<void> => {
    const unfinished: Promise<number>[] = [];
    while (performance.now() - startMs < durationMs) {
      const { id, ended } = tracker.add();
      count += 1;
      await system.send({ id, waits: false });
      if (unfinished.push(ended) >= system.unfinishedMax / CONCURRENCY) await unfinished.shift();
    }
    await Promise.all(unfinished);
  };
  await Promise.all(Array.from({ length: CONCURRENCY }, sendAll));
  const jobsPerSecond = (count * 1000) / (performance.now() - startMs);
  return { jobsPerSecond, serverCpuMs: (serverSeconds() * 1000) / count, clientCpuMs: (clientSeconds() * 1000) / count };
}

async function measureSignals(system: StepSystem, tracker: Tracker): Promise<Pick<Measurement, `signal${string}` & keyof Measurement>> {
  const delaysMs: number[] = [];
  while (delaysMs.length < SIGNAL_SAMPLES) {
    tracker.waiting = Promise.withResolvers();
    const { id, ended } = tracker.add();
    const ref = await system.send({ id, waits: true });
    await tracker.waiting.promise;
    await Bun.sleep(SETTLE_MS);
    const beforeMs = performance.now();
    await system.signal(ref);
    delaysMs.push((await ended) - beforeMs);
  }
  return { signalMs: median(delaysMs), signalP99Ms: percentile(delaysMs, 0.99) };
}

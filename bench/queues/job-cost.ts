/**
 * Measures the server's CPU time for one job, with and without a result. 100 callers each send one job after another, and one worker with
 * 100 slots runs them. With a result, each caller waits for that before its next send.
 *
 *   bun bench/queues/job-cost.ts [--seconds 10] [--warm-up 3] [--rounds 5] [--only pico,bullmq] [--baseline CHECKOUT] [--source]
 *     [--results-only]
 *
 * `--baseline` adds the server and the client of another checkout. The systems take turns, and the table has the medians. The time to
 * remove a result a day later is not included. BullMQ needs `redis-server`, and only that process counts as its server.
 *
 * Bun keeps compiling for tens of thousands of jobs with a result. `--warm-up`, in seconds, decides how much of that is counted.
 */
import { parseArgs } from "node:util";
import { startCpuMeter } from "../lib/process-stats.ts";
import { renderTable } from "../lib/report.ts";
import { median, ratio, spread } from "../lib/statistics.ts";
import { runJobs } from "./steady-load.ts";
import { baselineSystem, type Job, type JobSystem, SYSTEMS } from "./systems.ts";

const { values } = parseArgs({
  options: {
    seconds: { type: "string", default: "10" },
    "warm-up": { type: "string", default: "3" },
    "results-only": { type: "boolean", default: false },
    rounds: { type: "string", default: "5" },
    only: { type: "string", default: "pico,bullmq" },
    baseline: { type: "string" },
    source: { type: "boolean", default: false },
  },
});
const durationMs = Number(values.seconds) * 1000;
const warmUpMs = Number(values["warm-up"]) * 1000;
const systems = SYSTEMS.filter(({ id }) => values.only.split(",").includes(id));
if (values.baseline !== undefined) systems.push(baselineSystem(values.baseline));

const results = systems.map((definition) => ({ definition, plainMs: [] as number[], resultMs: [] as number[] }));
for (let round = 1; round <= Number(values.rounds); round++) {
  for (const { definition, plainMs, resultMs } of results) {
    await using system = await definition.start(values.source);
    const { sendForResult } = system;
    if (sendForResult === undefined) throw new Error(`${definition.id} has no results; choose other systems with --only`);
    if (!values["results-only"]) plainMs.push(await measure(system, system.send));
    resultMs.push(await measure(system, (job) => sendForResult(job).then((result) => checkResult(job, result))));
    console.error(
      `round ${round}, ${definition.id}: ${plainMs.at(-1)?.toFixed(4) ?? "-"} ms, with a result ${resultMs.at(-1)?.toFixed(3)} ms`,
    );
  }
}

const cell = (samples: number[], digits: number): string =>
  samples.length === 0 ? "-" : `${median(samples).toFixed(digits)} ± ${Math.round(100 * spread(samples))} %`;
const rows = results.map(({ definition, plainMs, resultMs }) => [definition.label, cell(plainMs, 4), cell(resultMs, 3)]);
console.log(renderTable([["system", "server CPU ms, plain job", "job with a result"], ...rows]));

const ours = results.find(({ definition }) => definition.id === "pico");
if (ours !== undefined && results.length > 1) {
  const ratioCell = (samples: number[], references: number[]): string =>
    samples.length === 0 ? "-" : ratio(samples, references).toFixed(2);
  const ratioRows = results
    .filter((other) => other !== ours)
    .map(({ definition, plainMs, resultMs }) => [definition.label, ratioCell(ours.plainMs, plainMs), ratioCell(ours.resultMs, resultMs)]);
  console.log(`\n${renderTable([["PicoMQ's CPU time, relative to", "plain job", "job with a result"], ...ratioRows])}`);
}

/** Returns the server's CPU time for each job, in ms. */
async function measure(system: JobSystem, send: (job: Job) => Promise<unknown>): Promise<number> {
  if (system.serverPid === undefined) throw new Error("the server has several processes; choose other systems with --only");
  await runJobs(system, send, warmUpMs);
  const cpuSeconds = startCpuMeter(system.serverPid);
  const count = await runJobs(system, send, durationMs);
  return (cpuSeconds() * 1000) / count;
}

function checkResult({ id }: Job, result: unknown): void {
  if (!Bun.deepEquals(result, { id })) throw new Error(`job ${id} has the result ${JSON.stringify(result)}`);
}

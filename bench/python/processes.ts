/**
 * Measures `picomq-worker` with the handlers in `heavy_jobs.py`, on Linux.
 *
 *   bun bench/python/processes.ts
 *
 * - The rate of jobs that compute, with one slot, two threads and two processes. It covers the middle eight tenths of the jobs.
 * - The peak memory of one slot whose jobs hold 20 MiB, and then succeed, fail or sleep.
 *
 * The cases take turns. The table has the medians of the rounds, and of the ratios within each round.
 */
import { PicoClient } from "../../src/client/index.ts";
import { pythonWithSources } from "../../test/e2e/python/environments.ts";
import { LocalCluster } from "../lib/local-cluster.ts";
import { describeMachine } from "../lib/machine.ts";
import { renderTable } from "../lib/report.ts";
import { median, ratio, spread } from "../lib/statistics.ts";

const JOB_COUNT = 100;
const ROUND_COUNT = 3;

interface Case {
  readonly job: "computes" | "succeeds" | "fails" | "sleeps";
  readonly flags: readonly string[];
  readonly figure: "jobs/s" | "peak MiB";
}

/** The first case of each figure is the reference of its ratios. */
const CASES: readonly Case[] = [
  { job: "computes", flags: ["--processes", "1"], figure: "jobs/s" },
  { job: "computes", flags: ["--processes", "1", "--concurrency", "2"], figure: "jobs/s" },
  { job: "computes", flags: ["--processes", "2"], figure: "jobs/s" },
  { job: "succeeds", flags: ["--processes", "1"], figure: "peak MiB" },
  { job: "fails", flags: ["--processes", "1"], figure: "peak MiB" },
  { job: "sleeps", flags: ["--processes", "1"], figure: "peak MiB" },
];

const python = await pythonWithSources("bench");
const results = CASES.map((each) => ({ ...each, rounds: [] as number[] }));
for (let round = 0; round < ROUND_COUNT; round++) {
  for (const result of results) result.rounds.push(await measure(result));
}

const rows = results.map(({ job, flags, figure, rounds }) => {
  const reference = results.find((other) => other.figure === figure)?.rounds ?? [];
  const noise = `${Math.round(spread(rounds) * 100)} %`;
  return [job, flags.join(" "), `${median(rounds).toFixed(1)} ${figure}`, noise, ratio(rounds, reference).toFixed(2)];
});
console.log(describeMachine("picomq-worker").join("\n"));
console.log(renderTable([["each job", "flags", "median", "±", "x the first"], ...rows]));

async function measure({ job, flags, figure }: Case): Promise<number> {
  await using cluster = await LocalCluster.start({ nodeCount: 1 });
  const queue = new PicoClient({ url: cluster.first.pico }).queue("jobs");
  await queue.create({ attemptsMax: 1 });
  await Promise.all(Array.from({ length: JOB_COUNT }, () => queue.send({ job })));

  const output = await Bun.$`${python} -m picomq_client heavy_jobs:handlers --until-empty ${[...flags]}`
    .cwd(import.meta.dir)
    .env({ ...process.env, PICO_ENDPOINT: cluster.first.pico })
    .text();
  const lines = output.trim().split("\n");
  const runs = lines.map((line): { atSeconds: number; peakKib: number } => JSON.parse(line));
  if (runs.length < JOB_COUNT) throw new Error(`only ${runs.length} of ${JOB_COUNT} jobs have run`);
  if (figure === "peak MiB") return Math.max(...runs.map((run) => run.peakKib)) / 1024;
  const times = runs.slice(JOB_COUNT / 10, -JOB_COUNT / 10).map((run) => run.atSeconds);
  return (times.length - 1) / (Math.max(...times) - Math.min(...times));
}

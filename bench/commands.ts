/**
 * The time and memory of commands that need no server, from the start of the executable to its exit.
 *
 *   bun bench/commands.ts [--rounds 30] [--baseline CHECKOUT]
 *
 * The executables take turns. A first round, which is not counted, brings them into the page cache.
 */
import { join } from "node:path";
import { parseArgs } from "node:util";
import { MIB } from "../src/lib/units.ts";
import { describeMachine } from "./lib/machine.ts";
import { renderTable } from "./lib/report.ts";
import { median, percentile, ratio } from "./lib/statistics.ts";

const COMMAND_LINES = ["--help", "--version", "ls --help", "queue --help"];

interface Run {
  readonly elapsedMs: number;
  /** Of all threads. */
  readonly cpuMs: number;
  readonly peakMib: number;
}

function runOnce(checkout: string, line: string): Run {
  const command = [join(checkout, "dist/pico"), ...line.split(" ")];
  const startedMs = performance.now();
  const { success, resourceUsage } = Bun.spawnSync(command);
  const elapsedMs = performance.now() - startedMs;
  if (!success) throw new Error(`${command.join(" ")} failed`);
  return { elapsedMs, cpuMs: Number(resourceUsage.cpuTime.total) / 1000, peakMib: resourceUsage.maxRSS / MIB };
}

function cellsOf(runs: readonly Run[], references: readonly Run[]): string[] {
  const cpuMs = runs.map((run) => run.cpuMs);
  const referenceCpuMs = references.map((run) => run.cpuMs);
  return [
    median(runs.map((run) => run.elapsedMs)).toFixed(0),
    median(cpuMs).toFixed(0),
    `${percentile(cpuMs, 0.25).toFixed(0)} to ${percentile(cpuMs, 0.75).toFixed(0)}`,
    references.length === 0 ? "-" : ratio(cpuMs, referenceCpuMs).toFixed(2),
    median(runs.map((run) => run.peakMib)).toFixed(0),
  ];
}

const { values } = parseArgs({ options: { rounds: { type: "string", default: "30" }, baseline: { type: "string" } } });
const checkouts = new Map([["pico", join(import.meta.dir, "..")]]);
if (values.baseline !== undefined) checkouts.set("baseline", values.baseline);
console.log(`${describeMachine("none").join("\n")}\n`);

const rows = [["command", "executable", "elapsed ms", "cpu ms", "quartiles", "x baseline", "peak MiB"]];
for (const line of COMMAND_LINES) {
  const subjects = [...checkouts].map(([id, checkout]) => ({ id, checkout, runs: [] as Run[] }));
  for (const { checkout } of subjects) runOnce(checkout, line);
  for (let round = 0; round < Number(values.rounds); round++) {
    for (const { checkout, runs } of subjects) runs.push(runOnce(checkout, line));
  }
  const references = subjects.find(({ id }) => id === "baseline")?.runs ?? [];
  for (const { id, runs } of subjects) rows.push([`pico ${line}`, id, ...cellsOf(runs, references)]);
}
console.log(renderTable(rows));

/**
 * Checks that time and memory grow no faster than the work. Each workload runs at one size and at ten times that size, each time in
 * a new process. CPU time per unit of work should stay level, and the peak of added memory should grow at most tenfold.
 *
 *   bun bench/growth.ts [--only TEXT] [--checkout DIRECTORY] [--json FILE]
 *
 * `--only` selects the workloads whose name contains the text. Each figure is from a single run, so repeat one that stands out.
 */
import { cpSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { MIB } from "../src/lib/units.ts";
import { GROWTH_GROUPS, type GrowthGroup, type GrowthTarget, type GrowthWorkload } from "./lib/growth-workloads.ts";
import { describeMachine } from "./lib/machine.ts";
import { memoryBytesOf, resetPeakMemoryOf, startCpuMeter } from "./lib/process-stats.ts";
import { renderTable } from "./lib/report.ts";
import { makeTempDirectory, removeDirectory, ServerProcess } from "./lib/server-process.ts";
import { ourServer } from "./lib/subjects.ts";

const FACTOR = 10;
/** Smaller additions are noise, and would make any ratio. */
const ADDED_MIB_MIN = 4;

interface Cost {
  readonly size: number;
  readonly cpuMicrosPerUnit: number;
  readonly addedMib: number;
}

const { values } = parseArgs({
  options: {
    only: { type: "string", default: "" },
    checkout: { type: "string", default: join(import.meta.dir, "..") },
    json: { type: "string" },
  },
});
const subject = ourServer({ id: "pico", checkout: values.checkout, fromSource: false, flags: [] });

async function withNode<T>(directory: string, use: (target: GrowthTarget, node: ServerProcess) => Promise<T>): Promise<T> {
  const prepared = await subject.prepare(join(directory, "data"));
  const node = await ServerProcess.start(prepared, join(directory, "log"));
  try {
    const { pico, durableStreams } = prepared.endpoints;
    return await use({ pico: pico ?? "", durableStreams, directory }, node);
  } finally {
    await node.kill();
  }
}

async function measure(group: GrowthGroup, workload: GrowthWorkload, size: number, target: GrowthTarget, pid: number): Promise<Cost> {
  if (group.warmUpSize !== null) await workload.run(target, group.warmUpSize);
  resetPeakMemoryOf(pid);
  const before = memoryBytesOf(pid, "VmRSS");
  const cpuSeconds = startCpuMeter(pid);
  const units = await workload.run(target, size);
  return { size, cpuMicrosPerUnit: (cpuSeconds() * 1e6) / units, addedMib: (memoryBytesOf(pid, "VmHWM") - before) / MIB };
}

/** Returns the cost of each workload, in order. */
async function measureGroup(group: GrowthGroup, workloads: readonly GrowthWorkload[], size: number): Promise<readonly Cost[]> {
  const directory = makeTempDirectory();
  const [data, prepared] = [join(directory, "data"), join(directory, "prepared")];
  try {
    await withNode(directory, (target, node) => group.prepare(target, size).then(() => node.stop()));
    // Only the groups with a warm-up write. Their workloads must not find each other's records.
    const isWritten = group.warmUpSize !== null;
    if (isWritten) cpSync(data, prepared, { recursive: true });
    const costs: Cost[] = [];
    for (const workload of workloads) {
      costs.push(await withNode(directory, (target, { pid }) => measure(group, workload, size, target, pid)));
      if (!isWritten) continue;
      removeDirectory(data);
      cpSync(prepared, data, { recursive: true });
    }
    return costs;
  } finally {
    removeDirectory(directory);
  }
}

const header = [...describeMachine("fetch, raw sockets and wrk"), subject.description];
console.log(`${header.join("\n")}\n`);
const results = [];
for (const group of GROWTH_GROUPS) {
  const workloads = group.workloads.filter(({ id }) => id.includes(values.only));
  if (workloads.length === 0) continue;
  const smallCosts = await measureGroup(group, workloads, group.smallSize);
  const largeCosts = await measureGroup(group, workloads, group.smallSize * FACTOR);
  for (const [at, { id }] of workloads.entries()) {
    const [small, large] = [smallCosts[at], largeCosts[at]];
    if (small === undefined || large === undefined) throw new Error(`${id} was not measured`);
    const cpuRatio = large.cpuMicrosPerUnit / small.cpuMicrosPerUnit;
    const memoryRatio = Math.max(large.addedMib, ADDED_MIB_MIN) / Math.max(small.addedMib, ADDED_MIB_MIN);
    results.push({ workload: id, dimension: group.dimension, unit: group.unit, small, large, cpuRatio, memoryRatio });
  }
}
const micros = ({ cpuMicrosPerUnit: value }: Cost) => value.toFixed(value < 100 ? 2 : 0);
const rows = results.map(({ workload, dimension, unit, small, large, cpuRatio, memoryRatio }) => [
  workload,
  `${dimension}: ${small.size}, ${large.size}`,
  `${micros(small)}, ${micros(large)} per ${unit}`,
  cpuRatio.toFixed(2),
  `${small.addedMib.toFixed(0)}, ${large.addedMib.toFixed(0)}`,
  memoryRatio.toFixed(1),
]);
console.log(renderTable([["workload", "sizes", "cpu µs", "ratio, goal 1", "added peak MiB", `ratio, goal ${FACTOR}`], ...rows]));
if (values.json !== undefined) await Bun.write(values.json, `${JSON.stringify({ header, results }, null, 2)}\n`);

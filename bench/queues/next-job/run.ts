/**
 * Measures how a worker of many queues, and a fair queue, choose the next job.
 *
 *   bun bench/queues/next-job/run.ts [PART...] [--rounds 5] [--seconds 2] [--queues 60] [--flood 100000] [--idle-seconds 40] [--source]
 *
 * | part | measures |
 * | --- | --- |
 * | `many` | a backlog in the last of `--queues` queues, against a worker of that queue alone |
 * | `balanced` | the same on three nodes behind HAProxy |
 * | `idle` | the connections and requests of such a worker while no queue has a job |
 * | `flood` | how many jobs start before a quiet tenant's job, or an urgent one, that is sent behind `--flood` others |
 * | `priorities` | jobs with ten priorities, beside BullMQ's with durable writes |
 * | `cost` | plain jobs in a queue without `fair`, and in one with it |
 *
 * All parts run unless some are named. What is compared takes turns, each for about `--seconds`. The tables have the medians of the
 * rounds, and of the ratios within each round, and each round goes to stderr. The benchmark needs `haproxy`, `redis-server`, and `python3` with
 * urllib3. It installs BullMQ into `.cache/peers`.
 */
import { parseArgs } from "node:util";
import { describeMachine } from "../../lib/machine.ts";
import { renderTable } from "../../lib/report.ts";
import { compareCost, comparePriorities } from "./fair-rates.ts";
import { measureFlood } from "./flood.ts";
import { measureIdle } from "./idle-worker.ts";
import { compareQueueCounts } from "./many-queues.ts";
import type { Part, Settings } from "./part.ts";

const PARTS = new Map<string, Part>([
  ["many", (settings) => compareQueueCounts(settings, "one node")],
  ["balanced", (settings) => compareQueueCounts(settings, "three nodes behind HAProxy")],
  ["idle", measureIdle],
  ["flood", measureFlood],
  ["priorities", comparePriorities],
  ["cost", compareCost],
]);

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    rounds: { type: "string", default: "5" },
    seconds: { type: "string", default: "2" },
    queues: { type: "string", default: "60" },
    flood: { type: "string", default: "100000" },
    "idle-seconds": { type: "string", default: "40" },
    source: { type: "boolean", default: false },
  },
});
const settings: Settings = {
  roundCount: Math.ceil(positiveFlag("rounds")),
  durationMs: positiveFlag("seconds") * 1000,
  queueCount: Math.ceil(positiveFlag("queues")),
  floodCount: Math.ceil(positiveFlag("flood")),
  idleMs: positiveFlag("idle-seconds") * 1000,
  fromSource: values.source,
};
const chosen = (positionals.length > 0 ? positionals : [...PARTS.keys()]).map((name) => ({ name, part: partNamed(name) }));

console.log(describeMachine("picomq/client, and one Python process").join("\n"));
for (const { name, part } of chosen) console.log(`\n${name}\n\n${renderTable(await part(settings))}`);

function positiveFlag(name: Exclude<keyof typeof values, "source">): number {
  const value = Number(values[name]);
  if (!(value > 0)) throw new Error(`invalid --${name} "${values[name]}": expected a number above 0`);
  return value;
}

function partNamed(name: string): Part {
  const part = PARTS.get(name);
  if (part === undefined) throw new Error(`unknown part "${name}": expected one of ${[...PARTS.keys()].join(", ")}`);
  return part;
}

/**
 * Measures each feature through each interface, beside a peer or a floor, and prints the rows with the worst ratio first.
 *
 *   bun bench/breadth/run.ts [ROW...] [--seed 1] [--scale 1] [--checkout DIRECTORY] [--json FILE]
 *
 * ROW selects the rows whose names contain that text. `--seed` chooses the events, and `--scale` multiplies every size. `--checkout`
 * measures the `dist/pico` and the clients of another checkout, and skips the rows whose features it lacks.
 *
 * Each row runs at two sizes, ten times apart, and checks that its work was done. The ratio is that of the larger size. A row is flagged
 * if a unit costs over 1.5 times as much there, or if it takes too many requests. Each figure is from a single run, so repeat one that
 * stands out.
 *
 * The column `measure` says whose CPU time counts, for the row and its floor alike. A command's time includes its start. That of a program
 * with a client library, or with DuckDB, does not. Every node has a local data directory, and Kafka's clients use its Kafka listener.
 *
 * It needs Node, `python3`, `kcat`, GNU `time` and Chromium, and installs `requirements.txt` into `.cache/peers`.
 */
import { join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { describeMachine } from "../lib/machine.ts";
import { EventSource } from "./events.ts";
import { BreadthNode } from "./node.ts";
import { Project } from "./project.ts";
import { type Costs, flagsOf, type Result, ratioOf, renderResults } from "./results.ts";
import type { Cost, Row, Work } from "./row.ts";
import { CLIENT_ROWS } from "./rows/clients.ts";
import { FINISHED_JOB_ROWS } from "./rows/finished-jobs.ts";
import { GROUP_ROWS } from "./rows/groups.ts";
import { HTTP_ROWS } from "./rows/http.ts";
import { PAGE_ROWS } from "./rows/pages.ts";
import { QUEUE_COMMAND_ROWS } from "./rows/queue-commands.ts";
import { SEARCH_ROWS } from "./rows/searches.ts";
import { SQS_ROWS } from "./rows/sqs.ts";
import { STORAGE_ROWS } from "./rows/storage.ts";
import { STREAM_COMMAND_ROWS } from "./rows/stream-commands.ts";
import { Trial } from "./trial.ts";

const ROWS = [
  ...STREAM_COMMAND_ROWS,
  ...HTTP_ROWS,
  ...SEARCH_ROWS,
  ...STORAGE_ROWS,
  ...GROUP_ROWS,
  ...QUEUE_COMMAND_ROWS,
  ...FINISHED_JOB_ROWS,
  ...SQS_ROWS,
  ...CLIENT_ROWS,
  ...PAGE_ROWS,
];
/** Work without an input gets this many events, with which it can check itself. */
const SAMPLE_EVENTS = 100;

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    seed: { type: "string", default: "1" },
    scale: { type: "string", default: "1" },
    checkout: { type: "string", default: join(import.meta.dir, "../..") },
    json: { type: "string" },
  },
});
const seed = Number(values.seed);
if (!Number.isInteger(seed)) throw new Error(`invalid --seed "${values.seed}": expected an integer`);
const scale = Number(values.scale);
if (!(scale > 0)) throw new Error(`invalid --scale "${values.scale}": expected a positive number, such as 0.1`);
const rows = positionals.length === 0 ? ROWS : [...new Set(positionals.flatMap(findRows))];

using project = await Project.create(resolve(values.checkout));
const source = new EventSource(seed);
/** By the function that does the work, which a row shares with the floor that it is made from. */
const measured = new Map<Work["run"], Promise<Costs>>();
const version = (await Bun.$`${project.pico} --version`.text()).trim();
const header = [...describeMachine("commands, clients, fetch and raw sockets"), `${version}, seed ${seed}, scale ${scale}`];
console.log(header.join("\n"));

const results: Result[] = [];
for (const row of rows) {
  if (row.needs !== undefined && !project.manualHas(row.needs)) console.log(`skipped "${row.name}", which this checkout lacks`);
  else await measureRow(row);
}
console.log(`\n${renderResults(results)}`);
if (values.json !== undefined) await Bun.write(values.json, `${JSON.stringify({ header, results: results.map(toJson) }, null, 2)}\n`);

function findRows(text: string): readonly Row[] {
  const found = ROWS.filter(({ name }) => name.includes(text));
  if (found.length === 0) throw new Error(`no row contains "${text}"; the rows are:\n${ROWS.map(({ name }) => name).join("\n")}`);
  return found;
}

/** A row that fails is reported, and does not stop the others. */
async function measureRow(row: Row): Promise<void> {
  const startedMs = performance.now();
  try {
    results.push({ row, costs: await costsOf(row), floor: (await costsOf(row.floor)).larger });
    console.error(`${row.name}: took ${Math.round((performance.now() - startedMs) / 1000)} s`);
  } catch (error) {
    console.error(`"${row.name}" failed:`, error);
    process.exitCode = 1;
  }
}

function costsOf(work: Work): Promise<Costs> {
  const costs = measured.get(work.run) ?? measureWork(work);
  measured.set(work.run, costs);
  return costs;
}

async function measureWork(work: Work): Promise<Costs> {
  if (work.size === null) return { smaller: null, larger: await runOnNewNode(work, SAMPLE_EVENTS) };
  const size = Math.ceil((scale * work.size) / 10);
  if (work.needsNewNode) return { smaller: await runOnNewNode(work, size), larger: await runOnNewNode(work, 10 * size) };
  await using node = await BreadthNode.start(project.pico);
  await runOn(node, work, size);
  return { smaller: await runOn(node, work, size), larger: await runOn(node, work, 10 * size) };
}

async function runOnNewNode(work: Work, size: number): Promise<Cost> {
  await using node = await BreadthNode.start(project.pico);
  return await runOn(node, work, size);
}

function runOn(node: BreadthNode, work: Work, size: number): Promise<Cost> {
  return work.run(new Trial(project, node, source.first(size)));
}

function toJson(result: Result): object {
  const { row, costs, floor } = result;
  return { row: row.name, measure: row.measure, ratio: ratioOf(result), flags: flagsOf(result), ...costs, floor };
}

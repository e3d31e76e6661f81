/**
 * Whether a node in a control group with a limit survives a day on which every job fails. Jobs with outputs die, the node gets `kill -9`,
 * and the jobs are redriven and succeed. It needs root, and exits with 1 if the kernel kills the node or an output is wrong.
 *
 *   bun bench/memory-limit/dead-jobs.ts [--count 1000000] [--steps] [--purge] [--mib 512] [--setup files|bucket|bucket-wal] [EXECUTABLE]
 *
 * With `--steps`, each job stores a step before it dies, which must not run again. `--purge` replaces the redrive. `run.ts` explains the
 * setups.
 */
import { join } from "node:path";
import { parseArgs } from "node:util";
import { startMinio } from "../../scripts/minio.ts";
import { startPostgres } from "../../scripts/postgres.ts";
import { PicoClient, type PicoQueue, type QueueHandler } from "../../src/client/index.ts";
import { MIB } from "../../src/lib/units.ts";
import { describeMachine } from "../lib/machine.ts";
import { NodeMetrics } from "../lib/node-metrics.ts";
import { renderTable } from "../lib/report.ts";
import { SETUP_NAMES, Site, type SiteNode } from "./site.ts";

const JOBS_PER_SEND = 1000;
const WORKER_SLOTS = 1000;
const SAMPLES = 1000;
const WATCH_MS = 1000;
/** The steps and outputs of purged jobs are cleaned up in the background. */
const AFTER_PURGE_MS = 60_000;

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    count: { type: "string", default: "1000000" },
    steps: { type: "boolean", default: false },
    purge: { type: "boolean", default: false },
    mib: { type: "string", default: "512" },
    setup: { type: "string", default: "files" },
  },
});
const [executable = join(import.meta.dir, "../../dist/pico")] = positionals;
const count = Number(values.count);
const setup = SETUP_NAMES.find((name) => name === values.setup);
if (setup === undefined) throw new Error(`invalid --setup ${values.setup}: expected one of ${SETUP_NAMES.join(", ")}`);

for (const line of describeMachine("picomq/client")) console.log(line);
await using started = new AsyncDisposableStack();
const postgres = started.adopt(await startPostgres(), (server) => server.stop());
const minio = setup === "files" ? null : started.adopt(await startMinio(), (server) => server.stop());
const site = started.adopt(new Site({ executable, setup, limitBytes: Number(values.mib) * MIB, minio, postgres }), (opened) =>
  opened.close(),
);
/** A client would wait forever for a node that the kernel has killed. */
const killed = new AbortController();
const { signal } = killed;
const watch = (): void => void (site.wasKilled && killed.abort(new Error("the kernel has killed the node")));
started.adopt(setInterval(watch, WATCH_MS), clearInterval);

const rows = [["phase", "seconds", "peak MiB since the start", "streams"]];
/** The references of some jobs, by their bodies. */
const samples = new Map<number, string>();
let stepCount = 0;
let node: SiteNode = await site.startNode("limited");
await phase("send", send);
await phase("every job dies", letAllDie);
await phase("kill -9 and start", restart);
await phase("read dead jobs", () => checkSamples(() => ["started", "calling", "dead"]));
if (values.purge) {
  await phase("purge", async () => requireCount("purged", await queue().purge({ dead: true, signal })));
  await phase("clean up", () => Bun.sleep(AFTER_PURGE_MS));
} else {
  await phase("redrive and run", redrive);
  await phase("read results", () => checkSamples((id) => ["started", "calling", "dead", "started", id]));
}
console.log(renderTable(rows));

async function phase(name: string, run: () => Promise<void>): Promise<void> {
  const startedMs = performance.now();
  await run();
  signal.throwIfAborted();
  const seconds = (performance.now() - startedMs) / 1000;
  const streamCount = (await NodeMetrics.read(node.adminUrl)).value("pico_streams");
  const row = [name, seconds.toFixed(1), (site.peakBytes / MIB).toFixed(0), String(streamCount)];
  rows.push(row);
  console.error(row.join(", "));
}

async function send(): Promise<void> {
  const jobs = queue();
  await jobs.create({ attemptsMax: 1, leaseMs: 600_000 });
  const sendOne = async (id: number): Promise<void> => {
    const ref = await jobs.send(id, { output: true });
    if (id % Math.ceil(count / SAMPLES) === 0) samples.set(id, ref);
  };
  for (let first = 0; first < count; first += JOBS_PER_SEND) {
    await Promise.all(Array.from({ length: Math.min(JOBS_PER_SEND, count - first) }, (_, index) => sendOne(first + index)));
  }
}

async function letAllDie(): Promise<void> {
  const error = new Error("the payment service is down");
  await work(async (message) => {
    await message.report("calling");
    throw error;
  });
}

async function restart(): Promise<void> {
  await node.crash();
  site.peakBytes = 0;
  node = await site.startNode("limited");
  requireCount("dead", (await queue().describe({ signal })).dead);
}

async function redrive(): Promise<void> {
  requireCount("redriven", await queue().redrive({ signal }));
  let runCount = 0;
  await work((message) => {
    runCount += 1;
    return message.json();
  });
  requireCount("run again", runCount);
  if (values.steps) requireCount("charged", stepCount);
}

function work(handle: QueueHandler<number>): Promise<void> {
  const withStep: QueueHandler<number> = async (message) => {
    await message.step("charge", () => ++stepCount);
    return handle(message);
  };
  return queue().work(values.steps ? withStep : handle, { concurrency: WORKER_SLOTS, untilEmpty: true, onError: () => {}, signal });
}

/** An event stands for its value if it has one, and otherwise for its type. */
async function checkSamples(expectedOf: (id: number) => readonly unknown[]): Promise<void> {
  for (const [id, ref] of samples) {
    const response = await fetch(`${node.url}/_sys/queues/jobs/messages/${ref}/output?from=0`, { signal });
    const { events } = (await response.json()) as { events: { type: string; value?: unknown }[] };
    const found = events.map(({ type, value }) => value ?? type);
    if (!Bun.deepEquals(found, expectedOf(id))) throw new Error(`job ${id} has the events ${JSON.stringify(events)}`);
  }
}

function requireCount(what: string, found: number): void {
  signal.throwIfAborted();
  if (found !== count) throw new Error(`${found} of ${count} jobs were ${what}`);
}

function queue(): PicoQueue<number> {
  return new PicoClient({ url: node.url }).queue<number>("jobs");
}

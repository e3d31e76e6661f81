/**
 * Whether a day of results fits a node in a control group with a limit. It stores small results, ends the node with `kill -9`, starts it
 * again under the same limit, and checks a sample. It needs root, and exits with 1 if the kernel kills the node or a result is wrong.
 *
 *   bun bench/memory-limit/results.ts [--count 8640000] [--samples 2000] [--mib 512] [--setup files|bucket|bucket-wal] [EXECUTABLE]
 *
 * The default count is that of a day at 100 results a second, but the jobs run as fast as they can. `run.ts` explains the setups.
 */
import { join } from "node:path";
import { parseArgs } from "node:util";
import { startMinio } from "../../scripts/minio.ts";
import { startPostgres } from "../../scripts/postgres.ts";
import { PicoClient, type PicoQueue } from "../../src/client/index.ts";
import { MIB } from "../../src/lib/units.ts";
import { describeMachine } from "../lib/machine.ts";
import { NodeMetrics } from "../lib/node-metrics.ts";
import { renderTable } from "../lib/report.ts";
import { checkResult, storeResults } from "../queues/kept-results.ts";
import { SETUP_NAMES, Site, type SiteNode } from "./site.ts";

const PROGRESS_INTERVAL_MS = 30_000;

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    count: { type: "string", default: "8640000" },
    samples: { type: "string", default: "2000" },
    mib: { type: "string", default: "512" },
    setup: { type: "string", default: "files" },
  },
});
const [executable = join(import.meta.dir, "../../dist/pico")] = positionals;
const setup = SETUP_NAMES.find((name) => name === values.setup);
if (setup === undefined) throw new Error(`invalid --setup ${values.setup}: expected one of ${SETUP_NAMES.join(", ")}`);

for (const line of describeMachine("picomq/client")) console.log(line);
await using started = new AsyncDisposableStack();
const postgres = started.adopt(await startPostgres(), (server) => server.stop());
const minio = setup === "files" ? null : started.adopt(await startMinio(), (server) => server.stop());
const limitBytes = Number(values.mib) * MIB;
const site = started.adopt(new Site({ executable, setup, limitBytes, minio, postgres }), (opened) => opened.close());
try {
  console.log(renderTable([["measurement", "result"], ...(await measure())]));
} finally {
  if (site.wasKilled) console.error(`the kernel has killed the node, at a peak of ${peakMib()} MiB`);
}

async function measure(): Promise<string[][]> {
  const node = await site.startNode("limited");
  await queueOn(node).create();
  const fillStartedMs = performance.now();
  const options = { count: Number(values.count), sampleCount: Number(values.samples), onProgress: progressPrinter() };
  const samples = await storeResults(queueOn(node), options);
  const filled = [
    ["results", values.count],
    ["seconds to store them", secondsSince(fillStartedMs)],
    ["streams", String((await NodeMetrics.read(node.adminUrl)).value("pico_streams"))],
    ["peak MiB", peakMib()],
  ];

  await node.crash();
  site.peakBytes = 0;
  const restartedMs = performance.now();
  const queue = queueOn(await site.startNode("limited"));
  await queue.describe();
  const restartSeconds = secondsSince(restartedMs);
  for (const sample of samples) await checkResult(queue, sample);
  return [
    ...filled,
    ["seconds from kill -9 until the queue responds", restartSeconds],
    ["peak MiB of the restart and the reads", peakMib()],
    ["sampled results, all of them right", String(samples.length)],
  ];
}

/** The function that it returns also ends the fill if the node is dead, because a worker would wait for that forever. */
function progressPrinter(): (sentCount: number) => void {
  let printedAtMs = performance.now();
  return (sentCount) => {
    if (site.wasKilled) throw new Error(`the node has died after ${sentCount} jobs`);
    if (performance.now() - printedAtMs < PROGRESS_INTERVAL_MS) return;
    printedAtMs = performance.now();
    console.error(`${sentCount} jobs, peak ${peakMib()} MiB`);
  };
}

function queueOn({ url }: SiteNode): PicoQueue<number> {
  return new PicoClient({ url }).queue<number>("jobs");
}

function peakMib(): string {
  return (site.peakBytes / MIB).toFixed(0);
}

function secondsSince(startedMs: number): string {
  return ((performance.now() - startedMs) / 1000).toFixed(1);
}

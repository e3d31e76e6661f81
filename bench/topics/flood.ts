/**
 * Floods an elastic topic on real nodes, while a consumer group reads it.
 *
 *   bun bench/topics/flood.ts [--rate 400] [--source]
 *
 * One node gets `--rate` records per second, and then ten times as many. The topic splits, and two nodes are added. Later the load falls
 * back, and those nodes are drained, stopped and removed. At last the load falls further, so that the topic merges.
 * A run takes about three minutes, and `scripts/flood-chart.ts` draws it. `backfill/run.ts` floods nodes that cannot keep up.
 *
 * Exits with 1 unless the topic splits, spreads and merges, and the group gets every record once and in its key's order.
 */

import { parseArgs } from "node:util";
import type { NodesResponse } from "../../src/node/admin/schemas/cluster.ts";
import { fetchJson, LocalCluster } from "../lib/local-cluster.ts";
import { renderTable } from "../lib/report.ts";
import { sum } from "../lib/statistics.ts";
import { isReachedInTime, printChecks, WAIT_SECONDS_MAX } from "./checks.ts";
import { FloodClients } from "./flood-clients.ts";
import { FLOOD_RUN_FILE, type FloodPhase, type FloodRun, type FloodSample } from "./flood-run.ts";
import { configure, create, describe, jsonRequest } from "./requests.ts";

const NAME = "/orders";
const NODE_IDS = [1, 2, 3];
const ADDED_NODE_IDS = NODE_IDS.slice(1);
const FLOOD_FACTOR = 10;
/** A segment splits at this multiple of the normal load, so the flood needs at least `SEGMENTS_MIN` segments. */
const SPLIT_FACTOR = 1.5;
const SEGMENTS_MIN = Math.ceil(FLOOD_FACTOR / SPLIT_FACTOR);
/** The default of five minutes would outlast the run. */
const MERGE_AFTER_MS = 15_000;
/** At the end of the flood, the busiest node may have this multiple of an even share. */
const SHARE_MAX = 1.3;

const { values } = parseArgs({ options: { rate: { type: "string", default: "400" }, source: { type: "boolean", default: false } } });
const normalPerSec = Number(values.rate);
if (!(normalPerSec >= 1)) throw new Error(`invalid --rate "${values.rate}": expected a number of records per second`);
const splitRecordsPerSec = Math.ceil(normalPerSec * SPLIT_FACTOR);

await using cluster = await LocalCluster.start({ nodeCount: NODE_IDS.length, initialCount: 1, fromSource: values.source });
const { pico, admin } = cluster.first;
await create(pico, NAME, "1..64");
await configure(pico, NAME, { splitRecordsPerSec, mergeAfterMs: MERGE_AFTER_MS });
const startedMs = performance.now();
const phases: FloodPhase[] = [];
const samples: FloodSample[] = [];
await using clients = new FloodClients(pico, NAME, normalPerSec);

await runPhase("normal load", 10, () => setLoad(normalPerSec));
await runPhase("tenfold load", 40, () => setLoad(normalPerSec * FLOOD_FACTOR));
await runPhase("two nodes added", 50, addNodes);
await runPhase("normal load again", 15, () => setLoad(normalPerSec));
await runPhase("two nodes removed", 15, removeNodes);
// Evenly loaded neighbours merge only below a tenth of the split threshold, and the normal load keeps them above that.
await runPhase("a tenth of the load", 50, () => setLoad(normalPerSec / FLOOD_FACTOR));
await clients.stopProducers();
await sampleDuring(isReachedInTime(() => clients.order.delivered >= clients.counts.written));
await Bun.write(FLOOD_RUN_FILE, JSON.stringify({ splitRecordsPerSec, phases, samples } satisfies FloodRun));
printPhases();
process.exitCode = checkRun() ? 0 : 1;

function elapsedSeconds(): number {
  return (performance.now() - startedMs) / 1000;
}

async function runPhase(name: string, secondsMin: number, begin: () => void | Promise<void>): Promise<void> {
  phases.push({ name, fromSeconds: elapsedSeconds() });
  await sampleDuring(Promise.all([begin(), Bun.sleep(secondsMin * 1000)]));
}

function setLoad(recordsPerSec: number): void {
  clients.recordsPerSec = recordsPerSec;
}

async function addNodes(): Promise<void> {
  while (cluster.nodes.length < NODE_IDS.length) await cluster.addNode();
}

async function removeNodes(): Promise<void> {
  for (const id of ADDED_NODE_IDS) await fetchJson(`${admin}/admin/nodes/${id}`, jsonRequest("POST", { slots: 0 }));
  for (const id of ADDED_NODE_IDS) {
    const isDrained = await isReachedInTime(async () =>
      (await listNodes()).some(({ nodeId, openingCount }) => nodeId === id && openingCount === 0),
    );
    if (!isDrained) throw new Error(`node ${id} was not drained within ${WAIT_SECONDS_MAX} s`);
    await cluster.nodes[id - 1]?.server.stop();
    await fetchJson(`${admin}/admin/nodes/${id}`, { method: "DELETE" });
  }
}

async function listNodes(): Promise<(typeof NodesResponse.static)["nodes"]> {
  return (await fetchJson<typeof NodesResponse.static>(`${admin}/admin/nodes`)).nodes;
}

/** Takes a sample every second, and one when the work is done. */
async function sampleDuring(work: Promise<unknown>): Promise<void> {
  for (let isDone = false; !isDone; ) {
    isDone = await Promise.race([work.then(() => true), Bun.sleep(1000).then(() => false)]);
    const [layout, nodes] = await Promise.all([describe(pico, NAME), listNodes()]);
    samples.push({
      atSeconds: elapsedSeconds(),
      offeredPerSec: clients.recordsPerSec,
      nodeRates: NODE_IDS.map((id) => nodes.find(({ nodeId }) => nodeId === id)?.appendRecordsPerSec ?? 0),
      segmentCount: layout.segments.length,
      ...clients.takeWorstLag(),
    });
  }
}

function printPhases(): void {
  const rows = phases.map(({ name, fromSeconds }, index) => {
    const toSeconds = phases[index + 1]?.fromSeconds ?? Number.POSITIVE_INFINITY;
    const own = samples.filter(({ atSeconds }) => fromSeconds < atSeconds && atSeconds <= toSeconds);
    return [
      name,
      String(own.at(-1)?.segmentCount),
      own.at(-1)?.nodeRates.map(Math.round).join(", ") ?? "",
      Math.max(...own.map(({ lagMs }) => lagMs)).toFixed(0),
      String(Math.max(...own.map(({ lagRecords }) => lagRecords))),
    ];
  });
  console.log(renderTable([["phase", "segments at its end", "records/s on each node", "worst lag, ms", "worst lag, records"], ...rows]));
}

/** Prints each check, and returns whether all have passed. */
function checkRun(): boolean {
  const { written, batches } = clients.counts;
  const { delivered, repeated, outOfOrder } = clients.order;
  const floodRates = samples.findLast(({ offeredPerSec }) => offeredPerSec > normalPerSec)?.nodeRates ?? [];
  const topShare = (Math.max(...floodRates) * floodRates.length) / sum(floodRates);
  const mostSegments = Math.max(...samples.map(({ segmentCount }) => segmentCount));
  const lastSegments = samples.at(-1)?.segmentCount ?? mostSegments;
  const checks = [
    { hasPassed: mostSegments >= SEGMENTS_MIN, text: `the topic split into ${mostSegments} segments` },
    { hasPassed: topShare <= SHARE_MAX, text: `the busiest node had ${topShare.toFixed(2)} times an even share of the flood` },
    { hasPassed: lastSegments < mostSegments, text: `the topic merged into ${lastSegments} segments` },
    { hasPassed: delivered === written, text: `the group got ${delivered} of ${written} records, which were sent in ${batches} batches` },
    { hasPassed: repeated === 0 && outOfOrder === 0, text: `${repeated} records were repeated, and ${outOfOrder} were out of order` },
  ];
  return printChecks(checks, clients.errors);
}

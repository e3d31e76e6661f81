/**
 * Measures what idle groups and Durable Streams subscriptions cost a node's appends. Needs `wrk`.
 *
 *   bun bench/groups/idle.ts [--groups 10000] [--subscriptions 1000] [--consumers 0] [--rounds 40] [--seconds 1] [--source]
 *
 * Every variant has its own node, and a count of 0 skips it. The load is appends of 100 B over Durable Streams, from 64 connections to
 * 64 streams. The nodes take turns within each round, and a ratio is the median of the ratios within rounds. A second node without
 * groups or subscriptions shows the noise. All rounds must fit into five minutes, the longest session of a member.
 *
 * `--consumers` adds groups whose members are real clients. Their heartbeats use CPU during every node's turn, so run it separately, and
 * compare CPU times rather than rates. Each holds two connections, and together they should use less than half of the ephemeral ports.
 *
 * Exits with 1 if a variant misses the goal.
 */
import { parseArgs } from "node:util";
import { MIB } from "../../src/lib/units.ts";
import { type BenchNode, LocalCluster } from "../lib/local-cluster.ts";
import { renderTable } from "../lib/report.ts";
import { makeTempDirectory, removeDirectory } from "../lib/server-process.ts";
import { median, ratio, spread } from "../lib/statistics.ts";
import { createStream } from "../lib/stream-client.ts";
import { runWrk, type WrkResult } from "../lib/wrk.ts";
import { assertStillJoined, createEmptyGroups, createJoinedGroups, createSubscriptions, LOADED_PATHS } from "./idle-state.ts";
import { startWaitingConsumers } from "./waiting-consumers.ts";

const RECORD_BYTES = 100;
const WARM_UP_SECONDS = 3;
/** The time from the end of the setup until the nodes count as resting. */
const SETTLE_MS = 5000;
/** A whole number of heartbeat intervals. */
const REST_SECONDS = 20;
const RATIO_GOAL = 0.95;

interface Variant {
  readonly label: string;
  /** Absent for a node that has only the loaded streams. */
  readonly prepare?: (node: BenchNode) => Promise<void>;
  /** Runs after the last round. */
  readonly verify?: (node: BenchNode) => Promise<void>;
}

interface Target extends Variant {
  readonly node: BenchNode;
  /** One value per round. */
  readonly appendsPerSec: number[];
  readonly cpuMicrosecondsPerAppend: number[];
  readonly residentBytes: number[];
}

interface Rest {
  /** As a percentage of one core. */
  readonly cpuPercentage: number;
  readonly residentBytes: number;
}

const { values } = parseArgs({
  options: {
    groups: { type: "string", default: "10000" },
    subscriptions: { type: "string", default: "1000" },
    consumers: { type: "string", default: "0" },
    rounds: { type: "string", default: "40" },
    seconds: { type: "string", default: "1" },
    source: { type: "boolean", default: false },
  },
});
await using stack = new AsyncDisposableStack();
const directory = stack.adopt(makeTempDirectory(), removeDirectory);
const plain = await start({ label: "nothing" });
const targets = [plain];
for (const variant of listVariants()) targets.push(await start(variant));
await Bun.sleep(SETTLE_MS);
const rests = await Promise.all(targets.map(({ node }) => measureRest(node)));
for (const { node } of targets) await load(node, WARM_UP_SECONDS);
for (let round = 0; round < Number(values.rounds); round++) {
  // A node keeps uploading after its turn, which slows the next one down, so the order is shuffled.
  const turns = targets.map((target) => ({ target, rank: Math.random() })).sort((left, right) => left.rank - right.rank);
  for (const { target } of turns) await measure(target);
}
for (const { node, verify } of targets) await verify?.(node);
process.exitCode = report() ? 0 : 1;

function listVariants(): Variant[] {
  const [groupCount, subscriptionCount, consumerCount] = [Number(values.groups), Number(values.subscriptions), Number(values.consumers)];
  const variants: Variant[] = [{ label: "nothing, second node" }];
  if (subscriptionCount > 0) {
    variants.push({ label: `${subscriptionCount} subscriptions`, prepare: (node) => createSubscriptions(node, subscriptionCount) });
  }
  if (consumerCount > 0) {
    const prepare = async ({ pico }: BenchNode): Promise<void> => void stack.use(await startWaitingConsumers(pico, consumerCount));
    variants.push({ label: `${consumerCount} groups with a waiting consumer`, prepare });
  }
  // These come last, because their sessions start to run out.
  if (groupCount > 0) {
    variants.push(
      { label: `${groupCount} groups without members`, prepare: (node) => createEmptyGroups(node, groupCount) },
      { label: `${groupCount} groups with a member`, prepare: (node) => createJoinedGroups(node, groupCount), verify: assertStillJoined },
    );
  }
  return variants;
}

async function start(variant: Variant): Promise<Target> {
  const { first: node } = stack.use(await LocalCluster.start({ nodeCount: 1, fromSource: values.source }));
  for (const path of LOADED_PATHS) {
    await createStream({ url: node.durableStreams, protocol: "durableStreams" }, path, "application/octet-stream");
  }
  await variant.prepare?.(node);
  return { ...variant, node, appendsPerSec: [], cpuMicrosecondsPerAppend: [], residentBytes: [] };
}

async function measureRest({ server }: BenchNode): Promise<Rest> {
  const cpuBefore = server.cpuSeconds();
  await Bun.sleep(REST_SECONDS * 1000);
  return { cpuPercentage: (100 * (server.cpuSeconds() - cpuBefore)) / REST_SECONDS, residentBytes: server.residentBytes() };
}

async function measure({ node, appendsPerSec, cpuMicrosecondsPerAppend, residentBytes }: Target): Promise<void> {
  const cpuBefore = node.server.cpuSeconds();
  const { requests, seconds } = await load(node, Number(values.seconds));
  appendsPerSec.push(requests / seconds);
  cpuMicrosecondsPerAppend.push(((node.server.cpuSeconds() - cpuBefore) * 1e6) / requests);
  residentBytes.push(node.server.residentBytes());
}

function load({ durableStreams: url }: BenchNode, seconds: number): Promise<WrkResult> {
  const connections = LOADED_PATHS.length;
  return runWrk({ url, directory, method: "POST", paths: LOADED_PATHS, bodyBytes: RECORD_BYTES, connections, seconds });
}

/** Prints the results, and returns whether the goal was met. */
function report(): boolean {
  const rows = targets.map(({ label, appendsPerSec, cpuMicrosecondsPerAppend, residentBytes }, at) => [
    label,
    median(appendsPerSec).toFixed(0),
    `${Math.round(spread(appendsPerSec) * 100)} %`,
    ratio(appendsPerSec, plain.appendsPerSec).toFixed(2),
    median(cpuMicrosecondsPerAppend).toFixed(1),
    ratio(cpuMicrosecondsPerAppend, plain.cpuMicrosecondsPerAppend).toFixed(2),
    `${rests[at]?.cpuPercentage.toFixed(1)} %`,
    ((rests[at]?.residentBytes ?? Number.NaN) / MIB).toFixed(0),
    (median(residentBytes) / MIB).toFixed(0),
  ]);
  const columns = ["node has", "appends/s", "±", "ratio", "CPU µs/append", "ratio", "CPU at rest", "MiB at rest", "MiB under load"];
  console.log(renderTable([columns, ...rows]));
  return targets.every(({ prepare, appendsPerSec }) => prepare === undefined || ratio(appendsPerSec, plain.appendsPerSec) >= RATIO_GOAL);
}

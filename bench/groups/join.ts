/**
 * Measures how soon a joining member gets work, and whether the other members keep reading meanwhile.
 *
 *   bun bench/groups/join.ts [--rounds 100] [--nodes 1] [--source]
 *
 * Three members follow a topic of 12 partitions, each of which gets a record every 25 ms. In each round a fourth member joins, reads
 * its share and leaves. A step's gap is the longest time between two batches of a partition that stayed with its member; periods
 * without a change give the same figure for comparison. Exits with 1 if a join misses the goal, or a record is repeated or skipped.
 */
import { parseArgs } from "node:util";
import { PicoClient } from "../../src/client/index.ts";
import { eventually } from "../../test/e2e/cluster/eventually.ts";
import { LocalCluster } from "../lib/local-cluster.ts";
import { renderTable } from "../lib/report.ts";
import { percentile } from "../lib/statistics.ts";
import { Deliveries, type Period } from "./deliveries.ts";
import { BenchMember, type MemberOptions } from "./member.ts";
import { PacedWriter } from "./paced-writer.ts";

const TOPIC = "/orders";
const PARTITION_COUNT = 12;
const STANDING_MEMBERS = 3;
const SHARE = PARTITION_COUNT / (STANDING_MEMBERS + 1);
const GOAL_MS = 500;
const WARM_UP_MS = 2000;
/** Every step ends with this time, so that its gap includes late effects. */
const REST_MS = 150;

interface Round {
  readonly firstBatchMs: number;
  /** Until the member has had a batch from each partition of its share. */
  readonly wholeShareMs: number;
  readonly steady: Period;
  readonly join: Period;
  readonly leave: Period;
}

const { values } = parseArgs({
  options: {
    rounds: { type: "string", default: "100" },
    nodes: { type: "string", default: "1" },
    source: { type: "boolean", default: false },
  },
});
const deliveries = new Deliveries();
process.exitCode = report(await measure()) ? 0 : 1;

async function measure(): Promise<Round[]> {
  await using stack = new AsyncDisposableStack();
  const cluster = stack.use(await LocalCluster.start({ nodeCount: Number(values.nodes), fromSource: values.source }));
  const options: MemberOptions = { url: cluster.first.pico, group: "workers", topic: TOPIC, deliveries };
  const topic = new PicoClient({ url: options.url }).topic(TOPIC);
  await topic.create({ partitions: PARTITION_COUNT });
  const writer = stack.use(new PacedWriter(topic, PARTITION_COUNT));
  for (let count = 0; count < STANDING_MEMBERS; count++) stack.use(new BenchMember(options));
  await Bun.sleep(WARM_UP_MS);
  await untilAllAreRead();
  const rounds: Round[] = [];
  while (rounds.length < Number(values.rounds)) rounds.push(await runRound(options));
  await untilAllAreRead();
  if (writer.failedCount > 0) throw new Error(`${writer.failedCount} appends failed`);
  return rounds;
}

async function runRound(options: MemberOptions): Promise<Round> {
  const steady = await timeStep(untilAllAreRead);
  // A gap that the join causes must not overlap the period without a change.
  await untilAllAreRead();
  await using stack = new AsyncDisposableStack();
  const startedMs = performance.now();
  const { firstBatchMs } = stack.use(new BenchMember(options));
  const join = await timeStep(() => eventually("the new member reads its share", async () => firstBatchMs.size >= SHARE));
  const leave = await timeStep(() => stack.disposeAsync().then(untilAllAreRead));
  const delays = [...firstBatchMs.values()].map((atMs) => atMs - startedMs);
  return { firstBatchMs: Math.min(...delays), wholeShareMs: Math.max(...delays), steady, join, leave };
}

async function timeStep(step: () => Promise<void>): Promise<Period> {
  const startMs = performance.now();
  await step();
  await Bun.sleep(REST_MS);
  return { startMs, endMs: performance.now() };
}

function untilAllAreRead(): Promise<void> {
  const nowMs = performance.now();
  return eventually("every partition is read", async () => deliveries.firstSentAfter(nowMs).size === PARTITION_COUNT);
}

/** Prints the results, and returns whether the goals were met. */
function report(rounds: readonly Round[]): boolean {
  const row = (label: string, pick: (round: Round) => number): string[] => [
    label,
    ...[0.5, 0.99, 1].map((fraction) => `${percentile(rounds.map(pick), fraction).toFixed(0)} ms`),
  ];
  const gapOf = (period: Period): number => Math.max(...deliveries.gapsOfKeptUnits(period).values());
  console.log(
    renderTable([
      [`${rounds.length} rounds`, "p50", "p99", "max"],
      row("from the join until the first batch", ({ firstBatchMs }) => firstBatchMs),
      row("until a batch from each partition of the share", ({ wholeShareMs }) => wholeShareMs),
      row("gap on kept partitions, no change", ({ steady }) => gapOf(steady)),
      row("gap on kept partitions, join", ({ join }) => gapOf(join)),
      row("gap on kept partitions, leave", ({ leave }) => gapOf(leave)),
    ]),
  );
  const keptMin = Math.min(...rounds.map(({ join }) => deliveries.gapsOfKeptUnits(join).size));
  console.log(`every join left at least ${keptMin} of ${PARTITION_COUNT} partitions with their members`);
  console.log(`${deliveries.recordCount} records; ${deliveries.misplacedCount} batches repeated or skipped records`);
  return deliveries.misplacedCount === 0 && rounds.every(({ firstBatchMs }) => firstBatchMs <= GOAL_MS);
}

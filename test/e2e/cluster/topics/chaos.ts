/**
 * Runs three nodes on a real Postgres and MinIO, with keyed idempotent producers and topic-wide readers on an elastic topic and a
 * partitioned one. Segments are split, merged, added and moved throughout, while nodes are killed, paused and restarted.
 *
 *   bun test/e2e/cluster/topics/chaos.ts [--seconds N] [--seed N]
 *
 * Every reader must get each acknowledged record exactly once, and each key of the elastic topic in order. A run lasts until each
 * kind of fault has occurred, even if that takes longer than `--seconds`. Pauses are printed, but have no limit short of a hang.
 */
import { parseArgs } from "node:util";
import { eventually } from "../../../support/eventually.ts";
import { SeededRandom } from "../../../support/seeded-random.ts";
import { CHAOS_FLAGS, type ChaosRun, runChaos, unexpectedErrors } from "../chaos-run.ts";
import { describeTimes } from "../describe-times.ts";
import type { PostgresCluster } from "../postgres-cluster.ts";
import { problemsOf } from "../problems-of.ts";
import { FAULTS, NodeFaults } from "./node-faults.ts";
import { Operator, SEGMENTS_MAX } from "./operator.ts";
import { TopicLoad } from "./topic-load.ts";
import { settingsRequest, TopicRequests } from "./topic-requests.ts";

const NAMES = { elastic: "/elastic", partitioned: "/partitioned" };
/** Low enough for the nodes to split and merge by themselves as well. */
const POLICY = { splitRecordsPerSec: 50, splitAfterMs: 1000, mergeAfterMs: 1000 };
const FIRST_PARTITIONS = 2;
const CALM_MS_MAX = 2000;
const PROGRESS_MS_MAX = 120_000;

const { values: flags } = parseArgs({ options: CHAOS_FLAGS });
/** With frequent uploads, a new owner finds the producers' marks in data objects as well as in the WAL. */
const flagsOf = (nodeId: number) => ["--wal-upload-interval-ms", "3000", "--routing", nodeId === 3 ? "proxy" : "redirect"];

process.exit(await runChaos({ title: "topic chaos:", flags, flagsOf }, run));

async function run({ cluster, verdicts, seconds, seed }: ChaosRun): Promise<void> {
  const ports = cluster.portsFrom(1);
  using elastic = new TopicRequests(ports, NAMES.elastic);
  using partitioned = new TopicRequests(ports, NAMES.partitioned);
  await elastic.create({ "pico-segments": `1..${SEGMENTS_MAX}` });
  await elastic.send(settingsRequest(elastic.name, POLICY), 200);
  await partitioned.create({ "pico-partitions": String(FIRST_PARTITIONS) });
  const loads = [
    new TopicLoad({ ports, name: NAMES.elastic, httpProducers: 6, isGrowing: false, seed }),
    new TopicLoad({ ports, name: NAMES.partitioned, httpProducers: 2, isGrowing: true, seed }),
  ];
  const operator = new Operator(cluster, new SeededRandom(seed + 1), NAMES);
  const faults = new NodeFaults(cluster, new SeededRandom(seed + 2));
  const scenario = { cluster, loads, operator, faults, random: new SeededRandom(seed + 3) };
  verdicts.judge("the cluster recovers from each fault", await problemsOf(() => injectFaults(scenario, seconds)));
  await operator.stop();
  verdicts.judge("reshapes and moves got only valid responses", operator.problems);
  for (const load of loads) {
    const { name } = load.options;
    await load.stop();
    verdicts.judge(`${name}: producers and live readers saw each record once`, load.problems);
    verdicts.judge(`${name}: all records are readable through each node`, await problemsOf(() => verify(cluster, load)));
    console.log(`${name}: ${load.ledger.acknowledgedCount} records; a batch waited ${describeTimes(load.waitsMs)}`);
  }
  // A split uses two ids and adds a segment; a merge uses one id and removes a segment.
  const { segments } = await elastic.layout();
  const splits = (Math.max(...segments.map(({ id }) => id)) + segments.length - 1) / 3;
  const growths = (await partitioned.layout()).segments.length - FIRST_PARTITIONS;
  console.log(`${splits} splits, ${splits - segments.length + 1} merges, ${growths} growths, ${operator.moveCount} accepted moves`);
  console.log(`faults: ${[...faults.counts].map(([fault, count]) => `${fault}: ${count}`).join(", ")}`);
  verdicts.judge("the nodes logged no unexpected errors", unexpectedErrors(cluster));
}

interface Scenario {
  readonly cluster: PostgresCluster;
  readonly loads: readonly TopicLoad[];
  readonly operator: Operator;
  readonly faults: NodeFaults;
  readonly random: SeededRandom;
}

async function injectFaults(scenario: Scenario, seconds: number): Promise<readonly string[]> {
  const { cluster, faults, random } = scenario;
  const endMs = performance.now() + seconds * 1000;
  await untilProgress(scenario);
  for (let round = 0; round < FAULTS.length || performance.now() < endMs; round++) {
    await Bun.sleep(random.below(CALM_MS_MAX));
    await faults.restartFenced();
    await faults.inject(FAULTS[round] ?? random.pick(FAULTS), 1 + random.below(cluster.nodes.length));
    await untilProgress(scenario);
  }
  return [];
}

/** Waits for a reshape, a move and an acknowledgement for each producer. Throws if a client has failed. */
async function untilProgress({ loads, operator, faults }: Scenario): Promise<void> {
  const sinceMs = performance.now();
  const { reshapeCount, moveCount } = operator;
  const hasProgressed = async () => {
    if ([operator, ...loads].some(({ problems }) => problems.length > 0)) throw new Error("the run ended early, because a client failed");
    await faults.restartFenced();
    return (
      operator.reshapeCount > reshapeCount && operator.moveCount > moveCount && loads.every((load) => load.isAcknowledgedSince(sinceMs))
    );
  };
  await eventually("appends, reshapes and moves continue", hasProgressed, PROGRESS_MS_MAX);
}

async function verify(cluster: PostgresCluster, { options, ledger }: TopicLoad): Promise<readonly string[]> {
  for (const at of cluster.nodes.keys()) {
    using topic = new TopicRequests(cluster.portsFrom(at + 1), options.name);
    const startedMs = performance.now();
    await topic.verify(ledger, !options.isGrowing);
    console.log(`${options.name}: read whole through node ${at + 1} in ${Math.round(performance.now() - startedMs)} ms`);
  }
  return [];
}

/**
 * Kills a group's coordinator with SIGKILL, and measures how soon the group reads and commits again.
 *
 *   bun bench/groups/failover.ts [--rounds 10] [--source]
 *
 * Each round starts three nodes on a real Postgres and MinIO. Two members follow a topic of 6 partitions, each of which gets a record
 * every 25 ms. The members connect to the nodes that survive, because a client has one URL. The killed node stays down. Times count from
 * the kill, until every partition has delivered a record that was sent after it, and until the group's offsets include those records.
 * Exits with 1 if a round misses the goal, or a record is repeated or skipped.
 */
import { parseArgs } from "node:util";
import { buildMinio, startMinio } from "../../scripts/minio.ts";
import { startPostgres } from "../../scripts/postgres.ts";
import { type GroupOffset, isStreamError, PicoClient, type PicoGroup } from "../../src/client/index.ts";
import { eventually } from "../../test/e2e/cluster/eventually.ts";
import { EXECUTABLE, SOURCES } from "../../test/e2e/cluster/node-process.ts";
import { PostgresCluster } from "../../test/e2e/cluster/postgres-cluster.ts";
import type { TestNode } from "../../test/e2e/cluster/test-node.ts";
import { renderTable } from "../lib/report.ts";
import { median, sum } from "../lib/statistics.ts";
import { Deliveries } from "./deliveries.ts";
import { BenchMember } from "./member.ts";
import { PacedWriter } from "./paced-writer.ts";

const GROUP = "workers";
const TOPIC = "/orders";
const PARTITION_COUNT = 6;
const GOAL_MS = 10_000;
const WARM_UP_MS = 2000;
/** A random part of this is added to the warm-up, so that the kill is not in step with the nodes' heartbeats. */
const JITTER_MS = 2000;
const RECOVERY_MS_MAX = 60_000;

interface Round {
  /** The number of partitions that the killed node owned. */
  readonly lostPartitions: number;
  readonly readMs: number;
  readonly committedMs: number;
  /** The longest time between two batches of a partition on a surviving node. */
  readonly survivorGapMs: number;
  readonly deliveries: Deliveries;
}

const { values } = parseArgs({
  options: {
    rounds: { type: "string", default: "10" },
    source: { type: "boolean", default: false },
  },
});
await buildMinio();
const rounds: Round[] = [];
while (rounds.length < Number(values.rounds)) rounds.push(await runOnNewCluster());
process.exitCode = report() ? 0 : 1;

async function runOnNewCluster(): Promise<Round> {
  await using stack = new AsyncDisposableStack();
  const minio = stack.adopt(await startMinio(), (server) => server.stop());
  const database = stack.adopt(await startPostgres(), (server) => server.stop());
  const stores = { metadata: database.url(), storage: minio.uri("/groups"), environment: minio.environment };
  return await runRound(stack.use(await PostgresCluster.start({ ...stores, program: values.source ? SOURCES : EXECUTABLE })));
}

async function runRound(cluster: PostgresCluster): Promise<Round> {
  const setup = new PicoClient({ url: urlOf(cluster.node(1)) });
  await setup.topic(TOPIC).create({ partitions: PARTITION_COUNT });
  // This creates the group, so that its coordinator is known before the members choose their nodes.
  await setup.group(GROUP).reset({ to: "start", names: [TOPIC] });
  const coordinatorId = await findCoordinator(cluster);
  const urls = cluster.nodes.filter((node) => node !== cluster.node(coordinatorId)).map(urlOf);
  // Without retries, so that no backoff of the observer counts towards the outage.
  const observer = new PicoClient({ url: urls[0] ?? "", retry: { attemptsMax: 1 } });
  const deliveries = new Deliveries();
  await using stack = new AsyncDisposableStack();
  stack.use(new PacedWriter(observer.topic(TOPIC), PARTITION_COUNT));
  for (const url of urls) stack.use(new BenchMember({ url, group: GROUP, topic: TOPIC, deliveries }));
  await Bun.sleep(WARM_UP_MS + Math.random() * JITTER_MS);
  await untilCommitted(observer.group(GROUP), deliveries, performance.now());
  const { segments } = await setup.topic(TOPIC).describe();
  const surviving = segments.filter(({ owner }) => owner !== coordinatorId).map(({ id }) => `${TOPIC}?partition=${id}`);
  if ((await findCoordinator(cluster)) !== coordinatorId) throw new Error("the coordinator moved before the kill");

  const startMs = performance.now();
  await cluster.node(coordinatorId).process.kill();
  const exitedMs = performance.now();
  await untilCommitted(observer.group(GROUP), deliveries, exitedMs);
  const endMs = performance.now();
  await untilCommitted(observer.group(GROUP), deliveries, endMs);
  const gaps = deliveries.gapsOfKeptUnits({ startMs, endMs });
  return {
    lostPartitions: PARTITION_COUNT - surviving.length,
    readMs: Math.max(...[...deliveries.firstSentAfter(exitedMs).values()].map(({ atMs }) => atMs)) - startMs,
    committedMs: endMs - startMs,
    survivorGapMs: Math.max(...surviving.map((unit) => gaps.get(unit) ?? Number.NaN)),
    deliveries,
  };
}

/** Waits until the members have committed, in every partition, a record that was sent after `sentMs`. */
function untilCommitted(group: PicoGroup, deliveries: Deliveries, sentMs: number): Promise<void> {
  const isCommitted = async (): Promise<boolean> => {
    const firsts = [...deliveries.firstSentAfter(sentMs)];
    if (firsts.length < PARTITION_COUNT) return false;
    const offsets = await group.offsets().catch((error: unknown): Record<string, GroupOffset> => {
      if (isStreamError(error) && error.isRetryable) return {};
      throw error;
    });
    return firsts.every(([unit, { next }]) => (offsets[unit]?.position ?? 0) >= next);
  };
  return eventually("the group commits new records of every partition", isCommitted, RECOVERY_MS_MAX);
}

/** Returns the id of the node that describes the group without a redirect. */
async function findCoordinator({ nodes }: PostgresCluster): Promise<number> {
  for (const [at, node] of nodes.entries()) {
    if ((await node.send({ method: "GET", path: `/_groups/${GROUP}` })).status === 200) return at + 1;
  }
  throw new Error("no node coordinates the group");
}

function urlOf({ ports }: TestNode): string {
  return `http://127.0.0.1:${ports.pico}`;
}

/** Prints the results, and returns whether the goals were met. */
function report(): boolean {
  const row = (label: string, pick: (round: Round) => number): string[] => {
    const all = rounds.map(pick);
    return [label, ...[Math.min(...all), median(all), Math.max(...all)].map((value) => value.toFixed(0))];
  };
  console.log(
    renderTable([
      [`${rounds.length} kills`, "min", "median", "max"],
      row("partitions on the killed node", ({ lostPartitions }) => lostPartitions),
      row("until every partition is read again, ms", ({ readMs }) => readMs),
      row("until every partition is committed again, ms", ({ committedMs }) => committedMs),
      row("gap on the partitions of other nodes, ms", ({ survivorGapMs }) => survivorGapMs),
    ]),
  );
  const misplacedCount = sum(rounds.map(({ deliveries }) => deliveries.misplacedCount));
  console.log(
    `${sum(rounds.map(({ deliveries }) => deliveries.recordCount))} records; ${misplacedCount} batches repeated or skipped records`,
  );
  return misplacedCount === 0 && rounds.every(({ committedMs }) => committedMs <= GOAL_MS);
}

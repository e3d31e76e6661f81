/**
 * Stalls, cut connections, restarts of the database and a flood must cause no failover. Three nodes run with `--wal meta` under a steady
 * load, and the requests that fail are counted for each fault.
 *
 *   bun test/e2e/cluster/false-failovers/run.ts [--faults A,B] [--rounds N] [EXECUTABLE...]
 *
 * Each executable gets its own cluster, and they get each fault at the same time. The run fails if a node is fenced, a read is stale, an
 * acknowledged record is lost, or a call fails that our client retries. `--rounds` limits how often a fault is injected.
 */
import { resolve } from "node:path";
import { parseArgs } from "node:util";
import { isMinioThere } from "../../../../scripts/minio.ts";
import { isPostgresThere } from "../../../../scripts/postgres.ts";
import { closeWithoutMinio } from "../../../support/minio-suite.ts";
import { closeWithoutPostgres } from "../../../support/postgres-suite.ts";
import { SuiteVerdicts } from "../../../support/test-report.ts";
import type { PostgresCluster } from "../postgres-cluster.ts";
import { program as programUnderTest } from "../test-node.ts";
import { FAULTS, type Fault } from "./faults.ts";
import { type Stage, startStage } from "./stage.ts";
import { type LoadResult, REQUEST_KINDS, type RequestKind } from "./steady-load.ts";

/** Until the nodes have seen each other's heartbeats. */
const WARM_UP_MS = 2000;
/** The time after each outage, so that two do not add up to a failover timeout. Up to a quarter is added at random. */
const REST_MS = 1000;
const RESTART_MS_MAX = 90_000;
const RETRIED_KINDS: readonly RequestKind[] = ["producer", "read"];

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    faults: { type: "string", default: FAULTS.map(({ name }) => name).join() },
    rounds: { type: "string", default: "Infinity" },
  },
});
if (!(Number(values.rounds) >= 1)) throw new Error(`invalid --rounds ${values.rounds}: expected a number above 0`);
const faults = values.faults.split(",").map(findFault);
const programs = positionals.length === 0 ? [programUnderTest] : positionals.map((path) => [resolve(path)]);
const verdicts = new SuiteVerdicts();
const rows: Record<string, string | number>[] = [];

process.exit(await main());

function findFault(name: string): Fault {
  const fault = FAULTS.find((each) => each.name === name);
  if (fault === undefined) throw new Error(`invalid fault "${name}": expected one of ${FAULTS.map((each) => each.name).join(", ")}`);
  return fault;
}

async function main(): Promise<number> {
  if (!isMinioThere()) return closeWithoutMinio();
  if (!isPostgresThere()) return closeWithoutPostgres();
  for (const [at, [path]] of programs.entries()) console.log(`executable ${at + 1}: ${path}`);
  for (const [isPooled, group] of Map.groupBy(faults, (fault) => fault.isPooled === true)) await runFaults(group, isPooled);
  console.log("\nRequests sent of each kind, and how many of them failed:");
  console.table(rows);
  return verdicts.close();
}

async function runFaults(group: readonly Fault[], isPooled: boolean): Promise<void> {
  await using stack = new AsyncDisposableStack();
  const stages: Stage[] = [];
  for (const program of programs) stages.push(stack.use(await startStage(program, isPooled)));
  await Promise.all(stages.map(({ load }) => load.during(() => Bun.sleep(WARM_UP_MS))));
  const failedBefore = verdicts.failed;
  for (const fault of group) {
    const runs = stages.map((stage, at) => () => runFault(fault, stage, at + 1));
    if (fault.isExclusive === true) for (const run of runs) rows.push(await run());
    else rows.push(...(await Promise.all(runs.map((run) => run()))));
  }
  for (const [at, { load, cluster }] of stages.entries()) {
    verdicts.judge(`executable ${at + 1} shows every acknowledged record`, [...load.staleReads, ...(await load.findLosses())]);
    if (verdicts.failed > failedBefore) console.log(`logs of executable ${at + 1} are kept in ${cluster.keepLogs()}`);
  }
}

/** Returns its row of the table. */
async function runFault(fault: Fault, stage: Stage, executable: number): Promise<Record<string, string | number>> {
  const { cluster, load } = stage;
  const rounds = Math.min(fault.rounds, Number(values.rounds));
  const startedAtMs = Date.now();
  const fenced = new Set<string>();
  const exits: string[] = [];
  const result = await load.during(async () => {
    for (let round = 0; round < rounds; round++) {
      await fault.inject(stage, 1 + (round % cluster.nodes.length));
      await load.untilServed();
      await Bun.sleep(REST_MS * (1 + Math.random() / 4));
      exits.push(...(await restartExited(cluster)));
      for (const registration of await fencedSince(cluster, startedAtMs)) fenced.add(registration);
    }
  });
  const title = `${fault.name}, executable ${executable}`;
  printFailures(title, result);
  const unretried = result.failures.filter(({ kind }) => RETRIED_KINDS.includes(kind)).map(({ kind, reason }) => `${kind}: ${reason}`);
  verdicts.judge(title, [...[...fenced].map((registration) => `${registration} was fenced`), ...exits, ...new Set(unretried)]);
  const counts = REQUEST_KINDS.map((kind) => [kind, result.failures.filter((failure) => failure.kind === kind).length]);
  return {
    fault: `${rounds} × ${fault.name}`,
    executable,
    fences: fenced.size,
    sent: result.sentCount,
    ...Object.fromEntries(counts),
    "slowest, ms": Math.round(result.slowestMs),
  };
}

async function fencedSince(cluster: PostgresCluster, sinceMs: number): Promise<string[]> {
  // A node that was just fenced may be exiting, but then the others have seen it.
  const seen = await Promise.allSettled(cluster.nodes.map((_, at) => cluster.failoversSeenBy(at + 1)));
  return seen
    .flatMap((result) => (result.status === "fulfilled" ? result.value : []))
    .filter(({ fencedAtMs }) => fencedAtMs >= sinceMs)
    .map(({ nodeId, nodeEpoch }) => `node ${nodeId} with epoch ${nodeEpoch}`);
}

/** Returns a description of each exit. */
async function restartExited(cluster: PostgresCluster): Promise<string[]> {
  const exits: string[] = [];
  for (const [at, { process }] of cluster.nodes.entries()) {
    if (!process.hasExited) continue;
    exits.push(`node ${at + 1} exited: ${process.logTail().slice(-300)}`);
    await cluster.spawn(at + 1).ready(RESTART_MS_MAX);
  }
  return exits;
}

function printFailures(title: string, { failures }: LoadResult): void {
  console.log(`${title}: ${failures.length} requests failed`);
  const groups = Map.groupBy(failures, ({ kind, reason }) => `${kind}: ${reason}`);
  for (const [description, { length }] of groups) console.log(`  ${length} × ${description}`);
}

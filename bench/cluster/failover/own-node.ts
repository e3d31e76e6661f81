/**
 * How long a client pauses when the node whose address it was given is killed or frozen, next to a client of a surviving node. Three nodes
 * run with `--wal meta` on a real Postgres and MinIO, without a load balancer. Needs Python.
 *
 *   bun bench/cluster/failover/own-node.ts [--faults kill,freeze] [--owners lost,surviving] [--rounds 5] [EXECUTABLE]
 *
 * `--owners` says which node owns all streams and queues. If that is the lost one, both clients wait for the failover. Otherwise, the whole
 * pause is the time that a client takes to leave its node.
 *
 * Each round has new clients with their default settings. A pause is the longest time in which no record reached the live reader, or no job
 * its handler. Exits with 1 if anything acknowledged is lost, or if a kill's median pauses differ by more than half a second.
 */
import { resolve } from "node:path";
import { parseArgs } from "node:util";
import { buildMinio, startMinio } from "../../../scripts/minio.ts";
import { startPostgres } from "../../../scripts/postgres.ts";
import { checkChoice } from "../../../test/e2e/cluster/chaos-run.ts";
import { EXECUTABLE } from "../../../test/e2e/cluster/node-process.ts";
import { PostgresCluster } from "../../../test/e2e/cluster/postgres-cluster.ts";
import { describeMachine } from "../../lib/machine.ts";
import { renderTable } from "../../lib/report.ts";
import { median, sum } from "../../lib/statistics.ts";
import { startOwnClients } from "./own-clients.ts";
import { assertOwnsAll, moveAllTo } from "./placement.ts";
import { exercise, Probe } from "./probe.ts";

const FAULTS = ["kill", "freeze"] as const;
const OWNERS = ["lost", "surviving"] as const;

const SURVIVOR = 2;
const VICTIM = 3;
/** Up to a second is added at random, so that the fault is not in step with heartbeats and polls. */
const WARM_UP_MS = 250;
const WAIT_MS_MAX = 120_000;
const EXTRA_PAUSE_MS_MAX = 500;

interface Scenario {
  readonly fault: (typeof FAULTS)[number];
  readonly owner: (typeof OWNERS)[number];
}

/** The pauses of the two clients of one kind in one round. */
interface Pauses {
  readonly name: string;
  readonly ofVictimMs: number;
  readonly ofSurvivorMs: number;
  readonly failureCount: number;
}

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    faults: { type: "string", default: FAULTS.join() },
    owners: { type: "string", default: OWNERS.join() },
    rounds: { type: "string", default: "5" },
  },
});
if (!/^[1-9]\d*$/.test(values.rounds)) throw new Error(`invalid --rounds ${values.rounds}: expected a whole number above 0`);
const faults = values.faults.split(",").map((name) => checkChoice("--faults", name, FAULTS));
const owners = values.owners.split(",").map((name) => checkChoice("--owners", name, OWNERS));
const program = positionals[0] === undefined ? EXECUTABLE : [resolve(positionals[0])];

await buildMinio();
console.log([...describeMachine("four clients"), `executable: ${program[0]}`].join("\n"));
process.exit(await main());

async function main(): Promise<number> {
  await using stack = new AsyncDisposableStack();
  const minio = stack.adopt(await startMinio(), (server) => server.stop());
  const database = stack.adopt(await startPostgres(), (server) => server.stop());
  const stores = { metadata: database.url(), storage: minio.uri("/own-node"), environment: minio.environment };
  const cluster = stack.use(await PostgresCluster.start({ ...stores, program, flagsOf: () => ["--wal", "meta"] }));
  let isWithinLimit = true;
  try {
    for (const scenario of faults.flatMap((fault) => owners.map((owner) => ({ fault, owner })))) {
      const pauses: Pauses[] = [];
      for (let round = 0; round < Number(values.rounds); round++) pauses.push(...(await measureRound(cluster, scenario, round)));
      const extraMsMax = report(scenario, pauses);
      if (scenario.fault === "kill" && extraMsMax > EXTRA_PAUSE_MS_MAX) isWithinLimit = false;
    }
  } catch (error) {
    console.log(`logs of the nodes are kept in ${cluster.keepLogs()}`);
    throw error;
  }
  if (!isWithinLimit) console.log(`\nafter a kill, a client of the lost node paused over ${EXTRA_PAUSE_MS_MAX} ms longer than the other`);
  return isWithinLimit ? 0 : 1;
}

async function measureRound(cluster: PostgresCluster, { fault, owner }: Scenario, round: number): Promise<Pauses[]> {
  await using stack = new AsyncDisposableStack();
  const startProbes = async (nodeId: number): Promise<Probe[]> => {
    const url = `http://127.0.0.1:${cluster.node(nodeId).ports.pico}`;
    return (await startOwnClients(url, `${fault}-${owner}-${round}-${nodeId}`, stack)).map((client) => new Probe(client));
  };
  const ofVictim = await startProbes(VICTIM);
  const ofSurvivor = await startProbes(SURVIVOR);
  const probes = [...ofVictim, ...ofSurvivor];
  const ownerId = owner === "lost" ? VICTIM : SURVIVOR;
  // This creates the hidden streams, which must exist before they can be moved.
  await exercise(probes);
  await moveAllTo(cluster, ownerId);
  // The clients learn of the move now, so that it is not part of their pause.
  await exercise(probes);
  for (const probe of probes) probe.start();
  await Bun.sleep(WARM_UP_MS + 1000 * Math.random());
  await assertOwnsAll(cluster, ownerId);

  const victim = cluster.node(VICTIM).process;
  const lostMs = performance.now();
  victim.signal(fault === "kill" ? "SIGKILL" : "SIGSTOP");
  await Promise.all(probes.map((probe) => probe.untilFlowing(lostMs, WAIT_MS_MAX)));
  const pauses = ofVictim.map((probe, at) => ({
    name: probe.name,
    ofVictimMs: probe.longestPauseMs(lostMs),
    ofSurvivorMs: ofSurvivor[at]?.longestPauseMs(lostMs) ?? Number.NaN,
    failureCount: probe.failureCount + (ofSurvivor[at]?.failureCount ?? 0),
  }));
  await Promise.all(probes.map((probe) => probe.stop()));

  await victim.kill();
  await cluster.spawn(VICTIM).ready(WAIT_MS_MAX);
  const lostCount = sum(await Promise.all(probes.map((probe) => probe.countLost())));
  if (lostCount > 0) throw new Error(`${lostCount} acknowledged records or jobs are lost`);
  return pauses;
}

/** Prints a table, and returns the largest difference between the two medians of a row. */
function report({ fault, owner }: Scenario, pauses: readonly Pauses[]): number {
  const rows = [["seconds", "of the lost node", "maximum", "of a survivor", "maximum", "difference", "failed calls"]];
  const differencesMs: number[] = [];
  for (const [name, rounds] of Map.groupBy(pauses, ({ name }) => name)) {
    const ofVictim = rounds.map(({ ofVictimMs }) => ofVictimMs);
    const ofSurvivor = rounds.map(({ ofSurvivorMs }) => ofSurvivorMs);
    const differenceMs = median(ofVictim) - median(ofSurvivor);
    const timesMs = [median(ofVictim), Math.max(...ofVictim), median(ofSurvivor), Math.max(...ofSurvivor), differenceMs];
    rows.push([name, ...timesMs.map((ms) => (ms / 1000).toFixed(2)), String(sum(rounds.map(({ failureCount }) => failureCount)))]);
    differencesMs.push(differenceMs);
  }
  console.log(`\n${fault}, with all streams on the ${owner} node: the median pause of a client\n${renderTable(rows)}`);
  return Math.max(...differencesMs);
}

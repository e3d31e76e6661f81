/**
 * How long clients with their defaults pause when a node gets `kill -9`. Three nodes run with `--wal meta` on a real Postgres and MinIO.
 * Needs Java and Python.
 *
 *   bun bench/cluster/failover/run.ts [--scenarios light,backlog,restart] [--kills 20] [--paced] [EXECUTABLE]
 *
 * - `light`: only the measured clients write, and the victim stays down until its streams are served again.
 * - `backlog`: the victim also takes 1,000 records a second, and has a minute of them in its WAL. That minute is written as fast as
 *   the node takes it, or in real time with `--paced`.
 * - `restart`: like `light`, but the victim is started again at once, as by a supervisor.
 *
 * Before each kill, all streams and coordinators are moved to the victim. A client's pause is its longest time without progress after
 * the kill. Exits with 1 if anything that was acknowledged is missing at the end.
 */
import { resolve } from "node:path";
import { parseArgs } from "node:util";
import { freePort } from "../../../scripts/free-port.ts";
import { buildMinio, startMinio } from "../../../scripts/minio.ts";
import { startPostgres } from "../../../scripts/postgres.ts";
import { PicoClient } from "../../../src/client/index.ts";
import { EXECUTABLE } from "../../../test/e2e/cluster/node-process.ts";
import { type Failover, PostgresCluster } from "../../../test/e2e/cluster/postgres-cluster.ts";
import { eventually } from "../../../test/support/eventually.ts";
import { describeMachine } from "../../lib/machine.ts";
import { renderTable } from "../../lib/report.ts";
import { median, percentile, sum } from "../../lib/statistics.ts";
import { Backlog } from "./backlog.ts";
import { startClients } from "./clients.ts";
import { assertOwnsAll, moveAllTo } from "./placement.ts";
import { exercise, Probe } from "./probe.ts";

const SCENARIOS = ["light", "backlog", "restart"] as const;
type Scenario = (typeof SCENARIOS)[number];

/** The HTTP clients have this node's URL. It survives, and node 1 takes over, so they are always redirected. */
const ENTRY = 2;
const VICTIM = 3;
/** Up to a second is added at random, so that the kill is not in step with heartbeats and polls. */
const WARM_UP_MS = 250;
const WAIT_MS_MAX = 120_000;

interface Stage {
  readonly cluster: PostgresCluster;
  readonly probes: readonly Probe[];
  readonly backlog: Backlog;
}

/** What one client saw of a kill. */
interface Pause {
  readonly ms: number;
  readonly failureCount: number;
}

interface Kill {
  /** By the name of the client. */
  readonly pauses: ReadonlyMap<string, Pause>;
  readonly fencedMs: number;
  readonly endedMs: number;
  readonly walSegments: number;
}

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    scenarios: { type: "string", default: SCENARIOS.join() },
    kills: { type: "string", default: "20" },
    paced: { type: "boolean", default: false },
  },
});
if (!/^[1-9]\d*$/.test(values.kills)) throw new Error(`invalid --kills ${values.kills}: expected a whole number above 0`);
const scenarios = values.scenarios.split(",").map(parseScenario);
const program = positionals[0] === undefined ? EXECUTABLE : [resolve(positionals[0])];

await buildMinio();
console.log([...describeMachine("six clients"), `executable: ${program[0]}`].join("\n"));
process.exit(await main());

function parseScenario(name: string): Scenario {
  const scenario = SCENARIOS.find((each) => each === name);
  if (scenario === undefined) throw new Error(`invalid scenario "${name}": expected one of ${SCENARIOS.join(", ")}`);
  return scenario;
}

async function main(): Promise<number> {
  await using stack = new AsyncDisposableStack();
  const minio = stack.adopt(await startMinio(), (server) => server.stop());
  const database = stack.adopt(await startPostgres(), (server) => server.stop());
  const brokers = [await freePort(), await freePort(), await freePort()].map((port) => `127.0.0.1:${port}`);
  const flagsOf = (nodeId: number): string[] => ["--wal", "meta", "--kafka-listen", brokers[nodeId - 1] ?? ""];
  const stores = { metadata: database.url(), storage: minio.uri("/failover"), environment: minio.environment };
  const cluster = stack.use(await PostgresCluster.start({ ...stores, program, flagsOf }));
  try {
    const pico = new PicoClient({ url: `http://127.0.0.1:${cluster.node(ENTRY).ports.pico}` });
    const probes = (await startClients(pico, brokers.join(), stack)).map((client) => new Probe(client));
    const backlog = await Backlog.create(pico, cluster.node(VICTIM));
    // This creates the hidden streams, which must exist before they can be moved.
    await exercise(probes);
    for (const scenario of scenarios) await runScenario(scenario, { cluster, probes, backlog });
    return await verify([...probes, backlog]);
  } catch (error) {
    console.log(`logs of the nodes are kept in ${cluster.keepLogs()}`);
    throw error;
  }
}

async function runScenario(scenario: Scenario, stage: Stage): Promise<void> {
  const startedMs = performance.now();
  const kills: Kill[] = [];
  console.log(`\n${scenario}`);
  while (kills.length < Number(values.kills)) {
    const kill = await killOnce(scenario, stage);
    kills.push(kill);
    const pauses = [...kill.pauses.values()].map(({ ms }) => toSeconds(ms)).join(", ");
    const steps = `fenced ${toSeconds(kill.fencedMs)}, ended ${toSeconds(kill.endedMs)}`;
    console.log(`kill ${kills.length}: ${kill.walSegments} WAL segments, ${steps}, pauses ${pauses}`);
  }
  const uploadedCount = kills.filter(({ walSegments }) => walSegments === 0).length;
  if (uploadedCount > 0) console.log(`warning: the victim had uploaded its WAL before ${uploadedCount} kills; the machine is too slow`);
  console.log(`\n${renderKills(kills, stage.probes)}\n\n${kills.length} kills in ${Math.round((performance.now() - startedMs) / 1000)} s`);
}

async function killOnce(scenario: Scenario, { cluster, probes, backlog }: Stage): Promise<Kill> {
  await moveAllTo(cluster, VICTIM);
  // The clients learn of the move now, so that it is not part of their pause.
  await Promise.all(probes.map(({ client }) => client.reset?.()));
  await exercise(probes);
  if (scenario === "backlog") {
    await backlog.fill(values.paced);
    backlog.start();
  }
  for (const probe of probes) probe.start();
  await Bun.sleep(WARM_UP_MS + 1000 * Math.random());
  await assertOwnsAll(cluster, VICTIM);
  const walSegments = await backlog.segmentCount();

  const killedAtMs = Date.now();
  const killedMs = performance.now();
  await cluster.node(VICTIM).process.kill();
  if (scenario === "restart") cluster.spawn(VICTIM);
  await Promise.all(probes.map((probe) => probe.untilFlowing(killedMs, WAIT_MS_MAX)));
  const pauses = new Map(probes.map((probe) => [probe.name, { ms: probe.longestPauseMs(killedMs), failureCount: probe.failureCount }]));
  await Promise.all([...probes, backlog].map((load) => load.stop()));
  const { fencedAtMs, recoveredAtMs } = await failoverSince(cluster, killedAtMs);

  if (scenario !== "restart") cluster.spawn(VICTIM);
  await cluster.node(VICTIM).process.ready(WAIT_MS_MAX);
  return { pauses, walSegments, fencedMs: fencedAtMs - killedAtMs, endedMs: (recoveredAtMs ?? Number.NaN) - killedAtMs };
}

/** Its times are the database's, which has this machine's clock. */
async function failoverSince(cluster: PostgresCluster, sinceMs: number): Promise<Failover> {
  const find = async () => (await cluster.failoversSeenBy(ENTRY)).filter(({ fencedAtMs }) => fencedAtMs >= sinceMs);
  await eventually("the victim is recovered", async () => (await find()).some(({ recoveredAtMs }) => recoveredAtMs !== null));
  const [failover, ...others] = await find();
  if (failover?.nodeId !== VICTIM || others.length > 0) throw new Error("a node other than the victim was fenced");
  return failover;
}

/** Returns the exit code. */
async function verify(loads: readonly (Probe | Backlog)[]): Promise<number> {
  let lostCount = 0;
  console.log();
  for (const load of loads) {
    const count = await load.countLost();
    console.log(`${load.name}: ${load.acknowledgedCount} acknowledged, ${count} lost`);
    lostCount += count;
  }
  return lostCount === 0 ? 0 : 1;
}

function renderKills(kills: readonly Kill[], probes: readonly Probe[]): string {
  const describe = (timesMs: readonly number[]) => [median(timesMs), percentile(timesMs, 0.9), Math.max(...timesMs)].map(toSeconds);
  const clientRows = probes.map(({ name }) => {
    const pauses = kills.flatMap((kill) => kill.pauses.get(name) ?? []);
    return [name, ...describe(pauses.map(({ ms }) => ms)), String(sum(pauses.map(({ failureCount }) => failureCount)))];
  });
  return renderTable([
    ["seconds", "median", "p90", "maximum", "failed calls"],
    ["until the fence", ...describe(kills.map(({ fencedMs }) => fencedMs)), ""],
    ["until the registration ends", ...describe(kills.map(({ endedMs }) => endedMs)), ""],
    ...clientRows,
  ]);
}

function toSeconds(ms: number): string {
  return (ms / 1000).toFixed(2);
}

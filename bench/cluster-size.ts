/**
 * What coordination costs as a cluster grows: nodes on a local Postgres and MinIO, first idle, then creating streams.
 *
 *   bun bench/cluster-size.ts [--nodes 3,10,30] [--seconds 20] [--streams 30000] [--source]
 *
 * All nodes share this machine's cores, so the CPU times carry over to a real cluster, but the rates do not.
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { buildMinio, startMinio } from "../scripts/minio.ts";
import { type PostgresServer, startPostgres } from "../scripts/postgres.ts";
import { sendAll } from "./lib/bulk.ts";
import { LocalCluster } from "./lib/local-cluster.ts";
import { describeMachine } from "./lib/machine.ts";
import { NodeMetrics } from "./lib/node-metrics.ts";
import { startCpuMeter } from "./lib/process-stats.ts";
import { renderTable } from "./lib/report.ts";
import { median, sum } from "./lib/statistics.ts";

/** The runtime compiles and collects garbage for a while after a start. */
const SETTLE_MS = 30_000;
/** A node opens at most six. */
const CONNECTIONS_PER_NODE = 8;

interface Usage {
  readonly seconds: number;
  readonly nodeCpuSeconds: readonly number[];
  readonly databaseCpuSeconds: number;
}

const { values } = parseArgs({
  options: {
    nodes: { type: "string", default: "3,10,30" },
    seconds: { type: "string", default: "20" },
    streams: { type: "string", default: "30000" },
    source: { type: "boolean", default: false },
  },
});

await buildMinio();
for (const line of describeMachine()) console.log(line);
const idleColumns = ["connections", "transactions /s", "idle CPU of Postgres", "idle CPU of a node"];
const rows = [["nodes", ...idleColumns, "creates /s", "creates per row", "µs per create: first node", "each other node", "Postgres"]];
for (const nodeCount of values.nodes.split(",").map(Number)) rows.push(await measureCluster(nodeCount));
console.log(`\n${renderTable(rows)}`);

async function measureCluster(nodeCount: number): Promise<string[]> {
  await using stack = new AsyncDisposableStack();
  const minio = stack.adopt(await startMinio(), (server) => server.stop());
  Object.assign(process.env, minio.environment);
  const settings = [`max_connections=${(nodeCount + 1) * CONNECTIONS_PER_NODE}`];
  const database = stack.adopt(await startPostgres(null, settings), (server) => server.stop());
  const stores = ["--meta-url", database.url(), "--storage", minio.uri("/size")];
  // Only the first node takes streams, so that the balancer adds no commands.
  const flagsOf = (nodeId: number): string[] => [...stores, "--slots", nodeId === 1 ? "1" : "0"];
  const cluster = stack.use(await LocalCluster.start({ nodeCount, fromSource: values.source, flagsOf }));
  await Bun.sleep(SETTLE_MS);

  const before = await readActivity(database);
  const idle = await measureUsage(cluster, database, () => Bun.sleep(Number(values.seconds) * 1000));
  const after = await readActivity(database);

  const streams = Number(values.streams);
  const port = Number(new URL(cluster.first.pico).port);
  const create = (at: number): string => `PUT /size/${at} HTTP/1.1\r\nHost: localhost\r\nContent-Length: 0\r\n\r\n`;
  const appliedRows = async (): Promise<number> => (await NodeMetrics.read(cluster.first.admin)).value("pico_log_applied_index");
  const rowsBefore = await appliedRows();
  const busy = await measureUsage(cluster, database, () => sendAll(port, streams, create));
  const [creator = 0, ...others] = busy.nodeCpuSeconds;
  return [
    String(nodeCount),
    String(after.connections),
    ((after.transactions - before.transactions) / idle.seconds).toFixed(0),
    ...[idle.databaseCpuSeconds, median(idle.nodeCpuSeconds)].map((seconds) => `${((100 * seconds) / idle.seconds).toFixed(1)} %`),
    (streams / busy.seconds).toFixed(0),
    (streams / ((await appliedRows()) - rowsBefore)).toFixed(0),
    ...[creator, median(others), busy.databaseCpuSeconds].map((seconds) => ((seconds * 1e6) / streams).toFixed(0)),
  ];
}

async function measureUsage(cluster: LocalCluster, database: PostgresServer, work: () => Promise<void>): Promise<Usage> {
  const nodeMeters = cluster.nodes.map(({ server }) => startCpuMeter(server.pid));
  const databaseMeters = processesOf(database).map(startCpuMeter);
  const startedMs = performance.now();
  await work();
  return {
    seconds: (performance.now() - startedMs) / 1000,
    nodeCpuSeconds: nodeMeters.map((meter) => meter()),
    databaseCpuSeconds: sum(databaseMeters.map((meter) => meter())),
  };
}

function processesOf({ dataPath }: PostgresServer): number[] {
  const pid = Number.parseInt(readFileSync(join(dataPath, "postmaster.pid"), "utf8"), 10);
  return [pid, ...readFileSync(`/proc/${pid}/task/${pid}/children`, "utf8").trim().split(" ").map(Number)];
}

async function readActivity(database: PostgresServer): Promise<{ readonly connections: number; readonly transactions: number }> {
  const sql = database.client();
  try {
    const [row] = await sql`select numbackends, xact_commit from pg_stat_database where datname = current_database()`;
    return { connections: Number(row?.numbackends) - 1, transactions: Number(row?.xact_commit) };
  } finally {
    await sql.end();
  }
}

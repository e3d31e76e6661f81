/**
 * What coordination costs as a cluster grows: nodes on a local Postgres and MinIO, first idle, then creating streams.
 *
 *   bun bench/cluster-size.ts [--nodes 3,10,30] [--seconds 20] [--streams 30000] [--settle 30] [--wal meta] [--source | EXECUTABLE]
 *
 * All nodes share this machine's cores, so the CPU times carry over to a real cluster, but the rates do not. The runtime compiles and
 * collects garbage for over three minutes after a start, so an idle node takes more CPU time if `--settle` is shorter than that.
 */
import { resolve } from "node:path";
import { parseArgs } from "node:util";
import { buildMinio, startMinio } from "../scripts/minio.ts";
import { type PostgresServer, startPostgres } from "../scripts/postgres.ts";
import { EXECUTABLE, SOURCES } from "../test/e2e/cluster/node-process.ts";
import { PostgresCluster } from "../test/e2e/cluster/postgres-cluster.ts";
import { sendAll } from "./lib/bulk.ts";
import { describeMachine } from "./lib/machine.ts";
import { NodeMetrics } from "./lib/node-metrics.ts";
import { startCpuMeter } from "./lib/process-stats.ts";
import { renderTable } from "./lib/report.ts";
import { median, sum } from "./lib/statistics.ts";

/** A node opens at most six, and more for a WAL in Postgres. */
const CONNECTIONS_PER_NODE = 16;
/** The runtime's helper threads end when they are idle, so the meters must see them often. */
const SAMPLE_MS = 1000;

interface Usage {
  readonly seconds: number;
  readonly nodeCpuSeconds: readonly number[];
  readonly databaseCpuSeconds: number;
}

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    nodes: { type: "string", default: "3,10,30" },
    seconds: { type: "string", default: "20" },
    streams: { type: "string", default: "30000" },
    settle: { type: "string", default: "30" },
    wal: { type: "string" },
    source: { type: "boolean", default: false },
  },
});
const [executable] = positionals;
const ownProgram = values.source ? SOURCES : EXECUTABLE;
const program = executable === undefined ? ownProgram : [resolve(executable)];

await buildMinio();
for (const line of describeMachine()) console.log(line);
const idleColumns = ["connections", "transactions /s", "idle CPU of Postgres", "idle CPU of a node"];
const rows = [["nodes", ...idleColumns, "creates /s", "creates per row", "µs per create: first node", "each other node", "Postgres"]];
for (const nodeCount of values.nodes.split(",").map(Number)) rows.push(await measureCluster(nodeCount));
console.log(`\n${renderTable(rows)}`);

async function measureCluster(nodeCount: number): Promise<string[]> {
  await using stack = new AsyncDisposableStack();
  const minio = stack.adopt(await startMinio(), (server) => server.stop());
  const settings = [`max_connections=${(nodeCount + 1) * CONNECTIONS_PER_NODE}`];
  const database = stack.adopt(await startPostgres(null, settings), (server) => server.stop());
  const stores = { metadata: database.url(), storage: minio.uri("/size"), environment: minio.environment };
  const walFlags = values.wal === undefined ? [] : ["--wal", values.wal];
  // Only the first node takes streams, so that the balancer adds no commands.
  const flagsOf = (nodeId: number): string[] => [...walFlags, "--slots", nodeId === 1 ? "1" : "0"];
  const cluster = stack.use(await PostgresCluster.start({ ...stores, program, size: nodeCount, flagsOf }));
  await Bun.sleep(Number(values.settle) * 1000);

  const before = await readActivity(database);
  const idle = await measureUsage(cluster, database, () => Bun.sleep(Number(values.seconds) * 1000));
  const after = await readActivity(database);

  const streams = Number(values.streams);
  const { pico: port, admin } = cluster.node(1).ports;
  const create = (at: number): string => `PUT /size/${at} HTTP/1.1\r\nHost: localhost\r\nContent-Length: 0\r\n\r\n`;
  const appliedRows = async (): Promise<number> => (await NodeMetrics.read(`http://127.0.0.1:${admin}`)).value("pico_log_applied_index");
  const rowsBefore = await appliedRows();
  const busy = await measureUsage(cluster, database, () => sendAll(port, streams, create));
  const [creator = 0, ...others] = busy.nodeCpuSeconds;
  return [
    String(nodeCount),
    String(after.connections),
    ((after.transactions - before.transactions) / idle.seconds).toFixed(0),
    ...[idle.databaseCpuSeconds, median(idle.nodeCpuSeconds)].map((seconds) => `${((100 * seconds) / idle.seconds).toFixed(2)} %`),
    (streams / busy.seconds).toFixed(0),
    (streams / ((await appliedRows()) - rowsBefore)).toFixed(0),
    ...[creator, median(others), busy.databaseCpuSeconds].map((seconds) => ((seconds * 1e6) / streams).toFixed(0)),
  ];
}

async function measureUsage(cluster: PostgresCluster, database: PostgresServer, work: () => Promise<void>): Promise<Usage> {
  const nodeMeters = cluster.nodes.map(({ process }) => startCpuMeter(process.pid));
  const databaseMeters = database.processIds().map(startCpuMeter);
  const startedMs = performance.now();
  const sampler = setInterval(() => {
    for (const meter of nodeMeters) meter();
  }, SAMPLE_MS);
  await work().finally(() => clearInterval(sampler));
  return {
    seconds: (performance.now() - startedMs) / 1000,
    nodeCpuSeconds: nodeMeters.map((meter) => meter()),
    databaseCpuSeconds: sum(databaseMeters.map((meter) => meter())),
  };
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

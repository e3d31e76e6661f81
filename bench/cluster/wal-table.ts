/**
 * Whether the table of a WAL in Postgres stays bounded, with Postgres's default autovacuum. Three nodes take a steady mix of small
 * appends, which stay in their rows, and large ones, which go to the TOAST table. Prints the table's size every minute.
 *
 *   bun bench/cluster/wal-table.ts [--minutes 30] [--appends-per-sec 45] [--from-source]
 */
import { randomBytes } from "node:crypto";
import { parseArgs } from "node:util";
import { startPostgres } from "../../scripts/postgres.ts";
import { MIB } from "../../src/lib/units.ts";
import { LocalCluster } from "../lib/local-cluster.ts";
import { makeTempDirectory, removeDirectory } from "../lib/server-process.ts";

const { values } = parseArgs({
  options: {
    minutes: { type: "string", default: "30" },
    "appends-per-sec": { type: "string", default: "45" },
    "from-source": { type: "boolean", default: false },
  },
});
const NODE_COUNT = 3;

await using cleanup = new AsyncDisposableStack();
const directory = cleanup.adopt(makeTempDirectory(), removeDirectory);
const postgres = cleanup.adopt(await startPostgres(), (server) => server.stop());
const sql = cleanup.adopt(postgres.client(), (client) => client.end());
const flagsOf = (): string[] => ["--meta-url", postgres.url(), "--wal", "meta", "--storage", `1@file://${directory}`];
await using cluster = await LocalCluster.start({ nodeCount: NODE_COUNT, fromSource: values["from-source"], flagsOf });

const endMs = performance.now() + Number(values.minutes) * 60_000;
let writtenBytes = 0;
let failureCount = 0;

async function write(url: string): Promise<void> {
  const headers = { "content-type": "application/octet-stream" };
  const intervalMs = (1000 * NODE_COUNT) / Number(values["appends-per-sec"]);
  await fetch(url, { method: "PUT", headers });
  for (let count = 0, dueMs = performance.now(); performance.now() < endMs; count++, dueMs += intervalMs) {
    await Bun.sleep(Math.max(0, dueMs - performance.now()));
    const body = new Uint8Array(randomBytes(count % 2 === 0 ? 1000 : 12_000));
    const response = await fetch(url, { method: "POST", headers, body });
    await response.bytes();
    if (response.ok) writtenBytes += body.length;
    else failureCount += 1;
  }
}

async function report(): Promise<void> {
  for (let minute = 1; minute <= Number(values.minutes); minute++) {
    await Bun.sleep(60_000);
    const [table] = await sql`
      SELECT pg_total_relation_size(relid) AS bytes, pg_indexes_size(relid) AS index_bytes, autovacuum_count
      FROM pg_stat_user_tables WHERE relname = 'wal_segments'`;
    const [written, total, index] = [writtenBytes, table?.bytes, table?.index_bytes].map((bytes) => (Number(bytes) / MIB).toFixed(1));
    console.log(
      `minute ${minute}: written ${written} MiB, table ${total} MiB (index ${index}), ${table?.autovacuum_count} vacuums, ${failureCount} failed appends`,
    );
  }
}

await Promise.all([report(), ...cluster.nodes.map(({ pico }, at) => write(`${pico}/soak-${at}`))]);

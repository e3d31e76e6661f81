/** With `--wal meta`, heartbeats share their database and its standby with every append. */
import { expect, test } from "bun:test";
import { MIB } from "../../../src/lib/limits.ts";
import { makeTemporaryFolder } from "../../support/temporary-folder.ts";
import { PostgresCluster } from "../cluster/postgres-cluster.ts";
import type { TestNode } from "../cluster/test-node.ts";
import { startReplicatedPostgres } from "../cluster/wal-meta/replicated-postgres.ts";

const FLOOD_MS = 20_000;
/** One writer for each. */
const BODY_BYTES = [100, 100, 100, 100, MIB, MIB, MIB, MIB, MIB, MIB, 16 * MIB];

/** Returns the bytes that were acknowledged. */
async function flood({ ports }: TestNode, bodyBytes: number): Promise<number> {
  const url = `http://127.0.0.1:${ports.pico}/flood-${ports.pico}`;
  const headers = { "content-type": "text/plain" };
  const body = new Uint8Array(bodyBytes).fill(120);
  let storedBytes = 0;
  for (const endMs = performance.now() + FLOOD_MS; performance.now() < endMs; ) {
    const response = await fetch(url, { method: "POST", headers, body });
    await response.bytes();
    if (response.ok) storedBytes += bodyBytes;
  }
  return storedBytes;
}

test("a flood of appends causes no failover, even while an idle node watches", async () => {
  await using postgres = await startReplicatedPostgres();
  await using folder = await makeTemporaryFolder();
  await using cluster = await PostgresCluster.start({
    metadata: postgres.url,
    storage: `1@file://${folder.path}`,
    flagsOf: () => ["--wal", "meta"],
  });
  const flooded = cluster.nodes.slice(1);
  for (const node of flooded) await node.create(`/flood-${node.ports.pico}`);
  const stored = await Promise.all(flooded.flatMap((node) => BODY_BYTES.map((bytes) => flood(node, bytes))));
  const storedMib = stored.reduce((sum, bytes) => sum + bytes) / MIB;
  console.log(`the flood stored ${Math.round(storedMib)} MiB`);
  expect(storedMib).toBeGreaterThan(0);
  expect(JSON.parse(String((await cluster.node(1).admin("/admin/cluster")).body)).failovers).toEqual([]);
  for (const node of cluster.nodes) expect((await node.admin("/ready")).status).toBe(200);
}, 300_000);

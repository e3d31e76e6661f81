/** With `--wal meta`, heartbeats share their database and its standby with every append. */
import { expect, test } from "bun:test";
import { makeTemporaryFolder } from "../../support/temporary-folder.ts";
import { PostgresCluster } from "../cluster/postgres-cluster.ts";
import { flood } from "../cluster/wal-meta/flood.ts";
import { startReplicatedPostgres } from "../cluster/wal-meta/replicated-postgres.ts";

const FLOOD_MS = 20_000;

test("a flood of appends causes no failover, even while an idle node watches", async () => {
  await using postgres = await startReplicatedPostgres();
  await using folder = await makeTemporaryFolder();
  await using cluster = await PostgresCluster.start({
    metadata: postgres.url,
    storage: `1@file://${folder.path}`,
    flagsOf: () => ["--wal", "meta"],
  });
  const { storedMib, unansweredCount } = await flood(cluster.nodes.slice(1), FLOOD_MS);
  console.log(`the flood stored ${Math.round(storedMib)} MiB`);
  expect(storedMib).toBeGreaterThan(0);
  expect(unansweredCount).toBe(0);
  expect(await cluster.failoversSeenBy(1)).toEqual([]);
  for (const node of cluster.nodes) expect((await node.admin("/ready")).status).toBe(200);
}, 300_000);

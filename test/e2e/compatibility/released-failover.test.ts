/** Nodes of the floor release and new ones take over from each other, with `--wal meta`. */
import { expect, test } from "bun:test";
import type { PostgresServer } from "../../../scripts/postgres.ts";
import { IS_LONG_RUN } from "../../support/long-run.ts";
import { describeOnPostgres } from "../../support/postgres.ts";
import { makeTemporaryFolder } from "../../support/temporary-folder.ts";
import { ClusterLoad, LIGHT_LOAD_PAUSE_MS } from "../cluster/cluster-load.ts";
import { PostgresCluster } from "../cluster/postgres-cluster.ts";
import { program } from "../cluster/test-node.ts";
import { awaitAcquaintance, awaitFences, type LoggedFence } from "../cluster/wal-meta/fence-log.ts";
import { extractRelease, FLOOR_COMMIT, isReleaseThere } from "./release.ts";

const PAUSE_MS = IS_LONG_RUN ? 0 : LIGHT_LOAD_PAUSE_MS;
const TEST_MS = 300_000;
const FLAGS = ["--wal", "meta?allowUnsafe=true", "--long-poll-timeout-sec", "1"];

/** Kills the last node under load, and checks that nothing is lost. The first node is the successor. */
async function killLast(server: PostgresServer, ages: readonly ("old" | "new")[]): Promise<LoggedFence | undefined> {
  using release = await extractRelease(FLOOR_COMMIT);
  await using folder = await makeTemporaryFolder();
  await using cluster = await PostgresCluster.start({
    metadata: server.url(await server.makeDatabase()),
    storage: `1@file://${folder.path}`,
    size: ages.length,
    program: (nodeId) => (ages[nodeId - 1] === "old" ? release.program : program),
    firstNodeId: ages.indexOf("old") + 1,
    flagsOf: () => FLAGS,
  });
  await awaitAcquaintance(cluster);
  const load = await ClusterLoad.start(cluster, 2 * ages.length, PAUSE_MS);
  try {
    await load.untilAppended();
    await cluster.node(ages.length).process.kill();
    await load.untilAppended();
  } finally {
    await load.stop();
  }
  expect([...load.problems, ...(await load.verify(1))]).toEqual([]);
  return (await awaitFences(cluster))[0];
}

describeOnPostgres("a cluster with a node of the floor release loses nothing under load", (server) => {
  test.skipIf(!isReleaseThere()).each([
    ["old", "new"],
    ["new", "old"],
  ] as const)(
    "if the %s node fences the killed %s one early, and takes over",
    async (survivor, victim) => {
      expect(await killLast(server(), [survivor, victim])).toMatchObject({ hasExited: true });
    },
    TEST_MS,
  );
});

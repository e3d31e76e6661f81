/** Clusters of real processes with `--wal meta`. */
import { expect, test } from "bun:test";
import { systemClock } from "../../../../src/lib/clock.ts";
import { checkWal } from "../../../../src/node/ops/doctor/wal.ts";
import { settingsOf } from "../../../deploy/launch.ts";
import { IS_LONG_RUN } from "../../../support/long-run.ts";
import { describeOnMinio } from "../../../support/minio.ts";
import { describeOnPostgres } from "../../../support/postgres.ts";
import { makeTemporaryFolder } from "../../../support/temporary-folder.ts";
import { ClusterLoad, LIGHT_LOAD_PAUSE_MS } from "../cluster-load.ts";
import { PostgresCluster } from "../postgres-cluster.ts";
import { startReplicatedPostgres } from "./replicated-postgres.ts";

const PAUSE_MS = IS_LONG_RUN ? 0 : LIGHT_LOAD_PAUSE_MS;
const TEST_MS = 240_000;
/** So that the load's readers stop soon. */
const SHORT_POLLS = ["--long-poll-timeout-sec", "1"];

async function awaitAppends({ producers }: ClusterLoad): Promise<void> {
  const sinceMs = performance.now() + 300;
  await Promise.all(producers.map((producer) => producer.acknowledgedSince(sinceMs)));
}

async function doctorLevel(url: string): Promise<string | undefined> {
  const [finding] = await checkWal(await settingsOf(["serve", "--wal", "meta"], { PICO_META_URL: url }), systemClock);
  return finding?.level;
}

describeOnPostgres("--wal meta", (server) => {
  test(
    "promoting a synchronous standby under load loses nothing, even if the nodes' memory is lost too",
    async () => {
      await using postgres = await startReplicatedPostgres();
      await using folder = await makeTemporaryFolder();
      const flagsOf = (): string[] => ["--wal", "meta", "--wal-upload-interval-ms", "0", ...SHORT_POLLS];
      await using cluster = await PostgresCluster.start({ metadata: postgres.url, storage: `1@file://${folder.path}`, flagsOf });
      expect(await doctorLevel(postgres.url)).toBe("ok");
      const load = await ClusterLoad.start(cluster, 6, PAUSE_MS);
      await awaitAppends(load);
      // Node 3 dies with the primary, as in the loss of a zone, so its records can come only from the standby.
      await Promise.all([postgres.failOver(), cluster.node(3).process.kill()]);
      await awaitAppends(load);
      expect(cluster.nodes.map(({ process }) => process.hasExited)).toEqual([false, false, true]);
      await load.stop();
      // The WAL of node 2 spans the promotion.
      await cluster.node(2).process.kill();
      expect([...load.problems, ...(await load.verify(1))]).toEqual([]);
      expect(await doctorLevel(postgres.url)).toBe("warn");
    },
    TEST_MS,
  );

  test("pico doctor fails for a server without fsync", async () => {
    expect(await doctorLevel(server().url())).toBe("fail");
  });

  describeOnMinio("and a bucket", (minio) => {
    test(
      "a running cluster moves its WAL from the bucket to Postgres and back, node by node",
      async () => {
        let walFlags: readonly string[] = [];
        const flagsOf = (): string[] => [...walFlags, ...SHORT_POLLS];
        await using cluster = await PostgresCluster.start({ metadata: server().url(), storage: minio().uri("/moved"), size: 2, flagsOf });
        const load = await ClusterLoad.start(cluster, 4, PAUSE_MS);
        for (walFlags of [["--wal", "meta?allowUnsafe=true"], []]) {
          for (const nodeId of [1, 2]) {
            await awaitAppends(load);
            expect(await cluster.node(nodeId).process.stop()).toBe(0);
            await cluster.spawn(nodeId).ready();
          }
        }
        await awaitAppends(load);
        await load.stop();
        expect([...load.problems, ...(await load.verify(1))]).toEqual([]);
      },
      TEST_MS,
    );
  });
});

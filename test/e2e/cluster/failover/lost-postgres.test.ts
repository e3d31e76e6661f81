/** Real nodes that were given no option lose their Postgres, and `pico restore` rebuilds it from the bucket. */
import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { eventually } from "../../../support/eventually.ts";
import { describeOnMinio } from "../../../support/minio.ts";
import { describeOnPostgres } from "../../../support/postgres.ts";
import { ClusterLoad, LIGHT_LOAD_PAUSE_MS } from "../cluster-load.ts";
import { PicoCommand } from "../pico-command.ts";
import { PostgresCluster } from "../postgres-cluster.ts";

const TEST_MS = 400_000;
const WAIT_MS_MAX = 90_000;
const NODE_IDS = [1, 2, 3];

function untilMirrored(cluster: PostgresCluster): Promise<void> {
  const isMirrored = async (): Promise<boolean> => {
    const responses = await Promise.all(cluster.nodes.map((node) => node.admin("/admin/cluster")));
    const mirrors = responses.map(({ body }) => JSON.parse(String(body)).mirror);
    const head = Math.max(...mirrors.map(({ coveredIndex, behindRows }) => coveredIndex + behindRows));
    return mirrors.some(({ coveredIndex }) => coveredIndex === head);
  };
  return eventually("the mirror has every command", isMirrored, WAIT_MS_MAX);
}

describeOnPostgres("a cluster with the default settings", (server) => {
  describeOnMinio("on a bucket", (minio) => {
    test(
      "has every acknowledged record after its Postgres is lost and restored",
      async () => {
        let metadata = server().url(await server().makeDatabase());
        const storage = minio().uri("/lost-postgres");
        await using cluster = await PostgresCluster.start({ metadata: () => metadata, storage });
        const load = await ClusterLoad.start(cluster, NODE_IDS.length, LIGHT_LOAD_PAUSE_MS);
        await load.untilAppended().finally(() => load.stop());
        await untilMirrored(cluster);
        // The nodes' markers then name a command that the mirror is unlikely to have.
        await cluster.node(1).create("/last-moment");
        await server().halt("SIGKILL");
        const hasMarker = () => cluster.nodes.some(({ logPath }) => readFileSync(logPath, "utf8").includes("stored a marker"));
        await eventually("a node has noticed the outage", hasMarker, WAIT_MS_MAX);
        for (const node of cluster.nodes) await node.process.kill();
        await server().resume();

        const lostMetadata = metadata;
        metadata = server().url(await server().makeDatabase());
        const restore = () => new PicoCommand(["restore", "--meta-url", metadata, "--storage", storage], minio().environment).ended;
        expect(await restore()).toMatchObject({ exitCode: 0 });
        expect((await restore()).errors).toContain("already holds a cluster");
        await Promise.all(NODE_IDS.map((nodeId) => cluster.spawn(nodeId).ready(WAIT_MS_MAX)));
        expect([...load.problems, ...(await load.verify(2))]).toEqual([]);
        await cluster.node(3).create("/afterwards");
        await untilMirrored(cluster);

        metadata = lostMetadata;
        await cluster.node(1).process.kill();
        await expect(cluster.spawn(1).ready(WAIT_MS_MAX)).rejects.toThrow("the mirror in");
      },
      TEST_MS,
    );
  });
});

/** Nodes share a WAL in Postgres only if both the URL and the database's identity match. */
import { expect, test } from "bun:test";
import { eventually } from "../../support/eventually.ts";
import { describeOnPostgres } from "../../support/postgres.ts";
import { makeTemporaryFolder } from "../../support/temporary-folder.ts";
import { PostgresCluster } from "./postgres-cluster.ts";
import { TestNode } from "./test-node.ts";

const TEST_MS = 120_000;

describeOnPostgres("a WAL in Postgres", (server) => {
  test(
    "is taken over by a node that finds the same database at the same URL",
    async () => {
      await using objects = await makeTemporaryFolder();
      const metadata = server().url(await server().makeDatabase());
      const flagsOf = () => ["--wal", `${metadata}?allowUnsafe=true`];
      await using cluster = await PostgresCluster.start({ metadata, storage: `1@file://${objects.path}`, size: 2, flagsOf });
      const [owner, other] = [cluster.node(1), cluster.node(2)];
      await owner.create("/s");
      expect((await owner.append("/s", "one;")).status).toBe(200);
      await owner.process.kill();
      await eventually("the stream is served", async () => (await other.tryRead("/s"))?.status === 200);
      expect((await other.read("/s")).body.toString()).toBe("one;");
    },
    TEST_MS,
  );

  test(
    "is not taken over by a node that finds a different database at the same URL",
    async () => {
      await using objects = await makeTemporaryFolder();
      const metadata = server().url(await server().makeDatabase());
      const name = await server().makeDatabase();
      const storage = `1@file://${objects.path}`;
      const wal = ["--wal", server().url(name, "allowUnsafe=true")];
      await using cluster = await PostgresCluster.start({ metadata, storage, size: 1, flagsOf: () => wal });
      const owner = cluster.node(1);
      await owner.create("/s");
      expect((await owner.append("/s", "one;")).status).toBe(200);
      await owner.process.kill();
      const admin = server().client();
      await admin.unsafe(`ALTER DATABASE ${name} RENAME TO original`);
      await admin.unsafe(`CREATE DATABASE ${name}`);
      await admin.end();

      const locations = ["--meta-url", metadata, "--storage", storage];
      await using other = await TestNode.create();
      await other.start("--node-id", "2", ...locations, ...wal);
      await eventually("the owner's failure is detected", async () =>
        /cannot take over the WAL|recover/.test(await Bun.file(other.logPath).text()),
      );
      expect(await Bun.file(other.logPath).text()).toContain("cannot take over the WAL");
      const rejected = await owner.failToStart({ flags: [...locations, ...wal] });
      expect(rejected.errors).toContain("may hold acknowledged records");
      await owner.start(...locations, "--wal", server().url("original", "allowUnsafe=true"));
      expect((await owner.read("/s")).body.toString()).toBe("one;");
    },
    TEST_MS,
  );
});

/** A node with its metadata in Postgres keeps no state on its machine, except for a local WAL if it has one. */
import { expect, test } from "bun:test";
import { existsSync, rmSync } from "node:fs";
import { join } from "node:path";
import type { PostgresServer } from "../../../../scripts/postgres.ts";
import { eventually } from "../../../support/eventually.ts";
import { describeOnMinio } from "../../../support/minio.ts";
import { describeOnPostgres } from "../../../support/postgres.ts";
import { makeTemporaryFolder } from "../../../support/temporary-folder.ts";
import { untilDurableIsReported } from "../heartbeats.ts";
import { freePorts } from "../node-process.ts";
import { PicoCommand } from "../pico-command.ts";
import { TestNode } from "../test-node.ts";

const TEST_MS = 120_000;

/** Creates a database and returns its URL. */
async function makeUrl(server: PostgresServer): Promise<string> {
  return server.url(await server.makeDatabase());
}

describeOnPostgres("a node on Postgres", (server) => {
  test(
    "with objects in a directory keeps acknowledged records across a kill and a stop",
    async () => {
      await using node = await TestNode.create();
      const flags = ["--meta-url", await makeUrl(server())];
      await node.start(...flags);
      await node.create("/s");
      expect((await node.append("/s", "one;")).status).toBe(200);
      await node.restart(...flags);
      expect((await node.append("/s", "two;")).status).toBe(200);
      await node.create("/t");
      expect(await node.process.stop()).toBe(0);
      await node.start(...flags);
      expect((await node.read("/s")).body.toString()).toBe("one;two;");
      expect((await node.tryRead("/t"))?.status).toBe(200);
      expect(await node.process.stop()).toBe(0);
      expect(existsSync(join(node.dataDirectory, "meta.db"))).toBe(false);
    },
    TEST_MS,
  );

  test(
    "serves its streams while Postgres is stopped or crashed, and creates streams again once it is back",
    async () => {
      await using node = await TestNode.create();
      await node.start("--meta-url", await makeUrl(server()));
      await node.create("/s");
      for (const signal of ["SIGINT", "SIGKILL"] as const) {
        await server().halt(signal);
        try {
          expect((await node.append("/s", `${signal};`)).status).toBe(200);
          const rejected = await node.send({ method: "PUT", path: `/${signal}`, headers: { "content-type": "text/plain" } });
          // A command sent on a connection not yet known to be closed has an unknown outcome.
          expect(`${rejected.status} ${rejected.body}`).toMatch(/^503 |^500 .*"unknown_outcome"/);
        } finally {
          await server().resume();
        }
        await eventually("a stream is created", async () => {
          const response = await node.send({ method: "PUT", path: `/${signal}`, headers: { "content-type": "text/plain" } });
          return response.status === 201 || response.status === 200;
        });
      }
      expect((await node.read("/s")).body.toString()).toBe("SIGINT;SIGKILL;");
      expect(await node.process.stop()).toBe(0);
    },
    TEST_MS,
  );

  test(
    "waits at startup until Postgres is reachable",
    async () => {
      await using node = await TestNode.create();
      const url = await makeUrl(server());
      await server().halt("SIGINT");
      try {
        node.spawn("--meta-url", url);
        await eventually("the node logs that it is waiting", async () => node.process.logTail().includes("cannot reach the database yet"));
        expect(node.process.hasExited).toBe(false);
      } finally {
        await server().resume();
      }
      await node.process.ready();
      expect(await node.process.stop()).toBe(0);
    },
    TEST_MS,
  );

  test(
    "refuses to start with a wrong password or database, or with an empty database and a store that has data",
    async () => {
      await using node = await TestNode.create();
      const url = await makeUrl(server());
      for (const wrong of [url.replace(/:[^:@]*@/, ":wrong-secret@"), server().url("nowhere")]) {
        const { exitCode, errors } = await node.failToStart({ flags: ["--meta-url", wrong] });
        expect([exitCode, errors]).toEqual([
          1,
          expect.stringMatching(/^pico: connecting failed in postgres:\/\/127.0.0.1:\d+\/\w+: .+\n$/),
        ]);
        expect(errors).not.toContain("secret");
        const ofWal = await node.failToStart({ flags: ["--meta-url", url, "--wal", wrong] });
        expect([ofWal.exitCode, ofWal.errors]).toEqual([1, expect.stringContaining("connecting failed in ")]);
        expect(ofWal.errors).not.toContain("--meta-url");
      }
      await node.start("--meta-url", url);
      await node.create("/s");
      expect((await node.append("/s", "one")).status).toBe(200);
      // Stopping uploads an object, so the store has data even if the WAL is moved elsewhere.
      expect(await node.process.stop()).toBe(0);

      const emptyName = await server().makeDatabase();
      const emptyUrl = server().url(emptyName);
      const client = server().client(emptyName);
      for (const flags of [[], ["--wal", `${emptyUrl}?allowUnsafe=true`]]) {
        const empty = await node.failToStart({ flags: ["--meta-url", emptyUrl, ...flags] });
        expect([empty.exitCode, empty.errors]).toEqual([1, expect.stringContaining("is empty, but ")]);
        expect(await client`SELECT to_regnamespace('pico') IS NULL AS is_untouched`).toMatchObject([{ is_untouched: true }]);
      }
      await client.end();
    },
    TEST_MS,
  );

  test(
    "refuses to start after losing the disk with its WAL, until --accept-missing discards the records that were only there",
    async () => {
      await using node = await TestNode.create();
      await using objects = await makeTemporaryFolder();
      const url = await makeUrl(server());
      const locations = ["--meta-url", url, "--storage", `1@file://${objects.path}/objects`];
      const flagsOf = ({ dataDirectory }: Pick<TestNode, "dataDirectory">) => [...locations, "--wal", `2@file://${dataDirectory}/wal`];
      await node.start(...flagsOf(node));
      await node.create("/s");
      expect((await node.append("/s", "uploaded;")).status).toBe(200);
      expect(await node.process.stop()).toBe(0);
      await node.start(...flagsOf(node));
      expect((await node.append("/s", "lost;")).status).toBe(200);
      await node.create("/late");
      expect((await node.append("/late", "lost;")).status).toBe(200);
      await using database = new Bun.SQL(url, { max: 1 });
      await untilDurableIsReported(async () => {
        const [latest] = await database`SELECT counter FROM pico.heartbeats ORDER BY node_epoch DESC LIMIT 1`;
        return Number(latest.counter);
      });
      await node.process.kill();
      await using other = await TestNode.create();
      // Try both the same path and a different one.
      rmSync(join(node.dataDirectory, "wal"), { recursive: true });
      for (const { dataDirectory } of [node, other]) {
        const { exitCode, errors } = await other.failToStart({ flags: flagsOf({ dataDirectory }) });
        expect([exitCode, errors]).toEqual([1, expect.stringContaining("--accept-missing")]);
      }
      await other.start(...flagsOf(other), "--accept-missing");
      expect((await other.append("/s", "more;")).status).toBe(200);
      expect((await other.append("/late", "more;")).status).toBe(200);
      await other.restart(...flagsOf(other));
      expect((await other.read("/s")).body.toString()).toBe("uploaded;more;");
      expect((await other.read("/late")).body.toString()).toBe("more;");
      expect(await other.process.stop()).toBe(0);
    },
    TEST_MS,
  );

  test(
    "stops and logs why if the database is rolled back while it runs",
    async () => {
      await using node = await TestNode.create();
      const url = await makeUrl(server());
      await node.start("--meta-url", url);
      await node.create("/kept");
      const client = server().client(new URL(url).pathname.slice(1));
      const [before] = await client<{ head: string }[]>`SELECT max(log_index) AS head FROM pico.log`;
      for (const name of ["/lost", "/too"]) await node.create(name);
      await client`DELETE FROM pico.log WHERE log_index > ${before?.head ?? ""}`;
      await client.end();
      expect(await node.process.exited).toEqual({ exitCode: 1, signal: null });
      expect(node.process.logTail()).toContain("rolled back or replaced; nothing was deleted");
    },
    TEST_MS,
  );

  test(
    "is checked by pico doctor, which distinguishes a reachable database from a missing one",
    async () => {
      await using node = await TestNode.create();
      const { pico, durableStreams, admin } = await freePorts();
      const listeners = [
        "--listen",
        `127.0.0.1:${pico}`,
        "--ds-listen",
        `127.0.0.1:${durableStreams}`,
        "--admin-listen",
        `127.0.0.1:${admin}`,
      ];
      const args = ["doctor", "--data-dir", node.dataDirectory, ...listeners, "--meta-url"];
      const fresh = await PicoCommand.run([...args, await makeUrl(server())]);
      expect(fresh.output).toMatch(/ok\s+database\s+postgres:\/\/127.0.0.1:\d+\/\w+ is reachable and has no cluster yet/);
      const missing = await PicoCommand.run([...args, server().url("nowhere")]);
      expect(missing.exitCode).toBe(1);
      expect(missing.output).toMatch(/fail\s+database\s+.*create the database/);
    },
    TEST_MS,
  );

  test(
    "with its WAL in Postgres resumes on another machine after a kill, and leaves no WAL rows after a stop",
    async () => {
      await using objects = await makeTemporaryFolder();
      await using first = await TestNode.create();
      await using second = await TestNode.create();
      const url = await makeUrl(server());
      const flags = ["--meta-url", url, "--storage", `1@file://${objects.path}/objects`, "--wal"];
      const unsafe = await first.failToStart({ flags: [...flags, url] });
      expect([unsafe.exitCode, unsafe.errors]).toEqual([1, expect.stringContaining("fsync = off")]);
      const wal = `${url}?allowUnsafe=true`;
      await first.start(...flags, wal);
      await first.create("/s");
      for (const body of ["one;", "two;"]) expect((await first.append("/s", body)).status).toBe(200);
      await first.process.kill();
      await second.start(...flags, wal);
      expect((await second.append("/s", "three;")).status).toBe(200);
      expect((await second.read("/s")).body.toString()).toBe("one;two;three;");
      expect(await second.process.stop()).toBe(0);
      const client = server().client(new URL(url).pathname.slice(1));
      expect(
        await client`SELECT count(*)::integer AS segments FROM pico.wal_segments WHERE NOT is_tombstone AND node_epoch = (
        SELECT max(node_epoch) FROM pico.wal_segments)`,
      ).toMatchObject([{ segments: 0 }]);
      await client.end();
      expect(existsSync(first.dataDirectory)).toBe(false);
    },
    TEST_MS,
  );

  test(
    "with its WAL in Postgres acknowledges nothing during an outage, and resumes afterwards",
    async () => {
      await using node = await TestNode.create();
      const url = await makeUrl(server());
      await node.start("--meta-url", url, "--wal", `${url}?allowUnsafe=true`);
      await node.create("/s");
      expect((await node.append("/s", "one;")).status).toBe(200);
      await server().halt("SIGKILL");
      const waiting = node.append("/s", "two;");
      await server().resume();
      // The append was either held until Postgres was back, or rejected before it reached the WAL.
      const isTaken = (await waiting).status === 200;
      await eventually("an append is accepted", async () => (await node.append("/s", "three;")).status === 200);
      expect((await node.read("/s")).body.toString()).toMatch(isTaken ? /^one;two;(three;)+$/ : /^one;(two;)?(three;)+$/);
      expect(await node.process.stop()).toBe(0);
    },
    TEST_MS,
  );

  describeOnMinio("and a bucket", (minio) => {
    test(
      "resumes after a kill on another machine that has no local state",
      async () => {
        await using first = await TestNode.create();
        await using second = await TestNode.create();
        const flags = ["--meta-url", await makeUrl(server()), "--storage", minio().uri("/moved")];
        await first.start(...flags);
        await first.create("/s");
        for (const body of ["one;", "two;"]) expect((await first.append("/s", body)).status).toBe(200);
        await first.process.kill();
        await second.start(...flags);
        expect((await second.append("/s", "three;")).status).toBe(200);
        expect((await second.read("/s")).body.toString()).toBe("one;two;three;");
        expect(await second.process.stop()).toBe(0);
        expect(existsSync(first.dataDirectory)).toBe(false);
      },
      TEST_MS,
    );

    test(
      "fences a paused process with the same node id on another machine, which exits on resuming",
      async () => {
        await using first = await TestNode.create();
        await using second = await TestNode.create();
        const flags = ["--meta-url", await makeUrl(server()), "--storage", minio().uri("/twin")];
        await first.start(...flags);
        await first.create("/s");
        expect((await first.append("/s", "one;")).status).toBe(200);
        const alive = await second.failToStart({ flags });
        expect([alive.exitCode, alive.errors]).toEqual([1, expect.stringContaining("is alive")]);
        first.process.signal("SIGSTOP");
        await second.start(...flags);
        expect((await second.append("/s", "two;")).status).toBe(200);
        first.process.signal("SIGCONT");
        expect(await first.process.exited).toEqual({ exitCode: 1, signal: null });
        expect(first.process.logTail()).toMatch(/fenced/);
        expect((await second.read("/s")).body.toString()).toBe("one;two;");
        expect(await second.process.stop()).toBe(0);
      },
      TEST_MS,
    );
  });
});

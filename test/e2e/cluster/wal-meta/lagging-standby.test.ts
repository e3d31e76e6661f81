/** A node with `--wal meta` whose database loses acknowledged commands or WAL segments. */
import { expect, test } from "bun:test";
import { eventually } from "../../../support/eventually.ts";
import { describeOnPostgres } from "../../../support/postgres.ts";
import { TestNode } from "../test-node.ts";
import { startReplicatedPostgres } from "./replicated-postgres.ts";

const TEST_MS = 120_000;

function flagsFor(url: string): string[] {
  return ["--meta-url", url, "--wal", "meta?allowUnsafe=true", "--wal-upload-interval-ms", "0", "--failover-timeout-ms", "2000"];
}

/** A 503 means that the request did nothing, so it is repeated. */
async function append(node: TestNode, name: string, body: string): Promise<void> {
  await eventually(`${body} is appended`, async () => {
    const { status } = await node.append(name, body);
    expect(status).toBeOneOf([200, 503]);
    return status === 200;
  });
}

describeOnPostgres("lost commands", () => {
  test(
    "are detected by a node that was stopped before the lagging standby was promoted",
    async () => {
      await using postgres = await startReplicatedPostgres("async");
      await using node = await TestNode.create();
      const flags = flagsFor(postgres.url);
      await node.start(...flags);
      await postgres.detachStandby();
      const markers = (): string[] => node.files("").filter((path) => /\/marker\/\d{16}$/.test(path));
      const earlier = markers();
      await node.create("/unreplicated");
      await postgres.failOver(async () => {
        const stopped = node.process.stop();
        await eventually("a marker is stored", async () => markers().some((path) => !earlier.includes(path)));
        await node.process.kill();
        await stopped;
      });
      expect((await node.failToStart({ flags })).errors).toContain("its command log lacks");
      await node.start(...flags, "--accept-missing");
      expect((await node.read("/unreplicated")).status).toBe(404);
    },
    TEST_MS,
  );
});

describeOnPostgres("a hole in the WAL", (server) => {
  test(
    "is filled after a lagging standby is promoted, before more is acknowledged",
    async () => {
      await using postgres = await startReplicatedPostgres("async");
      await using node = await TestNode.create();
      await node.start(...flagsFor(postgres.url));
      await node.create("/s");
      await append(node, "/s", "replicated;");
      await postgres.detachStandby();
      await append(node, "/s", "unreplicated;");
      await postgres.failOver();
      const later = Array.from({ length: 20 }, (_, index) => `${index};`);
      for (const body of later) await append(node, "/s", body);
      await node.restart(...flagsFor(postgres.url));
      expect((await node.read("/s")).body.toString()).toBe(`replicated;unreplicated;${later.join("")}`);
    },
    TEST_MS,
  );

  test(
    "that remains stops a start, until --accept-missing keeps the records on both sides at their offsets",
    async () => {
      const database = await server().makeDatabase();
      const flags = flagsFor(server().url(database));
      await using cleanup = new AsyncDisposableStack();
      const admin = cleanup.adopt(server().client(database), (client) => client.end());
      await using node = await TestNode.create();
      await node.start(...flags);
      await node.create("/s");
      for (const body of ["zero;", "lost;", "two;"]) await append(node, "/s", body);
      await node.process.kill();
      await admin`DELETE FROM pico.wal_segments WHERE position('lost;'::bytea IN bytes) > 0`;
      expect((await node.failToStart({ flags })).errors).toContain("--accept-missing");

      await node.start(...flags, "--accept-missing");
      expect(await Bun.file(node.logPath).text()).toContain('"stream":"/s","lostChanges":1,"lostRecords":1,"firstLostOffset":1');
      await append(node, "/s", "three;");
      expect((await node.read("/s")).body.toString()).toBe("zero;two;three;");
      expect((await node.read("/s", "&seq=2")).body.toString()).toBe("two;three;");
      expect((await node.readDurableStream("/s?offset=-1")).body.toString()).toBe("zero;two;three;");
    },
    TEST_MS,
  );

  test(
    "is filled by a node that gets no more appends",
    async () => {
      const database = await server().makeDatabase();
      await using cleanup = new AsyncDisposableStack();
      const admin = cleanup.adopt(server().client(database), (client) => client.end());
      await using node = await TestNode.create();
      await node.start(...flagsFor(server().url(database)));
      await node.create("/s");
      await append(node, "/s", "one;");
      const [lost] = await admin`DELETE FROM pico.wal_segments WHERE position('one;'::bytea IN bytes) > 0 RETURNING number, bytes`;
      await admin`SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = ${database} AND pid <> pg_backend_pid()`;
      const readBack = async (): Promise<unknown> =>
        (await admin`SELECT number, bytes FROM pico.wal_segments WHERE number = ${lost?.number}`)[0];
      await eventually("the segment is back", async () => (await readBack()) !== undefined);
      expect(await readBack()).toEqual(lost);
    },
    TEST_MS,
  );
});

/** Nodes with `--wal meta` on a database that the cluster knew at another address. */
import { expect, test } from "bun:test";
import type { PostgresServer } from "../../../../scripts/postgres.ts";
import { systemClock } from "../../../../src/lib/clock.ts";
import { runChecks } from "../../../../src/node/ops/doctor/doctor.ts";
import { settingsOf } from "../../../deploy/launch.ts";
import { eventually } from "../../../support/eventually.ts";
import { describeOnPostgres } from "../../../support/postgres.ts";
import { makeTemporaryFolder } from "../../../support/temporary-folder.ts";
import { TestNode } from "../test-node.ts";

const TEST_MS = 240_000;

interface Stage extends AsyncDisposable {
  /** Node 1 runs on the original, and has not uploaded the record `one;` of `/s`. */
  readonly owner: TestNode;
  /** Not started. */
  readonly other: TestNode;
  readonly originalUrl: string;
  /** The flag that confirms a move from the original, and its value. */
  readonly confirmation: readonly [string, string];
  flags(nodeId: number, url: string): string[];
  /** Copies the database, and returns the copy's URL. */
  copy(): Promise<string>;
}

async function startStage(server: PostgresServer): Promise<Stage> {
  await using cleanup = new AsyncDisposableStack();
  const database = await server.makeDatabase();
  const admin = cleanup.adopt(server.client(), (client) => client.end());
  const folder = cleanup.use(await makeTemporaryFolder());
  const owner = cleanup.use(await TestNode.create());
  const other = cleanup.use(await TestNode.create());
  const shared = ["--wal", "meta?allowUnsafe=true", "--storage", `1@file://${folder.path}`, "--wal-upload-interval-ms", "0"];
  const flags = (nodeId: number, url: string): string[] => ["--node-id", `${nodeId}`, "--meta-url", url, ...shared];
  await owner.start(...flags(1, server.url(database)));
  await owner.create("/s");
  expect((await owner.append("/s", "one;")).status).toBe(200);
  const owned = cleanup.move();
  return {
    owner,
    other,
    flags,
    originalUrl: server.url(database),
    confirmation: ["--database-moved-from", `postgres://127.0.0.1:${server.port}/${database}`],
    async copy() {
      await admin.unsafe(`ALTER DATABASE ${database} ALLOW_CONNECTIONS false`);
      const endConnections = async (): Promise<number> =>
        (await admin`SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = ${database}`).length;
      await eventually("the connections have ended", async () => (await endConnections()) === 0);
      await admin.unsafe(`CREATE DATABASE ${database}_copy TEMPLATE ${database}`);
      await admin.unsafe(`ALTER DATABASE ${database} ALLOW_CONNECTIONS true`);
      return server.url(`${database}_copy`);
    },
    [Symbol.asyncDispose]: () => owned.disposeAsync(),
  };
}

async function readOnceServed(node: TestNode): Promise<string> {
  await eventually("the stream is served", async () => (await node.tryRead("/s"))?.status === 200);
  return (await node.read("/s")).body.toString();
}

/** Returns the level of the doctor's line about the address, if it prints one. */
async function doctorLevel({ dataDirectory }: TestNode, flags: readonly string[]): Promise<string | undefined> {
  const settings = await settingsOf(["serve", "--data-dir", dataDirectory, ...flags], {});
  for await (const { what, level } of runChecks(settings, systemClock)) {
    if (what === "database address") return level;
    // The later checks would look at the default ports.
    if (what === "WAL") break;
  }
  return undefined;
}

describeOnPostgres("a database at a new address", (server) => {
  test.concurrent(
    "serves the streams of all crashed nodes once the move is confirmed",
    async () => {
      await using stage = await startStage(server());
      const { owner, other, confirmation } = stage;
      // Node 2 writes no segment, so nothing shows that its WAL has moved too.
      await other.start(...stage.flags(2, stage.originalUrl), "--slots", "0");
      await Promise.all([owner.process.kill(), other.process.kill()]);
      const flags = stage.flags(2, await stage.copy());
      await using replacement = await TestNode.create();
      expect((await replacement.failToStart({ flags })).errors).toContain(`${confirmation[0]} '${confirmation[1]}'`);
      await replacement.start(...flags, ...confirmation);
      expect(await readOnceServed(replacement)).toBe("one;");
      expect(await Bun.file(replacement.logPath).text()).toContain(`"from":"${confirmation[1]}","to":"${confirmation[1]}_copy"`);
    },
    TEST_MS,
  );

  test.concurrent(
    "lets the crashed nodes start together on their old ports",
    async () => {
      await using stage = await startStage(server());
      const { owner, other, confirmation } = stage;
      await other.start(...stage.flags(2, stage.originalUrl), "--slots", "0");
      await Promise.all([owner.process.kill(), other.process.kill()]);
      const url = await stage.copy();
      expect(await doctorLevel(owner, stage.flags(1, stage.originalUrl))).toBeUndefined();
      expect(await doctorLevel(owner, stage.flags(1, url))).toBe("fail");
      expect(await doctorLevel(owner, [...stage.flags(1, url), ...confirmation])).toBe("warn");
      await Promise.all([owner.start(...stage.flags(1, url), ...confirmation), other.start(...stage.flags(2, url), ...confirmation)]);
      expect(await readOnceServed(owner)).toBe("one;");
    },
    TEST_MS,
  );

  test.concurrent(
    "needs no confirmation after a crash of nodes that each keep their own name for it",
    async () => {
      await using stage = await startStage(server());
      const { owner, other, originalUrl } = stage;
      const otherFlags = stage.flags(2, originalUrl.replace("127.0.0.1", "localhost"));
      await other.start(...otherFlags);
      await Promise.all([owner.process.kill(), other.process.kill()]);
      await Promise.all([owner.start(...stage.flags(1, originalUrl)), other.start(...otherFlags)]);
      expect(await readOnceServed(owner)).toBe("one;");
      expect(await Bun.file(other.logPath).text()).toContain("cannot take over from each other");
      expect(await doctorLevel(other, otherFlags)).toBe("warn");
    },
    TEST_MS,
  );

  test.concurrent(
    "is refused if it is a clone beside its running original, or older than the store",
    async () => {
      await using stage = await startStage(server());
      const { owner, other, confirmation } = stage;
      const cloneUrl = await stage.copy();
      const confirmed = [...stage.flags(2, cloneUrl), ...confirmation];
      for (const flags of [stage.flags(1, cloneUrl), confirmed]) {
        expect((await other.failToStart({ flags })).errors).toContain(`127.0.0.1:${owner.ports.pico} is still running`);
      }
      expect((await owner.append("/s", "two;")).status).toBe(200);
      expect((await owner.read("/s")).body.toString()).toBe("one;two;");
      expect(await owner.process.stop()).toBe(0);
      expect((await other.failToStart({ flags: confirmed })).errors).toContain("the database is older than the stored data");
    },
    TEST_MS,
  );

  test.concurrent(
    "can be joined while nodes use it under its old name, and those are taken over if they die",
    async () => {
      await using stage = await startStage(server());
      await stage.other.start(...stage.flags(2, stage.originalUrl.replace("127.0.0.1", "localhost")), ...stage.confirmation);
      await stage.owner.process.kill();
      expect(await readOnceServed(stage.other)).toBe("one;");
    },
    TEST_MS,
  );
});

test("--database-moved-from needs --wal meta and a bare address", async () => {
  const parse = (...flags: string[]): Promise<unknown> =>
    settingsOf(["serve", ...flags], { PICO_META_URL: "postgres://pico@127.0.0.1/new" });
  await expect(parse("--database-moved-from", "postgres://127.0.0.1:5432/old")).rejects.toThrow("only to --wal meta");
  await expect(parse("--wal", "meta", "--database-moved-from", "postgres://pico:secret@127.0.0.1:5432/old")).rejects.toThrow(
    "without a user",
  );
});

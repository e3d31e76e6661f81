/** Nodes with `--wal meta` whose passwords are changed under them. */
import { expect, test } from "bun:test";
import type { Sql } from "postgres";
import type { PostgresServer } from "../../../../scripts/postgres.ts";
import { eventually } from "../../../support/eventually.ts";
import { describeOnPostgres } from "../../../support/postgres.ts";
import { makeTemporaryFolder } from "../../../support/temporary-folder.ts";
import { TestNode } from "../test-node.ts";

const TEST_MS = 240_000;
const STEP_DOWN_MS_MAX = 90_000;
const FAILOVER_TIMEOUT_MS = 5000;

interface Stage extends AsyncDisposable {
  /** Owns `/s`, which has the record `one;`. */
  readonly owner: TestNode;
  readonly peer: TestNode;
  /** Changes the password of the role, and ends its connections. */
  lockOut(role: Role): Promise<void>;
  letIn(role: Role): Promise<void>;
}

const ROLES = ["owner", "owner_wal", "peer"] as const;
type Role = (typeof ROLES)[number];

/** The owner's WAL connects as `walRole`, so that a test can end only those connections. */
async function startStage(server: PostgresServer, walRole: Role): Promise<Stage> {
  await using cleanup = new AsyncDisposableStack();
  const database = await server.makeDatabase();
  const admin: Sql = cleanup.adopt(server.client(), (client) => client.end());
  const folder = cleanup.use(await makeTemporaryFolder());
  const userOf = (role: Role): string => `${database}_${role}`;
  const urlOf = (role: Role): string => `postgres://${userOf(role)}:first@127.0.0.1:${server.port}/${database}`;
  for (const role of ROLES) await admin.unsafe(`CREATE USER ${userOf(role)} SUPERUSER PASSWORD 'first'`);
  const start = async (nodeId: number, role: Role, wal: string): Promise<TestNode> => {
    const node = cleanup.use(await TestNode.create());
    const locations = ["--meta-url", urlOf(role), "--wal", `${wal}?allowUnsafe=true`, "--storage", `1@file://${folder.path}`];
    await node.start("--node-id", `${nodeId}`, "--failover-timeout-ms", `${FAILOVER_TIMEOUT_MS}`, ...locations);
    return node;
  };
  const owner = await start(1, "owner", walRole === "owner" ? "meta" : urlOf(walRole));
  await owner.create("/s");
  expect((await owner.append("/s", "one;")).status).toBe(200);
  const peer = await start(2, "peer", "meta");
  const owned = cleanup.move();
  return {
    owner,
    peer,
    async lockOut(role) {
      await admin.unsafe(`ALTER USER ${userOf(role)} PASSWORD 'second'`);
      // A connection that was just being opened may have passed the check of its password.
      const endConnections = async (): Promise<number> =>
        (await admin`SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = ${userOf(role)}`).length;
      await eventually("the connections have ended", async () => (await endConnections()) === 0);
    },
    async letIn(role) {
      await admin.unsafe(`ALTER USER ${userOf(role)} PASSWORD 'first'`);
    },
    [Symbol.asyncDispose]: () => owned.disposeAsync(),
  };
}

async function expectStepDown({ owner, peer }: Stage, reason: string): Promise<void> {
  await eventually("the owner has exited", async () => owner.process.hasExited, STEP_DOWN_MS_MAX);
  expect((await owner.process.exited).exitCode).toBe(1);
  expect(await Bun.file(owner.logPath).text()).toContain(reason);
  await eventually("the peer accepts appends", async () => (await peer.append("/s", "two;")).status === 200);
  expect((await peer.read("/s")).body.toString()).toBe("one;two;");
}

describeOnPostgres("a node that loses Postgres", (server) => {
  test.concurrent(
    "stays ready while all nodes have lost it, and steps down once it is the only one",
    async () => {
      await using stage = await startStage(server(), "owner");
      await stage.lockOut("peer");
      await stage.lockOut("owner");
      await Bun.sleep(FAILOVER_TIMEOUT_MS + 2000);
      for (const node of [stage.owner, stage.peer]) expect((await node.admin("/ready")).status).toBe(200);
      await stage.letIn("peer");
      await expectStepDown(stage, "fence notice");
    },
    TEST_MS,
  );

  test.concurrent(
    "steps down if it loses only the connections of its WAL",
    async () => {
      await using stage = await startStage(server(), "owner_wal");
      await stage.lockOut("owner_wal");
      expect((await stage.owner.append("/s", "never stored;")).status).toBe(500);
      await expectStepDown(stage, "steps down");
    },
    TEST_MS,
  );
});

/** With `--wal meta`, a node whose process has exited is fenced before its failover timeout, and no other node is. */
import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { freePort } from "../../../../scripts/free-port.ts";
import type { PostgresServer } from "../../../../scripts/postgres.ts";
import { FAILOVER_TIMEOUT_MS_DEFAULT } from "../../../../src/domain/limits.ts";
import { startLatencyProxy } from "../../../io/sql/postgres/wire.ts";
import { eventually } from "../../../support/eventually.ts";
import { IS_LONG_RUN, longTest } from "../../../support/long-run.ts";
import { describeOnPostgres } from "../../../support/postgres.ts";
import { makeTemporaryFolder } from "../../../support/temporary-folder.ts";
import { ClusterLoad, LIGHT_LOAD_PAUSE_MS } from "../cluster-load.ts";
import { HttpConnection } from "../http-connection.ts";
import { type ClusterOptions, PostgresCluster } from "../postgres-cluster.ts";
import { connectionNameOf, cutConnections } from "./connections.ts";
import { awaitAcquaintance, awaitFences } from "./fence-log.ts";

const PAUSE_MS = IS_LONG_RUN ? 0 : LIGHT_LOAD_PAUSE_MS;
const TEST_MS = 240_000;
const SURVIVOR = 1;
const VICTIM = 2;
/** Short polls let the load's readers stop soon. */
const FLAGS = ["--wal", "meta?allowUnsafe=true", "--long-poll-timeout-sec", "1"];

interface Stage extends AsyncDisposable {
  readonly cluster: PostgresCluster;
  readonly database: string;
  readonly load: ClusterLoad;
}

/** Starts a cluster under load, by default of two nodes. */
async function startStage(server: PostgresServer, { size = 2, flagsOf }: Pick<ClusterOptions, "size" | "flagsOf"> = {}): Promise<Stage> {
  await using cleanup = new AsyncDisposableStack();
  const database = await server.makeDatabase();
  const folder = cleanup.use(await makeTemporaryFolder());
  const cluster = cleanup.use(
    await PostgresCluster.start({
      metadata: (nodeId) => server.url(database, connectionNameOf(nodeId)),
      storage: `1@file://${folder.path}`,
      size,
      flagsOf: (nodeId) => [...FLAGS, ...(flagsOf?.(nodeId) ?? [])],
    }),
  );
  await awaitAcquaintance(cluster);
  const load = cleanup.adopt(await ClusterLoad.start(cluster, 4, PAUSE_MS), (started) => started.stop());
  await load.untilAppended();
  const owned = cleanup.move();
  return { cluster, database, load, [Symbol.asyncDispose]: () => owned.disposeAsync() };
}

async function expectNothingLost({ load }: Stage): Promise<void> {
  await load.untilAppended();
  await load.stop();
  expect([...load.problems, ...(await load.verify(SURVIVOR))]).toEqual([]);
}

describeOnPostgres("a node with its WAL in the metadata database", (server) => {
  test(
    "is fenced for its exit if it is killed",
    async () => {
      await using stage = await startStage(server());
      await stage.cluster.node(VICTIM).process.kill();
      expect(await awaitFences(stage.cluster)).toMatchObject([{ hasExited: true }]);
      await expectNothingLost(stage);
    },
    TEST_MS,
  );

  test.concurrent(
    "gets its whole timeout if it is frozen and has lost its connections, and serves no stale read when it resumes",
    async () => {
      await using stage = await startStage(server());
      const { process } = stage.cluster.node(VICTIM);
      process.signal("SIGSTOP");
      await cutConnections(server(), stage.database, [VICTIM]);
      const [fence] = await awaitFences(stage.cluster);
      expect(fence?.hasExited).toBe(false);
      expect(fence?.stillMs).toBeGreaterThanOrEqual(FAILOVER_TIMEOUT_MS_DEFAULT);
      await stage.load.untilAppended();
      await stage.load.readOnResuming(VICTIM);
      expect((await process.exited).exitCode).toBe(1);
      await expectNothingLost(stage);
    },
    TEST_MS,
  );

  // In CI, `test/metadata/membership` checks the rules of the next two tests.
  longTest(
    "gets its whole timeout if it is killed with a raised --failover-timeout-ms",
    async () => {
      const timeoutMs = FAILOVER_TIMEOUT_MS_DEFAULT + 1;
      const flagsOf = (nodeId: number) => (nodeId === VICTIM ? ["--failover-timeout-ms", String(timeoutMs)] : []);
      await using stage = await startStage(server(), { flagsOf });
      await stage.cluster.node(VICTIM).process.kill();
      const [fence] = await awaitFences(stage.cluster);
      expect(fence?.hasExited).toBe(false);
      expect(fence?.stillMs).toBeGreaterThanOrEqual(timeoutMs);
      await expectNothingLost(stage);
    },
    TEST_MS,
  );

  longTest(
    "stops waiting for its predecessor at the first check of its connections, if it is restarted at once",
    async () => {
      // Without a peer, only the new process can notice the exit.
      await using stage = await startStage(server(), { size: 1 });
      await run(server(), `ALTER DATABASE ${stage.database} SET log_statement = 'all'`);
      await stage.cluster.node(1).process.kill();
      await stage.cluster.spawn(1).ready();
      expect(readFileSync(server().logPath, "utf8").match(/LOG: .*pg_try_advisory_xact_lock/g)).toHaveLength(1);
      await expectNothingLost(stage);
    },
    TEST_MS,
  );

  test(
    "serves no stale read if it is fenced because it only seems to have exited",
    async () => {
      await using folder = await makeTemporaryFolder();
      const database = await server().makeDatabase();
      const user = `${database}_victim`;
      await run(server(), `CREATE USER ${user} SUPERUSER PASSWORD 'secret'`);
      const victimUrl = `postgres://${user}:secret@127.0.0.1:${server().port}/${database}?${connectionNameOf(VICTIM)}`;
      // Its peer knows the victim only by the address of a proxy.
      const port = await freePort();
      using cleanup = new DisposableStack();
      const proxy = cleanup.adopt(await startLatencyProxy(port, 0), (started) => started.close());
      const proxyFlags = ["--listen", `127.0.0.1:${port}`, "--http-address", `http://127.0.0.1:${proxy.port}`];
      await using cluster = await PostgresCluster.start({
        metadata: (nodeId) => (nodeId === VICTIM ? victimUrl : server().url(database)),
        storage: `1@file://${folder.path}`,
        size: 2,
        flagsOf: (nodeId) => [...FLAGS, ...(nodeId === VICTIM ? proxyFlags : [])],
      });
      await awaitAcquaintance(cluster);
      const direct = cleanup.adopt(new HttpConnection(port), (connection) => connection.close());
      const read = () => direct.request({ method: "GET", path: "/s?format=raw", timeoutMs: 1000 });
      await direct.request({ method: "PUT", path: "/s", headers: { "content-type": "text/plain" }, body: "one;" });
      await eventually("the victim serves the stream", async () => (await read())?.body.toString() === "one;");

      proxy.close();
      await run(server(), `ALTER USER ${user} NOLOGIN`);
      await cutConnections(server(), database, [VICTIM]);
      expect(await awaitFences(cluster)).toMatchObject([{ hasExited: true }]);
      await eventually("the survivor accepts appends", async () => (await cluster.node(SURVIVOR).append("/s", "two;")).status === 200);
      expect((await read())?.status).not.toBe(200);
      expect((await cluster.node(SURVIVOR).read("/s")).body.toString()).toBe("one;two;");
    },
    TEST_MS,
  );
});

async function run(server: PostgresServer, statement: string): Promise<void> {
  const sql = server.client();
  await sql.unsafe(statement).finally(() => sql.end());
}

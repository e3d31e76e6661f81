/** Failures specific to a database server: contended locks, dropped connections, frozen backends and restarts. */
import { afterEach, beforeEach, expect, test } from "bun:test";
import net from "node:net";
import { join } from "node:path";
import type postgres from "postgres";
import { POSTGRES_DATABASE, startPostgres } from "../../../../scripts/postgres.ts";
import { FAILOVER_TIMEOUT_MS_DEFAULT } from "../../../../src/domain/limits.ts";
import type { PostgresConfig } from "../../../../src/io/sql/postgres/config.ts";
import { isPermanentPostgresError } from "../../../../src/io/sql/postgres/errors.ts";
import { POSTGRES_STATEMENT_TIMEOUT_MS } from "../../../../src/io/sql/postgres/limits.ts";
import { POSTGRES_LISTEN_CHECK_MS, POSTGRES_LISTEN_RETRY_MIN_MS } from "../../../../src/io/sql/postgres/notify-listener.ts";
import { PostgresPool } from "../../../../src/io/sql/postgres/pool.ts";
import { POSTGRES_TRUNCATE_ROWS, PostgresStore } from "../../../../src/io/sql/postgres/postgres-store.ts";
import { PostgresSession } from "../../../../src/io/sql/postgres/session.ts";
import type { BatchInsert } from "../../../../src/io/sql/sql-store.ts";
import { SQL_CALL_TIMEOUT_MS } from "../../../../src/io/sql/sqlite/limits.ts";
import { BackgroundLoop } from "../../../../src/lib/async/background-loop.ts";
import { type Clock, sleep, systemClock } from "../../../../src/lib/clock.ts";
import { isPicoError } from "../../../../src/lib/errors.ts";
import { systemRandom } from "../../../../src/lib/random.ts";
import { silentLogger } from "../../../../src/lib/telemetry/log.ts";
import { HEARTBEAT_INTERVAL_MS } from "../../../../src/metadata/membership/limits.ts";
import { awaitHeartbeatStall } from "../../../../src/metadata/membership/predecessor-monitor.ts";
import { MetadataLog } from "../../../../src/metadata/metadata-log.ts";
import { createCommand } from "../../../metadata/log-fixture.ts";
import { nodeName, registerCommand, StateFixture } from "../../../metadata/state-fixture.ts";
import { eventually } from "../../../support/eventually.ts";
import { ManualClock, quiet } from "../../../support/manual-clock.ts";
import { describeOnPostgres, setStandbys } from "../../../support/postgres.ts";
import { startResponseDropper } from "./answer-cutter.ts";
import { blocksTouched, clearDatabase, testPostgresConfig } from "./test-database.ts";
import { startHalfOpenProxy } from "./wire.ts";

const IDENTITY = "c".repeat(32);
const TEST_MS_MAX = 60_000;

let rowNumber = 0;
function batchOf(nodeId: number, batch: number): BatchInsert {
  rowNumber += 1;
  return {
    rowId: rowNumber.toString(16).padStart(32, "0"),
    proposer: { nodeId, nodeEpoch: 1 },
    batch,
    payload: new Uint8Array(100),
    fences: [],
  };
}

async function codeOf(call: Promise<unknown>): Promise<string> {
  try {
    await call;
  } catch (error) {
    return isPicoError(error) ? error.code : `not a PicoError: ${String(error)}`;
  }
  return "resolved";
}

/** Retries the batch until its outcome is known, as a proposer does. Returns its index. */
async function insertUntilKnown(store: PostgresStore, insert: BatchInsert): Promise<number> {
  for (;;) {
    try {
      const outcome = await store.insertBatch(insert);
      if (outcome.inserted) return outcome.index;
      if (outcome.reason === "exists" && outcome.rowId === insert.rowId) return outcome.index;
      throw new Error(`batch ${insert.batch} belongs to another proposer`);
    } catch (error) {
      if (!isPicoError(error, "unknown_outcome") && !isPicoError(error, "database_failed")) throw error;
      // A test that has timed out has closed its stores.
      if (error.message.includes("the database is closed")) throw error;
    }
  }
}

describeOnPostgres("Postgres failures", (server) => {
  const stores: PostgresStore[] = [];
  let admin: postgres.Sql;
  beforeEach(async () => {
    await clearDatabase(server());
    admin = server().client();
  });
  afterEach(async () => {
    await Promise.all(stores.splice(0).map((store) => store.close()));
    await admin.end({ timeout: 1 });
  });

  function storeAt(config: PostgresConfig, clock: Clock = systemClock): PostgresStore {
    const store = new PostgresStore({ config, clock, random: systemRandom });
    stores.push(store);
    return store;
  }

  async function openStore(changes: Partial<PostgresConfig> = {}, clock: Clock = systemClock): Promise<PostgresStore> {
    const store = storeAt(testPostgresConfig(server(), changes), clock);
    await store.open(IDENTITY);
    return store;
  }

  /** Returns the pids of the backends that serve this application. */
  async function backendsOf(applicationName: string, query = "%"): Promise<number[]> {
    const rows = await admin<{ pid: number }[]>`
      SELECT pid FROM pg_stat_activity WHERE application_name = ${applicationName} AND query LIKE ${query} ORDER BY backend_start`;
    return rows.map(({ pid }) => pid);
  }

  async function waitForPid(find: () => Promise<readonly number[]>): Promise<number> {
    for (;;) {
      const [first] = await find();
      if (first !== undefined) return first;
      await Bun.sleep(10);
    }
  }

  /** Locks the row that serializes inserts, or runs the given statement, in an open transaction. Returns a function that ends it. */
  async function lock(statement = "SELECT 1 FROM pico.log_lock FOR UPDATE"): Promise<(end?: "COMMIT" | "ROLLBACK") => Promise<void>> {
    const client = server().client();
    await client`BEGIN`;
    await client.unsafe(statement);
    return async (end = "ROLLBACK") => {
      await client.unsafe(end);
      await client.end();
    };
  }

  test(
    "with connections killed at random, each batch is inserted once and readers never see a gap",
    async () => {
      const proposers = await Promise.all(
        Array.from({ length: 6 }, (_, i) => openStore({ applicationName: "proposer", connectionsMax: 2 + (i % 2) })),
      );
      const reader = await openStore();
      let isDone = false;
      const killing = (async () => {
        let kills = 0;
        while (!isDone) {
          const pids = await backendsOf("proposer", "%insert_batch%");
          const pid = pids[kills % pids.length];
          if (pid !== undefined) {
            await admin`SELECT pg_terminate_backend(${pid})`;
            kills += 1;
          }
          // The pause grows, so that inserts get through even on a machine where each takes longer than the first pause.
          await Bun.sleep(15 + kills);
        }
        return kills;
      })();
      const seen: number[] = [];
      const reading = (async () => {
        for (let isLast = false; !isLast; ) {
          isLast = isDone;
          const page = await reader.readLog(seen.at(-1) ?? 0, 7);
          seen.push(...page.rows.map(({ index }) => index));
          if (page.rows.length > 0) isLast = false;
        }
      })();
      const indexes = await Promise.all(
        proposers.map(async (store, nodeId) => {
          const own: number[] = [];
          for (let batch = 0; batch < 40; batch++) own.push(await insertUntilKnown(store, batchOf(nodeId, batch)));
          return own;
        }),
      );
      isDone = true;
      expect(await killing).toBeGreaterThan(0);
      await reading;
      for (const own of indexes) expect(own).toEqual(own.toSorted((a, b) => a - b));
      const dense = Array.from({ length: 240 }, (_, i) => i + 1);
      expect(indexes.flat().sort((a, b) => a - b)).toEqual(dense);
      expect(seen).toEqual(dense);
    },
    TEST_MS_MAX,
  );

  test(
    "a killed connection gives unknown_outcome for an insert and database_failed for a read, and retries succeed",
    async () => {
      const store = await openStore({ applicationName: "victim" });
      const release = await lock();
      const insert = batchOf(1, 0);
      const outcome = codeOf(store.insertBatch(insert));
      const pid = await waitForPid(() => backendsOf("victim", "%insert_batch%"));
      await admin`SELECT pg_terminate_backend(${pid})`;
      expect(await outcome).toBe("unknown_outcome");
      await release();
      expect(await store.insertBatch(insert)).toMatchObject({ inserted: true, index: 1 });
      const releaseLog = await lock("LOCK TABLE pico.log");
      const read = codeOf(store.readLog(0, 1));
      const reading = await waitForPid(() => backendsOf("victim", "%WITH bounds%"));
      await admin`SELECT pg_terminate_backend(${reading})`;
      expect(await read).toBe("database_failed");
      await releaseLog();
      expect((await store.readLog(0, 1)).head).toBe(1);
    },
    TEST_MS_MAX,
  );

  test("an insert whose response is lost has an unknown outcome, and a retry finds its row", async () => {
    const proxy = await startResponseDropper(server().port);
    try {
      const store = await openStore({ hosts: [{ host: "127.0.0.1", port: proxy.port }] });
      // Prepare the statement first, so that the server's next bytes are the result.
      await store.insertBatch(batchOf(1, 0));
      const insert = batchOf(1, 1);
      proxy.dropNext();
      expect(await codeOf(store.insertBatch(insert))).toBe("unknown_outcome");
      expect(await store.insertBatch(insert)).toEqual({ inserted: false, reason: "exists", index: 2, rowId: insert.rowId });
    } finally {
      await Promise.all(stores.splice(0).map((store) => store.close()));
      proxy.close();
    }
  });

  test(
    "the server aborts a frozen node's transaction and releases the log lock",
    async () => {
      const store = await openStore();
      const frozen = Bun.spawn(
        [process.execPath, join(import.meta.dir, "frozen-client.ts"), JSON.stringify(testPostgresConfig(server()))],
        {
          stdio: ["ignore", "pipe", "inherit"],
        },
      );
      try {
        for await (const chunk of frozen.stdout) if (new TextDecoder().decode(chunk).includes("locked")) break;
        frozen.kill("SIGSTOP");
        const beats = await store.heartbeat({
          registration: { nodeId: 1, nodeEpoch: 1 },
          counter: 1,
          appliedIndex: 0,
          recovering: null,
          load: "{}",
        });
        expect(beats.refused).toBe(false);
        expect(await store.insertBatch(batchOf(1, 0))).toMatchObject({ inserted: true, index: 1 });
      } finally {
        frozen.kill("SIGKILL");
        await frozen.exited;
      }
    },
    TEST_MS_MAX,
  );

  test(
    "a log lock held by another session fails inserts, but not reads or the lease",
    async () => {
      const store = await openStore();
      const release = await lock();
      const insertCode = codeOf(store.insertBatch(batchOf(1, 0)));
      expect((await store.readLog(0, 1)).head).toBe(0);
      expect((await store.acquireLease({ nodeId: 1, nodeEpoch: 1 }, 60_000)).held).toBe(true);
      expect(await insertCode).toBe("database_failed");
      await release();
      expect(await store.insertBatch(batchOf(1, 0))).toMatchObject({ inserted: true, index: 1 });
    },
    TEST_MS_MAX,
  );

  test(
    "a frozen backend fails only its own call: unknown_outcome for a write, database_failed for a read",
    async () => {
      const clock = new ManualClock();
      const store = await openStore({ applicationName: "freezing", connectionsMax: 2 }, clock);
      const codeAtDeadline = async (call: Promise<unknown>) => {
        const code = codeOf(call);
        await clock.advance(SQL_CALL_TIMEOUT_MS);
        return code;
      };
      const [pid = 0] = await backendsOf("freezing");
      process.kill(pid, "SIGSTOP");
      try {
        expect(await codeAtDeadline(store.insertBatch(batchOf(1, 0)))).toBe("unknown_outcome");
        expect(await store.insertBatch(batchOf(1, 1))).toMatchObject({ inserted: true, index: 1 });
      } finally {
        process.kill(pid, "SIGCONT");
      }
      const [next = 0] = (await backendsOf("freezing")).filter((other) => other !== pid);
      process.kill(next, "SIGSTOP");
      try {
        expect(await codeAtDeadline(store.readLog(0, 1))).toBe("database_failed");
        expect((await store.readLog(0, 1)).head).toBeGreaterThan(0);
      } finally {
        process.kill(next, "SIGCONT");
      }
    },
    TEST_MS_MAX,
  );

  test(
    "nodes resume tailing the log after a server restart or crash",
    async () => {
      const fatal: unknown[] = [];
      const open = async () =>
        MetadataLog.open({
          store: storeAt(testPostgresConfig(server())),
          clock: systemClock,
          random: systemRandom,
          logger: silentLogger,
          onFatal: (error) => fatal.push(error),
        });
      const [writer, follower] = [await open(), await open()];
      try {
        await writer.register(registerCommand(nodeName(1, 10)), null);
        await follower.register(registerCommand(nodeName(2, 10)), null);
        for (const log of [writer, follower])
          log.start({ load: () => ({ isServing: true, takesStreams: true, openStreams: 0, backlogBytes: 0, durableNumber: 0 }) });
        for (const [at, signal] of (["SIGINT", "SIGKILL"] as const).entries()) {
          await server().halt(signal);
          const created = writer.propose(createCommand(at + 1)).outcome;
          await server().resume();
          // Either rejected while the server is down, or applied after the restart.
          const code = await codeOf(created);
          expect(["resolved", "unavailable"]).toContain(code);
          if (code === "unavailable") expect((await writer.propose(createCommand(at + 1)).outcome).applied).toBe(true);
          await eventually(() => follower.view.streamCount >= at + 1);
        }
        expect(fatal).toEqual([]);
      } finally {
        await Promise.all([writer.stop(), follower.stop()]);
        await admin.end({ timeout: 0 });
        admin = server().client();
      }
    },
    TEST_MS_MAX,
  );

  test(
    "a lost LISTEN connection reconnects and wakes subscribers for missed inserts",
    async () => {
      const store = await openStore({ applicationName: "listening" });
      const other = await openStore();
      const wakes = { count: 0, next: Promise.withResolvers<void>() };
      store.onAppended(() => {
        wakes.count += 1;
        wakes.next.resolve();
      });
      const nextWake = async (act: () => Promise<unknown>) => {
        wakes.next = Promise.withResolvers();
        await act();
        await wakes.next.promise;
      };
      await wakes.next.promise;
      await nextWake(() => other.insertBatch(batchOf(1, 0)));
      const pid = await waitForPid(() => backendsOf("listening", "LISTEN%"));
      await nextWake(async () => {
        await admin`SELECT pg_terminate_backend(${pid})`;
        await other.insertBatch(batchOf(1, 1));
      });
      await waitForPid(async () => (await backendsOf("listening", "LISTEN%")).filter((found) => found !== pid));
      await nextWake(() => other.insertBatch(batchOf(1, 2)));
    },
    TEST_MS_MAX,
  );

  test(
    "a node with a frozen LISTEN connection polls the log and replaces the connection",
    async () => {
      const clock = new ManualClock();
      const store = storeAt(testPostgresConfig(server(), { applicationName: "deaf" }), clock);
      const other = await openStore();
      const log = await MetadataLog.open({ store, clock: systemClock, random: systemRandom, logger: silentLogger, onFatal: () => {} });
      const pid = await waitForPid(() => backendsOf("deaf", "LISTEN%"));
      process.kill(pid, "SIGSTOP");
      try {
        const writer = await MetadataLog.open({
          store: other,
          clock: systemClock,
          random: systemRandom,
          logger: silentLogger,
          onFatal: () => {},
        });
        await log.register(registerCommand(nodeName(2, 10)), null);
        log.start({ load: () => ({ isServing: true, takesStreams: true, openStreams: 0, backlogBytes: 0, durableNumber: 0 }) });
        await writer.register(registerCommand(nodeName(1, 10)), null);
        await eventually(() => log.view.node(1) !== null);
        await writer.stop();
        // Wait for the replacement connection.
        await waitForPid(async () => {
          await clock.advance(POSTGRES_LISTEN_RETRY_MIN_MS);
          return (await backendsOf("deaf", "LISTEN%")).filter((found) => found !== pid);
        });
      } finally {
        process.kill(pid, "SIGCONT");
        await log.stop();
      }
    },
    TEST_MS_MAX,
  );

  test(
    "inserts succeed while the server's notification queue is full",
    async () => {
      const full = await startPostgres(null, ["fsync=off", "max_notify_queue_pages=64"]);
      const [listener, notifier] = [full.client(), full.client()];
      const store = storeAt(testPostgresConfig(full));
      try {
        await store.open(IDENTITY);
        // The server retains all notifications sent after this transaction begins.
        await listener`LISTEN other`;
        await listener`BEGIN`;
        await listener`SELECT 1`;
        const fill = async () => {
          for (;;) await notifier`SELECT pg_notify('other', repeat('x', 7000) || gen_random_uuid())`;
        };
        expect(await fill().catch(String)).toContain("too many notifications");
        expect(await store.insertBatch(batchOf(1, 0))).toMatchObject({ inserted: true });
      } finally {
        await store.close();
        await Promise.all([listener.end({ timeout: 1 }), notifier.end()]);
        await full.stop();
      }
    },
    TEST_MS_MAX,
  );

  test("a long-running transaction does not make inserts or polls more expensive", async () => {
    const store = await openStore();
    const release = await lock("DECLARE kept CURSOR FOR SELECT 1");
    const count = 5000;
    await admin`SELECT count(pico.insert_batch(md5(g::text), 1, 1, g, '', '{}', '{}', '{}')) FROM generate_series(1, ${count}::bigint) AS g`;
    await admin`UPDATE pico.snapshot_head SET snapshot_index = ${count}`;
    expect(await store.truncateLog(count, -60_000)).toBe(count - 1);
    await store.close();
    const blocksBefore = await blocksTouched(admin);
    const calls = 50;
    const later = await openStore();
    for (let batch = 0; batch < calls; batch++) {
      await later.insertBatch(batchOf(2, batch));
      expect((await later.readLog(count + batch, 1)).first).toBe(count);
    }
    await later.close();
    expect(((await blocksTouched(admin)) - blocksBefore) / calls).toBeLessThan(80);
    await release();
  }, 180_000);

  test("truncates a long log in chunks", async () => {
    const store = await openStore();
    const count = 2 * POSTGRES_TRUNCATE_ROWS + 100;
    await admin`INSERT INTO pico.log SELECT g, 0, md5(g::text), 1, 1, g, '' FROM generate_series(1, ${count}::bigint) AS g`;
    await admin`UPDATE pico.snapshot_head SET snapshot_index = ${count}`;
    expect(await store.truncateLog(count - 7, 60_000)).toBe(count - 7);
    expect(await store.readLog(0, 1)).toMatchObject({ first: count - 6, head: count });
    expect(await store.truncateLog(count, 60_000)).toBe(6);
    expect(await store.truncateLog(count, 60_000)).toBe(0);
  });

  test("nodes that start concurrently on an empty database create one schema with one identity", async () => {
    const identities = await Promise.all(
      Array.from({ length: 6 }, (_, i) => storeAt(testPostgresConfig(server())).open(String(i).repeat(32))),
    );
    expect(new Set(identities.map(({ clusterIdentity }) => clusterIdentity)).size).toBe(1);
  });

  test("nodes that previously saw no schema still create only one", async () => {
    for (let round = 0; round < 5; round++) {
      await clearDatabase(server());
      const stores = Array.from({ length: 6 }, () => storeAt(testPostgresConfig(server())));
      for (const store of stores) expect(await store.schemaVersion()).toBeNull();
      const identities = await Promise.all(stores.map((store, i) => store.open(String(i).repeat(32))));
      expect(new Set(identities.map(({ clusterIdentity }) => clusterIdentity)).size).toBe(1);
    }
  });

  test("rejects a newer schema without changing it", async () => {
    const store = await openStore();
    await admin`UPDATE pico.pico_schema SET version = 2`;
    expect(await codeOf(store.open(IDENTITY))).toBe("incompatible");
    expect(await admin`SELECT version, cluster_identity FROM pico.pico_schema`).toMatchObject([{ version: 2, cluster_identity: IDENTITY }]);
  });

  test("connection errors include the SQLSTATE but not the password", async () => {
    const config = testPostgresConfig(server());
    const wrong: Record<string, Partial<PostgresConfig>> = {
      "28P01": { password: "wrong-secret" },
      "3D000": { database: "nowhere" },
    };
    for (const [state, changes] of Object.entries(wrong)) {
      const error = await storeAt({ ...config, ...changes })
        .nowMs()
        .catch((caught: unknown) => caught);
      expect(error).toMatchObject({ code: "database_failed", details: { sqlState: state } });
      expect(JSON.stringify(error) + String(error) + Bun.inspect(error)).not.toContain("secret");
    }
    expect(await codeOf(storeAt({ ...config, hosts: [{ host: "127.0.0.1", port: 1 }] }).insertBatch(batchOf(1, 0)))).toBe(
      "database_failed",
    );
  });

  test("if all hosts fail, the error lists each one and is permanent only if all failures are", async () => {
    const { port } = server();
    const errorAt = (...ports: number[]) =>
      storeAt(testPostgresConfig(server(), { hosts: ports.map((port) => ({ host: "127.0.0.1", port })), database: "nowhere" }))
        .nowMs()
        .catch((caught: unknown) => caught);
    const errors = [await errorAt(1, port), await errorAt(port, 1), await errorAt(port, port)];
    expect(String(errors[0])).toMatch(/ECONNREFUSED.*does not exist/);
    expect(errors.map(isPermanentPostgresError)).toEqual([false, false, true]);
  });

  test("connects to the first host that responds", async () => {
    const store = await openStore({
      hosts: [
        { host: "127.0.0.1", port: 1 },
        { host: "127.0.0.1", port: server().port },
      ],
    });
    expect(await store.insertBatch(batchOf(1, 0))).toMatchObject({ inserted: true });
  });

  test(
    "an unresponsive host leaves time to try the next one",
    async () => {
      const silent = net.createServer(() => undefined);
      await new Promise<void>((resolve) => silent.listen(0, "127.0.0.1", resolve));
      try {
        const { port } = silent.address() as net.AddressInfo;
        const hosts = [port, server().port].map((of) => ({ host: "127.0.0.1", port: of }));
        const store = await openStore({ hosts, connectTimeoutMs: 4000 });
        expect(await store.insertBatch(batchOf(1, 0))).toMatchObject({ inserted: true });
      } finally {
        silent.close();
      }
    },
    TEST_MS_MAX,
  );

  test(
    "all connections, including reads in flight and LISTEN, leave a server that becomes read-only",
    async () => {
      const next = await startPostgres(null, ["fsync=off"]);
      const setReadOnly = async (value: "on" | "off") => {
        await admin.unsafe(`ALTER SYSTEM SET default_transaction_read_only = ${value}`);
        await admin`SELECT pg_reload_conf()`;
        await eventually(async () => (await admin`SHOW default_transaction_read_only`)[0]?.default_transaction_read_only === value);
      };
      try {
        await storeAt(testPostgresConfig(next)).open(IDENTITY);
        const hosts = [server().port, next.port].map((port) => ({ host: "127.0.0.1", port }));
        const clock = new ManualClock();
        const store = await openStore({ hosts, applicationName: "left" }, clock);
        // The first wake shows that LISTEN is active.
        await new Promise((resolve) => store.onAppended(() => resolve(null)));
        expect(await backendsOf("left", "LISTEN%")).toHaveLength(1);
        await store.insertBatch(batchOf(1, 0));
        const beat = { registration: { nodeId: 1, nodeEpoch: 1 }, counter: 1, appliedIndex: 0, recovering: null, load: "{}" };
        await store.heartbeat(beat);
        const release = await lock("LOCK TABLE pico.log");
        const reading = codeOf(store.readLog(0, 1));
        await waitForPid(() => backendsOf("left", "%WITH bounds%"));
        await setReadOnly("on");
        expect(await codeOf(store.heartbeat(beat))).toBe("database_failed");
        expect(await store.heartbeat(beat)).toMatchObject({ refused: false });
        await release();
        // The result could be stale compared with the new primary.
        expect(await reading).toBe("database_failed");
        expect((await store.readLog(0, 1)).head).toBe(0);
        await clock.advance(POSTGRES_LISTEN_CHECK_MS);
        await eventually(async () => (await backendsOf("left")).length === 0);
      } finally {
        await setReadOnly("off");
        await Promise.all(stores.splice(0).map((store) => store.close()));
        await next.stop();
      }
    },
    TEST_MS_MAX,
  );

  test("time spent waiting for a connection does not count toward the query timeout", async () => {
    const clock = new ManualClock();
    const pool = new PostgresPool({ config: testPostgresConfig(server(), { connectionsMax: 1 }), clock, onSession: () => undefined });
    const operation = { name: "waiting", mayCommit: false };
    const { promise: released, resolve: release } = Promise.withResolvers<void>();
    const first = pool.run(operation, () => released);
    const second = pool.run(operation, (session) => session.query(operation, "SELECT 7 AS seven FROM pg_sleep(1)"));
    clock.stall(SQL_CALL_TIMEOUT_MS - 1);
    release();
    await first;
    await quiet();
    await clock.advance(POSTGRES_STATEMENT_TIMEOUT_MS);
    expect(await second).toMatchObject([{ seven: 7 }]);
    await pool.close();
  });

  test("a heartbeat proceeds while other calls hold all pool connections", async () => {
    const store = await openStore({ connectionsMax: 2 });
    const release = await lock();
    let isReleased = false;
    const inserts = [0, 1].map((batch) => store.insertBatch(batchOf(1, batch)));
    const beat = { registration: { nodeId: 1, nodeEpoch: 1 }, counter: 1, appliedIndex: 0, recovering: null, load: "{}" };
    const result = store.heartbeat(beat).then(({ refused }) => ({ refused, isReleased }));
    await Promise.race([result, Promise.allSettled(inserts)]);
    isReleased = true;
    await release();
    expect(await result).toEqual({ refused: false, isReleased: false });
    await Promise.allSettled(inserts);
  });

  test(
    "heartbeats move to a new connection before half-open connections get the node fenced",
    async () => {
      const proxy = await startHalfOpenProxy(server().port);
      const watcher = await openStore();
      const store = storeAt(testPostgresConfig(server(), { hosts: [{ host: "127.0.0.1", port: proxy.port }] }));
      const registration = { nodeId: 1, nodeEpoch: 1 };
      let counter = 0;
      const heartbeatLoop = new BackgroundLoop({
        name: "heartbeat",
        task: "the heartbeat",
        intervalMs: HEARTBEAT_INTERVAL_MS,
        clock: systemClock,
        logger: silentLogger,
        round: async () => {
          counter += 1;
          await store.heartbeat({ registration, counter, appliedIndex: 0, recovering: null, load: "{}" });
        },
        onFatal: (error) => {
          throw error;
        },
      });
      heartbeatLoop.start();
      try {
        await eventually(async () => (await watcher.readHeartbeats()).length > 0);
        proxy.silence();
        const fixture = new StateFixture();
        fixture.register(registration);
        const entry = fixture.state.registration(registration);
        if (entry === null) throw new Error("the fixture did not register the node");
        const victim = { ...entry, failoverTimeoutMs: FAILOVER_TIMEOUT_MS_DEFAULT };
        const watch = { sql: watcher, clock: systemClock, log: silentLogger, signal: new AbortController().signal };
        expect(await codeOf(awaitHeartbeatStall(victim, watch))).toBe("locked");
      } finally {
        await heartbeatLoop.stop();
        await Promise.all(stores.splice(0).map((open) => open.close()));
        proxy.close();
      }
    },
    TEST_MS_MAX,
  );

  test(
    "a fence completes in time when all connections, including idle ones, are half-open",
    async () => {
      const proxy = await startHalfOpenProxy(server().port);
      try {
        const store = await openStore({ hosts: [{ host: "127.0.0.1", port: proxy.port }] });
        await Promise.all([0, 1, 2, 3].map((batch) => store.insertBatch(batchOf(1, batch))));
        proxy.silence();
        const insert = { ...batchOf(2, 0), fences: [{ victim: { nodeId: 1, nodeEpoch: 1 }, counter: 0 }] };
        const done = new AbortController();
        const limit = sleep(systemClock, FAILOVER_TIMEOUT_MS_DEFAULT, done.signal).then(() => "too late");
        expect(await Promise.race([insertUntilKnown(store, insert), limit])).toBe(5);
        done.abort();
      } finally {
        await Promise.all(stores.splice(0).map((open) => open.close()));
        proxy.close();
      }
    },
    TEST_MS_MAX,
  );

  test("sessions set server-side TCP keepalives of a few seconds", async () => {
    const session = await PostgresSession.open({ config: testPostgresConfig(server()), clock: systemClock });
    try {
      // The server reads these values from the socket.
      const [probes] = await session.query<{ idle: string; interval: string; count: string }>(
        { name: "readKeepalives", mayCommit: false },
        `SELECT current_setting('tcp_keepalives_idle') AS idle, current_setting('tcp_keepalives_interval') AS interval,
           current_setting('tcp_keepalives_count') AS count`,
      );
      expect(probes).toEqual({ idle: "5", interval: "2", count: "3" });
    } finally {
      await session.close();
    }
  });

  test("sessions override the database's default isolation level and bytea format", async () => {
    await admin.unsafe(`ALTER DATABASE ${POSTGRES_DATABASE} SET default_transaction_isolation = 'serializable'`);
    await admin.unsafe(`ALTER DATABASE ${POSTGRES_DATABASE} SET bytea_output = 'escape'`);
    try {
      const store = await openStore();
      const insert = { ...batchOf(1, 0), payload: new TextEncoder().encode("a\\b") };
      const release = await lock("SELECT pico.insert_batch('other', 2, 1, 0, '', '{}', '{}', '{}')");
      const outcome = codeOf(store.insertBatch(insert));
      await waitForPid(() => backendsOf("pico", "%insert_batch%"));
      await release("COMMIT");
      expect(await outcome).toBe("resolved");
      expect((await store.readLog(1, 1)).rows[0]?.payload).toEqual(insert.payload);
    } finally {
      await admin.unsafe(`ALTER DATABASE ${POSTGRES_DATABASE} RESET ALL`);
    }
  });

  test(
    "a cancelled wait for a standby is an unknown outcome, and the retry waits again",
    async () => {
      const store = await openStore({ applicationName: "waiting" });
      const waiting = async () => {
        const rows = await admin<{ pid: number }[]>`
          SELECT pid FROM pg_stat_activity WHERE application_name = 'waiting' AND wait_event = 'SyncRep'`;
        return rows.map(({ pid }) => pid);
      };
      const insert = batchOf(1, 0);
      await setStandbys(server(), "nobody");
      try {
        for (let tries = 0; tries < 2; tries++) {
          const outcome = codeOf(store.insertBatch(insert));
          await admin`SELECT pg_cancel_backend(${await waitForPid(waiting)})`;
          expect(await outcome).toBe("unknown_outcome");
        }
      } finally {
        await setStandbys(server(), "");
      }
      expect(await store.insertBatch(insert)).toMatchObject({ inserted: false, reason: "exists", rowId: insert.rowId });
    },
    TEST_MS_MAX,
  );
});

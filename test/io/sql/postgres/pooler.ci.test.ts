/** Connections through proxies that drop or reject startup parameters, and through a real pgbouncer in each mode. */
import { afterEach, expect, test } from "bun:test";
import postgres from "postgres";
import { POSTGRES_USER } from "../../../../scripts/postgres.ts";
import type { PostgresConfig } from "../../../../src/io/sql/postgres/config.ts";
import { isPermanentPostgresError } from "../../../../src/io/sql/postgres/errors.ts";
import { PostgresStore } from "../../../../src/io/sql/postgres/postgres-store.ts";
import { PostgresSession } from "../../../../src/io/sql/postgres/session.ts";
import { systemClock } from "../../../../src/lib/clock.ts";
import { systemRandom } from "../../../../src/lib/random.ts";
import { PGBOUNCER_MISSING, PGBOUNCER_PATH, startPgbouncer } from "../../../support/pgbouncer.ts";
import { describeOnPostgres } from "../../../support/postgres.ts";
import { clearDatabase, configFromUrl, queryOnce } from "./test-database.ts";
import { SHARED_BACKEND_PID, startPinningProxy, startStartupProxy } from "./wire.ts";

const IDENTITY = "d".repeat(32);
const TEST_MS_MAX = 60_000;
const SETTINGS = {
  statement_timeout: "8s",
  lock_timeout: "6s",
  idle_in_transaction_session_timeout: "3s",
  tcp_keepalives_idle: "5",
  synchronous_commit: "remote_apply",
  application_name: "it's pico",
  work_mem: "9MB",
};
const PARAMETERS = "synchronousCommit=remote_apply&application_name=it's%20pico&options=-c%20work_mem%3D9MB";
const SELECT_SETTINGS = `SELECT ${Object.keys(SETTINGS).map((name) => `current_setting('${name}') AS ${name}`)}`;
const STANDARD_PARAMETERS = ["user", "database", "client_encoding", "application_name"];
const SHARED = { code: "incompatible", message: expect.stringMatching(/transaction or statement mode.*use session mode/) };
const FULL_POOLER = /raise the pooler's limit.*max in the database URL.*maxInflight/;

const isSkipped = PGBOUNCER_PATH === null && process.env.CI === undefined;
if (isSkipped) console.log(`skipped: Postgres behind a pooler: ${PGBOUNCER_MISSING}`);

describeOnPostgres("Postgres behind a proxy or pooler", (server) => {
  const cleanups: (() => unknown)[] = [];
  afterEach(async () => {
    for (const cleanup of cleanups.splice(0).reverse()) await cleanup();
  }, TEST_MS_MAX);

  function configAt(port: number, parameters = PARAMETERS): PostgresConfig {
    return configFromUrl(server().url(undefined, `port=${port}&${parameters}`));
  }

  async function proxied(filter: Parameters<typeof startStartupProxy>[1], parameters?: string): Promise<PostgresConfig> {
    const proxy = await startStartupProxy(server().port, filter);
    cleanups.push(() => proxy.close());
    return configAt(proxy.port, parameters);
  }

  async function pooled(...settings: string[]): Promise<PostgresConfig> {
    const pooler = await startPgbouncer(server(), settings);
    cleanups.push(() => pooler.stop());
    return configAt(pooler.port);
  }

  function storeAt(config: PostgresConfig): PostgresStore {
    const store = new PostgresStore({ config, clock: systemClock, random: systemRandom });
    cleanups.push(() => store.close());
    return store;
  }

  /** Checks the settings, and that a notification gets through, both before and after the server has closed the LISTEN connection. */
  async function expectUsable(config: PostgresConfig): Promise<void> {
    await clearDatabase(server());
    const admin = server().client();
    cleanups.push(() => admin.end());
    const store = storeAt(config);
    await store.open(IDENTITY);
    let woken = Promise.withResolvers<void>();
    store.onAppended(() => woken.resolve());
    for (const batch of [0, 1]) {
      // A subscriber is woken once the LISTEN connection is up.
      await woken.promise;
      woken = Promise.withResolvers();
      expect(await queryOnce(config, SELECT_SETTINGS)).toEqual(SETTINGS);
      const insert = { rowId: `row-${batch}`, proposer: { nodeId: 1, nodeEpoch: 1 }, batch, payload: new Uint8Array(1), fences: [] };
      const writer = storeAt(config);
      expect(await writer.insertBatch(insert)).toMatchObject({ inserted: true });
      await writer.close();
      await woken.promise;
      woken = Promise.withResolvers();
      await admin`SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE query LIKE 'LISTEN%'`;
    }
  }

  test(
    "works through a proxy that drops startup parameters",
    async () => {
      await expectUsable(await proxied(({ user = "", database = "" }) => ({ user, database })));
    },
    TEST_MS_MAX,
  );

  test(
    "works through a proxy that rejects unknown startup parameters",
    async () => {
      const filter = (given: Readonly<Record<string, string>>) =>
        Object.keys(given).every((name) => STANDARD_PARAMETERS.includes(name)) ? given : null;
      await expectUsable(await proxied(filter));
      expect(isPermanentPostgresError(await queryOnce(await proxied(filter, "options=endpoint%3Dep-1")))).toBe(true);
    },
    TEST_MS_MAX,
  );

  test(
    "a proxy receives the options that it routes by",
    async () => {
      const config = await proxied(
        ({ options, ...rest }) => (options === "endpoint=ep-1" ? rest : null),
        `${PARAMETERS}%20endpoint%3Dep-1`,
      );
      expect(await queryOnce(config, SELECT_SETTINGS)).toEqual(SETTINGS);
    },
    TEST_MS_MAX,
  );

  test(
    "works through a proxy that shares backends until a session is pinned, and pins every session",
    async () => {
      const proxy = await startPinningProxy(server().port);
      cleanups.push(() => proxy.close());
      const config = configAt(proxy.port);
      await expectUsable(config);
      // The host has passed the check by now, so this connection is not probed.
      expect(await queryOnce(config, `SELECT pg_backend_pid() <> ${SHARED_BACKEND_PID} AS is_pinned`)).toEqual({ is_pinned: true });
    },
    TEST_MS_MAX,
  );

  test(
    "a full session pooler of Supabase is a transient error that says how to use fewer connections",
    async () => {
      const message = "(EMAXCONNSESSION) max clients reached in session mode - max clients are limited to pool_size: 15";
      const proxy = await startStartupProxy(server().port, () => null, `SFATAL\0VFATAL\0CXX000\0M${message}\0\0`);
      cleanups.push(() => proxy.close());
      const error = await queryOnce(configAt(proxy.port));
      expect(error).toMatchObject({ code: "database_failed", message: expect.stringMatching(FULL_POOLER) });
      expect(isPermanentPostgresError(error)).toBe(false);
    },
    TEST_MS_MAX,
  );

  test.skipIf(isSkipped)(
    "works through pgbouncer in session mode",
    async () => {
      await expectUsable(await pooled("pool_mode = session"));
    },
    TEST_MS_MAX,
  );

  test.skipIf(isSkipped)(
    "once the mode is known, a connection needs only one slot, and a full pooler is a transient error",
    async () => {
      const config = await pooled("pool_mode = session", "max_client_conn = 3");
      for (let open = 0; open < 3; open++) {
        const session = await PostgresSession.open({ config, clock: systemClock });
        cleanups.push(() => session.close());
        // A round trip lets the pooler see that the probe's connection has closed.
        await session.query({ name: "query", mayCommit: false }, "SELECT 1");
      }
      const error = await queryOnce(config);
      expect(String(error)).toMatch(FULL_POOLER);
      expect(error).toMatchObject({ code: "database_failed", message: expect.stringContaining("max_client_conn") });
      expect(isPermanentPostgresError(error)).toBe(false);
    },
    TEST_MS_MAX,
  );

  test.skipIf(isSkipped)(
    "a pooler's rejection of the password or database is permanent",
    async () => {
      const config = await pooled("pool_mode = session");
      for (const changes of [{ password: "wrong" }, { database: "nowhere" }]) {
        const error = await queryOnce({ ...config, ...changes });
        expect([String(error), isPermanentPostgresError(error)]).toEqual([String(error), true]);
      }
    },
    TEST_MS_MAX,
  );

  test.skipIf(isSkipped)(
    "connecting times out if the pooler has no second backend to offer",
    async () => {
      const config = await pooled("pool_mode = session", "default_pool_size = 1");
      const error = await queryOnce({ ...config, connectTimeoutMs: 500 });
      expect(error).toMatchObject({ code: "database_failed", message: expect.stringContaining("timed out waiting for the server") });
    },
    TEST_MS_MAX,
  );

  for (const settings of [
    ["pool_mode = transaction"],
    ["pool_mode = transaction", "server_round_robin = 1"],
    ["pool_mode = transaction", "default_pool_size = 1"],
    ["pool_mode = statement"],
  ]) {
    test.skipIf(isSkipped)(
      `rejects pgbouncer with ${settings.join(", ")}, and changes nothing`,
      async () => {
        await clearDatabase(server());
        const config = await pooled(...settings);
        const others = postgres(server().url().replace(`:${server().port}/`, `:${config.hosts[0]?.port}/`), {
          max: 2,
          prepare: false,
          fetch_types: false,
        });
        cleanups.push(() => others.end());
        const inspect = () =>
          others`SELECT current_setting('statement_timeout') AS timeout, to_regnamespace('pico') AS schema FROM pg_sleep(0.05)`;
        // Concurrent queries leave the pooler with several idle backends.
        await Promise.all([inspect(), inspect()]);
        expect(
          await storeAt(config)
            .open(IDENTITY)
            .catch((error: unknown) => error),
        ).toMatchObject(SHARED);
        for (const [row] of await Promise.all([inspect(), inspect()])) expect(row).toEqual({ timeout: "0", schema: null });
      },
      TEST_MS_MAX,
    );
  }

  test.skipIf(isSkipped)(
    "a new connection notices that the pooler has changed to transaction mode",
    async () => {
      const config = await pooled("pool_mode = session", `admin_users = ${POSTGRES_USER}`);
      expect(await queryOnce(config)).toEqual({ is_connected: true });
      const admin = postgres(server().url("pgbouncer").replace(`:${server().port}/`, `:${config.hosts[0]?.port}/`), {
        max: 1,
        fetch_types: false,
      });
      cleanups.push(() => admin.end());
      await admin.unsafe("SET pool_mode = 'transaction'");
      // Each connection leaves its settings on one of the pooler's two backends.
      const results = [await queryOnce(config), await queryOnce(config), await queryOnce(config)];
      expect(results.at(-1)).toMatchObject(SHARED);
    },
    TEST_MS_MAX,
  );
});

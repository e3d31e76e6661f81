/** What the doctor and the metrics say about a database that is shared with an application. The node's role has no special rights. */
import { afterAll, afterEach, beforeAll, describe, expect, test } from "bun:test";
import type { Sql } from "postgres";
import { isPostgresThere, type PostgresServer, startPostgres } from "../../../../scripts/postgres.ts";
import { parseStandbyNames } from "../../../../src/io/sql/postgres/standbys.ts";
import { systemClock } from "../../../../src/lib/clock.ts";
import { MIB } from "../../../../src/lib/units.ts";
import type { Settings } from "../../../../src/node/config/settings.ts";
import { checkDatabase } from "../../../../src/node/ops/doctor/database.ts";
import type { Finding } from "../../../../src/node/ops/doctor/finding.ts";
import { checkWal } from "../../../../src/node/ops/doctor/wal.ts";
import { describeWalTable } from "../../../../src/node/ops/doctor/wal-table.ts";
import { settingsOf } from "../../../deploy/launch.ts";
import { eventually } from "../../../support/eventually.ts";
import { MemoryNode } from "../../../support/memory-node.ts";
import { setStandbys } from "../../../support/postgres.ts";

const TEST_MS = 90_000;

test.each([
  ["*", ["*"]],
  ["Db2, db3", ["db2", "db3"]],
  ['ANY 1 (db2,"*")', ["db2", "*"]],
  ['2("a, *", "b""(")', ["a, *", 'b"(']],
])("the standby names in %s", (setting, names) => {
  expect(parseStandbyNames(setting)).toEqual(names);
});

test("a transaction of known age is judged by that age alone", () => {
  const blocker = { kind: "session", id: "7", role: "app", horizon: "9", ageTransactions: 50_000 } as const;
  expect(describeWalTable({ tableBytes: 900 * MIB, blocker: { ...blocker, ageSeconds: 2 } }).level).toBe("ok");
  expect(describeWalTable({ tableBytes: MIB, blocker: { ...blocker, ageSeconds: 600 } }).level).toBe("warn");
});

describe.skipIf(!isPostgresThere() && process.env.CI === undefined)("a shared database", () => {
  let server: PostgresServer;
  let admin: Sql;
  let settings: Settings;
  beforeAll(async () => {
    server = await startPostgres(null, ["fsync=off", "wal_level=logical", "max_prepared_transactions=1"]);
    admin = server.client();
    await admin.unsafe("CREATE USER pico PASSWORD 'secret'; CREATE SCHEMA pico AUTHORIZATION pico; CREATE TABLE orders (id integer)");
    const url = `postgres://pico:secret@127.0.0.1:${server.port}/picomq?connect_timeout=20`;
    settings = await settingsOf(["serve", "--wal", "meta?allowUnsafe=true"], { PICO_META_URL: url });
  }, TEST_MS);
  afterEach(() => setStandbys(server, ""), TEST_MS);
  afterAll(async () => {
    await admin.end();
    await server.stop();
  }, TEST_MS);

  async function warningsAbout(text: string): Promise<readonly string[]> {
    const findings = [...(await checkDatabase(settings.metadata, systemClock)).findings, ...(await checkWal(settings, systemClock))];
    return findings.filter(({ level, detail }) => level === "warn" && detail.includes(text)).map(({ what }) => what);
  }

  async function tableFinding(): Promise<Finding | undefined> {
    return (await checkWal(settings, systemClock)).find(({ what }) => what === "WAL table");
  }

  test(
    "the doctor warns about a wildcard among the standbys, even before there is a subscriber",
    async () => {
      await setStandbys(server, "ANY 1 (db2, *)");
      expect(await warningsAbout("any logical subscriber")).toEqual(["database", "WAL"]);
    },
    TEST_MS,
  );

  test(
    "a long transaction of another role is named with its remedy, and the table's size is a metric",
    async () => {
      await using node = await MemoryNode.start({ wal: settings.wal });
      const scrape = async () => (await fetch(`${node.admin}/metrics`)).text();
      await eventually("the table is sampled", async () => /^pico_wal_table_bytes [1-9]/m.test(await scrape()));
      const application = server.client();
      await application`BEGIN ISOLATION LEVEL REPEATABLE READ`;
      const [session] = await application`SELECT pg_backend_pid() AS pid`;
      for (let number = 1; number <= 320; number++) {
        await admin`INSERT INTO pico.wal_segments VALUES ('other', 1, 1, ${number}, false, repeat('x', 220000)::bytea)`;
        if (number === 1) expect((await tableFinding())?.level).toBe("ok");
      }
      await admin`DELETE FROM pico.wal_segments WHERE cluster_id = 'other'`;
      expect(await tableFinding()).toMatchObject({
        level: "warn",
        detail: expect.stringContaining(`pg_terminate_backend(${session?.pid})`),
      });

      await admin`GRANT pg_monitor TO pico`;
      expect((await tableFinding())?.detail).toMatch(/held back vacuum for \d+ s/);
      await admin`REVOKE pg_monitor FROM pico`;

      await application.unsafe("INSERT INTO orders VALUES (1); PREPARE TRANSACTION 'forgotten'");
      await application.end();
      expect((await tableFinding())?.detail).toContain('the prepared transaction "forgotten"');
      await admin`ROLLBACK PREPARED 'forgotten'`;
      expect((await tableFinding())?.level).toBe("ok");
    },
    TEST_MS,
  );

  test(
    "a VACUUM FULL that waits behind a reader is named as what blocks appends",
    async () => {
      await using _node = await MemoryNode.start({ wal: settings.wal, clusterId: "vacuum" });
      await using cleanup = new AsyncDisposableStack();
      const operator = cleanup.adopt(server.client(), (client) => client.end());
      const reader = cleanup.adopt(server.client(), (client) => client.end());
      await reader.unsafe("BEGIN; SELECT count(*) FROM pico.wal_segments");
      const [session] = await operator`SELECT pg_backend_pid() AS pid`;
      const vacuum = operator`VACUUM FULL pico.wal_segments`.execute();
      await eventually("it waits", async () => (await admin`SELECT FROM pg_locks WHERE NOT granted`).length > 0);
      expect(await tableFinding()).toMatchObject({ level: "fail", detail: expect.stringContaining(`process ${session?.pid} blocks`) });
      await reader`ROLLBACK`;
      await vacuum;
    },
    TEST_MS,
  );

  test(
    "a logical subscriber is not taken for the standby, nor one replica for a quorum",
    async () => {
      await admin`CREATE PUBLICATION orders FOR TABLE orders`;
      await admin`SELECT pg_create_logical_replication_slot('reports', 'pgoutput')`;
      const subscriber = server.client(await server.makeDatabase());
      await subscriber`CREATE TABLE orders (id integer)`;
      await subscriber.unsafe(
        `CREATE SUBSCRIPTION reports CONNECTION '${server.url()}' PUBLICATION orders WITH (create_slot = false, copy_data = false)`,
      );
      await subscriber.end();
      await eventually("it is subscribed", async () => (await admin`SELECT FROM pg_stat_replication WHERE state = 'streaming'`).length > 0);

      await setStandbys(server, "db2");
      expect(await warningsAbout("logical subscriber")).toEqual([]);
      const { findings } = await checkDatabase(settings.metadata, systemClock);
      expect(findings).toContainEqual({ level: "fail", what: "database", detail: expect.stringContaining("none is connected") });

      await admin`ALTER SYSTEM SET synchronous_standby_names = 'db2, Reports'`;
      await admin`SELECT pg_reload_conf()`;
      await eventually(
        "it confirms commits",
        async () => (await admin`SELECT FROM pg_stat_replication WHERE sync_state = 'sync'`).length > 0,
      );
      expect(await warningsAbout("the logical subscriber reports")).toEqual(["database", "WAL"]);

      await setStandbys(server, "2 (db2, reports)");
      const withoutQuorum = (await checkDatabase(settings.metadata, systemClock)).findings;
      expect(withoutQuorum).toContainEqual({ level: "fail", what: "database", detail: expect.stringContaining("2 synchronous standbys") });
    },
    TEST_MS,
  );
});

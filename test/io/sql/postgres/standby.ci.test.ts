/** A commit whose wait for a standby was interrupted is visible on the primary, but may not be replicated. */
import { afterEach, beforeEach, expect, test } from "bun:test";
import postgres from "postgres";
import type { PostgresConfig } from "../../../../src/io/sql/postgres/config.ts";
import { PostgresStore } from "../../../../src/io/sql/postgres/postgres-store.ts";
import { systemClock } from "../../../../src/lib/clock.ts";
import { systemRandom } from "../../../../src/lib/random.ts";
import { silentLogger } from "../../../../src/lib/telemetry/log.ts";
import { MetadataLog } from "../../../../src/metadata/metadata-log.ts";
import { checkDatabase } from "../../../../src/node/ops/doctor/database.ts";
import { createCommand } from "../../../metadata/log-fixture.ts";
import { nodeName, registerCommand } from "../../../metadata/state-fixture.ts";
import { eventually } from "../../../support/eventually.ts";
import { describeOnPostgres, setStandbys } from "../../../support/postgres.ts";
import { clearDatabase, testPostgresConfig } from "./test-database.ts";

const TEST_MS_MAX = 60_000;

describeOnPostgres("the command log and a synchronous standby", (server) => {
  const stores: PostgresStore[] = [];
  let admin: postgres.Sql;
  let log: MetadataLog;
  beforeEach(async () => {
    await clearDatabase(server());
    admin = server().client();
    const onFatal = (error: unknown) => expect(error).toBeUndefined();
    log = await MetadataLog.open({ store: makeStore(), clock: systemClock, random: systemRandom, logger: silentLogger, onFatal });
    await log.register(registerCommand(nodeName(1, 10)), null);
  });
  afterEach(async () => {
    await setStandbys(server(), "");
    await log.stop();
    await Promise.all(stores.splice(0).map((store) => store.close()));
    await admin.end();
  });

  function makeStore(changes: Partial<PostgresConfig> = {}): PostgresStore {
    const store = new PostgresStore({ config: testPostgresConfig(server(), changes), clock: systemClock, random: systemRandom });
    stores.push(store);
    return store;
  }

  async function interruptWait(how: "cancel" | "crash"): Promise<void> {
    const waiting = () => admin`SELECT 1 FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND query LIKE '%insert_batch%'`;
    await eventually("the insert waits for a standby", async () => (await waiting()).length > 0);
    if (how === "cancel") {
      await admin`SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep'`;
    } else {
      await admin.end();
      await server().halt("SIGKILL");
      await server().resume();
      admin = server().client();
    }
    await eventually("the row is visible", async () => (await admin`SELECT 1 FROM pico.log WHERE log_index = 2`).length > 0);
  }

  test.each(["cancel", "crash"] as const)(
    "after a %s, no node sees a command that has not reached a standby",
    async (how) => {
      await setStandbys(server(), "nobody");
      const { outcome } = log.propose(createCommand(1));
      await interruptWait(how);
      // The second store has not observed any failure.
      const [own, others] = await Promise.allSettled([log.catchUp(), makeStore().readLog(1, 10)]);
      expect([Bun.peek.status(outcome), own.status, others]).toMatchObject([
        "pending",
        "rejected",
        { reason: { code: "database_failed" } },
      ]);
      await setStandbys(server(), "");
      expect((await outcome).applied).toBe(true);
    },
    TEST_MS_MAX,
  );

  test("doctor fails if commits wait for a standby that is not connected", async () => {
    const levels = async (changes: Partial<PostgresConfig> = {}) => {
      const { findings } = await checkDatabase({ kind: "postgres", config: testPostgresConfig(server(), changes) }, systemClock);
      return findings.map(({ level }) => level);
    };
    expect(await levels()).not.toContain("fail");
    await setStandbys(server(), "nobody");
    expect(await levels()).toContain("fail");
    expect(await levels({ synchronousCommit: "local" })).not.toContain("fail");
  });

  test("an asynchronous replica does not count as a standby", async () => {
    await setStandbys(server(), "nobody");
    const replica = postgres(server().url(), { max: 1, fetch_types: false, connection: { replication: "database" } });
    try {
      await replica`IDENTIFY_SYSTEM`.simple();
      expect(await admin`SELECT sync_state FROM pg_stat_replication`).toMatchObject([{ sync_state: "async" }]);
      expect((await makeStore().standbys()).isLacking).toBe(true);
    } finally {
      await replica.end();
    }
  });

  test("a read takes no lock if no standby is required or the page is empty", async () => {
    const lastLocker = async () => (await admin`SELECT xmax::text FROM pico.pico_schema`)[0]?.xmax;
    const before = await lastLocker();
    expect((await makeStore().readLog(0, 10)).rows).toHaveLength(1);
    await setStandbys(server(), "nobody");
    expect((await makeStore({ synchronousCommit: "local" }).readLog(0, 10)).rows).toHaveLength(1);
    expect((await makeStore().readLog(1, 10)).head).toBe(1);
    expect(await lastLocker()).toBe(before);
  });
});

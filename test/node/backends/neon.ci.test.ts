/** Neon runs with `fsync = off`, as the server of these tests does, because a commit waits for Neon's storage instead. */
import { expect, setDefaultTimeout, test } from "bun:test";
import { systemClock } from "../../../src/lib/clock.ts";
import { systemRandom } from "../../../src/lib/random.ts";
import { openPostgresWal, openSegmentTable } from "../../../src/node/backends/postgres-wal.ts";
import type { Settings, WalSettings } from "../../../src/node/config/settings.ts";
import { checkDatabase } from "../../../src/node/ops/doctor/database.ts";
import { checkWal } from "../../../src/node/ops/doctor/wal.ts";
import { settingsOf } from "../../deploy/launch.ts";
import { noted } from "../../support/noted-log.ts";
import { describeOnPostgres, setStandbys } from "../../support/postgres.ts";

setDefaultTimeout(120_000);

const TIMELINE = "4b4541ad75370114cd7956e457cc875f";
const REGISTRATION = { nodeId: 1, nodeEpoch: 1 };

/** Lists the setting as Neon's library defines it. Short of loading such a library, only a change of the catalog can do that. */
function defineTimelineSetting(value: string): string {
  return `
    SET allow_system_table_mods = on;
    ALTER VIEW pg_catalog.pg_settings RENAME TO plain_settings;
    CREATE VIEW pg_catalog.pg_settings AS
      SELECT name, setting, context, source FROM plain_settings
      UNION ALL VALUES ('neon.timeline_id', '${value}', 'postmaster', 'configuration file')`;
}

function walOf({ wal }: Settings): Extract<WalSettings, { kind: "postgres" }> {
  if (wal.kind !== "postgres") throw new Error("expected a WAL in Postgres");
  return wal;
}

async function startWal(settings: Settings): Promise<void> {
  const deps = { clock: systemClock, random: systemRandom, log: noted().log, stopping: new AbortController().signal };
  await (await openPostgresWal(walOf(settings), "test", deps)).close();
}

async function createSegment(settings: Settings): Promise<boolean> {
  await using opened = new AsyncDisposableStack();
  const table = opened.adopt(await openSegmentTable(walOf(settings), "test", systemClock), (each) => each.close());
  await table.open();
  return await table.create(REGISTRATION, 1, new Uint8Array(1), false);
}

describeOnPostgres("--wal meta on a server with fsync = off", (server) => {
  /** Returns the settings of a node on a new database, in which `statements` have run. */
  async function settingsAfter(statements: (database: string) => string, parameters = ""): Promise<Settings> {
    const database = await server().makeDatabase();
    const admin = server().client(database);
    await admin.unsafe(statements(database)).finally(() => admin.end());
    return settingsOf(["serve", "--wal", "meta"], { PICO_META_URL: server().url(database, `connect_timeout=60${parameters}`) });
  }

  test("starts and writes on Neon", async () => {
    const settings = await settingsAfter(() => defineTimelineSetting(TIMELINE));
    await startWal(settings);
    expect(await createSegment(settings)).toBe(true);
  });

  test("the doctor finds no fault with Neon, whose storage takes the place of a standby", async () => {
    const settings = await settingsAfter(() => defineTimelineSetting(TIMELINE));
    try {
      await setStandbys(server(), "walproposer");
      const findings = [...(await checkDatabase(settings.metadata, systemClock)).findings, ...(await checkWal(settings, systemClock))];
      expect(findings.filter(({ level }) => level !== "ok")).toEqual([]);
    } finally {
      await setStandbys(server(), "");
    }
  });

  test("is refused on Neon if commits do not wait for its storage", async () => {
    const settings = await settingsAfter(() => defineTimelineSetting(TIMELINE), "&synchronousCommit=local");
    await expect(startWal(settings)).rejects.toThrow(/remove synchronousCommit=local.*allowUnsafe=true/);
  });

  test.each([
    ["a placeholder for Neon's setting", (database: string) => `ALTER DATABASE ${database} SET neon.timeline_id = '${TIMELINE}'`],
    ["Neon's library but not its storage", () => defineTimelineSetting("")],
  ])("is refused on a server that has %s, and the errors name allowUnsafe", async (_, statements) => {
    const settings = await settingsAfter(statements);
    const refusal = /runs with fsync = off.*set fsync = on.*allowUnsafe=true/;
    await expect(startWal(settings)).rejects.toThrow(refusal);
    await expect(createSegment(settings)).rejects.toThrow(refusal);
  });
});

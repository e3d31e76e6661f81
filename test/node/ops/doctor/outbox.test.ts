/** What the doctor says about the application's database of `--outbox`. */
import { expect, test } from "bun:test";
import { systemClock } from "../../../../src/lib/clock.ts";
import { checkOutbox } from "../../../../src/node/ops/doctor/outbox.ts";
import { type Application, createApplication, PASSWORD, pico } from "../../../support/outbox-migration.ts";
import { describeOnPostgres } from "../../../support/postgres.ts";
import { makeTemporaryFolder } from "../../../support/temporary-folder.ts";

const TEST_MS = 90_000;
const ANY_PORTS = ["--listen", "127.0.0.1:0", "--ds-listen", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0"];

async function problemsOf(application: Application): Promise<string[]> {
  const findings = await Array.fromAsync(checkOutbox(application, systemClock));
  return findings.filter(({ level }) => level !== "ok").map(({ level, detail }) => `${level}: ${detail}`);
}

describeOnPostgres("the doctor's checks of an outbox", (server) => {
  test.each([
    ["a missing right", "REVOKE DELETE ON pico_outbox FROM $role", "fail: \\w+ lacks DELETE on pico_outbox;"],
    [
      "no right to read the state",
      "REVOKE ALL ON pico_outbox_state FROM $role",
      "fail: \\w+ lacks SELECT, UPDATE, DELETE on pico_outbox_state",
    ],
    ["row-level security", "ALTER TABLE pico_outbox_state ENABLE ROW LEVEL SECURITY", "fail: row-level security"],
    ["a body of jsonb", "ALTER TABLE pico_outbox ALTER body TYPE jsonb USING body::jsonb", "fail: pico_outbox.body has the type jsonb"],
    ["a missing state", "DELETE FROM pico_outbox_state", "fail: pico_outbox_state has no row"],
    ["a missing index of failed rows", "DROP INDEX pico_outbox_id_idx1", "warn: pico_outbox has no index of its failed rows"],
    ["a missing index", "DROP INDEX pico_outbox_id_idx", "warn: pico_outbox has no index of its waiting rows"],
    ["a missing primary key", "ALTER TABLE pico_outbox DROP CONSTRAINT pico_outbox_pkey", "warn: pico_outbox has no primary key"],
    ["a schema that the role may not use", "REVOKE ALL ON SCHEMA public FROM PUBLIC", "fail: pico_outbox is in the schema public"],
  ])(
    "%s is found, and the printed statement repairs it",
    async (_, damage, expected) => {
      await using application = await createApplication(server());
      await application.sql.unsafe(damage.replace("$role", application.role));
      const [problem = ""] = await problemsOf(application);
      expect(problem).toMatch(new RegExp(`^${expected}`));
      await application.sql.unsafe(problem.replace(/.* run /, ""));
      expect(await problemsOf(application)).toEqual([]);
    },
    TEST_MS,
  );

  test(
    "a missing column and a missing table are both named",
    async () => {
      await using application = await createApplication(server());
      await application.sql.unsafe("ALTER TABLE pico_outbox DROP created_at; DROP TABLE pico_outbox_state");
      expect(await problemsOf(application)).toEqual([
        "fail: pico_outbox has no column created_at; add it as pico outbox sql prints it",
        "fail: pico_outbox_state does not exist; create it with the SQL that pico outbox sql prints",
      ]);
    },
    TEST_MS,
  );

  test(
    "pico doctor passes the printed tables, fails a wrong password, and never shows it",
    async () => {
      await using application = await createApplication(server());
      await using folder = await makeTemporaryFolder();
      const doctor = () => pico(["doctor", "--data-dir", folder.path, ...ANY_PORTS, ...application.flags]);
      const passed = await doctor();
      expect(passed.output.match(/^\w+(?= +outbox)/gm)).toEqual(["ok", "ok", "ok", "ok", "ok"]);

      await application.sql.unsafe(`ALTER USER ${application.role} PASSWORD 'changed'`);
      const failed = await doctor();
      expect(failed.exitCode).toBe(1);
      expect(failed.output).toMatch(/^fail +outbox +.*password authentication failed.*; check the user and password in --outbox/m);
      expect(JSON.stringify([passed, failed])).not.toContain(PASSWORD);
    },
    TEST_MS,
  );
});

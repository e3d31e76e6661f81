/** What the doctor says about the application's database of `--outbox`. */
import { expect, test } from "bun:test";
import { systemClock } from "../../../../src/lib/clock.ts";
import { checkOutbox } from "../../../../src/node/ops/doctor/outbox.ts";
import { settingsOf } from "../../../deploy/launch.ts";
import { type Application, createApplication, PASSWORD, pico } from "../../../support/outbox-migration.ts";
import { describeOnPostgres } from "../../../support/postgres.ts";
import { makeTemporaryFolder } from "../../../support/temporary-folder.ts";

const TEST_MS = 90_000;
const ANY_PORTS = ["--listen", "127.0.0.1:0", "--ds-listen", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0"];
const SKIP_FUNCTION = "CREATE FUNCTION skip() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END'";

async function problemsOf(application: Pick<Application, "outbox">): Promise<string[]> {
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
    ["row-level security", "ALTER TABLE pico_outbox_state ENABLE ROW LEVEL SECURITY", "fail: row-level security .* run CREATE POLICY"],
    [
      "a policy that lets the role only read",
      "ALTER TABLE pico_outbox ENABLE ROW LEVEL SECURITY; CREATE POLICY pico_relay ON pico_outbox FOR SELECT USING (true)",
      "fail: row-level security .* run CREATE POLICY",
    ],
    [
      "a restrictive policy",
      `ALTER TABLE pico_outbox ENABLE ROW LEVEL SECURITY; CREATE POLICY relay ON pico_outbox USING (true);
        CREATE POLICY tenant ON pico_outbox AS RESTRICTIVE USING (key = 'a')`,
      "fail: the restrictive policy tenant",
    ],
    [
      "a missing index whose name is taken",
      "DROP INDEX pico_outbox_waiting; CREATE TABLE old (id bigint); CREATE INDEX pico_outbox_waiting ON old (id)",
      "warn: pico_outbox has no index of its waiting rows",
    ],
    ["a body of jsonb", "ALTER TABLE pico_outbox ALTER body TYPE jsonb USING body::jsonb", "fail: pico_outbox.body has the type jsonb"],
    ["a missing state", "DELETE FROM pico_outbox_state", "fail: pico_outbox_state has no row"],
    ["a missing index of failed rows", "DROP INDEX pico_outbox_failed", "warn: pico_outbox has no index of its failed rows"],
    ["a missing index", "DROP INDEX pico_outbox_waiting", "warn: pico_outbox has no index of its waiting rows"],
    ["a missing primary key", "ALTER TABLE pico_outbox DROP CONSTRAINT pico_outbox_pkey", "warn: pico_outbox has no primary key"],
    ["a schema that the role may not use", "REVOKE ALL ON SCHEMA public FROM PUBLIC", "fail: pico_outbox is in the schema public"],
    ["cached ids", "ALTER TABLE pico_outbox ALTER id SET CACHE 20", "fail: .* out of order"],
    ["descending ids", "ALTER TABLE pico_outbox ALTER id SET INCREMENT -1", "fail: .* out of order"],
    [
      "cached ids from a sequence of the application",
      "CREATE SEQUENCE ids CACHE 5; ALTER TABLE pico_outbox ALTER id DROP IDENTITY, ALTER id SET DEFAULT nextval('ids')",
      "fail: the sequence ids .* out of order",
    ],
    ["a nullable stream", "ALTER TABLE pico_outbox ALTER stream DROP NOT NULL", "warn: pico_outbox.stream allows NULL"],
    ["a nullable time", "ALTER TABLE pico_outbox ALTER created_at DROP NOT NULL", "warn: pico_outbox.created_at allows NULL"],
    ["a short error", "ALTER TABLE pico_outbox ALTER error TYPE varchar(40)", "fail: pico_outbox.error has a length limit"],
    ["a default error", "ALTER TABLE pico_outbox ALTER error SET DEFAULT ''", "fail: pico_outbox.error has a default"],
    ["a foreign key", "CREATE TABLE orders (job bigint REFERENCES pico_outbox)", "fail: the foreign key orders_job_fkey of orders"],
    [
      "a trigger before DELETE",
      `${SKIP_FUNCTION}; CREATE TRIGGER "Keep" BEFORE DELETE ON pico_outbox FOR EACH ROW EXECUTE FUNCTION skip()`,
      'warn: the trigger "Keep"',
    ],
    [
      "a trigger before UPDATE of the state",
      `${SKIP_FUNCTION}; CREATE TRIGGER keep BEFORE UPDATE ON pico_outbox_state FOR EACH ROW EXECUTE FUNCTION skip()`,
      "warn: the trigger keep",
    ],
    ["a rule", "CREATE RULE keep AS ON DELETE TO pico_outbox DO INSTEAD NOTHING", "fail: the rule keep"],
    ["an unlogged table", "ALTER TABLE pico_outbox SET UNLOGGED", "fail: pico_outbox is unlogged"],
    ["an unlogged state", "ALTER TABLE pico_outbox_state SET UNLOGGED", "fail: pico_outbox_state is unlogged"],
    [
      "the schema that hides the tables from other roles",
      "CREATE SCHEMA AUTHORIZATION $role; ALTER TABLE pico_outbox SET SCHEMA $role; ALTER TABLE pico_outbox_state SET SCHEMA $role",
      "warn: .* which only the role \\w+ searches",
    ],
  ])(
    "%s is found, and the printed statement repairs it",
    async (_, damage, expected) => {
      await using application = await createApplication(server());
      await application.sql.unsafe(damage.replaceAll("$role", application.role));
      const [problem = ""] = await problemsOf(application);
      expect(problem).toMatch(new RegExp(`^${expected}`));
      await application.sql.unsafe(problem.replace(/.* run /, ""));
      expect(await problemsOf(application)).toEqual([]);
    },
    TEST_MS,
  );

  test(
    "tables in two schemas get a warning that names the one that the node reads, which ?schema= chooses",
    async () => {
      await using application = await createApplication(server());
      const { sql, role, flags } = application;
      const { output: migration } = await pico(["outbox", "sql"]);
      await sql.unsafe(`CREATE SCHEMA "App"; SET search_path = "App"; ${migration}
        GRANT USAGE ON SCHEMA "App" TO ${role}; GRANT ALL ON pico_outbox, pico_outbox_state TO ${role}`);
      expect(await problemsOf(application)).toEqual([expect.stringMatching(/^warn: the node reads public.pico_outbox, .* in "App"/)]);
      const settings = await settingsOf(["serve", ...flags.with(1, `${flags[1]}&schema=App`)], {});
      expect(await problemsOf(settings)).toEqual([expect.stringMatching(/^warn: the node reads "App".pico_outbox, .* in public/)]);
    },
    TEST_MS,
  );

  test(
    "the encoding SQL_ASCII gets a warning",
    async () => {
      await using application = await createApplication(server(), "ENCODING 'SQL_ASCII' LOCALE 'C' TEMPLATE template0");
      expect(await problemsOf(application)).toEqual([expect.stringMatching(/^warn: the database has the encoding SQL_ASCII/)]);
    },
    TEST_MS,
  );

  test(
    "the printed SQL changes nothing when it runs again, and harmless triggers pass",
    async () => {
      await using application = await createApplication(server());
      const { sql } = application;
      const describe = async () => [...(await sql`SELECT indexname, producer FROM pg_indexes, pico_outbox_state ORDER BY 1`)];
      const before = await describe();
      await sql.unsafe((await pico(["outbox", "sql"])).output);
      expect(await describe()).toEqual(before);
      await sql.unsafe(`${SKIP_FUNCTION}; CREATE TRIGGER audit AFTER DELETE ON pico_outbox FOR EACH ROW EXECUTE FUNCTION skip()`);
      expect(await problemsOf(application)).toEqual([]);
    },
    TEST_MS,
  );

  test(
    "the printed SQL creates the indexes after a rename, also if a tool splits it at each semicolon",
    async () => {
      await using application = await createApplication(server());
      const { sql, role } = application;
      const { output: migration } = await pico(["outbox", "sql"]);
      const indexes = async () => (await sql`SELECT indexname FROM pg_indexes WHERE tablename = 'pico_outbox' ORDER BY 1`.values()).flat();
      expect(await indexes()).toEqual(["pico_outbox_failed", "pico_outbox_pkey", "pico_outbox_waiting"]);
      await sql`ALTER TABLE pico_outbox RENAME TO old_outbox`;
      for (const statement of migration.split(";")) await sql.unsafe(statement);
      await sql.unsafe(`GRANT ALL ON pico_outbox TO ${role}`);
      expect(await problemsOf(application)).toEqual([]);
      await sql.unsafe(`DROP TABLE old_outbox; ${migration}`);
      expect(await indexes()).toHaveLength(3);
    },
    TEST_MS,
  );

  test(
    "the printed SQL revokes what a host grants to end users, and the doctor finds each way in which they can write",
    async () => {
      await using application = await createApplication(server());
      const { sql } = application;
      const endUsers = "anon, anonymous, authenticated";
      await sql.unsafe(`CREATE ROLE anon; CREATE ROLE anonymous; CREATE ROLE authenticated; CREATE ROLE senders;
        ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO PUBLIC, ${endUsers}; ALTER DEFAULT PRIVILEGES GRANT ALL ON SEQUENCES TO ${endUsers};
        DROP TABLE pico_outbox, pico_outbox_state; ${(await pico(["outbox", "sql"])).output}
        GRANT ALL ON pico_outbox, pico_outbox_state TO ${application.role}; GRANT INSERT ON pico_outbox TO senders`);
      const granted = await sql.unsafe(`SELECT relname FROM pg_class, unnest('{${endUsers}}'::name[]) AS role
        WHERE relname LIKE 'pico%' AND relkind <> 'i' AND has_table_privilege(role, oid, 'SELECT, INSERT, UPDATE, DELETE, TRUNCATE')`);
      expect([...granted]).toEqual([]);

      for (const [grant, expected] of [
        ["GRANT INSERT ON pico_outbox TO PUBLIC", "every role can write to pico_outbox;"],
        ["GRANT INSERT (stream) ON pico_outbox TO anon", "anon can write to pico_outbox,"],
        ["GRANT UPDATE ON pico_outbox_state TO anonymous", "anonymous can write to pico_outbox_state,"],
        ["CREATE ROLE members IN ROLE senders ROLE authenticated", "authenticated can write to pico_outbox,"],
        ["GRANT pg_write_all_data TO anon", "anon can write to pico_outbox,"],
      ] as const) {
        await sql.unsafe(grant);
        const [problem = ""] = await problemsOf(application);
        expect(problem).toStartWith(`warn: ${expected}`);
        await sql.unsafe(problem.replace(/.* run /, ""));
        expect(await problemsOf(application)).toEqual([]);
      }
    },
    TEST_MS,
  );

  test(
    "every role that can write is listed, with its rights or the role that it has them from",
    async () => {
      await using application = await createApplication(server());
      await application.sql.unsafe(`CREATE ROLE "Shop"; CREATE ROLE gateway NOINHERIT IN ROLE "Shop"; CREATE ROLE editor; CREATE ROLE reader;
        GRANT INSERT ON pico_outbox TO "Shop"; GRANT UPDATE (body) ON pico_outbox TO editor; GRANT SELECT ON pico_outbox TO reader`);
      const findings = await Array.fromAsync(checkOutbox(application, systemClock));
      const [ofRows = "", ofState] = findings.filter(({ what }) => what === "outbox writers").map(({ detail }) => detail);
      const expected = [
        '"Shop" (INSERT)',
        'gateway (through "Shop")',
        "editor (UPDATE)",
        `${application.role} (DELETE, UPDATE)`,
        "superuser",
      ];
      for (const writer of expected) expect(ofRows).toContain(writer);
      expect(ofRows).not.toContain("reader");
      expect(ofState).toMatch(/^pico_outbox_state can be written by (?!.*Shop)/);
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
      expect(passed.output.match(/^\w+(?= +outbox)/gm)).toEqual(["ok", "ok", "ok", "ok", "ok", "ok", "ok"]);

      await application.sql.unsafe(`ALTER USER ${application.role} PASSWORD 'changed'`);
      const failed = await doctor();
      expect(failed.exitCode).toBe(1);
      expect(failed.output).toMatch(/^fail +outbox +.*password authentication failed.*; check the user and password in --outbox/m);
      expect(JSON.stringify([passed, failed])).not.toContain(PASSWORD);
    },
    TEST_MS,
  );
});

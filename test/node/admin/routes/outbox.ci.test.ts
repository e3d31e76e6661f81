/** What `pico outbox status`, its route and the metrics show, with whole nodes and a real Postgres. */
import { expect, test } from "bun:test";
import { inspect } from "node:util";
import { TypeCompiler } from "@sinclair/typebox/compiler";
import { OutboxResponse, type OutboxStatus } from "../../../../src/node/admin/schemas/outbox.ts";
import type { Settings } from "../../../../src/node/config/settings.ts";
import { Caller, REQUIRES_TOKENS } from "../../../docs/permissions/caller.ts";
import { settingsIn } from "../../../services/auth/secure-cluster.ts";
import { eventually } from "../../../support/eventually.ts";
import { MemoryNode } from "../../../support/memory-node.ts";
import { type Application, createApplication, PASSWORD, pico } from "../../../support/outbox-migration.ts";
import { describeOnPostgres } from "../../../support/postgres.ts";
import { parsePrometheusText } from "../../../support/prometheus-text.ts";
import { silentLog } from "../../../support/silent-log.ts";
import { makeTemporaryFolder } from "../../../support/temporary-folder.ts";

const TEST_MS = 120_000;
const WAIT_MS = 60_000;
const RESPONSE = TypeCompiler.Compile(OutboxResponse);

const status = (node: MemoryNode, ...flags: string[]) => pico(["outbox", "status", "--admin-endpoint", node.admin, ...flags]);

async function awaitStatus(node: MemoryNode, what: string, isReached: (status: OutboxStatus) => boolean): Promise<OutboxStatus> {
  let last: unknown;
  await eventually(
    what,
    async () => {
      last = await (await fetch(`${node.admin}/admin/outbox`)).json();
      return RESPONSE.Check(last) && isReached(last);
    },
    WAIT_MS,
  );
  return last as OutboxStatus;
}

const hasReasonAndFailure = ({ waiting, failed }: OutboxStatus) => waiting?.streams[0]?.reason != null && (failed?.count ?? 0) > 0;

/** The values of the outbox's metrics, by the rest of their names. */
async function metricsOf(node: MemoryNode): Promise<Record<string, number>> {
  const metrics = parsePrometheusText(await (await fetch(`${node.admin}/metrics`)).text());
  const series = [...metrics.values()].flatMap((metric) => metric.series).filter(({ name }) => name.startsWith("pico_outbox_"));
  return Object.fromEntries(series.map(({ name, value }) => [name.replace("pico_outbox_", ""), value]));
}

/** Rows 1 and 2 wait for a stream that does not exist, and row 3 fails. */
async function insertTrouble({ sql }: Application): Promise<void> {
  await sql`INSERT INTO pico_outbox (stream, created_at)
    VALUES ('/app/mail', now() - interval '10 minutes'), ('/app/mail', now()), ('/audit', now())`;
}

function startMember(directory: string, nodeId: number, outbox: Settings["outbox"]): Promise<MemoryNode> {
  return MemoryNode.start({ ...settingsIn(directory, nodeId), auth: { isRequired: false, bootstrapToken: null }, outbox });
}

async function awaitLease(node: MemoryNode): Promise<void> {
  const holdsLease = async () => /^pico_lease_held 1/m.test(await (await fetch(`${node.admin}/metrics`)).text());
  await eventually("the node holds the lease", holdsLease, WAIT_MS);
}

test("without an outbox, the command says how to get one, and there are no metrics", async () => {
  await using node = await MemoryNode.start();
  expect(await status(node)).toEqual({ exitCode: 1, output: "", errors: expect.stringMatching(/^pico: no outbox .* --outbox URL/) });
  expect(JSON.parse((await status(node, "--json")).output)).toMatchObject({ configured: false, problem: null, waiting: null });
  expect(await metricsOf(node)).toEqual({});
}, 180_000);

describeOnPostgres("the status of an outbox", (server) => {
  test(
    "shows why rows wait or have failed, and its statement sends them again",
    async () => {
      await using application = await createApplication(server());
      await using node = await MemoryNode.start({ outbox: application.outbox });
      await insertTrouble(application);
      await awaitStatus(node, "the relay has seen the rows", hasReasonAndFailure);

      const { exitCode, output, errors } = await status(node);
      expect({ exitCode, errors }).toEqual({ exitCode: 0, errors: "" });
      expect(output).toStartWith(`relay=running node=1 database=${application.location} schema=public\n`);
      expect(output).toMatch(/^waiting: 2 rows\n.*\n\/app\/mail +2 +1\dm\S* +stream "\/app\/mail" does not exist; create it/m);
      expect(output).toMatch(/^failed: 1 row\n.*\n\/audit +1 +3 +stream "\/audit" is not allowed/m);
      const metrics = await metricsOf(node);
      expect(metrics).toMatchObject({ relay_active: 1, database_up: 1, waiting_rows: 2, failed_rows: 1, appended_rows_total: 0 });
      expect(metrics.oldest_age_seconds).toBeWithin(600, 1200);

      await fetch(`${node.pico}/app/mail`, { method: "PUT" });
      await application.sql`UPDATE pico_outbox SET stream = '/app/mail' WHERE id = 3`;
      await application.sql.unsafe(output.trimEnd().split("\n").at(-1) ?? "");
      await eventually("all rows are appended", async () => (await metricsOf(node)).appended_rows_total === 3, WAIT_MS);
      expect((await status(node)).output).toEndWith("\n\nwaiting: 0 rows\n\nfailed: 0 rows\n");
      expect(await metricsOf(node)).toMatchObject({ waiting_rows: 0, failed_rows: 0, oldest_age_seconds: 0 });
    },
    TEST_MS,
  );

  test(
    "shows a row whose stream is NULL, which fails and holds up no other",
    async () => {
      await using application = await createApplication(server());
      await using node = await MemoryNode.start({ outbox: application.outbox });
      await fetch(`${node.pico}/app/mail`, { method: "PUT" });
      await application.sql`ALTER TABLE pico_outbox ALTER stream DROP NOT NULL`;
      await application.sql`INSERT INTO pico_outbox (stream, body) VALUES (NULL, 'lost'), ('/app/mail', 'sent')`;
      expect(await status(node)).toMatchObject({ errors: expect.not.stringContaining("does not match") });
      const { failed } = await awaitStatus(node, "no row waits", ({ waiting }) => waiting?.count === 0);
      expect(failed?.errors).toMatchObject([{ stream: "", ids: ["1"], error: expect.stringContaining("stream is NULL or empty") }]);
    },
    TEST_MS,
  );

  test(
    "keeps the application's text from adding lines or controlling the terminal",
    async () => {
      await using application = await createApplication(server());
      await using node = await MemoryNode.start({ outbox: application.outbox });
      await application.sql`INSERT INTO pico_outbox (stream, error) VALUES (${"/a\nfailed: 0 rows"}, ${"\u001b[2J"})`;
      expect((await status(node)).output).toContain("/a\\u000afailed: 0 rows  1     1    \\u001b[2J\n");
    },
    TEST_MS,
  );

  test(
    "is the same on every node, also on one without the flag, and only the relay's node has metrics of the rows",
    async () => {
      await using application = await createApplication(server());
      await using folder = await makeTemporaryFolder();
      await using relay = await startMember(folder.path, 1, application.outbox);
      await awaitLease(relay);
      await using standby = await startMember(folder.path, 2, application.outbox);
      await using unconfigured = await startMember(folder.path, 3, undefined);
      await insertTrouble(application);

      for (const node of [relay, standby, unconfigured]) {
        const seen = await awaitStatus(node, "all is known", (each) => hasReasonAndFailure(each) && each.nodesWithoutOutbox.length > 0);
        expect(seen).toMatchObject({ relayNodeId: 1, problem: null, nodesWithoutOutbox: [3], waiting: { count: 2 }, failed: { count: 1 } });
      }
      expect(await status(unconfigured)).toMatchObject({ exitCode: 0, errors: expect.stringContaining("node 3 has no --outbox") });
      expect(await metricsOf(relay)).toMatchObject({ relay_active: 1, waiting_rows: 2 });
      expect(await metricsOf(standby)).toEqual({ relay_active: 0, appended_rows_total: 0 });
      expect(await metricsOf(unconfigured)).toEqual({});
    },
    TEST_MS,
  );

  test(
    "names a lease holder that lacks the flag, and still counts the rows",
    async () => {
      await using application = await createApplication(server());
      await using folder = await makeTemporaryFolder();
      await using holder = await startMember(folder.path, 1, undefined);
      await awaitLease(holder);
      await using other = await startMember(folder.path, 2, application.outbox);
      await insertTrouble(application);

      for (const node of [holder, other]) {
        await awaitStatus(node, "the holder is known", ({ problem }) => problem?.includes("node 1 holds the lease") === true);
        const { exitCode, output, errors } = await status(node);
        expect(exitCode).toBe(1);
        expect(output).toMatch(/^relay=stopped node=- .*\n\nwaiting: 3 rows\n/);
        expect(errors).toContain("pico: no node relays, because node 1 holds the lease and has no --outbox");
      }
      expect(await metricsOf(other)).toEqual({ relay_active: 0, appended_rows_total: 0 });
    },
    TEST_MS,
  );

  test(
    "reports a database that rejects the node, drops the old counts, and shows the password nowhere",
    async () => {
      await using application = await createApplication(server());
      const logged: unknown[] = [];
      const note = (...entry: unknown[]) => void logged.push(entry);
      const log = Object.assign(Object.create(silentLog), { debug: note, info: note, warn: note, error: note });
      await using node = await MemoryNode.start({ outbox: application.outbox }, log);
      await insertTrouble(application);
      await awaitStatus(node, "the relay has seen the rows", hasReasonAndFailure);
      const { sql, role } = application;
      await sql.unsafe(`ALTER USER ${role} PASSWORD 'changed'`);
      await sql`SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = ${role}`;
      await awaitStatus(node, "the rejection is known", ({ problem, waiting }) => /authentication/.test(problem ?? "") && waiting === null);
      await eventually("the relay has failed", async () => (await metricsOf(node)).database_up === 0, WAIT_MS);

      const shown = await status(node);
      expect(shown).toMatchObject({ exitCode: 1, output: `relay=failing node=1 database=${application.location}\n` });
      expect(shown.errors).toContain("check the user and password in --outbox");
      expect(await metricsOf(node)).toEqual({ relay_active: 1, database_up: 0, appended_rows_total: 0 });
      const paths = ["outbox", "cluster", "activity", "nodes", "settings"].map((name) => `/admin/${name}`);
      const pages = await Promise.all([...paths, "/ready", "/metrics"].map(async (path) => (await fetch(node.admin + path)).text()));
      const everything = inspect([shown, pages, logged], { depth: null, maxStringLength: null, maxArrayLength: null });
      expect(everything).toContain("password authentication failed");
      expect(everything).not.toContain(PASSWORD);
    },
    TEST_MS,
  );

  test(
    "shows a token only the rows of its own streams",
    async () => {
      await using application = await createApplication(server());
      await using node = await MemoryNode.start({ ...REQUIRES_TOKENS, outbox: application.outbox });
      const scope = { audiences: ["admin"], ops: ["cluster_read"], streams: [{ prefix: "/app/mine/" }] } as const;
      const caller = await Caller.root(node).issue("confined", scope);
      await application.sql`INSERT INTO pico_outbox (stream, error) VALUES
        ('/app/other/a', NULL), ('/app/mine/a', NULL), ('/app/other/b', 'closed'), ('/app/mine/b', 'closed; use /app/other/c')`;
      const read = (): Promise<OutboxStatus> => caller.admin("GET", "/admin/outbox");
      await eventually("the relay has seen the rows", async () => hasReasonAndFailure(await read()), WAIT_MS);

      const seen = await read();
      expect(seen).toMatchObject({
        database: null,
        waiting: { count: 1, streamCount: 1, streams: [{ stream: "/app/mine/a", reason: 'stream "/app/mine/a" does not exist' }] },
        failed: { count: 1, errorCount: 1, errors: [{ stream: "/app/mine/b", error: "closed", ids: ["4"] }] },
      });
      expect(JSON.stringify(seen)).not.toContain("other");

      await application.sql`DROP TABLE pico_outbox`;
      expect((await read()).problem).toMatch(/^the application's database cannot be used; the error is hidden/);
    },
    TEST_MS,
  );
});

/** The survey of a large or unusual table. No relay runs here. */
import { expect, test } from "bun:test";
import { OUTBOX_SURVEY_ROWS_MAX } from "../../../../src/domain/limits.ts";
import { OutboxConnection } from "../../../../src/io/sql/outbox/outbox-connection.ts";
import { type OutboxSurvey, surveyOutbox } from "../../../../src/io/sql/outbox/survey.ts";
import { assert } from "../../../../src/lib/assert.ts";
import { systemClock } from "../../../../src/lib/clock.ts";
import { type Application, createApplication } from "../../../support/outbox-migration.ts";
import { describeOnPostgres } from "../../../support/postgres.ts";

const TEST_MS = 120_000;

interface Plan {
  readonly "Relation Name"?: string;
  readonly "Actual Rows": number;
  readonly "Rows Removed by Filter"?: number;
  readonly Plans?: readonly Plan[];
}

function rowsReadBy(plan: Plan): number {
  const own = plan["Relation Name"] === undefined ? 0 : plan["Actual Rows"] + (plan["Rows Removed by Filter"] ?? 0);
  return (plan.Plans ?? []).reduce((sum, child) => sum + rowsReadBy(child), own);
}

/** Also returns how many rows of the table Postgres reads for it. */
async function survey({ outbox }: Application): Promise<OutboxSurvey & { rowsRead: number }> {
  assert(outbox !== undefined, "the application has an outbox");
  const connection = new OutboxConnection(outbox.config, systemClock);
  let rowsRead = Number.NaN;
  async function query<Row>(statement: string): Promise<Row[]> {
    const [explained] = await connection.query<{ "QUERY PLAN": [{ Plan: Plan }] }>(`EXPLAIN (ANALYZE, FORMAT JSON) ${statement}`);
    if (explained !== undefined) rowsRead = rowsReadBy(explained["QUERY PLAN"][0].Plan);
    return connection.query(statement);
  }
  const found = await surveyOutbox({ query }).finally(() => connection.close());
  return { ...found, rowsRead };
}

describeOnPostgres("the survey of an outbox", (server) => {
  test.each([
    ["waiting", null, "closed"],
    ["failed", "closed", null],
  ] as const)(
    "reads a bounded part of many %s rows, also with old statistics, and finds the one other row in their middle",
    async (kind, error, otherError) => {
      await using application = await createApplication(server());
      const { sql } = application;
      await sql.unsafe("ALTER TABLE pico_outbox SET (autovacuum_enabled = off); ANALYZE pico_outbox");
      const insertMany = () => sql`INSERT INTO pico_outbox (stream, error) SELECT '/many', ${error} FROM generate_series(1, 30000)`;
      await insertMany();
      await sql`INSERT INTO pico_outbox (stream, error) VALUES ('/other', ${otherError})`;
      await insertMany();
      const before = await survey(application);
      await sql`ANALYZE pico_outbox`;
      for (const found of [before, await survey(application)]) {
        expect(found.rowsRead).toBeWithin(OUTBOX_SURVEY_ROWS_MAX, 2 * OUTBOX_SURVEY_ROWS_MAX + 1);
        expect(found[kind]).toMatchObject({ isComplete: false, groups: [{ stream: "/many" }] });
        expect(found[kind === "waiting" ? "failed" : "waiting"]).toMatchObject({
          rowCount: 1,
          isComplete: true,
          groups: [{ stream: "/other" }],
        });
      }
    },
    TEST_MS,
  );

  test(
    "keeps every digit of an id, cuts long texts, and accepts any time",
    async () => {
      await using application = await createApplication(server());
      await application.sql`INSERT INTO pico_outbox (id, stream, created_at, error) OVERRIDING SYSTEM VALUE VALUES
        (1, '/future', 'infinity', NULL), (2, '/past', '-infinity', NULL),
        (9223372036854775807, repeat('s', 500000), now(), repeat('e', 500000))`;
      const { waiting, failed } = await survey(application);
      expect(waiting.groups).toEqual([
        { stream: "/past", count: 1, oldestAgeMs: expect.any(Number) },
        { stream: "/future", count: 1, oldestAgeMs: 0 },
      ]);
      expect(Number.isSafeInteger(waiting.groups[0]?.oldestAgeMs)).toBe(true);
      expect(failed).toMatchObject({ isComplete: true, groups: [{ ids: ["9223372036854775807"] }] });
      expect(JSON.stringify(failed).length).toBeLessThan(2000);
    },
    TEST_MS,
  );
});

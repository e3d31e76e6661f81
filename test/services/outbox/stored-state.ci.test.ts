/** What a relay leaves in `pico_outbox_state` is read by the next release too, so these values must never change. */
import { describe, expect, setDefaultTimeout, test } from "bun:test";
import { RECORD_HEADERS_MAX } from "../../../src/domain/limits.ts";
import type { NewRecord } from "../../../src/engine/records/record.ts";
import { describeOnPostgres } from "../../support/postgres.ts";
import { Stage, textOf } from "./stage.ts";

setDefaultTimeout(120_000);

const PRODUCER = "7b0c6f0e-5d1a-4c57-9a43-0d6f1f6f2a11";
const EPOCH = 1_700_000_000_000_000;
const ROWS_SQL = `INSERT INTO pico_outbox (stream, key, body, headers, created_at) VALUES
  ('/a', 'key', 'one', '{"trace": "7f"}', '2023-11-14 22:13:20.123456+00'), ('/a', NULL, 'two', NULL, '2023-11-14 22:13:21+00')`;
const BATCH = { epoch: EPOCH, partitions: 1, ids: ["1", "2"], checksums: [1499692778, 751919165], sizeBytes: 28 };

describeOnPostgres("the outbox's stored state", (server) => {
  test.each([
    ["UTC", "ISO"],
    ["Asia/Kolkata", "German"],
  ])("a claim has the same form in the time zone %s and the date style %s", async (timeZone, dateStyle) => {
    await using stage = await Stage.start(server());
    const { sql, url } = stage.application;
    await sql.unsafe(ROWS_SQL);
    const options = encodeURIComponent(`-c TimeZone=${timeZone} -c DateStyle=${dateStyle}`);
    await stage.relay({ url: `${url}?options=${options}` }).leaveOpen("not stored");
    const [state] = await sql`SELECT open::text FROM pico_outbox_state`;
    expect(JSON.parse(state?.open)).toEqual({ "/a": { ...BATCH, epoch: expect.any(Number) } });
  });

  test("a batch that an earlier relay has claimed and stored is finished without being stored again", async () => {
    await using stage = await Stage.start(server());
    const { sql } = stage.application;
    await sql.unsafe(ROWS_SQL);
    await sql`UPDATE pico_outbox_state SET producer = ${PRODUCER}, epoch = ${EPOCH}, open = ${JSON.stringify({ "/a": BATCH })}::text::jsonb`;
    const records = ["one", "two"].map((body) => ({ key: null, headers: [], body: Buffer.from(body) }));
    await stage.core.cluster.append("/a", records, { id: `pico-outbox-${PRODUCER}`, epoch: EPOCH, partitionCount: 1 });
    await stage.drain();
    expect([await stage.bodies("/a"), await stage.application.rows()]).toEqual([["one", "two"], []]);
  });

  describe("a row with an id", () => {
    const ID = '{"pico-message-id": "a"}';
    const headersOf = (records: readonly NewRecord[]) =>
      records.map(({ headers }) => Object.fromEntries(headers.map(({ name, value }) => [name, textOf(value)])));

    async function insert({ application }: Stage, headers: string, createdAt: string | null): Promise<void> {
      await application.sql`
        INSERT INTO pico_outbox (stream, headers, created_at) VALUES ('/a', ${headers}::text::jsonb, ${createdAt}::text::timestamptz)`;
    }

    test("has the time of its creation if that is finite and has room, also when its batch is repeated", async () => {
      await using stage = await Stage.start(server());
      await stage.application.sql`ALTER TABLE pico_outbox ALTER created_at DROP NOT NULL`;
      const others = Object.fromEntries(Array.from({ length: RECORD_HEADERS_MAX - 1 }, (_, at) => [`h${at}`, ""]));
      const full = { ...others, "pico-message-id": "a" };
      await insert(stage, '{"pico-message-id": "a", "pico-created-at": "7"}', "2023-11-14 22:13:20.1239+00");
      await insert(stage, ID, "294276-01-01 00:00:00+00");
      for (const createdAt of ["infinity", "-infinity", null]) await insert(stage, ID, createdAt);
      await insert(stage, JSON.stringify(full), "now");
      await stage.relay().leaveOpen("not stored");
      const [state] = await stage.application.sql`SELECT open -> '/a' AS batch FROM pico_outbox_state`;
      expect(state?.batch.hasCreationTimes).toBe(true);
      await stage.drain();
      expect(headersOf(await stage.records("/a"))).toEqual([
        { "pico-message-id": "a", "pico-created-at": "1700000000123" },
        { "pico-message-id": "a", "pico-created-at": expect.stringMatching(/^9224\d{12}$/) },
        ...Array(3).fill({ "pico-message-id": "a" }),
        full,
      ]);
    });

    test("is repeated without that time if an earlier release has claimed it", async () => {
      await using stage = await Stage.start(server());
      await insert(stage, ID, "now");
      await stage.relay().leaveOpen("not stored");
      await stage.application.sql`UPDATE pico_outbox_state SET open = open #- '{/a,hasCreationTimes}'`;
      await stage.drain();
      expect(headersOf(await stage.records("/a"))).toEqual([{ "pico-message-id": "a" }]);
    });
  });
});

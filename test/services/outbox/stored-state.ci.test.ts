/** What a relay leaves in `pico_outbox_state` is read by the next release too, so these values must never change. */
import { expect, setDefaultTimeout, test } from "bun:test";
import { describeOnPostgres } from "../../support/postgres.ts";
import { Stage } from "./stage.ts";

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
});

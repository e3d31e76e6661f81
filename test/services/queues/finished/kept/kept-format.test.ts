/** The stored forms of kept jobs, of their index, and of the setting. */
import { expect, test } from "bun:test";
import { newSettings } from "../../../../../src/services/queues/definitions/settings.ts";
import { decodePage, hashOfId, hashOfOrigin, PageBuilder } from "../../../../../src/services/queues/finished/kept/index-page.ts";
import { fromKeptRecord, stepsOfKeptRecord, toKeptRecord } from "../../../../../src/services/queues/finished/kept/kept-format.ts";
import { QUEUE_RECORD } from "../../../../../src/services/queues/state/format/record-format.ts";
import { job } from "../stage.ts";

const ORIGIN = { segmentId: 2, offset: 7, timestampMs: 1_790_000_000_000 };
const SENT = { ...job("body", { "pico-message-id": "order-7" }), offset: ORIGIN.offset, timestampMs: ORIGIN.timestampMs };
const ROW = { outcome: "cancelled", attempts: 1, startedAtMs: 5, endedAtMs: 9, error: "busy", failedStep: null, duplicateOf: null };

test("a kept job is written as the golden text, and read back", () => {
  const texts = ['{"type":"step","name":"a","atMs":6}', '{"type":"step","name":"b","atMs":7}'];
  const record = toKeptRecord("/jobs", { record: SENT, segmentId: 2 }, ROW, { texts, isPartial: false });
  expect(record.headers.map(({ name, value }) => `${name}: ${Buffer.from(value)}`)).toEqual([
    "pico-message-id: order-7",
    `pico-kept-steps: ${texts.join("\n")}`,
    'pico-kept: [1,2,7,1790000000000,"cancelled",1,5,9,{"error":"busy","hasSteps":true}]',
  ]);
  const ending = { outcome: "cancelled", attempts: 1, startedAtMs: 5, endedAtMs: 9, error: "busy", hasSteps: true };
  expect(fromKeptRecord(record)).toEqual({ record: SENT, segmentId: 2, origin: ORIGIN, ...ending });
  expect(stepsOfKeptRecord(record)).toEqual(texts);
});

test("a job with a key has its origins between its own headers and its steps", () => {
  const sent = { ...SENT, key: Buffer.from("anna") };
  const texts = ['{"type":"step","name":"a","atMs":6}'];
  const record = toKeptRecord("/jobs", { record: sent, segmentId: 2 }, ROW, { texts, isPartial: false });
  expect(record.headers.map(({ name }) => name)).toEqual(["pico-message-id", "pico-origins", "pico-kept-steps", "pico-kept"]);
  expect([fromKeptRecord(record).record, stepsOfKeptRecord(record)]).toEqual([sent, texts]);
});

test("a page of the index is written as the golden bytes, and finds its job by both names", () => {
  const builder = new PageBuilder(100);
  builder.addJob(103, "jobs", ORIGIN, SENT);
  const bytes = builder.encode(12);
  expect(Buffer.from(bytes).toString("hex")).toBe("0140280000000000004059000000000000405a0000000000009c03ab0122e979a700030003");
  const page = decodePage(bytes, 12);
  expect(page).toMatchObject({ from: 100, to: 104 });
  const hashes = [hashOfOrigin(ORIGIN), hashOfId(Buffer.from("order-7")), hashOfId(Buffer.from("order-8"))];
  expect(hashes.map((hash) => page.offsetsOf(hash))).toEqual([[103], [103], []]);
  expect(decodePage(bytes, 13)).toBeNull();
});

test("a queue that was stored without keepFinishedMs keeps no jobs", () => {
  const { keepFinishedMs, ...settings } = newSettings("/jobs", true, {});
  expect([keepFinishedMs, QUEUE_RECORD.decode({ config: { settings } }).config.settings.keepFinishedMs]).toEqual([86_400_000, 0]);
});

/** Every place that takes a time from a user must read the same forms, and as the same time. */
import { expect, test } from "bun:test";
import { parseTimeParameter } from "../../src/api/http/pipeline/relative-position.ts";
import { parseTime } from "../../src/cli/streams/read-flags.ts";
import { compileComparison } from "../../src/services/search/condition-order.ts";
import { converterOf } from "../../src/services/values/column-values.ts";
import { toEventTimeMs } from "../../src/wire/event-time.ts";

const NOON = "2030-01-31T12:00:00Z";
const NOON_MS = Date.parse(NOON);
const eventTime = (text) => toEventTimeMs(text, (problem) => new Error(problem));
const flag = (text) => parseTime({ text, origin: "--since" }, NOON_MS);
const column = (text) => converterOf("timestamp")(JSON.stringify(text));
const order = (value, field) => compileComparison({ operator: ">=", value, isQuoted: false }).order(JSON.stringify(field));

test.each([
  [NOON, 0],
  ["2030-01-31t12:00:00.250z", 250],
  ["2030-01-31T12:00Z", 0],
  ["2030-01-31 13:00:00,25+01", 250],
  ["2030-01-31T06:30:00-0530", 0],
  ["2030-01-31 12:00:00 UTC", 0],
  ["2030-01-31 12:00:00 utc", 0],
  ["2030-01-31 13:00:00.25 +0100 CET", 250],
  ["2030-01-31T13:00:00+01:00[Europe/Paris]", 0],
  ["2030/1/31 4:00 PST", 0],
  ["20300131T120000Z", 0],
  ["1896091200", 0],
  ["1896091200.123", 123],
  ["1.8960912e9", 0],
  ["1896091200123", 123],
  ["1896091200123000", 123],
  ["1896091200123000000", 123],
])("%s is the same time everywhere", (text, extraMs) => {
  const ms = NOON_MS + extraMs;
  const standard = new Date(ms).toISOString();
  expect([eventTime(text), flag(text), parseTimeParameter("since", text)]).toEqual([ms, ms, ms]);
  expect(column(text)).toBe(BigInt(ms) * 1000n);
  expect([order(text, standard), order(standard, text)]).toEqual([0, 0]);
});

test.each(["2030-01-31T12:00:00", "2030-01-31 12:00 CST", "2030-02-30T12:00:00Z", "2030-01-31T12:00+24", "01/02/2030 12:00Z", "20300131"])(
  "%s is no instant anywhere",
  (text) => {
    expect(() => eventTime(text)).toThrow();
    expect(() => flag(text)).toThrow(text);
    expect(() => parseTimeParameter("since", text)).toThrow(text);
    expect(column(text)).toBeNull();
  },
);

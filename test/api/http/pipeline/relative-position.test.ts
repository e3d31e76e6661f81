import { expect, test } from "bun:test";
import { parseRelativePosition } from "../../../../src/api/http/pipeline/relative-position.ts";
import { OFFSET_MAX } from "../../../../src/domain/limits.ts";
import { QueryParameters } from "../../../../src/wire/query.ts";

const NOON_MS = Date.UTC(2030, 0, 31, 12);

function parse(query: string) {
  return parseRelativePosition(new QueryParameters(query), ["seq"]);
}

test.each([
  [`${NOON_MS}`, NOON_MS],
  ["0", 0],
  ["1", 1],
  ["2000", 2000],
  ["20301301", 20_301_301],
  ["2030013100000", 2_030_013_100_000],
  ["99999999999999", 99_999_999_999_999],
  ["2030-01-31T12:00:00Z", NOON_MS],
  ["2030-01-31t12:00:00z", NOON_MS],
  ["2030-01-31%2012:00:00Z", NOON_MS],
  ["2030-01-31T12:00:00.123999Z", NOON_MS + 123],
  ["2030-01-31T07:00:00-05:00", NOON_MS],
  ["2030-01-31T14:00:00%2B02:00", NOON_MS],
  ["2030-01-31T14:00:00+02:00", NOON_MS],
  ["2030-01-31+14:00:00+02:00", NOON_MS],
  ["2030-01-31T14:00:00+0200", NOON_MS],
  ["2030-01-31+14:00:00++0200", NOON_MS],
  ["2030-01-31T14:00%2B02", NOON_MS],
  ["2030-01-31", Date.UTC(2030, 0, 31)],
])("since=%s is a time", (text, sinceMs) => {
  expect(parse(`since=${text}`)).toEqual({ sinceMs });
});

test.each([
  ["0", 0],
  ["10", 10],
  ["18446744073709551615", OFFSET_MAX],
])("last=%s is a count", (text, lastCount) => {
  expect(parse(`last=${text}`)).toEqual({ lastCount });
});

test.each([
  ["since=2592000000", "not a duration"],
  ["since=2030013112", "send 2030-01-31T12:00:00Z"],
  ["since=2030", "send 2030-01-01)"],
  ["since=203002", "send 2030-02-01)"],
  ["since=20300131", "send 2030-01-31)"],
  ["since=203001311230", "send 2030-01-31T12:30:00Z)"],
  ["since=20300131123059", "send 2030-01-31T12:30:59Z)"],
  ["since=5m", "not a duration (subtract it from the current time)"],
  ["since=-1h30m", "not a duration"],
  ["since=now-5m", "not a duration"],
  ["since=2+days+ago", "not a duration"],
  ["since=18960912000000000", 'in Unix seconds or milliseconds; it is "18960912000000000"'],
  ["since=31.01.2030", "in RFC 3339 (2030-01-31T12:00:00Z)"],
  ["since=2030-01-31T12:00:00", "in RFC 3339"],
  ["since=2030-02-30T12:00:00Z", "in RFC 3339"],
  ["since=1969-12-31T23:59:59Z", "from 1970 on"],
  ["since=-1", "from 1970 on"],
  ["since=", "in RFC 3339"],
  ["last=", "a number of records"],
  ["last=-3", "a number of records"],
  ["last=5m", "to start at a time, use since"],
  ["since=0&last=1", "parameters since and last both say where the read starts"],
])("%s is rejected with what to send", (query, message) => {
  expect(() => parse(query)).toThrow(expect.objectContaining({ code: "bad_request", message: expect.stringContaining(message) }));
});

test("another position is rejected only together with since or last", () => {
  expect(parse("seq=3")).toBeNull();
  expect(() => parse("seq=3&since=0")).toThrow("parameters seq and since");
  expect(() => parse("seq=3&last=1")).toThrow("parameters seq and last");
});

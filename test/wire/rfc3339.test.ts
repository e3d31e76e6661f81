import { expect, test } from "bun:test";
import { formatTimestamp, parsePicoTimestamp, parseTimestamp } from "../../src/wire/rfc3339.ts";

test("UTC timestamps are parsed to the millisecond", () => {
  expect(parsePicoTimestamp("1970-01-01T00:00:00Z")).toBe(0);
  expect(parsePicoTimestamp("2100-01-01T00:00:00Z")).toBe(Date.UTC(2100, 0, 1));
  expect(parsePicoTimestamp("2024-02-29T23:59:59.9Z")).toBe(Date.UTC(2024, 1, 29, 23, 59, 59, 900));
  expect(parsePicoTimestamp("2024-02-29T23:59:59.123456789Z")).toBe(Date.UTC(2024, 1, 29, 23, 59, 59, 123));
  expect(parsePicoTimestamp("1760000000123")).toBe(1760000000123);
  expect(parsePicoTimestamp("0")).toBe(0);
});

test("rejects numeric offsets, times before 1970, invalid dates and other formats", () => {
  const wrong = [
    "2100-01-01T00:00:00+00:00",
    "1969-12-31T23:59:59Z",
    "2023-02-29T00:00:00Z",
    "2023-13-01T00:00:00Z",
    "2023-01-01T24:00:00Z",
    "2023-01-01T00:00:60Z",
    "2023-01-01 00:00:00Z",
    "2023-01-01T00:00Z",
    "2023-01-01T00:00:00.Z",
    "0050-01-01T00:00:00Z",
    "not-a-timestamp",
    "",
    "-1",
    "01",
    "253402300800000",
  ];
  for (const text of wrong) expect(parsePicoTimestamp(text)).toBeNull();
});

test("a timestamp with a numeric offset is converted to UTC", () => {
  expect(parseTimestamp("2100-01-01T02:30:00+02:30")).toBe(Date.UTC(2100, 0, 1));
  expect(parseTimestamp("2099-12-31T23:00:00-01:00")).toBe(Date.UTC(2100, 0, 1));
  expect(parseTimestamp("2100-01-01T00:00:00+24:00")).toBeNull();
});

test("formats with three fractional digits, or none for a whole second", () => {
  expect(formatTimestamp(Date.UTC(2100, 0, 1))).toBe("2100-01-01T00:00:00Z");
  expect(formatTimestamp(Date.UTC(2100, 0, 1) + 50)).toBe("2100-01-01T00:00:00.050Z");
});

import { expect, test } from "bun:test";
import { toEventTimeMs } from "../../src/wire/event-time.ts";

const NOON_MS = Date.UTC(2024, 2, 1, 12);
const read = (value: unknown, isExact = false) => toEventTimeMs(value, (problem) => new Error(problem), isExact);

test.each([
  NOON_MS,
  NOON_MS + 0.9,
  String(NOON_MS),
  NOON_MS / 1000,
  NOON_MS * 1000,
  `${NOON_MS}999999`,
  "2024-03-01T12:00:00Z",
  "2024-03-01t12:00:00.000999z",
  "2024-03-01T14:00:00+02:00",
  "2024-03-01 12:00:00+00",
  "2024-03-01T06:30:00-0530",
])("%p is a time", (value) => {
  expect(read(value)).toBe(NOON_MS);
});

test.each([
  [200_000_000, "before 1980"],
  [20240301, "a date or a year"],
  ["20240301", "a date or a year"],
  [2024, "a date or a year"],
  [NOON_MS * 100_000, "too large"],
  [-1, "before 1970"],
  ["2024-03-01T12:00:00", "has no time zone"],
  ["2024-03-01", "with its zone"],
  ["2024-02-30T12:00:00Z", "is not a time"],
  [Number.NaN, "is not a time"],
  [true, "is not a time"],
])("%p is refused", (value, problem) => {
  expect(() => read(value)).toThrow(problem);
});

test("an early time is accepted as text, or if it is known to be milliseconds", () => {
  expect([read(0), read("1970-01-20T00:00:00Z"), read(1_641_600_000, true)]).toEqual([0, 1_641_600_000, 1_641_600_000]);
});

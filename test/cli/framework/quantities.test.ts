import { expect, test } from "bun:test";
import {
  formatDuration,
  formatSize,
  invalidDuration,
  parseDuration,
  parseSize,
  spellDuration,
} from "../../../src/cli/framework/quantities.ts";

test.each([
  ["250ms", 250],
  ["0s", 0],
  ["5m", 300_000],
  ["1h30m", 5_400_000],
  ["1h 30m", 5_400_000],
  ["1.1h", 3_960_000],
  ["7 d", 604_800_000],
  ["2w", 1_209_600_000],
])("the duration %s is %d ms", (text, ms) => {
  expect(parseDuration(text)).toBe(ms);
});

test.each(["", "5", "1h30", "-5m", "1M", "1mo", "1y", "1,5h", "h", "1e3s", "999999999999d"])("%p is not a duration", (text) => {
  expect(parseDuration(text)).toBeNull();
});

test.each([
  ["0", 0],
  ["1000", 1000],
  ["12B", 12],
  ["10GiB", 10 * 2 ** 30],
  ["10 gib", 10 * 2 ** 30],
  ["10Gi", 10 * 2 ** 30],
  ["10G", 10 * 2 ** 30],
  ["10GB", 1e10],
  ["1.1kB", 1100],
  ["1.5TiB", 1.5 * 2 ** 40],
])("the size %s is %d bytes", (text, bytes) => {
  expect(parseSize(text)).toBe(bytes);
});

test.each(["", "-1", "1.000", "1,000", "1e6", "GiB", "7d", "8PiB"])("%p is not a size", (text) => {
  expect(parseSize(text)).toBeNull();
});

test("formatted values are exact and parse back", () => {
  expect([0, 1, 5_400_000, 604_800_000].map(formatDuration)).toEqual(["0s", "1ms", "1h30m", "7d"]);
  expect([0, 1025, 5e8, 10 * 2 ** 30].map(formatSize)).toEqual(["0B", "1025B", "500MB", "10GiB"]);
  for (const value of [0, 999, 1024, 86_400_001, 1e15, Number.MAX_SAFE_INTEGER]) {
    expect([parseDuration(formatDuration(value)), parseSize(formatSize(value))]).toEqual([value, value]);
  }
});

test.each([
  ["6mo", "180d"],
  ["6M", "180d"],
  ["-6mo", "180d"],
  ["6 Months", "180d"],
  ["1.5mo", "45d"],
  ["7y", "2555d"],
  ["1yr 6mos 1w", "552d"],
])("the error for %p offers %s", (text, days) => {
  expect(invalidDuration({ text, origin: "--age" }, "is wrong").message).toContain(`m is minutes; write ${days},`);
});

test.each(["6m", "6min", "6MS", "6MB", "1H30M", "mo"])("the error for %p is the flag's own", (text) => {
  expect(invalidDuration({ text, origin: "--age" }, "is wrong").message).toBe(`--age "${text}" is wrong`);
});

test.each([
  [0, "0 seconds"],
  [360_000, "6 minutes"],
  [5_400_000, "1 hour, 30 minutes"],
  [86_401_500, "1 day, 1 second, 500 milliseconds"],
])("%d ms is spelled %p", (ms, words) => {
  expect(spellDuration(ms)).toBe(words);
});

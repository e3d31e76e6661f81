import { expect, test } from "bun:test";
import { parseRetryAfter } from "../../../src/lib/encoding/retry-after.ts";

const NOW_MS = Date.UTC(2026, 10, 6, 8, 49, 0);

test.each([
  [" 120 ", 120_000],
  ["1.5", 1500],
  ["Fri, 06 Nov 2026 08:49:37 GMT", 37_000],
  ["Friday, 06-Nov-26 08:49:37 GMT", 37_000],
  ["Fri Nov  6 08:49:37 2026", 37_000],
  ["Thu, 05 Nov 2026 08:49:37 GMT", 0],
  ["soon", undefined],
  ["1793954977", undefined],
  [null, undefined],
])("Retry-After %p asks for %p ms", (header, delayMs) => {
  expect(parseRetryAfter(header, NOW_MS)).toBe(delayMs);
});

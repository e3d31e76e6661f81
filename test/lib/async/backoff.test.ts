import { expect, test } from "bun:test";
import { backoffMs } from "../../../src/lib/async/backoff.ts";

const lowest = { bytes: (length: number) => new Uint8Array(length), fraction: () => 0 };
const highest = { bytes: (length: number) => new Uint8Array(length), fraction: () => 1 - Number.EPSILON };

test("delays double up to the maximum, and half of each is jitter", () => {
  expect([1, 2, 3, 4, 5, 2000].map((attempt) => backoffMs(lowest, attempt, 20, 150))).toEqual([10, 20, 40, 75, 75, 75]);
  expect([1, 2, 3, 4, 5, 2000].map((attempt) => Math.round(backoffMs(highest, attempt, 20, 150)))).toEqual([20, 40, 80, 150, 150, 150]);
});

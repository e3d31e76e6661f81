import { expect, test } from "bun:test";
import { LoadSample } from "../../../../src/services/topics/segments/load-sample.ts";
import { SeededRandom } from "../../../support/seeded-random.ts";
import { record } from "../../../support/test-node.ts";

const RANGE = { lo: 0, hi: 1_000_000 };

function add(sample: LoadSample, count: number, hashOf: (at: number) => number, nowMs = 0): LoadSample {
  const hashes = Array.from({ length: count }, (_, at) => hashOf(at));
  sample.add(Array(count).fill(record("x")), hashes, nowMs);
  return sample;
}

const sampleOf = (count: number, hashOf: (at: number) => number) => add(new LoadSample(new SeededRandom(1)), count, hashOf);

test("the cut is the median of the load, not the middle of the range", () => {
  const { at, hotKeyShare } = sampleOf(10_000, (at) => 1000 + (at % 1024)).cut(RANGE);
  expect([Math.abs(at - 1512) < 100, hotKeyShare]).toEqual([true, null]);
});

test("with few records, or one key, the cut is the middle of the range", () => {
  expect([sampleOf(5, (at) => at).cut(RANGE).at, sampleOf(500, () => 7).cut(RANGE).at]).toEqual([500_000, 500_000]);
});

test("a key is hot if it carries most of the load, not if it only filled the last batch", () => {
  expect(sampleOf(10_000, (at) => (at % 10 < 8 ? 7 : at)).cut(RANGE).hotKeyShare).toBeCloseTo(0.8, 1);
  expect(
    add(
      sampleOf(10_000, (at) => at),
      1000,
      () => 7,
    ).cut(RANGE).hotKeyShare,
  ).toBeNull();
});

test("old load is forgotten", () => {
  expect(
    add(
      sampleOf(10_000, () => 7),
      100,
      (at) => 5000 + at,
      60_000,
    ).cut(RANGE),
  ).toEqual({ at: 5050, hotKeyShare: null });
});

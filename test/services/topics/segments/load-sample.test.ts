import { expect, test } from "bun:test";
import { hashKey } from "../../../../src/domain/key-hash.ts";
import { HOT_KEY_BYTES_MAX, LoadSample } from "../../../../src/services/topics/segments/load-sample.ts";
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

test("a key with a few large records is hot among many small ones", () => {
  const large = { ...record("x"), body: new Uint8Array(1500 * 1024) };
  for (let seed = 1; seed <= 10; seed++) {
    const sample = new LoadSample(new SeededRandom(seed));
    for (let second = 0; second < 15; second++) {
      add(sample, 1000, (at) => 1000 + at, second * 1000).add([large], [7], second * 1000);
    }
    expect(sample.cut(RANGE).hotKeyShare).toBeCloseTo(0.6, 1);
  }
});

test("records that share one hash count with all their bytes", () => {
  const sample = sampleOf(400, (at) => 1000 + at);
  sample.add([record("x"), { ...record("x"), body: new Uint8Array(598 * 1024) }], [7], 0);
  expect(sample.cut(RANGE).hotKeyShare).toBeCloseTo(0.6, 1);
});

test.each([400_000, 600_000])("a cut between a hot key and its neighbour at %d does not follow from their hashes", (neighbour) => {
  const cuts = Array.from({ length: 20 }, (_, seed) => {
    const sample = add(new LoadSample(new SeededRandom(seed)), 100, (at) => (at < 80 ? 500_000 : neighbour));
    expect(sample.cut(RANGE)).toEqual(sample.cut(RANGE));
    return sample.cut(RANGE).at;
  });
  expect(new Set(cuts).size).toBe(cuts.length);
  for (const at of cuts) expect(Math.abs(at - (500_000 + neighbour) / 2)).toBeLessThanOrEqual(25_001);
});

test("a cut separates a hot key from the very next hash", () => {
  const cutWithNeighbour = (hash: number) => sampleOf(100, (at) => (at < 80 ? 7 : hash)).cut(RANGE).at;
  expect([cutWithNeighbour(6), cutWithNeighbour(8)]).toEqual([7, 8]);
});

test("a cut next to a hot key says how little it takes off", () => {
  const cutWithNeighbours = (from: number) => sampleOf(10_000, (at) => (at % 10 < 8 ? 500_000 : from + at)).cut(RANGE);
  expect(cutWithNeighbours(0).smallerShare).toBeCloseTo(0.2, 1);
  expect(cutWithNeighbours(900_000).smallerShare).toBeCloseTo(0.2, 1);
  expect(sampleOf(500, () => 7).cut(RANGE).smallerShare).toBe(0);
});

test("a hot key is copied from its next append, up to a limit, and is dropped on request", () => {
  const key = new Uint8Array(2000).fill(0xff);
  const hash = hashKey(key);
  const sample = sampleOf(100, () => hash);
  expect(sample.watchHotKey()).toEqual({ share: 1, key: null });
  sample.add([{ ...record("x"), key }], [hash], 0);
  key.fill(0);
  expect(sample.watchHotKey()?.key).toEqual(new Uint8Array(HOT_KEY_BYTES_MAX).fill(0xff));
  sample.forgetHotKey();
  expect(sample.watchHotKey()?.key).toBeNull();
});

test("a key is not blamed for records that were routed by their producer", () => {
  const sample = sampleOf(100, () => 7);
  sample.watchHotKey();
  sample.add([{ ...record("x"), key: new Uint8Array([1]) }], [7], 0);
  expect(sample.watchHotKey()).toEqual({ share: 1, key: null });
});

test("old load is forgotten", () => {
  expect(
    add(
      sampleOf(10_000, () => 7),
      100,
      (at) => 5000 + at,
      60_000,
    ).cut(RANGE),
  ).toEqual({ at: 5050, smallerShare: expect.closeTo(0.5), hotKeyShare: null });
});

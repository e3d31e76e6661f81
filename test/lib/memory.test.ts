import { expect, test } from "bun:test";
import { KIB, MIB } from "../../src/lib/limits.ts";
import { freeBuffer, GarbagePacer } from "../../src/lib/memory.ts";

test("a large array is freed, but not a small one or a part of one", () => {
  const [large, small, shared] = [new Uint8Array(64 * KIB), new Uint8Array(100), new Uint8Array(64 * KIB)];
  for (const bytes of [large, large, small, shared.subarray(1)]) freeBuffer(bytes);
  expect([large.length, small.length, shared.length]).toEqual([0, 100, 64 * KIB]);
});

test("no collection follows one that took more than a second", () => {
  let nowMs = 0;
  const pacer = new GarbagePacer({ monotonicMs: () => nowMs }, () => {
    nowMs += 1001;
  });
  for (let count = 0; count < 100; count++) pacer.note(1024 * MIB);
  expect(nowMs).toBe(1001);
});

test.each([
  [1, [48, 96, 144, 192]],
  [30, [48, 168]],
])("collections that take %d ms run after %j MiB", (pauseMs, expected) => {
  let nowMs = 0;
  let mebibytes = 0;
  const collectedAt: number[] = [];
  const pacer = new GarbagePacer({ monotonicMs: () => nowMs }, () => {
    nowMs += pauseMs;
    collectedAt.push(mebibytes);
  });
  while (++mebibytes <= 200) pacer.note(MIB);
  expect(collectedAt).toEqual(expected);
});

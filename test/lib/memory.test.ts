import { expect, test } from "bun:test";
import { freeBuffer } from "../../src/lib/memory.ts";
import { KIB } from "../../src/lib/units.ts";

test("a large array is freed, but not a small one or a part of one", () => {
  const [large, small, shared] = [new Uint8Array(64 * KIB), new Uint8Array(100), new Uint8Array(64 * KIB)];
  for (const bytes of [large, large, small, shared.subarray(1)]) freeBuffer(bytes);
  expect([large.length, small.length, shared.length]).toEqual([0, 100, 64 * KIB]);
});

import { expect, test } from "bun:test";
import { encodeKept, type Run } from "../../../src/engine/cleaning/offset-runs.ts";
import { estimateBestCase } from "../../../src/engine/cleaning/thinning-estimate.ts";
import type { Weights } from "../../../src/engine/cleaning/thinning-pass.ts";
import type { StreamEntry } from "../../../src/metadata/state/entries.ts";

const BLOCK_BYTES = 1000;

/** Each block has two records, of which the finished ones take the given share of its bytes. */
async function estimate(blockCount: number, removedShareOf: (block: number) => number): Promise<{ mayPay: boolean; readCount: number }> {
  const blocks = Array.from({ length: blockCount }, (_, at) => ({ from: 2 * at, to: 2 * at + 2, storedBytes: BLOCK_BYTES }));
  const runs = blocks.flatMap(({ from, to }, at) => (removedShareOf(at) === 1 ? [] : { from, to: removedShareOf(at) === 0 ? to : to - 1 }));
  const endOffset = 2 * blockCount;
  const plan = { entry: { startOffset: 0 } as StreamEntry, endOffset, kept: encodeKept(runs, endOffset, Number.POSITIVE_INFINITY) };
  let readCount = 0;
  const weigh = async ({ from }: Run): Promise<Weights> => {
    readCount += 1;
    const removedBytes = BLOCK_BYTES * removedShareOf(from / 2);
    return { keptBytes: BLOCK_BYTES - removedBytes, removedBytes, removedCount: 1 };
  };
  const isEnough = ({ keptBytes, removedBytes }: Weights): boolean => removedBytes >= keptBytes;
  const bestCase = await estimateBestCase({ weigh, isEnough }, plan, { blocks, removedCountMax: endOffset, payloadBytesMax: 0 });
  return { mayPay: isEnough(bestCase), readCount };
}

test("nothing is read if most blocks are wholly kept, or wholly removed", async () => {
  expect(await estimate(100, (block) => (block < 51 ? 0 : 0.9))).toEqual({ mayPay: false, readCount: 0 });
  expect(await estimate(100, (block) => (block < 50 ? 1 : 0.1))).toEqual({ mayPay: true, readCount: 0 });
});

test.each([100, 10_000])("five of %d mixed blocks rule out a pass that would remove 2 percent", async (blockCount) => {
  expect(await estimate(blockCount, () => 0.02)).toEqual({ mayPay: false, readCount: 5 });
});

test("a sample that stays inconclusive ends, and does not rule out a pass", async () => {
  expect(await estimate(1000, () => 0.45)).toEqual({ mayPay: true, readCount: 64 });
});

test("a pass that barely pays is not ruled out, wherever its range of large finished jobs lies", async () => {
  for (let shift = 0; shift < 100; shift++) {
    expect(await estimate(100, (block) => ((block + shift) % 100 < 51 ? 0.99 : 0.01))).toMatchObject({ mayPay: true });
  }
});

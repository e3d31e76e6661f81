import { expect, mock, spyOn, test } from "bun:test";
import { AMPLE_BUDGETS, LEAST_BUDGETS, type MemoryBudgets } from "../../../src/domain/memory/memory-budgets.ts";
import { inlineCodec } from "../../../src/engine/objects/block-codec.ts";
import { LONG_TURN_MS } from "../../../src/lib/async/time-slicer.ts";
import { MIB } from "../../../src/lib/units.ts";
import { ManualClock, settled } from "../../support/manual-clock.ts";
import { TestNode } from "../../support/test-node.ts";

const BLOCK_COUNT = 4;

/** Returns how many blocks of an upload go to the codec that has other threads. */
async function countThreadedBlocks(budgets: MemoryBudgets, turnMs: number): Promise<number> {
  const clock = new ManualClock();
  const codec = { ...inlineCodec, compress: mock(inlineCodec.compress) };
  const settings = { uploadBytes: 64 * MIB, backlogBytesMax: 64 * MIB };
  const node = await settled(new TestNode({ clock, settings, uploader: { budgets, codec } }).start(1));
  await settled(node.create("/s"));
  for (let count = 0; count < BLOCK_COUNT; count++) await settled(node.append("/s", "x".repeat(MIB)));
  const soon = clock.soon.bind(clock);
  using _ = spyOn(clock, "soon").mockImplementation((run) => {
    clock.stall(turnMs);
    soon(run);
  });
  await settled(node.engine.uploadNow());
  expect(node.engine.backlogBytes).toBe(0);
  node.kill();
  return codec.compress.mock.calls.length;
}

test("with little memory, an upload stops waiting for other threads after a long turn of the event loop", async () => {
  expect(await countThreadedBlocks(LEAST_BUDGETS, LONG_TURN_MS)).toBeLessThanOrEqual(1);
});

test("with short turns or ample memory, other threads compress every block", async () => {
  expect(await countThreadedBlocks(LEAST_BUDGETS, 1)).toBe(BLOCK_COUNT);
  expect(await countThreadedBlocks(AMPLE_BUDGETS, LONG_TURN_MS)).toBe(BLOCK_COUNT);
});

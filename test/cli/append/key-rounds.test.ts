import { expect, test } from "bun:test";
import { findCuts, KeyPage } from "../../../src/cli/append/key-rounds.ts";

/** A partition with the keys from `first` on, all at one time. */
async function* partitionOf(timestampMs: number, first: number, count: number) {
  const page = new KeyPage();
  const key = new Uint32Array(1);
  const bytes = new Uint8Array(key.buffer);
  for (let position = 0; position < count; position++) {
    key[0] = first + position;
    page.add(position, timestampMs, bytes);
  }
  yield page;
}

test("a child segment that begins in its parent's last millisecond stays after it", async () => {
  expect(await findCuts([partitionOf(1, 0, 3), partitionOf(1, 0, 3), partitionOf(1, 0, 3)])).toEqual([]);
});

test("more keys than a round holds are cut only if some have moved", async () => {
  const older = () => partitionOf(1, 0, 500_001);
  expect(await findCuts([partitionOf(2, 600_000, 5000), older()])).toEqual([]);
  expect(await findCuts([partitionOf(2, 0, 5000), older()])).toEqual([[0, 500_000]]);
}, 60_000);

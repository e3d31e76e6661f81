import { expect, test } from "bun:test";
import { PREPARED_MS_MAX, PreparedBatches } from "../../../../src/api/kafka/fetch/prepared-batches.ts";
import { AMPLE_BUDGETS } from "../../../../src/domain/memory/memory-budgets.ts";
import { ManualClock } from "../../../support/manual-clock.ts";

test("batches are encoded once, and hold their room until they are taken or expire", async () => {
  const clock = new ManualClock();
  const prepared = new PreparedBatches<Uint8Array>(clock, AMPLE_BUDGETS.kafkaPreparedBytes);
  const encoded: number[] = [];
  const prepare = (offset: number) =>
    prepared.prepare(1, offset, AMPLE_BUDGETS.kafkaPreparedBytes / 2, async () => {
      encoded.push(offset);
      return Uint8Array.of(offset);
    });
  for (const offset of [1, 1, 2, 3]) prepare(offset);
  expect(encoded).toEqual([1, 2]);
  expect([await prepared.find(1, 2), prepared.find(2, 2)]).toEqual([Uint8Array.of(2), undefined]);
  const found = prepared.find(1, 2);
  expect([prepared.remove(1, 2, found), prepared.remove(1, 2, found)]).toEqual([true, false]);
  for (const offset of [4, 5]) prepare(offset);
  await clock.advance(PREPARED_MS_MAX);
  expect(prepared.find(1, 1)).toBeUndefined();
  for (const offset of [6, 7, 8]) prepare(offset);
  expect(encoded).toEqual([1, 2, 4, 6, 7]);
});

import { expect, test } from "bun:test";
import { PROPOSAL_WAIT_MS, STREAM_IDS_PER_RESERVATION } from "../../../../src/domain/limits.ts";
import { StreamIdAllocator } from "../../../../src/services/streams/service/id-allocator.ts";
import { codeOf } from "../../../support/code-of.ts";
import { DirectMetadata } from "../../../support/direct-metadata.ts";
import { ManualClock, quiet } from "../../../support/manual-clock.ts";

function setUp() {
  const metadata = new DirectMetadata(new ManualClock());
  const ids = new StreamIdAllocator(metadata);
  const first = metadata.register({ nodeId: 1, nodeEpoch: 1 });
  ids.add(first);
  return { metadata, ids, first };
}

test("ids are consecutive, and the next block is reserved once when half of the current one is left", async () => {
  const { metadata, ids, first } = setUp();
  const before = metadata.view.appliedIndex;
  expect([ids.take(), ids.take(), ids.take()]).toEqual([first, first + 1, first + 2]);
  for (let i = 3; i < STREAM_IDS_PER_RESERVATION / 2 - 1; i++) ids.take();
  await quiet();
  expect(metadata.view.appliedIndex).toBe(before);
  for (let i = 0; i < 10; i++) ids.take();
  await quiet();
  expect(metadata.view.appliedIndex).toBe(before + 1);
});

test("ids run out while the database is down and are available again when it recovers", async () => {
  const { metadata, ids, first } = setUp();
  metadata.hold();
  const seen = new Set<number>();
  for (let i = 0; i < STREAM_IDS_PER_RESERVATION; i++) seen.add(ids.take());
  expect(seen.size).toBe(STREAM_IDS_PER_RESERVATION);
  expect(await codeOf(() => ids.take())).toBe("unavailable");
  metadata.release();
  await quiet();
  expect(ids.take()).toBeGreaterThanOrEqual(first + STREAM_IDS_PER_RESERVATION);
});

test("a caller that outruns the reservation waits for it, for a bounded time", async () => {
  const { metadata, ids, first } = setUp();
  const clock = new ManualClock();
  metadata.hold();
  for (let i = 0; i < STREAM_IDS_PER_RESERVATION; i++) ids.take();
  const take = () => ids.whenStocked(clock).then(() => ids.take());
  const late = codeOf(take);
  await clock.advance(PROPOSAL_WAIT_MS);
  expect(await late).toBe("unavailable");
  const waiting = take();
  await clock.advance(PROPOSAL_WAIT_MS - 1);
  metadata.release();
  expect(await waiting).toBeGreaterThanOrEqual(first + STREAM_IDS_PER_RESERVATION);
});

import { expect, test } from "bun:test";
import { TimeSlicer, WORK_SLICE_BYTES, WORK_SLICE_MS, WORK_SLICE_STEPS } from "../../../src/lib/async/time-slicer.ts";
import { ManualClock, quiet, settled } from "../../support/manual-clock.ts";

/** Whether the promise has settled. */
async function isSettled(promise: Promise<unknown>): Promise<boolean> {
  let over = false;
  void promise.then(() => {
    over = true;
  });
  await quiet();
  await quiet();
  return over;
}

test("pauses after a slice for as long as the slice took", async () => {
  const clock = new ManualClock();
  const pace = new TimeSlicer(clock, { signal: new AbortController().signal });
  for (let step = 1; step < WORK_SLICE_STEPS; step++) expect(pace.step(1)).toBeNull();
  clock.stall(8);
  const pause = pace.step(1);
  if (pause === null) throw new Error("expected a pause");
  await clock.advance(7);
  expect(await isSettled(pause)).toBe(false);
  await clock.advance(1);
  expect(await isSettled(pause)).toBe(true);
  expect(pace.step(1)).toBeNull();
});

test("yields at the byte limit, and carries work under a millisecond over to the next slice", async () => {
  const clock = new ManualClock();
  const pace = new TimeSlicer(clock, { signal: new AbortController().signal });
  clock.stall(0.6);
  await settled(pace.step(WORK_SLICE_BYTES));
  expect(clock.timerCount).toBe(0);
  clock.stall(0.6);
  const pause = pace.step(WORK_SLICE_BYTES);
  await quiet();
  expect(clock.timerCount).toBe(1);
  await clock.advance(2);
  await settled(pause);
});

test("one slow step ends the slice", async () => {
  const clock = new ManualClock();
  const pace = new TimeSlicer(clock, { signal: new AbortController().signal });
  clock.stall(WORK_SLICE_MS - 1);
  expect(pace.step(1)).toBeNull();
  clock.stall(1);
  const pause = pace.step(1);
  expect(pause).not.toBeNull();
  await clock.advance(WORK_SLICE_MS);
  await settled(pause);
  expect(pace.step(1)).toBeNull();
});

test("time spent in idle() does not count as work", async () => {
  const clock = new ManualClock();
  const pace = new TimeSlicer(clock, { signal: new AbortController().signal });
  clock.stall(3);
  const waited = pace.idle(Promise.resolve("bytes"));
  clock.stall(1000);
  expect(await waited).toBe("bytes");
  const pause = pace.step(WORK_SLICE_BYTES);
  await clock.advance(3);
  await settled(pause);
});

test("aborting the signal ends a pause", async () => {
  const clock = new ManualClock();
  const stopping = new AbortController();
  const pace = new TimeSlicer(clock, { signal: stopping.signal });
  clock.stall(1000);
  const pause = pace.step(WORK_SLICE_BYTES);
  stopping.abort();
  await settled(pause);
});

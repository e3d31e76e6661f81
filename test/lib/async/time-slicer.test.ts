import { expect, test } from "bun:test";
import { LONG_TURN_MS, TimeSlicer, WORK_SLICE_BYTES, WORK_SLICE_MS, WORK_SLICE_STEPS } from "../../../src/lib/async/time-slicer.ts";
import type { Clock } from "../../../src/lib/clock.ts";

/** A clock that queues `soon` callbacks for the test to run. */
function manualClock(monotonicMs = () => 0): { readonly clock: Clock; readonly due: (() => void)[] } {
  const due: (() => void)[] = [];
  const clock: Clock = {
    nowMs: () => 0,
    monotonicMs,
    schedule: () => ({ cancel: () => {} }),
    soon: (run) => void due.push(run),
  };
  return { clock, due };
}

test("yields at the step limit and then starts a new slice", async () => {
  const { clock, due } = manualClock();
  const slicer = new TimeSlicer(clock);
  for (let step = 1; step < WORK_SLICE_STEPS; step++) expect(slicer.step(1)).toBeNull();
  const pause = slicer.step(1);
  expect(pause).not.toBeNull();
  due.shift()?.();
  await pause;
  expect(slicer.step(1)).toBeNull();
});

test("yields at the byte limit, even after few steps", () => {
  const slicer = new TimeSlicer(manualClock().clock);
  expect(slicer.step(WORK_SLICE_BYTES - 1)).toBeNull();
  expect(slicer.step(1)).not.toBeNull();
});

test("yields at the time limit and then starts a new slice", async () => {
  let nowMs = 5;
  const { clock, due } = manualClock(() => nowMs);
  const slicer = new TimeSlicer(clock);
  nowMs += WORK_SLICE_MS - 1;
  expect(slicer.step(1)).toBeNull();
  nowMs += 1;
  const pause = slicer.step(1);
  expect(pause).not.toBeNull();
  nowMs += 1000;
  due.shift()?.();
  await pause;
  expect(slicer.step(1)).toBeNull();
});

test.each([
  [false, 12, 1],
  [true, 1, 1],
  [true, 12, 4],
  [true, 1000, 8],
])("with keepsUp %p, the slice after a turn of %d ms is %d times as long", async (keepsUp, turnMs, scale) => {
  let nowMs = 0;
  const { clock, due } = manualClock(() => nowMs);
  const slicer = new TimeSlicer(clock, null, keepsUp);
  const pause = slicer.step(WORK_SLICE_BYTES);
  nowMs += turnMs;
  due.shift()?.();
  await pause;
  let steps = 1;
  while (slicer.step(0) === null) steps += 1;
  expect(steps).toBe(scale * WORK_SLICE_STEPS);
});

test("with keepsUp, a slice gets more time only while the turns are long", async () => {
  let nowMs = 0;
  const { clock, due } = manualClock(() => nowMs);
  const slicer = new TimeSlicer(clock, null, true);
  const slicesMs: number[] = [];
  for (const turnMs of [1000, 1, 1]) {
    const startedMs = nowMs;
    let pause: Promise<void> | null = null;
    while (pause === null) {
      nowMs += 1;
      pause = slicer.step(0);
    }
    slicesMs.push(nowMs - startedMs);
    nowMs += turnMs;
    due.shift()?.();
    await pause;
  }
  expect(slicesMs).toEqual([WORK_SLICE_MS, LONG_TURN_MS, WORK_SLICE_MS]);
});

import { expect, test } from "bun:test";
import { WorkSlices } from "../../../src/lib/async/time-slicer.ts";
import type { Clock } from "../../../src/lib/clock.ts";
import { WORK_SLICE_BYTES, WORK_SLICE_MS, WORK_SLICE_STEPS } from "../../../src/lib/limits.ts";

/** Runs what is due soon only when told. */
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

test("a slice ends after so many steps, however small they are, and the next one begins anew", async () => {
  const { clock, due } = manualClock();
  const slices = new WorkSlices(clock);
  for (let step = 1; step < WORK_SLICE_STEPS; step++) expect(slices.step(1)).toBeNull();
  const pause = slices.step(1);
  expect(pause).not.toBeNull();
  due.shift()?.();
  await pause;
  expect(slices.step(1)).toBeNull();
});

test("a slice ends after so many bytes, however few the steps", () => {
  const slices = new WorkSlices(manualClock().clock);
  expect(slices.step(WORK_SLICE_BYTES - 1)).toBeNull();
  expect(slices.step(1)).not.toBeNull();
});

test("a slice ends after so much time, however few and small the steps, and the next one begins anew", async () => {
  let nowMs = 5;
  const { clock, due } = manualClock(() => nowMs);
  const slices = new WorkSlices(clock);
  nowMs += WORK_SLICE_MS - 1;
  expect(slices.step(1)).toBeNull();
  nowMs += 1;
  const pause = slices.step(1);
  expect(pause).not.toBeNull();
  nowMs += 1000;
  due.shift()?.();
  await pause;
  expect(slices.step(1)).toBeNull();
});

import { expect, test } from "bun:test";
import { SaturationGauge } from "../../src/domain/saturation.ts";

/** Returns a function that lets seconds pass at the given use of CPU, in cores, and returns the saturation after them. */
function gaugeWith(quotaCores = Number.POSITIVE_INFINITY) {
  const usage = { mainThreadBusyMs: 5000, processMs: 9000, quotaCores };
  const gauge = new SaturationGauge({ usage: () => usage });
  let nowMs = 0;
  gauge.read(nowMs);
  return (seconds: number, mainThread: number, allThreads = mainThread, stepMs = 1000) => {
    for (let elapsedMs = 0; elapsedMs < seconds * 1000; elapsedMs += stepMs) {
      nowMs += stepMs;
      usage.mainThreadBusyMs += mainThread * stepMs;
      usage.processMs += allThreads * stepMs;
      gauge.read(nowMs);
    }
    return gauge.read(nowMs);
  };
}

test("the saturation covers the last ten seconds, and the time before the start counts as idle", () => {
  const run = gaugeWith();
  expect([run(0, 0), run(2, 1), run(8, 1), run(5, 0), run(5, 0.2)]).toEqual([0, 0.2, 1, 0.5, 0.1]);
});

test("without a quota, other threads do not count", () => {
  expect(gaugeWith()(10, 0.3, 2.5)).toBe(0.3);
});

test("under a quota, the higher of the main thread's share and the quota's counts, up to 1", () => {
  expect([gaugeWith(0.5)(10, 0.2, 0.25), gaugeWith(4)(10, 0.9, 1.2), gaugeWith(0.5)(10, 0.7, 0.55)]).toEqual([0.5, 0.9, 1]);
});

test("a gap between readings that is longer than the window is averaged", () => {
  expect(gaugeWith()(30, 0.5, 0.5, 30_000)).toBe(0.5);
});

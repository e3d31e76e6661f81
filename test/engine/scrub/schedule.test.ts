/** When scheduled scrubs start. */
import { expect, test } from "bun:test";
import { ScrubReport, type ScrubRequest, type ScrubRun } from "../../../src/engine/scrub/report.ts";
import { isScrubDue, SCRUB_FIRST_MS, SCRUB_RETRY_AFTER_MS, ScrubSchedule } from "../../../src/engine/scrub/schedule.ts";
import { ManualClock } from "../../support/manual-clock.ts";

const DAY_MS = 24 * 3600_000;
const BASE = { intervalMs: DAY_MS, isLeaseHeld: true, startedMs: 0, lastMs: null, hasFailed: false, nowMs: 0 };

test.each([
  ["not due right after startup", {}, false],
  ["due after the initial delay", { nowMs: SCRUB_FIRST_MS }, true],
  ["due after one interval if that is shorter than the initial delay", { intervalMs: 1000, nowMs: 1000 }, true],
  ["not due if disabled", { intervalMs: 0, nowMs: DAY_MS * 9 }, false],
  ["not due without the lease", { isLeaseHeld: false, nowMs: DAY_MS * 9 }, false],
  ["not due before the interval has passed", { lastMs: 5, nowMs: DAY_MS + 4 }, false],
  ["due when the interval has passed", { lastMs: 5, nowMs: DAY_MS + 5 }, true],
  ["due sooner if the last scrub failed", { lastMs: 5, hasFailed: true, nowMs: SCRUB_RETRY_AFTER_MS + 5 }, true],
  ["not due immediately after a failed scrub", { lastMs: 5, hasFailed: true, nowMs: 60_000 }, false],
])("%s", (_, changes, isDue) => {
  expect(isScrubDue({ ...BASE, ...changes })).toBe(isDue);
});

test("the lease holder scrubs once per interval without deleting, and waits for an operator's scrub to end", async () => {
  const clock = new ManualClock();
  const started: [number, ScrubRequest][] = [];
  let isBusy = false;
  let isHeld = true;
  const start = (request: ScrubRequest): Promise<ScrubRun> | null => {
    if (isBusy) return null;
    started.push([clock.monotonicMs(), request]);
    const progress = { phase: "done", done: 0, total: null } as const;
    return Promise.resolve({ request, startedAtMs: 0, endedAtMs: 1, progress: { ...progress }, report: new ScrubReport(), error: null });
  };
  const schedule = new ScrubSchedule({ scrubber: { start }, intervalMs: 600_000, isLeaseHeld: () => isHeld, clock });
  /** Polls once a minute, as the loop does. */
  const pollFor = async (minutes: number) => {
    for (let i = 0; i < minutes; i++) {
      await clock.advance(60_000);
      schedule.poll();
    }
  };
  schedule.poll();
  await pollFor(10);
  expect(started).toEqual([[600_000, { verifies: false, deletesOrphans: false, minAgeMs: DAY_MS, by: "schedule" }]]);
  isBusy = true;
  await pollFor(11);
  isBusy = false;
  await pollFor(1);
  expect(started.map(([atMs]) => atMs)).toEqual([600_000, 1_320_000]);
  isHeld = false;
  await pollFor(100);
  expect(started.length).toBe(2);
});

/** Where the bars of a job's timeline begin and end. */
import { expect, test } from "bun:test";
import { join } from "node:path";

const { layOut } = await import(join(import.meta.dir, "../../public/app/queue/timeline/step-spans.js"));

const NOW_MS = 1000;

const entry = (type: string, name: string, atMs: number, others = {}) => ({ type, name, atMs, ...others });
const spansOf = (entries: object[], job: object) =>
  layOut(entries, job, NOW_MS).spans.map(({ kind, fromMs, toMs }) => `${kind} ${fromMs}-${toMs}`);

test("a step without a start counts from the last end before it, and not from an early signal or a call that is still open", () => {
  const entries = [
    entry("call", "c", 12, { endedAtMs: 70 }),
    entry("signal", "w", 15),
    entry("step", "a", 30),
    entry("wait", "w", 31, { ms: 500 }),
    entry("step", "b", 90),
    entry("step", "instant", 90),
  ];
  const expected = ["ended 12-70", "instant 15-15", "gap 10-30", "ended 31-31", "gap 70-90", "gap 90-90"];
  expect(spansOf(entries, { timestamp: 0, startedAt: 10, endedAt: 100 })).toEqual(expected);
});

test("a step counts from its own start, but not from before its job's delivery or after its own end", () => {
  const entries = [
    entry("step", "fast", 30, { fromMs: 0 }),
    entry("step", "slow", 40, { fromMs: 0 }),
    entry("step", "after fast", 50, { fromMs: 30 }),
    entry("step", "clock set back", 45, { fromMs: 50 }),
  ];
  expect(spansOf(entries, { timestamp: 5, startedAt: 10, endedAt: 60 })).toEqual(["gap 10-30", "gap 10-40", "gap 30-50", "gap 45-45"]);
});

test("an open wait lasts until now, its job's death or its timeout", () => {
  const entries = [entry("wait", "long", 10, { ms: 1e12 }), entry("sleep", "short", 10, { ms: 20 })];
  expect(spansOf(entries, { timestamp: 0 })).toEqual(["open 10-1000", "open 10-30"]);
  expect(spansOf(entries, { timestamp: 0, deadAt: 50 })).toEqual(["open 10-50", "open 10-30"]);
});

test("the time for which a job was dead counts for no step", () => {
  const entries = [entry("step", "a", 10), entry("step", "b", 510)];
  expect(spansOf(entries, { timestamp: 0, startedAt: 500, endedAt: 520 })).toEqual(["gap 0-10", "gap 500-510"]);
});

test("a wait is unfinished, and no longer open, once its job has ended", () => {
  expect(spansOf([entry("wait", "long", 10, { ms: 1e12 })], { timestamp: 0, endedAt: 50 })).toEqual(["unfinished 10-50"]);
});

test("the timeline of a discarded letter ends at its death, and the failed step's time is unknown if that is", () => {
  const discarded = { timestamp: 0, endedAt: 900, outcome: "cancelled", error: "no address" };
  expect(layOut([entry("unstored", "b", 20)], { ...discarded, deadAt: 20 }, NOW_MS).toMs).toBe(20);
  expect(spansOf([entry("unstored", "b", 900)], discarded)).toEqual(["unknown 900-900"]);
});

test("a missing end is unknown if the summary is partial", () => {
  const entries = [entry("step", "a", 10), entry("call", "c", 20), entry("unstored", "b", 90)];
  expect(spansOf(entries, { timestamp: 0, endedAt: 90, areStepsOmitted: true })).toEqual(["gap 0-10", "unknown 20-20", "unknown 90-90"]);
});

test("a failed step lasts until its job's death, and is open while it is retried", () => {
  expect(spansOf([entry("step", "a", 10), entry("unstored", "b", 600)], { timestamp: 0, deadAt: 600 })).toEqual(["gap 0-10", "gap 10-600"]);
  expect(spansOf([entry("unstored", "b", NOW_MS)], { timestamp: 0 })).toEqual(["open 0-1000"]);
});

test("each attempt of a step has a span, which begins when its backoff has ended, or a user has ended that", () => {
  const entries = [
    entry("retry", "ship", 20, { ms: 100, fromMs: 0 }),
    entry("retry", "ship", 130, { ms: 500, fromMs: 0 }),
    entry("elapsed", "ship", 200),
    entry("failed", "ship", 210, { fromMs: 0 }),
    entry("reopened", "ship", 211),
    entry("step", "ship", 300, { fromMs: 0 }),
  ];
  const expected = ["gap 10-20", "gap 120-130", "instant 200-200", "gap 200-210", "instant 211-211", "gap 211-300"];
  expect(spansOf(entries, { timestamp: 0, startedAt: 10, endedAt: 300 })).toEqual(expected);
});

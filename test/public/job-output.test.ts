/** How the dashboard shows the reports of a job. */
import { expect, test } from "bun:test";
import { join } from "node:path";

const { describeOutput, percentOf } = await import(join(import.meta.dir, "../../public/app/queue/job/job-sections.js"));

const STARTED = { type: "started", attempt: 1 };
const report = (value: number) => ({ type: "progress", value, valueJson: String(value) });
const repeat = (value: number) => ({ ...report(value), repeat: true });
const BEFORE_WAKE = [STARTED, report(5), report(25), STARTED];

test("the bar of a workflow stays where it was while the reports are repeats", () => {
  expect(percentOf([...BEFORE_WAKE, repeat(5)])).toBe(25);
  expect(percentOf([...BEFORE_WAKE, repeat(5), repeat(25), report(60)])).toBe(60);
});

test("a new attempt has no bar until it reports", () => {
  expect(percentOf(BEFORE_WAKE)).toBeNull();
});

test("the output names the repeats", () => {
  expect(describeOutput([report(5), STARTED, repeat(5)])).toBe("progress: 5\nstarted: attempt 1\nprogress (repeated): 5");
});

test("a step's failed attempt is shown with its name", () => {
  expect(describeOutput([{ type: "step_failed", step: "ship", attempt: 2 }])).toBe("step failed: ship, attempt 2");
});

/** How the dashboard shows the reports of a job. */
import { afterEach, expect, mock, spyOn, test } from "bun:test";
import { join } from "node:path";

const { describeOutput } = await import(join(import.meta.dir, "../../public/app/queue/job/job-sections.js"));
const { makeProgressReader, percentOf } = await import(join(import.meta.dir, "../../public/app/queue/job/job-progress.js"));

afterEach(() => mock.restore());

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

test("a workflow keeps its bar when it wakes, but not when it is retried", () => {
  expect(percentOf(BEFORE_WAKE, true)).toBe(25);
  expect(percentOf([...BEFORE_WAKE, { type: "started", attempt: 2 }], true)).toBeNull();
});

test("a report before many wakes is found, and is not read again", async () => {
  const wake = [STARTED, { type: "repeated", from: 0, to: 1 }];
  const output = [STARTED, report(40), ...Array(700).fill(wake).flat()];
  const requests = spyOn(globalThis, "fetch").mockImplementation(async (path) => {
    const from = Number(String(path).split("from=")[1]);
    const events = output.slice(from, from + 1000);
    return Response.json({ events, next: from + events.length });
  });
  const readPercent = makeProgressReader("chats");
  const readLatest = () => readPercent("q-0-0-1", { events: output.slice(-20), next: output.length });
  expect(await readLatest()).toBe(40);
  output.push(...wake);
  expect(await readLatest()).toBe(40);
  expect(requests).toHaveBeenCalledTimes(2);
});

test("the output names the repeats", () => {
  expect(describeOutput([report(5), STARTED, repeat(5)])).toBe("progress: 5\nstarted: attempt 1\nprogress (repeated): 5");
});

test("a step's failed attempt is shown with its name", () => {
  expect(describeOutput([{ type: "step_failed", step: "ship", attempt: 2 }])).toBe("step failed: ship, attempt 2");
});

/** What a summary keeps of a job's steps. */
import { expect, test } from "bun:test";
import { isPortableJson } from "../../../../src/lib/encoding/json-text.ts";
import type { NewStep } from "../../../../src/services/queues/definitions/queue-service.ts";
import { summaryUntil, WorkflowSummaryBuilder, withJobStart } from "../../../../src/services/queues/finished/workflow-summary.ts";
import { toEndedStep } from "../../../../src/services/queues/workflows/steps/call-format.ts";
import { call, step, wait } from "./stage.ts";

/** The time of each record is its offset. */
function summarize(steps: readonly NewStep[], hasAllRecords = true) {
  const builder = new WorkflowSummaryBuilder();
  for (const [offset, each] of steps.entries()) builder.add({ ...each, atMs: offset }, offset);
  return builder.finish({ hasAllRecords });
}

const signal = (name: string): NewStep => ({ ...step(name), type: "signal" });
const ended = (name: string, index: number, type = "result") => toEndedStep(name, index, `{"type":"${type}","value":"secret"}`);
const numbered = (count: number, prefix = "") => Array.from({ length: count }, (_, at) => `${prefix}${at}`);

test("a wait ends with its first end, and never before its start", () => {
  const { steps } = summarize([signal("early"), wait("early"), wait("late"), wait("open"), signal("late"), signal("late"), step("late")]);
  expect(steps.map(({ endedAtMs }) => endedAtMs ?? null)).toEqual([null, 1, 4, null, null, null, null]);
});

test("a step counts from the last result that its handler had, which may be the end of a child", () => {
  const marked = (name: string, seen: number): NewStep => ({ ...step(name), seen });
  const { steps } = summarize([call("c", ["a"]), ended("c", 0), marked("inner", 2), marked("outer", 2), marked("first", 0)]);
  expect(steps.map(({ fromMs }) => fromMs ?? null)).toEqual([null, 1, 1, null]);
});

test("a step without a usable mark counts from the last end before it", () => {
  const records = [wait("w"), step("a"), signal("early"), step("b"), signal("w"), { ...step("ahead"), seen: 6 }];
  expect(summarize(records).steps.map(({ fromMs }) => fromMs ?? null)).toEqual([null, null, null, 1, null, 4]);
});

test("a step counts from its job's delivery at the earliest, or from the send if it came before a redrive", () => {
  const summary = summarize([signal("x"), signal("y"), step("before"), signal("z"), signal("z"), step("after"), step("last")]);
  const startsOf = (startedAtMs: number) => withJobStart(summary, { sentAtMs: 1, startedAtMs }).steps.flatMap(({ fromMs }) => fromMs ?? []);
  expect(startsOf(2)).toEqual([2, 2, 5]);
  expect(startsOf(4)).toEqual([1, 4, 5]);
  expect(startsOf(0)).toEqual([1, 2, 5]);
});

test("a call replaces its partial call, counts each child once, and lists ten", () => {
  const refs = numbered(12);
  const ends = refs.map((_, index) => ended("c", index, ["dead", "removed"][index]));
  const children = { succeeded: 10, dead: 1, removed: 1, open: 0 };
  expect(summarize([call("c (partial 0)", []), call("c", refs), call("c", ["repeat"]), ...ends, ended("c", 0)])).toEqual({
    steps: [{ type: "call", name: "c", atMs: 0, endedAtMs: 14, queue: "children", count: 12, refs: numbered(10), children }],
  });
});

test("only 100 entries are listed, but later records still end them", () => {
  const hundred = [wait("w"), ...numbered(99).map((name) => step(name))];
  expect(summarize(hundred).stepsOmitted).toBeUndefined();
  const { steps, stepsOmitted } = summarize([...hundred, signal("w")]);
  expect([steps.length, steps[0].endedAtMs, stepsOmitted]).toEqual([100, 100, true]);
});

test("long names end the list at 16 KiB", () => {
  const summary = summarize(numbered(99, "€".repeat(50)).map((name) => ({ ...step(name), seen: 0 })));
  const { steps, stepsOmitted } = withJobStart(summary, { sentAtMs: 0, startedAtMs: 0 });
  expect(Buffer.byteLength(JSON.stringify(steps))).toBeWithin(15_000, 16_385);
  expect(stepsOmitted).toBe(true);
});

test("half of a surrogate pair in a name leaves the record readable", () => {
  expect(isPortableJson(Buffer.from(JSON.stringify(summarize([step("\ud800"), call("\ud801", ["a"])]))))).toBe(true);
});

test("a call has no counts if they are not known", () => {
  const records = [call("c", ["a", "b"]), ended("c", 0)];
  const steps = [{ type: "call", name: "c", atMs: 0, queue: "children", count: 2, refs: ["a", "b"] }];
  expect(summarize(records, false)).toEqual({ steps, stepsOmitted: true });
  expect(summaryUntil(summarize([...records, ended("c", 1), step("later")]), 1)).toEqual({ steps });
});

test("a step does not count from after its end if the clock was set back", () => {
  const builder = new WorkflowSummaryBuilder();
  builder.add({ ...step("a"), atMs: 50 }, 0);
  builder.add({ ...step("b"), seen: 1, atMs: 40 }, 1);
  expect(builder.finish({ hasAllRecords: true }).steps[1].fromMs).toBe(40);
});

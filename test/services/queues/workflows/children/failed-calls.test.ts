/** When a parent has gone on without the children of a call. */
import { expect, test } from "bun:test";
import { StepRecords } from "../../../../../src/client/queue/steps/core/step-records.ts";
import { FailedCalls } from "../../../../../src/services/queues/workflows/children/failed-calls.ts";
import { fromStepRecord } from "../../../../../src/services/queues/workflows/steps/step-format.ts";

const call = (name: string, ...refs: string[]) => ({ type: "call", name, value: { queue: "children", refs }, seen: 0 });
const ended = (name: string, index = 0, type = "dead") => ({ type: "ended", name, value: { index, end: { type } } });
const STEP = { type: "step", name: "release", seen: 0 };
const TIMEOUT = { type: "sleep", name: "limit", seen: 0 };
const ELAPSED = { type: "elapsed", name: "limit" };
const CALL = call("pay", "a");
const DEATH = ended("pay");
const ADDED_STEPS = [0, 3].map((seen) => ({ type: "step", name: `added ${seen}`, seen, used: seen }));
const ROUND = [{ ...call("pay (redriven 1)", "a"), seen: 4 }, ended("pay (redriven 1)")];

function failedCallOf(records: readonly object[]) {
  const calls = new FailedCalls();
  for (const record of records) calls.add(fromStepRecord({ text: JSON.stringify(record), timestampMs: 0 }));
  const [call] = calls.list();
  return { ...call, refs: call?.children.map(({ ref }) => ref) };
}

test.each([
  ["has died of the death", "waiting", [STEP, CALL, DEATH]],
  ["has stored a step after the death", "final", [CALL, DEATH, STEP]],
  ["has begun a wait after the death", "final", [CALL, DEATH, { type: "wait", name: "card", seen: 2 }]],
  ["has begun a wait beside the call", "waiting", [CALL, DEATH, TIMEOUT]],
  ["has acted on a timeout", "timed out", [TIMEOUT, CALL, ELAPSED, STEP, DEATH]],
  ["has stored nothing after a timeout", "timed out", [TIMEOUT, CALL, ELAPSED, DEATH]],
  ["has had a timeout only after the death", "waiting", [TIMEOUT, CALL, DEATH, ELAPSED]],
  ["has slept before the call", "waiting", [TIMEOUT, ELAPSED, { ...CALL, seen: 2 }, STEP, DEATH]],
  ["has a signal for a later wait", "waiting", [CALL, { type: "signal", name: "card" }, STEP, DEATH]],
  ["has got two steps above the call", "waiting", [CALL, DEATH, ...ADDED_STEPS, ...ROUND]],
  ["has stored a step after the second death", "final", [CALL, DEATH, ...ROUND, { ...STEP, seen: 2, used: 2 }]],
  [
    "has only waited for the child again",
    "waiting",
    [CALL, DEATH, { ...call("pay (redriven 1)", "a"), seen: 2 }, ended("pay (redriven 1)")],
  ],
])("a parent that %s", (_, verdict, records) => {
  expect(failedCallOf(records)).toMatchObject({ name: "pay", refs: ["a"], deadCount: 1, hasParentGoneOn: verdict !== "waiting" });
  const ofWorker = new StepRecords();
  for (const record of records) ofWorker.add(record);
  expect(ofWorker.mayDependOn({ name: "pay" })).toBe(verdict === "final");
});

test("a call has the children that are dead or open, in whichever of its records they are", () => {
  const round = [call("all (redriven 1)", "a"), ended("all (redriven 1)", 0, "result")];
  expect(failedCallOf([call("all", "a", "b"), ended("all"), ended("all", 1), ...round])).toMatchObject({ refs: ["b"], deadCount: 1 });
  expect(failedCallOf([call("all (partial 2)", "a", "b"), ended("all (partial 2)")])).toMatchObject({ refs: ["a", "b"], deadCount: 1 });
});

/** The limits on the records of one job, at their edges. */
import { expect, test } from "bun:test";
import { COMMAND_VERSION } from "../../../../../src/metadata/commands/features.ts";
import { requireRoom } from "../../../../../src/services/queues/workflows/steps/step-limits.ts";
import { StepSummary } from "../../../../../src/services/queues/workflows/steps/step-summaries.ts";
import { STEP_VALUE_BYTES_MAX, STEP_VALUES_BYTES_MAX } from "../../../../../src/wire/jobs.ts";

const STEP = { type: "step", name: "reply", value: '"é"', ms: null };
const NEXT = { type: "wait", name: "message (next)", value: null, ms: 1000, forNext: true };

function check(step, limitedCount, valueBytes = 0, commandVersion = COMMAND_VERSION) {
  return () => requireRoom({ commandVersion, unendedRegistrations: () => [] }, { limitedCount, valueBytes }, step, "go on in a new job");
}

test("a job has at most 10,000 records", () => {
  expect(check(STEP, 9999)).not.toThrow();
  expect(check(STEP, 10_000)).toThrow("the job has 10000 records of steps, waits and signals, which is the limit; go on in a new job");
});

test("its values have at most 1 GiB, which is more than 1,000 of the largest", () => {
  expect(STEP_VALUES_BYTES_MAX).toBeGreaterThan(1000 * STEP_VALUE_BYTES_MAX);
  expect(check(STEP, 2000, STEP_VALUES_BYTES_MAX - 4)).not.toThrow();
  expect(check(STEP, 2000, STEP_VALUES_BYTES_MAX - 3)).toThrow("would have 1073741825 bytes");
});

test("a wait for a message needs room to handle that", () => {
  expect(check(NEXT, 9900, 1008 * STEP_VALUE_BYTES_MAX)).not.toThrow();
  expect(check(NEXT, 9901)).toThrow("the next message starts a new job");
  expect(check(NEXT, 2000, 1008 * STEP_VALUE_BYTES_MAX + 1)).toThrow("the next message starts a new job");
});

test("the record after the first 1,000 waits until all nodes are upgraded", () => {
  expect(check(STEP, 999, 0, 17)).not.toThrow();
  expect(check(STEP, 1000, 0, 17)).toThrow(expect.objectContaining({ code: "unavailable" }));
});

test("a summary counts the bytes of steps and signals, but not of retries", () => {
  const summary = new StepSummary();
  const steps = [STEP, { ...STEP, type: "signal" }, { ...STEP, type: "retry" }, NEXT];
  summary.extend(0, steps.length, new Map(steps.map((step, offset) => [offset, { ...step, atMs: 0 }])));
  expect(summary.valueBytes).toBe(8);
});

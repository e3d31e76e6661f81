import { expect, test } from "bun:test";
import { LoopStatsRecorder, PROBLEM_CHARACTERS_MAX } from "../../../src/lib/telemetry/loop-stats.ts";
import { ManualClock } from "../../support/manual-clock.ts";

test("records the last success, the last failure and its truncated message", async () => {
  const clock = new ManualClock();
  const record = new LoopStatsRecorder("upload", 1000, clock);
  expect({ ...statsOf(record) }).toEqual({ lastSuccessMs: null, lastFailureMs: null, lastError: null, failures: 0 });
  await clock.advance(5);
  record.failed(new Error("x".repeat(10_000)));
  await clock.advance(5);
  record.succeeded();
  clock.stepWall(-3_600_000);
  expect(statsOf(record)).toEqual({ lastSuccessMs: 10, lastFailureMs: 5, lastError: "x".repeat(PROBLEM_CHARACTERS_MAX), failures: 1 });
});

test("failingSinceMs is the time of the first failure since the last success", async () => {
  const clock = new ManualClock();
  const record = new LoopStatsRecorder("upload", 1000, clock);
  record.succeeded();
  await clock.advance(3_600_000);
  expect(record.failingSinceMs).toBeNull();
  record.failed(new Error("once"));
  await clock.advance(5);
  record.failed(new Error("again"));
  expect(record.failingSinceMs).toBe(3_600_000);
  record.succeeded();
  expect(record.failingSinceMs).toBeNull();
});

function statsOf({ lastSuccessMs, lastFailureMs, lastError, failures }: LoopStatsRecorder) {
  return { lastSuccessMs, lastFailureMs, lastError, failures };
}

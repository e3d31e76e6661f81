import { expect, test } from "bun:test";
import { START_WAIT_MS_MAX, START_WAITERS_MAX, StartGate } from "../../../../src/api/http/pipeline/start-gate.ts";
import { ManualClock } from "../../../support/manual-clock.ts";

test("the gate opens by itself if the start takes too long, and then holds nothing", async () => {
  const clock = new ManualClock();
  const gate = new StartGate(clock);
  gate.close();
  const released: number[] = [];
  for (const index of [0, 1, 2]) void gate.wait()?.then(() => released.push(index));
  await clock.advance(START_WAIT_MS_MAX - 1);
  expect(released).toEqual([]);
  await clock.advance(1);
  expect([released, gate.wait()]).toEqual([[0, 1, 2], null]);
});

test("the number of waiting requests is bounded", () => {
  const gate = new StartGate(new ManualClock());
  gate.close();
  const waits = Array.from({ length: START_WAITERS_MAX + 1 }, () => gate.wait());
  expect(waits.indexOf(null)).toBe(START_WAITERS_MAX);
});

import { expect, test } from "bun:test";
import { OUTAGE_MS_MAX, rideOutOutage } from "../../../src/api/sqs/outage.ts";
import { type Clock, systemClock } from "../../../src/lib/clock.ts";
import { PicoError, unavailable } from "../../../src/lib/errors.ts";

/** Fails with `error` until `outageMs`, on a clock that skips every pause. Returns the outcome and its time. */
async function outcomeOf(error: Error, outageMs: number, isWanted = true): Promise<[unknown, number]> {
  let nowMs = 0;
  const schedule: Clock["schedule"] = (delayMs, run) => {
    nowMs += delayMs;
    queueMicrotask(run);
    return { cancel() {} };
  };
  const holds = { begin: () => ({ untilServed: async () => false, briefly: async () => false }) };
  const deps = { clock: { ...systemClock, monotonicMs: () => nowMs, schedule }, holds, stopping: new AbortController().signal };
  const run = () => (nowMs < outageMs ? Promise.reject(error) : Promise.resolve("done"));
  return [await rideOutOutage(deps, run, () => isWanted).catch((thrown: unknown) => thrown), Math.floor(nowMs / 1000) * 1000];
}

test.each([unavailable("moving"), new PicoError("unknown_outcome", "lost")])(
  "a request waits out a failover that causes %p",
  async (error) => {
    expect(await outcomeOf(error, 10_000)).toEqual(["done", 10_000]);
  },
);

test("a request fails if the outage lasts too long, if its client has left, or if a retry cannot help", async () => {
  const [transient, permanent] = [unavailable("moving"), new PicoError("not_found", "no queue")];
  expect(await outcomeOf(transient, 60_000)).toEqual([transient, OUTAGE_MS_MAX]);
  expect(await outcomeOf(transient, 10_000, false)).toEqual([transient, 0]);
  expect(await outcomeOf(permanent, 10_000)).toEqual([permanent, 0]);
});

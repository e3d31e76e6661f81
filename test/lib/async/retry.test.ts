import { expect, test } from "bun:test";
import { retry } from "../../../src/lib/async/retry.ts";
import { OutageLog } from "../../../src/lib/telemetry/outage-log.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { silentLog } from "../../support/silent-log.ts";

/** Retries a call that throws `errors` in turn, and then succeeds. */
function start(errors: string[], changes = {}) {
  const clock = new ManualClock();
  const attemptsAtMs: number[] = [];
  const policy = { clock, random: { fraction: () => 1 }, delayMs: [100, 300] as const, isRetryable: (error: unknown) => error !== "fatal" };
  const result = retry({ ...policy, ...changes }, async () => {
    attemptsAtMs.push(clock.monotonicMs());
    if (errors.length > 0) throw errors.shift();
    return "done";
  }).catch((error: unknown) => error);
  return { clock, attemptsAtMs, result };
}

test("the delay doubles up to its maximum until the call succeeds", async () => {
  const { clock, attemptsAtMs, result } = start(["a", "b", "c"]);
  await clock.advance(1000);
  expect([await result, attemptsAtMs]).toEqual(["done", [0, 100, 300, 600]]);
});

test.each([
  ["an error that is not retryable", ["a", "fatal"], {}, "fatal"],
  ["the error of the last allowed attempt", ["a", "b", "c"], { attemptsMax: 2 }, "b"],
])("%s is rethrown", async (_, errors, changes, expected) => {
  const { clock, result } = start(errors, changes);
  await clock.advance(1000);
  expect(await result).toBe(expected);
});

test("a stop ends the delay and prevents another attempt", async () => {
  const stopping = new AbortController();
  const { clock, attemptsAtMs, result } = start(["a"], { signal: stopping.signal });
  await clock.advance(50);
  stopping.abort();
  expect(await result).toMatchObject({ code: "unavailable", cause: "a" });
  expect(attemptsAtMs).toEqual([0]);
});

test("the outage log of a retry loop warns again only if the cause changes", async () => {
  const causes: unknown[] = [];
  const outage = new OutageLog({ log: { ...silentLog, warn: (_, fields) => causes.push(fields?.error) }, startMessage: "failing" });
  const { clock } = start(["timeout 1", "timeout 2", "denied"], { onRetry: (error: unknown) => outage.failed(error) });
  await clock.advance(1000);
  expect(causes).toEqual(["timeout 1", "denied"]);
});

import { expect, test } from "bun:test";
import { type Fetch, isStreamError, PicoClient, type RetryOptions } from "../../src/client/index.ts";
import { ManualClock } from "../support/manual-clock.ts";

/** Returns the code of the error with which a group's loop ends during an outage of two minutes, or "waiting". */
async function outcomeWith(retry: RetryOptions): Promise<unknown> {
  const clock = new ManualClock();
  const fetch: Fetch = async () => Response.json({ error: "unavailable", message: "try again" }, { status: 503 });
  const stopping = new AbortController();
  const group = new PicoClient({ url: "http://pico.test", retry, seams: { clock, fetch } }).group("billing");
  let outcome: unknown = "waiting";
  void Array.fromAsync(group.consume("/orders", { signal: stopping.signal })).catch((error: unknown) => {
    outcome = isStreamError(error) ? error.code : error;
  });
  for (let second = 0; second < 120; second++) await clock.advance(1000);
  stopping.abort();
  return outcome;
}

test("a group's loop waits through any outage, unless the program has set a limit", async () => {
  expect(await outcomeWith({})).toBe("waiting");
  expect(await outcomeWith({ totalMs: 60_000 })).toBe("unavailable");
  expect(await outcomeWith({ attemptsMax: 3 })).toBe("unavailable");
});

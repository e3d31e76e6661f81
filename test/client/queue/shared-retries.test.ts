/** The timing and the limits of the retries that a worker's writes share. `test/e2e/worker-rules` has the rules for both languages. */
import { expect, test } from "bun:test";
import { StreamError } from "../../../src/client/core/errors/stream-error.ts";
import { RetryBudget, type RetryOptions } from "../../../src/client/core/retry.ts";
import { OutageRetrier } from "../../../src/client/queue/core/outage-retrier.ts";
import { StopLimit } from "../../../src/client/queue/core/stop-limit.ts";
import { ManualClock } from "../../support/manual-clock.ts";

const DISK_FULL = new StreamError("unavailable", "the disk is full").with({ retryAfterMs: 1000 }, { isRetryable: true });
const refuse = (): Promise<void> => Promise.reject(DISK_FULL);
const hang = (): Promise<void> => new Promise(() => {});

class Writes {
  readonly clock = new ManualClock();
  readonly closing = new AbortController();
  readonly endings: unknown[] = [];
  attemptCount = 0;
  respond = refuse;

  constructor(count: number, limits: RetryOptions = {}) {
    const seams = { clock: this.clock, random: { fraction: () => 1 } };
    const budget = (options) => new RetryBudget(options, { seams, explainAbort: (error) => error, noteRetry: () => {} });
    const retrier = new OutageRetrier({
      transport: { seams, budget },
      retry: { attemptsMax: Number.POSITIVE_INFINITY, totalMs: Number.POSITIVE_INFINITY, pauseMsMax: 1000, ...limits },
      stop: new StopLimit(this.clock),
      reportAfterMs: 0,
      retriesUnexplainedErrors: false,
      onOutage: () => {},
    });
    const attempt = (): Promise<void> => {
      this.attemptCount += 1;
      return this.respond();
    };
    for (let index = 0; index < count; index++) {
      retrier.repeatInTurn("jobs", attempt, this.closing.signal).then(
        () => this.endings.push("stored"),
        (error) => this.endings.push(error),
      );
    }
  }
}

test("a thousand writes send one probe a second, and all follow the one that succeeds without another pause", async () => {
  const writes = new Writes(1000);
  await writes.clock.advance(10_500);
  expect(writes.attemptCount).toBe(1010);
  writes.respond = async () => {};
  await writes.clock.advance(1000);
  expect(writes.endings).toEqual(Array(1000).fill("stored"));
});

test("a probe without a response does not hold up the next one", async () => {
  const writes = new Writes(10);
  writes.respond = hang;
  await writes.clock.advance(1500);
  writes.respond = async () => {};
  await writes.clock.advance(1000);
  expect(writes.endings).toEqual(Array(9).fill("stored"));
});

test("at most 64 retries are in flight, so that extensions find a connection", async () => {
  const writes = new Writes(1000);
  writes.respond = () => (writes.attemptCount <= 1100 ? Promise.resolve() : hang());
  await writes.clock.advance(10_000);
  expect(writes.attemptCount).toBe(1100 + 64);
});

test("the writes that wait for a turn end at their limit of time too", async () => {
  const writes = new Writes(100, { totalMs: 5000 });
  await writes.clock.advance(7000);
  expect(writes.endings).toMatchObject(Array(100).fill({ code: "unavailable" }));
});

test("an abort ends the wait for a turn, and the probes", async () => {
  const writes = new Writes(100);
  await writes.clock.advance(2500);
  writes.closing.abort("closed");
  await writes.clock.advance(10_000);
  expect([writes.endings, writes.attemptCount]).toEqual([Array(100).fill("closed"), 102]);
});

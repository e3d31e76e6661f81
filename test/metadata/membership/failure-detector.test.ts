import { expect, test } from "bun:test";
import { type HeartbeatObservation, type HeartbeatPoll, isSilent, observe } from "../../../src/metadata/membership/failure-detector.ts";

const LIMIT_MS = 5000;
const POLL_MS = 500;

/** Simulates a series of polls. The test controls the peer's counter and this node's own heartbeats. */
class Polls {
  nowMs = 1000;
  counter = 7;
  succeededSinceMs: number | null = 0;
  /** Null while this node's heartbeats keep succeeding. */
  lastSentMs: number | null = null;
  observation: HeartbeatObservation | null = null;
  #endMs = 1000;

  poll(tookMs = 1, pauseMs = POLL_MS): HeartbeatObservation {
    const sentMs = this.nowMs + pauseMs;
    const receivedMs = sentMs + tookMs;
    const { succeededSinceMs, counter } = this;
    const own: HeartbeatPoll["own"] = succeededSinceMs === null ? null : { succeededSinceMs, lastSentMs: this.lastSentMs ?? sentMs - 100 };
    this.observation = observe(this.observation, { counter, limitMs: LIMIT_MS, sentMs, receivedMs, gapMs: receivedMs - this.#endMs, own });
    this.nowMs = receivedMs;
    this.#endMs = receivedMs;
    return this.observation;
  }

  /** Returns the milliseconds until the peer counts as silent, or null if that takes more than a minute. */
  untilSilent(tookMs = 1): number | null {
    const fromMs = this.nowMs;
    while (this.nowMs - fromMs < 60_000) if (isSilent(this.poll(tookMs))) return this.nowMs - fromMs;
    return null;
  }
}

test("a peer is silent once its counter is unchanged for the timeout, and a change restarts the measurement", () => {
  const polls = new Polls();
  polls.poll();
  const silentMs = polls.untilSilent() ?? 0;
  expect(silentMs).toBeGreaterThanOrEqual(LIMIT_MS);
  expect(silentMs).toBeLessThan(LIMIT_MS + 2 * POLL_MS);
  polls.counter += 1;
  expect(polls.poll()).toMatchObject({ stalledMs: 0, changedMs: polls.nowMs });
  expect(polls.untilSilent()).toBeGreaterThanOrEqual(LIMIT_MS);
});

test("a peer with no heartbeat yet gets the full timeout from the first poll", () => {
  const polls = new Polls();
  polls.counter = 0;
  expect(polls.poll().stalledMs).toBe(0);
  expect(polls.untilSilent()).toBeGreaterThanOrEqual(LIMIT_MS);
});

test("no peer is silent while our own heartbeat fails or hangs, and the timeout restarts afterwards", () => {
  const failed = new Polls();
  failed.poll();
  failed.succeededSinceMs = null;
  expect(failed.untilSilent()).toBeNull();
  failed.succeededSinceMs = failed.nowMs;
  expect(failed.untilSilent()).toBeGreaterThanOrEqual(LIMIT_MS);

  const waiting = new Polls();
  waiting.poll();
  waiting.lastSentMs = waiting.nowMs;
  expect(waiting.untilSilent()).toBeNull();
  waiting.lastSentMs = null;
  expect(waiting.untilSilent()).toBeGreaterThanOrEqual(LIMIT_MS - POLL_MS);
});

test("if our own heartbeat fails between polls, the measurement restarts at the next successful one", () => {
  const polls = new Polls();
  polls.poll();
  while (polls.poll().stalledMs < LIMIT_MS - 2 * POLL_MS);
  polls.succeededSinceMs = polls.nowMs;
  expect(polls.untilSilent()).toBeGreaterThanOrEqual(LIMIT_MS);
});

test("a slow poll or a local pause restarts the measurement and raises the threshold to twice its length", () => {
  for (const [tookMs, pauseMs] of [
    [4000, POLL_MS],
    [1, 4000],
    [1, 90_000],
  ] as const) {
    const polls = new Polls();
    polls.poll();
    while (polls.poll().stalledMs < LIMIT_MS - 2 * POLL_MS);
    expect(isSilent(polls.poll(tookMs, pauseMs))).toBe(false);
    expect(polls.observation?.stalledMs).toBe(0);
    const thresholdMs = Math.max(LIMIT_MS, Math.min(120_000, 2 * (tookMs + pauseMs)));
    expect(polls.observation?.thresholdMs).toBe(thresholdMs);
    polls.counter += 1;
    expect(polls.poll().thresholdMs).toBe(LIMIT_MS);
  }
});

test("consistently slow polls delay detection but do not prevent it", () => {
  const polls = new Polls();
  polls.poll();
  const silentMs = polls.untilSilent(3000) ?? 0;
  expect(silentMs).toBeGreaterThanOrEqual(2 * 3500);
  expect(silentMs).toBeLessThan(20_000);
});

import { expect, test } from "bun:test";
import { isSilent, type Look, type Sighting, sight } from "../../../src/metadata/membership/failure-detector.ts";

const LIMIT_MS = 5000;
const LOOK_MS = 500;

/** Looks one after the other, each a while on its way, at a counter and at our own heartbeats as the test sets them. */
class Looks {
  nowMs = 1000;
  counter = 7;
  takenSinceMs: number | null = 0;
  /** Null: our heartbeats go on being taken. */
  lastSentMs: number | null = null;
  sighting: Sighting | null = null;
  #endMs = 1000;

  look(tookMs = 1, pauseMs = LOOK_MS): Sighting {
    const sentMs = this.nowMs + pauseMs;
    const answeredMs = sentMs + tookMs;
    const { takenSinceMs, counter } = this;
    const own: Look["own"] = takenSinceMs === null ? null : { takenSinceMs, lastSentMs: this.lastSentMs ?? sentMs - 100 };
    this.sighting = sight(this.sighting, { counter, limitMs: LIMIT_MS, sentMs, answeredMs, gapMs: answeredMs - this.#endMs, own });
    this.nowMs = answeredMs;
    this.#endMs = answeredMs;
    return this.sighting;
  }

  /** Milliseconds until the node counts as silent; null: not within a minute of looks. */
  untilSilent(tookMs = 1): number | null {
    const fromMs = this.nowMs;
    while (this.nowMs - fromMs < 60_000) if (isSilent(this.look(tookMs))) return this.nowMs - fromMs;
    return null;
  }
}

test("a counter that stands still for the limit, and no shorter, means silence; one that moves begins anew", () => {
  const looks = new Looks();
  looks.look();
  const silentMs = looks.untilSilent() ?? 0;
  expect(silentMs).toBeGreaterThanOrEqual(LIMIT_MS);
  expect(silentMs).toBeLessThan(LIMIT_MS + 2 * LOOK_MS);
  looks.counter += 1;
  expect(looks.look()).toMatchObject({ stillMs: 0, movedMs: looks.nowMs });
  expect(looks.untilSilent()).toBeGreaterThanOrEqual(LIMIT_MS);
});

test("one that has sent no heartbeat yet has the limit from the first look on", () => {
  const looks = new Looks();
  looks.counter = 0;
  expect(looks.look().stillMs).toBe(0);
  expect(looks.untilSilent()).toBeGreaterThanOrEqual(LIMIT_MS);
});

test("while a heartbeat of our own fails, or has no answer, nobody is silent, and the limit begins behind it", () => {
  const failed = new Looks();
  failed.look();
  failed.takenSinceMs = null;
  expect(failed.untilSilent()).toBeNull();
  failed.takenSinceMs = failed.nowMs;
  expect(failed.untilSilent()).toBeGreaterThanOrEqual(LIMIT_MS);

  const waiting = new Looks();
  waiting.look();
  waiting.lastSentMs = waiting.nowMs;
  expect(waiting.untilSilent()).toBeNull();
  waiting.lastSentMs = null;
  expect(waiting.untilSilent()).toBeGreaterThanOrEqual(LIMIT_MS - LOOK_MS);
});

test("a heartbeat of our own that failed between two looks counts from when the next was taken", () => {
  const looks = new Looks();
  looks.look();
  while (looks.look().stillMs < LIMIT_MS - 2 * LOOK_MS);
  looks.takenSinceMs = looks.nowMs;
  expect(looks.untilSilent()).toBeGreaterThanOrEqual(LIMIT_MS);
});

test("a slow look, or a pause of our own, begins the watch anew, for twice its length at least", () => {
  for (const [tookMs, pauseMs] of [
    [4000, LOOK_MS],
    [1, 4000],
    [1, 90_000],
  ] as const) {
    const looks = new Looks();
    looks.look();
    while (looks.look().stillMs < LIMIT_MS - 2 * LOOK_MS);
    expect(isSilent(looks.look(tookMs, pauseMs))).toBe(false);
    expect(looks.sighting?.stillMs).toBe(0);
    const neededMs = Math.max(LIMIT_MS, Math.min(120_000, 2 * (tookMs + pauseMs)));
    expect(looks.sighting?.neededMs).toBe(neededMs);
    looks.counter += 1;
    expect(looks.look().neededMs).toBe(LIMIT_MS);
  }
});

test("looks that are slow all the time delay the verdict and do not keep it away", () => {
  const looks = new Looks();
  looks.look();
  const silentMs = looks.untilSilent(3000) ?? 0;
  expect(silentMs).toBeGreaterThanOrEqual(2 * 3500);
  expect(silentMs).toBeLessThan(20_000);
});

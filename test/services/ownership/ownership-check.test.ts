import { describe, expect, spyOn, test } from "bun:test";
import { FENCE_SAFETY_MARGIN_MS, OWNERSHIP_CHECK_VALID_MS } from "../../../src/domain/limits.ts";
import { type ClockReading, NEVER_SENT, readClocks } from "../../../src/lib/clock-reading.ts";
import { PicoError, unavailable } from "../../../src/lib/errors.ts";
import { OWNERSHIP_CHECK_WAIT_MS, OwnershipCheck } from "../../../src/services/ownership/ownership-check.ts";
import { codeOf } from "../../support/code-of.ts";
import { ManualClock, settled } from "../../support/manual-clock.ts";

const LIMIT_MS = 5000;
const VALID_MS = LIMIT_MS - FENCE_SAFETY_MARGIN_MS;

function setUp({ hasFastFailover = false } = {}) {
  const clock = new ManualClock();
  const state = {
    heartbeat: null as ClockReading | null,
    notFencedAt: NEVER_SENT,
    proofs: 0,
    /** How long the store takes to write a segment. Null means that it never finishes. */
    createMs: 50 as number | null,
    /** Overrides the promise that `prove` returns. */
    shared: null as Promise<void> | null,
    failure: null as PicoError | null,
  };
  const check = new OwnershipCheck({
    clock,
    failoverTimeoutMs: LIMIT_MS,
    hasFastFailover,
    lastHeartbeat: () => state.heartbeat,
    notFencedAt: () => state.notFencedAt,
    verifyNotFenced: () => {
      state.proofs += 1;
      if (state.shared !== null) return state.shared;
      if (state.failure !== null) return Promise.reject(state.failure);
      const { createMs } = state;
      if (createMs === null) return new Promise(() => {});
      const sentAt = readClocks(clock);
      return new Promise((resolve) => {
        clock.schedule(createMs, () => {
          state.notFencedAt = sentAt;
          resolve();
        });
      });
    },
  });
  return { clock, state, check };
}

test("an accepted heartbeat is valid from when it was sent until a second before the failover timeout", async () => {
  const { clock, state, check } = setUp();
  expect(check.isOpen).toBe(false);
  state.heartbeat = readClocks(clock);
  await clock.advance(VALID_MS - 1);
  expect(check.isOpen).toBe(true);
  await settled(check.whenOpen());
  await clock.advance(1);
  expect(check.isOpen).toBe(false);
  expect(state.proofs).toBe(0);
});

test("a durable WAL segment is valid for a second from when it was sent", async () => {
  const { clock, state, check } = setUp();
  state.notFencedAt = readClocks(clock);
  await clock.advance(OWNERSHIP_CHECK_VALID_MS - 1);
  expect(check.isOpen).toBe(true);
  await clock.advance(1);
  expect(check.isOpen).toBe(false);
});

test("age is measured by whichever clock advanced more, so a suspend is detected", () => {
  const { clock, state, check } = setUp();
  state.heartbeat = readClocks(clock);
  state.notFencedAt = readClocks(clock);
  clock.stepWall(VALID_MS);
  expect(check.isOpen).toBe(false);
  state.heartbeat = readClocks(clock);
  clock.stepWall(-3_600_000);
  expect(check.isOpen).toBe(true);
  clock.stall(VALID_MS);
  expect(check.isOpen).toBe(false);
});

test("without valid evidence, a segment is written and the caller waits for it", async () => {
  const { clock, state, check } = setUp();
  let isOpen = false;
  const waiting = check.whenOpen().then(() => {
    isOpen = true;
  });
  await clock.advance(49);
  expect(isOpen).toBe(false);
  await clock.advance(1);
  await waiting;
  expect([isOpen, state.proofs]).toEqual([true, 1]);
});

test("a heartbeat that succeeds while the segment is in flight ends the wait", async () => {
  const { clock, state, check } = setUp();
  state.createMs = null;
  const waiting = check.whenOpen();
  await clock.advance(1000);
  state.heartbeat = readClocks(clock);
  await clock.advance(200);
  await settled(waiting);
});

test("the wait times out if segment writes are slower than their validity or never finish", async () => {
  for (const createMs of [OWNERSHIP_CHECK_VALID_MS, null]) {
    const { clock, state, check } = setUp();
    state.createMs = createMs;
    const code = codeOf(() => check.whenOpen());
    let isOver = false;
    void code.then(() => {
      isOver = true;
    });
    await clock.advance(OWNERSHIP_CHECK_WAIT_MS - 1);
    expect(isOver).toBe(false);
    await clock.advance(200);
    expect(await settled(code)).toBe("unavailable");
  }
});

test("a rejected WAL write ends the wait immediately", async () => {
  const { state, check } = setUp();
  state.failure = new PicoError("fenced_node", "number 7 is a tombstone");
  expect(await settled(codeOf(() => check.whenOpen()))).toBe("unavailable");
  expect(state.proofs).toBe(1);
});

test("waiting reads do not accumulate callbacks on the shared pending write", async () => {
  const { clock, state, check } = setUp();
  const pending = new Promise<void>(() => {});
  const reactions = spyOn(pending, "then");
  state.shared = pending;
  const codes = Array.from({ length: 100 }, () => codeOf(() => check.whenOpen()));
  await clock.advance(OWNERSHIP_CHECK_WAIT_MS + 200);
  expect(new Set(await settled(Promise.all(codes)))).toEqual(new Set(["unavailable"]));
  expect(reactions).toHaveBeenCalledTimes(1);
});

test("an error that wraps another states the remedy only once", async () => {
  const { state, check } = setUp();
  state.failure = unavailable("the node cannot take appends");
  await expect(check.whenOpen()).rejects.toThrow(/: the node cannot take appends; try again$/);
});

describe("with fast failover", () => {
  /** Starts a wait, and returns an object whose `outcome` is null until the wait ends. */
  function startWait(check: OwnershipCheck) {
    const wait = { outcome: null };
    void codeOf(() => check.whenOpen()).then((code) => {
      wait.outcome = code ?? "open";
    });
    return wait;
  }

  test("a heartbeat is valid for a second, and an earlier WAL segment not at all", async () => {
    const { clock, state, check } = setUp({ hasFastFailover: true });
    state.heartbeat = readClocks(clock);
    await clock.advance(999);
    expect(check.isOpen).toBe(true);
    state.notFencedAt = readClocks(clock);
    await clock.advance(1);
    expect(check.isOpen).toBe(false);
  });

  test("a segment that was sent after the wait began releases that response, however slow it was, and no later one", async () => {
    const { clock, state, check } = setUp({ hasFastFailover: true });
    state.createMs = 1200;
    const wait = startWait(check);
    await clock.advance(1199);
    expect(wait.outcome).toBeNull();
    await clock.advance(101);
    expect([wait.outcome, check.isOpen]).toEqual(["open", false]);
  });

  test("a slow heartbeat releases only the responses that were waiting when it was sent", async () => {
    const { clock, state, check } = setUp({ hasFastFailover: true });
    state.createMs = null;
    const before = startWait(check);
    await clock.advance(10);
    const sentAt = readClocks(clock);
    await clock.advance(10);
    const after = startWait(check);
    await clock.advance(1200);
    state.heartbeat = sentAt;
    state.notFencedAt = sentAt;
    await clock.advance(200);
    expect([before.outcome, after.outcome]).toEqual(["open", null]);
  });

  test("evidence from before a suspend releases nothing, although the monotonic clock stood still", async () => {
    const { clock, state, check } = setUp({ hasFastFailover: true });
    state.createMs = null;
    state.heartbeat = readClocks(clock);
    clock.stepWall(60_000);
    const wait = startWait(check);
    await clock.advance(200);
    expect(wait.outcome).toBeNull();
  });

  test("a response outlasts as long an outage of the database as without it", async () => {
    const { clock, state, check } = setUp({ hasFastFailover: true });
    state.createMs = null;
    state.heartbeat = readClocks(clock);
    await clock.advance(1000);
    const wait = startWait(check);
    await clock.advance(VALID_MS + OWNERSHIP_CHECK_WAIT_MS - 1001);
    expect(wait.outcome).toBeNull();
    await clock.advance(200);
    expect(wait.outcome).toBe("unavailable");
  });
});

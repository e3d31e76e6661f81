import { expect, spyOn, test } from "bun:test";
import { NEVER_SENT, type SentAt, sentNow } from "../../src/lib/clock-reading.ts";
import { PicoError, unavailable } from "../../src/lib/errors.ts";
import { ANSWER_PROOF_MS, FENCE_DOUBT_MARGIN_MS } from "../../src/lib/limits.ts";
import { ANSWER_PROOF_WAIT_MS, AnswerProof } from "../../src/ownership/ownership-check.ts";
import { codeOf } from "../support/code-of.ts";
import { ManualClock, settled } from "../support/manual-clock.ts";

const LIMIT_MS = 5000;
const GOOD_MS = LIMIT_MS - FENCE_DOUBT_MARGIN_MS;

function setUp() {
  const clock = new ManualClock();
  const state = {
    heartbeat: null as SentAt | null,
    provenAt: NEVER_SENT,
    proofs: 0,
    /** How long the store takes for a segment; null: for ever. */
    createMs: 50 as number | null,
    /** What `prove` returns, where a test gives it. */
    shared: null as Promise<void> | null,
    failure: null as PicoError | null,
  };
  const proof = new AnswerProof({
    clock,
    failoverTimeoutMs: LIMIT_MS,
    lastHeartbeat: () => state.heartbeat,
    provenAt: () => state.provenAt,
    prove: () => {
      state.proofs += 1;
      if (state.shared !== null) return state.shared;
      if (state.failure !== null) return Promise.reject(state.failure);
      const { createMs } = state;
      if (createMs === null) return new Promise(() => {});
      const sentAt = sentNow(clock);
      return new Promise((resolve) => {
        clock.schedule(createMs, () => {
          state.provenAt = sentAt;
          resolve();
        });
      });
    },
  });
  return { clock, state, proof };
}

test("a heartbeat that was taken is good for the failover limit less a second, from before it was sent", async () => {
  const { clock, state, proof } = setUp();
  expect(proof.isOpen).toBe(false);
  state.heartbeat = sentNow(clock);
  await clock.advance(GOOD_MS - 1);
  expect(proof.isOpen).toBe(true);
  await settled(proof.whenOpen());
  await clock.advance(1);
  expect(proof.isOpen).toBe(false);
  expect(state.proofs).toBe(0);
});

test("a segment of the own WAL is good for a second, from before it was sent", async () => {
  const { clock, state, proof } = setUp();
  state.provenAt = sentNow(clock);
  await clock.advance(ANSWER_PROOF_MS - 1);
  expect(proof.isOpen).toBe(true);
  await clock.advance(1);
  expect(proof.isOpen).toBe(false);
});

test("what counts is the clock that moved more: a machine that slept does not know for how long by its monotonic one", () => {
  const { clock, state, proof } = setUp();
  state.heartbeat = sentNow(clock);
  state.provenAt = sentNow(clock);
  clock.stepWall(GOOD_MS);
  expect(proof.isOpen).toBe(false);
  state.heartbeat = sentNow(clock);
  clock.stepWall(-3_600_000);
  expect(proof.isOpen).toBe(true);
  clock.stall(GOOD_MS);
  expect(proof.isOpen).toBe(false);
});

test("without either a segment is sent, and who asks waits for it", async () => {
  const { clock, state, proof } = setUp();
  let isOpen = false;
  const asking = proof.whenOpen().then(() => {
    isOpen = true;
  });
  await clock.advance(49);
  expect(isOpen).toBe(false);
  await clock.advance(1);
  await asking;
  expect([isOpen, state.proofs]).toEqual([true, 1]);
});

test("a heartbeat that comes while a segment is on its way is as good", async () => {
  const { clock, state, proof } = setUp();
  state.createMs = null;
  const asking = proof.whenOpen();
  await clock.advance(1000);
  state.heartbeat = sentNow(clock);
  await clock.advance(200);
  await settled(asking);
});

test("a store that takes longer than a proof is good for gives none, and none at all ends the wait", async () => {
  for (const createMs of [ANSWER_PROOF_MS, null]) {
    const { clock, state, proof } = setUp();
    state.createMs = createMs;
    const refusal = codeOf(() => proof.whenOpen());
    let isOver = false;
    void refusal.then(() => {
      isOver = true;
    });
    await clock.advance(ANSWER_PROOF_WAIT_MS - 1);
    expect(isOver).toBe(false);
    await clock.advance(200);
    expect(await settled(refusal)).toBe("unavailable");
  }
});

test("a WAL that refuses ends the wait at once", async () => {
  const { state, proof } = setUp();
  state.failure = new PicoError("fenced_node", "number 7 is a tombstone");
  expect(await settled(codeOf(() => proof.whenOpen()))).toBe("unavailable");
  expect(state.proofs).toBe(1);
});

test("reads that wait while nothing answers leave nothing on the proof that they share", async () => {
  const { clock, state, proof } = setUp();
  const pending = new Promise<void>(() => {});
  const reactions = spyOn(pending, "then");
  state.shared = pending;
  const codes = Array.from({ length: 100 }, () => codeOf(() => proof.whenOpen()));
  await clock.advance(ANSWER_PROOF_WAIT_MS + 200);
  expect(new Set(await settled(Promise.all(codes)))).toEqual(new Set(["unavailable"]));
  expect(reactions).toHaveBeenCalledTimes(1);
});

test("a refusal that quotes another one says only once what to do", async () => {
  const { state, proof } = setUp();
  state.failure = unavailable("the node cannot take appends");
  await expect(proof.whenOpen()).rejects.toThrow(/: the node cannot take appends; try again$/);
});

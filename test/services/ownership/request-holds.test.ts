import { expect, test } from "bun:test";
import { type RegistrationName, sameRegistration } from "../../../src/domain/identity/registration.ts";
import { OWNER_SILENCE_MS } from "../../../src/domain/limits.ts";
import { unavailable } from "../../../src/lib/errors.ts";
import type { RegistrationEntry } from "../../../src/metadata/state/entries.ts";
import { OwnerDownError } from "../../../src/services/ownership/owner-down.ts";
import {
  HELD_REQUESTS_MAX,
  HOLD_CHECK_MS,
  HOLD_MS_MAX,
  RequestHolds,
  type RequestHoldsDeps,
  SILENCE_NOTICE_MS,
  WAKES_PER_TURN,
} from "../../../src/services/ownership/request-holds.ts";
import { ManualClock, quiet } from "../../support/manual-clock.ts";

const SELF = { nodeId: 1, nodeEpoch: 1 };
const OWNER = { nodeId: 2, nodeEpoch: 1 };
const LOST = new OwnerDownError("lost", OWNER, "lost");
const UNREACHABLE = new OwnerDownError("refused", OWNER, "unreachable");

function setUp(walKind: "object" | "local" = "object", failoverTimeoutMs = 5000) {
  const clock = new ManualClock();
  const entryOf = (name: RegistrationName) => ({
    name,
    state: "live" as RegistrationEntry["state"],
    wal: { kind: walKind, description: "wal" },
    failoverTimeoutMs,
  });
  const owner = entryOf(OWNER);
  const entries = [entryOf(SELF), owner];
  let onApplied = (): void => {};
  let silentSinceMs: number | null = null;
  const metadata = {
    registration: SELF,
    view: {
      registration: (name: RegistrationName) => entries.find((entry) => sameRegistration(entry.name, name)) ?? null,
      unendedRegistrations: () => entries.filter(({ state }) => state !== "ended"),
      changes: () => [{ kind: "registration", state: owner.state }],
    },
    onApplied: (listener: () => void) => {
      onApplied = listener;
    },
  } as unknown as RequestHoldsDeps["metadata"];
  const silentForMs = (name: RegistrationName): number =>
    sameRegistration(name, OWNER) && silentSinceMs !== null ? clock.monotonicMs() - silentSinceMs : 0;
  const holds = new RequestHolds({ clock, metadata, liveness: { silentForMs, isServing: () => true } });
  return {
    clock,
    holds,
    hold: (error: unknown, signal?: AbortSignal) => holds.begin(signal).untilServed(error),
    restartOwner: () => entries.push(entryOf({ ...OWNER, nodeEpoch: 2 })),
    setState: (state: RegistrationEntry["state"]) => {
      owner.state = state;
      onApplied();
    },
    setSilence: (silentMs: number | null) => {
      silentSinceMs = silentMs === null ? null : clock.monotonicMs() - silentMs;
    },
  };
}

test("a request that was refused is held through the fence, and goes on as soon as the registration ends", async () => {
  const { clock, holds, hold, setState, setSilence } = setUp();
  setSilence(0);
  const held = hold(UNREACHABLE);
  await clock.advance(5000);
  setState("fenced");
  await clock.advance(1550);
  expect(holds.count).toBe(1);
  setState("ended");
  expect(await held).toBe(true);
});

test("a request for a silent owner goes on when its heartbeats do", async () => {
  const { clock, holds, hold, setSilence } = setUp();
  setSilence(OWNER_SILENCE_MS);
  const held = hold(LOST);
  await clock.advance(500);
  expect(holds.count).toBe(1);
  setSilence(null);
  await clock.advance(HOLD_CHECK_MS);
  expect(await held).toBe(true);
});

test("an unreachable owner that keeps sending heartbeats delays only the first requests, which get one more attempt", async () => {
  const { clock, holds, hold } = setUp();
  const first = holds.begin();
  const held = first.untilServed(UNREACHABLE);
  await clock.advance(SILENCE_NOTICE_MS + HOLD_CHECK_MS);
  expect(await held).toBe(true);
  expect(await first.untilServed(UNREACHABLE)).toBe(false);
  expect(await hold(UNREACHABLE)).toBe(false);
});

test("once a recovery is overdue, its held requests fail, and later ones are not held", async () => {
  const { clock, hold, setState } = setUp();
  setState("fenced");
  const held = hold(LOST);
  await clock.advance(HOLD_MS_MAX + HOLD_CHECK_MS);
  expect(await held).toBe(false);
  expect(await hold(LOST)).toBe(false);
});

test("a node with a local WAL is waited for only once it has restarted", async () => {
  const { holds, hold, setState, setSilence, restartOwner } = setUp("local");
  expect(await hold(UNREACHABLE)).toBe(false);
  setSilence(OWNER_SILENCE_MS);
  expect(await hold(LOST)).toBe(false);
  restartOwner();
  setState("fenced");
  const held = hold(LOST);
  expect(holds.count).toBe(1);
  setState("ended");
  expect(await held).toBe(true);
});

test("no request is held while the fence is further away than a hold lasts", async () => {
  const { hold, setSilence } = setUp("object", 60_000);
  setSilence(OWNER_SILENCE_MS);
  expect(await hold(LOST)).toBe(false);
});

test("a disconnect ends one hold, and a stop ends all", async () => {
  const { holds, hold, setState } = setUp();
  setState("fenced");
  const client = new AbortController();
  const leaving = hold(LOST, client.signal);
  const staying = hold(LOST);
  client.abort();
  expect(await leaving).toBe(false);
  expect(holds.count).toBe(1);
  holds.stop();
  expect(await staying).toBe(false);
  expect(await hold(LOST)).toBe(false);
});

test("the number of held requests is limited", async () => {
  const { holds, hold, setState } = setUp();
  setState("fenced");
  const held = Array.from({ length: HELD_REQUESTS_MAX }, () => hold(LOST));
  expect(await hold(LOST)).toBe(false);
  setState("fenced");
  await quiet();
  expect(holds.count).toBe(HELD_REQUESTS_MAX);
  setState("ended");
  expect(new Set(await Promise.all(held))).toEqual(new Set([true]));
});

test("an error from a failover that is over gets one retry, and other errors none", async () => {
  const { holds, hold, setState } = setUp();
  setState("ended");
  const late = holds.begin();
  expect([await late.untilServed(LOST), await late.untilServed(LOST)]).toEqual([true, false]);
  expect(await hold(unavailable("the backlog is full"))).toBe(false);
});

test("many held requests go on in their order, a few in each turn of the event loop", async () => {
  const { hold, setState } = setUp();
  setState("fenced");
  const released = [];
  const held = Array.from({ length: 10 * WAKES_PER_TURN }, (_, at) => hold(LOST).then(() => released.push(at)));
  setState("ended");
  await new Promise((resolve) => setImmediate(resolve));
  expect(released.length).toBeWithin(WAKES_PER_TURN, 2 * WAKES_PER_TURN + 1);
  await Promise.all(held);
  expect(released).toEqual(held.map((_, at) => at));
});

test("all the waits of one request share one deadline", async () => {
  const { clock, holds, setState, setSilence } = setUp();
  const hold = holds.begin();
  setSilence(OWNER_SILENCE_MS);
  const first = hold.untilServed(LOST);
  await clock.advance(HOLD_MS_MAX - 1000);
  setSilence(null);
  await clock.advance(HOLD_CHECK_MS);
  expect(await first).toBe(true);
  setState("fenced");
  const second = hold.untilServed(LOST);
  await clock.advance(1000);
  expect(holds.count).toBe(0);
  expect(await second).toBe(false);
});

test("a request whose turn comes after its deadline goes on if the failover has ended", async () => {
  const { clock, hold, setState } = setUp();
  setState("fenced");
  const held = Array.from({ length: 2 * WAKES_PER_TURN }, () => hold(LOST));
  setState("ended");
  clock.stall(HOLD_MS_MAX);
  expect(new Set(await Promise.all(held))).toEqual(new Set([true]));
});

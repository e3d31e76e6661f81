import { expect, spyOn, test } from "bun:test";
import { PicoError } from "../../src/lib/errors.ts";
import { formatRegistration, type RegistrationName, sameRegistration } from "../../src/lib/identity/registration.ts";
import { HEARTBEAT_LOOK_MS, RECOVERY_RETRY_MS, RECOVERY_UNNAMED_MS } from "../../src/lib/limits.ts";
import type { Outcome } from "../../src/metadata/commands/command.ts";
import type { RecoveryNews } from "../../src/metadata/membership/heartbeat-monitor.ts";
import { Failover } from "../../src/ownership/failover.ts";
import { RECOVERY_STUCK_MS } from "../../src/ownership/failover-plan.ts";
import { RECOVERY_ATTEMPT_MS } from "../../src/ownership/limits.ts";
import { nodeName, registerCommand, StateFixture } from "../metadata/state-fixture.ts";
import { ManualClock } from "../support/manual-clock.ts";
import { noted as noteLog } from "../support/noted-log.ts";

const SELF = nodeName(1);
const SECOND = nodeName(2);
const THIRD = nodeName(3);

/** A failover whose fences and recoveries are the test's to settle. */
function setUp(self = SELF) {
  const clock = new ManualClock();
  const fixture = new StateFixture();
  for (const name of [SELF, SECOND, THIRD]) fixture.batch(name, [registerCommand(name)]);
  const silent: RegistrationName[] = [];
  const fences: { readonly victim: RegistrationName; readonly counter: number }[] = [];
  const recoveries: {
    readonly victim: string;
    readonly signal: AbortSignal;
    readonly onProgress: () => void;
    readonly end: () => void;
    readonly fail: (error: Error) => void;
  }[] = [];
  const told: string[][] = [];
  const fatal: unknown[] = [];
  const noted = noteLog();
  const state = {
    /** What the database makes of a fence. */
    fence: (victim: RegistrationName): Promise<Outcome> => Promise.resolve(fixture.batch(SELF, [{ type: "fence", victim }])[0] as Outcome),
    news: null as RecoveryNews | null,
  };
  const failover = new Failover({
    clock,
    log: noted.log,
    view: fixture.state,
    self: () => self,
    watch: () => ({
      node: (name) => {
        const stillMs = silent.some((other) => sameRegistration(other, name)) ? 5000 : 0;
        return {
          counter: 7,
          movedMs: 0,
          sinceMs: 0,
          stillMs,
          neededMs: 5000,
          registration: name,
          appliedIndex: 0,
          recovering: null,
          load: "",
        };
      },
      recovery: () => state.news,
    }),
    catchUp: async () => {},
    prepareFor: () => {},
    fence: async (victim, counter) => {
      fences.push({ victim, counter });
      const outcome = await state.fence(victim);
      // As the node does for each fence that is applied.
      if (outcome.applied) failover.wake();
      return outcome;
    },
    recover: (victim, self, { signal, onProgress }) => {
      const { promise, resolve, reject } = Promise.withResolvers<Record<string, number>>();
      const end = () => {
        fixture.batch(self, [{ type: "end", victim, lastNumber: 0, heir: self }]);
        resolve({ segments: 3 });
      };
      signal.addEventListener("abort", () => reject(new PicoError("unavailable", "broken off")));
      recoveries.push({ victim: formatRegistration(victim), signal, onProgress, end, fail: reject });
      return promise;
    },
    tell: (victims) => told.push(victims.map(formatRegistration)),
    onFatal: (error) => fatal.push(error),
  });
  return { clock, fixture, silent, fences, recoveries, told, fatal, noted, state, failover };
}

test("a silent node is fenced once, by its counter, recovered, and named meanwhile", async () => {
  const { clock, silent, fences, recoveries, told, failover, fixture } = setUp();
  failover.start();
  await clock.advance(HEARTBEAT_LOOK_MS);
  expect(fences).toEqual([]);
  silent.push(SECOND);
  failover.wake();
  await clock.advance(0);
  expect(fences).toEqual([{ victim: SECOND, counter: 7 }]);
  expect(recoveries.map(({ victim }) => victim)).toEqual(["2@1"]);
  expect([told.at(-1), failover.recovering]).toEqual([["2@1"], [SECOND]]);
  await clock.advance(10_000);
  expect([fences.length, recoveries.length]).toEqual([1, 1]);
  recoveries[0]?.end();
  await clock.advance(0);
  expect([told.at(-1), fixture.state.registration(SECOND)?.state]).toEqual([[], "ended"]);
  await clock.advance(10_000);
  expect([fences.length, recoveries.length]).toEqual([1, 1]);
  await failover.stop();
});

test("a fence whose answer is awaited is not proposed again; one that was refused is, for as long as the node is silent", async () => {
  const { clock, silent, fences, recoveries, state, failover } = setUp();
  const answer = Promise.withResolvers<Outcome>();
  state.fence = () => answer.promise;
  silent.push(SECOND);
  failover.start();
  await clock.advance(5000);
  expect(fences).toHaveLength(1);
  answer.resolve({ applied: false, code: "node_alive", facts: {} });
  await clock.advance(HEARTBEAT_LOOK_MS);
  expect(fences.length).toBeGreaterThan(1);
  expect(recoveries).toEqual([]);
  silent.pop();
  await clock.advance(HEARTBEAT_LOOK_MS);
  const proposed = fences.length;
  await clock.advance(5000);
  expect(fences).toHaveLength(proposed);
  await failover.stop();
});

test("several victims are fenced at once, and recovered beside each other", async () => {
  const { clock, silent, fences, recoveries, told, failover } = setUp();
  silent.push(SECOND, THIRD);
  failover.start();
  await clock.advance(0);
  expect(fences.map(({ victim }) => victim)).toEqual([SECOND, THIRD]);
  expect(recoveries.map(({ victim }) => victim)).toEqual(["2@1", "3@1"]);
  const before = told.length;
  await clock.advance(2000);
  // So that heartbeats, which name one each, come often enough for both.
  expect(told.length).toBeGreaterThan(before + 2);
  for (const { end } of recoveries) end();
  await clock.advance(0);
  expect(failover.recovering).toEqual([]);
  await failover.stop();
});

test("a recovery that fails is tried again after a while, and the log tells it once", async () => {
  const { clock, silent, recoveries, noted, failover } = setUp();
  silent.push(SECOND);
  failover.start();
  await clock.advance(0);
  for (let attempt = 1; attempt <= 3; attempt++) {
    expect(recoveries).toHaveLength(attempt);
    recoveries.at(-1)?.fail(new PicoError("storage_failed", "the bucket is away"));
    await clock.advance(RECOVERY_RETRY_MS - 1000);
    expect(recoveries).toHaveLength(attempt);
    await clock.advance(2000);
  }
  const told = noted.lines.filter(({ text }) => text.includes("could not be recovered"));
  expect(told).toHaveLength(1);
  await failover.stop();
});

test("what a failed recovery has still under way ends with it, and sets no timer any more", async () => {
  const { clock, silent, recoveries, failover } = setUp();
  silent.push(SECOND);
  failover.start();
  await clock.advance(0);
  const [recovery] = recoveries;
  recovery?.fail(new PicoError("storage_failed", "one of many reads"));
  await clock.advance(0);
  expect(recovery?.signal.aborted).toBe(true);
  const { timerCount } = clock;
  recovery?.onProgress();
  expect(clock.timerCount).toBe(timerCount);
  await failover.stop();
});

test("one that gets on is not broken off, however long it takes", async () => {
  const { clock, silent, recoveries, failover } = setUp();
  silent.push(SECOND);
  failover.start();
  for (let times = 0; times < 5; times++) {
    await clock.advance(RECOVERY_ATTEMPT_MS - 1000);
    recoveries[0]?.onProgress();
  }
  expect([recoveries.length, recoveries[0]?.signal.aborted]).toEqual([1, false]);
  await failover.stop();
});

test("one that a slow node goes on with is left to it, and begun again when that is not heard of any more", async () => {
  const { clock, silent, recoveries, noted, state, failover } = setUp(THIRD);
  silent.push(SECOND);
  failover.start();
  await clock.advance(HEARTBEAT_LOOK_MS);
  state.news = { seenMs: clock.monotonicMs(), by: SELF };
  await clock.advance(RECOVERY_UNNAMED_MS);
  expect(recoveries).toHaveLength(1);
  await clock.advance(HEARTBEAT_LOOK_MS);
  state.news = { seenMs: clock.monotonicMs(), by: SELF };
  await clock.advance(HEARTBEAT_LOOK_MS);
  expect([recoveries[0]?.signal.aborted, failover.recovering]).toEqual([true, []]);
  expect(noted.lines.map(({ text }) => text)).toContain("info: another node is at the recovery of a fenced node, which is left to it");
  expect(recoveries).toHaveLength(1);
  await clock.advance(RECOVERY_UNNAMED_MS);
  expect(recoveries).toHaveLength(2);
  await failover.stop();
});

test("one that another node goes on with is stuck only when nothing of it was committed for a minute", async () => {
  const { clock, fixture, silent, recoveries, state, failover } = setUp(THIRD);
  const goOn = async (ms: number) => {
    for (let passedMs = 0; passedMs < ms; passedMs += 1000) {
      state.news = { seenMs: clock.monotonicMs(), by: SELF };
      await clock.advance(1000);
    }
  };
  silent.push(SECOND);
  failover.start();
  await goOn(RECOVERY_STUCK_MS - 2000);
  fixture.batch(SELF, [{ type: "commit", wal: SECOND, from: 0, to: 5, objects: [], closedStreams: [] }]);
  await goOn(RECOVERY_STUCK_MS - 2000);
  expect(recoveries).toHaveLength(0);
  await goOn(4000);
  expect(recoveries).toHaveLength(1);
  // It has got further than the other one, which still says that it is at it: it does not give way.
  fixture.batch(THIRD, [{ type: "commit", wal: SECOND, from: 5, to: 6, objects: [], closedStreams: [] }]);
  await goOn(4000);
  expect(recoveries[0]?.signal.aborted).toBe(false);
  await failover.stop();
});

test("one that takes too long without getting on is broken off, so that others have their turn, and the log says why", async () => {
  const { clock, silent, recoveries, noted, failover } = setUp();
  silent.push(SECOND);
  failover.start();
  await clock.advance(RECOVERY_ATTEMPT_MS - 1000);
  expect(recoveries[0]?.signal.aborted).toBe(false);
  await clock.advance(1000);
  expect([recoveries[0]?.signal.aborted, failover.recovering]).toEqual([true, []]);
  expect(noted.lines.at(-1)?.text).toContain(
    `nothing more of its write-ahead log was read or uploaded for ${RECOVERY_ATTEMPT_MS / 1000} s`,
  );
  await failover.stop();
});

test("where another node was faster nothing has failed", async () => {
  const { clock, fixture, silent, recoveries, noted, fatal, failover } = setUp();
  silent.push(SECOND);
  failover.start();
  await clock.advance(0);
  fixture.batch(THIRD, [{ type: "end", victim: SECOND, lastNumber: 0, heir: THIRD }]);
  recoveries[0]?.fail(new PicoError("corrupt", "segments are missing, for they were trimmed"));
  await clock.advance(60_000);
  expect(recoveries).toHaveLength(1);
  expect(noted.lines.map(({ text }) => text).filter((text) => text.startsWith("warn"))).toEqual([
    "warn: a node was silent and is fenced: its streams are recovered",
  ]);
  expect(noted.lines.map(({ text }) => text)).toContain("info: another node has recovered a fenced node");
  expect(fatal).toEqual([]);
  await failover.stop();
});

test("a recovery whose commit came second begins again as soon as the faster node is not heard of", async () => {
  const { clock, fixture, silent, recoveries, state, failover } = setUp();
  silent.push(SECOND);
  failover.start();
  await clock.advance(0);
  fixture.batch(THIRD, [{ type: "commit", wal: SECOND, from: 0, to: 5, objects: [], closedStreams: [] }]);
  state.news = { seenMs: clock.monotonicMs(), by: THIRD };
  recoveries[0]?.fail(new PicoError("fenced_node", "the commit was refused"));
  await clock.advance(RECOVERY_UNNAMED_MS - 1);
  expect(recoveries).toHaveLength(1);
  await clock.advance(HEARTBEAT_LOOK_MS + 1);
  expect(recoveries).toHaveLength(2);
  // Refused although nobody has got on: a failure like any other.
  recoveries[1]?.fail(new PicoError("fenced_node", "the commit was refused"));
  await clock.advance(RECOVERY_RETRY_MS - 1000);
  expect(recoveries).toHaveLength(2);
  await failover.stop();
});

test("a stop breaks off what is under way, and begins nothing more", async () => {
  const { clock, silent, recoveries, fences, failover } = setUp();
  silent.push(SECOND);
  failover.start();
  await clock.advance(0);
  await failover.stop();
  expect(recoveries[0]?.signal.aborted).toBe(true);
  silent.push(THIRD);
  failover.wake();
  await clock.advance(10_000);
  expect([fences.length, recoveries.length, clock.timerCount]).toEqual([1, 1, 0]);
});

test("lives that have ended are not looked at again, however many there were", async () => {
  const { clock, fixture, silent, fences, failover } = setUp();
  const walks = spyOn(fixture.state, "registrations");
  silent.push(SECOND);
  failover.start();
  await clock.advance(5000);
  expect(fences).toEqual([{ victim: SECOND, counter: 7 }]);
  expect(walks).not.toHaveBeenCalled();
  await failover.stop();
});

test("a silent node whose WAL is out of reach is told of once, and once when it is heard of again", async () => {
  const { clock, fixture, silent, fences, noted, failover } = setUp();
  const local = nodeName(4);
  fixture.batch(local, [{ ...registerCommand(local), wal: { kind: "local", description: "disk" } }]);
  silent.push(local);
  failover.start();
  await clock.advance(5000);
  silent.pop();
  await clock.advance(5000);
  expect(fences).toEqual([]);
  expect(noted.lines.map(({ text }) => text)).toEqual([
    "warn: a node is silent, and this one cannot take its WAL over: its streams are unavailable until it is back",
    "info: a node that was silent is heard of again",
  ]);
  await failover.stop();
});

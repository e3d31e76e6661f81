import { expect, spyOn, test } from "bun:test";
import { formatRegistration, type RegistrationName, sameRegistration } from "../../../src/domain/identity/registration.ts";
import { HEARTBEAT_POLL_MS, RECOVERY_RETRY_MS, RECOVERY_UNCLAIMED_MS } from "../../../src/domain/limits.ts";
import { PicoError } from "../../../src/lib/errors.ts";
import type { Outcome } from "../../../src/metadata/commands/command.ts";
import type { RecoveryReport } from "../../../src/metadata/membership/heartbeat-monitor.ts";
import { decodeLoad } from "../../../src/metadata/membership/heartbeat-payload.ts";
import { Failover } from "../../../src/services/ownership/failover.ts";
import { RECOVERY_STUCK_MS } from "../../../src/services/ownership/failover-plan.ts";
import { RECOVERY_ATTEMPT_MS } from "../../../src/services/ownership/recovery-attempt.ts";
import { nodeName, registerCommand, StateFixture } from "../../metadata/state-fixture.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { noted as noteLog } from "../../support/noted-log.ts";

const SELF = nodeName(1);
const SECOND = nodeName(2);
const THIRD = nodeName(3);

/** Creates a `Failover` whose fences and recoveries are settled by the test. */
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
  const reported: string[][] = [];
  const fatal: unknown[] = [];
  const noted = noteLog();
  const state = {
    /** The database's result for a fence. */
    fence: (victim: RegistrationName): Promise<Outcome> => Promise.resolve(fixture.batch(SELF, [{ type: "fence", victim }])[0] as Outcome),
    report: null as RecoveryReport | null,
  };
  const failover = new Failover({
    clock,
    log: noted.log,
    view: fixture.state,
    self: () => self,
    isUnreachable: () => false,
    memoryShortageOf: () => 0,
    isStoreFailing: () => false,
    zoneOf: () => null,
    monitor: () => ({
      node: (name) => {
        const stillMs = silent.some((other) => sameRegistration(other, name)) ? 5000 : 0;
        return {
          counter: 7,
          changedMs: 0,
          sinceMs: 0,
          stalledMs: stillMs,
          thresholdMs: 5000,
          registration: name,
          appliedIndex: 0,
          recovering: null,
          load: "",
          reported: decodeLoad(""),
        };
      },
      recovery: () => state.report,
    }),
    catchUp: async () => {},
    prepareFor: () => {},
    fence: async (victim, counter) => {
      fences.push({ victim, counter });
      const outcome = await state.fence(victim);
      // The node does the same for each applied fence.
      if (outcome.applied) failover.wake();
      return outcome;
    },
    recover: (victim, self, { signal, onProgress }) => {
      const { promise, resolve, reject } = Promise.withResolvers<Record<string, number>>();
      const end = () => {
        fixture.batch(self, [{ type: "end", victim, lastNumber: 0, successor: self }]);
        resolve({ segments: 3 });
      };
      signal.addEventListener("abort", () => reject(new PicoError("unavailable", "aborted")));
      recoveries.push({ victim: formatRegistration(victim), signal, onProgress, end, fail: reject });
      return promise;
    },
    reportRecovering: (victims) => reported.push(victims.map(formatRegistration)),
    onFatal: (error) => fatal.push(error),
  });
  return { clock, fixture, silent, fences, recoveries, reported, fatal, noted, state, failover };
}

test("a silent node is fenced once with its counter, recovered, and reported during the recovery", async () => {
  const { clock, silent, fences, recoveries, reported, failover, fixture } = setUp();
  failover.start();
  await clock.advance(HEARTBEAT_POLL_MS);
  expect(fences).toEqual([]);
  silent.push(SECOND);
  failover.wake();
  await clock.advance(0);
  expect(fences).toEqual([{ victim: SECOND, counter: 7 }]);
  expect(recoveries.map(({ victim }) => victim)).toEqual(["2@1"]);
  expect([reported.at(-1), failover.recovering]).toEqual([["2@1"], [SECOND]]);
  await clock.advance(10_000);
  expect([fences.length, recoveries.length]).toEqual([1, 1]);
  recoveries[0]?.end();
  await clock.advance(0);
  expect([reported.at(-1), fixture.state.registration(SECOND)?.state]).toEqual([[], "ended"]);
  await clock.advance(10_000);
  expect([fences.length, recoveries.length]).toEqual([1, 1]);
  await failover.stop();
});

test("a pending fence is not proposed again, and a rejected one is retried while the node stays silent", async () => {
  const { clock, silent, fences, recoveries, state, failover } = setUp();
  const result = Promise.withResolvers<Outcome>();
  state.fence = () => result.promise;
  silent.push(SECOND);
  failover.start();
  await clock.advance(5000);
  expect(fences).toHaveLength(1);
  result.resolve({ applied: false, code: "node_alive", details: {} });
  await clock.advance(HEARTBEAT_POLL_MS);
  expect(fences.length).toBeGreaterThan(1);
  expect(recoveries).toEqual([]);
  silent.pop();
  await clock.advance(HEARTBEAT_POLL_MS);
  const proposed = fences.length;
  await clock.advance(5000);
  expect(fences).toHaveLength(proposed);
  await failover.stop();
});

test("several victims are fenced together and recovered concurrently", async () => {
  const { clock, silent, fences, recoveries, reported, failover } = setUp();
  silent.push(SECOND, THIRD);
  failover.start();
  await clock.advance(0);
  expect(fences.map(({ victim }) => victim)).toEqual([SECOND, THIRD]);
  expect(recoveries.map(({ victim }) => victim)).toEqual(["2@1", "3@1"]);
  const before = reported.length;
  await clock.advance(2000);
  // Each heartbeat reports one recovery, so extra heartbeats are needed to cover both.
  expect(reported.length).toBeGreaterThan(before + 2);
  for (const { end } of recoveries) end();
  await clock.advance(0);
  expect(failover.recovering).toEqual([]);
  await failover.stop();
});

test("a failed recovery is retried after a delay and logged once", async () => {
  const { clock, silent, recoveries, noted, failover } = setUp();
  silent.push(SECOND);
  failover.start();
  await clock.advance(0);
  for (let attempt = 1; attempt <= 3; attempt++) {
    expect(recoveries).toHaveLength(attempt);
    recoveries.at(-1)?.fail(new PicoError("storage_failed", "the bucket is down"));
    await clock.advance(RECOVERY_RETRY_MS - 1000);
    expect(recoveries).toHaveLength(attempt);
    await clock.advance(2000);
  }
  const reported = noted.lines.filter(({ text }) => text.includes("failed to recover"));
  expect(reported).toHaveLength(1);
  await failover.stop();
});

test("a failed recovery aborts its in-flight work and sets no further timers", async () => {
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

test("a recovery that makes progress is not aborted, however long it takes", async () => {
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

test("a recovery yields to a slow peer that reports it again, and restarts if the reports stop", async () => {
  const { clock, silent, recoveries, noted, state, failover } = setUp(THIRD);
  silent.push(SECOND);
  failover.start();
  await clock.advance(HEARTBEAT_POLL_MS);
  state.report = { seenMs: clock.monotonicMs(), by: SELF };
  await clock.advance(RECOVERY_UNCLAIMED_MS);
  expect(recoveries).toHaveLength(1);
  await clock.advance(HEARTBEAT_POLL_MS);
  state.report = { seenMs: clock.monotonicMs(), by: SELF };
  await clock.advance(HEARTBEAT_POLL_MS);
  expect([recoveries[0]?.signal.aborted, failover.recovering]).toEqual([true, []]);
  expect(noted.lines.map(({ text }) => text)).toContain("info: skipping recovery: another node is already recovering the fenced node");
  expect(recoveries).toHaveLength(1);
  await clock.advance(RECOVERY_UNCLAIMED_MS);
  expect(recoveries).toHaveLength(2);
  await failover.stop();
});

test("a peer's recovery counts as stuck only after a minute without a commit", async () => {
  const { clock, fixture, silent, recoveries, state, failover } = setUp(THIRD);
  const keepReporting = async (ms: number) => {
    for (let passedMs = 0; passedMs < ms; passedMs += 1000) {
      state.report = { seenMs: clock.monotonicMs(), by: SELF };
      await clock.advance(1000);
    }
  };
  silent.push(SECOND);
  failover.start();
  await keepReporting(RECOVERY_STUCK_MS - 2000);
  fixture.batch(SELF, [{ type: "commit", wal: SECOND, from: 0, to: 5, objects: [], closedStreams: [] }]);
  await keepReporting(RECOVERY_STUCK_MS - 2000);
  expect(recoveries).toHaveLength(0);
  await keepReporting(4000);
  expect(recoveries).toHaveLength(1);
  // This node has overtaken the peer, so it does not yield although the peer still reports the recovery.
  fixture.batch(THIRD, [{ type: "commit", wal: SECOND, from: 5, to: 6, objects: [], closedStreams: [] }]);
  await keepReporting(4000);
  expect(recoveries[0]?.signal.aborted).toBe(false);
  await failover.stop();
});

test("a recovery that makes no progress for too long is aborted, and the reason is logged", async () => {
  const { clock, silent, recoveries, noted, failover } = setUp();
  silent.push(SECOND);
  failover.start();
  await clock.advance(RECOVERY_ATTEMPT_MS - 1000);
  expect(recoveries[0]?.signal.aborted).toBe(false);
  await clock.advance(1000);
  expect([recoveries[0]?.signal.aborted, failover.recovering]).toEqual([true, []]);
  expect(noted.lines.at(-1)?.text).toContain(`no part of the write-ahead log was read or uploaded for ${RECOVERY_ATTEMPT_MS / 1000} s`);
  await failover.stop();
});

test("losing the race to another recovering node is not logged as a failure", async () => {
  const { clock, fixture, silent, recoveries, noted, fatal, failover } = setUp();
  silent.push(SECOND);
  failover.start();
  await clock.advance(0);
  fixture.batch(THIRD, [{ type: "end", victim: SECOND, lastNumber: 0, successor: THIRD }]);
  recoveries[0]?.fail(new PicoError("corrupt", "segments are missing, for they were trimmed"));
  await clock.advance(60_000);
  expect(recoveries).toHaveLength(1);
  expect(noted.lines.map(({ text }) => text).filter((text) => text.startsWith("warn"))).toEqual([
    "warn: fenced a silent node; its streams will be recovered",
  ]);
  expect(noted.lines.map(({ text }) => text)).toContain("info: another node has recovered a fenced node");
  expect(fatal).toEqual([]);
  await failover.stop();
});

test("a recovery that lost a commit race restarts as soon as the faster node stops reporting", async () => {
  const { clock, fixture, silent, recoveries, state, failover } = setUp();
  silent.push(SECOND);
  failover.start();
  await clock.advance(0);
  fixture.batch(THIRD, [{ type: "commit", wal: SECOND, from: 0, to: 5, objects: [], closedStreams: [] }]);
  state.report = { seenMs: clock.monotonicMs(), by: THIRD };
  recoveries[0]?.fail(new PicoError("fenced_node", "the commit was rejected"));
  await clock.advance(RECOVERY_UNCLAIMED_MS - 1);
  expect(recoveries).toHaveLength(1);
  await clock.advance(HEARTBEAT_POLL_MS + 1);
  expect(recoveries).toHaveLength(2);
  // A rejection without progress by another node is an ordinary failure.
  recoveries[1]?.fail(new PicoError("fenced_node", "the commit was rejected"));
  await clock.advance(RECOVERY_RETRY_MS - 1000);
  expect(recoveries).toHaveLength(2);
  await failover.stop();
});

test("stopping aborts running recoveries and starts nothing new", async () => {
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

test("failover does not iterate over ended registrations", async () => {
  const { clock, fixture, silent, fences, failover } = setUp();
  const walks = spyOn(fixture.state, "registrations");
  silent.push(SECOND);
  failover.start();
  await clock.advance(5000);
  expect(fences).toEqual([{ victim: SECOND, counter: 7 }]);
  expect(walks).not.toHaveBeenCalled();
  await failover.stop();
});

test("a silent node with an unreachable WAL is logged once, and again when it returns", async () => {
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
    "warn: cannot take over the WAL of a silent node; its streams are unavailable until it returns",
    "info: silent node is sending heartbeats again",
  ]);
  await failover.stop();
});

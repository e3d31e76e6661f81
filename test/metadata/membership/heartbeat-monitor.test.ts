import { expect, test } from "bun:test";
import type { RegistrationName } from "../../../src/domain/identity/registration.ts";
import type { Heartbeat } from "../../../src/io/sql/sql-store.ts";
import { HeartbeatMonitor } from "../../../src/metadata/membership/heartbeat-monitor.ts";
import { codeOf } from "../../support/code-of.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { MemoryDatabase, MemorySqlStore } from "../memory-sql-store.ts";
import { nodeName, registerCommand, StateFixture } from "../state-fixture.ts";

const SELF = nodeName(1);
const SECOND = nodeName(2);
const THIRD = nodeName(3);

function setUp(names: readonly RegistrationName[] = [SELF, SECOND, THIRD], self = SELF) {
  const clock = new ManualClock();
  const fixture = new StateFixture();
  for (const name of names) fixture.batch(name, [registerCommand(name)]);
  const database = new MemoryDatabase(clock);
  database.statements.open("0".repeat(32));
  const store = new MemorySqlStore(database);
  const sender = { succeededSinceMs: 0 as number | null, lastSuccess: { monotonicMs: 0, wallMs: 0 } };
  let polls = 0;
  const monitor = new HeartbeatMonitor({ self, store, reader: store, clock, view: fixture.state, sender, onPolled: () => polls++ });
  const counters = new Map<RegistrationName, number>();
  const beat = (registration: RegistrationName, changes: Partial<Heartbeat> = {}) => {
    const counter = (counters.get(registration) ?? 0) + 1;
    counters.set(registration, counter);
    database.statements.heartbeat({ registration, counter, appliedIndex: 1, recovering: null, load: "{}", ...changes });
  };
  /** Advances half a second, records a successful heartbeat from this node, and polls. */
  const poll = async () => {
    await clock.advance(500);
    sender.lastSuccess = { monotonicMs: clock.monotonicMs(), wallMs: clock.nowMs() };
    await monitor.poll();
  };
  return { clock, fixture, database, store, sender, monitor, beat, poll, pollCount: () => polls };
}

test("a single node checks once for leftover heartbeat rows and then stops querying", async () => {
  const { store, monitor, poll, pollCount } = setUp([SELF]);
  for (let times = 0; times < 3; times++) await poll();
  expect([store.calls, [...monitor.nodes()], pollCount()]).toEqual([["readHeartbeats"], [], 3]);
});

test("a single node deletes the heartbeat rows of its previous incarnations once they have ended", async () => {
  const [first, second] = [nodeName(1, 1), nodeName(1, 2)];
  const self = nodeName(1, 3);
  const { fixture, database, store, beat, poll } = setUp([first], self);
  const rows = () => database.statements.readHeartbeats().map(({ registration }) => registration);
  beat(first);
  fixture.batch(second, [registerCommand(second, 1), { type: "end", victim: first, lastNumber: 0, successor: second }]);
  beat(second);
  fixture.batch(self, [registerCommand(self, 2)]);
  beat(self);
  await poll();
  fixture.batch(self, [{ type: "end", victim: second, lastNumber: 0, successor: self }]);
  for (let times = 0; times < 4; times++) await poll();
  expect(rows()).toEqual([self]);
  store.calls.length = 0;
  await poll();
  expect(store.calls).toEqual([]);
});

test.each([
  ['{"isServing":true,"takesStreams":true}', true, true],
  ['{"isServing":true,"takesStreams":false}', true, false],
  ['{"isServing":false,"takesStreams":true}', false, false],
  // Older builds report fewer fields.
  ['{"isServing":true}', true, true],
  ["{}", true, true],
])("a node that reports %s has isServing %p and takesStreams %p", async (load, isServing, takesStreams) => {
  const { monitor, beat, poll } = setUp();
  beat(SECOND, { load });
  await poll();
  expect([monitor.isServing(SECOND), monitor.takesStreams(SECOND)]).toEqual([isServing, takesStreams]);
  expect([monitor.isServing(THIRD), monitor.takesStreams(THIRD)]).toEqual([false, false]);
});

test("the monitor reports each live peer's silence, load and current recovery", async () => {
  const { monitor, beat, poll } = setUp();
  for (let times = 0; times < 4; times++) {
    beat(SECOND, { load: '{"streams":3}', recovering: THIRD, appliedIndex: 5 });
    await poll();
  }
  expect(monitor.node(SECOND)).toMatchObject({ counter: 4, load: '{"streams":3}', recovering: THIRD, appliedIndex: 5, stalledMs: 0 });
  expect(monitor.node(THIRD)).toMatchObject({ counter: 0, load: "", recovering: null, stalledMs: 1500 });
  expect([monitor.silentForMs(SECOND), monitor.silentForMs(THIRD), monitor.silentForMs(nodeName(4))]).toEqual([0, 1500, 0]);
  expect([...monitor.nodes()].map(({ registration }) => registration)).toEqual([SECOND, THIRD]);
});

test("no peer counts as silent while polls fail or are overdue, and unobserved time is not counted", async () => {
  const { clock, store, monitor, poll } = setUp();
  for (let times = 0; times < 6; times++) await poll();
  expect(monitor.silentForMs(SECOND)).toBe(2500);
  store.faultOf = () => "refuse";
  expect(await codeOf(poll)).toBe("database_failed");
  expect(monitor.silentForMs(SECOND)).toBe(0);
  store.faultOf = () => null;
  for (let times = 0; times < 3; times++) await poll();
  // Measured from the failed poll, which was not slow.
  expect(monitor.silentForMs(SECOND)).toBe(1500);
  await clock.advance(2000);
  expect(monitor.silentForMs(SECOND)).toBe(0);
});

test("a poll that takes long to fail counts as a slow poll", async () => {
  const { clock, store, monitor, poll } = setUp();
  await poll();
  await poll();
  store.faultOf = () => {
    clock.stall(4000);
    return "refuse";
  };
  expect(await codeOf(poll)).toBe("database_failed");
  store.faultOf = () => null;
  await poll();
  expect(monitor.node(SECOND)).toMatchObject({ stalledMs: 0, thresholdMs: 2 * 4500 });
});

test("only fresh heartbeats count as recovery reports, not a row left by a dead node", async () => {
  const { clock, fixture, monitor, beat, poll } = setUp();
  fixture.batch(SELF, [{ type: "fence", victim: THIRD }]);
  await poll();
  expect(monitor.recovery(THIRD)).toBeNull();
  beat(SECOND, { recovering: THIRD });
  await poll();
  const namedMs = clock.monotonicMs();
  expect(monitor.recovery(THIRD)).toEqual({ seenMs: namedMs, by: SECOND });
  for (let times = 0; times < 5; times++) await poll();
  expect(monitor.recovery(THIRD)).toEqual({ seenMs: namedMs, by: SECOND });
  expect(monitor.node(THIRD)).toBeNull();
  beat(SECOND);
  await poll();
  expect(monitor.recovery(THIRD)).toEqual({ seenMs: namedMs, by: SECOND });
  fixture.batch(SELF, [{ type: "end", victim: THIRD, lastNumber: 0, successor: SELF }]);
  await poll();
  expect(monitor.recovery(THIRD)).toBeNull();
});

test("an ended registration's heartbeat row is deleted only after the node registers again", async () => {
  const { fixture, database, beat, poll } = setUp();
  const rows = () => database.statements.readHeartbeats().map(({ registration }) => registration);
  beat(SECOND);
  beat(THIRD);
  fixture.batch(SELF, [{ type: "fence", victim: THIRD }]);
  await poll();
  fixture.batch(SELF, [{ type: "end", victim: THIRD, lastNumber: 0, successor: SELF }]);
  await poll();
  expect(rows()).toEqual([SECOND, THIRD]);
  const later = nodeName(3, 2);
  fixture.batch(later, [registerCommand(later, 1)]);
  beat(later);
  await poll();
  expect(rows()).toEqual([SECOND, later]);
});

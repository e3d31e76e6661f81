import { expect, test } from "bun:test";
import type { RegistrationName } from "../../../src/lib/identity/registration.ts";
import { HeartbeatWatch } from "../../../src/metadata/membership/heartbeat-monitor.ts";
import type { Heartbeat } from "../../../src/sql/sql-store.ts";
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
  const sender = { takenSinceMs: 0 as number | null, lastSuccess: { monotonicMs: 0, wallMs: 0 } };
  let looked = 0;
  const watch = new HeartbeatWatch({ self, store, clock, view: fixture.state, sender, onLooked: () => looked++ });
  const counters = new Map<RegistrationName, number>();
  const beat = (registration: RegistrationName, changes: Partial<Heartbeat> = {}) => {
    const counter = (counters.get(registration) ?? 0) + 1;
    counters.set(registration, counter);
    database.statements.heartbeat({ registration, counter, appliedIndex: 1, recovering: null, load: "{}", ...changes });
  };
  /** Half a second with a heartbeat of our own, and a look. */
  const look = async () => {
    await clock.advance(500);
    sender.lastSuccess = { monotonicMs: clock.monotonicMs(), wallMs: clock.nowMs() };
    await watch.look();
  };
  return { clock, fixture, database, store, sender, watch, beat, look, lookedCount: () => looked };
}

test("a lone node asks the database once what crashes have left, then nothing", async () => {
  const { store, watch, look, lookedCount } = setUp([SELF]);
  for (let times = 0; times < 3; times++) await look();
  expect([store.calls, [...watch.nodes()], lookedCount()]).toEqual([["readHeartbeats"], [], 3]);
});

test("a lone node removes the rows of its former lives, once these have ended", async () => {
  const [first, second] = [nodeName(1, 1), nodeName(1, 2)];
  const self = nodeName(1, 3);
  const { fixture, database, store, beat, look } = setUp([first], self);
  const rows = () => database.statements.readHeartbeats().map(({ registration }) => registration);
  beat(first);
  fixture.batch(second, [registerCommand(second, 1), { type: "end", victim: first, lastNumber: 0, heir: second }]);
  beat(second);
  fixture.batch(self, [registerCommand(self, 2)]);
  beat(self);
  await look();
  fixture.batch(self, [{ type: "end", victim: second, lastNumber: 0, heir: self }]);
  for (let times = 0; times < 4; times++) await look();
  expect(rows()).toEqual([self]);
  store.calls.length = 0;
  await look();
  expect(store.calls).toEqual([]);
});

test.each([
  ['{"isServing":true,"takesStreams":true}', true, true],
  ['{"isServing":true,"takesStreams":false}', true, false],
  ['{"isServing":false,"takesStreams":true}', false, false],
  // Older programs tell less.
  ['{"isServing":true}', true, true],
  ["{}", true, true],
])("a node that tells %s serves: %p, and takes streams: %p", async (load, isServing, takesStreams) => {
  const { watch, beat, look } = setUp();
  beat(SECOND, { load });
  await look();
  expect([watch.isServing(SECOND), watch.takesStreams(SECOND)]).toEqual([isServing, takesStreams]);
  expect([watch.isServing(THIRD), watch.takesStreams(THIRD)]).toEqual([false, false]);
});

test("it tells of each live node how long it is silent, its load, and whom it recovers", async () => {
  const { watch, beat, look } = setUp();
  for (let times = 0; times < 4; times++) {
    beat(SECOND, { load: '{"streams":3}', recovering: THIRD, appliedIndex: 5 });
    await look();
  }
  expect(watch.node(SECOND)).toMatchObject({ counter: 4, load: '{"streams":3}', recovering: THIRD, appliedIndex: 5, stillMs: 0 });
  expect(watch.node(THIRD)).toMatchObject({ counter: 0, load: "", recovering: null, stillMs: 1500 });
  expect([watch.silentForMs(SECOND), watch.silentForMs(THIRD), watch.silentForMs(nodeName(4))]).toEqual([0, 1500, 0]);
  expect([...watch.nodes()].map(({ registration }) => registration)).toEqual([SECOND, THIRD]);
});

test("nothing is said of others while looks fail or do not end, nor for what they did not see", async () => {
  const { clock, store, watch, look } = setUp();
  for (let times = 0; times < 6; times++) await look();
  expect(watch.silentForMs(SECOND)).toBe(2500);
  store.faultOf = () => "refuse";
  expect(await codeOf(look)).toBe("database_failed");
  expect(watch.silentForMs(SECOND)).toBe(0);
  store.faultOf = () => null;
  for (let times = 0; times < 3; times++) await look();
  // From the failed look on, which was no slow one.
  expect(watch.silentForMs(SECOND)).toBe(1500);
  await clock.advance(2000);
  expect(watch.silentForMs(SECOND)).toBe(0);
});

test("a look that fails late counts as a slow one", async () => {
  const { clock, store, watch, look } = setUp();
  await look();
  await look();
  store.faultOf = () => {
    clock.stall(4000);
    return "refuse";
  };
  expect(await codeOf(look)).toBe("database_failed");
  store.faultOf = () => null;
  await look();
  expect(watch.node(SECOND)).toMatchObject({ stillMs: 0, neededMs: 2 * 4500 });
});

test("a victim is named by heartbeats that have just come, and by no row that a dead recoverer left", async () => {
  const { clock, fixture, watch, beat, look } = setUp();
  fixture.batch(SELF, [{ type: "fence", victim: THIRD }]);
  await look();
  expect(watch.recovery(THIRD)).toBeNull();
  beat(SECOND, { recovering: THIRD });
  await look();
  const namedMs = clock.monotonicMs();
  expect(watch.recovery(THIRD)).toEqual({ seenMs: namedMs, by: SECOND });
  for (let times = 0; times < 5; times++) await look();
  expect(watch.recovery(THIRD)).toEqual({ seenMs: namedMs, by: SECOND });
  expect(watch.node(THIRD)).toBeNull();
  beat(SECOND);
  await look();
  expect(watch.recovery(THIRD)).toEqual({ seenMs: namedMs, by: SECOND });
  fixture.batch(SELF, [{ type: "end", victim: THIRD, lastNumber: 0, heir: SELF }]);
  await look();
  expect(watch.recovery(THIRD)).toBeNull();
});

test("the row of a life that has ended goes once the node has a later one, and not before", async () => {
  const { fixture, database, beat, look } = setUp();
  const rows = () => database.statements.readHeartbeats().map(({ registration }) => registration);
  beat(SECOND);
  beat(THIRD);
  fixture.batch(SELF, [{ type: "fence", victim: THIRD }]);
  await look();
  fixture.batch(SELF, [{ type: "end", victim: THIRD, lastNumber: 0, heir: SELF }]);
  await look();
  expect(rows()).toEqual([SECOND, THIRD]);
  const later = nodeName(3, 2);
  fixture.batch(later, [registerCommand(later, 1)]);
  beat(later);
  await look();
  expect(rows()).toEqual([SECOND, later]);
});

import { afterEach, beforeEach, expect, spyOn, test } from "bun:test";
import { messageOf } from "../../src/lib/errors.ts";
import type { Command } from "../../src/metadata/commands/command.ts";
import { encodeBatch, encodeCommand } from "../../src/metadata/commands/command-format.ts";
import { COMMAND_VERSION } from "../../src/metadata/commands/features.ts";
import { PROPOSAL_TRIES_MAX } from "../../src/metadata/log/proposer.ts";
import { CATCH_UP_WAIT_MS } from "../../src/metadata/log/tailer.ts";
import { DATABASE_CLOCK_STEADY_MS } from "../../src/metadata/membership/database-clock.ts";
import { LEASE_TTL_MS } from "../../src/metadata/membership/limits.ts";
import { LOG_TRUNCATE_INTERVAL_MS } from "../../src/metadata/membership/membership.ts";
import { quiet } from "../support/manual-clock.ts";
import { A, B, createCommand, LogFixture, watch } from "./log-fixture.ts";
import { PLAIN, registerCommand } from "./state-fixture.ts";

let f: LogFixture;
beforeEach(() => {
  f = new LogFixture();
});
afterEach(async () => {
  await f.close();
});

/** Inserts a log row directly, as another process would. */
function insertRow(payload: Uint8Array, batch: number): void {
  f.database.statements.insertBatch({ rowId: `${batch}`.padStart(32, "a"), proposer: A, batch, payload, fences: [] });
}

test("peers see a command at their next poll, or immediately after a catch-up", async () => {
  const a = await f.node(A);
  const b = await f.node(B);
  await a.log.propose(createCommand(1)).outcome;
  expect(b.log.view.streamByName("s/1")).toBeNull();
  await b.log.catchUp();
  expect(b.log.view.streamByName("s/1")?.streamId).toBe(1);
  await a.log.propose(createCommand(2)).outcome;
  await f.clock.advance(1000);
  expect(b.log.view.streamByName("s/2")?.streamId).toBe(2);
  expect(a.log.stateHash()).toEqual(b.log.stateHash());
});

test("the view's age is measured from the start of the last successful log read", async () => {
  const { log, store } = await f.node(A);
  await log.catchUp();
  expect(log.viewAgeMs).toBe(0);
  store.faultOf = (method) => (method === "readLog" ? "refuse" : null);
  await f.clock.advance(5000);
  expect(log.viewAgeMs).toBe(5000);
  store.faultOf = () => null;
  await log.catchUp();
  expect(log.viewAgeMs).toBe(0);
});

test("catch-ups that arrive during a read share one follow-up read", async () => {
  const a = await f.node(A);
  a.store.calls.length = 0;
  const waits = [a.log.catchUp(), a.log.catchUp(), a.log.catchUp()];
  await Promise.all(waits);
  expect(a.store.calls.filter((method) => method === "readLog")).toHaveLength(2);
});

test("a catch-up sees everything logged before the call, even if an older read is in progress", async () => {
  const a = await f.node(A);
  const b = await f.node(B);
  const early = b.log.catchUp();
  await a.log.propose(createCommand(1)).outcome;
  const late = b.log.catchUp();
  await Promise.all([early, late]);
  expect(b.log.view.streamByName("s/1")).not.toBeNull();
});

test("a catch-up fails as unavailable if the database fails or times out", async () => {
  const { log, store } = await f.node(A);
  store.faultOf = (method) => (method === "readLog" ? "refuse" : null);
  await expect(log.catchUp()).rejects.toMatchObject({ code: "unavailable" });
  store.faultOf = (method) => (method === "readLog" ? "hang" : null);
  const waiting = log.catchUp().catch((error: { code: string }) => error.code);
  await f.clock.advance(CATCH_UP_WAIT_MS);
  expect(await waiting).toBe("unavailable");
});

test("a listener that throws stops neither the log nor the other listeners", async () => {
  const { log } = await f.node(A);
  const received: Command["type"][] = [];
  log.onApplied(() => {
    throw new Error("observer");
  });
  const end = log.onApplied((commands) => received.push(...commands.map((command) => command.type)));
  expect(await log.propose(createCommand(1)).outcome).toMatchObject({ applied: true });
  end();
  await log.propose(createCommand(2)).outcome;
  expect(received).toEqual(["create_stream"]);
});

test("an outcome is settled before listeners run", async () => {
  const { log } = await f.node(A);
  const order: string[] = [];
  log.onApplied(() => queueMicrotask(() => order.push("listener")));
  await log.propose(createCommand(1)).outcome.then(() => order.push("outcome"));
  await quiet();
  expect(order[0]).toBe("outcome");
});

test("a duplicate row is applied without notifying listeners", async () => {
  const { log } = await f.node(A);
  await log.propose(createCommand(1)).outcome;
  const received: unknown[] = [];
  log.onApplied((commands) => received.push(...commands));
  const [row] = f.database.statements.readLog(1, 1).rows;
  if (row === undefined) throw new Error("no row");
  // Simulates a delayed insert that arrives after the original row was truncated.
  f.database.database.run("DELETE FROM log WHERE log_index = 2");
  f.database.statements.insertBatch({ ...row, rowId: "e".repeat(32), fences: [] });
  f.database.database.run("DELETE FROM log WHERE log_index < 2");
  await log.catchUp();
  expect(log.view.appliedIndex).toBe(3);
  expect(received).toEqual([]);
});

test("a log that is shorter than what was applied stops the node", async () => {
  const { log, fatal } = await f.node(A);
  await log.propose(createCommand(1)).outcome;
  f.loseRows(1);
  await f.clock.advance(1000);
  expect(fatal).toEqual([expect.objectContaining({ code: "corrupt" })]);
  await expect(log.catchUp()).rejects.toMatchObject({ code: "unavailable" });
  await expect(log.propose(createCommand(2)).outcome).rejects.toMatchObject({ code: "unavailable" });
  expect(log.view.streamByName("s/1")).not.toBeNull();
});

test("a log that was rolled back and grew again stops the node before a divergent row is applied", async () => {
  const a = await f.node(A);
  const b = await f.node(B);
  await a.log.propose(createCommand(1)).outcome;
  await b.log.catchUp();
  f.loseRows(1);
  for (const batch of [1, 2, 3]) insertRow(encodeBatch([encodeCommand(createCommand(batch + 10))]), batch);
  await f.clock.advance(1000);
  for (const node of [a, b]) {
    expect(node.fatal).toEqual([expect.objectContaining({ code: "corrupt" })]);
    expect([...node.log.view.streams()].map((entry) => entry.streamId)).toEqual([1]);
  }
});

test("a log that was rolled back and regrew to the same length is detected without new rows", async () => {
  const { log, fatal } = await f.node(A);
  await log.propose(createCommand(1)).outcome;
  f.loseRows(1);
  insertRow(encodeBatch([encodeCommand(createCommand(7))]), 1);
  await f.clock.advance(6000);
  expect(fatal).toEqual([expect.objectContaining({ code: "corrupt" })]);
});

test("an insert that gets an already applied index stops the node", async () => {
  const { log, store, fatal } = await f.node(A);
  await log.propose(createCommand(1)).outcome;
  store.faultOf = (method) => (method === "readLog" ? "refuse" : null);
  f.loseRows(1);
  const watched = watch(log.propose(createCommand(2)).outcome);
  await quiet();
  expect(fatal).toEqual([expect.objectContaining({ code: "corrupt" })]);
  expect(watched.state).toBe("rejected unknown_outcome");
});

test("an insert after rows that replaced applied ones stops the node and is not applied", async () => {
  const { log, fatal } = await f.node(A);
  await log.propose(createCommand(1)).outcome;
  f.loseRows(1);
  insertRow(encodeBatch([encodeCommand(createCommand(7))]), 9);
  const watched = watch(log.propose(createCommand(2)).outcome);
  await quiet();
  expect(fatal).toEqual([expect.objectContaining({ code: "corrupt" })]);
  expect(watched.state).toBe("rejected unknown_outcome");
  expect([...log.view.streams()].map((entry) => entry.streamId)).toEqual([1]);
});

test("a gap in the log stops the node instead of being skipped", async () => {
  const a = await f.node(A);
  const b = await f.node(B);
  b.store.faultOf = (method) => (method === "readLog" ? "refuse" : null);
  for (let id = 1; id <= 4; id++) await a.log.propose(createCommand(id)).outcome;
  const applied = b.log.view.appliedIndex;
  f.database.database.run(`DELETE FROM log WHERE log_index = ${applied + 2}`);
  b.store.faultOf = () => null;
  await f.clock.advance(1000);
  expect(b.log.view.appliedIndex).toBe(applied + 1);
  expect(b.fatal).toHaveLength(1);
});

test("a node whose next row is truncated stops and skips nothing", async () => {
  const a = await f.node(A);
  const b = await f.node(B);
  b.store.faultOf = (method) => (method === "readLog" ? "refuse" : null);
  for (let id = 1; id <= 4; id++) await a.log.propose(createCommand(id)).outcome;
  const applied = b.log.view.appliedIndex;
  f.database.database.run(`DELETE FROM log WHERE log_index <= ${applied + 2}`);
  b.store.faultOf = () => null;
  await f.clock.advance(1000);
  expect(b.log.view.appliedIndex).toBe(applied);
  expect(b.fatal).toEqual([expect.objectContaining({ code: "fenced_node" })]);
});

test("an unreadable row stops the node without being applied", async () => {
  for (const payload of [new Uint8Array([1, 2, 3]), new Uint8Array(9)]) {
    const fixture = new LogFixture();
    const { log, fatal } = await fixture.node(A);
    fixture.database.statements.insertBatch({ rowId: "a".repeat(32), proposer: A, batch: 1, payload, fences: [] });
    await fixture.clock.advance(1000);
    expect(fatal).toHaveLength(1);
    expect(log.view.appliedIndex).toBe(1);
    await fixture.close();
  }
});

test("startup fails on a log with a corrupt row", async () => {
  await f.node(A);
  insertRow(new Uint8Array([1, 2, 3]), 1);
  await expect(f.open()).rejects.toMatchObject({ code: "corrupt" });
});

test("startup fails and changes nothing while the database is down", async () => {
  const { log } = await f.node(A);
  const before = log.stateHash();
  await expect(
    f.open((other) => {
      other.faultOf = () => "refuse";
    }),
  ).rejects.toMatchObject({ code: "database_failed" });
  expect(log.stateHash()).toEqual(before);
});

test("heartbeats advance a counter and resume after a database outage", async () => {
  const { log, store } = await f.node(A);
  await f.clock.advance(3000);
  const counterOf = () => f.database.statements.readHeartbeats()[0]?.counter ?? 0;
  const before = counterOf();
  expect(before).toBeGreaterThanOrEqual(3);
  const sentAt = log.lastHeartbeat?.monotonicMs ?? 0;
  store.faultOf = () => "refuse";
  await f.clock.advance(5000);
  expect(counterOf()).toBe(before);
  expect(log.lastHeartbeat?.monotonicMs).toBe(sentAt);
  store.faultOf = () => null;
  await f.clock.advance(2000);
  expect(counterOf()).toBeGreaterThan(before);
  expect(log.lastHeartbeat?.monotonicMs).toBeGreaterThan(sentAt);
});

test("replacing a predecessor makes the database reject its heartbeats", async () => {
  const first = await f.node(A);
  first.store.faultOf = (method) => (method === "readLog" ? "refuse" : null);
  await f.node({ nodeId: 1, nodeEpoch: 11 }, 10);
  await f.clock.advance(1500);
  expect(first.fatal).toEqual([expect.objectContaining({ code: "fenced_node" })]);
});

test("the error of a fenced node names who took over, if known, and the remedy", async () => {
  const errorOf = async (isBlind: boolean, take: (f: LogFixture) => Promise<unknown>) => {
    const fixture = new LogFixture();
    const first = await fixture.node(A);
    // With log reads failing, only the heartbeat can detect the fence.
    if (isBlind) first.store.faultOf = (method) => (method === "readLog" ? "refuse" : null);
    await take(fixture);
    await fixture.clock.advance(1500);
    expect(first.fatal).toEqual([expect.objectContaining({ code: "fenced_node" })]);
    const text = messageOf(first.fatal[0]);
    await fixture.close();
    return text;
  };
  const replace = (fixture: LogFixture) => fixture.node({ nodeId: 1, nodeEpoch: 11 }, 10);
  const fence = async (fixture: LogFixture) => {
    const other = await fixture.node(B);
    await other.log.propose({ type: "fence", victim: A }, [{ victim: A, counter: null }]).outcome;
  };
  expect(await errorOf(false, replace)).toBe(
    "a newer process of node 1 (1@11) has taken over from 1@10, which is fenced and will stop: recorded in the command log. " +
      "Acknowledged data is safe, unless Postgres has just failed over to an asynchronous standby. Remedy: leave this process stopped; if it is meant to be a different node, start it with its own --node-id",
  );
  expect(await errorOf(false, fence)).toMatch(/^node 2 \(2@10\) has taken over from 1@10, .* Remedy: restart this node, but /);
  expect(await errorOf(true, replace)).toMatch(
    /^another process has taken over from 1@10, .*: the database rejected its heartbeat.* Remedy: /,
  );
});

test("a rejected heartbeat stops the node before any further query", async () => {
  const first = await f.node(A);
  const queries: string[] = [];
  let isRejected = false;
  first.store.faultOf = (method) => {
    if (isRejected && first.fatal.length === 0) queries.push(method);
    if (method === "heartbeat") isRejected = true;
    // Log reads fail, so the fence row cannot stop the node first.
    return method === "readLog" ? "refuse" : null;
  };
  await f.node({ nodeId: 1, nodeEpoch: 11 }, 10);
  while (first.fatal.length === 0) await f.clock.advance(100);
  expect(isRejected).toBe(true);
  expect(queries).toEqual([]);
});

test("a graceful end stops the loops and releases the lease without a fatal error", async () => {
  const { log, fatal } = await f.node(A);
  await f.clock.advance(1000);
  expect(log.isLeaseHeld).toBe(true);
  expect(await log.end(0)).toMatchObject({ applied: true });
  expect(log.view.registration(A)?.state).toBe("ended");
  expect(f.database.statements.readHeartbeats()).toEqual([]);
  const other = await f.node(B);
  expect(other.log.isLeaseHeld).toBe(true);
  await f.clock.advance(5000);
  expect(fatal).toEqual([]);
  await expect(log.propose({ type: "reserve_ids" }).outcome).rejects.toMatchObject({ code: "fenced_node" });
});

test("an end at the wrong WAL position is rejected and the node keeps running", async () => {
  const { log, fatal } = await f.node(A);
  expect(await log.end(3)).toMatchObject({ applied: false, code: "wal_position" });
  expect(await log.propose({ type: "reserve_ids" }).outcome).toMatchObject({ applied: true });
  expect(fatal).toEqual([]);
});

test("one node holds the lease, and another takes it when the holder goes silent", async () => {
  const a = await f.node(A);
  const b = await f.node(B);
  await f.clock.advance(30_000);
  expect([a.log.isLeaseHeld, b.log.isLeaseHeld]).toEqual([true, false]);
  a.store.faultOf = () => "refuse";
  await f.clock.advance(LEASE_TTL_MS * 2);
  expect([a.log.isLeaseHeld, b.log.isLeaseHeld]).toEqual([false, true]);
});

test("a holder that cannot write yields the lease to a node that can, and keeps it if there is none", async () => {
  const a = await f.node(A);
  a.takesStreams = false;
  await f.clock.advance(LEASE_TTL_MS * 2);
  expect(a.log.isLeaseHeld).toBe(true);
  const b = await f.node(B);
  await f.clock.advance(LEASE_TTL_MS * 2);
  expect([a.log.isLeaseHeld, b.log.isLeaseHeld]).toEqual([false, true]);
});

test("a lease whose renewals fail is trusted no longer than it lasts in the database", async () => {
  const { log, store } = await f.node(A);
  store.faultOf = (method) => (method === "acquireLease" ? "lose_answer" : null);
  await f.clock.advance(LEASE_TTL_MS - 1);
  expect(log.isLeaseHeld).toBe(true);
  await f.clock.advance(1);
  expect(log.isLeaseHeld).toBe(false);
});

test("a lease is not trusted after a suspend during which the monotonic clock stopped", async () => {
  const { log } = await f.node(A);
  expect(log.isLeaseHeld).toBe(true);
  f.clock.stepWall(LEASE_TTL_MS);
  expect(log.isLeaseHeld).toBe(false);
  await f.clock.advance(LEASE_TTL_MS / 4);
  expect(log.isLeaseHeld).toBe(true);
});

test("a command proposed under the lease is not sent in a later term, but other commands are", async () => {
  const { log, store } = await f.node(A);
  await f.clock.advance(2000);
  const reserve = { type: "reserve_ids" } as const;
  store.faultOf = (method) => (method === "insertBatch" ? "lose_request" : null);
  const first = watch(log.proposeUnderLease(reserve).outcome);
  await f.clock.advance(10);
  const late = watch(log.proposeUnderLease(reserve).outcome);
  const other = watch(log.propose(reserve).outcome);
  // Another node holds the lease briefly, then this node regains it.
  f.database.statements.releaseLease(A);
  f.database.statements.acquireLease(B, 1000);
  await f.clock.advance(LEASE_TTL_MS);
  expect([log.isLeaseHeld, first.state, late.state, other.state]).toEqual([true, "pending", "pending", "pending"]);
  store.faultOf = () => null;
  await f.clock.advance(LEASE_TTL_MS / 2);
  expect([first.state, late.state, other.state]).toEqual(["applied", "rejected unavailable", "applied"]);
});

test("a node without the lease cannot propose under it", async () => {
  await f.node(A);
  const { log } = await f.node(B);
  await f.clock.advance(2000);
  await expect(log.proposeUnderLease({ type: "reserve_ids" }).outcome).rejects.toMatchObject({ code: "unavailable" });
});

test("a jump of the database clock is detected and makes it unsteady for a while", async () => {
  const { log } = await f.node(A);
  await f.clock.advance(2000);
  expect(log.isDatabaseClockSteady).toBe(true);
  expect(Math.abs(log.databaseNowMs() - f.clock.nowMs())).toBeLessThanOrEqual(1);
  f.database.clockOffsetMs = 3_600_000;
  await f.clock.advance(2000);
  expect(log.isDatabaseClockSteady).toBe(false);
  expect(Math.abs(log.databaseNowMs() - f.clock.nowMs() - 3_600_000)).toBeLessThanOrEqual(1);
  await f.clock.advance(DATABASE_CLOCK_STEADY_MS);
  expect(log.isDatabaseClockSteady).toBe(true);
});

test("an acquire is not proposed if a database clock jump would make it delete the stream", async () => {
  const a = await f.node(A);
  const b = await f.node(B);
  const settings = { ...PLAIN, ttlSeconds: 3600n };
  await a.log.propose({ ...createCommand(1), settings } as Command).outcome;
  await a.log.propose(createCommand(2)).outcome;
  await a.log.end(0);
  await b.log.catchUp();
  const acquire = (streamId: number) => b.log.propose({ type: "acquire_stream", streamId }).outcome;
  f.database.clockOffsetMs += 7200_000;
  await f.clock.advance(2000);
  await expect(acquire(1)).rejects.toMatchObject({ code: "unavailable" });
  expect(await acquire(2)).toMatchObject({ applied: true });
  f.database.clockOffsetMs -= 7200_000;
  await f.clock.advance(2000);
  expect(await acquire(1)).toMatchObject({ applied: true });
});

test("a jump of the local wall clock does not affect the database clock estimate", async () => {
  const { log } = await f.node(A);
  await f.clock.advance(2000);
  // The database shares the test's clock, so cancel the jump on its side.
  f.clock.stepWall(86_400_000);
  f.database.clockOffsetMs = -86_400_000;
  await f.clock.advance(2000);
  expect(log.isDatabaseClockSteady).toBe(true);
});

test("background work does not iterate over ended registrations", async () => {
  const { log, store } = await f.node(A);
  await f.node(B);
  await log.catchUp();
  const walks = spyOn(log.view, "registrations");
  store.calls.length = 0;
  await f.clock.advance(LOG_TRUNCATE_INTERVAL_MS);
  expect(store.calls).toContain("readHeartbeats");
  expect(await log.appliedByAll()).toBe(log.view.appliedIndex);
  expect(walks).not.toHaveBeenCalled();
});

test("every background loop resumes after an error and records its last success", async () => {
  const { log, store } = await f.node(A);
  await f.clock.advance(61_000);
  store.faultOf = () => "refuse";
  await f.clock.advance(61_000);
  store.faultOf = () => null;
  const startMs = f.clock.monotonicMs();
  await f.clock.advance(61_000);
  expect(log.loops).toHaveLength(7);
  for (const loop of log.loops)
    expect({ name: loop.name, works: (loop.lastSuccessMs ?? 0) > startMs }).toEqual({ name: loop.name, works: true });
});

test("a rejected duplicate register with the same epoch does not disturb the original", async () => {
  const { fatal } = await f.node(A);
  const twin = await f.open();
  expect(await twin.log.register(registerCommand(A, 10), null)).toMatchObject({ applied: false, code: "epoch_conflict" });
  await f.clock.advance(3000);
  expect(fatal).toEqual([]);
});

test("nothing can be proposed while register is pending, so no other command claims the registration's name", async () => {
  const { log, store } = await f.open();
  let inserts = 0;
  store.faultOf = (method) => (method === "insertBatch" && ++inserts <= PROPOSAL_TRIES_MAX ? "refuse" : null);
  const registering = watch(log.register(registerCommand(A), null));
  // A command proposed in the same turn would share the batch and its outcome.
  await f.clock.advance(1);
  const early = watch(log.propose(createCommand(1)).outcome);
  await f.clock.advance(5000);
  expect(registering.state).toBe("rejected unavailable");
  expect(early.state).toBe("rejected unavailable");
  expect(await log.register(registerCommand(A), null)).toMatchObject({ applied: true });
});

test("a newer command is not proposed while a live node cannot read it", async () => {
  const older = await f.node(B);
  const { log, fatal } = await f.open();
  await log.register({ ...registerCommand(A), commandVersion: COMMAND_VERSION }, null);
  const hold = { type: "hold_removal", untilMs: null } as const;
  await expect(log.propose(hold).outcome).rejects.toMatchObject({ code: "unavailable" });
  expect(await older.log.end(0)).toMatchObject({ applied: true });
  await log.catchUp();
  expect(await log.propose(hold).outcome).toMatchObject({ applied: true });
  expect(fatal).toEqual([]);
});

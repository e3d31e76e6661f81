import { afterEach, beforeEach, expect, test } from "bun:test";
import { COMMANDS_PER_BATCH_MAX, PROPOSAL_RETRY_MAX_MS } from "../../../src/domain/limits.ts";
import { InvariantError } from "../../../src/lib/assert.ts";
import { decodeBatch } from "../../../src/metadata/commands/command-format.ts";
import { PROPOSALS_WAITING_MAX, Proposer } from "../../../src/metadata/log/proposer.ts";
import { quiet } from "../../support/manual-clock.ts";
import { SeededRandom } from "../../support/seeded-random.ts";
import { A, B, createCommand, LogFixture, watch } from "../log-fixture.ts";
import type { Fault } from "../memory-sql-store.ts";
import { registerCommand } from "../state-fixture.ts";

let f: LogFixture;
beforeEach(() => {
  f = new LogFixture();
});
afterEach(async () => {
  await f.close();
});

function rowsOf(fixture: LogFixture): number[] {
  const { rows } = fixture.database.statements.readLog(0, 1000);
  return rows.map((row) => decodeBatch(row.payload, "row").commands.length);
}

test("a proposal is applied from the insert's result without reading the log", async () => {
  const { log, store } = await f.node(A);
  store.calls.length = 0;
  const counted = log.stats.proposals.count;
  const watched = watch(log.propose(createCommand(1)).outcome);
  await quiet();
  expect(watched.state).toBe("applied");
  expect(log.stats).toMatchObject({ appliedIndex: log.view.appliedIndex, waitingCount: 0, unappliedCount: 0 });
  expect(log.stats.proposals.count).toBe(counted + 1);
  expect(store.calls).toEqual(["insertBatch"]);
  expect(log.view.streamByName("s/1")?.streamId).toBe(1);
});

test("proposal latency is measured until the outcome, however long the database takes", async () => {
  const { log, store } = await f.node(A);
  const { sumMs } = log.stats.proposals;
  const insert = store.insertBatch.bind(store);
  const { promise: gate, resolve: open } = Promise.withResolvers<void>();
  store.insertBatch = async (...parts) => {
    await gate;
    return insert(...parts);
  };
  const watched = watch(log.propose(createCommand(1)).outcome);
  await quiet();
  await f.clock.advance(70);
  open();
  await quiet();
  expect(watched.state).toBe("applied");
  expect(log.stats.proposals.sumMs - sumMs).toBe(70);
});

test("commands proposed in the same turn, or while a batch is in flight, share a batch", async () => {
  const { log } = await f.node(A);
  for (let id = 1; id <= 3; id++) log.propose(createCommand(id));
  await Promise.resolve();
  await Promise.resolve();
  for (let id = 4; id <= 4 + COMMANDS_PER_BATCH_MAX; id++) log.propose(createCommand(id));
  await quiet();
  expect(rowsOf(f)).toEqual([1, 3, COMMANDS_PER_BATCH_MAX, 1]);
  expect(log.view.streamCount).toBe(4 + COMMANDS_PER_BATCH_MAX);
});

test("an invariant violation in an insert stops the node instead of being retried", async () => {
  const { log, store, fatal } = await f.node(A);
  const broken = new InvariantError("broken");
  store.insertBatch = () => Promise.reject(broken);
  watch(log.propose(createCommand(1)).outcome);
  await quiet();
  expect(fatal).toEqual([broken]);
});

for (const fault of ["lose_answer", "lose_request"] as const) {
  test(`a batch with ${fault} is retried until it is settled, and takes effect once`, async () => {
    const { log, store } = await f.node(A);
    let faults = 3;
    store.faultOf = (method) => (method === "insertBatch" && faults-- > 0 ? fault : null);
    const proposal = log.propose({ type: "reserve_ids" });
    const watched = watch(proposal.outcome);
    await quiet();
    expect(proposal.isSent).toBe(true);
    expect(proposal.withdraw()).toBe(false);
    await f.clock.advance(10_000);
    expect(watched.state).toBe("applied");
    expect(rowsOf(f)).toEqual([1, 1]);
    expect(log.view.registration(A)?.streamIdBlocks).toHaveLength(2);
  });
}

test("a batch whose insert results are all lost is settled by the tailer", async () => {
  const { log, store } = await f.node(A);
  store.faultOf = (method) => (method === "insertBatch" ? "lose_answer" : null);
  const watched = watch(log.propose(createCommand(1)).outcome);
  await f.clock.advance(1000);
  expect(watched.state).toBe("applied");
});

test("a confirmed batch is inserted again if its row is lost before this node reads it", async () => {
  const a = await f.node(A);
  const b = await f.node(B);
  b.store.faultOf = (method) => (method === "readLog" ? "refuse" : null);
  await a.log.propose({ type: "reserve_ids" }).outcome;
  const watched = watch(b.log.propose({ type: "reserve_ids" }).outcome);
  await quiet();
  // The standby that takes over has the preceding row, which this node has not read either.
  f.loseRows(1);
  await f.clock.advance(10_000);
  b.store.faultOf = (method) => (method === "insertBatch" ? "refuse" : null);
  await f.clock.advance(10_000);
  expect(watched.state).toBe("pending");
  b.store.faultOf = () => null;
  await f.clock.advance(PROPOSAL_RETRY_MAX_MS);
  expect([watched.state, a.fatal, b.fatal]).toEqual(["applied", [], []]);
  expect(a.log.view.registration(B)?.streamIdBlocks).toHaveLength(2);
});

test("a batch with an unknown outcome stays pending however often later attempts fail", async () => {
  const { log, store } = await f.node(A);
  const faults: Fault[] = ["lose_request"];
  store.faultOf = (method) => (method === "insertBatch" ? (faults.shift() ?? "refuse") : null);
  const watched = watch(log.propose(createCommand(1)).outcome);
  await f.clock.advance(120_000);
  expect(watched.state).toBe("pending");
  expect(log.isProposalOverdue).toBe(true);
  store.faultOf = () => null;
  await f.clock.advance(3000);
  expect(watched.state).toBe("applied");
  expect(log.isProposalOverdue).toBe(false);
});

test("a batch that definitely failed is rejected as unavailable, changes nothing and frees its number", async () => {
  const { log, store } = await f.node(A);
  store.faultOf = (method) => (method === "insertBatch" ? "refuse" : null);
  const watched = watch(log.propose(createCommand(1)).outcome);
  await f.clock.advance(5000);
  expect(watched.state).toBe("rejected unavailable");
  expect(log.view.streamCount).toBe(0);
  store.faultOf = () => null;
  expect(await log.propose(createCommand(1)).outcome).toMatchObject({ applied: true });
  expect(log.view.registration(A)?.lastBatch).toBe(1);
});

test("an unsent proposal can be withdrawn and never takes effect", async () => {
  const { log, store } = await f.node(A);
  store.faultOf = (method) => (method === "insertBatch" ? "hang" : null);
  log.propose(createCommand(1));
  await quiet();
  const second = log.propose(createCommand(2));
  const watched = watch(second.outcome);
  expect(second.isSent).toBe(false);
  expect(second.withdraw()).toBe(true);
  await quiet();
  expect(watched.state).toBe("rejected unavailable");
});

test("withdrawn proposals do not accumulate during a database outage", async () => {
  const { store } = await f.open();
  store.faultOf = (method) => (method === "insertBatch" ? "lose_request" : null);
  const proposer: Proposer = new Proposer({
    registration: A,
    store,
    clock: f.clock,
    random: new SeededRandom(1),
    onInserted: ({ batch, rowId }) => proposer.settle(batch, rowId, [{ applied: true, details: {} }]),
    onFound: () => undefined,
    onFatal: (error) => expect(error).toBeUndefined(),
  });
  let checks = 0;
  const isWanted = () => {
    checks += 1;
    return true;
  };
  proposer.propose(registerCommand(A));
  await quiet();
  const kept = watch(proposer.propose(createCommand(1), [], isWanted).outcome);
  for (let i = 0; i < 10_000; i++) proposer.propose({ type: "reserve_ids" }, [], isWanted).withdraw();
  expect(proposer.waitingCount).toBe(1);
  store.faultOf = () => null;
  await f.clock.advance(10_000);
  expect(kept.state).toBe("applied");
  // Every proposal still in the queue was checked when the batch was built.
  expect(checks).toBeLessThan(1000);
});

test("proposals beyond the queue limit fail immediately as unavailable", async () => {
  const { log, store } = await f.node(A);
  store.faultOf = (method) => (method === "insertBatch" ? "hang" : null);
  log.propose(createCommand(1));
  await quiet();
  for (let i = 0; i < PROPOSALS_WAITING_MAX; i++) log.propose({ type: "reserve_ids" });
  const watched = watch(log.propose({ type: "reserve_ids" }).outcome);
  await quiet();
  expect(watched.state).toBe("rejected unavailable");
});

test("a fence is rejected as node_alive if the victim's heartbeat advanced, and frees its batch number", async () => {
  const { log } = await f.node(A);
  await f.node(B);
  await f.clock.advance(3000);
  const fence = { type: "fence", victim: B } as const;
  expect(await log.propose(fence, [{ victim: B, counter: 1 }]).outcome).toMatchObject({ applied: false, code: "node_alive" });
  expect(await log.propose({ type: "reserve_ids" }).outcome).toMatchObject({ applied: true });
  expect(log.view.registration(B)?.state).toBe("live");
});

test("a delayed fence is rejected if the victim sent a heartbeat meanwhile, and applied otherwise", async () => {
  for (const isSilent of [false, true]) {
    await using fixture = new LogFixture();
    const a = await fixture.node(A);
    const b = await fixture.node(B);
    await fixture.clock.advance(3000);
    const counter = (await a.store.readHeartbeats()).find(({ registration }) => registration.nodeId === B.nodeId)?.counter ?? 0;
    for (const { store } of [a, b]) store.faultOf = () => "lose_request";
    const fence = watch(a.log.propose({ type: "fence", victim: B }, [{ victim: B, counter }]).outcome);
    await fixture.clock.advance(60_000);
    expect(fence.state).toBe("pending");
    if (!isSilent) b.store.faultOf = () => null;
    await fixture.clock.advance(2000);
    a.store.faultOf = () => null;
    await fixture.clock.advance(3000);
    expect([fence.state, a.log.view.registration(B)?.state]).toEqual(isSilent ? ["applied", "fenced"] : ["node_alive", "live"]);
  }
});

test("a fence gets its own batch, so its rejection does not affect other commands", async () => {
  const { log } = await f.node(A);
  await f.node(B);
  await f.clock.advance(3000);
  const outcomes = [
    log.propose(createCommand(1)),
    log.propose({ type: "fence", victim: B }, [{ victim: B, counter: 1 }]),
    log.propose(createCommand(2)),
  ].map((proposal) => watch(proposal.outcome));
  await f.clock.advance(1000);
  expect(outcomes.map((watched) => watched.state)).toEqual(["applied", "node_alive", "applied"]);
});

test("a fence rejects the victim's queued and in-flight proposals and stops it", async () => {
  const a = await f.node(A);
  const b = await f.node(B);
  b.store.faultOf = (method) => (method === "insertBatch" ? "lose_request" : null);
  const out = watch(b.log.propose({ type: "reserve_ids" }).outcome);
  await quiet();
  const waiting = watch(b.log.propose({ type: "reserve_ids" }).outcome);
  await a.log.propose({ type: "fence", victim: B }, [{ victim: B, counter: null }]).outcome;
  await f.clock.advance(1500);
  expect([out.state, waiting.state]).toEqual(["rejected fenced_node", "rejected fenced_node"]);
  expect(b.fatal).toEqual([expect.objectContaining({ code: "fenced_node" })]);
  expect(watch(b.log.propose({ type: "reserve_ids" }).outcome)).toMatchObject({ state: "pending" });
  await expect(b.log.propose({ type: "reserve_ids" }).outcome).rejects.toMatchObject({ code: "fenced_node" });
});

test("if a heartbeat is rejected before the fence is applied, in-flight proposals have an unknown outcome", async () => {
  const a = await f.node(A);
  const b = await f.node(B);
  b.store.faultOf = (method) => (method === "readLog" ? "refuse" : method === "insertBatch" ? "hang" : null);
  const out = watch(b.log.propose({ type: "reserve_ids" }).outcome);
  await a.log.propose({ type: "fence", victim: B }, [{ victim: B, counter: null }]).outcome;
  await f.clock.advance(2000);
  expect(b.fatal).toEqual([expect.objectContaining({ code: "fenced_node" })]);
  expect(out.state).toBe("rejected unknown_outcome");
});

test("a second process using the same registration is detected by row id, and the node stops", async () => {
  const { log } = await f.node(A);
  f.database.statements.insertBatch({
    rowId: "f".repeat(32),
    proposer: A,
    batch: 1,
    payload: f.database.statements.readLog(0, 1).rows[0]?.payload ?? new Uint8Array(),
    fences: [],
  });
  const other = await f.open();
  expect(other.log.view.appliedIndex).toBe(2);
  const watched = watch(log.propose({ type: "reserve_ids" }).outcome);
  await quiet();
  expect(watched.state).toBe("rejected unknown_outcome");
});

test("stopping rejects queued proposals as unavailable and in-flight ones as unknown_outcome", async () => {
  const { log, store } = await f.node(A);
  store.faultOf = (method) => (method === "insertBatch" ? "lose_request" : null);
  const out = watch(log.propose(createCommand(1)).outcome);
  await quiet();
  const waiting = watch(log.propose(createCommand(2)).outcome);
  const stopped = log.stop();
  await quiet();
  expect([out.state, waiting.state]).toEqual(["rejected unknown_outcome", "rejected unavailable"]);
  await stopped;
});

test("an unregistered node cannot propose", async () => {
  const { log } = await f.open();
  await expect(log.propose({ type: "reserve_ids" }).outcome).rejects.toMatchObject({ code: "unavailable" });
});

test("after a rejected register the node stays unregistered and can try another epoch", async () => {
  await f.node(A);
  const { log } = await f.open();
  expect(await log.register(registerCommand({ ...A, nodeEpoch: 11 }, null), null)).toMatchObject({
    applied: false,
    code: "epoch_conflict",
  });
  expect(log.registration).toBeNull();
  expect(await log.register(registerCommand({ ...A, nodeEpoch: 12 }, 10), null)).toMatchObject({ applied: true });
  expect(log.registration).toEqual({ nodeId: 1, nodeEpoch: 12 });
});

test("preserved slots are applied in the registration's row, and not at all if it is rejected", async () => {
  const { log } = await f.open();
  const resize = (slots: number) => ({ type: "resize", nodeId: A.nodeId, slots }) as const;
  expect(await log.register(registerCommand(A, null), null, [resize(4)])).toMatchObject({ applied: true });
  const next = { ...A, nodeEpoch: A.nodeEpoch + 1 };
  const second = await f.open();
  // The predecessor is alive, so neither command takes effect.
  await f.clock.advance(1000);
  expect(await second.log.register(registerCommand(next, A.nodeEpoch), 0, [resize(7)])).toMatchObject({
    applied: false,
    code: "node_alive",
  });
  expect(log.view.node(A.nodeId)?.slots).toBe(4);
  expect(await second.log.register(registerCommand(next, A.nodeEpoch), null, [resize(7)])).toMatchObject({ applied: true });
  expect(second.log.view.node(A.nodeId)?.slots).toBe(7);
  expect(rowsOf(f)).toEqual([2, 2]);
});

test("a register is rejected if another process took the same epoch, and can be retried with a new one", async () => {
  const taker = await f.open();
  const { log, fatal } = await f.open();
  expect(await taker.log.register(registerCommand(A, null), null)).toMatchObject({ applied: true });
  expect(await log.register(registerCommand(A, null), null)).toMatchObject({
    applied: false,
    code: "epoch_conflict",
    details: { lastEpoch: A.nodeEpoch },
  });
  expect([log.registration, fatal]).toEqual([null, []]);
  await f.clock.advance(1000);
  expect(log.view.registration(A)?.state).toBe("live");
  const next = { ...A, nodeEpoch: A.nodeEpoch + 1 };
  expect(await log.register(registerCommand(next, A.nodeEpoch), null)).toMatchObject({ applied: true });
  expect(log.registration).toEqual(next);
});

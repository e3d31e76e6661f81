import { afterEach, beforeEach, expect, test } from "bun:test";
import type { StreamSettings } from "../../../src/metadata/commands/command.ts";
import { LEASE_TTL_MS, PREPARED_OBJECT_GRACE_MS } from "../../../src/metadata/membership/limits.ts";
import { MAINTENANCE_STREAMS_PER_ROUND, Maintenance } from "../../../src/metadata/membership/maintenance.ts";
import type { MetadataState } from "../../../src/metadata/tables/state.ts";
import { A, B, LogFixture, type TestNode } from "../log-fixture.ts";

let f: LogFixture;
beforeEach(() => {
  f = new LogFixture();
});
afterEach(async () => {
  await f.close();
});

const TTL_60: StreamSettings = { contentType: "text/plain", ttlSeconds: 60n, expiresAtMs: null };

async function create(node: TestNode, streamId: number, settings: StreamSettings): Promise<void> {
  await node.log.propose({ type: "create_stream", streamId, name: `s/${streamId}`, settings, isClosed: false, fork: null }).outcome;
}

/** Two nodes. Stream 1 is unowned; stream 2 is owned by the first node, which holds the lease. */
async function pair(settings: StreamSettings): Promise<TestNode> {
  const a = await f.node(A);
  await f.node(B);
  await create(a, 1, settings);
  await create(a, 2, settings);
  await a.log.propose({ type: "release_stream", streamId: 1, deadlineMs: null, walNumber: 0 }).outcome;
  return a;
}

test("the lease holder expires unowned streams at their deadline, and never owned ones", async () => {
  const a = await pair(TTL_60);
  await f.clock.advance(59_000);
  expect(a.log.view.streamById(1)).not.toBeNull();
  await f.clock.advance(5000);
  expect(a.log.view.streamById(1)).toBeNull();
  await f.clock.advance(600_000);
  expect(a.log.view.streamById(2)).not.toBeNull();
});

test("many unowned streams with the same deadline all expire soon after it", async () => {
  const a = await f.node(A);
  const ids = Array.from({ length: 3000 }, (_, i) => i + 1);
  await Promise.all(ids.map((streamId) => create(a, streamId, TTL_60)));
  await Promise.all(ids.map((streamId) => a.log.propose({ type: "release_stream", streamId, deadlineMs: null, walNumber: 0 }).outcome));
  await f.clock.advance(60_000);
  await f.clock.advance(3000);
  expect(ids.filter((streamId) => a.log.view.streamById(streamId) !== null)).toHaveLength(0);
});

test("the lease holder does not expire an unowned stream that it is opening", async () => {
  const a = await pair(TTL_60);
  a.inUse.add(1);
  await f.clock.advance(600_000);
  expect(a.log.view.streamById(1)).not.toBeNull();
  a.inUse.clear();
  await f.clock.advance(5000);
  expect(a.log.view.streamById(1)).toBeNull();
});

test("expiry pauses when the database clock jumps, so a jump of an hour deletes nothing", async () => {
  const a = await pair(TTL_60);
  await f.clock.advance(5000);
  f.database.clockOffsetMs = 3_600_000;
  await f.clock.advance(30_000);
  f.database.clockOffsetMs = 0;
  await f.clock.advance(20_000);
  expect(a.log.view.streamById(1)).not.toBeNull();
});

test("no maintenance is proposed while the lease is lost", async () => {
  const a = await pair(TTL_60);
  f.database.statements.releaseLease(A);
  for (let renewals = 0; renewals < 24; renewals++) {
    f.database.statements.acquireLease({ nodeId: 9, nodeEpoch: 1 }, LEASE_TTL_MS);
    await f.clock.advance(5000);
  }
  expect(a.log.isLeaseHeld).toBe(false);
  expect(a.log.view.streamById(1)).not.toBeNull();
});

test("an uncommitted prepared object is abandoned after its expiry plus a grace period", async () => {
  const a = await f.node(A);
  const expiresAtMs = f.clock.nowMs() + 10_000;
  await a.log.propose({ type: "prepare_objects", randoms: ["0123456789abcdef"], expiresAtMs }).outcome;
  await f.clock.advance(10_000 + PREPARED_OBJECT_GRACE_MS - 5000);
  expect(a.log.view.object(1)?.state).toBe("prepared");
  await f.clock.advance(10_000);
  expect(a.log.view.object(1)?.state).toBe("destroyed");
});

test("a scan interrupted by losing the lease does not retain deleted streams in memory", async () => {
  const streams = new Map<number, object>();
  let nextId = 1;
  const replace = (): void => {
    for (const streamId of [...streams.keys()]) streams.delete(streamId);
    for (let count = 0; count <= MAINTENANCE_STREAMS_PER_ROUND; count++) streams.set(nextId++, {});
  };
  replace();
  let isAllowed = true;
  const state = { expiringStreams: () => streams.values(), ownerOf: () => ({}), preparedObjects: () => [] } as unknown as MetadataState;
  const maintenance = new Maintenance({
    state,
    isAllowed: () => isAllowed,
    databaseNowMs: () => 0,
    isInUse: () => false,
    withhold: () => {},
    propose: () => {
      throw new Error("nothing is due");
    },
  });
  await maintenance.round();
  isAllowed = false;
  await maintenance.round();
  const last = new WeakRef(streams.get(nextId - 1) ?? {});
  for (let times = 0; times < 3; times++) replace();
  await Bun.sleep(0);
  Bun.gc(true);
  expect(last.deref()).toBeUndefined();
  expect(maintenance).toBeDefined();
});

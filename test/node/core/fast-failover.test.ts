/** Whole nodes with fast failover on a manual clock. The test decides what the two hints about an exit say. */
import { afterEach, beforeEach, expect, test } from "bun:test";
import { ObjectWal } from "../../../src/engine/wal/stores/object.ts";
import { MemoryObjectStore } from "../../../src/io/storage/memory-object-store.ts";
import { decodeLoad } from "../../../src/metadata/membership/heartbeat-payload.ts";
import { NO_INCARNATION_LOCK } from "../../../src/node/backends/incarnation-lock.ts";
import { NodeCore } from "../../../src/node/core/node-core.ts";
import { MemoryDatabase, MemorySqlStore } from "../../metadata/memory-sql-store.ts";
import { coreSettings, NO_ADDRESSES } from "../../support/core-settings.ts";
import { advanceUntil, ManualClock, settled } from "../../support/manual-clock.ts";
import { SeededRandom } from "../../support/seeded-random.ts";
import { silentLog } from "../../support/silent-log.ts";

const STEP_MS = 50;

class Cluster {
  clock = new ManualClock();
  store = new MemoryObjectStore(this.clock);
  database = new MemoryDatabase(this.clock);
  members = [];

  async start(nodeId, { hasFastFailover = true, address = `http://node-${nodeId}.test` } = {}) {
    const { clock, store, members } = this;
    const sql = new MemorySqlStore(this.database);
    const member = { sql, address, key: members.length, seemsAlive: true, core: null };
    members.push(member);
    sql.presence = { key: member.key, isHeld: async (key) => members[key].seemsAlive };
    const probePort = async (url) => (members.some((other) => other.address === url && other.seemsAlive) ? "open" : "refused");
    const settings = { ...coreSettings({ nodeId, failoverTimeoutMs: 5000 }), hasFastFailover };
    const backends = { sql, store, wal: new ObjectWal(store, "c"), incarnationLock: NO_INCARNATION_LOCK };
    const random = new SeededRandom(member.key + 1);
    member.core = await settled(NodeCore.open({ ...backends, clock, random, log: silentLog, settings, probePort }));
    member.core.start({ ...NO_ADDRESSES, pico: address }).catch(() => {});
    await clock.advance(STEP_MS);
    return member;
  }

  /** Advances the clock in steps until the condition holds, and returns how long that took. */
  timeUntil(condition) {
    return advanceUntil(this.clock, condition, { stepMs: STEP_MS, limitMs: 20_000 });
  }
}

/** The node keeps running, but hears nothing more from the database, and both hints say that it has exited. */
function cutOff(member) {
  member.sql.faultOf = () => "hang";
  member.seemsAlive = false;
}

function kill(member) {
  cutOff(member);
  member.core.abandon();
}

const hasEnded = (victim, observer) => observer.core.metadata.view.registration(victim.core.metadata.registration)?.state === "ended";

let cluster: Cluster;
beforeEach(() => {
  cluster = new Cluster();
});
afterEach(async () => {
  for (const { core, sql } of cluster.members) {
    sql.faultOf = () => null;
    core.abandon();
  }
  await cluster.clock.advance(60_000);
});

test.each([true, false])("a node that only seems to have exited stops serving before its successor starts (fast: %p)", async (isFast) => {
  const victim = await cluster.start(1);
  const successor = await cluster.start(2, { hasFastFailover: isFast });
  await cluster.clock.advance(2000);
  cutOff(victim);
  expect(victim.core.gate.isOpen).toBe(true);
  const trustedMs = await cluster.timeUntil(() => !victim.core.gate.isOpen);
  const marginMs = await cluster.timeUntil(() => hasEnded(victim, successor));
  expect(victim.core.gate.isOpen).toBe(false);
  expect(marginMs).toBeGreaterThanOrEqual(500 - STEP_MS);
  expect(trustedMs + marginMs).toBeLessThanOrEqual(2000 + STEP_MS);
});

test("a node without fast failover announces no presence, and gets the timeout and the wait after the tombstone", async () => {
  const victim = await cluster.start(1, { hasFastFailover: false });
  const successor = await cluster.start(2);
  await cluster.clock.advance(2000);
  const beats = await settled(successor.sql.readHeartbeats());
  expect(beats.map(({ load }) => decodeLoad(load).presence)).toEqual([null, successor.key]);
  kill(victim);
  expect(await cluster.timeUntil(() => hasEnded(victim, successor))).toBeWithin(5500, 8000);
});

test.each([
  ["at its predecessor's address serves within two seconds", "http://node-1.test", 1500 - STEP_MS, 2000],
  ["at another address waits for the timeout", "http://elsewhere.test", 5000 - STEP_MS, 6000],
])("a node that is restarted %s", async (_name, address, leastMs, mostMs) => {
  const first = await cluster.start(1);
  await cluster.clock.advance(2000);
  kill(first);
  const second = await cluster.start(1, { address });
  expect(await cluster.timeUntil(() => second.core.isReady)).toBeWithin(leastMs, mostMs);
});

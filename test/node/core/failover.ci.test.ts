/** Nodes without listeners that share one database and one store, while some of them crash, stall or lose the database. */
import { afterEach, expect, spyOn, test } from "bun:test";
import type { RegistrationName } from "../../../src/domain/identity/registration.ts";
import { RECOVERY_END_MS } from "../../../src/domain/limits.ts";
import { ObjectWal } from "../../../src/engine/wal/stores/object.ts";
import { MemoryObjectStore } from "../../../src/io/storage/memory-object-store.ts";
import { sleep } from "../../../src/lib/clock.ts";
import { PicoError } from "../../../src/lib/errors.ts";
import type { Command } from "../../../src/metadata/commands/command.ts";
import { encodeBatch, encodeCommand } from "../../../src/metadata/commands/command-format.ts";
import { COMMAND_VERSION } from "../../../src/metadata/commands/features.ts";
import { NO_INCARNATION_LOCK } from "../../../src/node/backends/incarnation-lock.ts";
import { NodeCore } from "../../../src/node/core/node-core.ts";
import type { NodeDeps } from "../../../src/node/core/options.ts";
import { OWNERSHIP_CHECK_WAIT_MS } from "../../../src/services/ownership/ownership-check.ts";
import type { AppendRequest } from "../../../src/services/streams/stream-service.ts";
import { MemoryDatabase, MemorySqlStore } from "../../metadata/memory-sql-store.ts";
import { registerCommand } from "../../metadata/state-fixture.ts";
import { codeOf } from "../../support/code-of.ts";
import { coreSettings, NO_ADDRESSES } from "../../support/core-settings.ts";
import { advanceUntil, ManualClock, quiet, settled } from "../../support/manual-clock.ts";
import { noted } from "../../support/noted-log.ts";
import { SeededRandom } from "../../support/seeded-random.ts";
import { silentLog } from "../../support/silent-log.ts";
import { bodiesOf, record } from "../../support/test-node.ts";

const FAILOVER_TIMEOUT_MS = 5000;
/** The time from a crash until a peer serves the streams: heartbeat interval, failover timeout, poll interval and recovery. */
const FAILOVER_MS = 1000 + FAILOVER_TIMEOUT_MS + 1000 + RECOVERY_END_MS + 500;

/** A WAL in the shared store whose writes can be made to fail. */
class NodeWal extends ObjectWal {
  isCut = false;
  readCount = 0;
  /** Reads of this node's segments fail. */
  withheldNodeId: number | null = null;
  /** Awaited before each listing. */
  beforeList: () => Promise<void> = async () => {};
  override async create(...args: Parameters<ObjectWal["create"]>) {
    if (this.isCut) throw new PicoError("unknown_outcome", "the store is unreachable");
    return super.create(...args);
  }
  override async list(...args: Parameters<ObjectWal["list"]>) {
    await this.beforeList();
    return super.list(...args);
  }
  override read(...args: Parameters<ObjectWal["read"]>) {
    this.readCount += 1;
    if (args[0].nodeId === this.withheldNodeId) return Promise.reject(new PicoError("storage_failed", "the object is archived"));
    return super.read(...args);
  }
}

interface Member {
  readonly core: NodeCore;
  readonly sql: MemorySqlStore;
  readonly wal: NodeWal;
  /** Simulates `kill -9`. */
  kill(): void;
}

class Cluster implements AsyncDisposable {
  readonly clock = new ManualClock();
  readonly store = new MemoryObjectStore(this.clock);
  readonly database = new MemoryDatabase(this.clock);
  readonly members: Member[] = [];
  /** These two apply to nodes started from now on. */
  log = silentLog;
  acceptsMissing = false;

  /** `prepare` is called with the node before it starts. */
  async start(nodeId: number, kind: "object" | "local" = "object", prepare: (core: NodeCore) => void = () => {}): Promise<Member> {
    const sql = new MemorySqlStore(this.database);
    const wal = new NodeWal(this.store, "c");
    Object.defineProperty(wal, "kind", { value: kind });
    const random = new SeededRandom(nodeId + this.clock.monotonicMs());
    const settings = { ...coreSettings({ nodeId, failoverTimeoutMs: FAILOVER_TIMEOUT_MS }), acceptsMissing: this.acceptsMissing };
    const deps: NodeDeps = {
      clock: this.clock,
      random,
      log: this.log,
      sql,
      store: this.store,
      wal,
      settings,
      incarnationLock: NO_INCARNATION_LOCK,
    };
    const core = await settled(NodeCore.open(deps));
    const kill = () => {
      sql.faultOf = () => "hang";
      wal.isCut = true;
      core.abandon();
    };
    const member = { core, sql, wal, kill };
    this.members.push(member);
    prepare(core);
    const starting = core.start(NO_ADDRESSES);
    starting.catch(() => {});
    await this.clock.advance(100);
    return member;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const { core, sql } of this.members) {
      sql.faultOf = () => null;
      core.abandon();
    }
    await this.clock.advance(60_000);
  }
}

/** Leaves the database as `pico restore` would: the log ends at `index`, and the other node is fenced but not yet recovered. */
function rollBack({ statements, database }: MemoryDatabase, index: number, other: RegistrationName): void {
  database.run(`DELETE FROM log WHERE log_index > ${index}`);
  database.run(`UPDATE log_head SET head = ${index}`);
  const next = { nodeId: other.nodeId, nodeEpoch: other.nodeEpoch + 1 };
  const commands = [
    { ...registerCommand(next, other.nodeEpoch), commandVersion: COMMAND_VERSION },
    { type: "end", victim: next, lastNumber: 0, successor: null } as const,
  ];
  for (const [batch, command] of commands.entries()) {
    const fences = batch === 0 ? [{ victim: other, counter: null }] : [];
    const payload = encodeBatch([encodeCommand(command)]);
    statements.insertBatch({ rowId: String(batch).repeat(32), proposer: next, batch, payload, fences });
  }
}

const PLAIN = { contentType: "text/plain", ttlSeconds: null, expiresAtMs: null, isClosed: false, fork: null, records: [] };

function append(core: NodeCore, name: string, body: string, seq: bigint | null = null) {
  const producer = seq === null ? null : { producerId: "p", producerEpoch: 0n, seq };
  const request: AppendRequest = {
    name,
    records: [record(body)],
    close: false,
    matchTail: null,
    streamSeq: null,
    mimeType: null,
    producer,
  };
  return core.streams.append(request);
}

async function bodies(core: NodeCore, name: string): Promise<string[]> {
  return bodiesOf(await core.streams.read({ name, from: "start", recordsMax: 0, bytesMax: 1_000_000 }));
}

let cluster: Cluster;
afterEach(async () => cluster[Symbol.asyncDispose]());

async function three(): Promise<[Member, Member, Member]> {
  cluster = new Cluster();
  return [await cluster.start(1), await cluster.start(2), await cluster.start(3)];
}

const stateOf = (member: Member, core: NodeCore) => {
  const name = core.metadata.registration;
  return name === null ? null : (member.core.metadata.view.registration(name)?.state ?? null);
};

function ownerOf({ core }: Member, name: string): number | null {
  const entry = core.metadata.view.streamByName(name);
  return entry === null ? null : (core.metadata.view.ownerOf(entry)?.owner.name.nodeId ?? null);
}

test("the live node with the lowest id serves a killed node's records once and in order, and accepts appends", async () => {
  const [first, second, third] = await three();
  await settled(second.core.streams.create({ ...PLAIN, name: "/s" }));
  for (const seq of [0n, 1n, 2n]) await settled(append(second.core, "/s", `r${seq}`, seq));
  second.kill();
  await cluster.clock.advance(FAILOVER_MS);
  expect([stateOf(first, second.core), stateOf(third, second.core)]).toEqual(["ended", "ended"]);
  expect([ownerOf(first, "/s"), ownerOf(third, "/s")]).toEqual([1, 1]);
  expect(await settled(bodies(first.core, "/s"))).toEqual(["r0", "r1", "r2"]);
  expect(await settled(append(first.core, "/s", "r2", 2n))).toMatchObject({ kind: "duplicate" });
  expect(await settled(append(first.core, "/s", "r3", 3n))).toMatchObject({ kind: "appended", startOffset: 3 });
});

/** Starts three nodes. Node 2 owns `/s`, which has `count` records, one per segment. */
async function threeWithRecords(count: number): Promise<[Member, Member, Member]> {
  const members = await three();
  await settled(members[1].core.streams.create({ ...PLAIN, name: "/s" }));
  for (let at = 0; at < count; at++) await settled(append(members[1].core, "/s", `r${at}`));
  return members;
}

async function untilReadAhead({ wal }: Member): Promise<void> {
  for (let waitedMs = 0; wal.readCount === 0 && waitedMs < FAILOVER_MS; waitedMs += 100) await cluster.clock.advance(100);
}

test("only the successor prefetches a silent node's WAL, and after the fence it reads only the end", async () => {
  const [first, second, third] = await threeWithRecords(20);
  second.kill();
  await cluster.clock.advance(1500);
  expect(first.wal.readCount).toBe(0);
  await untilReadAhead(first);
  expect([stateOf(first, second.core), first.wal.readCount]).toEqual(["live", 20]);
  await cluster.clock.advance(FAILOVER_MS);
  // The last segment once, and the tombstone twice: for the scan and for the trim.
  expect([first.wal.readCount, third.wal.readCount]).toEqual([23, 0]);
  expect(await settled(bodies(first.core, "/s"))).toHaveLength(20);
});

test("a node whose WAL was prefetched can resume, and loses nothing if it crashes later", async () => {
  const [first, second] = await threeWithRecords(2);
  second.sql.faultOf = () => "refuse";
  await untilReadAhead(first);
  second.sql.faultOf = () => null;
  await cluster.clock.advance(FAILOVER_TIMEOUT_MS);
  expect(first.wal.readCount).toBeGreaterThan(0);
  await settled(append(second.core, "/s", "r2"));
  second.kill();
  await cluster.clock.advance(FAILOVER_MS);
  expect(await settled(bodies(first.core, "/s"))).toEqual(["r0", "r1", "r2"]);
});

test("the first read of a recovered stream makes no store request", async () => {
  const [first, second] = await threeWithRecords(2);
  second.kill();
  await cluster.clock.advance(FAILOVER_MS);
  const reads = spyOn(cluster.store, "read");
  expect(await settled(bodies(first.core, "/s"))).toEqual(["r0", "r1"]);
  expect(reads).not.toHaveBeenCalled();
});

test.each(["fail", "hang"])("cache warm-up reads that %s do not delay recovery", async (how) => {
  const [first, second] = await threeWithRecords(2);
  const reads = spyOn(first.core.engine, "committedTailState").mockImplementation(() =>
    how === "hang" ? new Promise(() => {}) : Promise.reject(new PicoError("storage_failed", "the store is unreachable")),
  );
  second.kill();
  await cluster.clock.advance(FAILOVER_MS);
  expect(reads).toHaveBeenCalled();
  expect(await settled(bodies(first.core, "/s"))).toEqual(["r0", "r1"]);
});

test("a peer's fence starts the recovery immediately, and its database queries do not wait for the store", async () => {
  const [first, second, third] = await three();
  const victim = second.core.metadata.registration ?? { nodeId: 2, nodeEpoch: 0 };
  second.kill();
  const { counter = 0 } = (await settled(third.sql.readHeartbeats())).find(({ registration }) => registration.nodeId === 2) ?? {};
  // Wait for a heartbeat poll, so that the next log poll comes before the next heartbeat poll.
  const polls = () => first.sql.calls.filter((method) => method === "readHeartbeats").length;
  for (const before = polls(); polls() === before; ) await cluster.clock.advance(1);
  third.core.metadata.propose({ type: "fence", victim }, [{ victim, counter }]);
  const listing = spyOn(cluster.store, "list").mockImplementation(() => new Promise(() => {}));
  let callCount = 0;
  for (let waitedMs = 0; stateOf(first, second.core) !== "fenced" && waitedMs < 1000; waitedMs++) {
    callCount = first.sql.calls.length;
    await cluster.clock.advance(1);
  }
  expect(first.core.failover.recovering).toEqual([victim]);
  expect(listing).toHaveBeenCalledTimes(1);
  // The calls read the fence, report the recovery, and read the segment number that the WAL must reach and the final counter.
  expect(first.sql.calls.slice(callCount).sort()).toEqual(["heartbeat", "readHeartbeats", "readHeartbeats", "readLog"]);
  listing.mockRestore();
});

test("the remaining node recovers two nodes that crash at the same time", async () => {
  const [first, second, third] = await three();
  await settled(first.core.streams.create({ ...PLAIN, name: "/a", records: [record("a")] }));
  await settled(second.core.streams.create({ ...PLAIN, name: "/b", records: [record("b")] }));
  first.kill();
  second.kill();
  await cluster.clock.advance(FAILOVER_MS);
  expect([await settled(bodies(third.core, "/a")), await settled(bodies(third.core, "/b"))]).toEqual([["a"], ["b"]]);
});

test("if the recovering node crashes midway, the next node recovers both", async () => {
  const [first, second, third] = await three();
  await settled(second.core.streams.create({ ...PLAIN, name: "/s", records: [record("s")] }));
  // The first node fences and starts the recovery, but cannot finish it.
  first.wal.isCut = true;
  second.kill();
  await cluster.clock.advance(1000 + FAILOVER_TIMEOUT_MS + 1000);
  expect(first.core.failover.recovering).toEqual([second.core.metadata.registration ?? { nodeId: 2, nodeEpoch: 0 }]);
  first.kill();
  await cluster.clock.advance(FAILOVER_MS);
  expect(await settled(bodies(third.core, "/s"))).toEqual(["s"]);
  expect([stateOf(third, first.core), stateOf(third, second.core)]).toEqual(["ended", "ended"]);
});

test("the next node takes over a recovery if the recovering node cannot reach the store", async () => {
  const [first, second, third] = await three();
  await settled(second.core.streams.create({ ...PLAIN, name: "/s", records: [record("s")] }));
  first.wal.isCut = true;
  second.kill();
  await cluster.clock.advance(FAILOVER_MS + 40_000);
  expect(ownerOf(third, "/s")).toBe(3);
  expect(await settled(bodies(third.core, "/s"))).toEqual(["s"]);
});

test("a database outage that affects all nodes fences none of them", async () => {
  const members = await three();
  for (const fault of ["refuse", "lose_request", "hang"] as const) {
    for (const { sql } of members) sql.faultOf = () => fault;
    await cluster.clock.advance(30_000);
    for (const { sql } of members) {
      sql.faultOf = () => null;
      sql.unhang();
    }
    await cluster.clock.advance(30_000);
    for (const member of members) {
      expect(members.map(({ core }) => stateOf(member, core))).toEqual(["live", "live", "live"]);
    }
  }
});

test("a node that cannot reach the database is fenced by others and fences none of them", async () => {
  const [first, second, third] = await three();
  first.sql.faultOf = () => "refuse";
  await cluster.clock.advance(FAILOVER_MS);
  first.sql.faultOf = () => null;
  await cluster.clock.advance(1000);
  expect([first, second, third].map(({ core }) => stateOf(second, core))).toEqual(["ended", "live", "live"]);
  expect(first.core.phase).toBe("stopped");
});

test("an owner without its database serves reads while its WAL shows no takeover, and then stops", async () => {
  const [first, second] = await three();
  await settled(second.core.streams.create({ ...PLAIN, name: "/s", records: [record("s")] }));
  second.sql.faultOf = () => "hang";
  await cluster.clock.advance(FAILOVER_TIMEOUT_MS - 500);
  expect(second.core.gate.isOpen).toBe(false);
  expect(await settled(bodies(second.core, "/s"))).toEqual(["s"]);
  for (let waitedMs = 0; stateOf(first, second.core) !== "ended" && waitedMs < FAILOVER_MS; waitedMs += 50) await cluster.clock.advance(50);
  expect(stateOf(first, second.core)).toBe("ended");
  const zombie = codeOf(() => bodies(second.core, "/s"));
  await cluster.clock.advance(100);
  expect(await settled(zombie)).toBe("unavailable");
  expect(second.core.phase).toBe("stopped");
});

/** Makes each WAL request take 20 ms and take effect halfway through. */
function slowDown({ wal }: Member): void {
  const slowly = async <T>(call: () => Promise<T>) => {
    await sleep(cluster.clock, 10);
    const result = await call();
    await sleep(cluster.clock, 10);
    return result;
  };
  const [create, list, read] = [wal.create.bind(wal), wal.list.bind(wal), wal.read.bind(wal)];
  wal.create = (...args) => slowly(() => create(...args));
  wal.list = (...args) => slowly(() => list(...args));
  wal.read = (...args) => slowly(() => read(...args));
}

/** Cuts node 1 off from the database, while a client appends to it continuously for as long as `shouldContinue` returns true. */
async function cutOffBusyOwner(successorId: number, shouldContinue = () => true) {
  cluster = new Cluster();
  const owner = await cluster.start(1);
  await settled(owner.core.streams.create({ ...PLAIN, name: "/busy" }));
  const successor = await cluster.start(successorId);
  for (const member of [owner, successor]) slowDown(member);
  owner.sql.faultOf = () => "refuse";
  const acknowledged: string[] = [];
  void codeOf(async () => {
    while (shouldContinue()) {
      await append(owner.core, "/busy", `${acknowledged.length}`);
      acknowledged.push(`${acknowledged.length}`);
    }
  });
  return { owner, successor, acknowledged };
}

test.each([
  ["another node", 2, false],
  ["its own next incarnation", 1, false],
  ["another node while it tries to stop", 2, true],
])("a busy owner without its database is taken over by %s", async (_, successorId, isStopping) => {
  const { owner, successor, acknowledged } = await cutOffBusyOwner(successorId);
  await cluster.clock.advance(1000);
  if (isStopping) owner.core.stop().catch(() => {});
  await cluster.clock.advance(FAILOVER_MS);
  expect([stateOf(successor, owner.core), owner.core.phase]).toEqual(["ended", "stopped"]);
  expect(await settled(owner.core.failed)).toMatchObject({ code: "fenced_node", message: expect.stringContaining("/fence/1/") });
  expect(acknowledged.length).toBeGreaterThan(0);
  expect((await settled(bodies(successor.core, "/busy"))).slice(0, acknowledged.length)).toEqual(acknowledged);
});

test("an idle owner without its database stops once it is fenced, even if the store rejects the first notices", async () => {
  const { owner } = await cutOffBusyOwner(2, () => false);
  const create = cluster.store.create.bind(cluster.store);
  let rejectionsLeft = 2;
  cluster.store.create = (key, bytes) =>
    key.includes("/fence/") && rejectionsLeft-- > 0 ? Promise.reject(new PicoError("storage_failed", "slow down")) : create(key, bytes);
  await cluster.clock.advance(FAILOVER_MS + 3000);
  expect(owner.core.phase).toBe("stopped");
  expect(await settled(owner.core.failed)).toMatchObject({ code: "fenced_node", message: expect.stringContaining("/fence/1/") });
});

test("failing to store the fence notice does not block the tombstone", async () => {
  let isBusy = true;
  const { owner, successor } = await cutOffBusyOwner(2, () => isBusy);
  const create = cluster.store.create.bind(cluster.store);
  cluster.store.create = (key, bytes) =>
    key.includes("/fence/") ? Promise.reject(new PicoError("storage_failed", "access denied")) : create(key, bytes);
  await cluster.clock.advance(FAILOVER_MS);
  expect(stateOf(successor, owner.core)).toBe("fenced");
  isBusy = false;
  await cluster.clock.advance(RECOVERY_END_MS + 1000);
  expect(stateOf(successor, owner.core)).toBe("ended");
});

test("an owner without its database and WAL fails requests after a bounded wait and releases waiting readers", async () => {
  const [, second] = await three();
  const { info } = await settled(second.core.streams.create({ ...PLAIN, name: "/s", records: [record("s")] }));
  second.sql.faultOf = () => "hang";
  second.wal.isCut = true;
  const waiting = second.core.streams.wait(info.streamId, 1, 600_000, null);
  await cluster.clock.advance(FAILOVER_TIMEOUT_MS);
  const read = codeOf(() => bodies(second.core, "/s"));
  await cluster.clock.advance(OWNERSHIP_CHECK_WAIT_MS + 200);
  expect(await settled(read)).toBe("unavailable");
  await cluster.clock.advance(2000);
  expect(await settled(waiting)).toBe("moved");
});

test("a fenced owner without its database releases waiting readers even if no request arrives", async () => {
  const [, second] = await three();
  const { info } = await settled(second.core.streams.create({ ...PLAIN, name: "/s", records: [record("s")] }));
  const waiting = second.core.streams.wait(info.streamId, 1, 600_000, null);
  for (let turns = 0; turns < 20; turns++) await quiet();
  second.sql.faultOf = () => "hang";
  await cluster.clock.advance(FAILOVER_MS);
  expect(await settled(waiting)).toBe("moved");
  expect(second.core.phase).toBe("stopped");
});

test("reads continue throughout a database outage", async () => {
  const members = await three();
  const [, second] = members;
  await settled(second.core.streams.create({ ...PLAIN, name: "/s", records: [record("s")] }));
  for (const { sql } of members) sql.faultOf = () => "hang";
  for (let seconds = 0; seconds < 20; seconds++) {
    await cluster.clock.advance(1000);
    expect(await settled(bodies(second.core, "/s"))).toEqual(["s"]);
  }
});

test("a silent node with a local WAL is never fenced, and peers report how long it has been silent", async () => {
  cluster = new Cluster();
  const first = await cluster.start(1);
  const second = await cluster.start(2, "local");
  await cluster.clock.advance(3000);
  second.kill();
  await cluster.clock.advance(60_000);
  expect(stateOf(first, second.core)).toBe("live");
  const name = second.core.metadata.registration;
  expect(name === null ? 0 : first.core.metadata.heartbeatMonitor?.silentForMs(name)).toBeGreaterThan(50_000);
});

test("a node that restarts while a peer recovers its previous incarnation serves, whichever finishes first", async () => {
  const owners = new Set<number>();
  for (const delayMs of [0, 3000, 5500, 6000, 6500, 7000, 7500]) {
    cluster = new Cluster();
    const first = await cluster.start(1);
    const second = await cluster.start(2);
    await settled(second.core.streams.create({ ...PLAIN, name: "/s", records: [record("s")] }));
    second.kill();
    await cluster.clock.advance(delayMs);
    const again = await cluster.start(2);
    await cluster.clock.advance(FAILOVER_MS + 5000);
    expect([delayMs, again.core.phase, first.core.phase]).toEqual([delayMs, "serving", "serving"]);
    const owner = ownerOf(first, "/s") === 1 ? first : again;
    owners.add(owner === first ? 1 : 2);
    expect(await settled(bodies(owner.core, "/s"))).toEqual(["s"]);
    expect(await settled(append(owner.core, "/s", "t"))).toMatchObject({ startOffset: 1 });
    await settled(again.core.streams.create({ ...PLAIN, name: "/t", records: [record("t")] }));
    await cluster[Symbol.asyncDispose]();
  }
  expect([...owners].sort()).toEqual([1, 2]);
});

/** Delays the node's `commit` or `end` proposals until `until` resolves. */
function hold({ metadata }: NodeCore, type: "commit" | "end", until: (command: Command) => Promise<unknown>): void {
  const propose = metadata.propose.bind(metadata);
  metadata.propose = (command, ...rest) => {
    if (command.type !== type) return propose(command, ...rest);
    return { outcome: until(command).then(() => propose(command, ...rest).outcome), withdraw: () => false, isSent: true };
  };
}

test("a restarted node leaves its recovery to a faster peer instead of rereading its WAL", async () => {
  const [first, , third] = await three();
  await settled(third.core.streams.create({ name: "/s", ...PLAIN }));
  for (let seq = 0; seq < 5; seq++) await settled(append(third.core, "/s", `${seq}`));
  const [isBack, isCommitted] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  hold(first.core, "commit", () => isBack.promise);
  first.core.metadata.onApplied((commands) => {
    if (commands.some(({ type }) => type === "commit")) isCommitted.resolve();
  });
  third.kill();
  await advanceUntil(cluster.clock, () => first.core.failover.recovering.length > 0, { limitMs: 10_000 });
  const restarted = await cluster.start(3, "object", (core) =>
    hold(core, "commit", () => {
      isBack.resolve();
      return isCommitted.promise;
    }),
  );
  await cluster.clock.advance(5000);
  expect([restarted.core.isReady, ownerOf(first, "/s")]).toEqual([true, 1]);
  // Five segments and the tombstone.
  expect(restarted.wal.readCount).toBeLessThan(10);
  expect(await settled(bodies(first.core, "/s"))).toEqual(["0", "1", "2", "3", "4"]);
});

test.each([2, 3])(
  "with %i nodes, streams are served within 10 s even if the faster recovering node crashes before it finishes",
  async (count) => {
    cluster = new Cluster();
    const { clock, members } = cluster;
    for (let nodeId = 1; nodeId <= count; nodeId++) await cluster.start(nodeId);
    const [faster, victim] = [members[0], members.at(-1)] as [Member, Member];
    await settled(victim.core.streams.create({ name: "/s", ...PLAIN }));
    await settled(append(victim.core, "/s", "x"));
    await clock.advance(2000);
    hold(faster.core, "commit", () => sleep(clock, 800));
    victim.kill();
    await clock.advance(800);
    const restarted = await cluster.start(count, "object", (core) => hold(core, "commit", () => sleep(clock, 600)));
    await clock.advance(5600);
    expect([faster.core.failover.recovering.length, restarted.core.phase]).toEqual([1, "recovering"]);
    faster.kill();
    await clock.advance(3500);
    expect(restarted.core.isReady).toBe(true);
    // A third node may end the registration first.
    const successor = ownerOf(restarted, "/s") === count ? restarted : (members[1] as Member);
    expect(await settled(append(successor.core, "/s", "y"))).toMatchObject({ startOffset: 1 });
  },
);

test("a node with a slow startup fences a peer that crashed meanwhile within the usual time", async () => {
  cluster = new Cluster();
  const { clock } = cluster;
  const [faster, victim] = [await cluster.start(1), await cluster.start(2)];
  await settled(victim.core.streams.create({ name: "/s", ...PLAIN }));
  await settled(append(victim.core, "/s", "x"));
  hold(faster.core, "commit", () => sleep(clock, 800));
  await clock.advance(2000);
  victim.kill();
  await clock.advance(800);
  const restarted = await cluster.start(2, "object", (core) => hold(core, "commit", () => sleep(clock, 600)));
  await clock.advance(5600);
  faster.kill();
  restarted.wal.beforeList = () => sleep(clock, 15_000);
  await advanceUntil(clock, () => restarted.core.isReady, { limitMs: 60_000 });
  expect(stateOf(restarted, faster.core)).toBe("live");
  await clock.advance(FAILOVER_TIMEOUT_MS + 2000);
  expect(stateOf(restarted, faster.core)).toBe("fenced");
});

test("a restarted node that finds its WAL trimmed waits for the database to confirm that a peer recovered it", async () => {
  const [first, , third] = await three();
  await settled(third.core.streams.create({ name: "/s", ...PLAIN }));
  for (let seq = 0; seq < 5; seq++) await settled(append(third.core, "/s", `${seq}`));
  // Let its heartbeats report the last durable segment.
  await cluster.clock.advance(2000);
  const isBack = Promise.withResolvers<void>();
  hold(first.core, "commit", () => isBack.promise);
  third.kill();
  await advanceUntil(cluster.clock, () => first.core.failover.recovering.length > 0, { limitMs: 10_000 });
  const isTrimmed = Promise.withResolvers<void>();
  const restarted = await cluster.start(3, "object", () => {
    const { wal, sql } = cluster.members.at(-1) as Member;
    wal.beforeList = () => {
      sql.faultOf = (method) => (method === "readLog" || method === "rowIdAt" ? "refuse" : null);
      isBack.resolve();
      return isTrimmed.promise;
    };
  });
  await cluster.clock.advance(5000);
  expect([stateOf(first, third.core), await first.wal.list(third.core.metadata.registration as RegistrationName, 0)]).toEqual([
    "ended",
    [6],
  ]);
  isTrimmed.resolve();
  await cluster.clock.advance(2000);
  expect(restarted.core.phase).toBe("recovering");
  restarted.sql.faultOf = () => null;
  await cluster.clock.advance(5000);
  expect([restarted.core.isReady, ownerOf(first, "/s")]).toEqual([true, 1]);
});

test("a node that is still recovering acquires no unowned streams, so peers can serve them", async () => {
  const [first, second, third] = await three();
  await settled(second.core.streams.create({ name: "/own", ...PLAIN, records: [record("x")] }));
  await settled(third.core.streams.create({ name: "/free", ...PLAIN, records: [record("a")] }));
  await settled(third.core.stop());
  second.kill();
  const restarted = await cluster.start(2, "object", (core) => hold(core, "commit", () => new Promise(() => {})));
  await cluster.clock.advance(FAILOVER_TIMEOUT_MS + 1000);
  expect([restarted.core.phase, restarted.core.metadata.registration?.nodeId]).toEqual(["recovering", 2]);
  expect(await settled(codeOf(() => bodies(restarted.core, "/free")))).toBe("unavailable");
  expect(await settled(codeOf(() => restarted.core.streams.create({ name: "/new", ...PLAIN })))).toBe("unavailable");
  expect(await settled(bodies(first.core, "/free"))).toEqual(["a"]);
});

test.each([2, 3])("a WAL that a peer recovers while startup is recovering node %d is not reported as corrupt", async (heldNodeId) => {
  const [first, second, third] = await three();
  await settled(second.core.streams.create({ name: "/b", ...PLAIN, records: [record("b")] }));
  await settled(third.core.streams.create({ name: "/c", ...PLAIN, records: [record("c")] }));
  // The first node fences both peers but recovers neither.
  first.wal.isCut = true;
  second.kill();
  third.kill();
  await cluster.clock.advance(1000 + FAILOVER_TIMEOUT_MS + 1000);
  first.kill();
  const { log, lines } = noted();
  cluster.log = log;
  const isRecovered = Promise.withResolvers<void>();
  const again = await cluster.start(1, "object", (core) =>
    hold(core, "end", async (command) => command.type === "end" && command.victim.nodeId === heldNodeId && isRecovered.promise),
  );
  await cluster.clock.advance(FAILOVER_TIMEOUT_MS + 5000);
  cluster.log = silentLog;
  const fourth = await cluster.start(4);
  await advanceUntil(cluster.clock, () => stateOf(fourth, third.core) === "ended", { limitMs: 100_000 });
  // Let the fourth node trim the WAL that it recovered.
  await cluster.clock.advance(1000);
  expect([again.core.phase, ownerOf(fourth, "/c")]).toEqual(["recovering", 4]);
  isRecovered.resolve();
  await cluster.clock.advance(5000);
  expect([again.core.phase, ownerOf(again, "/b"), ownerOf(again, "/c")]).toEqual(["serving", 1, 4]);
  expect(lines.filter(({ text }) => text.startsWith("warn"))).toEqual([
    expect.objectContaining({ text: expect.stringContaining("another process with this node id may be running") }),
  ]);
});

test.each([false, true])(
  "after a database rollback, a stream that had moved continues after its later owner's records (database outage: %p)",
  async (hasOutage) => {
    cluster = new Cluster();
    const first = await cluster.start(1);
    const second = await cluster.start(2);
    await settled(first.core.streams.create({ name: "/s", ...PLAIN }));
    await settled(append(first.core, "/s", "a"));
    await settled(first.core.engine.uploadNow());
    const { metadata } = first.core;
    const { appliedIndex } = metadata.view;
    const streamId = metadata.view.streamByName("/s")?.streamId ?? 0;
    const deadlineMs = metadata.databaseNowMs() + 20_000;
    await settled(metadata.propose({ type: "start_transfer", streamId, toNodeId: 2, deadlineMs }).outcome);
    await advanceUntil(cluster.clock, () => ownerOf(second, "/s") === 2, { limitMs: 10_000 });
    await settled(append(second.core, "/s", "b"));
    const other = second.core.metadata.registration;
    if (other === null) throw new Error("expected the second node to be registered");
    for (const member of [first, second]) member.kill();
    rollBack(cluster.database, appliedIndex, other);
    const isAppended = Promise.withResolvers<void>();
    // Hold back any commit made after the node is ready: a recovery that late would lose the race with the append.
    const again = await cluster.start(1, "object", (core) => {
      hold(core, "commit", async () => core.isReady && isAppended.promise);
      const sql = cluster.members.at(-1)?.sql;
      const report = core.metadata.reportRecovering.bind(core.metadata);
      let tries = 0;
      core.metadata.reportRecovering = (victims) => {
        report(victims);
        const isFirst = victims.some(({ nodeId }) => nodeId === 2) && ++tries === 1;
        if (hasOutage && sql !== undefined) sql.faultOf = (method) => (isFirst && method === "readHeartbeats" ? "refuse" : null);
      };
    });
    await advanceUntil(cluster.clock, () => again.core.isReady, { stepMs: 10, limitMs: 10_000 });
    expect(await settled(append(again.core, "/s", "c"))).toMatchObject({ startOffset: 2 });
    isAppended.resolve();
    expect(await settled(bodies(again.core, "/s"))).toEqual(["a", "b", "c"]);
  },
);

test.each([false, true])(
  "a permanently unreadable WAL blocks a lone node's startup unless the loss is accepted (accepted: %p)",
  async (isAccepted) => {
    cluster = new Cluster();
    const [first, second] = [await cluster.start(1), await cluster.start(2)];
    await settled(first.core.streams.create({ name: "/s", ...PLAIN, records: [record("a")] }));
    await settled(second.core.streams.create({ name: "/lost", ...PLAIN, records: [record("b")] }));
    first.wal.withheldNodeId = 2;
    second.kill();
    await cluster.clock.advance(1000 + FAILOVER_TIMEOUT_MS + 1000);
    first.kill();
    cluster.acceptsMissing = isAccepted;
    const again = await cluster.start(1, "object", () => {
      const wal = cluster.members.at(-1)?.wal;
      if (wal !== undefined) wal.withheldNodeId = 2;
    });
    for (let waits = 0; !again.core.isReady && waits < 240; waits++) await cluster.clock.advance(1000);
    expect(again.core.isReady).toBe(isAccepted);
    if (isAccepted) expect(await settled(bodies(again.core, "/s"))).toEqual(["a"]);
  },
);

test("records replayed from an incarnation that a peer ended are discarded, and do not affect streams that move back", async () => {
  const [first, , third] = await three();
  await settled(third.core.streams.create({ name: "/s", ...PLAIN }));
  await settled(append(third.core, "/s", "old"));
  const [isBack, isCommitted, hasTimedOut] = [0, 1, 2].map(() => Promise.withResolvers<void>());
  if (isBack === undefined || isCommitted === undefined || hasTimedOut === undefined) throw new Error("expected three promises");
  hold(first.core, "commit", () => isBack.promise);
  hold(first.core, "end", () => hasTimedOut.promise);
  first.core.metadata.onApplied((commands) => {
    if (commands.some(({ type }) => type === "commit")) isCommitted.resolve();
  });
  third.kill();
  await advanceUntil(cluster.clock, () => first.core.failover.recovering.length > 0, { limitMs: 10_000 });
  // The restarted node replays its WAL, has its commit rejected, times out waiting for the peer, and retries. Only then does the
  // peer end the registration.
  const restarted = await cluster.start(3, "object", (core) => {
    hold(core, "commit", () => {
      isBack.resolve();
      return isCommitted.promise;
    });
    const report = core.metadata.reportRecovering.bind(core.metadata);
    let ends = 0;
    core.metadata.reportRecovering = (victims) => {
      report(victims);
      if (victims.length === 0 && ++ends === 2) hasTimedOut.resolve();
    };
  });
  await advanceUntil(cluster.clock, () => restarted.core.isReady, { limitMs: 10_000 });
  expect([restarted.core.isReady, ownerOf(first, "/s")]).toEqual([true, 1]);

  await settled(append(first.core, "/s", "new"));
  const { metadata } = first.core;
  const streamId = metadata.view.streamByName("/s")?.streamId ?? 0;
  const deadlineMs = metadata.databaseNowMs() + 20_000;
  await settled(metadata.propose({ type: "start_transfer", streamId, toNodeId: 3, deadlineMs }).outcome);
  await advanceUntil(cluster.clock, () => ownerOf(restarted, "/s") === 3, { limitMs: 10_000 });
  expect(await settled(bodies(restarted.core, "/s"))).toEqual(["old", "new"]);
  // A leftover segment would also keep all later segments in memory.
  expect([...restarted.core.engine.cache.pendingSegments()].map(({ wal }) => wal)).toEqual([]);
});

import { describe, expect, spyOn, test } from "bun:test";
import { EXCLUSIVE_LIFE, type LifeLock } from "../../src/backends/incarnation-lock.ts";
import { NodeCore } from "../../src/core/node-core.ts";
import { LocalDiskWal } from "../../src/engine/wal/stores/local.ts";
import { ObjectWal } from "../../src/engine/wal/stores/object.ts";
import { PicoError } from "../../src/lib/errors.ts";
import { encodeBatch, encodeCommand } from "../../src/metadata/commands/command-format.ts";
import { objectKey } from "../../src/metadata/state/entries.ts";
import { MemoryObjectStore } from "../../src/storage/memory-object-store.ts";
import { MemoryDirectory } from "../engine/wal/stores/memory-directory.ts";
import { type Fault, MemoryDatabase, MemorySqlStore } from "../metadata/memory-sql-store.ts";
import { codeOf } from "../support/code-of.ts";
import { coreSettings, NO_ADDRESSES } from "../support/core-settings.ts";
import { ManualClock, quiet, settled } from "../support/manual-clock.ts";
import { noted } from "../support/noted-log.ts";
import { SeededRandom } from "../support/seeded-random.ts";
import { silentLog } from "../support/silent-log.ts";
import { record } from "../support/test-node.ts";

const SETTINGS = coreSettings({ logCacheBytes: 0 });

/** The WAL of one host, whose `begin` a test can hold or refuse, and which can stop answering creates. */
class HeldWal extends ObjectWal {
  held: Promise<void> = Promise.resolve();
  isFull = false;
  isSilent = false;
  override async begin(): Promise<void> {
    await this.held;
    if (this.isFull) throw new PicoError("storage_full", "no room for the first files of the WAL");
  }
  override create(...parameters: Parameters<ObjectWal["create"]>) {
    return this.isSilent ? new Promise<never>(() => {}) : super.create(...parameters);
  }
}

/** Another process holds it. */
const NO_LOCK: LifeLock = { provesDeathOf: () => false, noteLife: async () => {} };

function makeHost() {
  const clock = new ManualClock();
  const store = new MemoryObjectStore(clock);
  const database = new MemoryDatabase(clock);
  let seed = 0;
  const open = (isAlone = true, log = silentLog) => {
    const sql = new MemorySqlStore(database);
    const wal = new HeldWal(store, "c");
    const random = new SeededRandom(++seed);
    const components = { clock, random, log, sql, store, wal, settings: SETTINGS, lifeLock: isAlone ? EXCLUSIVE_LIFE : NO_LOCK };
    return NodeCore.open(components).then((core) => ({ core, sql, wal }));
  };
  return { clock, store, database, open };
}

const create = { contentType: "text/plain", ttlSeconds: null, expiresAtMs: null, isClosed: false, fork: null };

async function bodiesAt(core: NodeCore, name: string): Promise<number> {
  const page = await settled(core.streams.read({ name, from: "start", recordsMax: 0, bytesMax: 1000 }));
  return page.next;
}

describe("a node without sockets", () => {
  test("serves after a start, and what it took is there after a crash and after a stop", async () => {
    const { clock, open } = makeHost();
    const first = await settled(open());
    await settled(first.core.start(NO_ADDRESSES));
    expect(first.core.phase).toBe("serving");
    await settled(first.core.streams.create({ ...create, name: "/a", records: [record("x")] }));
    first.core.abandon();
    await clock.advance(1000);
    const second = await settled(open());
    await settled(second.core.start(NO_ADDRESSES));
    expect(await bodiesAt(second.core, "/a")).toBe(1);
    await settled(second.core.stop());
    expect(second.core.phase).toBe("stopped");
    expect([...second.core.metadata.view.registrations()].map(({ state }) => state)).toEqual(["ended", "ended"]);
    await clock.advance(1000);
    const third = await settled(open());
    await settled(third.core.start(NO_ADDRESSES));
    expect(await bodiesAt(third.core, "/a")).toBe(1);
    third.core.abandon();
  });

  test("without a lock it leaves a life that sends heartbeats alone, also one that is still recovering", async () => {
    const { clock, open } = makeHost();
    const first = await settled(open());
    const { promise: isRecovered, resolve } = Promise.withResolvers<void>();
    first.wal.held = isRecovered;
    const starting = first.core.start(NO_ADDRESSES);
    await clock.advance(1000);
    const second = await settled(open(false));
    const refusal = codeOf(() => second.core.start(NO_ADDRESSES));
    await clock.advance(20_000);
    expect(await settled(refusal)).toBe("locked");
    resolve();
    await settled(starting);
    expect(first.core.phase).toBe("serving");
    first.core.abandon();
    second.core.abandon();
  });

  test("without a lock it replaces a life whose heartbeat stood still for the failover limit, and no sooner", async () => {
    const { clock, open } = makeHost();
    const first = await settled(open());
    await settled(first.core.start(NO_ADDRESSES));
    await settled(first.core.streams.create({ ...create, name: "/a", records: [record("x")] }));
    await clock.advance(2000);
    // Paused: it sends nothing more, and knows nothing of it.
    first.sql.faultOf = () => "hang";
    const second = await settled(open(false));
    const starting = second.core.start(NO_ADDRESSES);
    await clock.advance(SETTINGS.failoverTimeoutMs - 500);
    expect(second.core.metadata.registration).toBeNull();
    await clock.advance(2000);
    await settled(starting);
    expect(await bodiesAt(second.core, "/a")).toBe(1);
    first.sql.faultOf = () => null;
    first.sql.unhang();
    const append = { name: "/a", close: false, matchTail: null, streamSeq: null, mimeType: null, producer: null };
    expect(await settled(codeOf(() => first.core.streams.append({ ...append, records: [record("y")] })))).not.toBeNull();
    await clock.advance(20_000);
    expect(first.core.phase).toBe("stopped");
    second.core.abandon();
  });

  for (const acceptsMissing of [false, true]) {
    test(`the lock of one WAL directory says nothing of a life that writes to another${acceptsMissing ? ", also where missing ones are accepted" : ""}`, async () => {
      const clock = new ManualClock();
      const store = new MemoryObjectStore(clock);
      const database = new MemoryDatabase(clock);
      // The same path on two hosts.
      const open = async (seed: number) => {
        const random = new SeededRandom(seed);
        const wal = await LocalDiskWal.open({ directory: new MemoryDirectory(), random });
        const sql = new MemorySqlStore(database);
        const settings = { ...SETTINGS, acceptsMissing };
        return NodeCore.open({ clock, random, log: silentLog, sql, store, wal, settings, lifeLock: EXCLUSIVE_LIFE });
      };
      const first = await settled(open(1));
      await settled(first.start(NO_ADDRESSES));
      await settled(first.streams.create({ ...create, name: "/a", records: [record("x")] }));
      const second = await settled(open(2));
      const refusal = codeOf(() => second.start(NO_ADDRESSES));
      await clock.advance(20_000);
      expect(await settled(refusal)).toBe("locked");
      expect(first.phase).toBe("serving");
      expect(await bodiesAt(first, "/a")).toBe(1);
      first.abandon();
      second.abandon();
    });
  }

  for (const epoch of ["the same epoch", "a lower epoch"]) {
    test(`a register that its dead predecessor had sent takes effect late, with ${epoch}: the start goes on with the next one`, async () => {
      const { clock, open } = makeHost();
      const first = await settled(open());
      const insert = first.sql.insertBatch.bind(first.sql);
      let late: (() => Promise<unknown>) | null = null;
      first.sql.insertBatch = (batch) => {
        late ??= () => insert(batch);
        return new Promise<never>(() => {});
      };
      void codeOf(() => first.core.start(NO_ADDRESSES));
      for (let turns = 0; turns < 50; turns++) await quiet();
      first.core.abandon();
      if (epoch === "a lower epoch") await clock.advance(1);
      const second = await settled(open());
      const insertSecond = second.sql.insertBatch.bind(second.sql);
      second.sql.insertBatch = async (batch) => {
        const arrives = late;
        late = null;
        await arrives?.();
        return insertSecond(batch);
      };
      const starting = second.core.start(NO_ADDRESSES);
      await clock.advance(10_000);
      await settled(starting);
      expect(second.core.phase).toBe("serving");
      const states = [...second.core.metadata.view.registrations()].map(({ state }) => state);
      expect(states.sort()).toEqual(["ended", "live"]);
      second.core.abandon();
    });
  }

  test("a name that was taken in the log by what registered nothing is passed over, also while the clock stands behind", async () => {
    const { clock, open } = makeHost();
    const first = await settled(open());
    await settled(first.core.start(NO_ADDRESSES));
    const { nodeId, nodeEpoch } = first.core.metadata.registration ?? { nodeId: 0, nodeEpoch: 0 };
    first.core.abandon();
    const payload = encodeBatch([encodeCommand({ type: "resize", nodeId, slots: 2 })]);
    await first.sql.insertBatch({ rowId: "f".repeat(32), proposer: { nodeId, nodeEpoch: nodeEpoch + 1 }, batch: 0, payload, fences: [] });
    clock.stepWall(-3_600_000);
    const second = await settled(open());
    await settled(second.core.start(NO_ADDRESSES));
    expect(second.core.metadata.registration).toEqual({ nodeId, nodeEpoch: nodeEpoch + 2 });
    second.core.abandon();
  });

  test("a stream with a TTL that was in use lives a whole one from a step of the database's clock on, and no longer", async () => {
    const { clock, database, open } = makeHost();
    const { core } = await settled(open());
    await settled(core.start(NO_ADDRESSES));
    const ttl = { ...create, ttlSeconds: 3600n, records: [record("x")] };
    await settled(core.streams.create({ ...ttl, name: "/created" }));
    await settled(core.streams.create({ ...ttl, name: "/read" }));
    await settled(core.streams.create({ ...ttl, name: "/absolute", ttlSeconds: null, expiresAtMs: clock.nowMs() + 3_600_000 }));
    const names = () => core.streams.list({ prefix: "/", after: null, limit: 10 });
    expect(await bodiesAt(core, "/read")).toBe(1);
    await clock.advance(2000);
    database.clockOffsetMs += 86_400_000;
    await clock.advance(90_000);
    expect((await settled(Promise.resolve(names()))).items.map(({ name }) => name)).toEqual(["/created", "/read"]);
    expect(core.metadata.view.streamByName("/absolute")).toBeNull();
    expect(core.metadata.view.streamByName("/created")).not.toBeNull();
    expect(core.metadata.view.streamByName("/read")).not.toBeNull();
    await clock.advance(3_600_000);
    expect([...core.metadata.view.streams()]).toEqual([]);
    core.abandon();
  });

  test("stopped while it starts, it begins nothing: no heartbeat and no timer is left", async () => {
    const { clock, open } = makeHost();
    const { core, sql, wal } = await settled(open());
    const { promise, resolve } = Promise.withResolvers<void>();
    wal.held = promise;
    const starting = codeOf(() => core.start(NO_ADDRESSES));
    for (let turns = 0; turns < 50; turns++) await quiet();
    await settled(core.stop());
    resolve();
    expect(await settled(starting)).toBe("unavailable");
    expect(core.phase).toBe("stopped");
    const calls = sql.calls.length;
    await clock.advance(60_000);
    expect(sql.calls.length).toBe(calls);
    expect(clock.timerCount).toBe(0);
  });

  test("with room for the end of its old WAL and none for a WAL of its own, it serves reads, and starts when there is room", async () => {
    const { clock, open } = makeHost();
    const first = await settled(open());
    await settled(first.core.start(NO_ADDRESSES));
    await settled(first.core.streams.create({ ...create, name: "/a", records: [record("x")] }));
    first.core.abandon();
    await clock.advance(1000);
    const { core, wal } = await settled(open());
    // Reads are served before the start is complete only where a lock proves that nobody else writes.
    Object.defineProperty(wal, "kind", { value: "local" });
    wal.isFull = true;
    const starting = core.start(NO_ADDRESSES);
    await clock.advance(3000);
    expect([...core.metadata.view.registrations()].map(({ state }) => state)).toEqual(["ended", "live"]);
    expect(core.phase).toBe("degraded");
    expect(core.router.route("/a", "pico")).toEqual({ kind: "here" });
    expect(await bodiesAt(core, "/a")).toBe(1);
    const append = { name: "/a", close: false, producer: null, matchTail: null, streamSeq: null, mimeType: null };
    expect(await settled(codeOf(async () => core.streams.append({ ...append, records: [record("y")] })))).toBe("unavailable");
    wal.isFull = false;
    await clock.advance(3000);
    await settled(starting);
    await settled(core.streams.append({ ...append, records: [record("y")] }));
    expect(await bodiesAt(core, "/a")).toBe(2);
    core.abandon();
  });

  test("a stream with a TTL outlives a start without room for what its last life left, and one whole TTL behind it", async () => {
    const { clock, store, open } = makeHost();
    const first = await settled(open());
    await settled(first.core.start(NO_ADDRESSES));
    const ttl = { ...create, ttlSeconds: 60n, records: [record("x")] };
    for (const name of ["/read", "/listed"]) await settled(first.core.streams.create({ ...ttl, name }));
    for (let touches = 0; touches < 4; touches++) {
      await clock.advance(30_000);
      for (const name of ["/read", "/listed"]) expect(await bodiesAt(first.core, name)).toBe(1);
    }
    first.core.abandon();
    const { core, wal } = await settled(open());
    Object.defineProperty(wal, "kind", { value: "local" });
    const full = spyOn(store, "create").mockRejectedValue(new PicoError("storage_full", "no room for data objects"));
    const starting = core.start(NO_ADDRESSES);
    await clock.advance(3000);
    expect([...core.metadata.view.registrations()].map(({ state }) => state)).toEqual(["fenced", "live"]);
    expect(core.phase).toBe("degraded");
    const names = async () => (await core.streams.list({ prefix: "/", after: null, limit: 10 })).items.map(({ name }) => name);
    const { appliedIndex } = core.metadata.view;
    expect(await settled(names())).toEqual(["/listed", "/read"]);
    expect(await bodiesAt(core, "/read")).toBe(1);
    expect(await settled(names())).toEqual(["/listed", "/read"]);
    expect(core.metadata.view.appliedIndex).toBe(appliedIndex);
    full.mockRestore();
    await clock.advance(3000);
    await settled(starting);
    await clock.advance(55_000);
    expect(await settled(names())).toEqual(["/listed", "/read"]);
    await clock.advance(10_000);
    expect([...core.metadata.view.streams()]).toEqual([]);
    core.abandon();
  });

  test("a TTL shorter than a start without room for a WAL does not run out while appends are refused", async () => {
    const { clock, open } = makeHost();
    const first = await settled(open());
    await settled(first.core.start(NO_ADDRESSES));
    const ttl = { ...create, ttlSeconds: 1n, records: [record("x")] };
    for (const name of ["/idle", "/read"]) await settled(first.core.streams.create({ ...ttl, name }));
    first.core.abandon();
    const { core, wal } = await settled(open());
    Object.defineProperty(wal, "kind", { value: "local" });
    wal.isFull = true;
    const starting = core.start(NO_ADDRESSES);
    await clock.advance(500);
    expect(core.phase).toBe("degraded");
    expect(await bodiesAt(core, "/read")).toBe(1);
    await clock.advance(10_000);
    const listed = await settled(Promise.resolve(core.streams.list({ prefix: "/", after: null, limit: 10 })));
    expect(listed.items.map(({ name }) => name)).toEqual(["/idle", "/read"]);
    wal.isFull = false;
    while (core.phase !== "serving") await clock.advance(100);
    await settled(starting);
    // The first look for streams that are due is over, and the writers' next try comes.
    await clock.advance(500);
    const append = { close: false, producer: null, matchTail: null, streamSeq: null, mimeType: null, records: [record("y")] };
    for (const name of ["/idle", "/read"]) await settled(core.streams.append({ ...append, name }));
    await clock.advance(1500);
    expect([...core.metadata.view.streams()]).toEqual([]);
    core.abandon();
  });

  test("behind a graceful stop a writer who is refused for want of room keeps a stream with a short TTL alive", async () => {
    const { clock, open } = makeHost();
    const first = await settled(open());
    await settled(first.core.start(NO_ADDRESSES));
    await settled(first.core.streams.create({ ...create, ttlSeconds: 1n, name: "/a", records: [record("x")] }));
    await settled(first.core.stop());
    const { core, wal } = await settled(open());
    Object.defineProperty(wal, "kind", { value: "local" });
    wal.isFull = true;
    const starting = core.start(NO_ADDRESSES);
    const append = { name: "/a", close: false, producer: null, matchTail: null, streamSeq: null, mimeType: null, records: [record("y")] };
    for (let tries = 0; tries < 20; tries++) {
      await clock.advance(500);
      expect(await settled(codeOf(async () => core.streams.append(append)))).toBe("unavailable");
    }
    wal.isFull = false;
    while (core.phase !== "serving") await clock.advance(100);
    await settled(starting);
    await settled(core.streams.append(append));
    expect(await bodiesAt(core, "/a")).toBe(2);
    core.abandon();
  });

  test("a start that waits says so again when it waits for something else", async () => {
    const { clock, store, open } = makeHost();
    for (const name of ["/a", "/b"]) {
      const { core } = await settled(open());
      await settled(core.start(NO_ADDRESSES));
      await settled(core.streams.create({ ...create, name, records: [record("x")] }));
      await settled(core.stop());
      await clock.advance(1000);
    }
    const { log, lines } = noted();
    const { core } = await settled(open(true, log));
    const newest = [...core.metadata.view.objects()].at(-1);
    if (newest === undefined) throw new Error("nothing was uploaded");
    await store.delete([objectKey("c", newest)]);
    const size = spyOn(store, "size").mockRejectedValueOnce(new PicoError("storage_failed", "the store is busy"));
    const starting = codeOf(() => core.start(NO_ADDRESSES));
    await clock.advance(20_000);
    const waits = lines.map(({ text }) => text).filter((text) => text.includes("cannot start yet"));
    expect(waits).toHaveLength(2);
    expect(waits[0]).toContain("the store is busy");
    expect(waits[1]).toContain("--accept-missing");
    expect(size.mock.calls.length).toBeGreaterThan(5);
    core.abandon();
    await clock.advance(10_000);
    await settled(starting);
  });

  /** A stop that has uploaded everything, and waits for a database that is away. */
  async function stopWithoutDatabase(fault: Fault = "refuse") {
    const { clock, open } = makeHost();
    const { core, sql } = await settled(open());
    await settled(core.start(NO_ADDRESSES));
    await settled(core.streams.create({ ...create, name: "/a", records: [record("x")] }));
    await settled(core.engine.uploadNow());
    sql.faultOf = () => fault;
    let isOver = false;
    const stopped = codeOf(() => core.stop()).finally(() => {
      isOver = true;
    });
    await clock.advance(2000);
    expect(isOver).toBe(false);
    return { clock, open, core, sql, stopped };
  }

  for (const fault of ["refuse", "lose_request", "lose_answer"] as const) {
    test(`a stop while the database is away ends the registration once that is back (${fault})`, async () => {
      const { clock, core, sql, stopped } = await stopWithoutDatabase(fault);
      sql.faultOf = () => null;
      await clock.advance(3000);
      expect(await settled(stopped)).toBeNull();
      expect([...core.metadata.view.registrations()].map(({ state }) => state)).toEqual(["ended"]);
    });
  }

  test("given up while it waits for the database, a stop is over at once and leaves no timer", async () => {
    const { clock, core, sql, stopped } = await stopWithoutDatabase();
    core.abandon();
    expect(await settled(stopped)).toBe("unavailable");
    const calls = sql.calls.length;
    await clock.advance(60_000);
    expect(sql.calls.length).toBe(calls);
    expect(clock.timerCount).toBe(0);
  });

  test("fenced while it waits for the database, a stop is refused with that", async () => {
    const { clock, open, sql, stopped } = await stopWithoutDatabase();
    const successor = await settled(open());
    await settled(successor.core.start(NO_ADDRESSES));
    sql.faultOf = () => null;
    await clock.advance(3000);
    expect(await settled(stopped)).toBe("fenced_node");
    expect(await bodiesAt(successor.core, "/a")).toBe(1);
    successor.core.abandon();
  });

  test("a stop of a node that has failed is no graceful one: it is refused with the failure", async () => {
    const { open } = makeHost();
    const { core } = await settled(open());
    await settled(core.start(NO_ADDRESSES));
    core.fail(new PicoError("corrupt", "the log was replaced"));
    for (let turns = 0; turns < 50; turns++) await quiet();
    expect(await settled(codeOf(() => core.stop()))).toBe("corrupt");
  });

  test("a start that the node's own failure cuts short is refused with that failure", async () => {
    const { open } = makeHost();
    const { core, wal } = await settled(open());
    const { promise, resolve } = Promise.withResolvers<void>();
    wal.held = promise;
    const starting = codeOf(() => core.start(NO_ADDRESSES));
    for (let turns = 0; turns < 50; turns++) await quiet();
    core.fail(new PicoError("corrupt", "the log was replaced"));
    for (let turns = 0; turns < 50; turns++) await quiet();
    resolve();
    expect(await settled(starting)).toBe("corrupt");
  });

  test("fenced, it answers all who wait and all who come later, though its WAL does not answer, and serves nothing from memory", async () => {
    const { clock, open } = makeHost();
    const { core, wal } = await settled(open());
    await settled(core.start(NO_ADDRESSES));
    const append = { name: "/a", close: false, matchTail: null, streamSeq: null, mimeType: null };
    const send = (seq: bigint) => {
      const producer = { producerId: "p", producerEpoch: 0n, seq };
      return codeOf(() => core.streams.append({ ...append, records: [record("x")], producer }));
    };
    await settled(core.streams.create({ ...create, name: "/a", records: [record("x")] }));
    const { streamId } = await settled(core.streams.head("/a"));
    wal.isSilent = true;
    // 100 appends, and two copies of each, which their outcome decides.
    const appends = Array.from({ length: 300 }, (_, at) => send(BigInt(at % 100)));
    const waits = Array.from({ length: 100 }, () => core.streams.wait(streamId, 1, 600_000, null));
    await clock.advance(100);
    const successor = await settled(open());
    await settled(successor.core.start(NO_ADDRESSES));
    await clock.advance(1000);
    expect(new Set(await settled(Promise.all(appends)))).toEqual(new Set(["durability"]));
    expect(new Set(await settled(Promise.all(waits)))).toEqual(new Set(["moved"]));
    expect(core.phase).toBe("stopped");
    expect(await settled(send(100n))).toBe("unavailable");
    expect(await settled(core.streams.wait(streamId, 1, 600_000, null))).toBe("moved");
    expect(await settled(codeOf(async () => core.streams.head("/a")))).toBe("unavailable");
    const from = { name: "/a", from: "start", recordsMax: 0, bytesMax: 1000 } as const;
    expect(await settled(codeOf(async () => core.streams.read(from)))).toBe("unavailable");
    expect(await bodiesAt(successor.core, "/a")).toBe(1);
    successor.core.abandon();
  });
});

import { describe, expect, spyOn, test } from "bun:test";
import { LocalDiskWal } from "../../../src/engine/wal/stores/local.ts";
import { ObjectWal } from "../../../src/engine/wal/stores/object.ts";
import { MemoryObjectStore } from "../../../src/io/storage/memory-object-store.ts";
import { PicoError } from "../../../src/lib/errors.ts";
import { encodeBatch, encodeCommand } from "../../../src/metadata/commands/command-format.ts";
import { objectKey } from "../../../src/metadata/state/entries.ts";
import { EXCLUSIVE_INCARNATION_LOCK, type IncarnationLock } from "../../../src/node/backends/incarnation-lock.ts";
import { NodeCore } from "../../../src/node/core/node-core.ts";
import type { NodeDeps } from "../../../src/node/core/options.ts";
import { MemoryDirectory } from "../../engine/wal/stores/memory-directory.ts";
import { type Fault, MemoryDatabase, MemorySqlStore } from "../../metadata/memory-sql-store.ts";
import { codeOf } from "../../support/code-of.ts";
import { coreSettings, NO_ADDRESSES } from "../../support/core-settings.ts";
import { ManualClock, quiet, settled } from "../../support/manual-clock.ts";
import { noted } from "../../support/noted-log.ts";
import { SeededRandom } from "../../support/seeded-random.ts";
import { silentLog } from "../../support/silent-log.ts";
import { record } from "../../support/test-node.ts";

const SETTINGS = coreSettings({ logCacheBytes: 0 });

/** A WAL whose `begin` can be held or made to fail, and whose creates can be made to hang. */
class HeldWal extends ObjectWal {
  held: Promise<void> = Promise.resolve();
  isFull = false;
  isSilent = false;
  override async begin(): Promise<void> {
    await this.held;
    if (this.isFull) throw new PicoError("storage_full", "no space for the first files of the WAL");
  }
  override create(...parameters: Parameters<ObjectWal["create"]>) {
    return this.isSilent ? new Promise<never>(() => {}) : super.create(...parameters);
  }
}

/** A lock that another process holds. */
const NO_LOCK: IncarnationLock = { provesDeathOf: () => false, recordEpoch: async () => {} };

function makeHost() {
  const clock = new ManualClock();
  const store = new MemoryObjectStore(clock);
  const database = new MemoryDatabase(clock);
  let seed = 0;
  const open = (isAlone = true, log = silentLog) => {
    const sql = new MemorySqlStore(database);
    const wal = new HeldWal(store, "c");
    const random = new SeededRandom(++seed);
    const deps: NodeDeps = {
      clock,
      random,
      log,
      sql,
      store,
      wal,
      settings: SETTINGS,
      incarnationLock: isAlone ? EXCLUSIVE_INCARNATION_LOCK : NO_LOCK,
    };
    return NodeCore.open(deps).then((core) => ({ core, sql, wal }));
  };
  return { clock, store, database, open };
}

const create = { contentType: "text/plain", ttlSeconds: null, expiresAtMs: null, isClosed: false, fork: null };

async function bodiesAt(core: NodeCore, name: string): Promise<number> {
  const page = await settled(core.streams.read({ name, from: "start", recordsMax: 0, bytesMax: 1000 }));
  return page.next;
}

describe("NodeCore", () => {
  test("serves after startup, and keeps its records across a crash and a graceful stop", async () => {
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

  test("without a lock, does not replace an incarnation that sends heartbeats, even one that is still recovering", async () => {
    const { clock, open } = makeHost();
    const first = await settled(open());
    const { promise: isRecovered, resolve } = Promise.withResolvers<void>();
    first.wal.held = isRecovered;
    const starting = first.core.start(NO_ADDRESSES);
    await clock.advance(1000);
    const second = await settled(open(false));
    const rejection = codeOf(() => second.core.start(NO_ADDRESSES));
    await clock.advance(20_000);
    expect(await settled(rejection)).toBe("locked");
    resolve();
    await settled(starting);
    expect(first.core.phase).toBe("serving");
    first.core.abandon();
    second.core.abandon();
  });

  test("without a lock, replaces an incarnation only after its heartbeats have stopped for the failover timeout", async () => {
    const { clock, open } = makeHost();
    const first = await settled(open());
    await settled(first.core.start(NO_ADDRESSES));
    await settled(first.core.streams.create({ ...create, name: "/a", records: [record("x")] }));
    await clock.advance(2000);
    // Simulate a paused process: it sends nothing and does not notice.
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
    test(`the lock of one WAL directory does not prove the death of a process that uses another${acceptsMissing ? ", even with --accept-missing" : ""}`, async () => {
      const clock = new ManualClock();
      const store = new MemoryObjectStore(clock);
      const database = new MemoryDatabase(clock);
      // The same path on two hosts.
      const open = async (seed: number) => {
        const random = new SeededRandom(seed);
        const wal = await LocalDiskWal.open({ directory: new MemoryDirectory(), random });
        const sql = new MemorySqlStore(database);
        const settings = { ...SETTINGS, acceptsMissing };
        return NodeCore.open({ clock, random, log: silentLog, sql, store, wal, settings, incarnationLock: EXCLUSIVE_INCARNATION_LOCK });
      };
      const first = await settled(open(1));
      await settled(first.start(NO_ADDRESSES));
      await settled(first.streams.create({ ...create, name: "/a", records: [record("x")] }));
      const second = await settled(open(2));
      const rejection = codeOf(() => second.start(NO_ADDRESSES));
      await clock.advance(20_000);
      expect(await settled(rejection)).toBe("locked");
      expect(first.phase).toBe("serving");
      expect(await bodiesAt(first, "/a")).toBe(1);
      first.abandon();
      second.abandon();
    });
  }

  for (const epoch of ["the same epoch", "a lower epoch"]) {
    test(`startup retries if a dead predecessor's register command is applied late, with ${epoch}`, async () => {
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

  test("skips an epoch that was used in the log without registering, even if the clock is behind", async () => {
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

  test("after a database clock jump, a TTL stream in use lives for exactly one more TTL", async () => {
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

  test("leaves no heartbeat or timer running if it is stopped during startup", async () => {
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

  test("with space to end its old WAL but not to create a new one, serves reads and starts once space is free", async () => {
    const { clock, open } = makeHost();
    const first = await settled(open());
    await settled(first.core.start(NO_ADDRESSES));
    await settled(first.core.streams.create({ ...create, name: "/a", records: [record("x")] }));
    first.core.abandon();
    await clock.advance(1000);
    const { core, wal } = await settled(open());
    // Reads are served during startup only if a lock proves that no other process writes.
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

  test("a TTL stream survives a startup that has no space to upload, and lives one full TTL after it", async () => {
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
    const full = spyOn(store, "create").mockRejectedValue(new PicoError("storage_full", "no space for data objects"));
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

  test("a short TTL does not expire while startup has no space for a WAL and rejects appends", async () => {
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
    // By now the first expiry scan has run, and writers retry.
    await clock.advance(500);
    const append = { close: false, producer: null, matchTail: null, streamSeq: null, mimeType: null, records: [record("y")] };
    for (const name of ["/idle", "/read"]) await settled(core.streams.append({ ...append, name }));
    await clock.advance(1500);
    expect([...core.metadata.view.streams()]).toEqual([]);
    core.abandon();
  });

  test("after a graceful stop, appends rejected for lack of space keep a stream with a short TTL alive", async () => {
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

  test("a waiting startup logs again when the reason for waiting changes", async () => {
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

  /** Begins a stop that has uploaded everything and is waiting for an unreachable database. */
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
    test(`a stop during a database outage ends the registration once the database is back (${fault})`, async () => {
      const { clock, core, sql, stopped } = await stopWithoutDatabase(fault);
      sql.faultOf = () => null;
      await clock.advance(3000);
      expect(await settled(stopped)).toBeNull();
      expect([...core.metadata.view.registrations()].map(({ state }) => state)).toEqual(["ended"]);
    });
  }

  test("abandoning a stop that waits for the database ends it immediately and leaves no timer", async () => {
    const { clock, core, sql, stopped } = await stopWithoutDatabase();
    core.abandon();
    expect(await settled(stopped)).toBe("unavailable");
    const calls = sql.calls.length;
    await clock.advance(60_000);
    expect(sql.calls.length).toBe(calls);
    expect(clock.timerCount).toBe(0);
  });

  test("a stop that waits for the database rejects with fenced_node if the node is fenced", async () => {
    const { clock, open, sql, stopped } = await stopWithoutDatabase();
    const successor = await settled(open());
    await settled(successor.core.start(NO_ADDRESSES));
    sql.faultOf = () => null;
    await clock.advance(3000);
    expect(await settled(stopped)).toBe("fenced_node");
    expect(await bodiesAt(successor.core, "/a")).toBe(1);
    successor.core.abandon();
  });

  test("stopping a failed node rejects with the failure", async () => {
    const { open } = makeHost();
    const { core } = await settled(open());
    await settled(core.start(NO_ADDRESSES));
    core.fail(new PicoError("corrupt", "the log was replaced"));
    for (let turns = 0; turns < 50; turns++) await quiet();
    expect(await settled(codeOf(() => core.stop()))).toBe("corrupt");
  });

  test("a startup interrupted by a fatal error rejects with that error", async () => {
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

  test("once fenced, fails all pending and new requests even if its WAL hangs, and serves nothing from memory", async () => {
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
    // 100 appends, plus two duplicates of each that wait for its outcome.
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

/**
 * Commands that enter the log after their proposer has stopped waiting. Most come from a previous incarnation: a node with a local
 * WAL serves reads while it cannot register, and the previous incarnation is not fenced until it does.
 */
import { expect, spyOn, test } from "bun:test";
import { LocalDiskWal } from "../../../src/engine/wal/stores/local.ts";
import { MemoryObjectStore } from "../../../src/io/storage/memory-object-store.ts";
import { PicoError } from "../../../src/lib/errors.ts";
import type { Command } from "../../../src/metadata/commands/command.ts";
import { decodeBatch } from "../../../src/metadata/commands/command-format.ts";
import { EXCLUSIVE_INCARNATION_LOCK } from "../../../src/node/backends/incarnation-lock.ts";
import { NodeCore } from "../../../src/node/core/node-core.ts";
import { MemoryDirectory } from "../../engine/wal/stores/memory-directory.ts";
import { MemoryDatabase, MemorySqlStore } from "../../metadata/memory-sql-store.ts";
import { codeOf } from "../../support/code-of.ts";
import { coreSettings, NO_ADDRESSES } from "../../support/core-settings.ts";
import { ManualClock, settled } from "../../support/manual-clock.ts";
import { SeededRandom } from "../../support/seeded-random.ts";
import { silentLog } from "../../support/silent-log.ts";
import { record } from "../../support/test-node.ts";

const NAME = "/a";

interface Incarnation {
  readonly core: NodeCore;
  readonly sql: MemorySqlStore;
  readonly wal: LocalDiskWal;
}

class Host {
  readonly clock = new ManualClock();
  readonly store = new MemoryObjectStore(this.clock);
  readonly database = new MemoryDatabase(this.clock);
  readonly #directory = new MemoryDirectory();
  #seed = 0;

  async open(): Promise<Incarnation> {
    const { clock, store } = this;
    const random = new SeededRandom(++this.#seed);
    const wal = await settled(LocalDiskWal.open({ directory: this.#directory, random }));
    const sql = new MemorySqlStore(this.database);
    const settings = coreSettings({ logCacheBytes: 0 });
    const core = await settled(
      NodeCore.open({ clock, random, log: silentLog, sql, store, wal, settings, incarnationLock: EXCLUSIVE_INCARNATION_LOCK }),
    );
    return { core, sql, wal };
  }

  /** Starts an incarnation that serves a stream with one record. */
  async first(ttlSeconds: bigint | null = null): Promise<Incarnation> {
    const incarnation = await this.open();
    await settled(incarnation.core.start(NO_ADDRESSES));
    const settings = { contentType: "text/plain", ttlSeconds, expiresAtMs: null };
    await settled(incarnation.core.streams.create({ ...settings, name: NAME, isClosed: false, fork: null, records: [record("x")] }));
    return incarnation;
  }

  /** Crashes the incarnation while `act` has a command of `type` in flight. Returns a function that delivers the command. */
  async dieSending(incarnation: Incarnation, type: Command["type"], act: () => Promise<unknown>): Promise<() => Promise<void>> {
    const arrive = this.holdBack(incarnation, type);
    act().catch(() => {});
    await this.clock.advance(3000);
    incarnation.core.abandon();
    await settled(incarnation.wal.close());
    return arrive;
  }

  holdBack({ sql }: Incarnation, type: Command["type"]): () => Promise<void> {
    const insert = sql.insertBatch.bind(sql);
    const held = Promise.withResolvers<Parameters<typeof insert>[0]>();
    sql.insertBatch = (batch) => {
      if (!decodeBatch(batch.payload, "a batch").commands.some((command) => command.type === type)) return insert(batch);
      held.resolve(batch);
      return new Promise(() => {});
    };
    return async () => {
      this.database.statements.insertBatch(await settled(held.promise));
      await this.clock.advance(3000);
    };
  }

  /** Starts the next incarnation, which cannot register until `repair` is called. `finish` does the same and waits for startup. */
  async degraded(): Promise<Incarnation & { repair(): void; finish(): Promise<void> }> {
    const incarnation = await this.open();
    const { core } = incarnation;
    const sizes = spyOn(this.store, "size").mockRejectedValue(new PicoError("storage_failed", "the store is unreachable"));
    const starting = codeOf(() => core.start(NO_ADDRESSES));
    await this.clock.advance(3000);
    expect([core.phase, core.metadata.registration]).toEqual(["degraded", null]);
    const finish = async () => {
      sizes.mockRestore();
      await this.clock.advance(10_000);
      expect([await settled(starting), core.phase]).toEqual([null, "serving"]);
    };
    return { ...incarnation, repair: () => sizes.mockRestore(), finish };
  }
}

async function tailOf(core: NodeCore): Promise<number> {
  return (await settled(core.streams.head(NAME))).nextOffset;
}

/** Resolves with the offset of the record. */
async function append(core: NodeCore, body: string): Promise<number | null> {
  const conditions = { producer: null, matchTail: null, streamSeq: null, mimeType: null };
  return (await core.streams.append({ ...conditions, name: NAME, close: false, records: [record(body)] })).startOffset;
}

/** The first incarnation's disk is full, so it uploads a second record from memory, then crashes with the commit in flight. */
async function dieCommitting(host: Host): Promise<() => Promise<void>> {
  const first = await host.first();
  spyOn(first.wal, "create").mockRejectedValue(new PicoError("storage_full", "no space"));
  append(first.core, "y").catch(() => {});
  await host.clock.advance(10);
  return host.dieSending(first, "commit", () => first.core.engine.uploadNow());
}

test("a late delete removes a stream that was read during startup", async () => {
  const host = new Host();
  const first = await host.first();
  const arrive = await host.dieSending(first, "delete_stream", () => first.core.streams.delete(NAME));
  const { core, finish } = await host.degraded();
  expect(await tailOf(core)).toBe(1);
  await arrive();
  expect(await codeOf(() => tailOf(core))).toBe("not_found");
  await finish();
  expect(await settled(codeOf(() => append(core, "y")))).toBe("not_found");
  core.abandon();
});

test("after a late end, the stream is unowned and is acquired before it accepts an append", async () => {
  const host = new Host();
  const first = await host.first();
  const arrive = await host.dieSending(first, "end", () => first.core.stop());
  const { core, finish } = await host.degraded();
  expect(await tailOf(core)).toBe(1);
  await arrive();
  expect(core.streams.isInUse(NAME)).toBe(false);
  await finish();
  expect(await settled(append(core, "y"))).toBe(1);
  const { view, registration } = core.metadata;
  expect([...view.streams()].map((entry) => view.ownerOf(entry)?.owner.name ?? null)).toEqual([registration]);
  core.abandon();
});

test("a late commit beyond the end of the WAL is not corruption, and appends continue after it", async () => {
  const host = new Host();
  const arrive = await dieCommitting(host);
  const { core, finish } = await host.degraded();
  expect(await tailOf(core)).toBe(1);
  await arrive();
  await finish();
  expect(await settled(append(core, "z"))).toBe(2);
  core.abandon();
});

test("a tail state read before a late commit is read again if it arrives after startup", async () => {
  const host = new Host();
  const arrive = await dieCommitting(host);
  const { core, finish } = await host.degraded();
  const stale = await settled(core.engine.tailState(1));
  expect(stale?.nextOffset).toBe(1);
  const slow = Promise.withResolvers<typeof stale>();
  spyOn(core.engine, "cachedTailState").mockReturnValueOnce("not_cached");
  spyOn(core.engine, "tailState").mockReturnValueOnce(slow.promise);
  const reading = codeOf(async () => core.streams.head(NAME));
  await arrive();
  await finish();
  slow.resolve(stale);
  await settled(reading);
  expect(await settled(append(core, "z"))).toBe(2);
  core.abandon();
});

test("a stream accepts no append while a delete proposed during startup is pending", async () => {
  const host = new Host();
  const first = await host.first();
  first.core.abandon();
  await settled(first.wal.close());
  const incarnation = await host.open();
  const { core, wal } = incarnation;
  const begins = spyOn(wal, "begin").mockRejectedValue(new PicoError("storage_full", "no space"));
  const starting = core.start(NO_ADDRESSES);
  await host.clock.advance(3000);
  const arrive = host.holdBack(incarnation, "delete_stream");
  core.streams.delete(NAME).catch(() => {});
  await host.clock.advance(10);
  begins.mockRestore();
  while (!core.isReady) await host.clock.advance(100);
  await starting;
  const appending = codeOf(() => append(core, "y"));
  await host.clock.advance(100);
  expect(core.streams.isInUse(NAME)).toBe(false);
  await arrive();
  expect(await settled(appending)).toBeOneOf(["not_found", "unavailable"]);
  core.abandon();
});

test("a stream accepts no append while its delete is pending, even if a late end has closed its session", async () => {
  const host = new Host();
  const first = await host.first();
  const arriveEnd = await host.dieSending(first, "end", () => first.core.stop());
  const incarnation = await host.degraded();
  const { core, wal } = incarnation;
  expect(await tailOf(core)).toBe(1);
  const mayBegin = Promise.withResolvers<void>();
  const begin = wal.begin.bind(wal);
  const begins = spyOn(wal, "begin").mockImplementation((name) => mayBegin.promise.then(() => begin(name)));
  incarnation.repair();
  while (begins.mock.calls.length === 0) await host.clock.advance(100);
  const arriveDelete = host.holdBack(incarnation, "delete_stream");
  core.streams.delete(NAME).catch(() => {});
  await arriveEnd();
  mayBegin.resolve();
  while (!core.isReady) await host.clock.advance(100);
  const appending = codeOf(() => append(core, "y"));
  await host.clock.advance(100);
  await arriveDelete();
  expect(await settled(appending)).toBeOneOf(["not_found", "unavailable"]);
  expect(await settled(codeOf(() => append(core, "z")))).toBe("not_found");
  core.abandon();
});

test("a stream accepts no append between a timed-out acquire and the lease holder's subsequent expiry", async () => {
  const host = new Host();
  const first = await host.first(120n);
  await settled(first.core.stop());
  await settled(first.wal.close());
  await host.clock.advance(30_000);
  const incarnation = await host.open();
  const { core, sql } = incarnation;
  await settled(core.start(NO_ADDRESSES));
  // The acquire enters the log two seconds before the stream's deadline. The node learns of it long after the deadline.
  await host.clock.advance(88_000);
  const arrive = host.holdBack(incarnation, "expire_stream");
  sql.faultOf = (method) => (method === "insertBatch" ? "lose_answer" : method === "readLog" ? "lose_request" : null);
  const rejected = codeOf(() => append(core, "y"));
  await host.clock.advance(12_000);
  expect(await settled(rejected)).toBe("unavailable");
  sql.faultOf = () => null;
  await settled(core.metadata.catchUp());
  expect([...core.metadata.view.ownedCounts().values()]).toEqual([1]);
  const appending = codeOf(() => append(core, "z"));
  await host.clock.advance(1000);
  await arrive();
  expect(core.metadata.view.streamByName(NAME)).toBeNull();
  expect(await settled(appending)).toBeOneOf(["not_found", "unavailable"]);
  core.abandon();
});

import { describe, expect, spyOn, test } from "bun:test";
import type { RegistrationName } from "../../../src/domain/identity/registration.ts";
import type { TailState } from "../../../src/engine/records/tail-state.ts";
import { emptyTailState } from "../../../src/engine/records/tail-state-format.ts";
import { CLOSES_PER_COMMIT_MAX } from "../../../src/engine/upload/loop.ts";
import { encodeWalEntry } from "../../../src/engine/wal/entry.ts";
import { encodeSegmentHeader, reserveSegmentHeader } from "../../../src/engine/wal/segment-format.ts";
import type { WalStore } from "../../../src/engine/wal/wal-store.ts";
import { MemoryObjectStore } from "../../../src/io/storage/memory-object-store.ts";
import { ByteWriter } from "../../../src/lib/bytes.ts";
import { systemClock } from "../../../src/lib/clock.ts";
import { isPicoError, PicoError, unavailable } from "../../../src/lib/errors.ts";
import { KIB, MIB } from "../../../src/lib/units.ts";
import { codeOf } from "../../support/code-of.ts";
import { watchCloses } from "../../support/commits.ts";
import { holdUpload } from "../../support/held-upload.ts";
import { collectedLog } from "../../support/node-logs.ts";
import { bodiesOf, record, TestNode, type TestNodeOptions } from "../../support/test-node.ts";

interface ForgedEntry {
  readonly streamId: number;
  readonly baseOffset: number;
  readonly changeNumber: number;
  readonly base: TailState | null;
}

/** Returns a dead node with the stream "/a" and one WAL segment per forged entry. A null entry leaves a gap. */
async function deadNode(forge: (streamId: number) => readonly (ForgedEntry | null)[]): Promise<TestNode> {
  const node = await new TestNode().start(1);
  const { info } = await node.create("/a");
  node.kill();
  for (const [at, entry] of forge(info.streamId).entries()) {
    if (entry !== null) await node.wal.create(SELF, at + 1, segmentOf(at + 1, entry));
  }
  return node;
}

const SELF: RegistrationName = { nodeId: 1, nodeEpoch: 1 };

function segmentOf(number: number, { streamId, baseOffset, changeNumber, base }: ForgedEntry, registration = SELF): Uint8Array {
  const out = new ByteWriter(1024);
  reserveSegmentHeader(out);
  const head = { streamId, changeNumber, nextOffset: baseOffset + 1, timestampMs: 5, base, producer: null, streamSeq: null, closes: false };
  encodeWalEntry(out, head, [record(`offset ${baseOffset}`)]);
  const bytes = out.copy();
  encodeSegmentHeader(bytes, { registration, number, trimPoint: 0, durableNumber: number - 1 });
  return bytes;
}

async function recoveryError(node: TestNode): Promise<PicoError> {
  const error: unknown = await node
    .successor()
    .start(2)
    .catch((thrown: unknown) => thrown);
  if (!isPicoError(error)) throw new Error(`recovery did not fail: ${String(error)}`);
  return error;
}

const first = (streamId: number): ForgedEntry => ({ streamId, baseOffset: 0, changeNumber: 1, base: emptyTailState() });

describe("a WAL trimmed beyond the committed position", () => {
  test("fails recovery with an error that names the first missing segment", async () => {
    const node = await deadNode((streamId) => [null, { ...first(streamId), baseOffset: 1, changeNumber: 2, base: null }]);
    const error = await recoveryError(node);
    expect(error.code).toBe("corrupt");
    expect(error.message).toContain("segment 1 ");
    expect(node.metadata.view.registration(SELF)?.state).toBe("fenced");
  });

  test("a gap in a stream's offsets fails recovery, names the stream and segment, and uploads nothing", async () => {
    const node = await deadNode((streamId) => [first(streamId), { streamId, baseOffset: 5, changeNumber: 6, base: null }]);
    const error = await recoveryError(node);
    const entry = node.metadata.view.streamByName("/a");
    expect(error.code).toBe("corrupt");
    expect(error.message).toContain(`stream ${entry?.streamId} `);
    expect(error.details.where).toContain("segment 2");
    expect([...node.metadata.view.objects()]).toEqual([]);
    expect(node.metadata.view.registration(SELF)?.state).toBe("fenced");
  });

  test("a gap in a stream's change numbers fails recovery", async () => {
    const node = await deadNode((streamId) => [first(streamId), { streamId, baseOffset: 1, changeNumber: 3, base: null }]);
    expect((await recoveryError(node)).code).toBe("corrupt");
  });

  test("a stream whose first entry has no tail state fails recovery", async () => {
    const node = await deadNode((streamId) => [{ streamId, baseOffset: 3, changeNumber: 4, base: null }]);
    const error = await recoveryError(node);
    expect(error.code).toBe("corrupt");
    expect(error.message).toContain("without its tail state");
  });

  test("records below the tail state that no object holds read as corrupt, and later ones are served", async () => {
    const base = { ...emptyTailState(5), changeNumber: 5 };
    const node = await deadNode((streamId) => [{ streamId, baseOffset: 5, changeNumber: 6, base }]);
    const next = await node.successor().start(2);
    expect(await codeOf(() => next.bodies("/a", 0))).toBe("corrupt");
    expect(await next.bodies("/a", 5)).toEqual(["offset 5"]);
  });

  test.each([
    ["through the cache", {}],
    ["in batches", { backlogBytesMax: 0 }],
  ])("a stream continues after offsets that its tail state marks as lost, when uploaded %s", async (_, settings) => {
    const base = { ...emptyTailState(5), changeNumber: 1 };
    const node = await deadNode((streamId) => [first(streamId), { streamId, baseOffset: 5, changeNumber: 2, base }]);
    let next = node;
    // Read from the log cache, then from the store.
    for (const logCacheBytes of [MIB, 0]) {
      next = await next.restart({ settings: { logCacheBytes, ...settings } });
      const { streams } = next;
      const read = async (from: number) => bodiesOf(await streams.read({ name: "/a", from, recordsMax: 1, bytesMax: 1000 }));
      expect(await read(0)).toEqual(["offset 0"]);
      expect(await codeOf(() => read(1))).toBe("corrupt");
      expect(await read(5)).toEqual(["offset 5"]);
    }
  });
});

describe("a WAL far ahead of a restored database", () => {
  const LIMIT_BYTES = 20_000;
  const COUNT = 1000;
  const bodies = Array.from({ length: COUNT }, (_, offset) => `offset ${offset}`);
  /** Only the first entry has a tail state. */
  const entries = (streamId: number) =>
    bodies.map((_, offset) => ({ streamId, baseOffset: offset, changeNumber: offset + 1, base: offset === 0 ? emptyTailState() : null }));

  /** Returns the next incarnation, and the peak size of its log cache at any WAL read or upload. */
  function watched(node: TestNode, changes: TestNodeOptions = {}) {
    const settings = { logCacheBytes: LIMIT_BYTES, backlogBytesMax: LIMIT_BYTES };
    const next = node.successor({ settings, recoveryBatchBytes: LIMIT_BYTES, ...changes });
    const held = { bytes: 0 };
    const sample = () => {
      held.bytes = Math.max(held.bytes, next.engine.cache.sizeBytes);
    };
    const read = next.wal.read.bind(next.wal);
    next.wal.read = (registration, number) => {
      sample();
      return read(registration, number);
    };
    const upload = next.uploader.upload.bind(next.uploader);
    next.uploader.upload = (source, signal) => {
      sample();
      return upload(source, signal);
    };
    return { next, held };
  }

  test("is uploaded in batches with bounded log cache use", async () => {
    const { next, held } = watched(await deadNode(entries));
    await next.start(2);
    expect(next.uploader.stats.uploadCount).toBeGreaterThan(3);
    expect(held.bytes).toBeLessThan(3 * LIMIT_BYTES);
    expect(await next.bodies("/a")).toEqual(bodies);
  });

  test("is not replayed into memory for a read-only start", async () => {
    const { next, held } = watched(await deadNode(entries));
    next.metadata.register({ nodeId: 1, nodeEpoch: 2 });
    expect(await codeOf(() => next.recovery(SELF).inspect(0))).toBe("unavailable");
    expect(held.bytes).toBe(0);
  });

  test("is recovered between shorter WALs of other incarnations", async () => {
    const node = await deadNode(() => []);
    const streamId = node.metadata.view.streamByName("/a")?.streamId ?? 0;
    let offset = 0;
    for (const [at, count] of [1, 100, 1].entries()) {
      const incarnation = { nodeId: 1, nodeEpoch: at + 1 };
      if (at > 0) node.metadata.register(incarnation);
      for (let number = 1; number <= count; number++) {
        const base = number === 1 ? { ...emptyTailState(offset), changeNumber: offset } : null;
        const entry = { streamId, baseOffset: offset, changeNumber: ++offset, base };
        await node.wal.create(incarnation, number, segmentOf(number, entry, incarnation));
      }
    }
    const { next } = watched(node);
    await next.start(4);
    expect(await next.bodies("/a")).toEqual(bodies.slice(0, 102));
  });

  test("is cached and uploaded in one commit if it fits the backlog limit", async () => {
    const node = await new TestNode({ settings: { backlogBytesMax: LIMIT_BYTES } }).start(1);
    await node.create("/a");
    const create = node.store.create.bind(node.store);
    holdUpload(node.store);
    let count = 0;
    while ((await codeOf(() => node.append("/a", `${count}`))) === null) count += 1;
    node.kill();
    node.store.create = create;
    const { next, held } = watched(node);
    await next.start(2);
    expect(next.uploader.stats.uploadCount).toBe(1);
    expect(held.bytes).toBeGreaterThanOrEqual(LIMIT_BYTES);
    expect((await next.bodies("/a")).length).toBe(count);
  });
});

test("segments replayed for a failed upload are persisted before readers see them", async () => {
  const next = (await deadNode((streamId) => [first(streamId)])).successor();
  const persist = spyOn(next.wal, "persist");
  const self = { nodeId: 1, nodeEpoch: 2 };
  next.metadata.register(self);
  next.uploader.upload = () => Promise.reject(unavailable("the database is unreachable"));
  const recovery = next.recovery(SELF);
  expect(await codeOf(() => recovery.run(self))).toBe("unavailable");
  for (let times = 0; times < 2; times++) await recovery.inspect(0);
  expect(persist.mock.calls).toEqual([[SELF]]);
});

test.each([
  ["continues with its next entry", 3, 3],
  ["has its tail in the data objects", 2, undefined],
])("if the committed position has passed an interrupted replay, a stream %s", async (_, entryCount, pendingTail) => {
  const base = { ...emptyTailState(2), changeNumber: 2 };
  const node = await deadNode((streamId) => [
    first(streamId),
    { streamId, baseOffset: 1, changeNumber: 2, base: null },
    entryCount === 3 ? { streamId, baseOffset: 2, changeNumber: 3, base } : null,
  ]);
  const next = node.successor();
  const { cache } = next.engine;
  const add = cache.addSegment.bind(cache);
  const adds = spyOn(cache, "addSegment").mockImplementation((interval, segment) => {
    if (segment.number === 2) throw new PicoError("storage_failed", "the disk does not respond");
    return add(interval, segment);
  });
  const recovery = next.recovery(SELF);
  expect(await codeOf(() => recovery.inspect(0))).toBe("storage_failed");
  adds.mockRestore();
  await recovery.inspect(2);
  expect([...cache.logs()].map((log) => cache.pendingTailState(log.streamId)?.nextOffset)).toEqual([pendingTail]);
});

test("a new stream shows no records of a lost stream that had its id before a database restore", async () => {
  const node = await deadNode(() => []);
  // The next incarnation reuses the ids that the dead one reserved after the backup.
  const streamId = node.metadata.view.counters.nextStreamId;
  await node.wal.create(SELF, 1, segmentOf(1, first(streamId)));
  await node.wal.create(SELF, 2, segmentOf(2, { streamId, baseOffset: 1, changeNumber: 2, base: null }));
  const next = await node.successor({ settings: { logCacheBytes: MIB } }).start(2);
  expect((await next.create("/b")).info.streamId).toBe(streamId);
  expect(await next.bodies("/b")).toEqual([]);
  expect(await next.append("/b", "own")).toMatchObject({ startOffset: 0, nextOffset: 1 });
  expect(await next.bodies("/b")).toEqual(["own"]);
  expect(next.fatal).toEqual([]);
});

test("recovery stops retrying a failing store once the node stops", async () => {
  const node = await new TestNode().start(1);
  node.kill();
  const stop = new AbortController();
  let lists = 0;
  const closing = (wal: WalStore): WalStore =>
    Object.assign(wal, {
      list: async () => {
        lists += 1;
        stop.abort();
        throw new PicoError("storage_failed", "list failed: the store is closed");
      },
    });
  const next = node.successor({ wal: closing });
  const self = { nodeId: 1, nodeEpoch: 2 };
  next.metadata.register(self);
  expect(await codeOf(() => next.recovery(SELF, stop.signal).run(self))).toBe("unavailable");
  expect(lists).toBe(1);
});

test("a node that stops while it waits for its predecessor's last responses does not end that registration", async () => {
  const node = await new TestNode().start(1);
  node.kill();
  const next = node.successor();
  const self = { nodeId: 1, nodeEpoch: 2 };
  next.metadata.register(self);
  const stop = new AbortController();
  const onProgress = ({ step }) => {
    if (step === "end") stop.abort();
  };
  expect(await codeOf(() => next.recovery(SELF, stop.signal, onProgress).run(self, 60_000))).toBe("unavailable");
  expect(next.metadata.view.registration(SELF)?.state).toBe("fenced");
});

describe("a retried recovery", () => {
  /** Fails all but the first read of this number, so that the scan succeeds and the replay fails. */
  function failReplayAt(number: number) {
    const breakage = { isOn: true };
    const wrap = (wal: WalStore): WalStore => {
      let reads = 0;
      const read = async (registration: RegistrationName, requested: number) => {
        if (requested === number && ++reads > 1 && breakage.isOn) throw new PicoError("unavailable", "the store is unreachable");
        return wal.read(registration, requested);
      };
      return new Proxy(wal, {
        get: (target, key) => {
          if (key === "read") return read;
          const value: unknown = Reflect.get(target, key);
          return typeof value === "function" ? value.bind(target) : value;
        },
      });
    };
    return { breakage, wrap };
  }

  test("resumes an interrupted replay and commits each record once", async () => {
    const node = await new TestNode().start(1);
    await node.create("/a");
    // More than a takeover caches between its scan and its replay.
    const big = "x".repeat(24 * 1024 * 1024);
    for (const body of ["0", "1", "2", "3"]) await node.append("/a", body + big);
    node.kill();
    const { breakage, wrap } = failReplayAt(4);
    const next = node.successor({ wal: wrap });
    const self = { nodeId: 1, nodeEpoch: 2 };
    next.metadata.register(self);
    const recovery = next.recovery(SELF);
    expect(await codeOf(() => recovery.run(self))).toBe("unavailable");
    breakage.isOn = false;
    await recovery.run(self);
    const log = [...next.metadata.view.objects()].filter(({ state }) => state === "live");
    expect(log.reduce((sum, { summary }) => sum + (summary?.recordCount ?? 0), 0)).toBe(4);
  });

  test("does not trim the WAL until all of it is committed", async () => {
    const node = await new TestNode({ settings: { segmentBytes: 1 } }).start(1);
    await node.create("/a");
    for (const body of ["0", "1", "2"]) await node.append("/a", body);
    node.kill();
    const upload = holdUpload(node.store);
    const next = node.successor();
    const starting = next.start(2);
    await upload.begun;
    await next.engine.trimmer.trimNow();
    expect(await next.wal.list(SELF, 0)).toEqual([1, 2, 3, 4]);
    upload.letGo();
    await starting;
    await next.engine.trimmer.trimNow();
    // The tombstone.
    expect(await next.wal.list(SELF, 0)).toEqual([4]);
  });

  test("commits each record once after a failed upload", async () => {
    class Failing extends MemoryObjectStore {
      creates = 0;
      override async create(key: string, bytes: Uint8Array) {
        if (key.includes("/data/") && ++this.creates <= 2) throw new PicoError("storage_full", "no space");
        return super.create(key, bytes);
      }
    }
    const node = await new TestNode({ store: new Failing(systemClock) }).start(1);
    await node.create("/a");
    for (const body of ["0", "1", "2"]) await node.append("/a", body);
    const next = await node.restart();
    expect(await next.bodies("/a")).toEqual(["0", "1", "2"]);
    const live = [...next.metadata.view.objects()].filter(({ state }) => state === "live");
    expect(live.reduce((sum, { summary }) => sum + (summary?.recordCount ?? 0), 0)).toBe(3);
  });
});

describe("a WAL that closes more streams than one commit allows", () => {
  for (const [how, backlogBytesMax] of [
    ["through the cache", 256 * MIB],
    ["in batches", KIB],
  ] as const) {
    test(`is uploaded ${how} by several commits`, async () => {
      const node = await new TestNode({ settings: { segmentBytes: 16 * KIB } }).start(1);
      // Dies before it has uploaded anything.
      node.uploader.upload = () => new Promise(() => {});
      const count = 2 * CLOSES_PER_COMMIT_MAX;
      // Keep segments to a few hundred entries, since a commit can end only at a segment boundary.
      for (let at = 0; at < count; at += 500) {
        await Promise.all(Array.from({ length: 500 }, (_, i) => node.create(`/${at + i}`, { isClosed: true, records: [record("x")] })));
      }
      const closes = watchCloses(node.metadata);
      const successor = await node.restart({ settings: { backlogBytesMax } });
      expect(closes.reduce((sum, one) => sum + one, 0)).toBe(count);
      expect(Math.max(...closes)).toBeLessThan(CLOSES_PER_COMMIT_MAX + 500);
      expect(await successor.bodies(`/${count - 1}`)).toEqual(["x"]);
      successor.kill();
    });
  }
});

describe("the warning about a torn WAL tail", () => {
  const next = (streamId: number): ForgedEntry => ({ streamId, baseOffset: 1, changeNumber: 2, base: null });

  test.each([
    ["is absent after an intact WAL", 2, 0, []],
    ["names a truncated segment", 2, 5, [{ lastKeptNumber: 1, firstDiscardedNumber: 2, segments: 1 }]],
    ["names an intact segment after a gap", 3, 0, [{ lastKeptNumber: 1, firstDiscardedNumber: 3, segments: 1 }]],
  ])("%s", async (_, number, cutBytes, expected) => {
    using warn = spyOn(collectedLog, "warn");
    const node = await new TestNode().start(1);
    const { streamId } = (await node.create("/a")).info;
    node.kill();
    await node.wal.create(SELF, 1, segmentOf(1, first(streamId)));
    const bytes = segmentOf(number, next(streamId));
    encodeSegmentHeader(bytes, { registration: SELF, number, trimPoint: 0, durableNumber: 1 });
    await node.wal.create(SELF, number, bytes.subarray(0, bytes.length - cutBytes));
    await node.successor().start(2);
    const warnings = warn.mock.calls.filter(([message]) => message.startsWith("discarded a torn WAL tail"));
    expect(warnings.map(([, fields]) => fields)).toMatchObject(expected);
  });
});

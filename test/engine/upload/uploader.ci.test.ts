import { describe, expect, spyOn, test } from "bun:test";
import type { RegistrationName } from "../../../src/domain/identity/registration.ts";
import { OBJECT_BYTES_TARGET, OBJECT_CREATE_MS_MAX } from "../../../src/domain/limits.ts";
import type { CachedSegment } from "../../../src/engine/log-cache/cached-segment.ts";
import { LogCache } from "../../../src/engine/log-cache/log-cache.ts";
import { PREPARED_OBJECT_TTL_MS, UPLOAD_RETRY_MS_MAX } from "../../../src/engine/objects/limits.ts";
import { OBJECT_ABANDON_TIMEOUT_MS } from "../../../src/engine/objects/put.ts";
import { DataObjectWriter } from "../../../src/engine/objects/writer.ts";
import { BlockCache } from "../../../src/engine/read/block-cache.ts";
import { ObjectReader } from "../../../src/engine/read/object-reader.ts";
import { StreamReader } from "../../../src/engine/read/stream-reader.ts";
import type { TailState } from "../../../src/engine/records/tail-state.ts";
import { UPLOADS_FAILING_MS, Uploader, type UploadSource } from "../../../src/engine/upload/uploader.ts";
import { MemoryObjectStore } from "../../../src/io/storage/memory-object-store.ts";
import { WORK_SLICE_STEPS } from "../../../src/lib/async/time-slicer.ts";
import { type ErrorCode, PicoError } from "../../../src/lib/errors.ts";
import { MIB } from "../../../src/lib/units.ts";
import { type Command, DEDICATED_LEVEL } from "../../../src/metadata/commands/command.ts";
import type { ObjectEntry } from "../../../src/metadata/state/entries.ts";
import { codeOf } from "../../support/code-of.ts";
import { DirectMetadata } from "../../support/direct-metadata.ts";
import { ManualClock, quiet, settled } from "../../support/manual-clock.ts";
import { SeededRandom } from "../../support/seeded-random.ts";
import { silentLog } from "../../support/silent-log.ts";
import { bodiesOf } from "../../support/test-node.ts";
import { CachedWal } from "../log-cache/cached-wal.ts";
import { bodyName, NO_GAIN_CODEC } from "../objects/data-object-fixtures.ts";

const SELF = { nodeId: 1, nodeEpoch: 1 };

/** A store that can fail before or after a create takes effect, and records all creates. */
class FaultyStore extends MemoryObjectStore {
  readonly creates: { readonly key: string; readonly bytes: Uint8Array }[] = [];
  /** Errors for the next creates, or null for none. `errorsBefore` are thrown before the write and `errorsAfter` after it. */
  readonly errorsBefore: (Error | null)[] = [];
  readonly errorsAfter: (Error | null)[] = [];
  readonly readFailures: Error[] = [];
  /** Runs before each create. */
  before: (key: string, bytes: Uint8Array) => Promise<void> | void = () => {};
  inFlight = 0;
  inFlightMax = 0;

  override async create(key: string, bytes: Uint8Array): Promise<"created" | "exists"> {
    this.creates.push({ key, bytes: bytes.slice() });
    this.inFlight += 1;
    this.inFlightMax = Math.max(this.inFlightMax, this.inFlight);
    try {
      await this.before(key, bytes);
      const errorBefore = this.errorsBefore.shift();
      if (errorBefore) throw errorBefore;
      const outcome = await super.create(key, bytes);
      const errorAfter = this.errorsAfter.shift();
      if (errorAfter) throw errorAfter;
      return outcome;
    } finally {
      this.inFlight -= 1;
    }
  }

  override async read(...args: Parameters<MemoryObjectStore["read"]>): Promise<Uint8Array | null> {
    const failure = this.readFailures.shift();
    if (failure !== undefined) throw failure;
    return super.read(...args);
  }
}

/** An uploader over a log cache that the test fills. Streams are created before they are written. */
class Harness {
  #streams: UploadSource["streams"] = new Map();
  readonly clock = new ManualClock();
  readonly metadata = new DirectMetadata(this.clock);
  readonly store = new FaultyStore(this.clock);
  readonly cache = new LogCache(0);
  readonly wal = new CachedWal(this.cache, SELF);
  readonly aborted = new AbortController();
  readonly uploader = new Uploader({
    clusterId: "c",
    clock: this.clock,
    random: new SeededRandom(5),
    log: silentLog,
    metadata: this.metadata,
    store: this.store,
    codec: NO_GAIN_CODEC,
  });
  readonly proposed: Command[] = [];
  #nextStreamId = this.metadata.register(SELF);

  constructor() {
    const { propose } = this.metadata;
    this.metadata.propose = (command) => {
      this.proposed.push(command);
      return propose.call(this.metadata, command);
    };
  }

  takeId(): number {
    return this.#nextStreamId++;
  }

  async run(command: Command): Promise<void> {
    const outcome = await this.metadata.propose(command).outcome;
    if (!outcome.applied) throw new Error(`${command.type} was rejected: ${outcome.code}`);
  }

  async create(source?: number, offset = 0, streamId = this.takeId()): Promise<number> {
    const settings = { contentType: "text/plain", ttlSeconds: null, expiresAtMs: null };
    const fork =
      source === undefined ? null : { sourceId: source, sourceName: `/${source}`, offset, requestedOffset: 0, requestedSubOffset: 0 };
    await this.run({ type: "create_stream", streamId, name: `/${streamId}`, settings, isClosed: false, fork });
    return streamId;
  }

  source(segments: readonly CachedSegment[], changes: Partial<UploadSource> = {}): UploadSource {
    const { streams } = this.wal.cut();
    // Without new entries, this is another upload of the same interval.
    if (streams.size > 0) this.#streams = streams;
    return { wal: SELF, from: this.committed(), to: this.wal.number, segments, streams: this.#streams, ...changes };
  }

  upload(segments: readonly CachedSegment[], changes: Partial<UploadSource> = {}): Promise<void> {
    return this.uploader.upload(this.source(segments, changes), this.aborted.signal);
  }

  committed(wal: RegistrationName = SELF): number {
    return this.metadata.view.registration(wal)?.committedNumber ?? -1;
  }

  live(): ObjectEntry[] {
    return [...this.metadata.view.objects()].filter(({ state }) => state === "live");
  }

  commits(): number {
    return this.proposed.filter(({ type }) => type === "commit").length;
  }

  /** Reads `[from, end)` from the data objects alone. */
  async stored(streamId: number, from: number, end: number): Promise<string[]> {
    const entry = this.metadata.view.streamById(streamId);
    if (entry === null) throw new Error(`no stream ${streamId}`);
    return bodiesOf(await this.#reader().read(entry, { from, end, recordsMax: 0, bytesMax: 1 << 20 }));
  }

  storedTail(streamId: number): Promise<TailState | null> {
    return this.#reader().readTailState(streamId);
  }

  #reader(): StreamReader {
    return new StreamReader(new LogCache(0), this.metadata, new ObjectReader(this.store, new BlockCache(MIB), "c", this.clock));
  }
}

function named(streamId: number, from: number, to: number): string[] {
  return Array.from({ length: to - from }, (_, at) => bodyName(streamId, from + at));
}

function failure(code: ErrorCode): PicoError {
  return new PicoError(code, "injected failure");
}

describe("an upload", () => {
  test("commits without an object if the interval has no entries or only unknown streams", async () => {
    const harness = new Harness();
    await harness.upload([], { from: 0, to: 3 });
    expect(harness.committed()).toBe(3);
    const deleted = await harness.create();
    const segment = harness.wal.segment({ streamId: deleted, count: 3 }, { streamId: harness.takeId(), count: 1 });
    await harness.run({ type: "delete_stream", streamId: deleted });
    await harness.upload([segment], { from: 3, to: 4 });
    expect(harness.committed()).toBe(4);
    expect(harness.store.creates).toEqual([]);
    expect(harness.live()).toEqual([]);
  });

  test("writes records and tail states to one level 0 object in stream id order, and commits the closes", async () => {
    const harness = new Harness();
    // Use ids whose numeric order differs from their lexicographic order.
    for (let id = harness.takeId(); id < 8; id = harness.takeId());
    const [a, b, c] = [await harness.create(), await harness.create(), await harness.create()];
    expect([a, b, c]).toEqual([9, 10, 11]);
    const producer = { producerId: "p", producerEpoch: 3n, seq: 7n };
    const segments = [
      harness.wal.segment({ streamId: c, count: 2 }, { streamId: a, count: 1 }),
      harness.wal.segment({ streamId: b, count: 0, producer }, { streamId: a, count: 2, closes: true }),
      harness.wal.segment({ streamId: c, count: 1, producer }),
    ];
    await harness.upload(segments);
    const [object, ...others] = harness.live();
    expect(others).toEqual([]);
    expect(object?.summary).toMatchObject({ level: 0, streamCount: 3, recordCount: 6, first: { streamId: a, offset: 0 } });
    expect(object?.summary?.last).toEqual({ streamId: c, offset: 2 });
    expect(object?.preparedUntilMs).toBe(harness.metadata.databaseNowMs() + PREPARED_OBJECT_TTL_MS);
    expect(harness.store.creates.map(({ key }) => key)).toEqual([`c/data/${object?.random}/${object?.objectId}`]);
    expect(await harness.stored(a, 0, 3)).toEqual(named(a, 0, 3));
    expect(await harness.stored(c, 0, 3)).toEqual(named(c, 0, 3));
    for (const streamId of [a, b, c]) expect(await harness.storedTail(streamId)).toEqual(harness.wal.tail(streamId));
    expect([a, b, c].map((streamId) => harness.metadata.view.streamById(streamId)?.isClosed)).toEqual([true, false, false]);
    expect(harness.committed()).toBe(3);
  });

  test.each([
    ["reuses the buffer of the previous object", [], 1],
    ["leaves the buffer alone if a failed create may still be reading it", [new PicoError("unknown_outcome", "timed out")], 2],
  ])("%s", async (_, errors, bufferCount) => {
    const harness = new Harness();
    const streamId = await harness.create();
    const buffers = new Set<ArrayBufferLike>();
    harness.store.before = (_key, bytes) => void buffers.add(bytes.buffer);
    harness.store.errorsBefore.push(...errors);
    for (const bodyBytes of [30_000, 20_000]) {
      const upload = harness.upload([harness.wal.segment({ streamId, count: 1, bodyBytes })]);
      await harness.clock.advance(1000);
      await upload;
    }
    expect(buffers.size).toBe(bufferCount);
    expect((await harness.stored(streamId, 0, 2)).map(({ length }) => length)).toEqual([30_000, 20_000]);
    harness.uploader.rest();
    expect([...buffers].filter(({ byteLength }) => byteLength === 0)).toHaveLength(1);
  });

  test("extends its objects' TTL with the size, to allow for a 1 MB/s store", async () => {
    const harness = new Harness();
    const streamId = await harness.create();
    const segments = Array.from({ length: 70 }, () => harness.wal.segment({ streamId, count: 1, bodyBytes: MIB }));
    const beganMs = harness.metadata.databaseNowMs();
    await harness.upload(segments);
    const untilMs = harness.live().map(({ preparedUntilMs }) => preparedUntilMs - beganMs);
    // The first must last until the second is stored.
    expect(untilMs).toHaveLength(2);
    for (const ms of untilMs) expect(ms).toBeWithin(PREPARED_OBJECT_TTL_MS + 70 * 1024, PREPARED_OBJECT_TTL_MS + 71 * 1024);
  });

  test("drops records exactly up to the trim point, and keeps the tail state even if no record is left", async () => {
    for (let startOffset = 0; startOffset <= 6; startOffset++) {
      const harness = new Harness();
      const streamId = await harness.create();
      const segments = [2, 3, 1].map((count) => harness.wal.segment({ streamId, count }));
      await harness.run({ type: "trim_stream", streamId, startOffset });
      await harness.upload(segments);
      expect(harness.live()[0]?.summary?.recordCount).toBe(6 - startOffset);
      expect(await harness.stored(streamId, startOffset, 6)).toEqual(named(streamId, startOffset, 6));
      expect(await harness.storedTail(streamId)).toEqual(harness.wal.tail(streamId));
    }
  });

  test("retains the records that a fork needs of a trimmed or deleted source, and no others of a deleted one", async () => {
    for (const isTrimmed of [false, true]) {
      for (const isDeleted of [false, true]) {
        const harness = new Harness();
        const source = await harness.create();
        const fork = await harness.create(source, 2);
        const segments = [3, 1].map((count) => harness.wal.segment({ streamId: source, count }));
        if (isTrimmed) await harness.run({ type: "trim_stream", streamId: source, startOffset: 4 });
        if (isDeleted) await harness.run({ type: "delete_stream", streamId: source });
        await harness.upload(segments);
        const end = isDeleted ? 2 : 4;
        expect(harness.live().map(({ summary }) => summary?.recordCount)).toEqual([end]);
        expect(await harness.stored(source, 0, end)).toEqual(named(source, 0, end));
        expect(await harness.stored(fork, 0, 2)).toEqual(named(source, 0, 2));
        expect(await harness.storedTail(source)).toEqual(harness.wal.tail(source));
      }
    }
  });

  test("uses a stream's base from an earlier interval that is still cached", async () => {
    const harness = new Harness();
    const streamId = await harness.create();
    await harness.upload([harness.wal.segment({ streamId, count: 2 })]);
    await harness.upload([harness.wal.segment({ streamId, count: 2 })]);
    expect(harness.live().map(({ summary }) => summary?.recordCount)).toEqual([2, 2]);
    expect(await harness.stored(streamId, 0, 4)).toEqual(named(streamId, 0, 4));
    expect(await harness.storedTail(streamId)).toEqual(harness.wal.tail(streamId));
  });

  test("leaves out the records and streams of segments that are committed already", async () => {
    const harness = new Harness();
    const [streamId, earlier] = [await harness.create(), await harness.create()];
    harness.wal.segment({ streamId, count: 1 }, { streamId: earlier, count: 1 });
    const segment = harness.wal.segment({ streamId, count: 2 });
    await harness.run({ type: "commit", wal: SELF, from: 0, to: 1, objects: [], closedStreams: [] });
    await harness.upload([segment]);
    expect(harness.live().map(({ summary }) => [summary?.streamCount, summary?.recordCount])).toEqual([[1, 2]]);
    expect(await harness.stored(streamId, 1, 3)).toEqual(named(streamId, 1, 3));
    expect(await harness.storedTail(streamId)).toEqual(harness.wal.tail(streamId));
  });

  test("yields to concurrent appends and stores the tail state as of the end of the interval", async () => {
    const harness = new Harness();
    const streamId = await harness.create();
    const count = WORK_SLICE_STEPS * 4;
    const segments = Array.from({ length: count }, () => harness.wal.segment({ streamId, count: 1 }));
    const source = harness.source(segments);
    const tail = harness.wal.tail(streamId);
    const upload = harness.uploader.upload(source, harness.aborted.signal);
    // The upload pauses four times.
    for (let turn = 0; turn < 3; turn++) {
      harness.wal.segment({ streamId, count: 1 });
      await quiet();
    }
    expect(harness.store.creates).toEqual([]);
    await upload;
    expect(harness.live()[0]?.summary?.recordCount).toBe(count);
    expect(await harness.storedTail(streamId)).toEqual(tail);
  });

  test("pauses after each full batch of tiny records", async () => {
    const harness = new Harness();
    const streamId = await harness.create();
    const upload = harness.upload(Array.from({ length: 8 }, () => harness.wal.segment({ streamId, count: 10_000 })));
    for (let turn = 0; turn < 3; turn++) await quiet();
    expect(harness.store.creates).toEqual([]);
    await upload;
    expect(harness.live()[0]?.summary?.recordCount).toBe(80_000);
  });
});

describe("large uploads", () => {
  test("are small while the store is slow, and large again once it is fast", async () => {
    const harness = new Harness();
    const streamId = await harness.create();
    const objectCounts: number[] = [];
    for (const createMs of [10_000, 0, 0]) {
      harness.store.before = () => (createMs === 0 ? undefined : harness.clock.advance(createMs));
      await harness.upload(Array.from({ length: 20 }, () => harness.wal.segment({ streamId, count: 1, bodyBytes: MIB / 2 })));
      objectCounts.push(harness.store.creates.splice(0).length);
    }
    expect(objectCounts).toEqual([1, 3, 1]);
  });

  test("store a large object before building the next, and commit once all are stored", async () => {
    const harness = new Harness();
    const [a, b] = [await harness.create(), await harness.create()];
    const bodyBytes = 4 * MIB;
    const segments = Array.from({ length: 20 }, (_, at) => harness.wal.segment({ streamId: at < 19 ? a : b, count: 1, bodyBytes }));
    const added = spyOn(DataObjectWriter.prototype, "add");
    const addedAtCreate: number[] = [];
    harness.store.before = () => void addedAtCreate.push(added.mock.calls.length);
    const objectsAtCommit: number[] = [];
    const { propose } = harness.metadata;
    harness.metadata.propose = (command) => {
      if (command.type === "commit") objectsAtCommit.push(harness.store.creates.length - harness.store.inFlight);
      return propose.call(harness.metadata, command);
    };
    await harness.upload(segments);
    added.mockRestore();
    expect(harness.live().length).toBe(3);
    expect(objectsAtCommit).toEqual([3]);
    for (const { bytes } of harness.store.creates) expect(bytes.length).toBeLessThanOrEqual(OBJECT_BYTES_TARGET);
    // To bound memory, the first object is stored before the stream's later records are added.
    expect(addedAtCreate[0]).toBeLessThanOrEqual(OBJECT_BYTES_TARGET / bodyBytes);
    expect((await harness.stored(a, 15, 16))[0]?.slice(0, 20)).toBe(bodyName(a, 15).padEnd(20, "."));
    expect(await harness.storedTail(b)).toEqual(harness.wal.tail(b));
  }, 180_000);
});

describe("busy streams", () => {
  /** Returns an interval in which the first and the last of four streams are busy. */
  async function mixedInterval(harness: Harness) {
    const ids = [await harness.create(), await harness.create(), await harness.create(), await harness.create()] as const;
    const segments = ids.map((streamId, at) => harness.wal.segment({ streamId, count: 3, bodyBytes: at % 3 === 0 ? MIB : 100 }));
    return { ids, segments };
  }

  test("get dedicated objects, which are stored concurrently, and the others share one", async () => {
    const harness = new Harness();
    const { ids, segments } = await mixedInterval(harness);
    const allStarted = Promise.withResolvers<void>();
    harness.store.before = () => (harness.store.inFlight === 3 ? allStarted.resolve() : allStarted.promise);
    await harness.upload(segments);
    const shapes = harness.live().map(({ summary }) => [summary?.level, summary?.first.streamId, summary?.last.streamId]);
    expect(shapes).toEqual([
      [DEDICATED_LEVEL, ids[0], ids[0]],
      [DEDICATED_LEVEL, ids[3], ids[3]],
      [0, ids[1], ids[2]],
    ]);
    for (const streamId of ids) {
      expect((await harness.stored(streamId, 2, 3))[0]).toStartWith(bodyName(streamId, 2));
      expect(await harness.storedTail(streamId)).toEqual(harness.wal.tail(streamId));
    }
  });

  test("an attempt that fails waits for its other objects, and then abandons them all", async () => {
    const harness = new Harness();
    const { segments } = await mixedInterval(harness);
    const [allStarted, release] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    harness.store.before = async () => {
      if (harness.store.inFlight < 3) return release.promise;
      allStarted.resolve();
      throw new PicoError("corrupt", "the store is broken", { where: "the store" });
    };
    const upload = harness.upload(segments);
    await allStarted.promise;
    await quiet();
    expect(harness.metadata.view.objectStats()).toMatchObject({ prepared: 3, destroyed: 0 });
    release.resolve();
    await expect(upload).rejects.toThrow("the store is broken");
    expect(harness.metadata.view.objectStats()).toMatchObject({ levels: [], prepared: 0, destroyed: 3 });
  });
});

describe("a pending create", () => {
  test("delays the upload until it succeeds, is rejected or fails", async () => {
    for (const end of ["created", "rejected", "failed"]) {
      const harness = new Harness();
      const [known, undecided] = [await harness.create(), harness.takeId()];
      const segment = harness.wal.segment({ streamId: known, count: 1 }, { streamId: undecided, count: 2 });
      const decided = Promise.withResolvers<void>();
      harness.uploader.hold(undecided, decided.promise);
      const upload = harness.upload([segment]);
      for (let turn = 0; turn < 5; turn++) await quiet();
      expect(harness.store.creates).toEqual([]);
      if (end === "created") await harness.create(undefined, 0, undecided);
      if (end === "failed") decided.reject(failure("unavailable"));
      else decided.resolve();
      await settled(upload);
      expect(harness.live()[0]?.summary?.recordCount).toBe(end === "created" ? 3 : 1);
      expect(harness.committed()).toBe(1);
    }
  });

  test("does not delay an interval without its stream", async () => {
    const harness = new Harness();
    const streamId = await harness.create();
    harness.uploader.hold(harness.takeId(), new Promise(() => {}));
    await settled(harness.upload([harness.wal.segment({ streamId, count: 1 })]));
    expect(harness.committed()).toBe(1);
  });

  test("does not block a node that is stopping", async () => {
    const harness = new Harness();
    const undecided = harness.takeId();
    harness.uploader.hold(undecided, new Promise(() => {}));
    const upload = codeOf(() => harness.upload([harness.wal.segment({ streamId: undecided, count: 1 })]));
    await quiet();
    harness.aborted.abort();
    expect(await settled(upload)).toBe("unavailable");
    expect(harness.commits()).toBe(0);
  });
});

describe("when the store fails", () => {
  test("the create is retried with the same key and bytes, and nothing is committed before it succeeds", async () => {
    for (const code of ["storage_failed", "storage_full", "unknown_outcome"] as const) {
      const harness = new Harness();
      const streamId = await harness.create();
      const segment = harness.wal.segment({ streamId, count: 3 });
      harness.store.errorsBefore.push(...Array.from({ length: 4 }, () => failure(code)));
      const upload = harness.upload([segment]);
      for (let turn = 0; turn < 5; turn++) await quiet();
      expect(harness.store.creates.length).toBe(1);
      await harness.clock.advance(UPLOAD_RETRY_MS_MAX);
      await settled(upload);
      const [first, ...others] = harness.store.creates;
      expect(others.length).toBe(4);
      for (const other of others) expect(other).toEqual(first ?? { key: "", bytes: new Uint8Array() });
      expect(harness.commits()).toBe(1);
      expect(await harness.stored(streamId, 0, 3)).toEqual(named(streamId, 0, 3));
      expect(harness.clock.timerCount).toBe(0);
    }
  });

  test("repeatedly, the whole upload is retried under new keys until it succeeds", async () => {
    const harness = new Harness();
    const streamId = await harness.create();
    const segment = harness.wal.segment({ streamId, count: 3 });
    harness.store.errorsBefore.push(...Array.from({ length: 52 }, () => failure("storage_full")));
    const upload = harness.upload([segment]);
    await harness.clock.advance(60 * UPLOAD_RETRY_MS_MAX);
    await settled(upload);
    const keys = harness.store.creates.map(({ key }) => key);
    expect(keys.length).toBe(53);
    expect(new Set(keys).size).toBe(11);
    expect(harness.live().map(({ summary }) => summary?.recordCount)).toEqual([3]);
    expect(harness.commits()).toBe(1);
    // Each failed attempt abandoned its object immediately.
    expect([...harness.metadata.view.objects()].filter(({ state }) => state === "destroyed").length).toBe(10);
    expect([...harness.metadata.view.preparedObjects()]).toEqual([]);
  });

  test("isFailing is set after several seconds of failures, but not by a slow attempt after one failure", async () => {
    const harness = new Harness();
    const streamId = await harness.create();
    const responded = Promise.withResolvers<void>();
    const upload = (failures: number) => {
      harness.store.errorsBefore.push(...Array.from({ length: failures }, () => failure("storage_full")));
      return harness.upload([harness.wal.segment({ streamId, count: 1 })]);
    };
    const long = upload(5);
    harness.store.before = () => (harness.store.errorsBefore.length === 0 ? responded.promise : undefined);
    await harness.clock.advance(2 * UPLOAD_RETRY_MS_MAX);
    expect([harness.uploader.loopStats.failures, harness.uploader.isFailing]).toEqual([1, false]);
    responded.resolve();
    await settled(long);
    // The upload loop does this after each round.
    harness.uploader.loopStats.succeeded();
    const failing = upload(30);
    await harness.clock.advance(UPLOADS_FAILING_MS + UPLOAD_RETRY_MS_MAX);
    expect(harness.uploader.isFailing).toBe(true);
    await harness.clock.advance(20 * UPLOAD_RETRY_MS_MAX);
    await settled(failing);
  });

  test("until the prepared object would expire, the next attempt prepares a new object", async () => {
    const harness = new Harness();
    const streamId = await harness.create();
    harness.store.before = () => {
      harness.store.before = () => {};
      harness.clock.stall(PREPARED_OBJECT_TTL_MS - OBJECT_CREATE_MS_MAX + 1);
      throw failure("storage_failed");
    };
    const upload = harness.upload([harness.wal.segment({ streamId, count: 3 })]);
    await quiet();
    await harness.clock.advance(2 * UPLOAD_RETRY_MS_MAX);
    await settled(upload);
    expect(harness.store.creates.length).toBe(2);
    expect(new Set(harness.store.creates.map(({ key }) => key)).size).toBe(2);
    expect(harness.live().length).toBe(1);
  });

  test("and the database hangs, cleanup times out and leaves the object prepared", async () => {
    const harness = new Harness();
    const streamId = await harness.create();
    harness.store.before = () => {
      harness.metadata.hold();
      throw failure("corrupt");
    };
    const upload = codeOf(() => harness.upload([harness.wal.segment({ streamId, count: 1 })]));
    await harness.clock.advance(OBJECT_ABANDON_TIMEOUT_MS);
    expect(await settled(upload)).toBe("corrupt");
    harness.metadata.release();
    await quiet();
    // The command was withdrawn.
    expect([...harness.metadata.view.preparedObjects()].length).toBe(1);
    expect(harness.clock.timerCount).toBe(0);
  });

  test("after storing the object, it is recognized and committed once", async () => {
    const harness = new Harness();
    const streamId = await harness.create();
    harness.store.errorsAfter.push(failure("unknown_outcome"));
    // Reading back fails at first, too.
    harness.store.readFailures.push(failure("storage_failed"));
    const upload = harness.upload([harness.wal.segment({ streamId, count: 3 })]);
    await harness.clock.advance(UPLOAD_RETRY_MS_MAX);
    await settled(upload);
    expect(new Set(harness.store.creates.map(({ key }) => key)).size).toBe(1);
    expect(harness.live().length).toBe(1);
    expect(await harness.stored(streamId, 0, 3)).toEqual(named(streamId, 0, 3));
  });

  test("and holds different bytes under the key, the upload fails as corrupt and commits nothing", async () => {
    const harness = new Harness();
    const streamId = await harness.create();
    harness.store.before = async (key, bytes) => {
      harness.store.before = () => {};
      const other = bytes.slice();
      other[20] = (other[20] ?? 0) ^ 1;
      await harness.store.create(key, other);
    };
    expect(await codeOf(() => settled(harness.upload([harness.wal.segment({ streamId, count: 3 })])))).toBe("corrupt");
    expect(harness.commits()).toBe(0);
  });

  test("with an error that is not retryable, the upload fails immediately", async () => {
    for (const error of [failure("corrupt"), failure("fenced_node"), failure("durability"), new TypeError("a fault of ours")]) {
      const harness = new Harness();
      const streamId = await harness.create();
      harness.store.errorsBefore.push(error);
      const thrown: unknown = await settled(
        harness.upload([harness.wal.segment({ streamId, count: 1 })]).catch((reason: unknown) => reason),
      );
      expect(thrown).toBe(error);
      expect(harness.store.creates.length).toBe(1);
    }
  });
});

describe("when a command is rejected", () => {
  test("a failed commit destroys its objects, unless its outcome is unknown and they may be live", async () => {
    for (const code of ["unavailable", "unknown_outcome"] as const) {
      const harness = new Harness();
      const streamId = await harness.create();
      const { propose } = harness.metadata;
      harness.metadata.propose = (command) => {
        if (command.type !== "commit") return propose.call(harness.metadata, command);
        harness.metadata.propose = propose;
        const outcome = Promise.reject(failure(code));
        outcome.catch(() => {});
        return { outcome, isSent: true, withdraw: () => false };
      };
      const upload = harness.upload([harness.wal.segment({ streamId, count: 1 })]);
      await quiet();
      await quiet();
      expect([...harness.metadata.view.preparedObjects()].length).toBe(code === "unavailable" ? 0 : 1);
      await harness.clock.advance(UPLOAD_RETRY_MS_MAX);
      await settled(upload);
      expect(harness.live().length).toBe(1);
    }
  });

  test("a commit at the wrong position fails with fenced_node", async () => {
    const harness = new Harness();
    const streamId = await harness.create();
    const segment = harness.wal.segment({ streamId, count: 1 });
    for (const [from, to] of [
      [1, 2],
      [0, 0],
    ] as const) {
      expect(await codeOf(() => settled(harness.upload([segment], { from, to })))).toBe("fenced_node");
    }
    expect(harness.committed()).toBe(0);
    expect(harness.live()).toEqual([]);
  });

  test("one of two uploads of the same interval commits, and the other fails with fenced_node", async () => {
    const harness = new Harness();
    const streamId = await harness.create();
    const segments = [harness.wal.segment({ streamId, count: 4 })];
    const codes = await settled(Promise.all([0, 1].map(() => codeOf(() => harness.upload(segments)))));
    expect(codes.sort()).toEqual(["fenced_node", null] as string[]);
    expect(harness.live().map(({ summary }) => summary?.recordCount)).toEqual([4]);
    expect(await harness.stored(streamId, 0, 4)).toEqual(named(streamId, 0, 4));
  });

  test("only a live registration can commit its WAL, and only another node once it is fenced", async () => {
    const harness = new Harness();
    const streamId = await harness.create();
    const segment = harness.wal.segment({ streamId, count: 2 });
    harness.metadata.register({ nodeId: 2, nodeEpoch: 1 });
    expect(await codeOf(() => settled(harness.upload([segment])))).toBe("fenced_node");
    await harness.run({ type: "fence", victim: SELF });
    await settled(harness.upload([segment]));
    expect(harness.committed()).toBe(1);
    expect(await harness.stored(streamId, 0, 2)).toEqual(named(streamId, 0, 2));
    harness.metadata.registration = SELF;
    expect(await codeOf(() => settled(harness.upload([harness.wal.segment({ streamId, count: 1 })])))).toBe("fenced_node");
    expect(harness.store.creates.length).toBe(2);
  });

  test("a commit of objects that were destroyed meanwhile writes them again under new keys", async () => {
    const harness = new Harness();
    const streamId = await harness.create();
    harness.store.before = async (key) => {
      harness.store.before = () => {};
      await harness.run({ type: "destroy_objects", objectIds: [Number(key.split("/").at(-1))] });
    };
    const upload = harness.upload([harness.wal.segment({ streamId, count: 2 })]);
    await harness.clock.advance(UPLOAD_RETRY_MS_MAX);
    await settled(upload);
    expect(harness.commits()).toBe(2);
    expect(new Set(harness.store.creates.map(({ key }) => key)).size).toBe(2);
    expect(harness.live().map(({ summary }) => summary?.recordCount)).toEqual([2]);
    expect(await harness.stored(streamId, 0, 2)).toEqual(named(streamId, 0, 2));
  });

  test("a proposal that was certainly not applied is retried", async () => {
    for (const type of ["prepare_objects", "commit"]) {
      const harness = new Harness();
      const streamId = await harness.create();
      const { propose } = harness.metadata;
      let rejections = 2;
      harness.metadata.propose = (command) => {
        if (command.type !== type || rejections-- <= 0) return propose.call(harness.metadata, command);
        return { outcome: Promise.reject(failure("unavailable")), isSent: false, withdraw: () => false };
      };
      const upload = harness.upload([harness.wal.segment({ streamId, count: 2 })]);
      await harness.clock.advance(UPLOAD_RETRY_MS_MAX);
      await settled(upload);
      expect(harness.committed()).toBe(1);
      expect(harness.live().map(({ summary }) => summary?.recordCount)).toEqual([2]);
    }
  });
});

describe("a node that stops", () => {
  test("aborts an upload that is waiting to retry an object or a whole attempt", async () => {
    for (const tries of [1, 5]) {
      const harness = new Harness();
      const streamId = await harness.create();
      harness.store.errorsBefore.push(...Array.from({ length: 100 }, () => failure("storage_failed")));
      const upload = codeOf(() => harness.upload([harness.wal.segment({ streamId, count: 2 })]));
      await quiet();
      while (harness.store.creates.length < tries) await harness.clock.advance(10);
      harness.aborted.abort();
      expect(await settled(upload)).toBe("unavailable");
      expect(harness.store.creates.length).toBe(tries);
      await harness.clock.advance(10 * UPLOAD_RETRY_MS_MAX);
      expect(harness.store.creates.length).toBe(tries);
      expect(harness.commits()).toBe(0);
      expect(harness.clock.timerCount).toBe(0);
    }
  });

  test("does not retry a create that fails after the stop", async () => {
    const harness = new Harness();
    const streamId = await harness.create();
    harness.store.before = () => harness.aborted.abort();
    harness.store.errorsBefore.push(failure("storage_failed"));
    expect(await codeOf(() => settled(harness.upload([harness.wal.segment({ streamId, count: 2 })])))).toBe("unavailable");
    expect(harness.store.creates.length).toBe(1);
  });
});

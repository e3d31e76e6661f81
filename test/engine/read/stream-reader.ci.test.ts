import { describe, expect, spyOn, test } from "bun:test";
import { LogCache } from "../../../src/engine/log-cache/log-cache.ts";
import { type BlockCache, READ_AHEAD_CACHE_SHARE } from "../../../src/engine/read/block-cache.ts";
import { READ_AHEAD_EXPIRY_MS } from "../../../src/engine/read/limits.ts";
import type { PageBuilder } from "../../../src/engine/read/page-builder.ts";
import { type PageBounds, StreamReader } from "../../../src/engine/read/stream-reader.ts";
import { emptyTailState } from "../../../src/engine/records/tail-state-format.ts";
import { StreamSizes } from "../../../src/engine/search/stream-size.ts";
import { WorkPermits } from "../../../src/lib/async/work-permits.ts";
import { LruMap } from "../../../src/lib/collections/lru-map.ts";
import { isPicoError, PicoError } from "../../../src/lib/errors.ts";
import type { Command } from "../../../src/metadata/commands/command.ts";
import type { StreamEntry } from "../../../src/metadata/state/entries.ts";
import { codeOf } from "../../support/code-of.ts";
import { DirectMetadata } from "../../support/direct-metadata.ts";
import { ManualClock, quiet } from "../../support/manual-clock.ts";
import { bodiesOf } from "../../support/test-node.ts";
import { CachedWal } from "../log-cache/cached-wal.ts";
import { bodyName, buildObjects, namedStream, ReadOnlyStore, readersOf, type StreamInput } from "../objects/data-object-fixtures.ts";

const SELF = { nodeId: 1, nodeEpoch: 1 };
/** No tail state is read for these bounds, as for the reads of a session whose stream has had no abort. */
const ALL = { recordsMax: 0, bytesMax: 1 << 20, isUncommitted: true };

/** A `StreamReader` with dependencies that the test controls. */
class ReaderFixture {
  readonly clock = new ManualClock();
  readonly metadata = new DirectMetadata(this.clock);
  readonly cache = new LogCache(0);
  readonly wal = new CachedWal(this.cache, SELF);
  readonly store = new ReadOnlyStore();
  readonly reader: StreamReader;
  readonly blocks: BlockCache;
  catchUps = 0;
  /** Each catch-up runs the next of these. */
  readonly viewUpdates: (() => Promise<void> | void)[] = [];
  #nextStreamId = this.metadata.register(SELF);
  #committed = 0;

  constructor(blockCacheBytes = 1 << 20, permitCount: number | null = null) {
    const { readers, cache } = readersOf(this.store, blockCacheBytes, this.clock);
    this.blocks = cache;
    const permits = permitCount === null ? null : new WorkPermits(this.clock, permitCount);
    this.reader = new StreamReader(this.cache, this.metadata, readers, undefined, undefined, permits);
    this.metadata.catchUp = async () => {
      this.catchUps += 1;
      await this.viewUpdates.shift()?.();
    };
  }

  async run(command: Command): Promise<Readonly<Record<string, number>>> {
    const outcome = await this.metadata.propose(command).outcome;
    if (!outcome.applied) throw new Error(`${command.type} was rejected: ${outcome.code}`);
    return outcome.details;
  }

  async create(name: string, source?: StreamEntry, offset = 0): Promise<StreamEntry> {
    const streamId = this.#nextStreamId++;
    const fork =
      source === undefined
        ? null
        : { sourceId: source.streamId, sourceName: source.name, offset, requestedOffset: offset, requestedSubOffset: 0 };
    const settings = { contentType: "text/plain", ttlSeconds: null, expiresAtMs: null };
    await this.run({ type: "create_stream", streamId, name, settings, isClosed: false, fork });
    return this.entry(streamId);
  }

  entry(streamId: number): StreamEntry {
    const entry = this.metadata.view.streamById(streamId);
    if (entry === null) throw new Error(`no stream ${streamId}`);
    return entry;
  }

  /** Stores one object and commits it like an upload or, given `inputs`, like a merge. Returns its key. */
  async upload(streams: readonly StreamInput[], level = 0, inputs: readonly number[] = []): Promise<string> {
    const random = "0123456789abcdef";
    const { firstObjectId = 0 } = await this.run({ type: "prepare_objects", randoms: [random], expiresAtMs: 2 ** 48 });
    const [object] = buildObjects(streams, { level, blockBytesTarget: 200 }, firstObjectId);
    if (object === undefined) throw new Error("no object was built");
    this.store.put(object);
    if (inputs.length > 0) await this.run({ type: "merge_objects", inputs, outputs: [object.summary] });
    else
      await this.run({
        type: "commit",
        wal: SELF,
        from: this.#committed++,
        to: this.#committed,
        objects: [object.summary],
        closedStreams: [],
      });
    return `cluster0/data/${random}/${firstObjectId}`;
  }

  get newestObjectId(): number {
    return Math.max(...[...this.metadata.view.objects()].map(({ objectId }) => objectId));
  }

  async read(entry: StreamEntry, from: number, end: number, changes: Partial<PageBounds> = {}): Promise<string[]> {
    const page = await this.reader.read(entry, { ...ALL, ...changes, from, end });
    let next = from;
    for (const slice of page.slices) {
      if (slice.from !== next) throw new Error(`a page continues at ${slice.from} instead of ${next}`);
      next = slice.to;
    }
    if (page.next !== next) throw new Error(`a page that ends at ${next} reports ${page.next}`);
    return bodiesOf(page);
  }

  /** Returns the error with which a read of `[from, end)` fails. */
  async errorOf(entry: StreamEntry, from: number, end: number): Promise<PicoError> {
    const thrown: unknown = await this.read(entry, from, end).then(
      (bodies) => bodies,
      (error: unknown) => error,
    );
    if (!isPicoError(thrown)) throw new Error(`expected a PicoError, got: ${String(thrown)}`);
    return thrown;
  }
}

/** Returns the bodies that a page with these bounds should contain. */
function expectedPage(bodies: readonly string[], { from, end, recordsMax, bytesMax }: PageBounds): string[] {
  const page: string[] = [];
  let bytes = 0;
  for (const body of bodies.slice(from, end)) {
    if (recordsMax > 0 && page.length === recordsMax) break;
    if (page.length > 0 && bytes + body.length > bytesMax) break;
    bytes += body.length;
    page.push(body);
  }
  return page;
}

/** Checks every possible page of a stream whose records, from offset 0, are `bodies`. */
async function checkAllPages(fixture: ReaderFixture, entry: StreamEntry, bodies: readonly string[]): Promise<void> {
  const wrong: unknown[] = [];
  for (let from = 0; from <= bodies.length; from++) {
    for (let end = from; end <= bodies.length; end++) {
      for (const recordsMax of [0, 1, 3]) {
        for (const bytesMax of [1, 8, 9, 1 << 20]) {
          const bounds = { from, end, recordsMax, bytesMax };
          const found = await fixture.read(entry, from, end, bounds);
          if (!Bun.deepEquals(found, expectedPage(bodies, bounds))) wrong.push({ bounds, found });
        }
      }
    }
  }
  expect(wrong).toEqual([]);
}

function named(streamId: number, from: number, to: number): string[] {
  return Array.from({ length: to - from }, (_, at) => bodyName(streamId, from + at));
}

describe("a page", () => {
  test("in the log cache is returned synchronously without reading objects, skipping entries that have no records", async () => {
    const fixture = new ReaderFixture();
    const entry = await fixture.create("/a");
    const { streamId } = entry;
    fixture.wal.segment({ streamId, count: 2 });
    fixture.wal.segment({ streamId, count: 0, producer: { producerId: "p", producerEpoch: 1n, seq: 0n } }, { streamId, count: 3 });
    fixture.wal.segment({ streamId, count: 0, closes: true });
    await checkAllPages(fixture, entry, named(streamId, 0, 5));
    const page = fixture.reader.read(entry, { ...ALL, from: 1, end: 5 });
    expect(page).not.toBeInstanceOf(Promise);
    expect(bodiesOf(page as PageBuilder)).toEqual(named(streamId, 1, 5));
    expect(fixture.store.reads).toEqual([]);
  });

  test("with an empty range is returned synchronously at any offset", async () => {
    const fixture = new ReaderFixture();
    const entry = await fixture.create("/a");
    for (const at of [0, 7]) {
      const page = fixture.reader.read(entry, { ...ALL, from: at, end: at });
      expect(page).not.toBeInstanceOf(Promise);
      expect(page).toMatchObject({ slices: [], next: at });
    }
    expect(fixture.catchUps).toBe(0);
  });

  test("is correct across objects and the log cache, for all offset, record and byte limits", async () => {
    const fixture = new ReaderFixture();
    const entry = await fixture.create("/a");
    const other = await fixture.create("/b");
    const { streamId } = entry;
    await fixture.upload([namedStream(streamId, 0, 3), namedStream(other.streamId, 0, 9)]);
    await fixture.upload([namedStream(streamId, 3, 1)]);
    await fixture.upload([namedStream(other.streamId, 9, 2)]);
    await fixture.upload([namedStream(streamId, 4, 4)]);
    // Two records are both in the cache and in an object.
    fixture.wal.begin(streamId, emptyTailState(6));
    fixture.wal.segment({ streamId, count: 1 });
    fixture.wal.segment({ streamId, count: 3 });
    await checkAllPages(fixture, entry, named(streamId, 0, 10));
    expect(fixture.catchUps).toBe(0);
  });

  test("that starts at the trim point does not need the records dropped below it", async () => {
    const fixture = new ReaderFixture();
    const { streamId } = await fixture.create("/a");
    await fixture.run({ type: "trim_stream", streamId, startOffset: 4 });
    await fixture.upload([{ ...namedStream(streamId, 0, 6), fromOffset: 4 }]);
    expect(await fixture.read(fixture.entry(streamId), 4, 6)).toEqual(named(streamId, 4, 6));
    expect(await fixture.read(fixture.entry(streamId), 5, 6)).toEqual(named(streamId, 5, 6));
  });

  test("is complete even if the cache evicts its later records while earlier ones are read from the store", async () => {
    const fixture = new ReaderFixture();
    const entry = await fixture.create("/a");
    const { streamId } = entry;
    await fixture.upload([namedStream(streamId, 0, 3)]);
    fixture.wal.begin(streamId, emptyTailState(3));
    const cached = fixture.wal.segment({ streamId, count: 4 });
    const { read } = fixture.store;
    fixture.store.read = async (key, range) => {
      fixture.store.read = read;
      await fixture.upload([namedStream(streamId, 3, 4)]);
      cached.isUploaded = true;
      fixture.cache.evict();
      return fixture.store.read(key, range);
    };
    expect(await fixture.read(entry, 0, 7)).toEqual(named(streamId, 0, 7));
    expect(fixture.cache.log(streamId)).toBeUndefined();
  });

  test("that spans many objects reads each only a few times, even without a block cache", async () => {
    const objects = 40;
    const fixture = new ReaderFixture(0);
    const entry = await fixture.create("/b");
    const neighbors = [await fixture.create("/c"), await fixture.create("/d")];
    const before = await fixture.create("/e");
    // Each object's range covers the streams, so only reading it shows what it contains.
    for (let at = 0; at < objects; at++) {
      await fixture.upload([entry, ...neighbors, before].map(({ streamId }) => namedStream(streamId, at, 1)));
    }
    for (const { streamId } of [entry, before]) {
      fixture.store.reads.length = 0;
      expect(await fixture.read(fixture.entry(streamId), 0, objects)).toEqual(named(streamId, 0, objects));
      // Four steps (filter, first offset, records, end), each reading at most a head, a leaf and a block.
      expect(fixture.store.reads.length).toBeLessThanOrEqual(objects * 12);
    }
  });

  test("finds its object among many with few reads, even without a block cache", async () => {
    const objects = 64;
    const fixture = new ReaderFixture(0);
    const first = await fixture.create("/b");
    const entry = await fixture.create("/c");
    const last = await fixture.create("/d");
    for (let at = 0; at < objects; at++) {
      await fixture.upload([first, entry, last].map(({ streamId }) => namedStream(streamId, at * 4, 4)));
    }
    const readsOfPages: number[] = [];
    for (let from = 0; from < objects * 4; from += 4) {
      fixture.store.reads.length = 0;
      expect(await fixture.read(entry, from, from + 4)).toEqual(named(entry.streamId, from, from + 4));
      readsOfPages.push(fixture.store.reads.length);
    }
    // The first page checks every object's filter, then finds its own by binary search in at most seven steps.
    expect(readsOfPages[0]).toBeLessThanOrEqual(objects + 8 * 3);
    for (const reads of readsOfPages.slice(1)) expect(reads).toBeLessThanOrEqual(8 * 3);
    const total = readsOfPages.reduce((sum, reads) => sum + reads, 0);
    expect(total).toBeLessThanOrEqual(objects * 12);
    // By now nearly every range is cached, so a page costs a head, a leaf and a block.
    const readAll = async () => {
      fixture.store.reads.length = 0;
      for (let from = 0; from < objects * 4; from += 4) await fixture.read(entry, from, from + 4);
      return fixture.store.reads.length;
    };
    await readAll();
    expect(await readAll()).toBeLessThanOrEqual(objects * 4);
  });

  test("that many readers request concurrently reads each byte range once", async () => {
    const fixture = new ReaderFixture();
    const entry = await fixture.create("/a");
    await fixture.upload([namedStream(entry.streamId, 0, 30)]);
    const pages = await Promise.all(Array.from({ length: 100 }, () => fixture.read(entry, 3, 30)));
    for (const page of pages) expect(page).toEqual(named(entry.streamId, 3, 30));
    expect(new Set(fixture.store.reads.map(({ start }) => start)).size).toBe(fixture.store.reads.length);
  });
});

test("the first read of a stream in a cached object needs no store requests and no unnecessary cache lookups", async () => {
  const fixture = new ReaderFixture();
  const entries: StreamEntry[] = [];
  for (const name of ["/a", "/b", "/c"]) entries.push(await fixture.create(name));
  await fixture.upload(entries.map(({ streamId }) => namedStream(streamId, 0, 1)));
  for (const [at, entry] of entries.entries()) {
    const { hitCount } = fixture.blocks;
    const readCount = fixture.store.reads.length;
    expect(await fixture.reader.readTailState(entry.streamId)).toMatchObject({ nextOffset: 1 });
    expect(await fixture.read(entry, 0, 1)).toEqual(named(entry.streamId, 0, 1));
    if (at === 0) continue;
    expect(fixture.store.reads.length).toBe(readCount);
    // A head, a leaf and a block each for the tail state and for the records.
    expect(fixture.blocks.hitCount - hitCount).toBe(6);
  }
});

describe("a fork", () => {
  /** "/a" has offsets 0 to 8. "/f" forks it at 4, "/g" forks "/f" at 6, and "/early" forks "/f" at 2, within the records of "/a". */
  async function family() {
    const fixture = new ReaderFixture();
    const a = await fixture.create("/a");
    const f = await fixture.create("/f", a, 4);
    const g = await fixture.create("/g", f, 6);
    const early = await fixture.create("/early", f, 2);
    await fixture.upload([namedStream(a.streamId, 0, 3), namedStream(f.streamId, 4, 1), namedStream(early.streamId, 2, 2)]);
    for (const [{ streamId }, at, count] of [
      [a, 3, 5],
      [f, 5, 4],
      [g, 6, 2],
    ] as const) {
      fixture.wal.begin(streamId, emptyTailState(at));
      fixture.wal.segment({ streamId, count });
    }
    return { fixture, a, f, g, early };
  }

  test("reads its source's records below the fork offset and its own from there, including a fork of a fork", async () => {
    const { fixture, a, f, g, early } = await family();
    await checkAllPages(fixture, a, named(a.streamId, 0, 8));
    await checkAllPages(fixture, f, [...named(a.streamId, 0, 4), ...named(f.streamId, 4, 9)]);
    await checkAllPages(fixture, g, [...named(a.streamId, 0, 4), ...named(f.streamId, 4, 6), ...named(g.streamId, 6, 8)]);
    await checkAllPages(fixture, early, [...named(a.streamId, 0, 2), ...named(early.streamId, 2, 4)]);
  });

  test("at offset 0 has none of its source's records", async () => {
    const { fixture, a } = await family();
    const fork = await fixture.create("/zero", a, 0);
    fixture.wal.segment({ streamId: fork.streamId, count: 2 });
    await checkAllPages(fixture, fork, named(fork.streamId, 0, 2));
  });

  test("without records of its own ends at the fork offset, even if the source continues", async () => {
    const { fixture, a } = await family();
    const fork = await fixture.create("/none", a, 5);
    await checkAllPages(fixture, fork, named(a.streamId, 0, 5));
  });

  test("stays readable after its source is trimmed or deleted", async () => {
    const { fixture, a, f } = await family();
    await fixture.run({ type: "trim_stream", streamId: a.streamId, startOffset: 8 });
    await fixture.run({ type: "delete_stream", streamId: a.streamId });
    await checkAllPages(fixture, f, [...named(a.streamId, 0, 4), ...named(f.streamId, 4, 9)]);
  });

  test("at the end of a long chain is read with work linear in the chain's length", async () => {
    const fixture = new ReaderFixture();
    const length = 100;
    const chain = [await fixture.create("/0")];
    for (let at = 1; at < length; at++) chain.push(await fixture.create(`/${at}`, chain[at - 1], at));
    await fixture.upload(chain.map(({ streamId }, at) => namedStream(streamId, at, 1)));
    const lookups = spyOn(fixture.metadata.view, "streamById");
    const last = chain[length - 1] ?? fixture.entry(0);
    expect(await fixture.read(last, 0, length)).toEqual(chain.map(({ streamId }, at) => bodyName(streamId, at)));
    expect(lookups.mock.calls.length).toBeLessThan(2 * length);
  });

  test("that is deleted with its source during a read completes the page and is not_found afterwards", async () => {
    const { fixture, a } = await family();
    await fixture.run({ type: "delete_stream", streamId: fixture.metadata.view.streamByName("/g")?.streamId ?? 0 });
    await fixture.run({ type: "delete_stream", streamId: fixture.metadata.view.streamByName("/early")?.streamId ?? 0 });
    await fixture.run({ type: "delete_stream", streamId: a.streamId });
    const fork = fixture.metadata.view.streamByName("/f");
    if (fork === null) throw new Error("no fork");
    const { read } = fixture.store;
    fixture.store.read = async (key, range) => {
      fixture.store.read = read;
      await fixture.run({ type: "delete_stream", streamId: fork.streamId });
      return fixture.store.read(key, range);
    };
    expect(await fixture.read(fork, 0, 9)).toEqual([...named(a.streamId, 0, 4), ...named(fork.streamId, 4, 9)]);
    expect(fixture.metadata.view.streamById(a.streamId)).toBeNull();
    expect((await fixture.errorOf(fork, 0, 9)).code).toBe("not_found");
  });
});

describe("if an object is missing from the store", () => {
  test("the read catches up and uses the object that replaced it", async () => {
    const fixture = new ReaderFixture();
    const entry = await fixture.create("/a");
    const replaced = await fixture.upload([namedStream(entry.streamId, 0, 4)]);
    const input = fixture.newestObjectId;
    fixture.store.objects.delete(replaced);
    fixture.viewUpdates.push(async () => {
      await fixture.upload([namedStream(entry.streamId, 0, 4)], 1, [input]);
    });
    expect(await fixture.read(entry, 1, 4)).toEqual(named(entry.streamId, 1, 4));
    expect(fixture.catchUps).toBe(1);
  });

  test("for every object of a long page, the read succeeds, because only searches without progress are counted", async () => {
    const fixture = new ReaderFixture();
    const entry = await fixture.create("/a");
    const { streamId } = entry;
    for (let at = 0; at < 6; at++) {
      fixture.store.objects.delete(await fixture.upload([namedStream(streamId, at, 1)]));
      const input = fixture.newestObjectId;
      fixture.viewUpdates.push(async () => {
        await fixture.upload([namedStream(streamId, at, 1)], 1, [input]);
      });
    }
    expect(await fixture.read(entry, 0, 6)).toEqual(named(streamId, 0, 6));
    expect(fixture.catchUps).toBe(6);
  });

  test("and is still live, the read fails as corrupt with its key instead of returning a shorter stream", async () => {
    const fixture = new ReaderFixture();
    const entry = await fixture.create("/a");
    await fixture.upload([namedStream(entry.streamId, 0, 2)]);
    const key = await fixture.upload([namedStream(entry.streamId, 2, 2)]);
    fixture.store.objects.delete(key);
    const error = await fixture.errorOf(entry, 0, 4);
    expect(error).toMatchObject({ code: "corrupt", details: { where: `stream ${entry.streamId}, offset 2` } });
    expect(error.message).toContain(key);
    expect(fixture.catchUps).toBe(2);
    expect(await fixture.read(entry, 0, 2)).toEqual(named(entry.streamId, 0, 2));
  });

  test("reads that do not need it succeed", async () => {
    const fixture = new ReaderFixture();
    const entry = await fixture.create("/a");
    const other = await fixture.create("/b");
    await fixture.upload([namedStream(entry.streamId, 0, 3)]);
    fixture.store.objects.delete(await fixture.upload([namedStream(entry.streamId, 3, 1), namedStream(other.streamId, 0, 3)]));
    expect(await fixture.read(entry, 0, 3)).toEqual(named(entry.streamId, 0, 3));
    expect(fixture.catchUps).toBe(0);
  });
});

describe("a record that is in no object", () => {
  test("is reported as corrupt at the offset where the gap starts, whatever follows it", async () => {
    const fixture = new ReaderFixture();
    const entry = await fixture.create("/a");
    await fixture.upload([namedStream(entry.streamId, 0, 3)]);
    await fixture.upload([namedStream(entry.streamId, 5, 3)]);
    fixture.wal.begin(entry.streamId, emptyTailState(10));
    fixture.wal.segment({ streamId: entry.streamId, count: 2 });
    expect(await fixture.errorOf(entry, 0, 12)).toMatchObject({
      code: "corrupt",
      details: { where: `stream ${entry.streamId}, offset 3` },
    });
    expect(await fixture.errorOf(entry, 5, 12)).toMatchObject({
      code: "corrupt",
      details: { where: `stream ${entry.streamId}, offset 8` },
    });
    expect(await fixture.read(entry, 5, 8)).toEqual(named(entry.streamId, 5, 8));
    expect(await fixture.read(entry, 10, 12)).toEqual(named(entry.streamId, 10, 12));
  });

  test("gives not_found if its stream was deleted during the read", async () => {
    const fixture = new ReaderFixture();
    const entry = await fixture.create("/a");
    fixture.viewUpdates.push(async () => {
      await fixture.run({ type: "delete_stream", streamId: entry.streamId });
    });
    expect((await fixture.errorOf(entry, 0, 1)).code).toBe("not_found");
    expect(fixture.catchUps).toBe(1);
  });

  test("gives gone if its stream was deleted during the read but is retained for forks, which may not need the record", async () => {
    const fixture = new ReaderFixture();
    const entry = await fixture.create("/a");
    const fork = await fixture.create("/f", entry, 1);
    fixture.viewUpdates.push(async () => {
      await fixture.run({ type: "delete_stream", streamId: entry.streamId });
    });
    expect((await fixture.errorOf(entry, 1, 2)).code).toBe("gone");
    expect((await fixture.errorOf(fork, 0, 1)).code).toBe("corrupt");
  });

  test("gives offset_gone with the new start if it was trimmed during the read, and is still corrupt if it is at the new start", async () => {
    for (const { startOffset, code } of [
      { startOffset: 2, code: "offset_gone" },
      { startOffset: 1, code: "corrupt" },
    ]) {
      const fixture = new ReaderFixture();
      const entry = await fixture.create("/a");
      fixture.viewUpdates.push(async () => {
        await fixture.run({ type: "trim_stream", streamId: entry.streamId, startOffset });
      });
      const error = await fixture.errorOf(entry, 1, 3);
      expect(error.code).toBe(code as PicoError["code"]);
      if (code === "offset_gone") expect(error.details.start).toBe(2);
    }
  });
});

describe("an unreachable store or database", () => {
  test("fails the read with its error, without a retry, and does not affect the next read", async () => {
    const fixture = new ReaderFixture();
    const entry = await fixture.create("/a");
    await fixture.upload([namedStream(entry.streamId, 0, 3)]);
    fixture.store.failure = new PicoError("storage_failed", "the store is down");
    expect(await codeOf(() => fixture.read(entry, 0, 3))).toBe("storage_failed");
    expect(await codeOf(() => fixture.reader.readTailState(entry.streamId))).toBe("storage_failed");
    expect(fixture.catchUps).toBe(0);
    fixture.store.failure = null;
    expect(await fixture.read(entry, 0, 3)).toEqual(named(entry.streamId, 0, 3));
  });

  test("is not reported as corruption if a newer view might explain a missing object", async () => {
    const fixture = new ReaderFixture();
    const entry = await fixture.create("/a");
    fixture.store.objects.delete(await fixture.upload([namedStream(entry.streamId, 0, 3)]));
    const down = () => Promise.reject(new PicoError("unavailable", "the database is down"));
    fixture.viewUpdates.push(down, down);
    expect(await codeOf(() => fixture.read(entry, 0, 3))).toBe("unavailable");
    expect(await codeOf(() => fixture.reader.readTailState(entry.streamId))).toBe("unavailable");
  });
});

describe("a sequential reader", () => {
  const BODY_BYTES = 1000;
  const RECORDS = 400;
  const PAGE = { bytesMax: 10 * BODY_BYTES };

  /** Creates a stream that spans four objects, which contain nothing else. */
  async function longStream(blockCacheBytes?: number) {
    const fixture = new ReaderFixture(blockCacheBytes);
    const entry = await fixture.create("/a");
    const { streamId } = entry;
    for (let from = 0; from < RECORDS; from += RECORDS / 4) await fixture.upload([namedStream(streamId, from, RECORDS / 4, BODY_BYTES)], 1);
    const page = async (from: number) => (await fixture.read(entry, from, RECORDS, PAGE)).length;
    return { fixture, entry, page };
  }

  /** Waits until background prefetches have finished. */
  async function settle(fixture: ReaderFixture): Promise<void> {
    for (let turn = 0; turn < 5000; turn++) await Promise.resolve();
    expect(fixture.blocks.fetchCount).toBe(0);
  }

  /** Reads the whole stream page by page, calling `between` after each page. */
  async function readAll({ fixture, page }: Awaited<ReturnType<typeof longStream>>, between = settle): Promise<void> {
    for (let from = 0; from < RECORDS; ) {
      from += await page(from);
      await between(fixture);
    }
  }

  /** Counts the record bytes read from the store, the bytes read twice, and the requests. Reads of heads are not counted. */
  function blockReads(fixture: ReaderFixture): { readonly bytes: number; readonly again: number; readonly requests: number } {
    const ends = new Map<string, number>();
    let bytes = 0;
    let again = 0;
    let requests = 0;
    for (const { key, start, end } of fixture.store.reads.toSorted((left, right) => left.start - right.start)) {
      if (end === fixture.store.objects.get(key)?.length) continue;
      const reached = ends.get(key) ?? 0;
      requests += 1;
      bytes += end - start;
      again += Math.max(0, Math.min(end, reached) - start);
      ends.set(key, Math.max(end, reached));
    }
    return { bytes, again, requests };
  }

  test("finds its next page already in flight, and never waits for the prefetch of a later one", async () => {
    const { fixture, page } = await longStream();
    await page(0);
    const first = fixture.store.reads.length;
    const { read } = fixture.store;
    const held = Promise.withResolvers<void>();
    const lateReads: number[] = [];
    let isPageAsked = true;
    fixture.store.read = async (key, range) => {
      if (isPageAsked) {
        isPageAsked = false;
        return read.call(fixture.store, key, range);
      }
      lateReads.push(range?.start ?? 0);
      const bytes = await read.call(fixture.store, key, range);
      await held.promise;
      return bytes;
    };
    expect(await page(10)).toBe(10);
    for (let turn = 0; turn < 100; turn++) await Promise.resolve();
    const prefetchCount = lateReads.length;
    expect(prefetchCount).toBeGreaterThan(0);
    expect(fixture.store.reads.length).toBe(first + 1 + prefetchCount);
    const third = page(20);
    for (let turn = 0; turn < 100; turn++) await Promise.resolve();
    // The third page waits for the prefetch instead of sending a request.
    expect(lateReads).toHaveLength(prefetchCount);
    held.resolve();
    expect(await third).toBe(10);
    expect(blockReads(fixture).again).toBe(0);
  });

  test("reads each byte from the store once, with few requests", async () => {
    const setup = await longStream();
    await readAll(setup);
    const { bytes, again, requests } = blockReads(setup.fixture);
    expect(again).toBe(0);
    expect(bytes / (RECORDS * BODY_BYTES)).toBeWithin(1, 1.5);
    // A page of ten records takes several blocks, but the prefetch window grows to many pages.
    expect(requests).toBeLessThan(RECORDS / 10 / 2);
  });

  test("prefetches the start of the next object when it nears the end of one", async () => {
    const { fixture, page } = await longStream();
    for (let from = 0; from < RECORDS / 4; from += 10) {
      await page(from);
      await settle(fixture);
    }
    const before = fixture.store.reads.length;
    const { read } = fixture.store;
    fixture.store.read = () => Promise.reject(new Error("unexpected read"));
    expect(await page(RECORDS / 4)).toBe(10);
    expect(fixture.store.reads.length).toBe(before);
    fixture.store.read = read;
  });

  /** Creates streams that share each of twenty objects. */
  async function scatteredStreams(count: number, blockCacheBytes?: number) {
    const fixture = new ReaderFixture(blockCacheBytes);
    const entries: StreamEntry[] = [];
    while (entries.length < count) entries.push(await fixture.create(`/${entries.length}`));
    for (let from = 0; from < RECORDS; from += RECORDS / 20) {
      await fixture.upload(entries.map(({ streamId }) => namedStream(streamId, from, RECORDS / 20, BODY_BYTES)));
    }
    return { fixture, entries };
  }

  test.each([1, 5])("follows its stream through objects that it shares, and waits for no request as one of %d readers", async (count) => {
    const { fixture, entries } = await scatteredStreams(count + 2, 2_000_000);
    const { read } = fixture.store;
    let pageDone: Promise<unknown> = Promise.resolve();
    fixture.store.read = (key, range) => pageDone.then(() => read.call(fixture.store, key, range));
    for (let from = 0; from < RECORDS; from += 10) {
      for (const entry of entries.slice(1, -1)) {
        const { promise, resolve } = Promise.withResolvers<void>();
        // After the first pages, the store responds only between them, so a page that needs a request never ends.
        if (from >= 100) pageDone = promise;
        const page = await fixture.read(entry, from, RECORDS, PAGE);
        expect(page).toEqual(named(entry.streamId, from, from + 10).map((body) => body.padEnd(BODY_BYTES, ".")));
        resolve();
        await settle(fixture);
      }
    }
    expect(blockReads(fixture).again).toBe(0);
  });

  test("has requests to several objects in flight, while a stalled store delays no read of the log cache", async () => {
    const { fixture, entries } = await scatteredStreams(3);
    const [tailed, entry] = entries as [StreamEntry, StreamEntry];
    fixture.wal.begin(tailed.streamId, emptyTailState(RECORDS));
    fixture.wal.segment({ streamId: tailed.streamId, count: 5 });
    const stalledKeys = new Set<string>();
    for (let from = 0; stalledKeys.size === 0; from += 10) {
      if (from === 150) {
        fixture.store.read = (key) => {
          stalledKeys.add(key);
          return new Promise(() => {});
        };
      }
      await fixture.read(entry, from, RECORDS, PAGE);
      for (let turn = 0; turn < 5000; turn++) await Promise.resolve();
    }
    expect(stalledKeys.size).toBeGreaterThan(1);
    expect(fixture.reader.read(tailed, { ...ALL, from: RECORDS, end: RECORDS + 5 })).not.toBeInstanceOf(Promise);
  });

  test("gets the budget that a reader has left behind", async () => {
    const { fixture, entries } = await scatteredStreams(2, 300_000);
    const prefetches = spyOn(fixture.blocks, "prefetch");
    for (const entry of entries) {
      prefetches.mockClear();
      for (const from of [0, 10]) await fixture.read(entry, from, RECORDS, PAGE);
      await settle(fixture);
      expect(prefetches).toHaveBeenCalled();
      expect(fixture.blocks.prefetchBytes).toBeGreaterThan(0.7 * fixture.blocks.prefetchBytesMax);
      await fixture.clock.advance(READ_AHEAD_EXPIRY_MS + 1);
    }
  });

  test("continues in the merged object once those that it has prefetched are replaced and deleted", async () => {
    const { fixture, entry, page } = await longStream();
    for (let from = 0; from < 90; from += 10) await page(from);
    await settle(fixture);
    const inputs = [...fixture.metadata.view.objects()].map(({ objectId }) => objectId);
    fixture.store.objects.clear();
    await fixture.upload([namedStream(entry.streamId, 0, RECORDS, BODY_BYTES)], 2, inputs);
    for (let from = 90; from < RECORDS; from += 10) expect(await page(from)).toBe(10);
    expect(fixture.catchUps).toBe(0);
  });

  test("is not assumed from isolated pages, which trigger no prefetch", async () => {
    const { fixture, entry, page } = await longStream();
    for (let reader = 0; reader < 20; reader++) {
      await page(0);
      await settle(fixture);
    }
    for (const from of [150, 350, 70, 230]) {
      await page(from);
      await settle(fixture);
    }
    expect(fixture.blocks.prefetchBytes).toBe(0);
    // The first page of an object costs one extra block, to check that it is the right object.
    expect(blockReads(fixture).bytes).toBeLessThan(5 * (PAGE.bytesMax * 2 + 3 * 200));
    // A second consecutive page prefetches a few times what the reader has read.
    const before = blockReads(fixture).bytes;
    await fixture.read(entry, 160, RECORDS, PAGE);
    await settle(fixture);
    expect(blockReads(fixture).bytes - before).toBeLessThan(10 * (PAGE.bytesMax * 2 + 2 * 200));
  });

  test("with a small cache stays within the prefetch budget and reads no more bytes than without prefetching", async () => {
    for (const cacheBytes of [0, 3000, 10_000, 30_000, 100_000]) {
      const setup = await longStream(cacheBytes);
      let aheadMax = 0;
      await readAll(setup, async (fixture) => {
        await settle(fixture);
        aheadMax = Math.max(aheadMax, fixture.blocks.prefetchBytes);
      });
      expect(aheadMax).toBeLessThanOrEqual(cacheBytes * READ_AHEAD_CACHE_SHARE);
      const { bytes } = blockReads(setup.fixture);
      const whole = await longStream(cacheBytes);
      // For comparison, read the same pages interleaved with page 0.
      for (let from = 0; from < RECORDS; from += 10) {
        await whole.page(from);
        await whole.page(0);
      }
      expect(bytes).toBeLessThanOrEqual(blockReads(whole.fixture).bytes);
    }
  });

  test("shares one bounded prefetch budget with many other slow readers", async () => {
    const cacheBytes = 400_000;
    const { fixture, page } = await longStream(cacheBytes);
    const { read } = fixture.store;
    let most = 0;
    fixture.store.read = async (key, range) => {
      most = Math.max(most, fixture.blocks.prefetchBytes);
      return read.call(fixture.store, key, range);
    };
    const positions = Array.from({ length: 30 }, (_, at) => at * 13);
    for (let round = 0; round < 6; round++) {
      await Promise.all(
        positions.map(async (from, at) => {
          positions[at] = from + (await page(from));
        }),
      );
      expect(fixture.blocks.prefetchBytes).toBeLessThanOrEqual(cacheBytes * READ_AHEAD_CACHE_SHARE);
    }
    expect(most).toBeWithin(1, cacheBytes * READ_AHEAD_CACHE_SHARE + 1);
  });

  test("ignores a failed, missing or corrupt prefetch, and gets the error only if its own read fails too", async () => {
    const failures: ((key: string, bytes: Uint8Array | null) => Uint8Array | null)[] = [
      () => {
        throw new PicoError("storage_failed", "the store is down");
      },
      () => null,
      (_, bytes) => bytes?.map((byte) => byte ^ 1) ?? null,
    ];
    for (const [at, fail] of failures.entries()) {
      const { fixture, page } = await longStream();
      await page(0);
      const { read } = fixture.store;
      let reads = 0;
      let isFailing = true;
      const held = Promise.withResolvers<void>();
      fixture.store.read = async (key, range) => {
        const bytes = await read.call(fixture.store, key, range);
        reads += 1;
        if (reads === 1 || !isFailing) return bytes;
        await held.promise;
        return fail(key, bytes);
      };
      expect(await page(10)).toBe(10);
      for (let turn = 0; turn < 100; turn++) await Promise.resolve();
      const waiting = page(20);
      for (let turn = 0; turn < 100; turn++) await Promise.resolve();
      isFailing = false;
      held.resolve();
      expect(await waiting).toBe(10);
      await settle(fixture);
      expect(await page(30)).toBe(10);
      await settle(fixture);
      expect(fixture.catchUps).toBe(0);
      isFailing = true;
      expect(await codeOf(() => readAllFrom(40))).toBe(at === 0 ? "storage_failed" : "corrupt");

      async function readAllFrom(start: number): Promise<void> {
        for (let from = start; from < RECORDS; ) from += await page(from);
      }
    }
  });

  test("of a fork does not prefetch the source's records past the fork offset", async () => {
    const { fixture, entry } = await longStream();
    const fork = await fixture.create("/f", entry, 60);
    fixture.wal.begin(fork.streamId, emptyTailState(60));
    fixture.wal.segment({ streamId: fork.streamId, count: 5 });
    for (let from = 0; from < 60; from += 10) {
      await fixture.read(fork, from, 65, PAGE);
      await settle(fixture);
    }
    expect(blockReads(fixture).bytes / (60 * BODY_BYTES)).toBeWithin(1, 1.6);
  });
});

test("reading the tail state or any page of a stream that spans many objects takes few requests", async () => {
  for (const levelOf of [() => 0, () => 2, (at: number) => (at < 150 ? 2 : at < 190 ? 1 : 0)]) {
    const fixture = new ReaderFixture();
    const entry = await fixture.create("/a");
    for (let at = 0; at < 200; at++) await fixture.upload([namedStream(entry.streamId, at * 5, 5)], levelOf(at));
    expect(await fixture.reader.readTailState(entry.streamId)).toMatchObject({ nextOffset: 1000, changeNumber: 1000 });
    expect(await fixture.read(entry, 502, 1000, { recordsMax: 5 })).toEqual(named(entry.streamId, 502, 507));
    expect(fixture.store.reads.length).toBeLessThanOrEqual(10);
  }
});

describe("the tail state in objects", () => {
  test("is null for a stream that was never uploaded, even if others were", async () => {
    const fixture = new ReaderFixture();
    const [a, b, c] = [await fixture.create("/a"), await fixture.create("/b"), await fixture.create("/c")];
    expect(await fixture.reader.readTailState(b.streamId)).toBeNull();
    await fixture.upload([namedStream(a.streamId, 0, 2), namedStream(c.streamId, 0, 2)]);
    expect(await fixture.reader.readTailState(b.streamId)).toBeNull();
    expect(fixture.catchUps).toBe(0);
  });

  test("is the one with the highest change number, whatever the commit order and levels of the objects", async () => {
    const states = [3, 9, 5].map((changeNumber) => ({ ...emptyTailState(4), changeNumber, isClosed: changeNumber === 9 }));
    for (const levels of [
      [0, 0, 0],
      [1, 0, 0],
      [0, 2, 1],
      [0, 0, 1],
    ]) {
      const fixture = new ReaderFixture();
      const { streamId } = await fixture.create("/a");
      for (const [at, tail] of states.entries()) await fixture.upload([{ streamId, tail, batches: [] }], levels[at]);
      expect(await fixture.reader.readTailState(streamId)).toMatchObject({ changeNumber: 9, isClosed: true });
    }
  });

  test("is searched for in a newer view if its object is missing, and never falls back to an older state", async () => {
    const fixture = new ReaderFixture();
    const { streamId } = await fixture.create("/a");
    await fixture.upload([namedStream(streamId, 0, 2)]);
    const key = await fixture.upload([namedStream(streamId, 2, 3)]);
    const input = fixture.newestObjectId;
    fixture.store.objects.delete(key);
    await expect(fixture.reader.readTailState(streamId)).rejects.toThrow(key);
    expect(await codeOf(() => fixture.reader.readTailState(streamId))).toBe("corrupt");
    expect(fixture.catchUps).toBe(4);
    fixture.viewUpdates.push(
      () => {},
      async () => {
        await fixture.upload([namedStream(streamId, 2, 3)], 1, [input]);
      },
    );
    expect(await fixture.reader.readTailState(streamId)).toMatchObject({ nextOffset: 5, changeNumber: 5 });
    expect(fixture.catchUps).toBe(6);
  });
});

test("no cache of readers keeps growing while merges replace the objects", async () => {
  const fixture = new ReaderFixture(16 * 1024);
  const sizes = new StreamSizes(fixture.metadata, fixture.cache, readersOf(fixture.store, 16 * 1024, fixture.clock).readers);
  const entries = [];
  for (let at = 0; at < 40; at++) entries.push(await fixture.create(`/partition-${at}`));
  const roundCount = 30;
  const streams = entries.map(({ streamId }) => namedStream(streamId, 0, 2 * roundCount + 2));
  using sets = spyOn(LruMap.prototype, "set");

  for (let round = 0; round < roundCount; round++) {
    await fixture.upload(streams, round === 0 ? 0 : 1, round === 0 ? [] : [fixture.newestObjectId]);
    const [from, end] = [2 * round, 2 * roundCount + 2];
    for (const entry of entries) {
      // The reader stops after one page, and never asks for the page that was planned for it.
      expect(await fixture.read(entry, from, end, { recordsMax: 1 })).toHaveLength(1);
      await fixture.reader.planner.prefetch([{ streamId: entry.streamId, from: from + 1, end, bytes: 100 }], 100, false);
      await sizes.sizeOf(entry);
    }
  }
  const maps = [...new Set(sets.mock.contexts)];
  expect(maps.length).toBeGreaterThanOrEqual(4);
  expect(maps.map(({ size }) => size).filter((size) => size > 400)).toEqual([]);
});

test("with little memory, only a few pages are read from data objects at the same time, and the others wait", async () => {
  const fixture = new ReaderFixture(1 << 20, 2);
  const entries: StreamEntry[] = [];
  for (let at = 0; at < 6; at++) {
    const entry = await fixture.create(`/s${at}`);
    await fixture.upload([namedStream(entry.streamId, 0, 3)]);
    entries.push(entry);
  }
  const storeResponds = Promise.withResolvers<void>();
  const read = fixture.store.read.bind(fixture.store);
  using reads = spyOn(fixture.store, "read").mockImplementation((...rest) => storeResponds.promise.then(() => read(...rest)));
  const reading = Promise.all(entries.map((entry) => fixture.read(entry, 0, 3)));
  await quiet();
  expect(reads).toHaveBeenCalledTimes(2);
  storeResponds.resolve();
  expect(await reading).toEqual(entries.map(({ streamId }) => [0, 1, 2].map((offset) => bodyName(streamId, offset))));
});

describe("with little memory and a store that hangs", () => {
  /** Returns a stream whose blocks are cached, and the reads of a crowd that waits for another. */
  async function startCrowd() {
    const fixture = new ReaderFixture(1 << 20, 2);
    const cached = await fixture.create("/cached");
    const cold = await fixture.create("/cold");
    for (const { streamId } of [cached, cold]) await fixture.upload([namedStream(streamId, 0, 3)]);
    await fixture.read(cached, 0, 3);
    await quiet();
    spyOn(fixture.store, "read").mockImplementation(() => new Promise(() => {}));
    const errors: unknown[] = [];
    for (let count = 0; count < 200; count++) fixture.read(cold, 0, 3).catch((error: unknown) => errors.push(error));
    return { fixture, cached, errors };
  }

  test("a cached page does not wait behind the others", async () => {
    const { fixture, cached } = await startCrowd();
    const page = await Promise.race([fixture.read(cached, 0, 3), quiet()]);
    expect(page).toEqual([0, 1, 2].map((offset) => bodyName(cached.streamId, offset)));
  });

  test("reads leave the line after a minute", async () => {
    const { fixture, errors } = await startCrowd();
    await fixture.clock.advance(59_000);
    await quiet();
    expect(errors).toEqual([]);
    await fixture.clock.advance(1000);
    await quiet();
    expect(errors.at(-1)).toMatchObject({ code: "unavailable", message: expect.stringContaining("60 s") });
  });
});

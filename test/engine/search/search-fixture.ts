/** Streams laid out over data objects and the log cache as a test chooses, with a plain list of their records as the model. */
import { WalInterval } from "../../../src/engine/log-cache/interval.ts";
import { LogCache } from "../../../src/engine/log-cache/log-cache.ts";
import type { DataObjectWriterOptions } from "../../../src/engine/objects/writer.ts";
import { StreamReader } from "../../../src/engine/read/stream-reader.ts";
import type { NewRecord } from "../../../src/engine/records/record.ts";
import type { RecordBatchView } from "../../../src/engine/records/record-batch-view.ts";
import { TailFold } from "../../../src/engine/records/tail-fold.ts";
import { emptyTailState } from "../../../src/engine/records/tail-state-format.ts";
import { SizeSearch } from "../../../src/engine/search/size-search.ts";
import { StreamSizes } from "../../../src/engine/search/stream-size.ts";
import { WalSegment } from "../../../src/engine/wal/segment.ts";
import { SEGMENT_HEADER_BYTES } from "../../../src/engine/wal/segment-format.ts";
import { concatBytes } from "../../../src/lib/bytes.ts";
import type { Command } from "../../../src/metadata/commands/command.ts";
import type { StreamEntry } from "../../../src/metadata/state/entries.ts";
import { DirectMetadata } from "../../support/direct-metadata.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import type { SeededRandom } from "../../support/seeded-random.ts";
import { buildObjects, ReadOnlyStore, readersOf } from "../objects/data-object-fixtures.ts";
import { batchOf } from "../records/record-fixtures.ts";

const SELF = { nodeId: 1, nodeEpoch: 1 };

export interface ModelStream {
  readonly streamId: number;
  /** Indexed by offset, including inherited and trimmed records. */
  readonly records: { readonly timestampMs: number; readonly sizeBytes: number }[];
  /** The batches that are not in a data object yet. */
  pending: RecordBatchView[];
}

export class SearchFixture {
  readonly clock = new ManualClock();
  readonly metadata = new DirectMetadata(this.clock);
  readonly store = new ReadOnlyStore();
  readonly streams: ModelStream[] = [];
  #nextStreamId = this.metadata.register(SELF);
  #committed = 0;
  /** The batches of each live object, by stream. */
  readonly #contents = new Map<number, ReadonlyMap<number, readonly RecordBatchView[]>>();

  constructor(private readonly layout: Partial<DataObjectWriterOptions> = {}) {}

  /** A node with an empty block cache, whose log cache holds the batches that are not uploaded. */
  node(blockCacheBytes = 1 << 22) {
    const logCache = new LogCache(0);
    const interval = new WalInterval(SELF);
    for (const { streamId, pending } of this.streams) {
      for (const { baseOffset, endOffset, bytes, start, end } of pending) {
        const log = logCache.log(streamId) ?? logCache.openLog(streamId, emptyTailState(baseOffset));
        const stored = concatBytes([new Uint8Array(SEGMENT_HEADER_BYTES), bytes.subarray(start, end)]);
        logCache.addSegment(interval, WalSegment.stored(1, stored));
        const change = {
          streamId,
          changeNumber: 1,
          baseOffset,
          nextOffset: endOffset,
          timestampMs: 0,
          producer: null,
          streamSeq: null,
          closes: false,
        };
        logCache.addEntry(interval, log, new TailFold(emptyTailState(baseOffset)), change, SEGMENT_HEADER_BYTES, stored.length);
        log.durableOffset = endOffset;
      }
    }
    const { readers, cache } = readersOf(this.store, blockCacheBytes);
    const reader = new StreamReader(logCache, this.metadata, readers);
    return {
      reader,
      blockCache: cache, // Estimates from 1 MiB on, so that tests need little data.
      sizes: new SizeSearch(reader, readers, this.clock, undefined, 1024 * 1024),
      streamSizes: new StreamSizes(this.metadata, logCache, readers),
      defaultSizes: new SizeSearch(reader, readers, this.clock),
    };
  }

  entry({ streamId }: ModelStream): StreamEntry {
    const entry = this.metadata.view.streamById(streamId);
    if (entry === null) throw new Error(`no stream ${streamId}`);
    return entry;
  }

  async create(source?: ModelStream, offset = 0): Promise<ModelStream> {
    const streamId = this.#nextStreamId++;
    const origin = { offset, requestedOffset: offset, requestedSubOffset: 0 };
    const fork = source === undefined ? null : { sourceId: source.streamId, sourceName: `/${source.streamId}`, ...origin };
    const settings = { contentType: "text/plain", ttlSeconds: null, expiresAtMs: null };
    await this.#run({ type: "create_stream", streamId, name: `/${streamId}`, settings, isClosed: false, fork });
    const stream = { streamId, records: source?.records.slice(0, offset) ?? [], pending: [] };
    this.streams.push(stream);
    return stream;
  }

  /** Appends one batch, `afterMs` later than the stream's last. */
  append(stream: ModelStream, afterMs: number, records: readonly NewRecord[]): void {
    const timestampMs = (stream.records.at(-1)?.timestampMs ?? 1000) + afterMs;
    stream.pending.push(batchOf(stream.records.length, timestampMs, records));
    for (const { key, headers, body } of records) {
      const headerBytes = headers.reduce((sum, { name, value }) => sum + name.length + (value?.length ?? 0), 0);
      stream.records.push({ timestampMs, sizeBytes: (key?.length ?? 0) + headerBytes + (body?.length ?? 0) });
    }
  }

  async trim({ streamId }: ModelStream, startOffset: number): Promise<void> {
    await this.#run({ type: "trim_stream", streamId, startOffset });
  }

  /** Moves all pending batches into an object of level 0, and returns its id. */
  async upload(): Promise<number | null> {
    const contents = new Map(this.streams.filter(({ pending }) => pending.length > 0).map(({ streamId, pending }) => [streamId, pending]));
    if (contents.size === 0) return null;
    for (const stream of this.streams) stream.pending = [];
    const summary = await this.#store(contents, 0);
    await this.#run({ type: "commit", wal: SELF, from: this.#committed++, to: this.#committed, objects: [summary], closedStreams: [] });
    return summary.objectId;
  }

  get objectIds(): number[] {
    return [...this.#contents.keys()];
  }

  /** Replaces any objects, adjacent or not, with one of a deeper level. Drops the batches that end at or below `dropBelow`. */
  async merge(inputs: readonly number[], dropBelow = 0): Promise<void> {
    const contents = new Map<number, RecordBatchView[]>();
    for (const { streamId } of this.streams) {
      const batches = inputs.flatMap((id) => this.#contents.get(id)?.get(streamId) ?? []).filter(({ endOffset }) => endOffset > dropBelow);
      batches.sort((left, right) => left.baseOffset - right.baseOffset);
      if (batches.length > 0) contents.set(streamId, batches);
    }
    const level = Math.max(...inputs.map((id) => this.metadata.view.object(id)?.summary?.level ?? 0)) + 1;
    await this.#run({ type: "merge_objects", inputs, outputs: [await this.#store(contents, level)] });
    for (const id of inputs) this.#contents.delete(id);
  }

  /** Returns the number of store reads that `run` makes, with its result. */
  async counted<Result>(run: () => Promise<Result>): Promise<{ readonly result: Result; readonly readCount: number }> {
    const before = this.store.reads.length;
    const result = await run();
    return { result, readCount: this.store.reads.length - before };
  }

  async #store(contents: ReadonlyMap<number, readonly RecordBatchView[]>, level: number) {
    const { firstObjectId = 0 } = await this.#run({ type: "prepare_objects", randoms: ["0123456789abcdef"], expiresAtMs: 2 ** 48 });
    const inputs = [...contents].map(([streamId, batches]) => ({ streamId, batches, tail: emptyTailState(batches.at(-1)?.endOffset) }));
    const [object, extra] = buildObjects(inputs, { ...this.layout, level }, firstObjectId);
    if (object === undefined || extra !== undefined) throw new Error("the batches do not make one object");
    this.store.put(object);
    this.#contents.set(firstObjectId, contents);
    return object.summary;
  }

  async #run(command: Command): Promise<Readonly<Record<string, number>>> {
    const outcome = await this.metadata.propose(command).outcome;
    if (!outcome.applied) throw new Error(`${command.type} was rejected: ${outcome.code}`);
    return outcome.details;
  }
}

export function bodyOf(sizeBytes: number): NewRecord {
  return { key: null, headers: [], body: new Uint8Array(sizeBytes) };
}

function randomRecord(random: SeededRandom, bodyBytesMax: number): NewRecord {
  const bytes = (max: number) => (random.below(5) === 0 ? null : new Uint8Array(random.below(max)));
  if (random.below(3) > 0) return bodyOf(random.below(bodyBytesMax));
  const headers = Array.from({ length: random.below(3) }, () => ({ name: "name", value: bytes(10) }));
  return { key: bytes(10), headers, body: bytes(bodyBytesMax) };
}

/** Makes random appends, uploads, merges, trims and forks. Many records share a timestamp. */
export async function changeRandomly(fixture: SearchFixture, random: SeededRandom, steps: number, bodyBytesMax: number): Promise<void> {
  while (fixture.streams.length < 3) await fixture.create();
  for (let step = 0; step < steps; step++) {
    const stream = random.pick(fixture.streams);
    const { startOffset } = fixture.entry(stream);
    const readableCount = stream.records.length - startOffset;
    const choice = random.below(100);
    if (choice < 6) await fixture.upload();
    else if (choice < 8) {
      const inputs = fixture.objectIds.filter(() => random.below(2) === 0);
      if (inputs.length > 1) await fixture.merge(inputs);
    } else if (choice < 9) await fixture.trim(stream, startOffset + random.below(readableCount / 2));
    else if (choice < 10) await fixture.create(stream, startOffset + random.below(readableCount + 1));
    else {
      const records = Array.from({ length: 1 + random.below(8) }, () => randomRecord(random, bodyBytesMax));
      fixture.append(stream, random.pick([0, 0, 1, 2, 300]), records);
    }
  }
}

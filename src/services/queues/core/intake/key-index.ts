/**
 * Remembers how far `message-finder.ts` has scanned each stream beyond its cursor, and the keys that it has passed. A job that begins to
 * wait later can then find its message without another scan.
 *
 * The index is not stored. It has four bytes of each record's key hash, in arrays by offset. Searching a million of those takes a millisecond
 * or two, so they need no sorting. Once the index is full, the scan goes on without it, and leaves a gap.
 */
import type { StoredRecord } from "../../../../engine/records/record.ts";
import { streamsOf } from "../../../cluster/units.ts";
import type { Position } from "../../state/entries/entry.ts";
import { keyHashOf } from "../../state/entries/key-slots.ts";
import type { QueueContext } from "../context.ts";

const CHUNK_OFFSETS = 512;
/** With this many offsets for each entry that the queue may have, the index takes about half as much memory as those entries. */
const OFFSETS_PER_ENTRY = 32;
/** This bounds the time of a search. */
const OFFSETS_MAX = 4_000_000;

interface ScannedStream {
  /** The first offset that has not been scanned. */
  position: number;
  /** The first offset that was scanned while the index was full, or infinity. No later one is indexed. */
  gapFrom: number;
  /** By their first offsets, in ascending order. A record without a key has 0. */
  readonly chunks: Map<number, Uint32Array>;
}

export class KeyIndex {
  /** A stream is here only if its parent segments have been scanned or ingested to their ends. */
  readonly #streams = new Map<number, ScannedStream>();
  #chunkCount = 0;

  constructor(private readonly context: Pick<QueueContext, "state" | "view">) {}

  get sizeBytes(): number {
    return this.#chunkCount * CHUNK_OFFSETS * Uint32Array.BYTES_PER_ELEMENT;
  }

  /** Whether the scan is ahead of any cursor. */
  get isAhead(): boolean {
    return this.#streams.entries().some(([streamId, { position }]) => position > this.#cursorOf(streamId));
  }

  /** Returns the first offset of the stream that has been neither scanned nor ingested. */
  positionOf(streamId: number): number {
    return Math.max(this.#streams.get(streamId)?.position ?? 0, this.context.state.cursors.get(streamId)?.position ?? 0);
  }

  /** Adds a page that begins at the stream's position, and ends before `next`. */
  add(streamId: number, records: readonly StoredRecord[], next: number): void {
    const stream = this.#streams.get(streamId) ?? { position: 0, gapFrom: Number.POSITIVE_INFINITY, chunks: new Map() };
    this.#streams.set(streamId, stream);
    // The cursor has closed the gap.
    if (stream.position <= this.#cursorOf(streamId)) stream.gapFrom = Number.POSITIVE_INFINITY;
    stream.position = next;
    for (const { offset, key } of records) {
      if (offset >= stream.gapFrom) return;
      if (key === null) continue;
      const chunk = this.#chunkFor(stream, offset);
      if (chunk === null) stream.gapFrom = offset;
      else chunk[offset % CHUNK_OFFSETS] = shortHashOf(keyHashOf(key));
    }
  }

  /**
   * Yields the scanned records that may have this key, in the order in which the queue would ingest them. It ends with `gap` if it reaches
   * records that it does not know.
   */
  *find(keyHash: number): Generator<Position | "gap"> {
    const { view, state } = this.context;
    const wanted = shortHashOf(keyHash);
    for (const { streamId } of streamsOf(view, state.config.settings.source)) {
      const stream = this.#streams.get(streamId);
      if (stream === undefined) continue;
      for (const [base, chunk] of stream.chunks) {
        for (let at = chunk.indexOf(wanted); at >= 0; at = chunk.indexOf(wanted, at + 1)) yield { streamId, offset: base + at };
      }
      if (stream.position > Math.max(stream.gapFrom, this.#cursorOf(streamId))) yield "gap";
    }
  }

  /** Forgets the records that the queue has ingested. */
  prune(): void {
    for (const [streamId, { position, chunks }] of this.#streams) {
      const cursor = this.#cursorOf(streamId);
      const isPassed = position <= cursor;
      for (const base of chunks.keys()) {
        if (!isPassed && base + CHUNK_OFFSETS > cursor) break;
        chunks.delete(base);
        this.#chunkCount -= 1;
      }
      if (isPassed) this.#streams.delete(streamId);
    }
  }

  /** Makes the scan start again at the cursors. */
  clear(): void {
    this.#streams.clear();
    this.#chunkCount = 0;
  }

  /** Returns null if the index is full. */
  #chunkFor({ chunks }: ScannedStream, offset: number): Uint32Array | null {
    const base = offset - (offset % CHUNK_OFFSETS);
    const known = chunks.get(base);
    if (known !== undefined) return known;
    if (this.#chunkCount * CHUNK_OFFSETS >= Math.min(OFFSETS_MAX, this.context.state.entriesMax * OFFSETS_PER_ENTRY)) return null;
    const chunk = new Uint32Array(CHUNK_OFFSETS);
    chunks.set(base, chunk);
    this.#chunkCount += 1;
    return chunk;
  }

  /** A stream that has been deleted has no cursor, and nothing left to ingest. */
  #cursorOf(streamId: number): number {
    return this.context.state.cursors.get(streamId)?.position ?? Number.POSITIVE_INFINITY;
  }
}

/** Never returns 0. */
function shortHashOf(keyHash: number): number {
  return keyHash >>> 0 || 1;
}

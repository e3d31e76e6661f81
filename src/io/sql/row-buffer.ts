/** Collects snapshot rows as bytes. As an object with its own array, a row takes several times its size, and there may be a million. */
import { ByteReader, ByteWriter } from "../../lib/bytes.ts";
import { KIB } from "../../lib/units.ts";
import type { SnapshotRow, SnapshotRows } from "./sql-store.ts";

/** A single buffer would need three times its content while it grows. */
const CHUNK_BYTES = 64 * KIB;

export class RowBuffer implements SnapshotRows {
  readonly #chunks: Uint8Array[] = [];
  readonly #openChunk = new ByteWriter();
  #length = 0;
  #bytes = 0;

  get length(): number {
    return this.#length;
  }

  /** The total size of the keys and values. */
  get bytes(): number {
    return this.#bytes;
  }

  add(key: string, value: Uint8Array): void {
    this.#openChunk.text(key);
    this.#openChunk.lengthPrefixed(value);
    this.#length += 1;
    this.#bytes += key.length + value.length;
    if (this.#openChunk.length < CHUNK_BYTES) return;
    this.#chunks.push(this.#openChunk.copy());
    this.#openChunk.length = 0;
  }

  /** Returns the rows in arrays that the caller owns, for `rowsOfChunk`. */
  copyChunks(): Uint8Array<ArrayBuffer>[] {
    return [...this.#chunks, this.#openChunk.written()].map((chunk) => new Uint8Array(chunk));
  }

  *[Symbol.iterator](): Generator<SnapshotRow> {
    for (const chunk of [...this.#chunks, this.#openChunk.copy()]) yield* rowsOfChunk(chunk);
  }
}

export function toRowBuffer(rows: SnapshotRows): RowBuffer {
  if (rows instanceof RowBuffer) return rows;
  const buffer = new RowBuffer();
  for (const { key, value } of rows) buffer.add(key, value);
  return buffer;
}

export function* rowsOfChunk(chunk: Uint8Array): Generator<SnapshotRow> {
  const reader = new ByteReader(chunk, 0, chunk.length, "buffered snapshot rows");
  while (reader.remaining > 0) yield { key: reader.text(), value: reader.lengthPrefixed() };
}

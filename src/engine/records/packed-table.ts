/**
 * A map from the ids of Kafka producers to small values, which stays in its stored form:
 *
 *     varint count of rows, least recently set first; each: u64 producer id, the value
 *
 * Every partition remembers every producer, so a node may have millions of rows. As objects in a `Map`, they would take ten times the
 * memory, and each upload would have to encode them all again.
 *
 * A lookup searches from the most recently set row, so the producers that have stopped do not slow it down.
 */
import { assert } from "../../lib/assert.ts";
import { ByteReader, ByteWriter } from "../../lib/bytes.ts";
import { PicoError } from "../../lib/errors.ts";

const ID_BYTES = 8;
/** The length of a row is kept in one byte. */
const ROW_BYTES_MAX = 255;
/** Doubling a full buffer would leave too much of it unused. */
const GROWTH_FACTOR = 1.125;

/** Holds the row that is being set, or the id that is being looked up. */
const scratch = new ByteWriter();

export interface ValueFormat<Value> {
  encode(out: ByteWriter, value: Value): void;
  decode(reader: ByteReader): Value;
}

export type ReadonlyPackedTable<Value> = Omit<PackedTable<Value>, "set" | "deleteOldest">;

interface RowPosition {
  readonly index: number;
  readonly start: number;
  readonly end: number;
}

export class PackedTable<Value> {
  /** The last lookup, or null if the rows have changed since. One append looks its producer up several times. */
  #found: { readonly producerId: bigint; readonly row: RowPosition | null } | null = null;

  constructor(
    private readonly format: ValueFormat<Value>,
    private readonly rows: ByteWriter = new ByteWriter(0),
    private readonly rowLengths: ByteWriter = new ByteWriter(0),
  ) {}

  /** Copies the rows. The count is untrusted, but each row consumes bytes, so the loop ends when the input does. */
  static decode<Value>(format: ValueFormat<Value>, reader: ByteReader): PackedTable<Value> {
    const count = reader.varint();
    const firstRowStart = reader.at;
    const rowLengths = new ByteWriter(Math.min(count, reader.remaining));
    while (rowLengths.length < count) {
      const start = reader.at;
      reader.bigU64();
      format.decode(reader);
      const length = reader.at - start;
      if (length > ROW_BYTES_MAX) throw new PicoError("corrupt", `${reader.what}: a producer has ${length} bytes`, { where: reader.what });
      rowLengths.u8(length);
    }
    return new PackedTable(format, writerWith(reader.buffer.subarray(firstRowStart, reader.at)), rowLengths);
  }

  get size(): number {
    return this.rowLengths.length;
  }

  get sizeBytes(): number {
    return this.rows.length + this.rowLengths.length;
  }

  encode(out: ByteWriter): void {
    out.varint(this.size);
    out.bytesOf(this.rows.buffer, 0, this.rows.length);
  }

  copy(): PackedTable<Value> {
    return new PackedTable(this.format, writerWith(this.rows.written()), writerWith(this.rowLengths.written()));
  }

  /** Like `deleteOldest`, but leaves this table unchanged. The result has no unused memory, or is this table if no row is old enough. */
  withoutOldest(shouldDelete: (value: Value) => boolean, spared: ReadonlySet<bigint>): PackedTable<Value> {
    const [oldest] = this.entries();
    if (oldest === undefined || !shouldDelete(oldest[1])) return this;
    const rest = this.copy();
    rest.deleteOldest(shouldDelete, spared);
    return rest.copy();
  }

  has(producerId: bigint): boolean {
    return this.#find(producerId) !== null;
  }

  get(producerId: bigint): Value | undefined {
    const row = this.#find(producerId);
    return row === null ? undefined : this.format.decode(new ByteReader(this.rows.buffer, row.start + ID_BYTES, row.end));
  }

  /** The table must not change during the iteration. */
  *entries(): Generator<[bigint, Value]> {
    const reader = new ByteReader(this.rows.buffer, 0, this.rows.length);
    while (reader.remaining > 0) yield [reader.bigU64(), this.format.decode(reader)];
  }

  keys(): bigint[] {
    return Array.from(this.entries(), ([producerId]) => producerId);
  }

  /** Unlike in a `Map`, the row moves to the end even if it existed. */
  set(producerId: bigint, value: Value): void {
    const previous = this.#find(producerId);
    this.#found = null;
    if (previous !== null) {
      removeRange(this.rows, previous.start, previous.end);
      removeRange(this.rowLengths, previous.index, previous.index + 1);
    }
    scratch.length = 0;
    scratch.bigU64(producerId);
    this.format.encode(scratch, value);
    assert(scratch.length <= ROW_BYTES_MAX, "the length of a row fits into a byte");
    const neededBytes = this.rows.length + scratch.length;
    if (neededBytes > this.rows.buffer.length) this.rows.moveTo(new Uint8Array(Math.ceil(neededBytes * GROWTH_FACTOR)));
    this.rows.bytesOf(scratch.buffer, 0, scratch.length);
    this.rowLengths.u8(scratch.length);
  }

  /** Deletes the oldest rows for as long as `shouldDelete` returns true, but skips those of the `spared` producers. */
  deleteOldest(shouldDelete: (value: Value, currentSize: number) => boolean, spared?: ReadonlySet<bigint>): void {
    const { rows, rowLengths } = this;
    const reader = new ByteReader(rows.buffer, 0, rows.length);
    let visitedCount = 0;
    let visitedBytes = 0;
    let sparedCount = 0;
    let sparedBytes = 0;
    while (reader.remaining > 0) {
      const producerId = reader.bigU64();
      if (!shouldDelete(this.format.decode(reader), this.size - visitedCount + sparedCount)) break;
      if (spared?.has(producerId) === true) {
        const length = reader.at - visitedBytes;
        rows.buffer.copyWithin(sparedBytes, visitedBytes, reader.at);
        rowLengths.buffer[sparedCount] = length;
        sparedCount += 1;
        sparedBytes += length;
      }
      visitedCount += 1;
      visitedBytes = reader.at;
    }
    if (visitedCount > 0) this.#found = null;
    removeRange(rows, sparedBytes, visitedBytes);
    removeRange(rowLengths, sparedCount, visitedCount);
  }

  #find(producerId: bigint): RowPosition | null {
    if (this.#found?.producerId !== producerId) this.#found = { producerId, row: this.#search(producerId) };
    return this.#found.row;
  }

  #search(producerId: bigint): RowPosition | null {
    scratch.length = 0;
    scratch.bigU64(producerId);
    const id = scratch.buffer;
    const rows = this.rows.buffer;
    const lengths = this.rowLengths.buffer;
    let end = this.rows.length;
    for (let index = this.size - 1; index >= 0; index--) {
      const start = end - (lengths[index] ?? 0);
      // Ids differ most in their last bytes.
      let at = ID_BYTES - 1;
      while (at >= 0 && rows[start + at] === id[at]) at -= 1;
      if (at < 0) return { index, start, end };
      end = start;
    }
    return null;
  }
}

function writerWith(bytes: Uint8Array): ByteWriter {
  const writer = new ByteWriter(bytes.length);
  writer.bytes(bytes);
  return writer;
}

function removeRange(writer: ByteWriter, start: number, end: number): void {
  if (start === end) return;
  writer.buffer.copyWithin(start, end, writer.length);
  writer.length -= end - start;
}

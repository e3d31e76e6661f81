/**
 * Sorts exported rows by their origins with an external merge sort. It writes sorted runs to one temporary file, and merges them whenever
 * the rows are read. Rows with the same origin keep their order, so the same files always give the same records.
 *
 *     u32 length of the rest, u64 timestamp ms, u64 segment, u64 seq, u64 event time ms + 1 (0 = none), the record
 */
import type { RecordHeader } from "../../../engine/records/record.ts";
import { ByteReader, ByteWriter, EMPTY_BYTES } from "../../../lib/bytes.ts";
import { type HeapItem, IndexedHeap } from "../../../lib/collections/indexed-heap.ts";
import { KIB, MIB } from "../../../lib/units.ts";
import { InputFile } from "../input/input-file.ts";
import type { FileRow, RecordOrigin } from "../input/reader.ts";
import { byTime } from "./origin-order.ts";

const RUN_BYTES_MAX = 16 * MIB;
/** A merge holds this much of every run. */
const READ_BYTES = 32 * KIB;
const LENGTH_BYTES = 4;

/** A range of the temporary file. */
export interface Run {
  readonly start: number;
  readonly end: number;
}

interface BufferedRow extends RecordOrigin, Run {}

export type SortedRow = FileRow & { readonly origin: RecordOrigin; readonly run: Run };

export class RowSorter implements Disposable {
  /** Null until a run is written, because most imports sort nothing. */
  #file: InputFile | null = null;
  readonly #buffer = new ByteWriter();
  #rows: BufferedRow[] = [];
  #runs: Run[] = [];

  constructor(private readonly runBytesMax = RUN_BYTES_MAX) {}

  /** Throws `InvalidFile`. */
  add(row: FileRow, origin: RecordOrigin): void {
    const start = this.#buffer.length;
    writeRow(this.#buffer, row, origin);
    this.#rows.push({ timestampMs: origin.timestampMs, segment: origin.segment, seq: origin.seq, start, end: this.#buffer.length });
    if (this.#buffer.length >= this.runBytesMax) this.#writeRun();
  }

  /** Returns the runs that hold the rows added since the last call. Throws `InvalidFile`. */
  finish(): Run[] {
    if (this.#rows.length > 0) this.#writeRun();
    return this.#runs.splice(0);
  }

  *merge(runs: readonly Run[]): Generator<SortedRow, void, undefined> {
    const file = this.#file;
    if (file === null) return;
    const heap = new IndexedHeap<RunCursor>(
      ({ row }) => row.origin.timestampMs,
      (left, right) => byTime(left.row.origin, right.row.origin) || left.index - right.index,
    );
    for (const [index, run] of runs.entries()) heap.push(new RunCursor(file, run, index));
    for (let cursor = heap.peek(); cursor !== undefined; cursor = heap.peek()) {
      yield cursor.row;
      heap.remove(cursor);
      if (cursor.advance()) heap.push(cursor);
    }
  }

  [Symbol.dispose](): void {
    this.#file?.[Symbol.dispose]();
  }

  #writeRun(): void {
    const sorted = new ByteWriter(this.#buffer.length);
    for (const { start, end } of this.#rows.sort(byTime)) sorted.bytesOf(this.#buffer.buffer, start, end);
    this.#file ??= InputFile.temporary();
    const start = this.#file.sizeBytes;
    this.#file.append(sorted.written());
    this.#runs.push({ start, end: this.#file.sizeBytes });
    this.#rows = [];
    this.#buffer.length = 0;
  }
}

class RunCursor implements HeapItem {
  heapIndex = -1;
  row: SortedRow;
  #position: number;
  #chunk: Uint8Array = EMPTY_BYTES;
  #chunkStart = 0;

  /** A run is never empty. */
  constructor(
    private readonly file: InputFile,
    private readonly run: Run,
    readonly index: number,
  ) {
    this.#position = run.start;
    this.row = this.#readRow();
  }

  /** Returns false at the end of the run. */
  advance(): boolean {
    if (this.#position === this.run.end) return false;
    this.row = this.#readRow();
    return true;
  }

  #readRow(): SortedRow {
    return readRow(this.#take(this.#take(LENGTH_BYTES).u32()), this.run);
  }

  #take(length: number): ByteReader {
    if (this.#position + length > this.#chunkStart + this.#chunk.length) {
      this.#chunk = this.file.read(this.#position, Math.max(length, READ_BYTES));
      this.#chunkStart = this.#position;
    }
    const at = this.#position - this.#chunkStart;
    this.#position += length;
    return new ByteReader(this.#chunk, at, at + length);
  }
}

function writeRow(out: ByteWriter, { key, headers, body, eventTimeMs }: FileRow, { timestampMs, segment, seq }: RecordOrigin): void {
  const start = out.length;
  out.u32(0);
  out.u64(timestampMs);
  out.u64(segment);
  out.u64(seq);
  out.u64(eventTimeMs === undefined ? 0 : eventTimeMs + 1);
  out.nullableBytes(key);
  out.varint(headers.length);
  for (const { name, value } of headers) {
    out.text(name);
    out.nullableBytes(value);
  }
  out.nullableBytes(body);
  out.patchU32(start, out.length - start - LENGTH_BYTES);
}

/** The row has lost its place in its file, which is no loss, because it has passed every check. */
function readRow(reader: ByteReader, run: Run): SortedRow {
  const origin = { timestampMs: reader.u64(), segment: reader.u64(), seq: reader.u64() };
  const storedTime = reader.u64();
  const key = reader.nullableBytes();
  const headers: RecordHeader[] = [];
  for (let left = reader.varint(); left > 0; left--) headers.push({ name: reader.text(), value: reader.nullableBytes() });
  const eventTimeMs = storedTime === 0 ? undefined : storedTime - 1;
  return { unit: "row", number: 0, origin, run, key, headers, body: reader.nullableBytes(), eventTimeMs };
}

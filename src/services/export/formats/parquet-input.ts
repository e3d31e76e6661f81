/** Reads the Parquet files of a table back: their statistics for a manifest, and their rows for a merge. Load it with `loadParquet`. */
import { type FileMetaData, parquetMetadata, parquetReadObjects, parquetSchema } from "hyparquet";

export interface ColumnStatistics {
  readonly id: number;
  readonly nullCount: number;
  readonly isFloat: boolean;
  /** In Iceberg's encoding of single values. Null if there is no value. */
  readonly bounds: { readonly lower: Uint8Array; readonly upper: Uint8Array } | null;
}

export interface FileStatistics {
  readonly recordCount: number;
  readonly columns: readonly ColumnStatistics[];
}

export interface RowGroup {
  readonly rowCount: number;
  /** Before compression. */
  readonly sizeBytes: number;
  /** By field id. */
  readonly columns: ReadonlyMap<number, readonly unknown[]>;
}

type Bound = Uint8Array | bigint | number | boolean;

/** A bound is truncated unless that is impossible. Such a one is left out, so that a manifest stays small. */
const BOUND_BYTES_MAX = 64;
const same = <T>(value: T): T => value;
const COMPRESSORS = { ZSTD: (bytes: Uint8Array): Uint8Array => new Uint8Array(Bun.zstdDecompressSync(bytes)) };

/** `tail` is the end of a file, and includes its footer. */
export function readStatistics(tail: Uint8Array): FileStatistics {
  const metadata = parquetMetadata(bufferOf(tail), { parsers: { timestampFromMicroseconds: same, stringFromBytes: same } });
  const columns = topColumnsOf(metadata).flatMap(({ id, name, type }): ColumnStatistics[] => {
    const groups = metadata.row_groups.map(({ num_rows, columns: chunks }) => {
      const chunk = chunks.find(({ meta_data }) => meta_data?.path_in_schema[0] === name)?.meta_data;
      return { num_rows, ...chunk?.statistics };
    });
    if (type === undefined || groups.some(({ null_count }) => null_count === undefined)) return [];
    const filled = groups.filter(({ num_rows, null_count }) => null_count !== num_rows);
    const values = filled.flatMap(({ min_value, max_value }) => [min_value, max_value] as (Bound | undefined)[]);
    const sorted = values.every(isUsable) ? values.sort(compare).map(encodeBound) : [];
    const [lower, upper] = [sorted[0], sorted.at(-1)];
    const nullCount = groups.reduce((sum, { null_count }) => sum + Number(null_count), 0);
    return [{ id, nullCount, isFloat: type === "DOUBLE", bounds: lower && upper ? { lower, upper } : null }];
  });
  return { recordCount: Number(metadata.num_rows), columns };
}

/** Yields strings as text, binary values as bytes, and timestamps as microseconds. */
export async function* readRowGroups(bytes: Uint8Array): AsyncGenerator<RowGroup> {
  const file = bufferOf(bytes);
  const metadata = parquetMetadata(file);
  const options = { file, metadata, utf8: false, compressors: COMPRESSORS, parsers: { timestampFromMicroseconds: same } };
  const fields = topColumnsOf(metadata);
  let rowStart = 0;
  for (const { num_rows, total_byte_size } of metadata.row_groups) {
    const rowCount = Number(num_rows);
    const rows = await parquetReadObjects({ ...options, rowStart, rowEnd: rowStart + rowCount });
    rowStart += rowCount;
    const columns = new Map(fields.map(({ id, name }) => [id, rows.map((row) => row[name] ?? null)]));
    yield { rowCount, sizeBytes: Number(total_byte_size), columns };
  }
}

function topColumnsOf(metadata: FileMetaData): { id: number; name: string; type: string | undefined }[] {
  return parquetSchema(metadata).children.map(({ element: { field_id = 0, name, type } }) => ({ id: field_id, name, type }));
}

function bufferOf(bytes: Uint8Array): ArrayBuffer {
  return (bytes.length === bytes.buffer.byteLength ? bytes : new Uint8Array(bytes)).buffer as ArrayBuffer;
}

function isUsable(value: Bound | undefined): value is Bound {
  return value !== undefined && !(value instanceof Uint8Array && value.length > BOUND_BYTES_MAX);
}

/** Iceberg orders -0 before 0. */
function compare(left: Bound, right: Bound): number {
  if (left instanceof Uint8Array && right instanceof Uint8Array) return Buffer.compare(left, right);
  return left < right ? -1 : left > right ? 1 : Number(Object.is(right, -0)) - Number(Object.is(left, -0));
}

function encodeBound(value: Bound): Uint8Array {
  if (value instanceof Uint8Array) return value;
  if (typeof value === "boolean") return Uint8Array.of(Number(value));
  const view = new DataView(new ArrayBuffer(8));
  if (typeof value === "bigint") view.setBigInt64(0, value, true);
  else view.setFloat64(0, value, true);
  return new Uint8Array(view.buffer);
}

/** Reads the columns of a Parquet file with the library alone, so that a mistake in the server's own reader cannot hide. */
import { parquetMetadata, parquetReadObjects, parquetSchema } from "hyparquet";

const compressors = { ZSTD: (bytes: Uint8Array): Uint8Array => new Uint8Array(Bun.zstdDecompressSync(bytes)) };

/** By field id. Timestamps are microseconds, and decimals are rounded to doubles. */
export async function readParquetColumns(bytes: Uint8Array): Promise<Map<number | undefined, unknown[]>> {
  const file = new Uint8Array(bytes).buffer;
  const rows = await parquetReadObjects({ file, utf8: false, compressors, parsers: { timestampFromMicroseconds: (count) => count } });
  const { children } = parquetSchema(parquetMetadata(file));
  return new Map(children.map(({ element }) => [element.field_id, rows.map((row) => row[element.name] ?? null)]));
}

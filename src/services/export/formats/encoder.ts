/** The interface of the encoders, which turn the records of one stream or topic segment into the bytes of one file. */
import type { Misfits } from "../../../metadata/commands/table-commands.ts";
import type { FileColumn } from "./column-extractor.ts";
import type { ColumnMarks } from "./column-marks.ts";
import type { FileRecord } from "./columns.ts";

export interface EncoderOptions {
  /** The stream's content type, which decides the type of the `value` column. */
  readonly contentType: string;
  /** The topic segment or partition. A plain stream is 0. */
  readonly segment: number;
  /** Only Parquet has them. @default none */
  readonly columns?: readonly FileColumn[];
  /** The standard columns that have the prefix in a Parquet file. @default none */
  readonly prefixed?: readonly string[];
  /** The typed columns get only the `typedValues` of the records, and nothing from their bodies. @default false */
  readonly isCopy?: boolean;
  /** In Parquet, `add` throws if a body and the values that it gives to typed columns are larger together. @default no limit */
  readonly rowBytesMax?: number;
}

/**
 * The file is the concatenation of everything that the methods return. The caller owns those bytes, which are often empty. Encoding is
 * synchronous and does no I/O, and the same calls give the same bytes.
 */
export interface FileEncoder {
  /** An estimate of the memory held for records that are not encoded yet. It stays below a few MiB plus one record. */
  readonly bufferedBytes: number;
  add(record: FileRecord): Uint8Array;
  /** The values that did not fit the typed columns. It is complete after `finish`. */
  readonly misfits?: readonly Misfits[];
  /** Likewise, the marks of those columns. */
  readonly marks?: readonly ColumnMarks[];
  /** Encodes the buffered records now. A caller with many open files uses this to bound their total memory. */
  flush(): Uint8Array;
  /** Returns the rest of the file. The encoder cannot be used afterwards. */
  finish(): Uint8Array;
}

export type CreateEncoder = (options: EncoderOptions) => FileEncoder;

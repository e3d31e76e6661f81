/**
 * The columns of an exported file, the same in every format. See docs/guides/files.md#columns.
 *
 * Keys, header values and bodies are arbitrary bytes, but a query fails on the first invalid string or JSON value. Each therefore has
 * a typed column and a `_binary` column, which holds the bytes that do not fit the type. Null in both means null.
 */

import { isUtf8 } from "node:buffer";
import type { StoredRecord } from "../../../engine/records/record.ts";
import { decodeUtf8 } from "../../../lib/bytes.ts";
import { isPortableJson } from "../../../lib/encoding/json-text.ts";
import { isJsonMime, mimeOf } from "../../../lib/encoding/mime.ts";
import type { ColumnValue } from "../../values/column-values.ts";

export interface FileRecord extends StoredRecord {
  /** Present if the record refers to a payload in the object store. */
  readonly payload?: FilePayload;
  /** Present if the key or the body has a schema: its JSON, or null if it cannot be decoded. The `_binary` column then has the original. */
  readonly decodedKey?: Uint8Array | null | undefined;
  readonly decodedBody?: Uint8Array | null | undefined;
  /** Whether `decodedBody` has half of a surrogate pair. Typed columns still take its other fields, but it fits no column of JSON. */
  readonly hasHalfSurrogate?: boolean | undefined;
  /** The JSON for new columns of a table's row that was stored without it. The row's `value` does not get it. */
  readonly bodyForColumns?: Uint8Array | undefined;
  /** Like `decodedBody`, with the names of its types. Present only if a column has a path with `@type`, and the schema is available. */
  readonly bodyWithTypes?: Uint8Array | undefined;
  /** Present if the record was read back from a table, whose files can mix segments. */
  readonly segment?: number;
  readonly typedValues?: (columnId: number) => StoredValue | null;
}

/** The value of a typed column as a file has it. Text is in UTF-8. */
export type StoredValue = ColumnValue | Uint8Array;

export interface FilePayload {
  readonly objectKey: string;
  readonly sizeBytes: number;
  /** In hexadecimal. */
  readonly sha256: string;
}

/** The type of the `value` column. */
export type ValueType = "json" | "text" | "binary";

const TEXT_MIME = /^text\/|[/+](?:xml|yaml)$|^application\/(?:x-ndjson|ndjson|jsonl|x-www-form-urlencoded)$/;

export function valueTypeOf(contentType: string): ValueType {
  const mime = mimeOf(contentType);
  if (isJsonMime(mime)) return "json";
  return TEXT_MIME.test(mime) ? "text" : "binary";
}

/** Whether a body can go into a `value` column of this type. */
export function fitsValueType(body: Uint8Array, type: ValueType): boolean {
  return type === "binary" || (isUtf8(body) && (type === "text" || isPortableJson(body)));
}

/** Splits a key or a header value into its two columns. Only one that is decoded is in both. */
export function splitText(
  bytes: Uint8Array | null,
  decoded?: Uint8Array | null,
): { readonly text: string | null; readonly binary: Uint8Array | null } {
  if (decoded !== undefined) return { text: decoded && decodeUtf8(decoded), binary: bytes };
  const text = bytes === null ? null : decodeUtf8(bytes);
  return { text, binary: text === null ? bytes : null };
}

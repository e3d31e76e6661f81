/** Reads one file as the records to append, with their keys, and names the file in every error. */

import { RECORD_HEADERS_MAX, REQUEST_BYTES_MAX } from "../../domain/limits.ts";
import { errnoOf } from "../../io/storage/file/errors.ts";
import { decodeUtf8, EMPTY_BYTES, utf8Decoder, utf8Encoder } from "../../lib/bytes.ts";
import { isJson, membersOf } from "../../lib/encoding/json-text.ts";
import { messageOf } from "../../lib/errors.ts";
import { quoteNotFinite } from "../../services/values/json-body.ts";
import { ADD_ENCODING, nulRemedy } from "../append/input-encoding.ts";
import { InvalidInput } from "../append/invalid-input.ts";
import { keyOfValue } from "../append/record-key.ts";
import { encodedBytesOf } from "./batches.ts";
import { detectFormat, loadReader } from "./file-format.ts";
import { openDecompressed } from "./input/decompress.ts";
import type { InputFile } from "./input/input-file.ts";
import { InvalidFile } from "./input/invalid-file.ts";
import type { FileReader, FileRow, ReadContext } from "./input/reader.ts";
import type { Source } from "./sources.ts";

/** The caller must start the iteration, whose end closes the file. Throws `InvalidFile`, and so does the iteration. */
export async function openRows(source: Source, context: ReadContext, signal: AbortSignal): Promise<Iterable<FileRow>> {
  let file: InputFile | null = null;
  try {
    file = await openDecompressed(source.path, signal, context.makeRoom);
    return completeRows(source, file, await loadReader(context.options.format ?? detectFormat(source.name, file)), context);
  } catch (error) {
    file?.[Symbol.dispose]();
    throw inFile(source, error);
  }
}

function* completeRows(source: Source, opened: InputFile, read: FileReader, context: ReadContext): Generator<FileRow, void, undefined> {
  const { keyColumn } = context.options;
  try {
    using file = opened;
    for (const found of read(file, context)) {
      const row = source.partitions.length === 0 || found.origin !== undefined ? found : withPartitions(found, source);
      const record = keyColumn === null || row.isKeyed === true ? row : { ...row, key: keyOf(row, keyColumn) };
      checkLimits(record);
      yield record;
    }
  } catch (error) {
    throw inFile(source, error);
  }
}

/** Adds the columns that only the directories' names hold. */
function withPartitions(row: FileRow, { partitions }: Source): FileRow {
  const body = withColumns(row.body ?? EMPTY_BYTES, partitions);
  return row.written === undefined ? { ...row, body } : { ...row, body, written: withColumns(row.written, partitions) };
}

function withColumns(json: Uint8Array, partitions: Source["partitions"]): Uint8Array {
  const text = utf8Decoder.decode(json);
  if (!text.startsWith("{")) return json;
  const members = membersOf(text);
  const added = partitions.filter(([column]) => !members.has(column)).map((pair) => pair.map((part) => JSON.stringify(part)).join(":"));
  if (added.length === 0) return json;
  return utf8Encoder.encode(`${text.slice(0, -1)}${members.size === 0 ? "" : ","}${added.join(",")}}`);
}

function keyOf({ body, written, unit, number, origin }: FileRow, column: string): Uint8Array | null {
  const remedy = "correct it, or change --key-column";
  // Python writes a bare `NaN` for a missing value.
  const json = body === null ? null : quoteNotFinite(decodeUtf8(written ?? body) ?? "", "null");
  if (json === null || (origin !== undefined && !isJson(json))) {
    throw new InvalidFile(`${unit} ${number} has a value that is not JSON, so it has no field ${JSON.stringify(column)}; ${remedy}`);
  }
  try {
    const key = keyOfValue(json, column, { firstLine: number, lastLine: number });
    return key === null ? null : utf8Encoder.encode(key);
  } catch (error) {
    throw error instanceof InvalidInput ? new InvalidFile(`${error.message.replace(/^line/, unit)}; ${remedy}`) : error;
  }
}

function checkLimits(row: FileRow): void {
  if (row.headers.length > RECORD_HEADERS_MAX) {
    throw new InvalidFile(
      `${row.unit} ${row.number} has ${row.headers.length} headers, but the limit is ${RECORD_HEADERS_MAX}; remove some`,
    );
  }
  if (encodedBytesOf(row) > REQUEST_BYTES_MAX) {
    throw new InvalidFile(`${row.unit} ${row.number} is longer than ${REQUEST_BYTES_MAX} bytes, the largest record; remove it`);
  }
}

function inFile({ name }: Source, error: unknown): unknown {
  if (error instanceof InvalidInput) return new InvalidFile(`${name}: ${error.message}; ${remedyOf(error)}`, { cause: error });
  return error instanceof InvalidFile || errnoOf(error) !== null
    ? new InvalidFile(`${name}: ${messageOf(error)}`, { cause: error })
    : error;
}

function remedyOf({ remedy }: InvalidInput): string {
  if (remedy.kind === "decode") return `if the file has another encoding, ${ADD_ENCODING}; otherwise correct it`;
  if (remedy.kind === "nul") return nulRemedy(remedy.line);
  return remedy.kind === "decompress" ? "decompress it first" : "correct or remove it";
}

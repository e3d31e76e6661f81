/** Reads JSON Lines, pretty-printed values, or one table. A value becomes a body as it is written, unless the file is an export. */

import { EMPTY_BYTES, utf8Decoder, utf8Encoder } from "../../../lib/bytes.ts";
import { membersOf } from "../../../lib/encoding/json-text.ts";
import { KIB, MIB } from "../../../lib/units.ts";
import { quoteNotFinite } from "../../../services/values/json-body.ts";
import { InputDecoder } from "../../append/input-encoding.ts";
import { CLI_LINE_BYTES_MAX } from "../../append/input-lines.ts";
import { JsonValues } from "../../append/json-values.ts";
import { ExportedRows, findExportNames, type NameOf, noteUnrecognisedExport } from "./exported-row.ts";
import { InputFile } from "./input-file.ts";
import { InvalidFile } from "./invalid-file.ts";
import { type JsonValue, readJsonTable } from "./json-table.ts";
import type { FileRow, ReadContext } from "./reader.ts";
import { READER_CHANGES } from "./reader-version.ts";
import { textLines } from "./text-lines.ts";

const CAPITAL_N = 0x4e;
const CAPITAL_I = 0x49;

export function* readJsonLines(file: InputFile, context: ReadContext): Generator<FileRow, void, undefined> {
  const exportedRows = new ExportedRows(context, "jsonl");
  let isExported: boolean | null = context.isPlain ? false : null;
  for (const { bytes, unit, number } of tableRowsOrValues(file, context)) {
    const quoted = withQuotedNotFinite(bytes);
    const members: ReadonlyMap<string, string> | null = isExported === false ? null : membersOf(utf8Decoder.decode(quoted));
    const nameOf: NameOf | null = members && findExportNames([...members.keys()], `${unit} ${number}`);
    if (members !== null && nameOf !== null) {
      isExported = true;
      const row = exportedRows.read((column) => members.get(nameOf(column)), { unit, number });
      yield quoted === bytes ? row : { ...row, change: READER_CHANGES.notFinite };
    } else if (isExported === true) {
      throw new InvalidFile(`${unit} ${number} lacks the columns of an export, which those before it have; move it to a separate file`);
    } else {
      if (members !== null) noteUnrecognisedExport([...members.keys()], context);
      isExported = false;
      const row = { unit, number, key: null, headers: [], body: quoted };
      yield quoted === bytes ? row : { ...row, written: bytes, change: READER_CHANGES.notFinite };
    }
  }
}

/** `JSON.parse` rejects the bare `NaN` and `Infinity` that Python writes, so they become strings. Returns `bytes` if it has none. */
function withQuotedNotFinite(bytes: Uint8Array): Uint8Array {
  // A search for one byte is much faster than one for a word.
  if (!bytes.includes(CAPITAL_N) && !bytes.includes(CAPITAL_I)) return bytes;
  const buffer = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  if (!buffer.includes("NaN") && !buffer.includes("Infinity")) return bytes;
  const text = utf8Decoder.decode(bytes);
  const quoted = quoteNotFinite(text);
  return quoted === text ? bytes : utf8Encoder.encode(quoted);
}

function* jsonValues(file: InputFile, context: ReadContext): Generator<JsonValue, void, undefined> {
  const values = new JsonValues(CLI_LINE_BYTES_MAX, { acceptsNotFinite: true });
  let number = 0;
  for (const { bytes: text } of textLines(file, context)) {
    number += 1;
    const line = values.openLine ?? number;
    const bytes = values.add(text, number);
    if (bytes !== null) yield { bytes: trimmed(bytes), unit: "line", number: line };
  }
  values.end();
}

function* tableRowsOrValues(file: InputFile, context: ReadContext): Generator<JsonValue, void, undefined> {
  const decoder = new InputDecoder(file.read(0, KIB), context.options.encoding);
  using converted = decoder.isUtf16 ? InputFile.temporary(context.makeRoom) : null;
  // Invalid UTF-16 is left to the reader of lines, whose error says where it is.
  const isReadable = converted === null || convertFile(file, decoder, converted);
  const table = isReadable ? readJsonTable(converted ?? file, { ...context, decoder }) : null;
  yield* table ?? jsonValues(file, context);
}

/** Returns false if the file is not valid UTF-16. */
function convertFile(file: InputFile, decoder: InputDecoder, target: InputFile): boolean {
  for (const chunk of file.chunks(MIB)) {
    const bytes = decoder.convertUtf16(chunk, { isEnd: false });
    if (bytes === null) return false;
    target.append(bytes);
  }
  return decoder.convertUtf16(EMPTY_BYTES, { isEnd: true }) !== null;
}

function trimmed(bytes: Uint8Array): Uint8Array {
  const isVisible = (byte: number) => byte > 0x20;
  if (isVisible(bytes[0] ?? 0) && isVisible(bytes[bytes.length - 1] ?? 0)) return bytes;
  return bytes.subarray(bytes.findIndex(isVisible), bytes.findLastIndex(isVisible) + 1);
}

/** Reads JSON Lines, pretty-printed values, or one table. A value becomes a body as it is written, unless the file is an export. */

import { utf8Decoder } from "../../../lib/bytes.ts";
import { membersOf } from "../../../lib/encoding/json-text.ts";
import { MIB } from "../../../lib/units.ts";
import { Utf16Converter } from "../../append/input-encoding.ts";
import { CLI_LINE_BYTES_MAX } from "../../append/input-lines.ts";
import { JsonValues } from "../../append/json-values.ts";
import { exportedRow, isExport } from "./exported-row.ts";
import { InputFile } from "./input-file.ts";
import { InvalidFile } from "./invalid-file.ts";
import { type JsonValue, readJsonTable } from "./json-table.ts";
import type { FileRow, ReadContext } from "./reader.ts";
import { textEncodingOf, textLines } from "./text-lines.ts";

export function* readJsonLines(file: InputFile, context: ReadContext): Generator<FileRow, void, undefined> {
  let isExported: boolean | null = null;
  for (const { bytes, unit, number } of tableRowsOrValues(file, context)) {
    const members: ReadonlyMap<string, string> | null = isExported === false ? null : membersOf(utf8Decoder.decode(bytes));
    if (members !== null && isExport([...members.keys()], `${unit} ${number}`)) {
      isExported = true;
      yield exportedRow((column) => members.get(column) ?? "null", { unit, number });
    } else if (isExported === true) {
      throw new InvalidFile(`${unit} ${number} lacks the columns of an export, which those before it have; move it to a separate file`);
    } else {
      isExported = false;
      yield { unit, number, key: null, headers: [], body: bytes };
    }
  }
}

function* jsonValues(file: InputFile, context: ReadContext): Generator<JsonValue, void, undefined> {
  const values = new JsonValues(CLI_LINE_BYTES_MAX, { acceptsNotFinite: true });
  let number = 0;
  for (const text of textLines(file, context)) {
    number += 1;
    const line = values.openLine ?? number;
    const bytes = values.add(text, number);
    if (bytes !== null) yield { bytes: trimmed(bytes), unit: "line", number: line };
  }
  values.end();
}

function* tableRowsOrValues(file: InputFile, context: ReadContext): Generator<JsonValue, void, undefined> {
  const encoding = textEncodingOf(file, context);
  if (encoding === "utf-16le" || encoding === "utf-16be") {
    using converted = InputFile.temporary();
    const converter = new Utf16Converter(encoding);
    for (const chunk of file.chunks(MIB)) converted.append(converter.convert(chunk));
    converted.append(converter.end());
    const table = readJsonTable(converted, context);
    if (table !== null) return yield* table;
  }
  yield* readJsonTable(file, context) ?? jsonValues(file, context);
}

function trimmed(bytes: Uint8Array): Uint8Array {
  const isVisible = (byte: number) => byte > 0x20;
  return bytes.subarray(bytes.findIndex(isVisible), bytes.findLastIndex(isVisible) + 1);
}

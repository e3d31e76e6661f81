/** Reads JSON Lines, pretty-printed values, or one array of objects. A value becomes a body as it is written, unless the file is an export. */

import { utf8Decoder } from "../../../lib/bytes.ts";
import { membersOf } from "../../../services/export/formats/json-text.ts";
import { JsonValues } from "../../append/json-values.ts";
import { CLI_LINE_BYTES_MAX } from "../../append/limits.ts";
import { splitJsonArray } from "../../output/json-elements.ts";
import { exportedRow, isExport } from "./exported-row.ts";
import type { InputFile } from "./input-file.ts";
import { InvalidFile } from "./invalid-file.ts";
import type { FileRow, ReadContext, RowPosition } from "./reader.ts";
import { textLines } from "./text-lines.ts";

const OPENING_BRACE = 0x7b;

interface JsonValue extends RowPosition {
  readonly bytes: Uint8Array;
}

export function* readJsonLines(file: InputFile, context: ReadContext): Generator<FileRow, void, undefined> {
  let isExported: boolean | null = null;
  for (const { bytes, unit, number } of unwrapArray(jsonValues(file, context))) {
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
  const values = new JsonValues(CLI_LINE_BYTES_MAX);
  let number = 0;
  for (const text of textLines(file, context)) {
    number += 1;
    const line = values.openLine ?? number;
    const bytes = values.add(text, number);
    if (bytes !== null) yield { bytes: trimmed(bytes), unit: "line", number: line };
  }
  values.end();
}

/** Many programs save a table as one array of objects. Any other array is a value like the rest. */
function* unwrapArray(values: Generator<JsonValue, void, undefined>): Generator<JsonValue, void, undefined> {
  const first = values.next().value;
  if (first === undefined) return;
  const second = values.next().value;
  if (second !== undefined) {
    yield* [first, second];
    return yield* values;
  }
  const elements = splitJsonArray(first.bytes).map(trimmed);
  if (elements.length === 1 && elements[0]?.length === 0) return;
  if (first.bytes[0] === OPENING_BRACE || elements.some((bytes) => bytes[0] !== OPENING_BRACE)) yield first;
  else for (const [at, bytes] of elements.entries()) yield { bytes, unit: "element", number: at + 1 };
}

function trimmed(bytes: Uint8Array): Uint8Array {
  const isVisible = (byte: number) => byte > 0x20;
  return bytes.subarray(bytes.findIndex(isVisible), bytes.findLastIndex(isVisible) + 1);
}

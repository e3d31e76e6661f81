/** Takes the values of typed columns from JSON bodies, and counts and marks those that do not fit. */

import type { TypedColumn } from "../../../domain/typed-column.ts";
import { decodeUtf8, utf8Decoder } from "../../../lib/bytes.ts";
import { unquote } from "../../../lib/encoding/json-text.ts";
import type { Misfits } from "../../../metadata/commands/table-commands.ts";
import { isTypePath } from "../../schemas/type-names.ts";
import { jsonOfValue } from "../../values/column-json.ts";
import { type ColumnValue, type Converter, converterOf, isBlank, isKeptAsDouble, isZero } from "../../values/column-values.ts";
import { commonValue } from "../../values/common-values.ts";
import { FieldFinder, type FieldRange } from "../../values/field-finder.ts";
import { addMarksOfTime, type ColumnMarks, type Mark, marksOfMisfit } from "./column-marks.ts";
import type { FileRecord, StoredValue } from "./columns.ts";

export interface FileColumn extends TypedColumn {
  /** The field id in Parquet and Iceberg. */
  readonly id: number;
  /** For a backfill: the ids and types that the column had before its type changed. */
  readonly former?: readonly Pick<FileColumn, "id" | "type">[];
  /** For a backfill: the column keeps its stored values, so nothing is extracted for it. @default false */
  readonly isKept?: boolean;
  /** For new rows: the column's earlier fields, oldest first. A record that lacks today's field uses the one that was set at its append. */
  readonly formerFields?: readonly { readonly path: string; readonly untilMs: number }[];
}

export type ExtractedRecord = Pick<
  FileRecord,
  "timestampMs" | "body" | "payload" | "decodedBody" | "bodyForColumns" | "bodyWithTypes" | "typedValues"
>;

interface Slot {
  readonly column: FileColumn;
  /** Among the columns. */
  readonly position: number;
  readonly field: FieldRange;
  /** The fields on the way to it, such as `user` for `user.id`. */
  readonly parents: readonly FieldRange[];
  readonly formerFields: readonly { readonly field: FieldRange; readonly untilMs: number }[];
  readonly convert: Converter;
  misfitCount: number;
  readonly marks: Set<Mark>;
}

export class ColumnExtractor {
  readonly #finder = new FieldFinder();
  readonly #slots: readonly Slot[];
  /** Those of them whose paths end in `@type`, and the others. */
  readonly #typeSlots: readonly Slot[];
  readonly #fieldSlots: readonly Slot[];
  readonly #values: (ColumnValue | null)[];

  constructor(columns: readonly FileColumn[]) {
    this.#slots = columns.map((column, position) => ({
      column,
      position,
      field: this.#finder.add(column.path),
      parents: Array.from(column.path.matchAll(/\./g), ({ index }) => this.#finder.add(column.path.slice(0, index))),
      formerFields: (column.formerFields ?? []).map(({ path, untilMs }) => ({ field: this.#finder.add(path), untilMs })),
      convert: converterOf(column.type),
      misfitCount: 0,
      marks: new Set(),
    }));
    this.#values = columns.map(() => null);
    this.#typeSlots = this.#slots.filter(({ column }) => isTypePath(column.path));
    this.#fieldSlots = this.#slots.filter(({ column }) => !isTypePath(column.path));
  }

  /** For all records so far. A payload, or a body that is not a JSON object, fits no column. An absent, null or blank field is no misfit. */
  get misfits(): Misfits[] {
    return this.#slots.flatMap(({ column, misfitCount: count }) => (count === 0 ? [] : [{ columnId: column.id, count }]));
  }

  /** For all records so far. */
  get marks(): ColumnMarks[] {
    return this.#slots.flatMap(({ column, marks }) => (marks.size === 0 ? [] : [{ columnId: column.id, marks: [...marks] }]));
  }

  /** Returns the record's value for each column. The next call overwrites them. */
  valuesOf(record: ExtractedRecord): readonly (ColumnValue | null)[] {
    const { timestampMs, body, payload, bodyWithTypes, typedValues } = record;
    const decodedBody = record.bodyForColumns ?? record.decodedBody;
    if (this.#slots.length === 0) return this.#values;
    if (payload !== undefined) {
      for (const slot of this.#slots) countMisfit(slot, ["payload"]);
      return this.#values.fill(null);
    }
    const hasBody = body !== null;
    if (decodedBody === undefined) {
      this.#takeValues(this.#slots, timestampMs, hasBody, body, typedValues);
      return this.#values;
    }
    this.#takeValues(this.#fieldSlots, timestampMs, hasBody, decodedBody, typedValues);
    if (this.#typeSlots.length === 0) return this.#values;
    // A row that keeps its JSON without its schema loses the names of its types. Its old values may be those of another path.
    if (bodyWithTypes === undefined) this.#takeValues(this.#typeSlots, timestampMs, hasBody, decodedBody, undefined, losesType);
    else this.#takeValues(this.#typeSlots, timestampMs, hasBody, bodyWithTypes, typedValues);
    return this.#values;
  }

  /** Drops the last record's values, which keep its whole text in memory. */
  forgetValues(): void {
    this.#values.fill(null);
  }

  /**
   * `json` is null if the body cannot be decoded. A row that is backfilled keeps its earlier value if the field is absent or null, because the
   * column may have taken that value from the field's previous name.
   */
  #takeValues(
    slots: readonly Slot[],
    timestampMs: number,
    hasBody: boolean,
    json: Uint8Array | null,
    earlierValues: ExtractedRecord["typedValues"],
    isLoss = losesValue,
  ): void {
    const text = hasBody && json !== null ? this.#findFields(json) : null;
    for (const slot of slots) {
      const isPresent = text !== null && hasValue(text, slot.field);
      const isAbsent = text !== null && !isPresent;
      let value = isPresent ? valueIn(text, slot, slot.field) : null;
      if (isAbsent && slot.formerFields.length > 0) value = valueInFormerField(text, slot, timestampMs);
      if (isAbsent && earlierValues !== undefined)
        value = decoded(earlierValues(slot.column.id)) ?? convertFormerValue(slot, earlierValues);
      if (value === null && (text === null ? hasBody : isLoss(text, slot))) {
        if (isPresent) noteMisfit(slot, text.slice(slot.field.start, slot.field.end));
        else countMisfit(slot, [text === null ? "body" : "other"]);
      }
      this.#values[slot.position] = value;
    }
  }

  /** Returns the text to which the ranges of the fields then refer, or null if the body is not an object. */
  #findFields(body: Uint8Array): string | null {
    const text = decodeUtf8(body);
    return text !== null && this.#finder.find(text) ? text : null;
  }
}

function decoded(value: StoredValue | null): ColumnValue | null {
  return value instanceof Uint8Array ? utf8Decoder.decode(value) : value;
}

/** Converts the value that a row had before the column's type changed, and counts a misfit if the new type cannot hold it. */
function convertFormerValue(slot: Slot, earlierValues: (columnId: number) => StoredValue | null): ColumnValue | null {
  for (const { id, type } of slot.column.former ?? []) {
    const earlier = decoded(earlierValues(id));
    if (earlier === null) continue;
    const json = jsonOfValue(type, earlier);
    const value = slot.convert(json);
    if (value !== null || isBlank(json)) return value;
    // A column that widens does so before the value is lost. For another, a wider type would be bad advice, because the body lacks the field.
    if (slot.column.autoWiden) noteMisfit(slot, json);
    else countMisfit(slot, ["other"]);
    return null;
  }
  return null;
}

/** Returns the value of the field that the column had when the record was appended, and counts a misfit if it does not fit. */
function valueInFormerField(text: string, slot: Slot, timestampMs: number): ColumnValue | null {
  const field = slot.formerFields.find(({ untilMs }) => timestampMs < untilMs)?.field;
  if (field === undefined || !hasValue(text, field)) return null;
  const value = valueIn(text, slot, field);
  if (value === null && hasContent(text, field)) noteMisfit(slot, text.slice(field.start, field.end));
  return value;
}

function noteMisfit(slot: Slot, json: string): void {
  countMisfit(slot, marksOfMisfit(slot.column.type, json, slot.column.autoWiden));
}

function countMisfit(slot: Slot, marks: readonly Mark[]): void {
  slot.misfitCount += 1;
  for (const mark of marks) slot.marks.add(mark);
}

function hasValue(text: string, { start, end }: FieldRange): boolean {
  return start < end && text[start] !== "n";
}

/** Whether a null in the column hides something: the field's own value, or one such as a number or an array at which its path ends early. */
function losesValue(text: string, { field, parents }: Slot): boolean {
  if (field.start < field.end) return hasContent(text, field);
  return parents.some((parent) => text[parent.start] !== "{" && hasContent(text, parent));
}

/** For JSON without the names of its types. A `oneof` is not among its members, so only a null on the path shows that no name is lost. */
function losesType(text: string, { parents }: Slot): boolean {
  return !parents.some((parent) => parent.start < parent.end && !hasValue(text, parent));
}

function hasContent(text: string, range: FieldRange): boolean {
  return hasValue(text, range) && !isBlank(text.slice(range.start, range.end));
}

function valueIn(
  text: string,
  { convert, column: { type, autoWiden }, marks }: Slot,
  { start, end, isIrregular }: FieldRange,
): ColumnValue | null {
  const value = (isIrregular ? null : commonValue(type, text, start, end)) ?? convert(text.slice(start, end));
  // Programs write 0 for a time that is not set. Unlike any other small number, it is the same time in every unit.
  if (value === null) return type === "timestamp" && autoWiden && isZero(text.slice(start, end)) ? 0n : null;
  if (type === "double" && autoWiden && !isKeptAsDouble(unquote(text.slice(start, end)))) return null;
  if (type === "timestamp") addMarksOfTime(marks, text, start, end);
  return value;
}

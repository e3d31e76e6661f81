/** Takes the values of typed columns from JSON bodies, and counts those that do not fit. */
import { decodeUtf8 } from "../../../lib/bytes.ts";
import type { TypedColumn } from "../../../lib/typed-column.ts";
import type { Misfits } from "../../../metadata/commands/table-commands.ts";
import { CONVERTERS, type ColumnValue } from "./column-values.ts";
import type { FileRecord } from "./columns.ts";
import { visitFields } from "./json-fields.ts";
import { isShallowJson } from "./json-text.ts";

export interface FileColumn extends TypedColumn {
  /** The field id in Parquet and Iceberg. */
  readonly id: number;
}

interface Slot {
  readonly column: FileColumn;
  readonly convert: (json: string) => ColumnValue | null;
  /** The field in the current record, or null if it has none. */
  json: string | null;
  values: (ColumnValue | null)[];
  misfitCount: number;
}

const NOT_FINITE = /NaN|-?Infinity/;
/** The closing quote is optional, or a body that ends inside a string would be scanned again from each of its escaped quotes. */
const STRING_OR_NOT_FINITE = /"[^"\\]*(?:\\.[^"\\]*)*"?|NaN|-?Infinity/g;

/**
 * Returns the text of a body, or null if it is not JSON. Windows programs often start it with a byte order mark. Python writes a bare
 * `NaN`, which becomes a string here so that the other fields can be read.
 */
export function jsonOf(body: Uint8Array): string | null {
  const decoded = decodeUtf8(body);
  const text = decoded?.startsWith("\ufeff") ? decoded.slice(1) : decoded;
  if (text === null || isShallowJson(text)) return text;
  if (!NOT_FINITE.test(text)) return null;
  const quoted = text.replace(STRING_OR_NOT_FINITE, (token) => (token[0] === '"' ? token : `"${token}"`));
  return isShallowJson(quoted) ? quoted : null;
}

export class ColumnExtractor {
  readonly #slots: readonly Slot[];
  /** Has the path of each column, and those of the objects that contain its field. */
  readonly #paths = new Map<string, { readonly slots: Slot[]; isParent: boolean }>();

  constructor(columns: readonly FileColumn[]) {
    this.#slots = columns.map((column) => ({ column, convert: CONVERTERS[column.type], json: null, values: [], misfitCount: 0 }));
    const nodeOf = (path: string) => {
      const node = this.#paths.get(path) ?? { slots: [], isParent: false };
      this.#paths.set(path, node);
      return node;
    };
    for (const slot of this.#slots) {
      const { path } = slot.column;
      nodeOf(path).slots.push(slot);
      for (const dot of path.matchAll(/\./g)) nodeOf(path.slice(0, dot.index)).isParent = true;
    }
  }

  /** For all records so far. A body that is not a JSON object fits no column. An absent or null field is no misfit. */
  get misfits(): Misfits[] {
    return this.#slots.flatMap(({ column, misfitCount: count }) => (count === 0 ? [] : [{ columnId: column.id, count }]));
  }

  /** Returns the values of each column. */
  extract(records: readonly Pick<FileRecord, "body" | "payload">[]): (ColumnValue | null)[][] {
    if (this.#slots.length === 0) return [];
    for (const slot of this.#slots) slot.values = [];
    for (const { body, payload } of records) {
      const isReadable = body === null || payload !== undefined || this.#findFields(jsonOf(body));
      for (const slot of this.#slots) {
        const isPresent = slot.json !== null && slot.json !== "null";
        const value = isPresent ? slot.convert(slot.json ?? "") : null;
        if (!isReadable || (isPresent && value === null)) slot.misfitCount += 1;
        slot.values.push(value);
        slot.json = null;
      }
    }
    return this.#slots.map(({ values }) => values);
  }

  #findFields(text: string | null): boolean {
    if (text === null) return false;
    return visitFields(text, (path, start, end) => {
      const node = this.#paths.get(path);
      if (node === undefined) return false;
      for (const slot of node.slots) slot.json = text.slice(start, end);
      return node.isParent;
    });
  }
}

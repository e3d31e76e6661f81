/** Writes Thrift's compact protocol, in which Parquet has its page headers and its footer. */
import type { ByteWriter } from "../../../lib/bytes.ts";

/** A number is an `i32` or an enum, and a bigint an `i64`. */
export type ThriftValue = boolean | number | bigint | string | Uint8Array | readonly ThriftItem[] | ThriftStruct;
type ThriftItem = number | string | ThriftStruct;

/** The fields must be in the order of their ids, at most 15 apart. One without a value is left out. The names are not written. */
export interface ThriftStruct {
  readonly [name: string]: readonly [id: number, value: ThriftValue | undefined];
}

const TYPES = { stop: 0, true: 1, false: 2, i32: 5, i64: 6, binary: 8, list: 9, struct: 12 } as const;
/** In the header of a list, this says that its length follows. */
const LONG_LIST = 15;

export function writeStruct(output: ByteWriter, struct: ThriftStruct): void {
  let previousId = 0;
  for (const [id, value] of Object.values(struct)) {
    if (value === undefined) continue;
    output.u8(((id - previousId) << 4) | typeOf(value));
    previousId = id;
    // A boolean is in the type of its field.
    if (typeof value !== "boolean") writeValue(output, value);
  }
  output.u8(TYPES.stop);
}

function writeValue(output: ByteWriter, value: Exclude<ThriftValue, boolean>): void {
  if (typeof value === "number" || typeof value === "bigint") output.signedVarint(Number(value));
  else if (typeof value === "string") output.text(value);
  else if (value instanceof Uint8Array) output.lengthPrefixed(value);
  else if (isList(value)) writeList(output, value);
  else writeStruct(output, value);
}

function writeList(output: ByteWriter, items: readonly ThriftItem[]): void {
  output.u8((Math.min(items.length, LONG_LIST) << 4) | typeOf(items[0] ?? {}));
  if (items.length >= LONG_LIST) output.varint(items.length);
  for (const item of items) writeValue(output, item);
}

function typeOf(value: ThriftValue): number {
  if (typeof value === "boolean") return value ? TYPES.true : TYPES.false;
  if (typeof value === "number") return TYPES.i32;
  if (typeof value === "bigint") return TYPES.i64;
  if (typeof value === "string" || value instanceof Uint8Array) return TYPES.binary;
  return isList(value) ? TYPES.list : TYPES.struct;
}

function isList(value: ThriftValue): value is readonly ThriftItem[] {
  return Array.isArray(value);
}

/** Writes the footer, which has a file's schema and the places of its row groups. All numbers are those of the format's `parquet.thrift`. */
import type { SchemaElement } from "hyparquet";
import { assert } from "../../../lib/assert.ts";
import { ByteWriter, utf8Encoder } from "../../../lib/bytes.ts";
import { type ThriftStruct, writeStruct } from "./thrift.ts";

/** A file starts and ends with this. */
export const MAGIC: Uint8Array = utf8Encoder.encode("PAR1");
/**
 * Without a version, Java's reader logs a stack trace and ignores the statistics of strings. It is that of the layout instead of the
 * release, so that the same records give the same bytes for as long as possible.
 */
const CREATED_BY = "picomq-export version 4";
const FORMAT_VERSION = 1;

type Numbers = Readonly<Record<string, number>>;

const PHYSICAL_TYPES: Numbers = { BOOLEAN: 0, INT32: 1, INT64: 2, DOUBLE: 5, BYTE_ARRAY: 6, FIXED_LEN_BYTE_ARRAY: 7 };
const REPETITIONS: Numbers = { REQUIRED: 0, OPTIONAL: 1, REPEATED: 2 };
const CONVERTED_TYPES: Numbers = { UTF8: 0, LIST: 3, DECIMAL: 5, DATE: 6, TIMESTAMP_MICROS: 10, JSON: 19 };
const LOGICAL_TYPES: Numbers = { STRING: 1, LIST: 3, DECIMAL: 5, DATE: 6, TIMESTAMP: 8, JSON: 12 };
const TIME_UNITS: Numbers = { MICROS: 2 };
/** Says that the bounds follow the order of the column's type. Readers ignore them otherwise. */
const ORDER_OF_TYPE: ThriftStruct = { typeOrder: [1, {}] };

export interface RowGroup {
  /** The metadata of each column's chunk. */
  readonly chunks: readonly ThriftStruct[];
  readonly rowCount: number;
  readonly sizeBytes: number;
  readonly uncompressedBytes: number;
}

/** Returns the end of the file. */
export function encodeFooter(schema: readonly SchemaElement[], rowGroups: readonly RowGroup[]): Uint8Array {
  const output = new ByteWriter();
  writeStruct(output, {
    version: [1, FORMAT_VERSION],
    schema: [2, schema.map(elementStruct)],
    rowCount: [3, BigInt(rowGroups.reduce((sum, { rowCount }) => sum + rowCount, 0))],
    rowGroups: [4, rowGroups.map(rowGroupStruct)],
    createdBy: [6, CREATED_BY],
    columnOrders: [7, schema.filter(({ type }) => type !== undefined).map(() => ORDER_OF_TYPE)],
  });
  const { length } = output;
  for (let shift = 0; shift < 32; shift += 8) output.u8(length >>> shift);
  output.bytes(MAGIC);
  return output.written();
}

export function physicalTypeOf({ type }: SchemaElement): number | undefined {
  return type && numberOf(PHYSICAL_TYPES, type);
}

function rowGroupStruct({ chunks, rowCount, sizeBytes, uncompressedBytes }: RowGroup): ThriftStruct {
  return {
    chunks: [1, chunks],
    uncompressedBytes: [2, BigInt(uncompressedBytes)],
    rowCount: [3, BigInt(rowCount)],
    compressedBytes: [6, BigInt(sizeBytes)],
  };
}

function elementStruct(element: SchemaElement): ThriftStruct {
  const { repetition_type: repetition, logical_type: logical, converted_type: converted } = element;
  return {
    type: [1, physicalTypeOf(element)],
    length: [2, element.type_length],
    repetition: [3, repetition && numberOf(REPETITIONS, repetition)],
    name: [4, element.name],
    childCount: [5, element.num_children],
    convertedType: [6, converted && numberOf(CONVERTED_TYPES, converted)],
    scale: [7, element.scale],
    precision: [8, element.precision],
    fieldId: [9, element.field_id],
    logicalType: [10, logical && { member: [numberOf(LOGICAL_TYPES, logical.type), parametersOf(logical)] }],
  };
}

function parametersOf(logical: NonNullable<SchemaElement["logical_type"]>): ThriftStruct {
  if (logical.type === "DECIMAL") return { scale: [1, logical.scale], precision: [2, logical.precision] };
  if (logical.type !== "TIMESTAMP") return {};
  return { isAdjustedToUtc: [1, logical.isAdjustedToUTC], unit: [2, { member: [numberOf(TIME_UNITS, logical.unit), {}] }] };
}

function numberOf(numbers: Numbers, name: string): number {
  const number = numbers[name];
  assert(number !== undefined, "the schema has only types that the footer knows");
  return number;
}

/** Encodes records as Parquet with zstd, one row group at a time. Load it with `loadEncoder`. */
import { ByteWriter, type ColumnSource, ParquetWriter, type SchemaElement } from "hyparquet-writer";
import type { RecordHeader } from "../../../engine/records/record.ts";
import { EMPTY_BYTES } from "../../../lib/bytes.ts";
import { MIB } from "../../../lib/limits.ts";
import { type ColumnKind, type ColumnType, decimalDigitsOf, kindOf } from "../../../lib/typed-column.ts";
import type { Misfits } from "../../../metadata/commands/table-commands.ts";
import { ColumnExtractor, type FileColumn } from "./column-extractor.ts";
import { COLUMNS, type Column, type FileRecord, fitsValueType, splitText, type ValueType, valueTypeOf } from "./columns.ts";
import type { EncoderOptions, FileEncoder } from "./encoder.ts";

/** A row group is encoded in one synchronous call, so its size bounds both memory and the pause. */
const ROW_GROUP_BYTES = 4 * MIB;
/** The approximate memory of a record's and of a header's objects. */
const RECORD_OVERHEAD_BYTES = 256;
const HEADER_OVERHEAD_BYTES = 128;
const TYPED_VALUE_BYTES = 32;
const ZSTD_LEVEL = 1;
/**
 * Without a version, Java's reader logs a stack trace and ignores the statistics of strings. It is that of the layout, because the nodes
 * of a rolling upgrade should write the same bytes.
 */
const CREATED_BY = "picomq-export version 2";

type ElementType = Omit<SchemaElement, "name">;

const INTEGER: ElementType = { type: "INT64", repetition_type: "REQUIRED" };
/** In microseconds, because Iceberg's readers assume that unit when they filter. */
const TIME: ElementType = {
  ...INTEGER,
  converted_type: "TIMESTAMP_MICROS",
  logical_type: { type: "TIMESTAMP", isAdjustedToUTC: true, unit: "MICROS" },
};
const BINARY: ElementType = { type: "BYTE_ARRAY", repetition_type: "OPTIONAL" };
const TEXT: ElementType = { ...BINARY, converted_type: "UTF8", logical_type: { type: "STRING" } };
const VALUE_TYPES: Readonly<Record<ValueType, ElementType>> = {
  json: { ...BINARY, converted_type: "JSON", logical_type: { type: "JSON" } },
  text: TEXT,
  binary: BINARY,
};

/** A delta encoding would be smaller, but fastparquet misreads it, and some readers of Spark lack it. */
const PLAIN = { encoding: "PLAIN" } as const;
/** Statistics of bodies would rarely exclude a row group, and would keep two bodies of each group in memory until the file ends. */
const OPAQUE = { ...PLAIN, statistics: false } as const;

const COLUMN_ELEMENTS: Readonly<Record<Exclude<ColumnKind, "decimal" | "json">, ElementType>> = {
  string: TEXT,
  long: { ...INTEGER, repetition_type: "OPTIONAL" },
  double: { type: "DOUBLE", repetition_type: "OPTIONAL" },
  boolean: { type: "BOOLEAN", repetition_type: "OPTIONAL" },
  timestamp: { ...TIME, repetition_type: "OPTIONAL" },
  timestamp_ntz: {
    type: "INT64",
    repetition_type: "OPTIONAL",
    logical_type: { type: "TIMESTAMP", isAdjustedToUTC: false, unit: "MICROS" },
  },
  date: { type: "INT32", repetition_type: "OPTIONAL", converted_type: "DATE", logical_type: { type: "DATE" } },
};

type ColumnOptions = Omit<ColumnSource, "name" | "data">;

const OPTIONS: Readonly<Partial<Record<Column, ColumnOptions>>> = {
  segment: PLAIN,
  seq: PLAIN,
  timestamp: PLAIN,
  key_binary: OPAQUE,
  headers: { statistics: false },
  value: OPAQUE,
  value_binary: OPAQUE,
  event_time: PLAIN,
};
const TYPED_OPTIONS: Readonly<Partial<Record<ColumnType, ColumnOptions>>> = { string: {}, json: OPAQUE };

export class ParquetEncoder implements FileEncoder {
  readonly #segment: bigint;
  readonly #valueType: ValueType;
  readonly #typed: readonly FileColumn[];
  /** Every column, in the order of the file. */
  readonly #columns: readonly (ColumnOptions & { readonly name: string })[];
  readonly #extractor: ColumnExtractor | null;
  readonly #output = new ByteWriter();
  readonly #writer: ParquetWriter;
  #records: FileRecord[] = [];
  #bufferedBytes = 0;

  /** Iceberg has no JSON type, and a column's type cannot follow the content type. So in a table, bodies and JSON are strings. */
  constructor(
    { contentType, segment, columns = [], isCopy = false }: EncoderOptions,
    private readonly isTable = false,
  ) {
    this.#segment = BigInt(segment);
    this.#valueType = isTable ? "text" : valueTypeOf(contentType);
    this.#typed = columns;
    this.#columns = [
      ...COLUMNS.map((name) => ({ name, ...OPTIONS[name] })),
      ...columns.map(({ name, type }) => ({ name, ...(TYPED_OPTIONS[type] ?? PLAIN) })),
    ];
    this.#extractor = isCopy ? null : new ColumnExtractor(columns);
    this.#writer = new ParquetWriter({
      writer: this.#output,
      // The library would serialize the values of a JSON column again, so such a column gets its type only in the footer.
      schema: schemaOf("binary", columns, "text"),
      createdBy: CREATED_BY,
      codec: "ZSTD",
      compressors: { ZSTD: (bytes) => Bun.zstdCompressSync(bytes, { level: ZSTD_LEVEL }) },
    });
  }

  get bufferedBytes(): number {
    return this.#bufferedBytes;
  }

  get misfits(): readonly Misfits[] {
    return this.#extractor?.misfits ?? [];
  }

  add(record: FileRecord): Uint8Array {
    this.#records.push(record);
    this.#bufferedBytes += memoryOf(record) + this.#typed.length * TYPED_VALUE_BYTES;
    return this.#bufferedBytes >= ROW_GROUP_BYTES ? this.flush() : EMPTY_BYTES;
  }

  flush(): Uint8Array {
    this.#writeRowGroup();
    return this.#takeOutput();
  }

  finish(): Uint8Array {
    this.#writeRowGroup();
    this.#writer.schema = schemaOf(this.#valueType, this.#typed, this.isTable ? "text" : "json");
    // Returns a promise only for an asynchronous output, like `write`.
    void this.#writer.finish();
    return this.#takeOutput();
  }

  #writeRowGroup(): void {
    if (this.#bufferedBytes === 0) return;
    const values = this.#recordValues();
    const columnData = this.#columns.map((column, at) => ({ ...column, data: values[at] ?? [] }));
    void this.#writer.write({ columnData, rowGroupSize: values[0]?.length ?? 0 });
    this.#records = [];
    this.#bufferedBytes = 0;
  }

  #recordValues(): unknown[][] {
    const records = this.#records;
    const keys = records.map(({ key, decodedKey }) => splitText(key, decodedKey));
    const values = records.map(({ body, decodedBody }) =>
      decodedBody !== undefined ? decodedBody : body !== null && fitsValueType(body, this.#valueType) ? body : null,
    );
    const columns: Record<Column, unknown[]> = {
      segment: records.map(({ segment }) => (segment === undefined ? this.#segment : BigInt(segment))),
      seq: records.map(({ offset }) => BigInt(offset)),
      timestamp: records.map(({ timestampMs }) => toMicroseconds(timestampMs)),
      key: keys.map(({ text }) => text),
      key_binary: keys.map(({ binary }) => binary),
      headers: records.map(({ headers }) => headers.map(headerStruct)),
      value: values,
      value_binary: records.map(({ body }, row) => (values[row] === body ? null : body)),
      payload_key: records.map(({ payload }) => payload?.objectKey ?? null),
      payload_size: records.map(({ payload }) => (payload === undefined ? null : BigInt(payload.sizeBytes))),
      payload_sha256: records.map(({ payload }) => payload?.sha256 ?? null),
      event_time: records.map(({ eventTimeMs }) => (eventTimeMs === undefined ? null : toMicroseconds(eventTimeMs))),
    };
    const typed =
      this.#extractor?.extract(records) ?? this.#typed.map(({ id }) => records.map((record) => record.typedValues?.(id) ?? null));
    return [...COLUMNS.map((name) => columns[name]), ...typed];
  }

  /** Hands the buffer over. `offset`, the position in the file, keeps counting. */
  #takeOutput(): Uint8Array {
    const output = this.#output;
    const bytes = output.getBytes();
    output.buffer = new ArrayBuffer(0);
    output.view = new DataView(output.buffer);
    output.index = 0;
    return bytes;
  }
}

/** Table formats such as Iceberg find a column by its field id, so an id is never changed or reused. */
function schemaOf(valueType: ValueType, typed: readonly FileColumn[], jsonType: ValueType): SchemaElement[] {
  return [
    { name: "record", num_children: COLUMNS.length + typed.length },
    { name: "segment", field_id: 1, ...INTEGER },
    { name: "seq", field_id: 2, ...INTEGER },
    { name: "timestamp", field_id: 3, ...TIME },
    { name: "key", field_id: 4, ...TEXT },
    { name: "key_binary", field_id: 5, ...BINARY },
    // A list, because a map would lose the order and repeated names.
    { name: "headers", field_id: 6, repetition_type: "REQUIRED", num_children: 1, converted_type: "LIST", logical_type: { type: "LIST" } },
    { name: "list", repetition_type: "REPEATED", num_children: 1 },
    { name: "element", field_id: 13, repetition_type: "REQUIRED", num_children: 3 },
    { name: "name", field_id: 14, ...TEXT, repetition_type: "REQUIRED" },
    { name: "value", field_id: 15, ...TEXT },
    { name: "value_binary", field_id: 16, ...BINARY },
    { name: "value", field_id: 7, ...VALUE_TYPES[valueType] },
    { name: "value_binary", field_id: 8, ...BINARY },
    { name: "payload_key", field_id: 9, ...TEXT },
    { name: "payload_size", field_id: 10, ...INTEGER, repetition_type: "OPTIONAL" },
    { name: "payload_sha256", field_id: 11, ...TEXT },
    { name: "event_time", field_id: 12, ...TIME, repetition_type: "OPTIONAL" },
    ...typed.map(({ id, name, type }) => ({ name, field_id: id, ...elementOf(type, jsonType) })),
  ];
}

function elementOf(type: ColumnType, jsonType: ValueType): ElementType {
  const kind = kindOf(type);
  if (kind !== "decimal") return kind === "json" ? VALUE_TYPES[jsonType] : COLUMN_ELEMENTS[kind];
  const digits = decimalDigitsOf(type);
  // Iceberg prescribes the smallest type that holds the digits and a sign.
  const length = Math.ceil((digits.precision * Math.log2(10) + 1) / 8);
  const physical: ElementType =
    length > 8 ? { type: "FIXED_LEN_BYTE_ARRAY", type_length: length } : { type: length > 4 ? "INT64" : "INT32" };
  return { ...physical, ...digits, repetition_type: "OPTIONAL", converted_type: "DECIMAL", logical_type: { type: "DECIMAL", ...digits } };
}

function toMicroseconds(ms: number): bigint {
  return BigInt(ms) * 1000n;
}

function headerStruct({ name, value }: RecordHeader): object {
  const { text, binary } = splitText(value);
  return { name, value: text, value_binary: binary };
}

function memoryOf({ key, headers, body, decodedKey, decodedBody, bodyWithTypes }: FileRecord): number {
  let bytes = RECORD_OVERHEAD_BYTES + (key?.length ?? 0) + (body?.length ?? 0) + (decodedKey?.length ?? 0) + (decodedBody?.length ?? 0);
  bytes += bodyWithTypes?.length ?? 0;
  for (const { name, value } of headers) bytes += HEADER_OVERHEAD_BYTES + name.length + (value?.length ?? 0);
  return bytes;
}

/** A manifest, which lists data files with their statistics (https://iceberg.apache.org/spec/#manifests). */
import { equalBytes } from "../../../lib/bytes.ts";
import type { ColumnStatistics, FileStatistics } from "../formats/parquet-input.ts";
import { AvroReader, AvroWriter, decodeContainer, encodeContainer, field, optionalField, record } from "./avro.ts";
import { DAY_FIELD, type TableSchema } from "./table-schema.ts";

export interface DataFile {
  readonly url: string;
  /** Days since 1970. */
  readonly day: number;
  readonly recordCount: number;
  readonly sizeBytes: number;
  /** The result of `encodeMetrics`. It stays encoded, because upkeep only copies it. */
  readonly metrics: { readonly columnSizes: Uint8Array; readonly countsAndBounds: Uint8Array };
}

/** In the order of their codes. */
const STATUSES = ["existing", "added", "deleted"] as const;

export interface ManifestEntry {
  readonly status: (typeof STATUSES)[number];
  /** The snapshot that added the file, or that deleted it. */
  readonly snapshotId: number;
  /** Of the snapshot that added the file. */
  readonly sequenceNumber: number;
  readonly file: DataFile;
}

function mapField(id: number, name: string, keyId: number, valueType: string): object {
  const items = record(`k${keyId}_v${keyId + 1}`, [field(keyId, "key", "int"), field(keyId + 1, "value", valueType)]);
  return optionalField(id, name, { type: "array", logicalType: "map", items });
}

const PARTITION = record("r102", [optionalField(DAY_FIELD["field-id"], DAY_FIELD.name, { type: "int", logicalType: "date" })]);
const DATA_FILE_FIELDS = [
  field(134, "content", "int"),
  field(100, "file_path", "string"),
  field(101, "file_format", "string"),
  field(102, "partition", PARTITION),
  field(103, "record_count", "long"),
  field(104, "file_size_in_bytes", "long"),
];
const COUNTS_AND_BOUNDS = [
  mapField(109, "value_counts", 119, "long"),
  mapField(110, "null_value_counts", 121, "long"),
  mapField(137, "nan_value_counts", 138, "long"),
  mapField(125, "lower_bounds", 126, "bytes"),
  mapField(128, "upper_bounds", 129, "bytes"),
];
/** The second layout adds this field, and says so in its header. */
const COLUMN_SIZES = mapField(108, "column_sizes", 117, "long");
const LAYOUT = "picomq.layout";
/** PyIceberg needs the map to be present, also for the files of the first layout. */
const NO_COLUMN_SIZES = Uint8Array.of(2, 0);
const ENTRY_FIELDS = [
  field(0, "status", "int"),
  optionalField(1, "snapshot_id", "long"),
  optionalField(3, "sequence_number", "long"),
  optionalField(4, "file_sequence_number", "long"),
];
const COUNT_MAPS = 3;
const CONTENT_DATA = 0;

/** Encodes the maps that end an entry. No column holds a NaN. */
export function encodeMetrics({ recordCount, columns, columnBytes }: FileStatistics): DataFile["metrics"] {
  const sizes = new AvroWriter();
  sizes.present().array([...columnBytes], ([id, sizeBytes]) => {
    sizes.long(id);
    sizes.long(sizeBytes);
  });
  const writer = new AvroWriter();
  const writeMap = (read: (column: ColumnStatistics) => number | Uint8Array | undefined): void => {
    const entries = columns.flatMap((column) => {
      const value = read(column);
      return value === undefined ? [] : [{ id: column.id, value }];
    });
    writer.present().array(entries, ({ id, value }) => {
      writer.long(id);
      if (typeof value === "number") writer.long(value);
      else writer.blob(value);
    });
  };
  writeMap(() => recordCount);
  writeMap(({ nullCount }) => nullCount);
  writeMap(({ isFloat }) => (isFloat ? 0 : undefined));
  writeMap(({ bounds }) => bounds?.lower);
  writeMap(({ bounds }) => bounds?.upper);
  return { columnSizes: sizes.copy(), countsAndBounds: writer.copy() };
}

const NO_METRICS = encodeMetrics({ recordCount: 0, columns: [], columnBytes: new Map() });

/** For the entry of a deleted file. No reader needs its bounds, which may be the values of erased rows. */
export function withoutMetrics(file: DataFile): DataFile {
  return { ...file, metrics: NO_METRICS };
}

export function hasMetrics({ metrics }: DataFile): boolean {
  return !equalBytes(metrics.countsAndBounds, NO_METRICS.countsAndBounds);
}

/** By the id of the column. */
export function nullCountsOf({ metrics }: DataFile): Map<number, number> {
  const reader = new AvroReader(metrics.countsAndBounds);
  // The counts of values come first.
  readMaps(reader, 1);
  const counts = new Map<number, number>();
  reader.present().array(() => counts.set(reader.long(), reader.long()));
  return counts;
}

export function encodeManifest(entries: readonly ManifestEntry[], schema: TableSchema): Uint8Array {
  const header = {
    schema: JSON.stringify(schema),
    "schema-id": String(schema["schema-id"]),
    "partition-spec": JSON.stringify([DAY_FIELD]),
    "partition-spec-id": "0",
    "format-version": "2",
    content: "data",
    [LAYOUT]: "2",
  };
  const dataFile = record("r2", [...DATA_FILE_FIELDS, COLUMN_SIZES, ...COUNTS_AND_BOUNDS]);
  const entry = record("manifest_entry", [...ENTRY_FIELDS, field(2, "data_file", dataFile)]);
  return encodeContainer(entry, header, entries, (writer, { status, snapshotId, sequenceNumber, file }) => {
    writer.long(STATUSES.indexOf(status));
    for (const value of [snapshotId, sequenceNumber, sequenceNumber]) writer.present().long(value);
    writer.long(CONTENT_DATA);
    writer.string(file.url);
    writer.string("PARQUET");
    writer.present().long(file.day);
    writer.long(file.recordCount);
    writer.long(file.sizeBytes);
    writer.bytes(file.metrics.columnSizes);
    writer.bytes(file.metrics.countsAndBounds);
  });
}

/** The entries share their metrics with `bytes`. Throws `corrupt`. */
export function decodeManifest(bytes: Uint8Array, what: string): ManifestEntry[] {
  return decodeContainer(bytes, what, (reader, header) => {
    const status = STATUSES[reader.long()] ?? "existing";
    const [snapshotId, sequenceNumber] = [reader.present().long(), reader.present().long(), reader.present().long()];
    const [, url] = [reader.long(), reader.string(), reader.blob()];
    const [day, recordCount, sizeBytes] = [reader.present().long(), reader.long(), reader.long()];
    const columnSizes = header.has(LAYOUT) ? readMaps(reader, 1) : NO_COLUMN_SIZES;
    const metrics = { columnSizes, countsAndBounds: readMaps(reader, COUNTS_AND_BOUNDS.length) };
    return { status, snapshotId, sequenceNumber, file: { url, day, recordCount, sizeBytes, metrics } };
  });
}

function readMaps(reader: AvroReader, count: number): Uint8Array {
  const start = reader.at;
  for (let map = 0; map < count; map++) {
    reader.present().array(() => {
      reader.long();
      const countOrLength = reader.long();
      if (map >= COUNT_MAPS) reader.at += countOrLength;
    });
  }
  return reader.buffer.subarray(start, reader.at);
}

/** The list of a snapshot's manifests (https://iceberg.apache.org/spec/#manifest-lists). */
import { type AvroReader, decodeContainer, encodeContainer, field, optionalField, record } from "./avro.ts";
import type { ManifestEntry } from "./manifest.ts";

/** The numbers in an entry, in stored order, with their field ids and types. */
const NUMBERS = [
  [501, "manifest_length", "long"],
  [502, "partition_spec_id", "int"],
  [517, "content", "int"],
  [515, "sequence_number", "long"],
  [516, "min_sequence_number", "long"],
  [503, "added_snapshot_id", "long"],
  [504, "added_files_count", "int"],
  [505, "existing_files_count", "int"],
  [506, "deleted_files_count", "int"],
  [512, "added_rows_count", "long"],
  [513, "existing_rows_count", "long"],
  [514, "deleted_rows_count", "long"],
] as const;

type Numbers = Readonly<Record<(typeof NUMBERS)[number][1], number>>;

export interface ManifestFile extends Numbers {
  readonly url: string;
  /** The range of its files' days, with both ends. */
  readonly firstDay: number;
  readonly lastDay: number;
}

export interface SnapshotName {
  readonly snapshotId: number;
  readonly sequenceNumber: number;
}

const FIELD_SUMMARY = record("r508", [
  field(509, "contains_null", "boolean"),
  optionalField(518, "contains_nan", "boolean"),
  optionalField(510, "lower_bound", "bytes"),
  optionalField(511, "upper_bound", "bytes"),
]);
const SCHEMA = record("manifest_file", [
  field(500, "manifest_path", "string"),
  ...NUMBERS.map(([id, name, type]) => field(id, name, type)),
  optionalField(507, "partitions", { type: "array", items: FIELD_SUMMARY, "element-id": 508 }),
]);

export function liveFileCount(manifest: ManifestFile): number {
  return manifest.added_files_count + manifest.existing_files_count;
}

/** `entries` must not be empty. */
export function describeManifest(url: string, sizeBytes: number, snapshot: SnapshotName, entries: readonly ManifestEntry[]): ManifestFile {
  const { added = [], existing = [], deleted = [] } = Object.groupBy(entries, ({ status }) => status);
  const rowsOf = (some: readonly ManifestEntry[]): number => some.reduce((sum, { file }) => sum + file.recordCount, 0);
  return {
    url,
    manifest_length: sizeBytes,
    partition_spec_id: 0,
    content: 0,
    sequence_number: snapshot.sequenceNumber,
    min_sequence_number: existing.reduce((min, { sequenceNumber }) => Math.min(min, sequenceNumber), snapshot.sequenceNumber),
    added_snapshot_id: snapshot.snapshotId,
    added_files_count: added.length,
    existing_files_count: existing.length,
    deleted_files_count: deleted.length,
    added_rows_count: rowsOf(added),
    existing_rows_count: rowsOf(existing),
    deleted_rows_count: rowsOf(deleted),
    firstDay: entries.reduce((day, { file }) => Math.min(day, file.day), Number.POSITIVE_INFINITY),
    lastDay: entries.reduce((day, { file }) => Math.max(day, file.day), 0),
  };
}

export function encodeManifestList(manifests: readonly ManifestFile[], snapshot: SnapshotName, parentId: number | undefined): Uint8Array {
  const header = {
    "snapshot-id": String(snapshot.snapshotId),
    "parent-snapshot-id": String(parentId ?? null),
    "sequence-number": String(snapshot.sequenceNumber),
    "format-version": "2",
  };
  return encodeContainer(SCHEMA, header, manifests, (writer, manifest) => {
    writer.string(manifest.url);
    for (const [, name] of NUMBERS) writer.long(manifest[name]);
    writer.present().array([manifest], ({ firstDay, lastDay }) => {
      // No day is null or NaN.
      writer.u8(0);
      writer.present().u8(0);
      for (const day of [firstDay, lastDay]) writer.present().blob(encodeDay(day));
    });
  });
}

/** Throws `corrupt`. */
export function decodeManifestList(bytes: Uint8Array, what: string): ManifestFile[] {
  return decodeContainer(bytes, what, (reader) => {
    const url = reader.string();
    const numbers = Object.fromEntries(NUMBERS.map(([, name]) => [name, reader.long()])) as Numbers;
    let days = { firstDay: 0, lastDay: 0 };
    reader.present().array(() => {
      reader.u8();
      reader.present().u8();
      days = { firstDay: readDay(reader), lastDay: readDay(reader) };
    });
    return { url, ...numbers, ...days };
  });
}

function encodeDay(day: number): Uint8Array {
  const bytes = Buffer.alloc(4);
  bytes.writeInt32LE(day);
  return bytes;
}

function readDay(reader: AvroReader): number {
  return Buffer.from(reader.present().blob()).readInt32LE();
}

/** Writes a manifest as the releases before 0.4.0 did, without the sizes of columns. */
import { AvroReader, encodeContainer } from "../../../../src/services/export/iceberg/avro.ts";
import { decodeManifest } from "../../../../src/services/export/iceberg/manifest.ts";

const MAGIC_BYTES = 4;
const STATUSES = ["existing", "added", "deleted"];
const CONTENT_DATA = 0;

export function toFirstLayout(manifest: Uint8Array): Uint8Array {
  const reader = new AvroReader(manifest, MAGIC_BYTES, manifest.length, "manifest");
  const header = new Map<string, string>();
  reader.array(() => header.set(reader.string(), reader.string()));
  header.delete("picomq.layout");
  const schema = JSON.parse(header.get("avro.schema") ?? "");
  const dataFile = schema.fields.at(-1).type;
  dataFile.fields = dataFile.fields.filter(({ name }: { name: string }) => name !== "column_sizes");
  const entries = decodeManifest(manifest, "manifest");
  return encodeContainer(schema, Object.fromEntries(header), entries, (writer, { status, snapshotId, sequenceNumber, file }) => {
    writer.long(STATUSES.indexOf(status));
    for (const value of [snapshotId, sequenceNumber, sequenceNumber]) writer.present().long(value);
    writer.long(CONTENT_DATA);
    writer.string(file.url);
    writer.string("PARQUET");
    writer.present().long(file.day);
    writer.long(file.recordCount);
    writer.long(file.sizeBytes);
    writer.bytes(file.metrics.countsAndBounds);
  });
}

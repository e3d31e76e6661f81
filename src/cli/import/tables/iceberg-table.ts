/** Reads the current snapshot of an Iceberg table, and its columns (https://iceberg.apache.org/spec/). */
import fs from "node:fs/promises";
import { join, sep } from "node:path";
import { isJson } from "../../../lib/encoding/json-text.ts";
import type { JsonObject } from "../../../lib/encoding/json-value.ts";
import { messageOf } from "../../../lib/errors.ts";
import { InvalidFile } from "../input/invalid-file.ts";
import { avroRecords } from "./avro-file.ts";
import { ICEBERG_DATA, readMetadata } from "./iceberg-metadata.ts";
import { objectOf, objectsIn, type TableColumn, type TableContents, type TableFile } from "./table-contents.ts";

const FORMAT_VERSION_MAX = 3;
const STATUS_DELETED = 2;
const CONTENT_DATA = 0;
/** A writer may spell one location as `s3://` and `s3a://`, or as `file:///`, `file:/` and `/`. */
const SCHEME = /^(?:[a-z][a-z\d+.-]+:)?\/*/i;

/** Throws `InvalidFile` if the metadata cannot be read, or if an engine must do more than read the data files. */
export async function readIcebergTable(root: string, metadataPath: string): Promise<TableContents> {
  const metadata = objectOf(await readMetadata(metadataPath));
  const version = metadata["format-version"];
  if (typeof version !== "number" || version > FORMAT_VERSION_MAX) throw new InvalidFile(`the table has the format version ${version}`);
  const schema = objectsIn(metadata.schemas).find((each) => each["schema-id"] === metadata["current-schema-id"]) ?? metadata.schema;
  const mapping = String(objectOf(metadata.properties)["schema.name-mapping.default"]);
  const columns = columnsOf(schema, isJson(mapping) ? JSON.parse(mapping) : []);
  const files = await readFiles(root, metadata, columns);
  return { columns, files, isOutdated: (path) => !files.has(path) && path.startsWith(join(root, ICEBERG_DATA) + sep) };
}

async function readFiles(root: string, metadata: JsonObject, columns: readonly TableColumn[]): Promise<Map<string, TableFile>> {
  const files = new Map<string, TableFile>();
  const snapshotId = metadata["current-snapshot-id"] ?? -1;
  if (snapshotId === -1) return files;
  const list = objectsIn(metadata.snapshots).find((snapshot) => snapshot["snapshot-id"] === snapshotId)?.["manifest-list"];
  if (typeof list !== "string") throw new InvalidFile("the table's current snapshot has no list of manifests");
  const pathOf = (url: unknown): string => localPath(root, String(metadata.location), String(url));
  for (const manifest of await readAvro(pathOf(list))) {
    const partitionValues = new Map(identityColumnsOf(metadata, manifest.partition_spec_id, columns).map((name) => [name, undefined]));
    for (const entry of await readAvro(pathOf(manifest.manifest_path), Number(manifest.manifest_length))) {
      if (entry.status === STATUS_DELETED) continue;
      const file = objectOf(entry.data_file);
      const path = pathOf(file.file_path);
      if ((file.content ?? CONTENT_DATA) !== CONTENT_DATA) throw new InvalidFile(`${path} deletes rows from the table's other files`);
      if (files.has(path)) throw new InvalidFile(`the table has the file ${path} twice`);
      files.set(path, { path, sizeBytes: Number(file.file_size_in_bytes), partitionValues, isReplacement: false });
    }
  }
  return files;
}

/** The metadata has absolute URLs, which a copy of the table keeps. */
function localPath(root: string, location: string, url: string): string {
  const prefix = location.replace(SCHEME, "").replace(/\/*$/, "/");
  const path = url.replace(SCHEME, "");
  return path.startsWith(prefix) ? join(root, path.slice(prefix.length)) : url.replace(/^file:\/+/, "/");
}

/** A file that is cut between two blocks is still valid, so `sizeBytes` is checked if it is known. */
async function readAvro(path: string, sizeBytes: number | null = null): Promise<JsonObject[]> {
  try {
    const bytes = await fs.readFile(path);
    if (sizeBytes !== null && bytes.length < sizeBytes) throw new Error(`it has ${bytes.length} bytes instead of ${sizeBytes}`);
    return objectsIn([...avroRecords(bytes)]);
  } catch (error) {
    throw new InvalidFile(`cannot read the table's manifest ${path} (${messageOf(error)})`, { cause: error });
  }
}

/** Returns the columns that an engine takes from a file's partition if the file lacks them. */
function identityColumnsOf(metadata: JsonObject, specId: unknown, columns: readonly TableColumn[]): string[] {
  const spec = objectsIn(metadata["partition-specs"]).find((each) => each["spec-id"] === specId);
  const identities = objectsIn(spec?.fields ?? metadata["partition-spec"]).filter(({ transform }) => transform === "identity");
  return columns.filter(({ id }) => identities.some((field) => field["source-id"] === id)).map(({ name }) => name);
}

/** `mapping` is the level of the table's name mapping that belongs to `type`. */
function columnsOf(type: unknown, mapping: unknown): TableColumn[] {
  return fieldsOf(objectOf(type)).map((field) => {
    const mapped = objectsIn(mapping).find((each) => each["field-id"] === field.id);
    return {
      name: String(field.name),
      id: Number(field.id),
      storedNames: Array.isArray(mapped?.names) ? mapped.names.map(String) : [],
      isDate: field.type === "date",
      hasDefault: (field["initial-default"] ?? null) !== null,
      children: columnsOf(field.type, mapped?.fields),
    };
  });
}

function fieldsOf(type: JsonObject): JsonObject[] {
  if (type.type === "struct") return objectsIn(type.fields);
  return ["element", "key", "value"].filter((name) => name in type).map((name) => ({ name, id: type[`${name}-id`], type: type[name] }));
}

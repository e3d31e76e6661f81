/** Reads the current version of a Delta table, and its columns. */
import { isJson } from "../../../lib/encoding/json-text.ts";
import type { JsonObject } from "../../../lib/encoding/json-value.ts";
import { InvalidFile } from "../input/invalid-file.ts";
import { type ReadRows, replayDeltaLog } from "./delta-log.ts";
import { objectOf, objectsIn, type TableColumn, type TableContents } from "./table-contents.ts";

const READER_VERSION_MAX = 3;
/** These features either change no row, or show in each file that they affect. Any other may change what a file means. */
const KNOWN_READER_FEATURES: readonly unknown[] = [
  "columnMapping",
  "deletionVectors",
  "timestampNtz",
  "typeWidening",
  "v2Checkpoint",
  "vacuumProtocolCheck",
  "variantType",
];

/** Throws `InvalidFile` if the log cannot be read, or needs a feature that is not known here. */
export async function readDeltaTable(root: string, readRows: ReadRows): Promise<TableContents> {
  const { protocol, metaData, files, outdatedPaths } = await replayDeltaLog(root, readRows);
  const schema = String(metaData?.schemaString);
  if (protocol === null || metaData === null || !isJson(schema)) throw new InvalidFile("the table's log has no protocol or no schema");
  const { minReaderVersion: version, readerFeatures: features } = protocol;
  if (typeof version !== "number" || version > READER_VERSION_MAX) throw new InvalidFile(`the table needs a reader of version ${version}`);
  const unknown: unknown = Array.isArray(features) ? features.find((feature) => !KNOWN_READER_FEATURES.includes(feature)) : undefined;
  if (unknown !== undefined) throw new InvalidFile(`the table needs a reader with the feature ${JSON.stringify(unknown)}`);
  const mappingMode = String(objectOf(metaData.configuration)["delta.columnMapping.mode"] ?? "none").toLowerCase();
  return { columns: columnsOf(JSON.parse(schema), mappingMode), files, isOutdated: (path) => outdatedPaths.has(path) };
}

function columnsOf(type: unknown, mappingMode: string): TableColumn[] {
  return fieldsOf(objectOf(type)).map((field) => {
    const mapping = mappingMode === "none" ? {} : objectOf(field.metadata);
    const id = mapping["delta.columnMapping.id"];
    return {
      name: String(field.name),
      id: mappingMode === "id" && typeof id === "number" ? id : null,
      storedNames: [String(mapping["delta.columnMapping.physicalName"] ?? field.name)],
      isDate: field.type === "date",
      hasDefault: false,
      children: columnsOf(field.type, mappingMode),
    };
  });
}

function fieldsOf(type: JsonObject): JsonObject[] {
  if (type.type === "struct") return objectsIn(type.fields);
  return ["element", "key", "value"].filter((name) => `${name}Type` in type).map((name) => ({ name, type: type[`${name}Type`] }));
}

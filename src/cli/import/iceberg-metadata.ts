/** Reads what an import needs to know from the metadata of an Iceberg table. */
import fs from "node:fs/promises";
import { join } from "node:path";
import { utf8Decoder } from "../../lib/bytes.ts";
import { isObject, type JsonObject } from "../../lib/encoding/json-value.ts";
import { messageOf } from "../../lib/errors.ts";
import { InvalidFile } from "./input/invalid-file.ts";
import { compareNames, HIDDEN_NAME } from "./sources.ts";

export const ICEBERG_METADATA = "metadata";
export const ICEBERG_DATA = "data";

/** A table without a catalog has `v3.metadata.json`, and any other `00003-UUID.metadata.json`. */
const METADATA_NAME = /^(?:v\d+|\d+-[\da-f-]{36})(?:\.gz)?\.metadata\.json(?:\.gz)?$/;

/** `names` are those in a directory `metadata`. Returns none if that is not a table's. */
export function metadataNamesOf(names: readonly string[]): string[] {
  return names.filter((name) => METADATA_NAME.test(name)).sort(compareNames);
}

/**
 * A table that was dropped and created again counts its versions from the start, beside the old files. So a table may end at any version
 * that has more files than the next, and the times in those files decide. Throws `InvalidFile`.
 */
export async function newestMetadata(root: string, names: readonly string[]): Promise<string> {
  const versions = Map.groupBy(names, (name) => Number(/\d+/.exec(name)?.[0]));
  const candidates = [...versions].flatMap(([version, files]) => (files.length > (versions.get(version + 1)?.length ?? 0) ? files : []));
  let newest = { name: candidates[0] ?? "", atMs: 0 };
  if (candidates.length === 1) return newest.name;
  for (const name of candidates) {
    const metadata = await readMetadata(join(root, ICEBERG_METADATA, name), name.includes(".gz"));
    const atMs = isObject(metadata) ? Number(metadata["last-updated-ms"] ?? 0) : 0;
    if (atMs >= newest.atMs) newest = { name, atMs };
  }
  return newest.name;
}

/** Whether the table's data directory holds only rows of its current snapshot. Throws `InvalidFile`. */
export async function hasOnlyCurrentRows(root: string, metadataName: string): Promise<boolean> {
  const metadata = await readMetadata(join(root, ICEBERG_METADATA, metadataName), metadataName.includes(".gz"));
  if (!isObject(metadata) || !Array.isArray(metadata.snapshots)) return false;
  const snapshots = new Map(metadata.snapshots.filter(isObject).map((snapshot) => [snapshot["snapshot-id"], snapshot]));
  const current = snapshots.get(metadata["current-snapshot-id"]);
  if (current === undefined) return false;
  const totals = summaryOf(current);
  if (Number(totals["total-delete-files"] ?? 0) > 0) return false;
  if (totals["total-data-files"] !== undefined) {
    const extraCount = (await countFiles(join(root, ICEBERG_DATA))) - Number(totals["total-data-files"]);
    if (extraCount >= 0) return extraCount === 0;
  }
  // The totals are optional, and say nothing about a part of the files. Every snapshot must then be an append that led to the current one.
  for (let snapshot: JsonObject | undefined = current; snapshot !== undefined; snapshot = snapshots.get(snapshot["parent-snapshot-id"])) {
    if (summaryOf(snapshot).operation !== "append") return false;
    snapshots.delete(snapshot["snapshot-id"]);
  }
  return snapshots.size === 0;
}

function summaryOf({ summary }: JsonObject): JsonObject {
  return isObject(summary) ? summary : {};
}

async function countFiles(directory: string): Promise<number> {
  try {
    const entries = await fs.readdir(directory, { recursive: true, withFileTypes: true });
    return entries.filter((entry) => !entry.isDirectory() && !HIDDEN_NAME.test(entry.name)).length;
  } catch (error) {
    throw new InvalidFile(`${directory}: cannot list the table's files (${messageOf(error)}); check its permissions`, { cause: error });
  }
}

async function readMetadata(path: string, isCompressed: boolean): Promise<unknown> {
  try {
    const bytes = await fs.readFile(path);
    return JSON.parse(utf8Decoder.decode(isCompressed ? Bun.gunzipSync(bytes) : bytes));
  } catch (error) {
    throw new InvalidFile(`${path}: cannot read the table's metadata (${messageOf(error)}); copy the table again`, { cause: error });
  }
}

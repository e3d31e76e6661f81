/** Finds and reads the newest metadata file of an Iceberg table. */
import fs from "node:fs/promises";
import { basename, join } from "node:path";
import { utf8Decoder } from "../../../lib/bytes.ts";
import { isObject } from "../../../lib/encoding/json-value.ts";
import { messageOf } from "../../../lib/errors.ts";
import { compareNames } from "../input/file-names.ts";
import { InvalidFile } from "../input/invalid-file.ts";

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
    const metadata = await readMetadata(join(root, ICEBERG_METADATA, name));
    const atMs = isObject(metadata) ? Number(metadata["last-updated-ms"] ?? 0) : 0;
    if (atMs >= newest.atMs) newest = { name, atMs };
  }
  return newest.name;
}

/** Throws `InvalidFile`. */
export async function readMetadata(path: string): Promise<unknown> {
  const isCompressed = basename(path).includes(".gz");
  try {
    const bytes = await fs.readFile(path);
    return JSON.parse(utf8Decoder.decode(isCompressed ? Bun.gunzipSync(bytes) : bytes));
  } catch (error) {
    throw new InvalidFile(`${path}: cannot read the table's metadata (${messageOf(error)}); copy the table again`, { cause: error });
  }
}

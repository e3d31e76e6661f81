/** Reads what an import needs to know from the metadata of an Iceberg table. */
import fs from "node:fs/promises";
import { join } from "node:path";
import { utf8Decoder } from "../../lib/bytes.ts";
import { messageOf } from "../../lib/errors.ts";
import { isObject } from "../../lib/json-value.ts";
import { InvalidFile } from "./input/invalid-file.ts";
import { compareNames } from "./sources.ts";

export const ICEBERG_METADATA = "metadata";

/** A table without a catalog has `v3.metadata.json`, and any other `00003-UUID.metadata.json`. */
const METADATA_NAME = /^(?:v\d+|\d+-[\da-f-]{36})(?:\.gz)?\.metadata\.json(?:\.gz)?$/;

/** `names` are those in a directory `metadata`. Returns null if that is not a table's. */
export function newestMetadata(names: readonly string[]): string | null {
  return (
    names
      .filter((name) => METADATA_NAME.test(name))
      .sort(compareNames)
      .at(-1) ?? null
  );
}

/** Whether every retained snapshot has only added rows. Throws `InvalidFile`. */
export async function isAppendOnly(root: string, metadataName: string): Promise<boolean> {
  const metadata = await readMetadata(join(root, ICEBERG_METADATA, metadataName), metadataName.includes(".gz"));
  const snapshots: unknown[] = isObject(metadata) && Array.isArray(metadata.snapshots) ? metadata.snapshots : [];
  return snapshots.every((snapshot) => {
    const summary = isObject(snapshot) ? snapshot.summary : null;
    return isObject(summary) && summary.operation === "append" && Number(summary["total-delete-files"] ?? 0) === 0;
  });
}

async function readMetadata(path: string, isCompressed: boolean): Promise<unknown> {
  try {
    const bytes = await fs.readFile(path);
    return JSON.parse(utf8Decoder.decode(isCompressed ? Bun.gunzipSync(bytes) : bytes));
  } catch (error) {
    throw new InvalidFile(`${path}: cannot read the table's metadata (${messageOf(error)}); copy the table again`, { cause: error });
  }
}

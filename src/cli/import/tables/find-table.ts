/** Recognises the directory of a Delta or Iceberg table. */
import fs from "node:fs/promises";
import { join } from "node:path";
import { listDirectory } from "../../../io/storage/file/path-info.ts";
import { isPicoError } from "../../../lib/errors.ts";
import { DELTA_LOG } from "./delta-log.ts";
import { ICEBERG_METADATA, metadataNamesOf } from "./iceberg-metadata.ts";

interface DeltaTable {
  readonly kind: "delta";
  readonly root: string;
}

interface IcebergTable {
  readonly kind: "iceberg";
  readonly root: string;
  readonly metadataNames: readonly string[];
}

export type Table = DeltaTable | IcebergTable;

/** Returns null if the directory is not the root of a table. */
export async function tableAt(root: string): Promise<Table | null> {
  // A log that is empty or unreadable still shows that the files are not plain rows.
  if (await hasEntry(join(root, DELTA_LOG))) return { kind: "delta", root };
  try {
    const metadataNames = metadataNamesOf(await listDirectory(join(root, ICEBERG_METADATA)));
    return metadataNames.length === 0 ? null : { kind: "iceberg", root, metadataNames };
  } catch (error) {
    // The user need not have access to everything in the directories above the files.
    if (isPicoError(error)) return null;
    throw error;
  }
}

/** Needs no access to the entry itself. Returns false if its directory cannot be searched. */
async function hasEntry(path: string): Promise<boolean> {
  const [{ status }] = await Promise.allSettled([fs.lstat(path)]);
  return status === "fulfilled";
}

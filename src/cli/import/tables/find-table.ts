/** Recognises the directory of a Delta or Iceberg table. */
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
  try {
    if ((await listDirectory(join(root, DELTA_LOG))).length > 0) return { kind: "delta", root };
    const metadataNames = metadataNamesOf(await listDirectory(join(root, ICEBERG_METADATA)));
    return metadataNames.length === 0 ? null : { kind: "iceberg", root, metadataNames };
  } catch (error) {
    // The user need not have access to everything in the directories above the files.
    if (isPicoError(error)) return null;
    throw error;
  }
}

/** Inspects file system paths without opening them. */
import fs from "node:fs/promises";
import { inFiles, isAbsence } from "./errors.ts";

export interface PathFacts {
  readonly kind: "file" | "folder" | "other";
  readonly sizeBytes: number;
}

/** Returns null if the path does not exist. Throws `storage_failed`. */
export function lookAtPath(path: string): Promise<PathFacts | null> {
  return inFiles("open", path, async () => {
    try {
      const stats = await fs.stat(path);
      return { kind: stats.isFile() ? "file" : stats.isDirectory() ? "folder" : "other", sizeBytes: stats.size };
    } catch (error) {
      if (isAbsence(error)) return null;
      throw error;
    }
  });
}

/** Whether the path is missing or an empty file, so that startup may initialize it. Throws `storage_failed`. */
export async function isUnwritten(path: string): Promise<boolean> {
  const info = await lookAtPath(path);
  return info === null || (info.kind === "file" && info.sizeBytes === 0);
}

/** Returns the entry names in no particular order, or none if the directory does not exist. Throws `storage_failed`. */
export function namesInFolder(path: string): Promise<readonly string[]> {
  return inFiles("open", path, async () => {
    try {
      return await fs.readdir(path);
    } catch (error) {
      if (isAbsence(error)) return [];
      throw error;
    }
  });
}

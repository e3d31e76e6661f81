/** Inspects and removes file system paths without opening them. */
import fs from "node:fs/promises";
import { isPathMissing, withFileErrors } from "./errors.ts";

export interface PathInfo {
  readonly kind: "file" | "directory" | "other";
  readonly sizeBytes: number;
}

/** Returns null if the path does not exist. Throws `storage_failed`. */
export function statPath(path: string): Promise<PathInfo | null> {
  return withFileErrors("open", path, async () => {
    try {
      const stats = await fs.stat(path);
      return { kind: stats.isFile() ? "file" : stats.isDirectory() ? "directory" : "other", sizeBytes: stats.size };
    } catch (error) {
      if (isPathMissing(error)) return null;
      throw error;
    }
  });
}

/** Whether the path is missing or an empty file, so that startup may initialize it. Throws `storage_failed`. */
export async function isMissingOrEmpty(path: string): Promise<boolean> {
  const info = await statPath(path);
  return info === null || (info.kind === "file" && info.sizeBytes === 0);
}

/** Whether two paths lead to one file, also through a link. Returns false if either cannot be reached. */
export async function isSameFile(left: string, right: string): Promise<boolean> {
  const [first, second] = await Promise.all([left, right].map((path) => fs.realpath(path).catch(() => null)));
  return first !== null && first === second;
}

/** Returns the path without symbolic links. Throws `storage_failed`. */
export function resolveLinks(path: string): Promise<string> {
  return withFileErrors("open", path, () => fs.realpath(path));
}

/** Removes a file, or a directory with all that it holds. Throws `storage_failed`. */
export function removePath(path: string): Promise<void> {
  return withFileErrors("remove", path, () => fs.rm(path, { recursive: true, force: true }));
}

/** Returns the entry names in no particular order, or none if the directory does not exist. Throws `storage_failed`. */
export function listDirectory(path: string): Promise<readonly string[]> {
  return withFileErrors("open", path, async () => {
    try {
      return await fs.readdir(path);
    } catch (error) {
      if (isPathMissing(error)) return [];
      throw error;
    }
  });
}

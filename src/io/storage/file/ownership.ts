/** Finds out who owns files, and whether this process may write them. On Windows, every file has owner 0, and no process is root. */
import fs from "node:fs/promises";
import { join } from "node:path";
import { errnoOf, isPathMissing, withFileErrors } from "./errors.ts";

export function isRoot(): boolean {
  return process.geteuid?.() === 0;
}

/** Returns the user id, or null if the path does not exist. Throws `storage_failed`. */
export function ownerOf(path: string): Promise<number | null> {
  return withFileErrors("open", path, async () => {
    try {
      return (await fs.stat(path)).uid;
    } catch (error) {
      if (isPathMissing(error)) return null;
      throw error;
    }
  });
}

/**
 * Returns the owner that a new file in the directory gets, or null if none can be created. That need not be this process's user: a network
 * share or a disk without permissions gives all files one owner.
 */
export async function ownerOfNewFileIn(directory: string, name: string): Promise<number | null> {
  const path = join(directory, name);
  try {
    await fs.writeFile(path, "", { flag: "wx" });
  } catch {
    return null;
  }
  return ownerOf(path).finally(() => fs.rm(path, { force: true }));
}

/** Returns the first directory below `root` that has another owner than `root`, or null. Throws `storage_failed`. */
export async function findForeignDirectory(root: string): Promise<string | null> {
  const owner = await ownerOf(root);
  const pending = owner === null ? [] : [root];
  for (let directory = pending.pop(); directory !== undefined; directory = pending.pop()) {
    if (((await ownerOf(directory)) ?? owner) !== owner) return directory;
    for (const entry of await listEntries(directory)) if (entry.isDirectory()) pending.push(join(directory, entry.name));
  }
  return null;
}

/**
 * Returns the path itself or the first one below it that this process lacks the permission to write, or null. It looks `depth` levels
 * down, and at files only if `includesFiles`.
 */
export async function findUnwritable(path: string, depth: number, includesFiles: boolean): Promise<string | null> {
  const errno = await fs.access(path, fs.constants.W_OK).then(() => null, errnoOf);
  if (errno === "EACCES") return path;
  if (errno !== null || depth === 0) return null;
  for (const entry of await listEntries(path)) {
    // A file system's root has this directory, which belongs to root.
    if (entry.name === "lost+found" || (!includesFiles && !entry.isDirectory())) continue;
    const found = await findUnwritable(join(path, entry.name), depth - 1, includesFiles);
    if (found !== null) return found;
  }
  return null;
}

/** Returns the name of a local user, and otherwise the id. `chown` takes both. */
export async function userName(userId: number): Promise<string> {
  const table = await fs.readFile("/etc/passwd", "utf8").catch(() => "");
  const rows = table.split("\n").map((line) => line.split(":"));
  return rows.find((row) => row[2] === String(userId))?.[0] ?? String(userId);
}

export function ownUserName(): Promise<string> {
  return userName(process.geteuid?.() ?? 0);
}

/** A directory that has just been removed, or that cannot be read, has no entries. */
function listEntries(directory: string): Promise<{ readonly name: string; isDirectory(): boolean }[]> {
  return fs.readdir(directory, { withFileTypes: true }).catch(() => []);
}

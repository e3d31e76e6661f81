/** Finds out from their modes whether files are open to all users of the machine. */
import fs from "node:fs/promises";
import { dirname, join } from "node:path";

const OTHERS_READ = 0o004;
const OTHERS_SEARCH = 0o001;

/**
 * Whether every local user can read the file, or a file below the directory. Names that start with `~` are not counted, because they
 * are locks and other files without records. A path that cannot be examined is not readable.
 */
export async function isReadableByAll(path: string): Promise<boolean> {
  if (process.platform === "win32") return false;
  const resolved = await fs.realpath(path).catch(() => null);
  if (resolved === null) return false;
  for (let below = resolved; below !== dirname(below); below = dirname(below)) {
    const parent = await fs.stat(dirname(below));
    if ((parent.mode & OTHERS_SEARCH) === 0) return false;
  }
  return hasReadableFile(resolved);
}

async function hasReadableFile(path: string): Promise<boolean> {
  // A running node may remove a path at any moment.
  const stats = await fs.lstat(path).catch(() => null);
  if (stats === null) return false;
  if (!stats.isDirectory()) return stats.isFile() && (stats.mode & OTHERS_READ) !== 0;
  if ((stats.mode & OTHERS_SEARCH) === 0) return false;
  for (const name of await fs.readdir(path).catch(() => [])) {
    if (!name.startsWith("~") && (await hasReadableFile(join(path, name)))) return true;
  }
  return false;
}

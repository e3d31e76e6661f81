/** The permissions of new files and directories. The umask can only narrow them, and Windows ignores them. */
import fs from "node:fs/promises";
import { dirname, join } from "node:path";

export interface Modes {
  readonly directory: number;
  readonly file: number;
}

/** For everything that a node, a backup or a restore stores. */
export const PRIVATE_MODES: Modes = { directory: 0o700, file: 0o600 };
/** For exported files, which other programs read, often as another user. The umask alone decides. */
export const EXPORT_MODES: Modes = { directory: 0o777, file: 0o666 };

const OTHERS_READ = 0o004;
const OTHERS_SEARCH = 0o001;
const GROUP_SEARCH = 0o010;

/** The mode of a directory that may have exported files below it. Other users can pass through it, even if they cannot list it. */
export function passable(directoryMode: number): number {
  return directoryMode | GROUP_SEARCH | OTHERS_SEARCH;
}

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

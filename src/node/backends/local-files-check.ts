/** The checks of a node's own files that come before it opens anything. */
import { dirname, join } from "node:path";
import { sameRegistration } from "../../domain/identity/registration.ts";
import { ReadOnlySqliteSource } from "../../io/sql/sqlite/read-only-source.ts";
import { findUnwritable, ownUserName } from "../../io/storage/file/ownership.ts";
import { isMissingOrEmpty, isSameFile } from "../../io/storage/file/path-info.ts";
import { isPicoError, PicoError } from "../../lib/errors.ts";
import { decodeBatch } from "../../metadata/commands/command-format.ts";
import type { Settings } from "../config/settings.ts";

type Locations = Pick<Settings, "clusterId" | "dataDirectory" | "metadata" | "storage" | "wal">;

/** A restore writes a few rows for each node, and fewer than these. */
const RESTORE_ROWS_MAX = 1000;

/** Throws `settings` if the node lacks a permission. It would otherwise retry its first write forever, while it looks healthy. */
export async function assertMayWrite({ clusterId, dataDirectory, metadata, storage, wal }: Locations): Promise<void> {
  const checks: (readonly [path: string, depth: number, includesFiles: boolean])[] = [];
  if (metadata.kind === "sqlite-file") {
    checks.push([dirname(metadata.path), 0, false], ...["", "-wal", "-shm"].map((suffix) => [metadata.path + suffix, 0, true] as const));
  }
  if (wal.kind === "local") checks.push([wal.directory, 1, true]);
  if (storage.kind === "file") {
    checks.push(
      [storage.directory, 0, false],
      [join(storage.directory, "~temporary"), 0, false],
      [join(storage.directory, clusterId), 1, false],
    );
  }
  for (const [root, depth, includesFiles] of checks) {
    const path = await findUnwritable(root, depth, includesFiles);
    if (path === null) continue;
    const user = await ownUserName();
    const remedy = `if another user has written there, as sudo pico restore does, run sudo chown -R ${user} ${path.startsWith(dataDirectory) ? dataDirectory : root}`;
    const message = `the user ${user} has no write permission for ${path}; ${remedy}. Otherwise choose another path`;
    throw new PicoError("settings", message, { path, isStartup: true });
  }
}

/**
 * Returns a warning if the data directory has a database that `--meta-url` overrides, or else null. Throws `settings` if a backup or a restore
 * has written that database and no node has run on it, because its user then means to start a copy, and would join the original.
 */
export async function checkIgnoredDatabase({ dataDirectory, metadata }: Locations): Promise<string | null> {
  const path = join(dataDirectory, "meta.db");
  // A directory that the node does not use may be out of its reach.
  if (await isMissingOrEmpty(path).catch(() => true)) return null;
  if (metadata.kind === "sqlite-file" && (await isSameFile(metadata.path, path))) return null;
  if (!(await endsWithRestore(path))) return `--meta-url or PICO_META_URL wins over --data-dir, so ${path} is not used`;
  const problem = `${path} comes from a backup or a restore, but --meta-url or PICO_META_URL names another database`;
  const remedy = "To start that copy, unset PICO_META_URL and the other locations of its original. Otherwise choose another --data-dir";
  throw new PicoError("settings", `${problem}. Nothing was changed. ${remedy}`, { flag: "--meta-url", isStartup: true });
}

/** A restore registers like a node, but without any address. A file that cannot be read is not taken for a restored one. */
async function endsWithRestore(path: string): Promise<boolean> {
  try {
    const database = new ReadOnlySqliteSource(path);
    const { head } = await database.readLog(0, 1);
    const { rows } = await database.readLog(Math.max(0, head - RESTORE_ROWS_MAX), RESTORE_ROWS_MAX);
    const first = rows.findLast(({ batch, proposer }) => batch === 0 && sameRegistration(proposer, rows.at(-1)?.proposer ?? null));
    const [command] = first === undefined ? [] : decodeBatch(first.payload, `log row ${first.index}`).commands;
    return command?.type === "register" && Object.values(command.addresses).every((address) => address === null);
  } catch (error) {
    if (!isPicoError(error)) throw error;
    return false;
  }
}

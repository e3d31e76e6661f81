/**
 * Support for programs that refuse to run as root, such as Postgres and pgbouncer. Under root they run as `nobody`, who cannot
 * enter a private directory such as `/root`, where the clone or `TMPDIR` may be.
 */
import { chmodSync, chownSync, cpSync, lstatSync, mkdtempSync, readdirSync, realpathSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

/** The user and group `nobody` on Linux. */
const NOBODY_ID = 65_534;
const IS_ROOT = process.getuid?.() === 0;

/** Options for `Bun.spawn`; empty unless this process is root. */
export const UNPRIVILEGED_USER: { readonly uid?: number; readonly gid?: number } = IS_ROOT ? { uid: NOBODY_ID, gid: NOBODY_ID } : {};

export function giveToUnprivilegedUser(path: string): void {
  if (IS_ROOT) chownSync(path, NOBODY_ID, NOBODY_ID);
}

/** Whether the unprivileged user can enter the directory or execute the file. */
export function isReachable(path: string): boolean {
  return !IS_ROOT || Bun.spawnSync(["/bin/sh", "-c", 'test -x "$0"', path], { ...UNPRIVILEGED_USER, cwd: "/" }).success;
}

/** Creates a temporary directory that the unprivileged user can enter. */
export function makeReachableDirectory(prefix: string): string {
  const directory = mkdtempSync(join(isReachable(tmpdir()) ? tmpdir() : "/tmp", prefix));
  chmodSync(directory, 0o755);
  return directory;
}

/** Copies a directory tree for the unprivileged user, whatever the umask was when it was installed. */
export function copyForUnprivilegedUser(source: string, target: string): void {
  cpSync(realpathSync(source), target, { recursive: true, verbatimSymlinks: true });
  for (const name of ["", ...readdirSync(target, { recursive: true, encoding: "utf8" })]) {
    const path = join(target, name);
    if (!lstatSync(path).isSymbolicLink()) chmodSync(path, 0o755);
  }
}

/**
 * Whether the platform can fsync a directory. Windows fails with EPERM and has no equivalent, so there the durability of a new
 * or removed directory entry depends on the file system's journal.
 */
export function canSyncDirectories(platform: string): boolean {
  return platform !== "win32";
}

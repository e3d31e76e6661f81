/**
 * Whether a directory can be synced on a platform. Windows rejects that with EPERM and offers no equivalent, so there the
 * durability of a new or removed directory entry rests on the file system's own journal.
 */
export function canSyncDirectories(platform: string): boolean {
  return platform !== "win32";
}

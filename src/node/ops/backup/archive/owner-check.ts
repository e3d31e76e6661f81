/**
 * Keeps a command that runs as root from leaving files that the node's user cannot change. The node would not start on them, and its nightly
 * backup could not delete them.
 */
import { dirname, join } from "node:path";
import { findForeignDirectory, isRoot, ownerOf, ownerOfNewFileIn, userName } from "../../../../io/storage/file/ownership.ts";
import { type Random, randomHex } from "../../../../lib/random.ts";
import type { StorageSettings } from "../../../config/settings.ts";
import { backupRoot } from "../core/archive-format.ts";
import { type CopyDeps, directoriesOf, type Setup, unusableLocation } from "../core/setup.ts";

/** Throws `settings` if the archive is another user's, or if it is new, and in a directory of the user who has the node's files. */
export async function assertOwnsArchive({ clusterId, random }: CopyDeps, setup: Setup, place: StorageSettings): Promise<void> {
  if (place.kind !== "file" || !isRoot()) return;
  const root = join(place.directory, backupRoot(clusterId));
  if ((await ownerOf(root)) !== null) return assertSameOwner(random, root, "backup");
  const nodeOwners = await Promise.all(directoriesOf(setup).map(ownerOf));
  for (const directory of [place.directory, dirname(place.directory)]) {
    const owner = await ownerOf(directory);
    if (owner !== null) return nodeOwners.includes(owner) ? assertSameOwner(random, directory, "backup") : undefined;
  }
}

/** Throws `settings` if one of the directories that a restore fills is another user's. */
export async function assertOwnsDirectories(random: Random, directories: readonly string[]): Promise<void> {
  if (!isRoot()) return;
  for (const directory of directories) await assertSameOwner(random, directory, "restore");
}

async function assertSameOwner(random: Random, directory: string, command: string): Promise<void> {
  const owner = await ownerOf(directory);
  if (owner === null || owner === 0) return;
  if (((await ownerOfNewFileIn(directory, `~owner-${randomHex(random, 8)}`)) ?? owner) === owner) return;
  const name = await userName(owner);
  const problem = `${directory} belongs to the user ${name}, who could not change the files that root writes there`;
  const user = name === String(owner) ? `'#${owner}'` : name;
  throw unusableLocation(`${problem}; run sudo -u ${user} pico ${command} instead, or, if PicoMQ runs as root, give root that directory`);
}

/** Describes the damage that such a command of an earlier release has done to an archive, or returns null. */
export async function findMixedOwners(place: StorageSettings, clusterId: string): Promise<string | null> {
  if (place.kind !== "file") return null;
  const root = join(place.directory, backupRoot(clusterId));
  const foreign = await findForeignDirectory(root);
  if (foreign === null) return null;
  const name = await userName((await ownerOf(root)) ?? 0);
  return `${foreign} belongs to another user than the archive, so old generations cannot be deleted; run sudo chown -R ${name} ${root}`;
}

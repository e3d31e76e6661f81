/**
 * Keeps a copy of a cluster from writing to the files root of its original (`metadata/state/restores.ts`). Both would write the same keys,
 * and the copy would take the original's tables back to the backup.
 *
 * A root cannot show that no other cluster uses it, because the original may not have written anything yet. So a copy writes only to the
 * default root, which belongs to its own store, and to a root that it has *claimed*. A claim is a notice that names the restore and the
 * root. `pico restore` posts it for a root that it has filled, and `pico admin claim-files` for that of a running node. A rehearsal can
 * claim none, and reads none either, because a check of its tables would pass on the original's files.
 */

import { formatRegistration } from "../../domain/identity/registration.ts";
import { PicoError } from "../../lib/errors.ts";
import { isRehearsal, markingRestore } from "../../metadata/state/restores.ts";
import type { View } from "../../metadata/state/view.ts";
import type { FileStore } from "./file-service.ts";

const NOTICE_PREFIX = "files ";

export function isClaimNotice(streamName: string): boolean {
  return streamName.startsWith(NOTICE_PREFIX);
}

/** Returns the name of the notice that the cluster still needs before it may write to the root, or null if it needs none. */
export function missingClaim(view: View, root: string): string | null {
  const restore = markingRestore(view);
  if (restore === null) return null;
  const name = `${NOTICE_PREFIX}${formatRegistration(restore.name)} ${Bun.CryptoHasher.hash("sha256", root, "hex")}`;
  return view.streamByName(name) === null ? name : null;
}

export function describeUnclaimedRoot(root: string): string {
  const problem = `this cluster comes from a backup, and its original may still be using ${root}, so it writes no files there`;
  return `${problem}. Start it with another --files, or, if no other cluster writes there, run pico admin claim-files`;
}

/** Throws `conflict` in a rehearsal. */
export function assertMayClaim(view: View, root: string): void {
  if (!isRehearsal(view)) return;
  const problem = `this cluster is a rehearsal of a restore, so it uses no files in ${root}`;
  throw new PicoError("conflict", `${problem}. Start it without --files, and it exports to its own store`);
}

/** For a root that `--files` names. Its writes throw `conflict` until it is claimed. */
export function withRootGuard(store: FileStore, view: View): FileStore {
  const isInRehearsal = isRehearsal(view);
  let isWritable = false;
  const assertWritable = (): void => {
    isWritable ||= missingClaim(view, store.description) === null;
    if (isWritable) return;
    assertMayClaim(view, store.description);
    throw new PicoError("conflict", describeUnclaimedRoot(store.description));
  };
  const write = async <Result>(run: () => Promise<Result>): Promise<Result> => {
    assertWritable();
    return run();
  };
  const read = async <Result>(run: () => Promise<Result>): Promise<Result> => {
    if (isInRehearsal) assertMayClaim(view, store.description);
    return run();
  };
  return {
    ...store,
    read: (key, range) => read(() => store.read(key, range)),
    size: (key) => read(() => store.size(key)),
    list: (prefix, page) => read(() => store.list(prefix, page)),
    assertWritable,
    createStreamed: (key, chunks, digest) => write(() => store.createStreamed(key, chunks, digest)),
    create: (key, bytes) => write(() => store.create(key, bytes)),
    replace: (key, bytes) => write(() => store.replace(key, bytes)),
    delete: (keys) => write(() => store.delete(keys)),
    removeAbandoned: (writtenByMs) => write(async () => (await store.removeAbandoned?.(writtenByMs)) ?? true),
  };
}

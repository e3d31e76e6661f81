/**
 * What the view shows of restores. A *copy* is a cluster that `pico restore --from` has made, or a backup that is a data directory. Its
 * *original* may still be running, and the two have the same identity and the same earlier registrations.
 *
 * A restore from the mirror or by `pg_dump` makes no copy. It continues the original instead.
 *
 * A *rehearsal* is a copy that touches nothing outside itself. Its mark is the notice `rehearsal <registration of the restore>`, so a later
 * restore from a rehearsal makes an ordinary copy.
 */

import { formatRegistration, type RegistrationName } from "../../domain/identity/registration.ts";
import { RESTORE_WAL } from "../../domain/identity/wal-identity.ts";
import { supports } from "../commands/features.ts";
import type { RegistrationEntry } from "./entries.ts";
import type { View } from "./view.ts";

type Registrations = Pick<View, "registrations">;

/** Returns the registration of the restore that has made this cluster, or null if it is no copy. */
export function lastRestore(view: Registrations): RegistrationEntry | null {
  let last: RegistrationEntry | null = null;
  for (const entry of view.registrations()) {
    if (entry.wal.description === RESTORE_WAL && (last === null || isRegisteredBefore(last, entry))) last = entry;
  }
  return last;
}

/** Goes by the order in the log, in which registrations get their stream ids. Their times may come from different clocks. */
export function isRegisteredBefore(left: RegistrationEntry, right: RegistrationEntry): boolean {
  return (left.streamIdBlocks[0] ?? 0) < (right.streamIdBlocks[0] ?? 0);
}

/** Returns the registrations of the nodes that have run on the copy. */
export function runsSince(view: Registrations, restore: RegistrationEntry): RegistrationEntry[] {
  return [...view.registrations()].filter((entry) => isRegisteredBefore(restore, entry));
}

/**
 * Like `lastRestore`, but also returns null if a release that leaves no marks has run on the copy. Such a cluster has long taken its
 * locations for its own, and must go on working after an upgrade.
 */
export function markingRestore(view: Registrations): RegistrationEntry | null {
  const restore = lastRestore(view);
  return restore !== null && runsSince(view, restore).every((run) => supports(run, "copyMarks")) ? restore : null;
}

export function rehearsalNoticeName(restore: RegistrationName): string {
  return `rehearsal ${formatRegistration(restore)}`;
}

/** The result never changes while a node runs. */
export function isRehearsal(view: Pick<View, "registrations" | "streamByName">): boolean {
  const restore = lastRestore(view);
  return restore !== null && view.streamByName(rehearsalNoticeName(restore.name)) !== null;
}

/** Tells the operator what a copy of a cluster does outside itself (`metadata/state/restores.ts`). */
import { isRehearsal, lastRestore, runsSince } from "../../metadata/state/restores.ts";
import type { View } from "../../metadata/state/view.ts";
import { SUBSCRIPTION_STREAM_PREFIX } from "../../services/subscriptions/subscription-service.ts";

export const REHEARSAL_NOTE =
  "this copy is a rehearsal: it calls no webhooks, ignores --outbox, does not use --files, and cannot back up to its original's archive; " +
  "its schedules still send jobs, so remove them with pico queue unschedule before you start real workers";

export const RECOVERY_NOTE =
  "this copy will call its subscriptions' webhooks, and take the rows of any --outbox; if the original still runs, use pico restore --rehearsal instead";

export function hasSubscriptions(view: View): boolean {
  return view.listStreams(SUBSCRIPTION_STREAM_PREFIX, null, 1).length > 0;
}

/** Call it before the node registers. An ordinary copy warns at its first start, because a backup's data directory needs no restore. */
export function findCopyWarning(view: View, { hasOutbox }: { readonly hasOutbox: boolean }): string | null {
  if (isRehearsal(view)) return `${REHEARSAL_NOTE}; for a real recovery, restore again without --rehearsal`;
  const restore = lastRestore(view);
  const isFirstStart = restore !== null && runsSince(view, restore).length === 0;
  return isFirstStart && (hasOutbox || hasSubscriptions(view)) ? RECOVERY_NOTE : null;
}

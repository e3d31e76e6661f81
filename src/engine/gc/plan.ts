/**
 * Decides which destroyed objects to delete from the store now. A pure function that acts on positive evidence only: an object
 * that is not listed as destroyed is never chosen, whatever the store contains.
 *
 * An object is deleted twice. The first delete frees the space a minute after the object was destroyed, when no reader with an
 * older view needs it. But a create that timed out may still take effect and bring the object back, so only a delete that
 * starts after `LATE_WRITE_MS` is final.
 */
import type { ObjectEntry } from "../../metadata/state/entries.ts";

/** A create is assumed never to take effect this long after it was sent. An object deleted after that cannot reappear. */
export const LATE_WRITE_MS = 8 * 60_000;
/** How long a destroyed object stays in the store, for readers that have an older view. */
export const GC_DELAY_MS = 60_000;

/** What this process knows about an object that it has tried to delete. */
export interface DeleteAttempt {
  /** Whether the store confirmed a delete that was not the final one. */
  readonly isDeletedOnce: boolean;
  /** Consecutive deletes that the store rejected or did not confirm. */
  readonly failures: number;
  /** The monotonic time before which the delete is not retried. 0 means immediately. */
  readonly notBeforeMs: number;
}

export interface GcPlanInput {
  /** In the order in which they were destroyed. */
  readonly destroyed: Iterable<ObjectEntry>;
  /** Every live node has applied the log up to here. */
  readonly appliedByAll: number;
  readonly databaseNowMs: number;
  readonly monotonicMs: number;
  readonly attempts: ReadonlyMap<number, DeleteAttempt>;
  readonly keysMax: number;
  /** Skips the delay. A reader that misses an object searches again, which costs less than rejected appends. @default false */
  readonly isSpaceLow?: boolean;
}

export interface GcPlan {
  /** The objects to delete now. */
  readonly objects: readonly ObjectEntry[];
  /** The ids of those for which this delete is final. They leave the metadata once it is confirmed. */
  readonly finalIds: ReadonlySet<number>;
  /** The index of the newest command that destroyed one of the objects. */
  readonly index: number;
}

export function planGc({
  destroyed,
  appliedByAll,
  databaseNowMs,
  monotonicMs,
  attempts,
  keysMax,
  isSpaceLow = false,
}: GcPlanInput): GcPlan {
  const objects: ObjectEntry[] = [];
  const finalIds = new Set<number>();
  let index = 0;
  for (const entry of destroyed) {
    if (objects.length >= keysMax) break;
    const { objectId, state, destroyedIndex, destroyedAtMs } = entry;
    if (state !== "destroyed" || destroyedIndex === null || destroyedAtMs === null) continue;
    if (destroyedIndex > appliedByAll) break;
    const ageMs = databaseNowMs - destroyedAtMs;
    // A time far in the future means that the database's clock has moved back, so the age is unknown. Deleting is safe, because a reader
    // that misses the object searches again.
    if (Math.abs(ageMs) < GC_DELAY_MS && !isSpaceLow) continue;
    const isLast = ageMs >= LATE_WRITE_MS;
    const before = attempts.get(objectId);
    if (before !== undefined && (monotonicMs < before.notBeforeMs || (before.isDeletedOnce && !isLast))) continue;
    objects.push(entry);
    if (isLast) finalIds.add(objectId);
    index = Math.max(index, destroyedIndex);
  }
  return { objects, finalIds, index };
}

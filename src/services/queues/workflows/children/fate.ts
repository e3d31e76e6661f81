/**
 * The fate of a parent job: what has become of it, as far as that matters to a child that is about to start.
 *
 * When a parent ends, a cleanup in the background cancels its unfinished children. A child's queue asks for the fate so that the child
 * does not start in the meantime (`../ancestors/child-gate.ts`).
 *
 * - `alive`: the parent can still run, and none of its ancestors is ending. A dead letter counts, because it may be redriven.
 * - `ending`: the parent or an ancestor has ended, or a request such as a purge is about to end it. The cleanup is still to come.
 * - `removed`: the parent was cancelled or purged, and no cleanup will cancel any further child.
 * - `unknown`: the parent has succeeded, or has ended in a way that its queue does not remember, or has never existed.
 * - `unanswered`: the parent's queue has failed to look it up in time. The node that asked turns this into one of the others.
 */
export type Fate =
  | { readonly state: "alive" | "unknown" | "unanswered" }
  | {
      readonly state: "ending" | "removed";
      /** A time by which the parent had ended. A child that was redriven after this time is not cancelled. */
      readonly atMs: number;
    };

/** The `atMs` of a parent whose time of ending is unknown. Every redrive is later than this, so no redriven child is cancelled. */
export const UNKNOWN_END_MS = 0;

export const ALIVE: Fate = { state: "alive" };
export const UNKNOWN: Fate = { state: "unknown" };
export const UNANSWERED: Fate = { state: "unanswered" };

/**
 * How long a child waits for what may never come: a response from its parent's queue, or a late call (the record in which the parent's
 * worker lists its children), which would get the child cancelled.
 */
export const CHILD_WAIT_MS_MAX = 30_000;

/**
 * Chooses among the responses of several queues, which may all match a reference because that has only a short hash of its queue's
 * name. `alive` comes first, so no queue can end a job that is alive in another.
 */
export function combineFates(fates: readonly Fate[]): Fate {
  for (const state of ["alive", "unanswered", "ending", "removed"]) {
    const fate = fates.find((each) => each.state === state);
    if (fate !== undefined) return fate;
  }
  return UNKNOWN;
}

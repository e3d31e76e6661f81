/**
 * The fate of a parent job: what has become of it, as far as that matters to a child that is about to start.
 *
 * When a parent ends, a cleanup in the background cancels its unfinished children. A child's queue asks for the fate so that the child
 * does not start in the meantime (`../ancestors/child-gate.ts`).
 *
 * - `alive`: the parent is unfinished, and none of its ancestors is dead or ending.
 * - `dead`: the parent or an ancestor is a dead letter. It may have undone its work, as with a refund, so its children wait. They are not
 *   cancelled, because it may be redriven. The fate can outlast the redrive (`../ancestors/redriven-parents.ts`).
 *   A node of release 0.11.0 takes this fate for `unknown`. A dead job whose id another has taken counts as cancelled instead
 *   (`../ancestors/superseded-parents.ts`).
 * - `ending`: the parent or an ancestor has ended, or a request such as a purge is about to end it. The cleanup is still to come.
 * - `removed`: the parent was cancelled or purged, and no cleanup will cancel any further child.
 * - `unknown`: the parent has succeeded, or has ended in a way that its queue does not remember, or has never existed.
 * - `unanswered`: the parent's queue has failed to look it up in time. The node that asked turns this into one of the others.
 */
export type Fate = (BaseFate & { readonly state: "alive" | "unknown" | "unanswered" }) | StoppingFate;

interface BaseFate {
  /** Set if the fate is only assumed, because the queue of the parent or of an ancestor has not responded (`../ancestors/fate-requests.ts`). */
  readonly isAssumed?: true;
}

/** A fate that can keep a child from starting. */
export interface StoppingFate extends BaseFate {
  readonly state: "dead" | "ending" | "removed";
  /** A time by which the parent had died or ended. A child that was redriven after this time neither waits nor is cancelled. */
  readonly atMs: number;
}

/** Whether the parent has ended, so that its children are cancelled. */
export function hasEnded(fate: Fate): fate is StoppingFate & { readonly state: "ending" | "removed" } {
  return fate.state === "ending" || fate.state === "removed";
}

/** The `atMs` of a parent whose time of ending is unknown. Every redrive is later than this, so no redriven child is cancelled. */
export const UNKNOWN_END_MS = 0;

export const ALIVE: Fate = { state: "alive" };
export const ASSUMED_ALIVE: Fate = { state: "alive", isAssumed: true };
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
  for (const state of ["alive", "unanswered", "dead", "ending", "removed"]) {
    const fate = fates.find((each) => each.state === state);
    if (fate !== undefined) return fate;
  }
  return UNKNOWN;
}

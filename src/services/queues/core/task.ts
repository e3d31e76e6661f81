/**
 * The interface of a task, which is work that a queue does without a request, such as appending dead letters or trimming its source. Each
 * feature defines its tasks in its `wiring.ts`, and the coordinator, which is the object that runs one queue, has a list of all of them.
 * The coordinator calls `react` on each after every change of the state, and `keepUp` every 10 seconds, which is called the upkeep.
 */

/** A delay that means: set no timer for this task. */
export const NEVER = Number.POSITIVE_INFINITY;
/**
 * A common value for `dueWhileUnloaded`. A queue is loaded again after this long to repeat an append that has failed, or to ask whether the
 * child jobs that its jobs wait for have ended.
 */
export const REVISIT_MS = 10_000;

/**
 * What a task needs from its coordinator. Each level includes the earlier ones.
 *
 * - `nothing`: the task has no work.
 * - `upkeep`: `keepUp` goes on being called at the regular interval. The upkeep stops while no task needs it.
 * - `memory`: the queue stays in memory even if no client uses it.
 * - `loadAtStart`: the queue keeps its must-run flag, so that a node loads it without a request. The task must set that flag with
 *   `MustRunFlag.setFor` before it stores the work.
 */
export type Need = "nothing" | "upkeep" | "memory" | "loadAtStart";

/** What a task learns about the load of its queue. */
export interface LoadFacts {
  /** Whether this node had unloaded the queue to make room, so that `resume` has been called. */
  readonly isResumed: boolean;
  /** Whether a crash, a restore or a loss of data has come between the queue's last record and this load. */
  readonly followsBreak: boolean;
  /** When the queue last stored a change. */
  readonly lastWrittenAtMs: number;
  /** Whether the node only serves a backup for reading. */
  readonly isOpenedBackup: boolean;
}

/**
 * A task is a constant that all queues share. Each function receives `parts`, the objects that its feature has opened for one queue.
 * Closures would be shorter, but would cost memory in each of a node's thousands of queues.
 */
export interface QueueTask<Parts, Saved = unknown> {
  /**
   * Called once, when the node has accepted the loaded coordinator. Opening a feature must start no work, because a load may be discarded.
   */
  start?(parts: Parts, load: LoadFacts): void;
  /** Returns what the task needs in the queue's current state. The coordinator provides the highest level among its tasks. */
  needs?(parts: Parts): Need;
  /**
   * Whether work has begun and not ended. While it is true, the queue stays in memory even if no client uses it. Unlike the need `memory`,
   * it does not keep the upkeep going.
   */
  isRunning?(parts: Parts): boolean;
  /** Returns why the task cannot go on, or null if it can. The queue's description shows the reason. */
  stall?(parts: Parts): string | null;
  /** Whether this task's stall may be the cause of another task's stall, so that both must be shown. */
  readonly mayStallOthers?: true;
  /**
   * Starts the work that the state calls for. It is called after each change. It returns the number of milliseconds after which it must be
   * called even without a change, or `NEVER`.
   */
  react?(parts: Parts, nowMs: number): number;
  /** Does the task's periodic work. */
  keepUp?(parts: Parts): void;
  /** Called before a delete of the queue removes the queue's streams. The delete may still fail. */
  expectDelete?(parts: Parts): void;
  /** Called when the coordinator ends. It must wake the requests that wait. */
  onEnd?(parts: Parts): void;

  // A node that is short of memory unloads a queue regardless of what its tasks need. The remaining members let a task cope with that.

  /** Called at each attempt to unload the queue. The task should soon finish whatever prevents that. */
  expectUnload?(parts: Parts): void;
  /** Whether the task holds something that is only in memory, and that a load would not bring back. */
  preventsUnload?(parts: Parts): boolean;
  /** Returns the number of milliseconds after which the queue must be loaded again, or `NEVER`. */
  dueWhileUnloaded?(parts: Parts, nowMs: number): number;
  /**
   * Whether the queue must be loaded for `keepUp` now and then. `hasChanged` says whether its state may have changed since the last upkeep.
   */
  needsUpkeepWhileUnloaded?(parts: Parts, hasChanged: boolean): boolean;
  /**
   * Returns the progress that the queue's next coordinator on this node should continue from. It is serialized, so it must be plain data.
   */
  save?(parts: Parts): Saved;
  /** Receives what `save` has returned. It is called before `start`. */
  resume?(parts: Parts, saved: Saved): void;
}

/** Wraps a function as a task's `react` that returns `NEVER`, for a task that runs only after changes of the state. */
export function withoutTimer<Parts>(react: (parts: Parts) => void): (parts: Parts) => number {
  return (parts) => {
    react(parts);
    return NEVER;
  };
}

/** The number of a queue's jobs in each state, and its totals, for both the server and the client. */
export interface JobCounts {
  /** Jobs that wait for a worker, or for their key. */
  readonly ready: number;
  /** How many of the `ready` jobs wait for their key: for an earlier job of it, for its rate, or for the end of its pause. */
  readonly blocked: number;
  /** How many of the `ready` jobs need not wait for their key. In a long backlog it is an estimate. */
  readonly runnable: number;
  /**
   * Only in a fair queue: how many of the `ready` jobs it has had no room to read yet. Until it reads them, their priorities and keys have
   * no effect.
   */
  readonly outOfView?: number;
  /** True if the node is short of memory, and has not read all jobs. Delayed, invalid and duplicate ones may then count as `ready`. */
  readonly estimated?: boolean;
  /** Jobs that workers have. */
  readonly leased: number;
  /** Jobs that wait for their delay or backoff. */
  readonly delayed: number;
  /** Dead letters that have not been redriven or purged. */
  readonly dead: number;
  /** How long ago the oldest unsettled job first became due, or 0 if there is none. */
  readonly oldestAgeMs: number;
  /** Jobs that were removed from the source before they were settled. */
  readonly lost: number;
  /** Jobs that have succeeded so far. */
  readonly succeeded: number;
  /** Jobs that others have taken as messages so far. Absent if there are none. */
  readonly taken?: number;
  /** Attempts that have failed so far. */
  readonly failed: number;
  /** How far back the queue really remembers ids. It is below `deduplicationMs` if they do not all fit. */
  readonly deduplicationKeptMs: number;
  /**
   * About when the oldest of the kept jobs has ended. That is less than `keepFinishedMs` ago if they do not all fit. Absent if there are none.
   */
  readonly keptSinceMs?: number;
  /** The ids and unique names that were forgotten early, since the queue was last loaded. */
  readonly forgottenIds: number;
  /** Why the queue cannot take new jobs, or store dead letters or finished jobs, or null if it can. */
  readonly stalled: string | null;
}

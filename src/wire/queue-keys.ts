/** What a queue reports about its keys, for both the server and the client. */

/** A key whose jobs are not delivered for some time. See `PicoQueue.pauseKey`. */
export interface PausedKey {
  /** The key. One that is not UTF-8, or has more than 1,024 bytes, is shortened to a text that `pauseKey` and `resumeKey` accept too. */
  readonly key: string;
  /** When the pause ends, in milliseconds since 1970. */
  readonly untilMs: number;
}

/** The jobs of one key, as `PicoQueue.keys` lists them. */
export interface KeyBacklog {
  /** The key, shortened like that of a `PausedKey`. */
  readonly key: string;
  /** Its jobs that wait for a worker, or for the key's limits or its pause. */
  readonly waiting: number;
  /** Its jobs that workers have. */
  readonly running: number;
  /** When its pause ends, in milliseconds since 1970, or null if it is not paused. */
  readonly pausedUntilMs: number | null;
}

/** What `PicoQueue.keys` returns. */
export interface QueueKeys {
  /** The keys with the most waiting jobs, the largest backlog first. */
  readonly backlogs: readonly KeyBacklog[];
  /** Paused keys, with or without jobs, beginning with the pause that ends last. */
  readonly paused: readonly PausedKey[];
  /** The number of all paused keys. */
  readonly pausedCount: number;
  /** False if the queue has not counted all its jobs. The numbers in `backlogs` are then lower bounds. */
  readonly isComplete: boolean;
}

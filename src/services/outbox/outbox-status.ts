/** What a node's outbox relay reports about itself. The counters start at 0 with the process. Times are in ms since 1970. */

export interface WaitingStream {
  readonly stream: string;
  /**
   * `missing`: it does not exist. `unavailable`: an append has failed, and will be repeated. `slow`: an append has not ended yet.
   * `locked`: a transaction of the application has locked one of its rows. `refused`: deleting or updating one of them causes an
   * error. `kept`: a trigger or a rule cancels that.
   */
  readonly cause: "missing" | "unavailable" | "slow" | "locked" | "refused" | "kept";
  /** For a person, with the remedy if there is one. */
  readonly reason: string;
  readonly sinceMs: number;
}

export interface OutboxProblem {
  /** Ends with the remedy. */
  readonly message: string;
  readonly remedy: string;
  readonly sinceMs: number;
}

export interface OutboxStatus {
  /** The application's database, without user and password. */
  readonly location: string;
  /** Whether this node runs the relay now. Only the lease holder does. */
  readonly isActive: boolean;
  /** The rows that this node has appended and deleted. */
  readonly appendedRows: number;
  /** The rows to which this node has given an error. */
  readonly failedRows: number;
  /** When a round last succeeded, or null if none has. */
  readonly lastSuccessAtMs: number | null;
  /** Why the database cannot be used now. Null if it can, or if the relay is not active. */
  readonly problem: OutboxProblem | null;
  /** The longest waiting first. Empty if the relay is not active. */
  readonly waiting: readonly WaitingStream[];
}

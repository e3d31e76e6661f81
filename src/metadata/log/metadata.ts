/** The interface of the metadata log that other modules depend on. `../metadata-log.ts` implements it. */

import type { RegistrationName } from "../../domain/identity/registration.ts";
import type { ClockReading } from "../../lib/clock-reading.ts";
import type { Command, Outcome } from "../commands/command.ts";
import type { StreamEntry } from "../state/entries.ts";
import type { View } from "../state/view.ts";

/** A command that has been proposed. */
export interface Proposal {
  /**
   * The result of applying the command on this node.
   *
   * Rejects with `unavailable` or `fenced_node` only if the command has not taken effect and never will: it was withdrawn, the
   * database rejected it, the queue was full, the log stopped, or this registration is fenced. If the result of an insert is
   * lost, the insert is retried indefinitely. The promise rejects with `unknown_outcome` only if the node stops in the
   * meantime.
   */
  readonly outcome: Promise<Outcome>;
  /** True once its batch has been sent to the database. From then on the command may take effect. */
  readonly isSent: boolean;
  /** Cancels an unsent command, making `outcome` reject with `unavailable`. Returns false if it is too late. */
  withdraw(): boolean;
}

export interface Metadata {
  readonly view: View;
  /** Staleness bound: the view includes everything that was in the log this many milliseconds ago. */
  readonly viewAgeMs: number;
  /** This node's registration, or null until `register` is applied. */
  readonly registration: RegistrationName | null;
  /** Estimates the database clock from its last reading plus the monotonic time since. */
  databaseNowMs(): number;
  /** True while that estimate is reliable: the database clock has not recently jumped relative to the monotonic clock. */
  readonly isDatabaseClockSteady: boolean;
  /** True with `--pause-retention`. This node then removes no stream and no record unless a client asks for that. */
  readonly isRetentionPaused: boolean;
  /**
   * True for a stream that is still served after its deadline, until the service that it belongs to has agreed to its expiry. Only its
   * owner asks for that, and proposes the expiry. The output of a job is such a stream.
   */
  needsConsentToExpire(entry: StreamEntry): boolean;
  /** Database time just after the last jump, or 0 if there was none. Ages cannot be computed from earlier database timestamps. */
  readonly databaseSteppedAtMs: number;
  /** Returns a database time such that every earlier timestamp was taken at least `ageMs` ago, even if that clock has jumped. */
  databaseTimeAgoMs(ageMs: number): number;
  /** Whether this node may do maintenance now. */
  readonly isLeaseHeld: boolean;
  /** True if a batch has been in flight for unusually long, so further proposals may be slow too. */
  readonly isProposalOverdue: boolean;
  /** Whether this node writes the snapshots, and many changed rows are waiting for one. */
  readonly isSnapshotBehind: boolean;
  /** When the last accepted heartbeat was sent, or null before the first. */
  readonly lastHeartbeat: ClockReading | null;
  propose(command: Command): Proposal;
  /**
   * Proposes a command that requires the maintenance lease. It is sent during the current lease term or not at all. After a
   * database outage a sent command may still take effect in a later term; its precondition makes that harmless.
   */
  proposeUnderLease(command: Command): Proposal;
  /** Applies everything currently in the log. Concurrent calls share a read. Rejects with `unavailable` if the database times out. */
  catchUp(): Promise<void>;
  /** Returns the id of the log row at `index`, or null if it is truncated or never existed. Propagates database errors. */
  rowIdAt(index: number): Promise<string | null>;
  /** Calls `listener` with the commands and outcomes of each applied row. Returns a function that unsubscribes. */
  onApplied(listener: (commands: readonly Command[], outcomes: readonly Outcome[], proposer: RegistrationName) => void): () => void;
}

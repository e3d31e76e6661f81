/**
 * The records in a transaction coordinator's hidden stream. Each is a JSON object with a `version`, and with some of:
 *
 * - `removed`: transactional ids that are forgotten.
 * - `entries`: a list of `TransactionEntry`, which replace those with the same ids.
 * - `added`: `{id, streamIds, groups}`, more participants of an open transaction.
 *
 * A snapshot is a run of records with all entries. The records before it are trimmed.
 */

export const TRANSACTION_RECORD_VERSION = 1;

export interface Producer {
  /** In decimal, because it has 63 bits. */
  readonly producerId: string;
  readonly epoch: number;
}

export interface Participants {
  readonly streamIds: readonly number[];
  /** The groups for which the transaction commits offsets. */
  readonly groups: readonly string[];
}

/**
 * Whoever made the last change, and may not have learned of it. `interrupt` is an abort that the producer did not ask for. `timeout` is
 * such an abort too, after which the producer is told to ask for its next epoch instead of being fenced.
 */
export interface PreviousProducer extends Producer {
  readonly cause: "commit" | "abort" | "interrupt" | "timeout" | "init";
}

/** The producer is the one that the participants know. The epoch is the lowest that they accept afterwards. */
export interface Decision extends Producer {
  readonly isCommit: boolean;
}

/** What the request that began the latest transaction has shown. It matters only after a timeout. */
export interface Beginning {
  /** The client cannot recover from being fenced, but does from an error that asks for its next epoch. */
  readonly resumesAfterTimeout?: boolean | undefined;
  /** The request may be a delayed one of the committed transaction before, whose producer may still be repeating that commit. */
  readonly mayBeStray?: boolean | undefined;
}

export interface TransactionEntry extends Producer, Participants, Beginning {
  readonly id: string;
  readonly timeoutMs: number;
  /** `ending` lasts from the decision until every participant has its marker. Only then and while `open` are there participants. */
  readonly status: "empty" | "open" | "ending" | "ended";
  /** The number of the latest transaction, or 0. */
  readonly number: number;
  /** That of the latest transaction. Null while it is open. */
  readonly decision: Decision | null;
  readonly previous: PreviousProducer | null;
  /** Some of the streams and topics of the last finished transaction. A token must cover them to use the id. */
  readonly sources: readonly string[];
  /** In database time. */
  readonly startedMs: number;
  readonly updatedMs: number;
}

export interface TransactionRecord {
  readonly removed?: readonly string[];
  readonly entries?: readonly TransactionEntry[];
  readonly added?: Participants & { readonly id: string };
}

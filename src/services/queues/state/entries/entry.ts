/** An *entry* is what a queue keeps in memory about one message that it has read and not yet settled. `EntryTable` holds them. Pure. */
import type { JobTraits } from "../format/record.ts";

/**
 * - `blocked`: due, but waits for an earlier message of its key.
 * - `withheld`: due, but a request is about to end it (`endings/withheld-jobs.ts`). It is stored as waiting.
 * - `reserved`: a receive is reading its record, and will then lease it. It is stored as waiting.
 * - `dead`: waits to be appended to the dead letters.
 */
export type EntryState = "ready" | "blocked" | "withheld" | "delayed" | "reserved" | "leased" | "dead" | "settled";

/** The state under which users see an entry, in lookups and lists. */
export const SHOWN_STATES = {
  ready: "ready",
  blocked: "ready",
  withheld: "ready",
  reserved: "ready",
  delayed: "delayed",
  leased: "leased",
  dead: "dead",
  settled: null,
} as const;

/** Where a record is. */
export interface Position {
  readonly streamId: number;
  readonly offset: number;
}

export class Entry {
  state: EntryState = "settled";
  attempts = 0;
  /** Identifies the latest delivery, and is part of its receipt. It is 0 if the message has never been delivered. */
  leaseId = 0;
  /** The end of the delay or of the lease. */
  dueAtMs = 0;
  /** The batch of dead letters that a dead entry belongs to, or 0 if it has none yet. */
  batchNumber = 0;
  firstReceivedAtMs = 0;
  /** The timestamp in the job's reference. It is 0, and the traits are unknown, if an older release has stored the entry. */
  sentAtMs = 0;
  traits: JobTraits | null = null;
  /** Whether the job's result is stored. That is `unknown` if another coordinator, or a write that has not returned, may have stored it. */
  result: "none" | "unknown" | "stored" = "none";
  /** Why a dead entry has died. */
  error: string | null = null;
  /** The message may have crashed its worker, so its last attempt runs alone. `entries.ts` says when. */
  isCrashSuspect = false;
  /** The entry is delayed because its worker asked for that, and not by a backoff or by its sender. */
  isSnoozed = false;
  /** How many responses that grant or extend this lease are waiting for a write. The lease cannot expire meanwhile. */
  pauseCount = 0;
  /** The order in which the entries were added. */
  rank = 0;
  heapIndex = -1;
  /** Whether the entry is already listed for the queue's next record. */
  isChanged = false;
  /** This and `next` link the entries of one key in an ordered queue, oldest first. */
  previous: Entry | null = null;
  next: Entry | null = null;
  /** The hash of the message's key for `KeySlots` and `KeyTurns`. It is 0 if the message has no key, or the queue does not need it. */
  slotKey = 0;

  constructor(
    readonly streamId: number,
    readonly offset: number,
    /** The message's age counts from here: when it first became due, was redriven, or reaches the end of its latest snooze. */
    public sinceMs: number,
    /** The hash of the message's key for its chain. It is 0 if the message has no key, or the queue is not ordered. */
    readonly keyHash: number,
  ) {}
}

export function priorityOf({ traits }: Entry): number {
  return traits?.priority ?? 0;
}

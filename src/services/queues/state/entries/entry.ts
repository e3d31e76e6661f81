/**
 * An entry is what a queue keeps in memory about one job that it has read from its source, and that has not ended yet. It has the job's
 * position, state, attempts and lease, but not its body, which stays in the source. `EntryTable` has all entries of a queue.
 */
import type { JobKey } from "../format/job-key.ts";
import { type JobTraits, UNKNOWN_SEND_TIME } from "../format/record.ts";

/**
 * A plain job goes from `ready` through `reserved` and `leased` to `settled`. Below, a job is due if it has no delay left.
 *
 * - `ready`: the next receive can take it.
 * - `blocked`: it is due, but waits for an earlier job of its key, or because its key is paused or has reached a limit.
 * - `withheld`: it is due, but a request is about to end it (`core/endings/withheld-jobs.ts`), or it is a child job that waits for a check
 *   of its parent (`workflows/ancestors/child-gate.ts`).
 * - `delayed`: it waits for the end of a delay, a backoff or a snooze.
 * - `reserved`: a receive is reading its record, and will then lease it.
 * - `leased`: a worker has it until `dueAtMs`.
 * - `dead`: it waits to be appended to the dead letters.
 * - `settled`: it has ended, and is no longer in the table. A new entry has this state too, until it is added.
 *
 * Storage tells only `leased`, `dead` and `settled` apart. It has the five other states as `waiting`.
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

/**
 * Whether the job has stored its result, in which case it has succeeded even without an ack (`core/stored-result.ts`). With `unknown` the
 * queue cannot tell from memory: an earlier coordinator may have stored a result, or a write of one has not returned yet.
 */
export type ResultStatus = "none" | "unknown" | "stored";

/**
 * An entry whose fields can be assigned. Only this folder may use this type, because `EntryTable` must update its heaps, its indexes and
 * its list of changes whenever a field changes.
 */
export type MutableEntry = { -readonly [Field in keyof Entry]: Entry[Field] };

export class Entry {
  readonly state: EntryState = "settled";
  readonly attempts: number = 0;
  /** Identifies the latest delivery, and is part of its receipt. It is 0 if the job has never been delivered. */
  readonly leaseId: number = 0;
  /** Dead jobs are appended to the dead letters in numbered batches. This is the entry's batch, or 0 if it has none yet. */
  readonly batchNumber: number = 0;
  /** The time of the job's first delivery, or 0 if it has had none. */
  readonly firstReceivedAtMs: number = 0;
  /** When the job was sent, which is the timestamp of its record. */
  readonly sentAtMs: number = UNKNOWN_SEND_TIME;
  /** The rarely used fields, such as the job's priority. Null if it has none of them. */
  readonly traits: JobTraits | null = null;
  readonly result: ResultStatus = "none";
  /** Why a dead entry has died. */
  readonly error: string | null = null;
  /** The job may have crashed its worker, so its last attempt runs alone. `entries.ts` says when. */
  readonly isCrashSuspect: boolean = false;
  /** The entry is delayed because its worker asked for that, and not by a backoff or by its sender. */
  readonly isSnoozed: boolean = false;
  /** The latest delivery is known to have gone to an SQS client. */
  readonly isSqsDelivery: boolean = false;
  /** The job's key, which is stored with its output and steps. It is known only during a lease that this coordinator has granted. */
  readonly leasedKey: JobKey = undefined;
  /**
   * The number of responses that grant or extend this lease, and still wait for the queue's state to be stored. While there are any, the
   * lease cannot expire.
   */
  readonly pauseCount: number = 0;
  /** Counts up as entries are added to the table, so an entry with a lower rank was added earlier. A deferred job keeps its rank. */
  readonly rank: number = 0;
  /** The entry's index in the `IndexedHeap` that it is in, or -1. */
  readonly heapIndex: number = -1;
  /** Whether the entry is on the table's list of changes, which the next write of the queue's state stores. */
  readonly isChanged: boolean = false;
  /** This and `next` link the entries of one key in an ordered queue, oldest first. */
  readonly previous: Entry | null = null;
  readonly next: Entry | null = null;

  constructor(
    readonly streamId: number,
    readonly offset: number,
    /**
     * The time from which the job's age in the backlog counts. At first, that is when the job became due. A redrive sets it to the time of
     * the redrive, and a snooze to the end of the snooze.
     */
    readonly sinceMs: number,
    /**
     * This and `slotKey` both hold the hash of the job's key. At most one of them is set, and the other is 0. Without a key, both are 0.
     *
     * `keyHash` is set in an ordered queue, where it links the job to the earlier jobs of its key.
     */
    readonly keyHash: number,
    /** Set in a queue that is not ordered, but is fair or limits its keys. It names the key's slots (`key-slots.ts`). */
    readonly slotKey: number = 0,
    /** The end of the delay or of the lease. */
    readonly dueAtMs: number = 0,
  ) {}

  /** Sets `result`, which is kept only in memory. After a load it is `unknown` for each job that may have a result. */
  noteResult(this: MutableEntry, result: ResultStatus): void {
    this.result = result;
  }

  /** Sets `isSqsDelivery`, which is kept only in memory. After a load it is false until the client changes the message's visibility. */
  noteReceiver(this: MutableEntry, isSqs: boolean): void {
    this.isSqsDelivery = isSqs;
  }

  /** Sets `leasedKey`, which is kept only in memory. */
  noteLeasedKey(this: MutableEntry, jobKey: JobKey): void {
    this.leasedKey = jobKey;
  }

  /** Sets the two fields that come from the job's record. The entry is not listed as changed, because the record can be read again. */
  noteSend(this: MutableEntry, sentAtMs: number, traits: JobTraits | null): void {
    this.sentAtMs = sentAtMs;
    this.traits = traits;
  }
}

/** Returns the hash of the job's key, or 0. An ordered queue keeps it in `keyHash`, and any other in `slotKey`. */
export function keyOf({ keyHash, slotKey }: Entry): number {
  return keyHash || slotKey;
}

/** Whether an entry in this state waits for nothing but a worker, or for its key. */
export function isReadyOrBlocked(state: EntryState): boolean {
  return state === "ready" || state === "blocked";
}

/** Whether an entry in this state is due, and no worker has it or is about to get it. */
export function isDue(state: EntryState): boolean {
  return isReadyOrBlocked(state) || state === "withheld";
}

export function priorityOf({ traits }: Entry): number {
  return traits?.priority ?? 0;
}

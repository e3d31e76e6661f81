/** Divides one node's memory for waiting jobs among its fair queues, each of which would otherwise read its whole backlog. Pure. */
import { QUEUE_LOOKAHEAD, QUEUE_RECEIVE_MAX } from "../../../wire/queue-settings.ts";

/** The rest of the node's budget for entries stays free for the jobs that become due. */
const BACKLOG_SHARE = 0.9;
/**
 * A queue that is flooded after others have used the budget up may still read `QUEUE_LOOKAHEAD` jobs. Dozens of those would exhaust the
 * memory, so once the total is this far beyond the budget, a queue reads only as much as its workers need.
 */
const OVERDRAFT_SHARE = 1.2;
/** The queues' caches of records together get this much for each entry of the budget, which is about a tenth of what the entries take. */
const CACHE_BYTES_PER_ENTRY = 50;

/** A fair queue, which is told when it may be able to read on. */
export interface BudgetUser {
  react(): void;
}

export interface BudgetUse {
  /** In entries. */
  readonly size: number;
  /** Whether the queue knows of jobs that it has not read. */
  readonly isBehind: boolean;
}

export class FairBudget {
  readonly #sizeMax: number;
  readonly #uses = new Map<BudgetUser, BudgetUse>();
  #usedSize = 0;
  #behindCount = 0;
  #loadCount = 0;

  constructor(private readonly entriesMax: number) {
    this.#sizeMax = entriesMax * BACKLOG_SHARE;
  }

  /**
   * How many bytes of records a queue may cache. A flooded queue reads far ahead of its workers, so its cache is always full. The queues
   * that are behind therefore share one size.
   */
  get cacheBytesEach(): number {
    return (this.entriesMax * CACHE_BYTES_PER_ENTRY) / Math.max(1, this.#behindCount);
  }

  setUse(queue: BudgetUser, use: BudgetUse): void {
    this.#count(this.#uses.get(queue), -1);
    this.#uses.set(queue, use);
    this.#count(use, 1);
  }

  remove(queue: BudgetUser): void {
    this.#count(this.#uses.get(queue), -1);
    this.#uses.delete(queue);
  }

  /**
   * Whether the queue may read more. One that is alone may use the whole budget. Once others are behind too, it reads on only while it has
   * less than an equal share, so they get the room that its workers make.
   */
  hasRoom(queue: BudgetUser): boolean {
    const { size = 0, isBehind = false } = this.#uses.get(queue) ?? {};
    const sharerCount = this.#behindCount + (isBehind ? 0 : 1);
    return this.#loadCount === 0 && this.#usedSize < this.#sizeMax && size < this.#sizeMax / sharerCount;
  }

  /** The waiting jobs that each queue may read, although it has no room. */
  get minimum(): number {
    return this.allowsOverdraft ? QUEUE_LOOKAHEAD : QUEUE_RECEIVE_MAX;
  }

  get allowsOverdraft(): boolean {
    return this.#usedSize < this.entriesMax * OVERDRAFT_SHARE;
  }

  get hasRoomForDueJobs(): boolean {
    return this.#usedSize < this.entriesMax;
  }

  /**
   * Gives no room while a queue is loaded that may have a large part of the budget. A queue loads all the jobs that it has read, so the
   * others must not take its part meanwhile, or each restart would add to the total.
   */
  async duringLoad<Result>(load: () => Promise<Result>): Promise<Result> {
    this.#loadCount += 1;
    try {
      return await load();
    } finally {
      this.#loadCount -= 1;
      if (this.#loadCount === 0) for (const queue of this.#uses.keys()) queue.react();
    }
  }

  #count(use: BudgetUse | undefined, sign: 1 | -1): void {
    this.#usedSize += sign * (use?.size ?? 0);
    if (use?.isBehind === true) this.#behindCount += sign;
  }
}

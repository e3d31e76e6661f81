/**
 * Keeps track of the takers of an ordered queue. A taker is a job that waits with `job.next` for the next job of its key, which is then
 * called a message. Nothing here is stored, because the wait is in the entry's traits.
 *
 * The message is the entry behind the taker, with one exception. A redriven or rerun job joins the end of its key's chain, and is never taken.
 * If the taker has never died, such a job ran before it, and so is older than all its messages. The taker then passes over it.
 *
 * `EntryTable` wakes a taker when its message is due, and `core/intake/message-finder.ts` sees to it that the message gets an entry.
 */
import { waitsForNext } from "../../../../wire/jobs.ts";
import type { Entry } from "./entry.ts";

export function isTaker({ keyHash, state, traits }: Entry): boolean {
  return keyHash !== 0 && waitsForNext(traits?.wait) && state !== "dead" && state !== "settled";
}

export class Takers {
  /** The takers that have begun to lack a message, and for which the backlog has not been searched since. */
  readonly unsearched = new Set<Entry>();
  /**
   * The takers whose workers have an offer, and have not declined it. Nothing would wake such a job again, so its next snooze ends at once.
   * Unlike `isWoken`, this is not stored, because that would cost each offer a write.
   */
  readonly withOffer = new WeakSet<Entry>();
  #count = 0;
  readonly #wokenLeased: Entry[] = [];

  constructor(private readonly isSource: (streamId: number) => boolean) {}

  get count(): number {
    return this.#count;
  }

  /** Whether the entry is that of a job that has been redriven or rerun. */
  hasDied({ streamId, traits }: Entry): boolean {
    return traits?.firstOrigin !== undefined || !this.isSource(streamId);
  }

  /** Returns the only entry that the taker may take next. */
  messageOf(taker: Entry): Entry | null {
    let message = taker.next;
    if (this.hasDied(taker)) return message;
    while (message !== null && this.hasDied(message)) message = message.next;
    return message;
  }

  /** Returns the taker whose message the entry is. */
  takerOf(message: Entry): Entry | null {
    const { previous } = message;
    if (this.#count === 0 || previous === null) return null;
    if (this.hasDied(message)) return isTaker(previous) && this.hasDied(previous) ? previous : null;
    return this.takerAfter(previous);
  }

  /** Returns the taker whose message would be a new job directly behind this entry. */
  takerAfter(entry: Entry): Entry | null {
    let first = entry;
    while (first.previous !== null && this.hasDied(first)) first = first.previous;
    return isTaker(first) && (first === entry || !this.hasDied(first)) ? first : null;
  }

  /** Whether the entry is a taker whose message, if there is one, has not been ingested. */
  lacksMessage(entry: Entry): boolean {
    return isTaker(entry) && this.messageOf(entry) === null;
  }

  /** Call it after any change that may have made the entry a taker, or ended that. */
  noteChange(entry: Entry, wasTaker: boolean): void {
    if (isTaker(entry) === wasTaker) return;
    this.#count += wasTaker ? -1 : 1;
    if (wasTaker) this.unsearched.delete(entry);
    else if (this.messageOf(entry) === null) this.unsearched.add(entry);
  }

  get hasWokenLeased(): boolean {
    return this.#wokenLeased.length > 0;
  }

  noteLeasedWoken(taker: Entry): void {
    this.#wokenLeased.push(taker);
  }

  /** Returns the leased takers that have been woken since the last call. Their workers may be listening. */
  takeWokenLeased(): Entry[] {
    return this.#wokenLeased.splice(0);
  }
}

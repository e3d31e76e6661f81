/**
 * Keeps track of the takers of an ordered queue. A taker is a job that waits with `job.next` for the next job of its key, which is then
 * called a message. Nothing here is stored, because the wait is in the entry's traits.
 *
 * `EntryTable` wakes a taker when the entry behind it is due, and `core/intake/message-finder.ts` sees to it that the message gets an entry.
 */
import { waitsForNext } from "../../../../wire/jobs.ts";
import type { Entry } from "./entry.ts";

export function isTaker({ keyHash, state, traits }: Entry): boolean {
  return keyHash !== 0 && waitsForNext(traits?.wait) && state !== "dead" && state !== "settled";
}

/** Whether the entry is a taker whose message, if there is one, has not been ingested. */
export function lacksMessage(entry: Entry): boolean {
  return entry.next === null && isTaker(entry);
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

  get count(): number {
    return this.#count;
  }

  /** Call it after any change that may have made the entry a taker, or ended that. */
  noteChange(entry: Entry, wasTaker: boolean): void {
    if (isTaker(entry) === wasTaker) return;
    this.#count += wasTaker ? -1 : 1;
    if (wasTaker) this.unsearched.delete(entry);
    else if (entry.next === null) this.unsearched.add(entry);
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

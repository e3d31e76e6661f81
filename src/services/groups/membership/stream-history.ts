/**
 * What a group remembers of its streams, so that one token cannot take a right from another by adding a stream (`token-guard.ts`):
 * - Its original streams are those that it had when it first admitted a token that lacked one of them. They tell whose group it is.
 * - An earlier subscription is all that its members read before one of them added a stream. A token that covers one could join then, and
 *   so may join again.
 *
 * Changes are stored with the group's next record.
 */
import type { GroupRecord } from "../core/record-format.ts";

/** Beyond this many, the oldest are dropped. */
const EARLIER_SUBSCRIPTIONS_MAX = 8;

export class StreamHistory {
  #original: readonly string[] = [];
  #earlier: readonly (readonly string[])[] = [];
  /** What the members subscribe to, or the last ones did. */
  #latest: ReadonlySet<string> = new Set();
  #unsaved: GroupRecord = {};

  /** Empty until the group admits a token that lacks one of its streams. */
  get originalStreams(): readonly string[] {
    return this.#original;
  }

  /** The earlier subscriptions, and the latest. */
  subscriptions(): (readonly string[])[] {
    return [...this.#earlier, [...this.#latest]].filter((names) => names.length > 0);
  }

  apply({ originalStreams, earlierSubscriptions }: GroupRecord): void {
    this.#original = originalStreams ?? this.#original;
    this.#earlier = earlierSubscriptions ?? this.#earlier;
  }

  /** Returns false if they are the same as before. */
  setOriginalStreams(originalStreams: readonly string[]): boolean {
    if (Bun.deepEquals(originalStreams, this.#original)) return false;
    this.#change({ originalStreams });
    return true;
  }

  /** Takes the names that the members subscribe to now. */
  follow(subscribed: ReadonlySet<string>): void {
    if (subscribed.size === 0) return;
    const before = this.#latest;
    this.#latest = subscribed;
    if (before.size === 0 || subscribed.isSubsetOf(before)) return;
    // A token that covers `before` also covers any part of it.
    if (this.#earlier.some((names) => names.every((name) => before.has(name)))) return;
    this.#change({ earlierSubscriptions: [...this.#earlier, [...before]].slice(-EARLIER_SUBSCRIPTIONS_MAX) });
  }

  /** These streams are no longer the group's, so they give no token a right to it. */
  forget(forgotten: ReadonlySet<string>): void {
    this.#latest = this.#latest.difference(forgotten);
    this.setOriginalStreams(this.#original.filter((name) => !forgotten.has(name)));
    const kept = this.#earlier.filter((names) => !names.some((name) => forgotten.has(name)));
    if (kept.length < this.#earlier.length) this.#change({ earlierSubscriptions: kept });
  }

  /** Returns the record with the changes that are not stored yet. The caller must write it. */
  addChangesTo(record: GroupRecord): GroupRecord {
    const unsaved = this.#unsaved;
    this.#unsaved = {};
    return { ...record, ...unsaved };
  }

  snapshot(): GroupRecord {
    return {
      ...(this.#original.length > 0 && { originalStreams: this.#original }),
      ...(this.#earlier.length > 0 && { earlierSubscriptions: this.#earlier }),
    };
  }

  #change(change: GroupRecord): void {
    this.apply(change);
    this.#unsaved = { ...this.#unsaved, ...change };
  }
}

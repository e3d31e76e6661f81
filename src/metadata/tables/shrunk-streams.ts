/**
 * Collects the streams that need fewer records after a log row: those that the row deletes, expires, trims, cleans or exports, their
 * bases, and ancestors whose records only they still needed. Merging learns about dead bytes from here, because a removed fork no longer
 * identifies its source.
 *
 * The set is derived from the row, is never stored and is not part of the state hash. Each change walks up the chain of sources
 * until it reaches one that still needs the records itself.
 */
import type { StreamEntry } from "../state/entries.ts";
import { firstNeededOffset } from "../state/file-export.ts";
import { needsOwnRecords } from "../state/final-export.ts";

export class ShrunkStreams {
  readonly #ids = new Set<number>();

  /** The streams affected by the current row. */
  get ids(): ReadonlySet<number> {
    return this.#ids;
  }

  /** Call at the start of each row. */
  clear(): void {
    this.#ids.clear();
  }

  /** Records a change; `after` is null if the stream is being removed. Call while its sources are still in the state. */
  note(before: StreamEntry, after: StreamEntry | null, streamById: (streamId: number) => StreamEntry | null): void {
    // Such a stream retains records only for its forks, so it was already recorded when they shrank or were removed.
    if (!needsOwnRecords(before)) return;
    const isDropped = after === null || !needsOwnRecords(after);
    if (!isDropped && firstNeededOffset(after) === firstNeededOffset(before) && after.base?.streamId === before.base?.streamId) return;
    if (before.base !== undefined) this.#ids.add(before.base.streamId);
    this.#ids.add(before.streamId);
    for (let reader = before; reader.fork !== null; ) {
      const source = streamById(reader.fork.sourceId);
      // A source with an equal or lower trim point still needs these records itself, including those it inherits.
      if (source === null || (needsOwnRecords(source) && firstNeededOffset(source) <= firstNeededOffset(before))) return;
      this.#ids.add(source.streamId);
      reader = source;
    }
  }
}

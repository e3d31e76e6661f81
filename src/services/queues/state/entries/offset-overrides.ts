/**
 * A user can cancel or retry a job that the queue has not read yet, or a single dead letter. Such a record has no entry to change, so it
 * gets a *mark*. The queue obeys the mark when its cursor reaches the record, and then drops the mark. Pure.
 */
import { PicoError } from "../../../../lib/errors.ts";
import type { Mark, MarkRow } from "../format/record.ts";

/** The most marks in one stream. */
export const MARKS_MAX = 100_000;

export class Marks {
  readonly #byStream = new Map<number, Map<number, Mark>>();
  readonly #changed: MarkRow[] = [];

  of(streamId: number): ReadonlyMap<number, Mark> | undefined {
    return this.#byStream.get(streamId);
  }

  isFull(streamId: number): boolean {
    return (this.of(streamId)?.size ?? 0) >= MARKS_MAX;
  }

  /** Throws `conflict` if the stream has no room for another mark. Call it before changing anything else about the job. */
  requireRoom(streamId: number): void {
    if (!this.isFull(streamId)) return;
    const problem = `${MARKS_MAX} jobs of the backlog or dead letters have been changed singly, which is the limit`;
    throw new PicoError("conflict", `${problem}; let the workers catch up, or purge or redrive them all`);
  }

  put(row: MarkRow): void {
    const { streamId, offset, mark } = row;
    const marks = this.#byStream.get(streamId) ?? new Map<number, Mark>();
    if (mark !== null) this.#byStream.set(streamId, marks.set(offset, mark));
    else if (marks.delete(offset) && marks.size === 0) this.#byStream.delete(streamId);
    this.#changed.push(row);
  }

  clear(streamId: number, from: number, to: number): void {
    for (const offset of this.of(streamId)?.keys() ?? []) if (offset >= from && offset < to) this.put({ streamId, offset, mark: null });
  }

  /** Counts the offsets in `[from, to)` that are not skipped. */
  countLeft(streamId: number, from: number, to: number): number {
    let count = Math.max(0, to - from);
    for (const [offset, mark] of this.of(streamId) ?? []) if (mark === "skip" && offset >= from && offset < to) count -= 1;
    return count;
  }

  /** Returns the offsets in `[from, to)` that are not skipped, as runs of consecutive ones. */
  runsLeft(streamId: number, from: number, to: number): { readonly offset: number; readonly count: number }[] {
    const marks = [...(this.of(streamId) ?? [])];
    const skipped = marks.filter(([offset, mark]) => mark === "skip" && offset >= from && offset < to).map(([offset]) => offset);
    const runs = [];
    let offset = from;
    for (const stop of [...skipped.sort((left, right) => left - right), to]) {
      if (stop > offset) runs.push({ offset, count: stop - offset });
      offset = stop + 1;
    }
    return runs;
  }

  takeChanged(): MarkRow[] {
    return this.#changed.splice(0);
  }

  *all(): Generator<MarkRow> {
    for (const [streamId, marks] of this.#byStream) for (const [offset, mark] of marks) yield { streamId, offset, mark };
  }
}

/**
 * Writes the entries of an `EntryTable`, which are the jobs in a queue's memory, to the queue's records, and loads them from there.
 *
 * A load has two phases. `apply` collects the last stored state of each entry, and drops those that were settled. Then `addLoaded` adds the
 * rest to the table, in the order in which the queue had first read their jobs.
 *
 * A record has two members for entries: `entries` has the new state of those that have changed, and `settled` the offsets of those that
 * have ended. One row covers `count` consecutive offsets. `format/state-table.ts` describes when each method is called.
 */
import { assert } from "../../../../lib/assert.ts";
import type { QueueRecord } from "../format/record.ts";
import { chunksOf, type RecordPart, type StateTable } from "../format/state-table.ts";
import type { AttemptDetails } from "./attempt-details.ts";
import { DeferredRanks } from "./deferred-ranks.ts";
import type { EntryTable } from "./entries.ts";
import { fromEntryRow, type LoadedEntry, toEntryRows, toRanges } from "./entry-rows.ts";
import { inOrderOfIngestion } from "./load-order.ts";

/** A load lets other work run after this many entries. */
const LOAD_SLICE_ENTRIES = 10_000;

/**
 * What a load must know about the streams that the entries point into. Most are part of the queue's source. Any other is a stream of dead
 * letters, whose entries are jobs that were redriven from there.
 */
interface LoadedStreams {
  segmentIdOf(streamId: number): number | null;
  isSource(streamId: number): boolean;
}

export class StoredEntries implements StateTable {
  /** By stream and offset, until `addLoaded`. */
  readonly #loaded = new Map<number, Map<number, LoadedEntry>>();

  #hasAddedLoaded = false;

  constructor(
    private readonly entries: EntryTable,
    /** The last error and the limit of attempts of each entry, which are a table of their own. */
    private readonly details: AttemptDetails,
  ) {}

  /** The entries that a load has read, and not added yet. */
  get loadedCount(): number {
    return this.#loaded.values().reduce((sum, { size }) => sum + size, 0);
  }

  get hasChanges(): boolean {
    return this.entries.changedCount > 0;
  }

  takeChanges(into: RecordPart<"entries" | "settled" | "atMs">, nowMs: number): void {
    const changed = this.entries.takeChanged();
    const unsettled = changed.filter(({ state }) => state !== "settled");
    const settled = changed.filter(({ state }) => state === "settled");
    for (const entry of settled) this.details.delete(entry);
    if (unsettled.length > 0) into.entries = toEntryRows(unsettled);
    if (settled.length > 0) into.settled = toRanges(settled);
    // The rows have times, so store the current time too. A load can then notice if the clock has been set back.
    if (unsettled.length > 0) into.atMs = nowMs;
  }

  *snapshot(nowMs: () => number): Generator<QueueRecord> {
    assert(this.#loaded.size === 0, "a snapshot includes the loaded entries");
    for (const entries of chunksOf(this.entries.all())) {
      // A snapshot has the details in the same record as their entries.
      const details = this.details.rowsOf(entries);
      yield { atMs: nowMs(), entries: toEntryRows(entries), ...(details.length > 0 && { details }) };
    }
    this.entries.noteSnapshotFinished();
  }

  apply({ entries = [], settled = [] }: QueueRecord): void {
    for (const row of entries) {
      const { streamId, offset, count } = row;
      const byOffset = this.#loaded.get(streamId) ?? new Map<number, LoadedEntry>();
      this.#loaded.set(streamId, byOffset);
      for (let at = 0; at < count; at++) byOffset.set(offset + at, fromEntryRow(row, offset + at));
    }
    for (const { streamId, offset, count } of settled) {
      for (let at = 0; at < count; at++) this.#loaded.get(streamId)?.delete(offset + at);
    }
  }

  /** Adds the collected entries to the table. Millions take seconds, so it yields wherever the caller should let other work run. */
  *addLoaded(streams: LoadedStreams, nowMs: number): Generator<void> {
    if (this.#hasAddedLoaded) return;
    this.#hasAddedLoaded = true;
    const { deferred } = this.entries;
    let handledCount = 0;
    const fromSource: LoadedEntry[] = [];
    const redriven: LoadedEntry[] = [];
    // Each key's jobs must be added oldest first. When a segment of a topic splits, a key's older jobs stay in the old segment, which has a
    // lower id than the two new ones. So go through the streams in the order of their segment ids, and through each stream in the order of
    // its offsets. A deleted stream has no segment id, and goes first.
    const segmentIdOf = (streamId: number): number => streams.segmentIdOf(streamId) ?? 0;
    const compareStreams = (left: number, right: number): number => segmentIdOf(left) - segmentIdOf(right) || left - right;
    for (const [streamId, byOffset] of [...this.#loaded].sort(([left], [right]) => compareStreams(left, right))) {
      for (const loaded of [...byOffset.values()].sort((left, right) => left.entry.offset - right.entry.offset)) {
        this.details.attachLoaded(loaded.entry);
        // If a part of the WAL was lost, a job may seem to be both. Its entry knows more.
        deferred.remove(streamId, loaded.entry.offset);
        (streams.isSource(streamId) ? fromSource : redriven).push(loaded);
        if (++handledCount % LOAD_SLICE_ENTRIES === 0) yield;
      }
    }
    this.#loaded.clear();
    const ordered = inOrderOfIngestion(fromSource, redriven);
    let ranks: DeferredRanks | null = null;
    if (deferred.size > 0) {
      const undelivered = ordered.map(({ entry }) => entry).filter(({ leaseId }) => leaseId === 0);
      const isSource = (streamId: number): boolean => streams.isSource(streamId);
      ranks = new DeferredRanks(deferred, undelivered, { isSource, compareStreams }, () => this.entries.takeRank());
    }
    for (const { entry, kind } of ordered) {
      // An entry that has been delivered goes before all deferred jobs.
      if (ranks !== null && entry.leaseId === 0) {
        for (const _ of ranks.rankBefore(entry)) if (++handledCount % LOAD_SLICE_ENTRIES === 0) yield;
      }
      this.entries.add(entry, kind, nowMs);
      if (++handledCount % LOAD_SLICE_ENTRIES === 0) yield;
    }
    for (const _ of ranks?.rankRest() ?? []) if (++handledCount % LOAD_SLICE_ENTRIES === 0) yield;
  }

  finishLoad(): void {
    this.entries.finishLoad();
    // Adding the entries has listed them as changed, although they are stored already. Discard that list.
    this.entries.takeChanged();
  }
}

/** Writes the entries of an `EntryTable` to the queue's records, and loads them from there. Pure. */
import { assert } from "../../../../lib/assert.ts";
import type { QueueRecord } from "../format/record.ts";
import { chunksOf, type RecordPart, type StateTable } from "../format/state-table.ts";
import type { AttemptDetails } from "./attempt-details.ts";
import type { EntryTable } from "./entries.ts";
import { fromEntryRow, type LoadedEntry, toEntryRows, toRanges } from "./entry-rows.ts";
import { inOrderOfIngestion } from "./load-order.ts";

/** A load lets other work run after this many entries. */
const LOAD_SLICE_ENTRIES = 10_000;

interface LoadedStreams {
  segmentIdOf(streamId: number): number | null;
  isSource(streamId: number): boolean;
}

export class StoredEntries implements StateTable {
  /** By stream and offset, until `addLoaded`. */
  readonly #loaded = new Map<number, Map<number, LoadedEntry>>();

  constructor(
    private readonly entries: EntryTable,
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
    if (unsettled.length > 0) into.atMs = nowMs;
  }

  *snapshot(nowMs: () => number): Generator<QueueRecord> {
    assert(this.#loaded.size === 0, "a snapshot includes the loaded entries");
    for (const entries of chunksOf(this.entries.all())) {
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

  /** `QueueState.addLoadedEntries` explains this. */
  *addLoaded(streams: LoadedStreams, nowMs: number): Generator<void> {
    let steps = 0;
    const fromSource: LoadedEntry[] = [];
    const redriven: LoadedEntry[] = [];
    // After a topic's segment has split, a key's older jobs are in the parent, which has a lower id than its children.
    const depthOf = (streamId: number): number => streams.segmentIdOf(streamId) ?? 0;
    for (const [streamId, byOffset] of [...this.#loaded].sort(([left], [right]) => depthOf(left) - depthOf(right))) {
      for (const loaded of [...byOffset.values()].sort((left, right) => left.entry.offset - right.entry.offset)) {
        this.details.attachLoaded(loaded.entry);
        (streams.isSource(streamId) ? fromSource : redriven).push(loaded);
        if (++steps % LOAD_SLICE_ENTRIES === 0) yield;
      }
    }
    this.#loaded.clear();
    for (const { entry, kind } of inOrderOfIngestion(fromSource, redriven)) {
      this.entries.add(entry, kind, nowMs);
      if (++steps % LOAD_SLICE_ENTRIES === 0) yield;
    }
  }

  finishLoad(): void {
    this.entries.finishLoad();
    // Adding the entries has marked them as changed, although they are stored already.
    this.entries.takeChanged();
  }
}

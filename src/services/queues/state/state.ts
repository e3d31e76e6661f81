/**
 * What a queue stores, and its conversion to and from records. Pure.
 *
 * For each stream there is a cursor, which is the first offset that the queue has not taken. A message below the cursor is either an
 * entry, or a bit in a delayed block, or settled. So a backlog costs nothing, and a message that is stuck costs one entry.
 */

import { assert } from "../../../lib/assert.ts";
import { countOf, DelayedBlocks, offsetsOf, storedBlock } from "./delayed-blocks.ts";
import { Details } from "./details.ts";
import { Entry, EntryTable } from "./entries.ts";
import { Marks } from "./marks.ts";
import { MessageIds } from "./message-ids.ts";
import { Originals } from "./originals.ts";
import {
  type QueueConfig,
  type QueueRecord,
  STORED_DEAD,
  STORED_LEASED,
  STORED_WAITING,
  type StoredCursor,
  type StoredDetails,
  type StoredEntries,
  type StoredRange,
  type Totals,
} from "./record-format.ts";
import { ScheduleTable } from "./schedule-table.ts";

/** The rows in one record of a snapshot. */
const SNAPSHOT_ROWS = 10_000;
const KINDS = { [STORED_WAITING]: "waiting", [STORED_LEASED]: "leased", [STORED_DEAD]: "dead" } as const;

export interface Cursor {
  readonly position: number;
  /** Null for the source. A stream of dead letters is read only up to here. */
  readonly end: number | null;
}

/** A message that is about to become a dead letter counts as settled. */
export type MessageStatus = "waiting" | "leased" | "settled";

export class QueueState {
  readonly schedules = new ScheduleTable();
  readonly entries = new EntryTable();
  readonly blocks = new DelayedBlocks();
  readonly ids = new MessageIds();
  readonly marks = new Marks();
  readonly details = new Details();
  readonly originals = new Originals(this.ids);
  /** False while an older node may have to read the records. Until then, details and originals are only in memory. */
  canStoreVersion2 = false;
  readonly #cursors = new Map<number, Cursor>();
  readonly #movedCursors = new Set<number>();
  #config: QueueConfig | null = null;
  #totals: Totals = { dead: 0, lost: 0, lastBatch: 0 };
  #pending: Pick<QueueRecord, "config" | "totals"> = {};
  /** The stored entries by stream and offset, until `finishLoad`. */
  readonly #loaded = new Map<number, Map<number, StoredEntries>>();
  readonly #loadedDetails = new Map<string, StoredDetails>();

  get isWaitingForVersion2(): boolean {
    return !this.canStoreVersion2 && (this.details.hasChanges || this.originals.hasChanges);
  }

  get config(): QueueConfig {
    assert(this.#config !== null, "the first record of a queue has its settings");
    return this.#config;
  }

  get totals(): Totals {
    return this.#totals;
  }

  get cursors(): ReadonlyMap<number, Cursor> {
    return this.#cursors;
  }

  /** About the number of rows that `takeChange` would return. */
  get changedCount(): number {
    return this.entries.changedCount + this.blocks.changedCount;
  }

  configure(config: QueueConfig): void {
    this.#config = config;
    this.#pending = { ...this.#pending, config };
  }

  setTotals(totals: Partial<Totals>): void {
    this.#totals = { ...this.#totals, ...totals };
    this.#pending = { ...this.#pending, totals: this.#totals };
  }

  noteLost(count: number): void {
    if (count > 0) this.setTotals({ lost: this.#totals.lost + count });
  }

  moveCursor(streamId: number, position: number, end: number | null = this.#cursors.get(streamId)?.end ?? null): void {
    this.#cursors.set(streamId, { position, end });
    this.marks.clear(streamId, 0, position);
    this.#movedCursors.add(streamId);
  }

  /** Removes the stream's messages for which `isDiscarded` returns true, and returns their number. */
  discard(streamId: number, isDiscarded: (offset: number, entry: Entry | null) => boolean): number {
    let count = 0;
    for (const entry of this.entries.of(streamId)) {
      if (!isDiscarded(entry.offset, entry)) continue;
      this.entries.remove(entry);
      count += 1;
    }
    for (const block of this.blocks.of(streamId)) {
      const isKept = (offset: number) => !isDiscarded(offset, null);
      if (!offsetsOf(block).every(isKept)) count += this.blocks.retain(block, isKept);
    }
    return count;
  }

  /** Forgets a stream that no longer exists. */
  drop(streamId: number): void {
    this.noteLost(this.discard(streamId, () => true));
    this.#cursors.delete(streamId);
    this.marks.clear(streamId, 0, Number.POSITIVE_INFINITY);
    this.#movedCursors.add(streamId);
  }

  statusOf(streamId: number, offset: number): MessageStatus {
    const isAhead = offset >= (this.#cursors.get(streamId)?.position ?? 0) && this.marks.of(streamId)?.get(offset) !== "skip";
    if (isAhead || this.blocks.find(streamId, offset) !== undefined) return "waiting";
    const state = this.entries.find(streamId, offset)?.state;
    if (state === undefined || state === "dead") return "settled";
    return state === "leased" || state === "reserved" ? "leased" : "waiting";
  }

  /** Returns the lowest offset of the stream that is not settled. */
  floorOf(streamId: number): number {
    let floor = this.#cursors.get(streamId)?.position ?? 0;
    for (const { offset } of this.entries.of(streamId)) floor = Math.min(floor, offset);
    for (const block of this.blocks.of(streamId)) if (block.base < floor) floor = Math.min(floor, ...offsetsOf(block));
    return floor;
  }

  /** Counts the messages below the cursors. A block that is due counts as ready. */
  count(nowMs: number): { readonly ready: number; readonly leased: number; readonly delayed: number; readonly oldestAgeMs: number } {
    const { counts } = this.entries;
    let ready = counts.ready + counts.blocked + counts.reserved;
    let { delayed } = counts;
    let oldestMs = nowMs;
    for (const { state, sinceMs } of this.entries.all()) if (state !== "dead") oldestMs = Math.min(oldestMs, sinceMs);
    for (const block of this.blocks.all()) {
      if (block.dueAtMs <= nowMs) ready += countOf(block);
      else delayed += countOf(block);
      oldestMs = Math.min(oldestMs, block.dueAtMs);
    }
    return { ready, leased: counts.leased, delayed, oldestAgeMs: nowMs - oldestMs };
  }

  /** Returns a record with everything that has changed since the last call, or null if nothing has. */
  takeChange(): QueueRecord | null {
    const changed = this.entries.takeChanged();
    for (const entry of changed) if (entry.state === "settled") this.details.delete(entry);
    const moved = [...this.#movedCursors];
    const lists = {
      schedules: this.schedules.takeChanged(),
      cursors: this.#storedCursors(moved),
      dropped: moved.filter((streamId) => !this.#cursors.has(streamId)),
      entries: changed.length === 0 ? [] : Array.from(entryRows(changed.filter(({ state }) => state !== "settled"))),
      settled: changed.length === 0 ? [] : rangesOf(changed.filter(({ state }) => state === "settled")),
      blocks: this.blocks.takeChanged(),
      ids: this.ids.takeAdded(),
      marks: this.marks.takeChanged(),
      details: this.canStoreVersion2 ? this.details.takeChanged() : [],
      originals: this.canStoreVersion2 && this.originals.hasChanges ? this.originals.takeChanged() : [],
    };
    // Each request calls this several times, and mostly nothing has changed.
    if (Object.keys(this.#pending).length === 0 && Object.values(lists).every(({ length }) => length === 0)) return null;
    const record = { ...this.#pending, ...Object.fromEntries(Object.entries(lists).filter(([, list]) => list.length > 0)) };
    this.#movedCursors.clear();
    this.#pending = {};
    return record;
  }

  /** Take each record directly after `takeChange`. The state may change between two of them. */
  *snapshot(): Generator<QueueRecord> {
    yield { config: this.config, totals: this.#totals, cursors: this.#storedCursors([...this.#cursors.keys()]) };
    for (const entries of chunksOf(this.entries.all())) {
      const details = this.canStoreVersion2 ? this.details.rowsOf(entries) : [];
      yield { entries: [...entryRows(entries)], ...(details.length > 0 && { details }) };
    }
    for (const marks of chunksOf(this.marks.all())) yield { marks };
    for (const blocks of chunksOf(this.blocks.all().map(storedBlock))) yield { blocks };
    for (const ids of chunksOf(this.ids.all())) yield { ids };
    if (this.canStoreVersion2) for (const originals of chunksOf(this.originals.current())) yield { originals };
    for (const schedules of this.schedules.snapshot()) yield { schedules };
  }

  #storedCursors(streamIds: readonly number[]): StoredCursor[] {
    return streamIds.flatMap((streamId) => {
      const cursor = this.#cursors.get(streamId);
      return cursor === undefined ? [] : [[streamId, cursor.position, cursor.end] as const];
    });
  }

  /** Applies a stored record. Call `finishLoad` after the last one. */
  apply(record: QueueRecord): void {
    this.#config = record.config ?? this.#config;
    for (const change of record.schedules ?? []) this.schedules.apply(change);
    this.#totals = record.totals ?? this.#totals;
    for (const [streamId, position, end] of record.cursors ?? []) this.#cursors.set(streamId, { position, end });
    for (const streamId of record.dropped ?? []) this.#cursors.delete(streamId);
    for (const row of record.entries ?? []) {
      const [streamId, offset, count] = row;
      const rows = this.#loaded.get(streamId) ?? new Map<number, StoredEntries>();
      this.#loaded.set(streamId, rows);
      for (let at = 0; at < count; at++) rows.set(offset + at, row);
    }
    for (const [streamId, offset, count] of record.settled ?? []) {
      for (let at = 0; at < count; at++) this.#loaded.get(streamId)?.delete(offset + at);
      for (let at = 0; at < count && this.#loadedDetails.size > 0; at++) this.#loadedDetails.delete(`${streamId}-${offset + at}`);
    }
    for (const block of record.blocks ?? []) this.blocks.put(block);
    for (const id of record.ids ?? []) this.ids.put(id);
    for (const row of record.originals ?? []) this.originals.put(row);
    for (const mark of record.marks ?? []) this.marks.put(mark);
    for (const row of record.details ?? []) for (const position of row[2]) this.#loadedDetails.set(position.join("-"), row);
  }

  /** `depthOf` orders the streams, so that a parent's messages precede its children's. No lease ends before `leasesUntilMs`. */
  finishLoad(nowMs: number, leasesUntilMs: number, depthOf: (streamId: number) => number): void {
    const delivered: [Entry, StoredEntries][] = [];
    const undelivered: typeof delivered = [];
    for (const [streamId, rows] of [...this.#loaded].sort(([left], [right]) => depthOf(left) - depthOf(right))) {
      for (const [offset, row] of [...rows].sort(([left], [right]) => left - right)) {
        const [, , , kind, attempts, leaseId, dueAtMs, firstReceivedAtMs, sinceMs, keyHash, error] = row;
        const entry = Object.assign(new Entry(streamId, offset, sinceMs, keyHash), { attempts, leaseId, firstReceivedAtMs, error });
        entry.dueAtMs = kind === STORED_LEASED ? Math.max(dueAtMs, leasesUntilMs) : dueAtMs;
        const details = this.#loadedDetails.size === 0 ? undefined : this.#loadedDetails.get(`${streamId}-${offset}`);
        if (details !== undefined) this.details.set(entry, details[0], details[1]);
        (leaseId === 0 ? undelivered : delivered).push([entry, row]);
      }
    }
    for (const [entry, [, , , kind]] of delivered.concat(undelivered)) this.entries.add(entry, KINDS[kind], nowMs);
    this.entries.blockLeasedKeys();
    this.#loaded.clear();
    this.#loadedDetails.clear();
    this.details.takeChanged();
    this.marks.takeChanged();
    this.entries.takeChanged();
    this.blocks.takeChanged();
  }
}

/** Consecutive entries that were sent and received together share a row. */
function* entryRows(entries: Iterable<Entry>): Generator<StoredEntries> {
  let row: StoredEntries | null = null;
  for (const { streamId, offset, state, attempts, leaseId, dueAtMs, firstReceivedAtMs, sinceMs, storedKey, error } of entries) {
    const kind = state === "leased" ? STORED_LEASED : state === "dead" ? STORED_DEAD : STORED_WAITING;
    const next: StoredEntries = [streamId, offset, 1, kind, attempts, leaseId, dueAtMs, firstReceivedAtMs, sinceMs, storedKey, error];
    if (row !== null && continues(row, next)) row[2] += 1;
    else {
      if (row !== null) yield row;
      row = next;
    }
  }
  if (row !== null) yield row;
}

function continues(row: StoredEntries, next: StoredEntries): boolean {
  if (row[0] !== next[0] || row[1] + row[2] !== next[1]) return false;
  for (let field = 3; field < row.length; field++) if (row[field] !== next[field]) return false;
  return true;
}

function rangesOf(entries: Entry[]): StoredRange[] {
  const ranges: StoredRange[] = [];
  for (const { streamId, offset } of entries.sort((left, right) => left.streamId - right.streamId || left.offset - right.offset)) {
    const last = ranges.at(-1);
    if (last !== undefined && last[0] === streamId && last[1] + last[2] === offset) last[2] += 1;
    else ranges.push([streamId, offset, 1]);
  }
  return ranges;
}

function* chunksOf<Row>(rows: Iterable<Row>): Generator<Row[]> {
  let chunk: Row[] = [];
  for (const row of rows) {
    if (chunk.push(row) < SNAPSHOT_ROWS) continue;
    yield chunk;
    chunk = [];
  }
  if (chunk.length > 0) yield chunk;
}

/**
 * An interval index over live data objects. It finds the objects that may hold a range of a stream's offsets, or the stream's
 * latest tail state.
 *
 * Each level is a list sorted by first position, with a running maximum of the last positions. A query binary-searches for the
 * objects that start at or before the end of the range, then scans backwards until no earlier object reaches its start. Level 0
 * objects are wide, so most of them match. In deeper levels the objects of a run are narrow and disjoint, so the scan visits
 * about one object per run. Dedicated objects can be far more numerous, so each stream has a list of its own for them.
 */
import { assert } from "../../lib/assert.ts";
import { DEDICATED_LEVEL, type RecordPosition } from "../commands/command.ts";
import type { ObjectEntry } from "../state/entries.ts";

interface Level {
  readonly entries: ObjectEntry[];
  /** `reach[i]` is the highest last position in `entries[0..i]`. Valid only for `i < stale`. */
  readonly reach: RecordPosition[];
  stale: number;
}

export class ObjectIndex {
  readonly #levels = new Map<number, Level>();
  /** By stream id. */
  readonly #dedicated = new Map<number, Level>();

  add(entry: ObjectEntry): void {
    const { first } = summaryOf(entry);
    const { lists, key } = this.#placeOf(entry);
    let level = lists.get(key);
    if (level === undefined) {
      level = { entries: [], reach: [], stale: 0 };
      lists.set(key, level);
    }
    const at = countUpTo(level.entries, first);
    level.entries.splice(at, 0, entry);
    level.stale = Math.min(level.stale, at);
  }

  remove(entry: ObjectEntry): void {
    const { first } = summaryOf(entry);
    const { lists, key } = this.#placeOf(entry);
    const level = lists.get(key);
    assert(level !== undefined, "the level of a live object is indexed");
    let at = countUpTo(level.entries, first) - 1;
    while (at >= 0 && level.entries[at]?.objectId !== entry.objectId) at -= 1;
    assert(at >= 0, "a live object is indexed");
    level.entries.splice(at, 1);
    level.stale = Math.min(level.stale, at);
    if (level.entries.length === 0) lists.delete(key);
  }

  /** Both offsets are inclusive. Sorted by level, lowest first, then by commit, newest first. */
  covering(streamId: number, fromOffset: number, toOffset: number): ObjectEntry[] {
    const from = { streamId, offset: fromOffset };
    const to = { streamId, offset: toOffset };
    const found: ObjectEntry[] = [];
    for (const level of this.#levelsOf(streamId)) {
      refresh(level);
      for (let i = countUpTo(level.entries, to) - 1; i >= 0; i--) {
        const reach = level.reach[i];
        if (reach === undefined || comparePositions(reach, from) < 0) break;
        const entry = level.entries[i];
        if (entry !== undefined && comparePositions(summaryOf(entry).last, from) >= 0) found.push(entry);
      }
    }
    return found.sort(byAge);
  }

  /**
   * Returns the objects that may hold the stream's latest tail state, in the same order as `covering`. An object with a tail
   * state extends at least to the last record that the state covers (`engine/objects/writer.ts`), and the latest state covers
   * every record. An object that ends before another object's position in the stream can therefore be skipped.
   */
  coveringTail(streamId: number): ObjectEntry[] {
    const end = { streamId, offset: Number.MAX_SAFE_INTEGER };
    let highest = 0;
    for (const level of this.#levelsOf(streamId)) {
      refresh(level);
      const at = countUpTo(level.entries, end) - 1;
      const entry = level.entries[at];
      if (entry === undefined) continue;
      for (const position of [summaryOf(entry).first, level.reach[at]]) {
        if (position?.streamId === streamId) highest = Math.max(highest, position.offset);
      }
    }
    // A stream with no records in an object is positioned at its next offset, one past its last record.
    return this.covering(streamId, Math.max(0, highest - 1), end.offset);
  }

  *shared(): Generator<ObjectEntry> {
    for (const level of this.#levels.values()) yield* level.entries;
  }

  dedicatedTo(streamId: number): readonly ObjectEntry[] {
    return this.#dedicated.get(streamId)?.entries ?? [];
  }

  dedicatedStreamIds(): Iterable<number> {
    return this.#dedicated.keys();
  }

  #placeOf(entry: ObjectEntry): { readonly lists: Map<number, Level>; readonly key: number } {
    const { level, first } = summaryOf(entry);
    return level === DEDICATED_LEVEL ? { lists: this.#dedicated, key: first.streamId } : { lists: this.#levels, key: level };
  }

  #levelsOf(streamId: number): Iterable<Level> {
    const dedicated = this.#dedicated.get(streamId);
    return dedicated === undefined ? this.#levels.values() : [...this.#levels.values(), dedicated];
  }
}

export function comparePositions(left: RecordPosition, right: RecordPosition): number {
  return left.streamId - right.streamId || left.offset - right.offset;
}

function byAge(left: ObjectEntry, right: ObjectEntry): number {
  const level = summaryOf(left).level - summaryOf(right).level;
  return level || (right.liveIndex ?? 0) - (left.liveIndex ?? 0) || right.objectId - left.objectId;
}

function summaryOf(entry: ObjectEntry) {
  assert(entry.summary !== null, "a live object has a summary");
  return entry.summary;
}

/** Counts the entries that start at or before `position`. */
function countUpTo(entries: readonly ObjectEntry[], position: RecordPosition): number {
  let low = 0;
  let high = entries.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    const entry = entries[middle];
    if (entry !== undefined && comparePositions(summaryOf(entry).first, position) <= 0) low = middle + 1;
    else high = middle;
  }
  return low;
}

function refresh(level: Level): void {
  let highest = level.stale > 0 ? level.reach[level.stale - 1] : undefined;
  level.reach.length = level.entries.length;
  for (let i = level.stale; i < level.entries.length; i++) {
    const entry = level.entries[i];
    if (entry === undefined) continue;
    const { last } = summaryOf(entry);
    if (highest === undefined || comparePositions(last, highest) > 0) highest = last;
    level.reach[i] = highest;
  }
  level.stale = level.entries.length;
}

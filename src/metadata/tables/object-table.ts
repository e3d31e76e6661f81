/**
 * The data objects of the metadata state, by id and by state.
 *
 * Invariant: an object has one state, and `live` indexes exactly the live ones.
 */
import { assert } from "../../lib/assert.ts";
import type { ObjectEntry } from "../state/entries.ts";
import { ObjectCounts } from "./object-counts.ts";
import { ObjectIndex } from "./object-index.ts";

export class ObjectTable {
  readonly live = new ObjectIndex();
  readonly counts = new ObjectCounts();
  readonly #objects = new Map<number, ObjectEntry>();
  readonly #preparedIds = new Set<number>();

  byId(objectId: number): ObjectEntry | null {
    return this.#objects.get(objectId) ?? null;
  }

  all(): Iterable<ObjectEntry> {
    return this.#objects.values();
  }

  prepared(): Iterable<ObjectEntry> {
    return this.#entriesOf(this.#preparedIds);
  }

  destroyed(): Iterable<ObjectEntry> {
    return this.#entriesOf(this.counts.destroyedIds());
  }

  put(entry: ObjectEntry): void {
    const before = this.byId(entry.objectId);
    this.counts.change(before, entry);
    if (before?.state === "live") this.live.remove(before);
    if (before?.state === "prepared") this.#preparedIds.delete(entry.objectId);
    this.#objects.set(entry.objectId, entry);
    if (entry.state === "live") this.live.add(entry);
    if (entry.state === "prepared") this.#preparedIds.add(entry.objectId);
  }

  /** Removes a destroyed object. */
  remove(objectId: number): void {
    this.counts.change(this.byId(objectId), null);
    this.#objects.delete(objectId);
  }

  *#entriesOf(objectIds: Iterable<number>): Generator<ObjectEntry> {
    for (const objectId of objectIds) {
      const entry = this.byId(objectId);
      assert(entry !== null, "an indexed object is known");
      yield entry;
    }
  }
}

/** Incrementally maintained counts of data objects, by state and level. */
import type { ObjectEntry } from "../state/entries.ts";
import type { LevelCounts, ObjectStats } from "../state/view.ts";

export class ObjectCounts {
  readonly #levels = new Map<number, LevelCounts>();
  #prepared = 0;
  /** Object id → index of the command that destroyed it, in ascending order of that index. */
  #destroyed = new Map<number, number>();

  /** Records a change. `before` is null for a new object, and `after` is null for a removed one. */
  change(before: ObjectEntry | null, after: ObjectEntry | null): void {
    this.#count(before, -1);
    this.#count(after, 1);
  }

  /** Restores the order after a snapshot load, which delivers entries in any order. */
  loaded(): void {
    this.#destroyed = new Map([...this.#destroyed].sort(([, left], [, right]) => left - right));
  }

  /** Returns the ids in order of destruction, oldest first. */
  destroyedIds(): Iterable<number> {
    return this.#destroyed.keys();
  }

  stats(): ObjectStats {
    const [oldest] = this.#destroyed.values();
    return {
      levels: [...this.#levels.values()].sort((left, right) => left.level - right.level),
      prepared: this.#prepared,
      destroyed: this.#destroyed.size,
      oldestDestroyedIndex: oldest ?? null,
    };
  }

  #count(entry: ObjectEntry | null, by: 1 | -1): void {
    if (entry === null) return;
    if (entry.state === "prepared") this.#prepared += by;
    else if (entry.state === "live") this.#countLevel(entry, by);
    else if (by < 0) this.#destroyed.delete(entry.objectId);
    else this.#destroyed.set(entry.objectId, entry.destroyedIndex ?? 0);
  }

  #countLevel({ summary }: ObjectEntry, by: 1 | -1): void {
    if (summary === null) return;
    const { level, sizeBytes } = summary;
    const before = this.#levels.get(level);
    const objects = (before?.objects ?? 0) + by;
    if (objects === 0) this.#levels.delete(level);
    else this.#levels.set(level, { level, objects, bytes: (before?.bytes ?? 0) + by * sizeBytes });
  }
}

/**
 * An entry's *details* are its last error, and the limit of attempts that its sender has set. Most entries have neither, so they are kept
 * here. A million jobs can fail with one text, so entries with equal details share them, in memory and in a record. Pure.
 */
import type { Entry } from "./entry.ts";
import type { DetailsRow } from "./record.ts";

/** Once the distinct errors have this many characters, new ones are shortened. At twice as many, they are not kept. */
const CHARACTERS_MAX = 1_000_000;
const SHORT_CHARACTERS = 100;
const NOT_KEPT = "the error was not kept, because too many different ones are waiting";

interface Shared {
  readonly key: string;
  readonly error: string | null;
  readonly attemptsMax: number | null;
  /** The number of entries that have these details. */
  users: number;
}

export class Details {
  readonly #byEntry = new Map<Entry, Shared>();
  readonly #byKey = new Map<string, Shared>();
  readonly #changed = new Set<Entry>();
  #characters = 0;

  get hasChanges(): boolean {
    return this.#changed.size > 0;
  }

  of(entry: Entry): Pick<Shared, "error" | "attemptsMax"> | undefined {
    return this.#byEntry.get(entry);
  }

  noteError(entry: Entry, error: string): void {
    const attemptsMax = this.of(entry)?.attemptsMax ?? null;
    const fits = this.#characters < CHARACTERS_MAX || this.#byKey.has(`${attemptsMax} ${error}`);
    const short = this.#characters < 2 * CHARACTERS_MAX ? error.slice(0, SHORT_CHARACTERS).toWellFormed() : NOT_KEPT;
    this.set(entry, fits ? error : short, attemptsMax);
  }

  set(entry: Entry, error: string | null, attemptsMax: number | null): void {
    const key = `${attemptsMax} ${error ?? ""}`;
    if (this.#byEntry.get(entry)?.key === key) return;
    this.delete(entry);
    const shared = this.#byKey.get(key) ?? { key, error, attemptsMax, users: 0 };
    if (shared.users === 0) this.#characters += key.length;
    shared.users += 1;
    this.#byKey.set(key, shared);
    this.#byEntry.set(entry, shared);
    this.#changed.add(entry);
  }

  delete(entry: Entry): void {
    const shared = this.#byEntry.get(entry);
    if (shared === undefined) return;
    this.#byEntry.delete(entry);
    this.#changed.delete(entry);
    shared.users -= 1;
    if (shared.users > 0) return;
    this.#byKey.delete(shared.key);
    this.#characters -= shared.key.length;
  }

  takeChanged(): DetailsRow[] {
    const rows = this.hasChanges ? this.rowsOf(this.#changed) : [];
    if (rows.length > 0) this.#changed.clear();
    return rows;
  }

  rowsOf(entries: Iterable<Entry>): DetailsRow[] {
    const rows: DetailsRow[] = [];
    for (const [shared, group] of Map.groupBy(entries, (entry) => this.#byEntry.get(entry))) {
      if (shared !== undefined) rows.push({ error: shared.error, attemptsMax: shared.attemptsMax, entries: group });
    }
    return rows;
  }
}

/**
 * Notices a row that scans keep finding, and that the load after each does not return as scanned. Once is ordinary, because the application
 * may delete or edit a row at any time. If it goes on, the row is never sent although every round succeeds.
 */
import type { ScannedRow } from "../../io/sql/outbox/outbox-database.ts";
import type { Clock } from "../../lib/clock.ts";
import type { OutboxProblem } from "./outbox-status.ts";

const MISSES_MIN = 3;
const REMEDY = "check that no two rows have the same id, and that the indexes are intact; pico doctor checks the table's definition";

interface Misses {
  readonly count: number;
  readonly sinceMs: number;
}

export class UnloadedRows {
  /** By id. It has only rows of the last scan. */
  readonly #misses = new Map<string, Misses>();

  constructor(private readonly clock: Clock) {}

  get problem(): OutboxProblem | null {
    for (const [id, { count, sinceMs }] of this.#misses) {
      if (count < MISSES_MIN) continue;
      return { message: `row ${id} of pico_outbox waits, but cannot be read by its id; ${REMEDY}`, remedy: REMEDY, sinceMs };
    }
    return null;
  }

  noteScan(rows: readonly ScannedRow[]): void {
    if (this.#misses.size === 0) return;
    const scanned = new Set(rows.map(({ id }) => id));
    for (const id of this.#misses.keys()) if (!scanned.has(id)) this.#misses.delete(id);
  }

  noteLoad(wantedIds: Iterable<string>, rows: readonly ScannedRow[]): void {
    const loaded = new Set(rows.map(({ id }) => id));
    for (const id of wantedIds) {
      const before = this.#misses.get(id);
      if (loaded.has(id)) this.#misses.delete(id);
      else this.#misses.set(id, { count: (before?.count ?? 0) + 1, sinceMs: before?.sinceMs ?? this.clock.nowMs() });
    }
  }

  clear(): void {
    this.#misses.clear();
  }
}

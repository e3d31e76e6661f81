/**
 * The ids of the jobs that have died last, so that the queue notices when a newer job takes one over. A lookup then no longer leads to the
 * old dead letter, whose redrive would undo the newer job's work.
 *
 * The oldest row is evicted when the table is full, and a snapshot drops all rows if the queue has no dead letters.
 */
import type { DeadIdRow, QueueRecord } from "../format/record.ts";
import { chunksOf, type RecordPart, type StateTable } from "../format/state-table.ts";

const ROWS_MAX = 10_000;

export class DeadIds implements StateTable {
  /** By digest, when the latest job was sent that has taken the id over, or 0 if none has. */
  readonly #takenOverAtMs = new Map<string, number>();
  #changes: DeadIdRow[] = [];

  constructor(private readonly hasDeadLetters: () => boolean) {}

  get size(): number {
    return this.#takenOverAtMs.size;
  }

  /** Whether a newer job has taken the id from a dead one that was sent at this time. */
  isTakenOver(digest: string, sentAtMs: number): boolean {
    return sentAtMs < (this.#takenOverAtMs.get(digest) ?? 0);
  }

  noteDeath(digest: string): void {
    this.#change({ digest, takenOverAtMs: this.#takenOverAtMs.get(digest) ?? 0 });
  }

  /** Call it for a job that is no duplicate. */
  noteNewJob(digest: string, sentAtMs: number): void {
    if (sentAtMs > (this.#takenOverAtMs.get(digest) ?? sentAtMs)) this.#change({ digest, takenOverAtMs: sentAtMs });
  }

  get hasChanges(): boolean {
    return this.#changes.length > 0;
  }

  takeChanges(into: RecordPart<"deadIds">): void {
    into.deadIds = this.#changes;
    this.#changes = [];
  }

  *snapshot(): Generator<QueueRecord> {
    if (!this.hasDeadLetters()) this.#takenOverAtMs.clear();
    const rows = Array.from(this.#takenOverAtMs, ([digest, takenOverAtMs]) => ({ digest, takenOverAtMs }));
    for (const deadIds of chunksOf(rows)) yield { deadIds };
  }

  apply({ deadIds = [] }: QueueRecord): void {
    for (const row of deadIds) this.#put(row);
  }

  #change(row: DeadIdRow): void {
    this.#put(row);
    this.#changes.push(row);
  }

  /** A row never goes back in time, since the records of a snapshot can be older than the changes between them. */
  #put({ digest, takenOverAtMs }: DeadIdRow): void {
    const rows = this.#takenOverAtMs;
    const latestMs = Math.max(takenOverAtMs, rows.get(digest) ?? 0);
    rows.delete(digest);
    rows.set(digest, latestMs);
    if (rows.size > ROWS_MAX) rows.delete(rows.keys().next().value ?? digest);
  }
}

/**
 * The keys of the jobs whose outputs or steps have real streams of their own (`../format/job-key.ts`). The streams cannot hold them,
 * because whoever may follow an output need not be allowed to see its job.
 *
 * No row is stored when a stream is deleted or expires. `results/storage/` has its key forgotten later, and the next snapshot lacks it.
 */
import type { JobKey } from "../format/job-key.ts";
import type { OwnStreamKeyRow, QueueRecord } from "../format/record.ts";
import { chunksOf, type RecordPart, type StateTable } from "../format/state-table.ts";

/** The memory of a row, with a name and a key of usual lengths. */
const ROW_BYTES = 200;
/** A key can have several kilobytes. */
const SNAPSHOT_ROWS = 200;

export class OwnStreamKeys implements StateTable {
  readonly #byName = new Map<string, OwnStreamKeyRow["jobKey"]>();
  readonly #changedRows: OwnStreamKeyRow[] = [];

  get size(): number {
    return this.#byName.size;
  }

  get sizeBytes(): number {
    return this.size * ROW_BYTES;
  }

  get hasChanges(): boolean {
    return this.#changedRows.length > 0;
  }

  find(name: string): JobKey {
    return this.#byName.get(name);
  }

  /** Does nothing if the key is unknown. */
  set(name: string, jobKey: JobKey): void {
    if (jobKey === undefined || Bun.deepEquals(jobKey, this.find(name))) return;
    this.#byName.set(name, jobKey);
    this.#changedRows.push({ name, jobKey });
  }

  keepOnly(exists: (name: string) => boolean): void {
    for (const name of this.#byName.keys()) if (!exists(name)) this.#byName.delete(name);
  }

  takeChanges(into: RecordPart<"ownStreamKeys">): void {
    into.ownStreamKeys = this.#changedRows.splice(0);
  }

  *snapshot(): Generator<QueueRecord> {
    const rows = Array.from(this.#byName, ([name, jobKey]) => ({ name, jobKey }));
    for (const ownStreamKeys of chunksOf(rows, SNAPSHOT_ROWS)) yield { ownStreamKeys };
  }

  apply({ ownStreamKeys = [] }: QueueRecord): void {
    for (const { name, jobKey } of ownStreamKeys) this.#byName.set(name, jobKey);
  }
}

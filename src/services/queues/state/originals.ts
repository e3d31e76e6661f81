/** Leads from a job that was dropped as a duplicate to its original, whose output it shares. It holds only jobs with output. Pure. */
import { formatRef, type JobOrigin } from "../../../wire/jobs.ts";
import { digestOf, type MessageIds } from "./message-ids.ts";
import type { StoredOriginal } from "./record-format.ts";

/** Beyond this, the oldest tenth is forgotten. */
export const ORIGINALS_MAX = 50_000;

export class Originals {
  /** Oldest first. An original is under the digest of its id, and under the position of each of its duplicates. */
  readonly #rows = new Map<string, StoredOriginal>();
  readonly #changed = new Set<string>();

  constructor(private readonly ids: MessageIds) {}

  get hasChanges(): boolean {
    return this.#changed.size > 0;
  }

  of(duplicate: JobOrigin): JobOrigin | null {
    const row = this.#rows.get(formatRef("", duplicate));
    return row === undefined ? null : originOfRow(row);
  }

  /** Whether both the duplicate and its original are known to have output. */
  isShared(duplicate: JobOrigin): boolean {
    return this.#rows.has(formatRef("", duplicate));
  }

  /** Whether the job that holds the id with this digest has output. */
  hasOutput(digest: string): boolean {
    const row = this.#rows.get(digest);
    return row !== undefined && this.#isCurrent(row);
  }

  noteOriginal(id: Uint8Array, { segmentId, offset, timestampMs }: JobOrigin): void {
    this.#add([digestOf(id), segmentId, offset, timestampMs]);
  }

  noteDuplicate(id: Uint8Array, duplicate: JobOrigin): void {
    const row = this.#rows.get(digestOf(id));
    if (row !== undefined && this.#isCurrent(row)) this.share(duplicate, originOfRow(row));
  }

  share(duplicate: JobOrigin, { segmentId, offset, timestampMs }: JobOrigin): void {
    this.#add([formatRef("", duplicate), segmentId, offset, timestampMs]);
  }

  put(row: StoredOriginal): void {
    this.#rows.delete(row[0]);
    this.#rows.set(row[0], row);
    if (this.#rows.size > ORIGINALS_MAX) for (const key of this.#rows.keys().take(ORIGINALS_MAX / 10)) this.#delete(key);
  }

  takeChanged(): StoredOriginal[] {
    const rows = Array.from(this.#changed, (key) => this.#rows.get(key)).filter((row) => row !== undefined);
    this.#changed.clear();
    return rows;
  }

  /** Yields the rows for a snapshot, and forgets those of ids that have expired. */
  *current(): Generator<StoredOriginal> {
    for (const row of this.#rows.values()) {
      if (this.#isCurrent(row)) yield row;
      else this.#delete(row[0]);
    }
  }

  /** A position begins with a hyphen, which no digest has. It outlives the id, because the original may still be waiting. */
  #isCurrent([key, , , timestampMs]: StoredOriginal): boolean {
    return key.startsWith("-") || this.ids.timesOf(key)?.timestampMs === timestampMs;
  }

  #add(row: StoredOriginal): void {
    this.put(row);
    this.#changed.add(row[0]);
  }

  #delete(key: string): void {
    this.#rows.delete(key);
    this.#changed.delete(key);
  }
}

function originOfRow([, segmentId, offset, timestampMs]: StoredOriginal): JobOrigin {
  return { segmentId, offset, timestampMs };
}

/**
 * Leads from a job that was dropped as a duplicate to its original, for as long as that may run. The history cannot do this, because it
 * forgets a duplicate after a number of other ends, while the original may wait for a month. Pure.
 */
import { formatRef, type JobOrigin } from "../../../wire/jobs.ts";
import type { OriginalOfDuplicate } from "./record.ts";

/** Beyond this, a tenth is forgotten: first the links to jobs that have left the source, and then the oldest. */
export const DUPLICATE_LINKS_MAX = 50_000;
const LINKS_AFTER_EVICTION = 0.9 * DUPLICATE_LINKS_MAX;

/**
 * Where an original is. Once it has left the source, it is known to have `ended` only if the queue has never had a dead letter. Otherwise
 * it may be one, or may have been redriven, so it is `unknown`.
 */
export type Whereabouts = "source" | "unknown" | "ended";

export class DuplicateLinks {
  /** Oldest first. */
  readonly #originals = new Map<string, JobOrigin>();
  readonly #added: OriginalOfDuplicate[] = [];

  constructor(private readonly whereIs: (original: JobOrigin) => Whereabouts) {}

  find(duplicate: JobOrigin): JobOrigin | null {
    return this.#originals.get(keyOf(duplicate)) ?? null;
  }

  add(duplicate: JobOrigin, original: JobOrigin): void {
    if (this.#originals.size >= DUPLICATE_LINKS_MAX) this.#evict();
    const row = toRow(keyOf(duplicate), original);
    this.put(row);
    this.#added.push(row);
  }

  /** Applies a row. It evicts nothing, because a queue that is being loaded does not know yet where its jobs are. */
  put({ duplicateRef, original }: OriginalOfDuplicate): void {
    this.#originals.set(duplicateRef, original);
  }

  takeAdded(): OriginalOfDuplicate[] {
    return this.#added.splice(0);
  }

  /** Yields the rows for a snapshot, and forgets the links to jobs that have ended. */
  *current(): Generator<OriginalOfDuplicate> {
    for (const [key, original] of this.#originals) {
      if (this.whereIs(original) === "ended") this.#originals.delete(key);
      else yield toRow(key, original);
    }
  }

  #evict(): void {
    this.#evictOldest((original) => this.whereIs(original) !== "source");
    this.#evictOldest(() => true);
  }

  #evictOldest(mayGo: (original: JobOrigin) => boolean): void {
    for (const [key, original] of this.#originals) {
      if (this.#originals.size <= LINKS_AFTER_EVICTION) return;
      if (mayGo(original)) this.#originals.delete(key);
    }
  }
}

function keyOf(duplicate: JobOrigin): string {
  return formatRef("", duplicate);
}

function toRow(duplicateRef: string, { segmentId, offset, timestampMs }: JobOrigin): OriginalOfDuplicate {
  return { kind: "link", duplicateRef, original: { segmentId, offset, timestampMs } };
}

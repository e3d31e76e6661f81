/**
 * Maps each job that was dropped as a duplicate to its original, which is the earlier job with the same id or unique name. So a client that
 * has the duplicate's reference can still follow the job that really runs.
 *
 * A link is kept for as long as the original may run. The queue's history of ended jobs cannot do this, because it forgets a duplicate
 * after a number of other jobs have ended, while the original may wait for a month.
 *
 * A duplicate may have been sent as a child job. Its parent then depends on the original instead, so the link also has the parent's
 * reference.
 *
 * A job that was taken as a message is linked to its taker in the same way. It shares the taker's fate, so it keeps no child from being
 * cancelled.
 */
import { formatRef, type JobOrigin } from "../../../../wire/jobs.ts";
import type { OriginalOfDuplicate, QueueRecord } from "../format/record.ts";
import { chunksOf, type RecordPart, type StateTable } from "../format/state-table.ts";

/** At this many links, a tenth is forgotten, in the order that `#evict` gives. */
export const DUPLICATE_LINKS_MAX = 50_000;
/** How many links an eviction leaves. */
const LINKS_AFTER_EVICTION = 0.9 * DUPLICATE_LINKS_MAX;

/**
 * Whether an original can still run, which decides whether its links are needed:
 * - `source`: it is an unsettled job of the queue's source.
 * - `ended`: it is settled, and the queue has never had a dead letter, so it cannot run again.
 * - `unknown`: it is settled, but may be a dead letter or may have been redriven.
 */
export type OriginalLocation = "source" | "unknown" | "ended";

export class DuplicateLinks implements StateTable {
  /** The original of each duplicate, by the duplicate's reference, oldest first. */
  readonly #originals = new Map<string, JobOrigin>();
  /** The links that have not been written yet. */
  readonly #added: OriginalOfDuplicate[] = [];
  /** The parents of those duplicates that have one. */
  readonly #parents = new Map<string, string>();
  /** The references that are those of taken jobs, and not of duplicates. */
  readonly #taken = new Set<string>();
  /**
   * By original, the parents of its duplicates, with null for a duplicate that has no parent. It is built on demand, since most queues
   * never ask.
   */
  #parentsByOriginal: Map<string, Set<string | null>> | null = null;

  /** `predecessorsOf` returns the jobs that a job has replaced by reruns. It inherits their duplicates. */
  constructor(
    private readonly whereIs: (original: JobOrigin) => OriginalLocation,
    private readonly predecessorsOf: (job: JobOrigin) => readonly JobOrigin[] = () => [],
  ) {}

  get size(): number {
    return this.#originals.size;
  }

  find(duplicate: JobOrigin): JobOrigin | null {
    return this.#originals.get(keyOf(duplicate)) ?? null;
  }

  isTaken(job: JobOrigin): boolean {
    return this.#taken.has(keyOf(job));
  }

  /**
   * Whether anyone but `parent` waits for this original: the sender of a duplicate that has another parent, or none. A job that ends
   * cancels its unfinished children, but must spare such an original.
   */
  isNeededByOthers(original: JobOrigin, parent: string): boolean {
    const parents = this.#parentSetOf(original);
    return parents.values().some((each) => each !== parent);
  }

  /** Returns the parents of this original's duplicates. */
  parentsOf(original: JobOrigin): string[] {
    return [...this.#parentSetOf(original)].filter((parent) => parent !== null);
  }

  #parentSetOf(original: JobOrigin): ReadonlySet<string | null> {
    if (this.#parentsByOriginal === null) {
      this.#parentsByOriginal = new Map();
      for (const [key, each] of this.#originals) this.#indexParent(key, each);
    }
    const index = this.#parentsByOriginal;
    const predecessors = this.predecessorsOf(original);
    if (predecessors.length === 0) return index.get(keyOf(original)) ?? new Set();
    return new Set([original, ...predecessors].flatMap((job) => [...(index.get(keyOf(job)) ?? [])]));
  }

  #indexParent(duplicateRef: string, original: JobOrigin): void {
    if (this.#parentsByOriginal === null || this.#taken.has(duplicateRef)) return;
    const parents = this.#parentsByOriginal.get(keyOf(original)) ?? new Set();
    parents.add(this.#parents.get(duplicateRef) ?? null);
    this.#parentsByOriginal.set(keyOf(original), parents);
  }

  add(duplicate: JobOrigin, original: JobOrigin, parent?: string): void {
    this.#addRow(toRow(keyOf(duplicate), original, parent));
  }

  addTaken(message: JobOrigin, taker: JobOrigin): void {
    this.#addRow({ ...toRow(keyOf(message), taker), isTaken: true });
  }

  #addRow(row: OriginalOfDuplicate): void {
    if (this.#originals.size >= DUPLICATE_LINKS_MAX) this.#evict();
    this.put(row);
    this.#added.push(row);
  }

  /**
   * Adds a link without marking it for the next write, as a load does. It evicts nothing, because `whereIs` cannot answer during a load.
   */
  put({ duplicateRef, original, parent, isTaken }: OriginalOfDuplicate): void {
    if (isTaken === true) this.#taken.add(duplicateRef);
    this.#originals.set(duplicateRef, original);
    if (parent !== undefined) this.#parents.set(duplicateRef, parent);
    this.#indexParent(duplicateRef, original);
  }

  get hasChanges(): boolean {
    return this.#added.length > 0;
  }

  /** The links share the stored member `originals` with the table in `originals.ts`, which fills it first. So its rows must be kept. */
  takeChanges(into: RecordPart<"originals">): void {
    into.originals = [...(into.originals ?? []), ...this.#added.splice(0)];
  }

  *snapshot(): Generator<QueueRecord> {
    for (const originals of chunksOf(this.#current())) yield { originals };
  }

  apply({ originals = [] }: QueueRecord): void {
    for (const row of originals) if (row.kind === "link") this.put(row);
  }

  /** Forgets the links to jobs that have ended. */
  prune(): void {
    for (const [key, original] of this.#originals) if (this.whereIs(original) === "ended") this.#delete(key);
  }

  /** Yields the rows for a snapshot, and forgets the links to jobs that have ended. */
  *#current(): Generator<OriginalOfDuplicate> {
    for (const [key, original] of this.#originals) {
      if (this.whereIs(original) === "ended") this.#delete(key);
      else yield { ...toRow(key, original, this.#parents.get(key)), ...(this.#taken.has(key) && { isTaken: true }) };
    }
  }

  #delete(key: string): void {
    this.#originals.delete(key);
    this.#parents.delete(key);
    this.#taken.delete(key);
    this.#parentsByOriginal = null;
  }

  #evict(): void {
    const mayWait = (original: JobOrigin): boolean => this.whereIs(original) === "source";
    if (this.#taken.size > 0) {
      this.#evictOldest((original, key) => (this.#taken.has(key) ? !mayWait(original) : this.whereIs(original) === "ended"));
      // Messages can be far more numerous than duplicates, and their takers can be found again (`workflows/messages/forgotten-takes.ts`).
      this.#evictOldest((_original, key) => this.#taken.has(key));
    }
    this.#evictOldest((original) => !mayWait(original));
    this.#evictOldest(() => true);
  }

  #evictOldest(mayGo: (original: JobOrigin, key: string) => boolean): void {
    for (const [key, original] of this.#originals) {
      if (this.#originals.size <= LINKS_AFTER_EVICTION) return;
      if (mayGo(original, key)) this.#delete(key);
    }
  }
}

/** Returns the job's reference without the name of its queue. */
function keyOf(job: JobOrigin): string {
  return formatRef("", job);
}

function toRow(duplicateRef: string, { segmentId, offset, timestampMs }: JobOrigin, parent?: string): OriginalOfDuplicate {
  return { kind: "link", duplicateRef, original: { segmentId, offset, timestampMs }, ...(parent !== undefined && { parent }) };
}

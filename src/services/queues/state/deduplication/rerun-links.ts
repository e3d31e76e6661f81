/**
 * Maps each dead job that has been rerun to the job that replaces it (`recovery/reruns.ts`).
 *
 * A link is the commit of its rerun: the queue runs a replacement only if it has one. So unlike the link of a duplicate, it is never
 * forgotten while the replacement waits or runs.
 *
 * Release 0.11.0 appended replacements to the source, and could ingest one before its commit. It listed such an entry as uncommitted, so
 * that the next coordinator would remove it after a crash.
 */
import { formatRef, type JobOrigin } from "../../../../wire/jobs.ts";
import type { Position } from "../entries/entry.ts";
import type { QueueRecord, RerunRow } from "../format/record.ts";
import { chunksOf, type RecordPart, type StateTable } from "../format/state-table.ts";

/** About this many links are kept to replacements that have left the source. The oldest are forgotten first. */
export const SETTLED_RERUNS_MAX = 50_000;
/** An eviction looks at every link, so the next one waits until the table has grown by this factor. */
const EVICTION_GROWTH = 1.2;
const NO_JOBS: readonly JobOrigin[] = [];

export class RerunLinks implements StateTable {
  /** By the replacement, oldest first. */
  readonly #rows = new Map<string, RerunRow>();
  /** The same rows, by each of their `replaced`. */
  readonly #byReplaced = new Map<string, RerunRow>();
  #changedRows: RerunRow[] = [];
  #uncommitted: readonly (Position & { readonly id: string })[] = [];
  #hasUncommittedChanged = false;
  #evictAtSize = EVICTION_GROWTH * SETTLED_RERUNS_MAX;

  constructor(private readonly hasLeftSource: (job: JobOrigin) => boolean) {}

  get size(): number {
    return this.#rows.size;
  }

  /** A serial number for a private job that is above those of all linked replacements. */
  get nextSerial(): number {
    const serials = this.all().map(({ storedAt, replacement }) => (storedAt === undefined ? 0 : replacement.offset + 1));
    return serials.reduce((highest, serial) => Math.max(highest, serial), 0);
  }

  all(): IteratorObject<RerunRow> {
    return this.#rows.values();
  }

  /** Returns the rerun that has replaced this job. */
  find(replaced: JobOrigin): RerunRow | undefined {
    return this.#rows.size === 0 ? undefined : this.#byReplaced.get(keyOf(replaced));
  }

  /** Returns the rerun that has made this job. */
  findByReplacement(replacement: JobOrigin): RerunRow | undefined {
    return this.#rows.size === 0 ? undefined : this.#rows.get(keyOf(replacement));
  }

  /** Follows a chain of reruns to its last job. Returns the job itself if it has not been rerun. */
  latestOf(job: JobOrigin): JobOrigin {
    let latest = job;
    for (let row = this.find(latest); row !== undefined; row = this.find(latest)) latest = row.replacement;
    return latest;
  }

  /** Returns the jobs that this one has replaced, directly or through a chain of reruns. */
  predecessorsOf(job: JobOrigin): readonly JobOrigin[] {
    if (this.findByReplacement(job) === undefined) return NO_JOBS;
    const jobs = [job];
    for (const each of jobs) jobs.push(...(this.findByReplacement(each)?.replaced ?? []));
    return jobs.slice(1);
  }

  /** Adds a link, or replaces the one that has the same replacement. */
  set(row: RerunRow): void {
    if (this.#rows.size >= this.#evictAtSize) this.#evict();
    this.#put(row);
    this.#changedRows.push(row);
  }

  /** Returns the entries that release 0.11.0 has left uncommitted. The caller must remove each before the next write. */
  takeUncommitted(): readonly Position[] {
    const positions = this.#uncommitted;
    this.#uncommitted = [];
    this.#hasUncommittedChanged ||= positions.length > 0;
    return positions;
  }

  get hasChanges(): boolean {
    return this.#changedRows.length > 0 || this.#hasUncommittedChanged;
  }

  takeChanges(into: RecordPart<"reruns" | "uncommittedReruns">): void {
    if (this.#changedRows.length > 0) into.reruns = this.#changedRows;
    if (this.#hasUncommittedChanged) into.uncommittedReruns = this.#uncommitted;
    this.#changedRows = [];
    this.#hasUncommittedChanged = false;
  }

  snapshotHead(): QueueRecord {
    return this.#uncommitted.length === 0 ? {} : { uncommittedReruns: this.#uncommitted };
  }

  *snapshot(): Generator<QueueRecord> {
    for (const reruns of chunksOf(this.all())) yield { reruns };
  }

  /** It evicts nothing, because `hasLeftSource` cannot answer during a load. */
  apply({ reruns = [], uncommittedReruns }: QueueRecord): void {
    for (const row of reruns) this.#put(row);
    if (uncommittedReruns !== undefined) this.#uncommitted = uncommittedReruns;
  }

  #put(row: RerunRow): void {
    this.#rows.set(keyOf(row.replacement), row);
    for (const job of row.replaced) this.#byReplaced.set(keyOf(job), row);
  }

  #evict(): void {
    // The earlier links of a chain stay for as long as its last job is in the source.
    const settled = [...this.all().filter((row) => !row.isInDeadLetterQueue && this.hasLeftSource(this.latestOf(row.replacement)))];
    for (const row of settled.slice(0, -SETTLED_RERUNS_MAX)) {
      this.#rows.delete(keyOf(row.replacement));
      for (const job of row.replaced) this.#byReplaced.delete(keyOf(job));
    }
    this.#evictAtSize = EVICTION_GROWTH * this.#rows.size;
  }
}

/** Returns the job's reference without the name of its queue. */
function keyOf(job: JobOrigin): string {
  return formatRef("", job);
}

/**
 * Caches the parent (the `pico-parent` header) of each job that may itself have children. Take a job B in this queue, with a parent A and a
 * child C. Before C starts, its queue asks this queue whether B is alive, and this queue must then ask the same about A
 * (`parent-fates.ts`). The cache saves reading B's record to find A for each such request.
 *
 * When the queue is unloaded to free memory, part of the cache is saved as JSON text. `findFatesWithoutLoad` responds from that text,
 * so that the queue need not be loaded again.
 */
import { formatRef, type JobOrigin } from "../../../../wire/jobs.ts";
import type { QueueContext } from "../../core/context.ts";
import { originOfEntry } from "../../core/endings/ending-job.ts";
import type { Jobs } from "../../jobs/jobs.ts";
import type { Entry } from "../../state/entries/entry.ts";
import { ALIVE, ASSUMED_ALIVE, type Fate } from "../children/fate.ts";
import type { FateRequests } from "./fate-requests.ts";

/** The most jobs that are saved at an unload. Each takes up to 60 bytes, and a node may have thousands of unloaded queues. */
const SAVED_JOBS_MAX = 256;

/** A job that was alive when its queue was unloaded. `parent` is null if it has none. */
type LiveJob = readonly [segmentId: number, offset: number, timestampMs: number, parent: string | null];

/**
 * The cache. All queues share it, because even an empty `WeakMap` takes about 270 bytes. They cannot get in each other's way, because each
 * load of a queue makes its own `Entry` objects.
 */
const PARENTS = new WeakMap<Entry, string | null>();

export class KnownParents {
  /** The jobs that children have last asked about, oldest first. */
  readonly #recentlyAsked = new Set<Entry>();

  constructor(
    private readonly context: QueueContext,
    private readonly jobs: Jobs,
  ) {}

  note(entry: Entry, parent: string | null): void {
    PARENTS.set(entry, parent);
  }

  /**
   * Returns one of three things:
   * - the reference of the job's parent;
   * - null if the job has no parent;
   * - undefined if the job's record must be read to tell.
   *
   * A child is always sent with the option `output`. So a job without output gets null even if it is not in the cache.
   */
  of(entry: Entry): string | null | undefined {
    const parent = PARENTS.get(entry);
    return parent === undefined && entry.traits?.hasOutput !== true ? null : parent;
  }

  /** Notes that a child has asked about this job, which makes it one of the jobs to save at an unload. */
  noteAsked(entry: Entry): void {
    this.#recentlyAsked.delete(entry);
    this.#recentlyAsked.add(entry);
    const [oldest] = this.#recentlyAsked;
    // These jobs get half of the room, so that `pack` has the other half for the jobs that wait for children.
    if (oldest !== undefined && this.#recentlyAsked.size > SAVED_JOBS_MAX / 2) this.#recentlyAsked.delete(oldest);
  }

  /**
   * Returns the JSON text to save at an unload. It has the jobs that children are likely to ask about next: those that they have just asked
   * about, and then the oldest of those that wait for children.
   */
  pack(): string {
    const { state } = this.context;
    const entries = new Set(this.#recentlyAsked);
    // `hasCalls` says that some job of the queue may wait for children, and `traits.call` that this one does.
    for (const entry of state.config.hasCalls ? state.entries.all() : []) {
      if (entries.size >= SAVED_JOBS_MAX) break;
      if (entry.traits?.call !== undefined) entries.add(entry);
    }
    return JSON.stringify([...entries].flatMap((entry) => this.#toLiveJob(entry)));
  }

  /** Returns the job as a list of one. The list is empty if the job has ended or died, has been redriven, or its parent is not known. */
  #toLiveJob(entry: Entry): LiveJob[] {
    const { state } = this.context;
    const parent = this.of(entry);
    const isAlive = entry.state !== "settled" && entry.state !== "dead";
    const origin = isAlive && state.isSource(entry.streamId) ? originOfEntry(state, entry) : null;
    return origin === null || parent === undefined ? [] : [[origin.segmentId, origin.offset, origin.timestampMs, parent]];
  }

  /** Fills the cache from the text that `pack` has returned. */
  resume(packed: string): void {
    // In reverse, because `noteAsked` keeps the jobs that it gets last, and the text begins with the most useful ones.
    for (const [segmentId, offset, timestampMs, parent] of parseSaved(packed).toReversed()) {
      const entry = this.jobs.entryInSource({ segmentId, offset, timestampMs });
      if (entry === undefined) continue;
      this.note(entry, parent);
      this.noteAsked(entry);
    }
  }
}

/**
 * Returns the fates of the jobs at `origins` for a queue that is unloaded. `packed` is the text from `pack`. No job ends while its queue is
 * unloaded, so each saved job is `alive` unless an ancestor has ended or died. Returns null if the queue must be loaded, in two cases:
 * - One of the jobs was not saved.
 * - An ancestor has ended or died, and only the loaded queue can decide whether its job shares that fate.
 */
export async function findFatesWithoutLoad(
  requests: FateRequests,
  packed: string,
  origins: readonly JobOrigin[],
  generation: number,
): Promise<Fate[] | null> {
  // A reference without a prefix serves as the key.
  const savedParents = new Map(
    parseSaved(packed).map(([segmentId, offset, timestampMs, parent]) => [formatRef("", { segmentId, offset, timestampMs }), parent]),
  );
  const parents = origins.map((origin) => savedParents.get(formatRef("", origin)));
  if (parents.includes(undefined)) return null;
  const fatesOfParents = await requests.ask(
    parents.filter((parent) => typeof parent === "string"),
    generation + 1,
  );
  // Only the fate of a job that has ended or died has `atMs`.
  if (fatesOfParents.values().some((fate) => "atMs" in fate)) return null;
  return parents.map((parent) => (typeof parent === "string" && fatesOfParents.get(parent)?.isAssumed ? ASSUMED_ALIVE : ALIVE));
}

function parseSaved(packed: string): LiveJob[] {
  return JSON.parse(packed);
}
